// Who may see and write what: hosts, origins, users and TLS.
import assert from "node:assert/strict";
import {execFileSync, spawnSync} from "node:child_process";
import {base64, newDirectory} from "../servers.mjs";
import {anchor, button, call, filledServer, logIn, page, row, scene, sees, server} from "../stage.mjs";

const RESTORE = {restore: {key: base64("/app/colour"), revision: 12, reveal: false, shown: 13}};
const statusOf = async (body, headers) => (await call(body, headers)).status;

scene("a wrong host, origin or type writes nothing", {flags: ["--ui-write"]}, async () => {
  assert.equal(await statusOf(RESTORE, {host: "other.example", origin: "http://other.example"}), 421);
  for (const origin of ["http://other.example", server.url, "null", ""]) assert.equal(await statusOf(RESTORE, {origin}), 403);
  assert.equal(await statusOf(RESTORE, {"content-type": "text/plain"}), 415);
  assert.deepEqual([await server.get("/app/colour"), await statusOf(RESTORE), await server.get("/app/colour")], ["", 200, "red"]);
});

scene("the page is read-only and local by default", {at: "#/keys?key=/app/colour"}, async () => {
  await sees("#session", "read-only");
  await sees(".read-only", "without --ui-write");
  assert.deepEqual([await button("Undo this change").count(), await statusOf(RESTORE)], [0, 403]);
  await anchor("Changes").click();
  await sees(".read-only", "without --ui-write");
  await page.locator(".batch", {hasText: "deleted /app/colour"}).getByText("sternpost undo 13..13 /app/colour", {exact: true}).waitFor();
  for (const flags of [["--listen-ui-urls=http://0.0.0.0:0"], ["--listen-ui-urls=https://0.0.0.0:0", "--auto-tls"]]) {
    assert.match(String(spawnSync(process.env.STERNPOST_BINARY, flags, {timeout: 10000}).stderr), /needs https:\/\/ and --trusted-ca-file/);
  }
});

// The users root and ann. Ann may read `/app/` and one key of `/jobs/`.
async function withUsers(flags) {
  const filled = await filledServer(flags);
  await filled.put("/registry/namespaces/shop", "{}");
  await filled.delete("/jobs/report");
  for (const name of ["root", "ann"]) {
    await filled.etcd("auth/user/add", {name, password: "secret"});
    await filled.etcd("auth/role/add", {name});
    await filled.etcd("auth/user/grant", {user: name, role: name});
  }
  await filled.etcd("auth/role/grant", {name: "ann", perm: {permType: "READ", key: base64("/app/"), range_end: base64("/app0")}});
  await filled.etcd("auth/role/grant", {name: "ann", perm: {permType: "READ", key: base64("/jobs/backup")}});
  await filled.etcd("auth/enable");
  return filled;
}

scene("users log in, and reach the view of their link", {begin: withUsers, flags: ["--ui-write"], at: "#/keys?key=/app/colour"}, async () => {
  await logIn("ann", "wrong");
  await sees("#refusal", "authentication failed");
  await logIn("ann");
  await sees("#session", "ann");
  await row("/jobs/backup").waitFor();
  await sees(".read-only", "your roles may write no key");
  assert.equal(await button("Undo this change").count(), 0);
  assert.equal(await statusOf(RESTORE), 401);
  await page.reload();
  await page.getByLabel("Prefix").fill("/registry/");
  await sees("#names", "Your roles do not allow this");
  const authorization = await page.evaluate(() => sessionStorage.getItem("token"));
  assert.equal(await statusOf({health: {}}, {authorization}), 200);
  await Promise.all([page.waitForEvent("load"), button("Log out").click()]);
  assert.equal(await statusOf({health: {}}, {authorization}), 401);
  await logIn("root");
  await row("secrets/").waitFor();
});

