// What a person does with the page. Each scene has a server of its own.
import assert from "node:assert/strict";
import {spawn, spawnSync} from "node:child_process";
import {once} from "node:events";
import {mkdtempSync, rmSync} from "node:fs";
import {request} from "node:http";
import {tmpdir} from "node:os";
import {createInterface} from "node:readline";
import {chromium} from "playwright-core";

const browser = await chromium.launch({executablePath: process.env.CHROMIUM, args: ["--disable-quic", "--disable-sync"]});
const base64 = bytes => Buffer.from(bytes).toString("base64");
const HOSTILE = "<img src=x onerror=alert(1)>";
let passed = 0, failed = 0, page, urls;

async function etcd(path, body = {}) {
  const response = await fetch(`${urls.everything}/v3/${path}`, {method: "POST", body: JSON.stringify(body)});
  assert(response.ok, path);
  return response.json();
}
const put = (key, value) => etcd("kv/put", {key: base64(key), value: base64(value)});
const get = async key => atob((await etcd("kv/range", {key: base64(key)})).kvs?.[0].value ?? "");
const row = name => page.getByRole("treeitem").filter({has: page.getByText(name, {exact: true})});
const button = name => page.getByRole("button", {name, exact: true});
const sees = (selector, hasText) => page.locator(selector, {hasText}).first().waitFor();

// Ten keys up to revision 11, a change, a deletion, and a compaction.
async function fill() {
  const web = (manager, replicas, image) => JSON.stringify({
    apiVersion: "apps/v1", kind: "Deployment", metadata: {name: "web", managedFields: [{manager, fieldsV1: {"f:spec": {}}}]},
    spec: {replicas, template: {spec: {containers: [{name: "nginx", image}]}}},
  });
  for (const [key, value] of [
    ["/app/colour", "red"], ["/app/motd", "closed\non\nSundays\n"], ["/app/web", web("kubectl-create", 2, "nginx:1.25")], ["/app/limits/cpu", "2"],
    ["/app/limits/memory", "1Gi"], ["/jobs/backup", "hourly"], ["/jobs/report", "daily"], ["/registry/secrets/shop/db", "hunter2"],
    [HOSTILE, `${HOSTILE}\x1b[2J`], [[0x7a, 0xff], "odd"], ["/app/web", web("helm", 5, "nginx:1.27")],
  ]) await put(key, value);
  await etcd("kv/deleterange", {key: base64("/app/colour")});
  await etcd("kv/compaction", {revision: 13, physical: true});
}

async function scene(name, flags, play) {
  const dir = mkdtempSync(`${tmpdir()}/page-`), complaints = [], any = "http://127.0.0.1:0";
  const server = spawn(process.env.STERNPOST_BINARY, ["--data-dir", dir, "--listen-client-urls", any, "--listen-ui-urls", any, "--bcrypt-cost=4", ...flags]);
  const ended = once(server, "exit");
  [urls, page] = [{}, await browser.newPage({viewport: {width: 1280, height: 800}})];
  page.on("pageerror", error => complaints.push(error));
  page.on("console", message => /Content Security|Trusted/.test(message.text()) && complaints.push(message.text()));
  try {
    for await (const line of createInterface(server.stderr)) {
      const [, url, serves] = line.match(/address=(\S+) serves=(\w+)/) ?? [];
      urls[serves] = url;
      if (urls.ui) break;
    }
    await fill();
    await page.goto(urls.ui);
    await play(server);
    assert.deepEqual(complaints, []);
    console.log(`ok      ${name}`);
    passed++;
  } catch (error) {
    console.log(`FAILED  ${name}`, error, complaints);
    failed++;
  }
  await page.close();
  server.kill("SIGKILL");
  await ended;
  rmSync(dir, {recursive: true});
}

async function picture(name) {
  for (const width of [400, 1280]) {
    await page.setViewportSize({width, height: 800});
    await page.screenshot({path: `${name}-${width}.png`, fullPage: true});
    assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `wider than ${width} pixels`);
  }
}

async function call(body, headers) {
  const sent = request(`${urls.ui}/api`, {method: "POST", headers: {origin: urls.ui, "content-type": "application/json", ...headers}});
  const [response] = await once(sent.end(JSON.stringify(body)), "response");
  assert(!response.headers["access-control-allow-origin"] && response.headers["content-security-policy"].startsWith("default-src 'none'"));
  return response.resume().statusCode;
}
const RESTORE = {restore: {key: base64("/app/colour"), revision: 2, reveal: false, shown: 13}};

await scene("tree, counts and health are live", [], async server => {
  await row("/jobs/").getByText("2 keys").click();
  await put("/jobs/new", "1");
  await row("new").waitFor();
  await sees("#detail", "3 keys · 45 B");
  await sees("#health", "healthy");
  await etcd("maintenance/alarm", {action: "ACTIVATE", alarm: "NOSPACE", memberID: 1});
  await sees("#health", "alarm NOSPACE");
  server.kill();
  await sees("#health", "no answer");
});

