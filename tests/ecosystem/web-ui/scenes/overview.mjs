// The overview of a single node, and the views Top and Changes.
import assert from "node:assert/strict";
import {mkdirSync, renameSync, rmSync, writeFileSync} from "node:fs";
import {setTimeout as sleep} from "node:timers/promises";
import {newDirectory} from "../servers.mjs";
import {anchor, filledServer, lacks, open, page, picture, press, scene, sees, server} from "../stage.mjs";

// Rewrites one object while `watch` runs.
async function whileRewriting(key, watch) {
  let isOver = false;
  const writer = (async () => {
    for (let round = 0; !isOver; round++) await Promise.all([server.put(key, `round ${round}`), sleep(50)]);
  })();
  await watch().finally(() => isOver = true);
  await writer;
}

scene("the page opens on an overview that follows the store", {}, async () => {
  await sees("#health", "healthy");
  await sees("#members tbody tr", /default.*up.*leader/);
  await sees("#history-reach", /\d+ (s|min) of history/);
  await sees("#backup", "No backup");
  await sees("#recent tbody tr", "deleted /app/colour");
  await whileRewriting("/registry/configmaps/shop/hot", async () => {
    await sees("#writers tbody tr:first-child", "configmaps");
    await sees("#writers .foot", "/registry/configmaps/shop/hot");
    await sees("#recent tbody tr:first-child", "configmap/hot in shop");
    await sees("#requests .figures", /^[1-9][\d.]* writes/);
    await sees("#sync .figures", /^[\d.]+ ms/);
    await sees("#space .figures", /^[\d.]+ [KM]iB used/);
    await page.locator('#requests .line.series-0[d*="L"]').waitFor({state: "attached"});
    await picture("overview");
  });
  await press(page.locator("#requests .plot"), "Home");
  await sees("#space .axis", /\d\d:\d\d:\d\d/);
  await page.locator("#recent").getByRole("link", {name: "configmap/hot"}).click();
  await sees("#value", "round");
});

scene("health is not green with an alarm, a hanging server or none", {}, async () => {
  const alarm = action => server.etcd("maintenance/alarm", {action, alarm: "CORRUPT", memberID: 1});
  await sees("#health.good", "healthy");
  await alarm("ACTIVATE");
  await sees("#health.bad", "alarm CORRUPT");
  await sees("#problems", "is corrupt");
  assert.match(await page.title(), /alarm CORRUPT/);
  await alarm("DEACTIVATE");
  await sees("#health.good", "healthy");
  server.process.kill("SIGSTOP");
  await sees("#health.bad", "no answer");
  server.process.kill("SIGCONT");
  await sees("#health.good", "healthy");
  await server.stop();
  await sees("#health.bad", "no answer");
  await sees("#error", "out of date");
});

async function withBackup() {
  const bucket = `${newDirectory()}/bucket`;
  mkdirSync(bucket);
  return Object.assign(await filledServer([`--backup-to=file://${bucket}`, "--backup-unencrypted", "--backup-interval=1s"]), {bucket});
}

scene("health follows a backup that fails, is late, and recovers", {begin: withBackup, patienceMs: 180_000}, async () => {
  const {bucket} = server;
  await sees("#backup", /of backupsince .* s behind/);
  await sees("#health.good", "healthy");
  renameSync(bucket, `${bucket}.away`);
  writeFileSync(bucket, "");
  await server.put("/app/colour", "blue");
  await sees("#health.bad", "the backup fails");
  await sees("#backup .warn", "behind");
  rmSync(bucket);
  renameSync(`${bucket}.away`, bucket);
  await sees("#health.good", "healthy");
});

scene("top groups and sorts as its link says", {at: "#/top"}, async () => {
  await server.put("/registry/configmaps/fat/blob", "x".repeat(200_000));
  await whileRewriting("/registry/example.com/widgets/busy/w", async () => {
    await sees("#groups tbody tr:first-child", "widgets.example.com");
    await sees("#hottest tbody tr:first-child", "/registry/example.com/widgets/busy/w");
    await sees("#largest tbody tr:first-child", /fat\/blob.*195 KiB/);
    await picture("top");
    await anchor("Namespace").click();
    await sees("#groups tbody tr:first-child", "busy");
  });
  await anchor("Live").click();
  await sees("#groups tbody tr:first-child", "fat");
  assert.match(page.url(), /#\/top\?by=namespace&order=bytes$/);
  await open("#/top?order=keys&prefix=/registry/example.com/");
  await anchor("widgets.example.com").click();
  await sees("#tree", "busy/");
});

scene("top names the key of a failed compare-and-swap", {at: "#/top?order=conflicts"}, async () => {
  const key = btoa("/registry/leases/shop/leader");
  await server.etcd("kv/txn", {compare: [{key, target: "MOD", mod_revision: 1}], success: [{request_put: {key}}]});
  await sees("#contended tbody tr:first-child", "/registry/leases/shop/leader");
  await sees("#groups tbody tr:first-child", "leases");
  await picture("conflicts");
});

scene("the view Changes names a deletion in the words of Kubernetes", {at: "#/changes"}, async () => {
  await server.put("/registry/configmaps/shop/conf", "1");
  await server.put("/registry/events/shop/noise", "1");
  await server.delete("/registry/configmaps/shop/conf");
  await server.delete("/registry/events/shop/noise");
  await sees("#recent .batch:first-of-type summary", "deleted configmap/conf in shop");
  await picture("changes");
  await page.getByLabel("Namespace").fill("shop");
  await lacks("#recent", /colour|noise/);
  assert.equal(await page.locator("#recent button").count(), 0);
});

scene("keys lead to every view, to a search, and through rows", {}, async () => {
  await sees("#members", "leader");
  for (const [key, name] of [["2", "Top"], ["4", "Namespaces"], ["5", "Keys"], ["1", "Overview"], ["3", "Changes"]]) {
    await page.keyboard.press(key);
    await sees("#views [aria-current]", name);
  }
  await sees("#recent", "colour");
  await page.locator("#recent .batch").first().waitFor();
  for (const key of "jjk") await page.keyboard.press(key);
  await page.locator("#recent .batch:first-of-type summary:focus").waitFor();
  await page.keyboard.press("?");
  await sees("#shortcuts", "search names");
  await page.keyboard.press("Escape");
  await page.keyboard.type("/report");
  await sees("#tree", "/jobs/report");
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("Enter");
  await sees("#value", "daily");
});

scene("the overview has the old bytes of Top", {}, async () => {
  await server.put("/app/colour", "red".repeat(100_000));
  await server.put("/app/colour", "red");
  await sees("#old-versions", /^293 KiB/);
  await open("#/top");
  await sees("#groups tr.total td:last-child", /^293 KiB/);
});