scene("no call tells a user of keys that the user may not read", {begin: withUsers}, async () => {
  const scope = {prefix: ""};
  const moment = {revision: 0, with_deleted: true};
  const surveys = [
    {search: {scope, text: "", from: "", ...moment}}, {changes: {scope, limit: 100}}, {changes: {scope: {namespace: "shop"}, limit: 100, per_key: "all"}},
    {namespace: {name: "shop", ...moment}},
  ];
  const activity = {activity: {scope, window: {from: 1, upto: 15, step: 1}}};
  const tops = ["resource", "namespace", "prefix"].map(by => ({top: {by, order: "keys", prefix: "", limit: 100, sizes: true}}));
  const all = [...surveys, ...tops, activity, {health: {}}, {trends: {after_ms: 0}}];
  const tokenOf = async name => ({authorization: JSON.parse((await call({login: {name, password: "secret"}})).text).token});
  const [ann, root] = [await tokenOf("ann"), await tokenOf("root")];
  const OTHERS = /report|shop|secrets|onerror/;
  for (const body of all) assert.equal(await statusOf(body), 401, JSON.stringify(body));
  for (const body of surveys) assert.match((await call(body, root)).text, OTHERS, JSON.stringify(body));
  for (const body of all) {
    const {status, text} = await call(body, ann);
    assert(status === 200 && !OTHERS.test(text), `${JSON.stringify(body)}: ${status} ${text}`);
  }
  assert.equal(await statusOf({registry: {}}, {...ann, cluster: "/w=="}), 400);
  assert.deepEqual(JSON.parse((await call(activity, ann)).text).marks.map(mark => mark.first), [2, 3, 4, 5, 6, 7, 12, 13]);

  await logIn("ann");
  await sees("#recent", /colour.*backup/);
  await anchor("Top").click();
  await sees("#largest", "/app/web");
  assert.doesNotMatch(await page.locator("main").innerText(), OTHERS);
});

scene("the page works through TLS and HTTP/2", {flags: ["--listen-ui-urls=https://127.0.0.1:0", "--auto-tls", "--ui-write"], browser: () => ({ignoreHTTPSErrors: true})}, async () => {
  await sees("#health", "healthy");
  assert.deepEqual(await page.evaluate(() => [location.protocol, performance.getEntriesByType("navigation")[0].nextHopProtocol]), ["https:", "h2"]);
  await page.locator("#recent").getByRole("link", {name: "colour"}).click();
  await button("Undo this change").click();
  await button("Undo").click();
  await sees("#notice", "revision 14");
});

// An authority, and its certificates for the server and for ann.
async function withCertificates() {
  const directory = newDirectory();
  const issue = (name, ...flags) => execFileSync("openssl", [
    "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
    "-subj", `/CN=${name}`, "-keyout", `${name}.key`, "-out", `${name}.crt`, ...flags,
  ], {cwd: directory, stdio: "pipe"});
  const signed = ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"];
  issue("ca");
  issue("server", ...signed, "-addext", "subjectAltName=IP:127.0.0.1");
  issue("ann", ...signed, "-addext", "extendedKeyUsage=clientAuth");
  const started = await withUsers([
    "--listen-ui-urls=https://127.0.0.1:0", "--client-cert-auth",
    `--cert-file=${directory}/server.crt`, `--key-file=${directory}/server.key`, `--trusted-ca-file=${directory}/ca.crt`,
  ]);
  started.ann = {origin: started.pageUrl, certPath: `${directory}/ann.crt`, keyPath: `${directory}/ann.key`};
  return started;
}

scene("a client certificate names the user", {begin: withCertificates, browser: ({ann}) => ({ignoreHTTPSErrors: true, clientCertificates: [ann]})}, async () => {
  await sees("#session", "ann");
  await anchor("Keys").click();
  await sees("#detail", "your roles may read");
  assert.deepEqual(await page.locator("#tree .name").allTextContents(), ["/app/", "/jobs/backup"]);
  const stranger = await page.context().browser().newPage({ignoreHTTPSErrors: true});
  await assert.rejects(stranger.goto(server.pageUrl), /ERR_/);
  await stranger.close();
});
