// Makes the manual's picture of an undo, and prints the README's example. A server stores a real Kubernetes control plane without
// nodes. The argument is the picture's path.
import assert from "node:assert/strict";
import {execFile, execFileSync} from "node:child_process";
import {statSync, writeFileSync} from "node:fs";
import {setTimeout as sleep} from "node:timers/promises";
import {promisify} from "node:util";
import {chromium} from "playwright-core";
import {Server, cleanUp, freePort, newDirectory, start, until} from "./servers.mjs";

const PICTURE_BYTES_MAX = 150_000;

const run = async (program, flags) => (await promisify(execFile)(program, flags)).stdout;

// Gives a function that runs kubectl.
async function startKubernetes(server) {
  const directory = newDirectory();
  const [key, tokens, config] = ["accounts.key", "tokens.csv", "kubeconfig"].map(name => `${directory}/${name}`);
  const port = await freePort();
  execFileSync("openssl", ["genrsa", "-out", key, "2048"]);
  writeFileSync(tokens, "admin-token,admin,admin,system:masters\n");
  writeFileSync(config, JSON.stringify({
    "apiVersion": "v1", "kind": "Config", "current-context": "here", "contexts": [{name: "here", context: {cluster: "here", user: "admin"}}],
    "clusters": [{name: "here", cluster: {"server": `https://127.0.0.1:${port}`, "insecure-skip-tls-verify": true}}],
    "users": [{name: "admin", user: {token: "admin-token"}}],
  }));
  const kubectl = line => run("kubectl", ["--kubeconfig", config, "--cache-dir", directory, ...line.split(" ")]);
  start("kube-apiserver", [
    `--etcd-servers=${server.url}`, "--bind-address=127.0.0.1", `--secure-port=${port}`, `--cert-dir=${directory}`,
    "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24", `--token-auth-file=${tokens}`,
    "--service-account-issuer=https://kubernetes.default.svc", `--service-account-key-file=${key}`, `--service-account-signing-key-file=${key}`,
  ], "ignore");
  await until("the apiserver", () => sleep(2000).then(() => kubectl("get --raw /readyz")).catch(() => false), 300_000);
  start("kube-controller-manager", [`--kubeconfig=${config}`, "--secure-port=0", "--leader-elect=false", `--root-ca-file=${directory}/apiserver.crt`], "ignore");
  return kubectl;
}

// The namespace's batches, with the bad edit unfolded.
async function takePicture(url, path) {
  const browser = await chromium.launch({executablePath: process.env.CHROMIUM, args: ["--disable-lcd-text"]});
  try {
    const page = await browser.newPage({viewport: {width: 1000, height: 500}});
    page.setDefaultTimeout(120_000);
    await page.goto(`${url}/#/changes?namespace=shop`);
    await page.locator("#health.good").waitFor();
    await page.locator(".batch", {hasText: "nginx:broken"}).locator("summary").first().click();
    await page.locator("details[open]", {hasText: "nginx:1.27"}).waitFor();
    await page.screenshot({path});
  } finally {
    await browser.close();
  }
  assert(statSync(path).size < PICTURE_BYTES_MAX, "the picture is too large");
}

async function play(path) {
  const server = await new Server(["--ui-write"]).start();
  const kubectl = await startKubernetes(server);
  process.env.ETCDCTL_ENDPOINTS = server.url;
  const sternpost = line => run(process.env.STERNPOST_BINARY, line.split(" "));
  const show = async (name, program, line) => console.log(`$ ${name} ${line}\n${(await program(line)).trimEnd()}`);
  const pods = count => until("the pods", () => sleep(2000).then(() => kubectl("-n shop get pods -o name")).then(names => names.split("pod/").length > count), 300_000);
  for (const line of [
    "create ns shop", "-n shop create cm conf --from-literal=colour=red", "-n shop create secret generic db",
    "-n shop create deployment web --image=nginx:1.27", "-n shop expose deploy/web --port=80",
  ]) await kubectl(line);
  await pods(1);
  await kubectl("-n shop set env deploy/web MODE=production");
  await pods(2);
  await kubectl("-n shop delete cm conf");
  await sternpost("undo -n shop cm/conf --yes");
  await show("kubectl", kubectl, "-n shop set image deploy/web nginx=nginx:broken");
  await until("the rollout", () => sleep(2000).then(() => sternpost("show -n shop deploy/web")).then(text => text.includes("observedGeneration: 3")));

  await takePicture(server.pageUrl, path);
  await show("sternpost", sternpost, "history -n shop deploy/web");
  await show("sternpost", sternpost, "undo -n shop deploy/web --yes");

  const manifest = `${newDirectory()}/shop.json`;
  const configMap = name => JSON.stringify({apiVersion: "v1", kind: "ConfigMap", metadata: {name}, data: {colour: "blue"}});
  writeFileSync(manifest, ["conf", "extra"].map(configMap).join("\n"));
  await kubectl(`-n shop apply -f ${manifest}`);
  await show("sternpost", sternpost, "history -n shop --limit 2");

  await show("kubectl", kubectl, "delete ns shop");
  await show("sternpost", sternpost, "history --since 1h --deleted");
  await show("sternpost", sternpost, "undo ns/shop --yes");
}

await play(process.argv[2]).finally(cleanUp);
