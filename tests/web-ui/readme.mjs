// Makes the README's picture, and prints its example of `history` and `undo`. Three members store a real Kubernetes
// control plane without nodes, while a few loops play busy controllers. The argument is the picture's path.
import assert from "node:assert/strict";
import {execFile, execFileSync} from "node:child_process";
import {statSync, writeFileSync} from "node:fs";
import {setTimeout as sleep} from "node:timers/promises";
import {promisify} from "node:util";
import {chromium} from "playwright-core";
import {cleanUp, freePort, newDirectory, start, startMembers, until} from "./servers.mjs";

const PICTURE_BYTES_MAX = 150_000;
// The time that the charts show.
const LOAD_SECONDS = 150;

const run = async (program, flags) => (await promisify(execFile)(program, flags)).stdout;

// Gives a function that runs kubectl, and the URL of a proxy that needs no login.
async function startKubernetes(members) {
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
    `--etcd-servers=${members.map(member => member.url)}`, "--bind-address=127.0.0.1", `--secure-port=${port}`, `--cert-dir=${directory}`,
    "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24", `--token-auth-file=${tokens}`,
    "--service-account-issuer=https://kubernetes.default.svc", `--service-account-key-file=${key}`, `--service-account-signing-key-file=${key}`,
  ], "ignore");
  await until("the apiserver", () => sleep(2000).then(() => kubectl("get --raw /readyz")).catch(() => false), 300_000);
  start("kube-controller-manager", [`--kubeconfig=${config}`, "--secure-port=0", "--leader-elect=false", `--root-ca-file=${directory}/apiserver.crt`], "ignore");
  const proxyPort = await freePort();
  start("kubectl", ["--kubeconfig", config, "proxy", `--port=${proxyPort}`], "ignore");
  return {kubectl, api: `http://127.0.0.1:${proxyPort}`};
}

// Patches an object about `rate(second)` times a second, until `signal` says to stop.
async function keepBusy(url, rate, signal) {
  const begun = Date.now();
  for (let round = 0; !signal.aborted; round++) {
    const body = JSON.stringify({metadata: {annotations: {round: String(round)}}});
    const patch = fetch(url, {method: "PATCH", headers: {"content-type": "application/merge-patch+json"}, body});
    const [response] = await Promise.all([patch, sleep(1000 / rate((Date.now() - begun) / 1000))]);
    assert(response.ok, await response.text());
  }
}

async function takePicture(url, path) {
  const browser = await chromium.launch({executablePath: process.env.CHROMIUM, args: ["--disable-lcd-text"]});
  try {
    const page = await browser.newPage({viewport: {width: 1280, height: 400}});
    await page.goto(url);
    for (const selector of ["#health.good", "#requests svg", "#history-reach", "#writers td", "#recent td", "#deletions td"]) await page.locator(selector).first().waitFor();
    await page.screenshot({path, fullPage: true});
  } finally {
    await browser.close();
  }
  assert(statSync(path).size < PICTURE_BYTES_MAX, "the picture is too large");
}

async function play(path) {
  const members = await startMembers(["cp-1", "cp-2", "cp-3"], ["--ui-write", `--backup-to=file://${newDirectory()}`, "--backup-unencrypted"]);
  const {kubectl, api} = await startKubernetes(members);
  const sternpost = line => run(process.env.STERNPOST_BINARY, [...line.split(" "), "--endpoints", members[0].url]);
  const show = async (program, line) => console.log(`$ ${program.name} ${line}\n${(await program(line)).trimEnd()}`);
  for (const line of [
    "create ns shop", "-n shop create cm conf --from-literal=colour=red", "-n shop create deployment web --image=nginx:1.27",
    '-n shop patch cm conf -p {"data":{"colour":"blue"}}',
    "create ns ci", "-n ci create cm runner-state", "-n ci create secret generic runner-token", "-n ci create deployment runner --image=runner:2",
  ]) await kubectl(line);
  await until("the pod", () => sleep(2000).then(() => kubectl("-n shop get pods -o name")), 300_000);

  const load = new AbortController();
  const loops = Promise.all([
    keepBusy(`${api}/api/v1/namespaces/ci/configmaps/runner-state`, second => second > 100 ? 9 : 2 + Math.sin(second / 8), load.signal),
    keepBusy(`${api}/api/v1/namespaces/ci/secrets/runner-token`, () => 0.5, load.signal),
    keepBusy(`${api}/apis/apps/v1/namespaces/ci/deployments/runner`, () => 0.7, load.signal),
  ]);
  await Promise.race([loops, sleep(1000 * LOAD_SECONDS)]);
  await show(sternpost, "history -n shop cm/conf");
  await show(kubectl, "delete ns shop");
  await show(sternpost, "history --since 1h --deleted");
  await takePicture(members[0].pageUrl, path);
  await show(sternpost, "undo --deleted --since 1h -n shop --yes");
  load.abort();
  await loops;
}

await play(process.argv[2]).finally(cleanUp);