await scene("the slider shows the past, and history shows a diff", ["--ui-write"], async () => {
  await row("/app/").click();
  await row("web").click();
  await sees("li", /changed by helm.*spec.replicas- 2\+ 5.*containers\[nginx\].image- nginx:1.25\+ nginx:1.27/);
  await picture("few");
  await page.getByRole("slider").fill("4");
  await sees("#value", "replicas: 2");
  assert.deepEqual([await page.locator("#tree s").allTextContents(), await row("/jobs/").count()], [["colour"], 0]);
  await page.emulateMedia({colorScheme: "dark"});
  await picture("past");
  await page.locator("#jump").fill("2001-01-01T00:00");
  await page.locator("#empty").waitFor();
  await button("Live").click();
  await sees("#value", "replicas: 5");
});

await scene("the keyboard alone goes back in time and restores a key", ["--ui-write"], async () => {
  const press = async (target, ...keys) => {
    for (let tabs = 0; !await target.evaluate(element => element === document.activeElement); tabs++) {
      assert(tabs < 40, "Tab does not reach it");
      await page.keyboard.press("Tab");
    }
    for (const key of keys) await page.keyboard.press(key);
  };
  await row("/app/").waitFor();
  await press(page.getByRole("slider"), "ArrowLeft");
  await sees("#moment", "revision 12");
  await press(row("/app/"), "ArrowRight");
  await row("colour").waitFor();
  await press(row("/app/"), "ArrowDown", "Enter");
  await press(button("Restore this version"), "Enter");
  await press(button("Restore"), "Enter");
  await sees("#notice", "revision 14");
  assert.equal(await get("/app/colour"), "red");
});

await scene("a restore fails if the key changed after the plan", ["--ui-write"], async () => {
  await row("/app/").click();
  await row("web").click();
  await button("Restore this version").click();
  await sees("#plan", "- 5+ 2");
  await put("/app/web", "mine");
  await button("Restore").click();
  await sees("#plan", "has changed since");
  assert.equal(await get("/app/web"), "mine");
});

await scene("stored text stays text, and a secret needs a click", [], async () => {
  await row(HOSTILE).click();
  await sees("#value", `${HOSTILE}\\x1b[2J`);
  assert.equal(await page.locator("img").count(), 0);
  await row("z\\xff").click();
  await sees("#value", "odd");
  await page.getByLabel("Prefix").fill("/reg");
  await row("db").click();
  await button("Show the secret").waitFor();
  assert(!(await page.content()).includes("hunter2"));
  await button("Show the secret").click();
  await sees("#value", "hunter2");
});

await scene("a wrong host, origin or type writes nothing", ["--ui-write"], async () => {
  assert.equal(await call(RESTORE, {host: "other.example", origin: "http://other.example"}), 421);
  for (const origin of ["http://other.example", urls.everything, "null", ""]) assert.equal(await call(RESTORE, {origin}), 403);
  assert.equal(await call(RESTORE, {"content-type": "text/plain"}), 415);
  assert.deepEqual([await get("/app/colour"), await call(RESTORE), await get("/app/colour")], ["", 200, "red"]);
});

await scene("the page is read-only and local by default", [], async () => {
  await row("/app/").click();
  await row("colour").click();
  await sees("li", "created");
  assert.deepEqual([await button("Restore this version").count(), await call(RESTORE)], [0, 403]);
  for (const flags of [["--listen-ui-urls=http://0.0.0.0:0"], ["--listen-ui-urls=https://0.0.0.0:0", "--auto-tls"]]) {
    assert.match(String(spawnSync(process.env.STERNPOST_BINARY, flags, {timeout: 10000}).stderr), /needs https:\/\/ and --trusted-ca-file/);
  }
});

await scene("users log in, and see only their keys", ["--ui-write"], async () => {
  for (const name of ["root", "ann"]) {
    await etcd("auth/user/add", {name, password: "secret"});
    await etcd("auth/role/add", {name});
    await etcd("auth/user/grant", {user: name, role: name});
  }
  await etcd("auth/role/grant", {name: "ann", perm: {permType: "READ", key: base64("/app/"), range_end: base64("/app0")}});
  await etcd("auth/enable");
  await page.reload();
  await page.getByLabel("User").fill("ann");
  await page.getByLabel("Password").fill("secret");
  await button("Log in").click();
  await sees("#error", "permission denied");
  await page.getByLabel("Prefix").fill("/app/");
  await row("colour").click();
  await button("Restore this version").click();
  await button("Restore").click();
  await sees("#plan", "permission denied");
  assert.equal(await call(RESTORE), 401);
});

await scene("100,000 keys in one folder come 1,000 at a time", ["--max-txn-ops=5000"], async () => {
  for (let first = 100000; first < 200000; first += 5000) {
    await etcd("kv/txn", {success: Array.from({length: 5000}, (_, nth) => ({request_put: {key: base64(`/big/item-${first + nth}`), value: base64("v".repeat(nth % 200))}}))});
  }
  await etcd("maintenance/defragment");
  for (const prefix of ["", "/big/"]) {
    const begun = performance.now();
    assert.equal(await call({level: {prefix: base64(prefix), from: "", revision: 0, with_deleted: true}}), 200);
    console.log(`        the level "${prefix}" took ${Math.round(performance.now() - begun)} ms`);
  }
  await row("/big/").getByText("100,000 keys").click();
  await sees("#detail", "first 1,000 names");
  await picture("many");
  await page.getByText("more…").click();
  await sees("#detail", "first 2,000 names");
  assert.equal(await page.locator('[aria-level="2"]').count(), 2001);
});

await browser.close();
console.log(`test result: ${passed} passed; ${failed} failed;`);
process.exit(failed ? 1 : 0);
