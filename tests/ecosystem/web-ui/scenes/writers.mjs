// An undo beside other writers, other clusters, and a server that hangs.
import assert from "node:assert/strict";
import {livedIn} from "../lived-in.mjs";
import {base64} from "../servers.mjs";
import {anchor, button, deployment, lacks, page, picture, scene, sees, server} from "../stage.mjs";

const settings = count => Array.from({length: count}, (_, nth) => [`/cfg/k${1000 + nth}`, `first ${nth}`]);
const object = (kind, name, data) => JSON.stringify({apiVersion: "v1", kind, metadata: {name, namespace: data && "shop", uid: name}, data});
const CHANGES = {begin: flags => livedIn(flags, "/"), flags: ["--ui-write"], at: "#/changes"};

const OLD_SETTINGS = {...CHANGES, begin: flags => livedIn(flags, "/", settings(300))};

scene("the undo of a deleted prefix keeps what a colleague and an application write", OLD_SETTINGS, async () => {
  let orders = 0;
  const order = () => server.put(`/orders/o${orders++}`, "paid");
  await order();
  await server.put("/cfg/k1100", "edited just before");
  await server.deletePrefix("/cfg/");
  await server.put("/cfg/k1150", "the colleague's");
  await server.put("/team/note", "the colleague's");
  for (let beat = 0; beat < 210; beat++) await server.put("/heartbeat", String(beat));
  while (orders < 250) await order();
  await server.liveOn();

  await button("Undo: deleted /cfg/k1000 and 299 more").click();
  await sees("#plan", /^This restores 299 keys\.Spared \/cfg\/k1150: /);
  await picture("second-writer");
  // The colleague goes on while the plan is open.
  await server.put("/cfg/k1250", "the colleague's");
  await button("Undo").click();
  await sees("#plan", "wrote 200 of 299 keys");
  await button("Close").click();
  await button("Undo: deleted /cfg/k1000 and 299 more").click();
  await sees("#plan", /^This restores 98 keys\..*k1150.*k1250/);
  await button("Undo").click();
  await sees("#notice", /^Undid .* It spared 2 keys/);
  await sees(".batch", /deleted \/cfg\/k1000 and 299 more.*undone/s);

  for (const key of ["/cfg/k1150", "/cfg/k1250", "/team/note"]) assert.equal(await server.get(key), "the colleague's");
  assert.deepEqual([await server.get("/cfg/k1100"), await server.get("/cfg/k1299")], ["edited just before", "first 299"]);
  assert.equal((await server.etcd("kv/range", {key: base64("/orders/"), range_end: base64("/orders0"), count_only: true})).count, "250");
});

scene("keys that are deleted one by one beside another writer are one batch, and so is their undo", OLD_SETTINGS, async () => {
  for (const [nth, [key]] of settings(300).entries()) {
    await server.delete(key);
    if (nth % 4 === 3) await server.put(`/orders/o${nth}`, "paid");
  }
  await button("Undo: deleted /cfg/k1000 and 299 more").click();
  await sees("#plan", "This restores 300 keys.");
  await button("Undo").click();
  await button("Undo: created /cfg/k1000 and 299 more").waitFor();
});

scene("the end of a long value shows in its plan, and a put of the same value has no undo", CHANGES, async () => {
  for (const end of ["good", "evil"]) await server.put("/long", "x".repeat(520) + end);
  for (let round = 0; round < 2; round++) await server.put("/same", "1");
  await sees(".batch", /changed \/same.*same value/s);
  await button("Undo: changed /long").click();
  await sees("#plan", /- .*evil\+ .*good/);
});

scene("a long plan has every deletion, and the list tells what happened", CHANGES, async () => {
  await server.putAll(settings(1000));
  await button("Undo: created /cfg/k1000 and 999 more").click();
  await sees("#plan", /^This deletes 1,000 keys\..*delete +\/cfg\/k1999/);
  await button("Cancel").click();

  await server.put("/flag", "on");
  await server.delete("/flag");
  await sees(".batch", /created \/flag.*deleted since/);
  await button("Undo: deleted /flag").click();
  await button("Undo").click();
  await sees(".batch", /deleted \/flag.*undone/);
});

scene("a batch that the list has cut has a command instead of a button", CHANGES, async () => {
  const all = settings(5500);
  await server.putAll(all);
  for (let first = 0; first < all.length; first += 100) {
    await server.etcd("kv/txn", {success: all.slice(first, first + 100).map(([key]) => ({request_delete_range: {key: base64(key)}}))});
  }
  await server.put("/done", "yes");
  await sees("#recent", /created \/done.*deleted \/cfg\/.*may begin before the list does.*sternpost history --since 1h --prefix \/cfg\//);
  assert.equal(await page.locator(".batch").last().getByRole("button", {name: "Undo"}).count(), 0);
});

scene("a write outlasts its dialog, and leaves the next one open", CHANGES, async () => {
  const [web, other] = ["web", "other"].map(name => `/registry/deployments/${name}/${name}`);
  for (const key of [web, other]) {
    await server.put(key, deployment("kubectl-create", 1, "good"));
    await server.put(key, deployment("kubectl-set", 1, "bad"));
  }
  await button("Undo: changed deployment/web").click();
  await button("Undo").click();
  await sees("#plan", "Closing this does not stop it");
  await button("Close").click();
  await button("Undo: changed deployment/other").click();
  await sees("#notice", 'Undid "changed deployment/web"');
  await sees("dialog[open]", /deployment\/other.*overwrites 1/s);
  assert.match(await server.get(web) + await server.get(other), /good.*bad/s);
});

async function withTwoClusters(flags) {
  const filled = await livedIn(flags, "/", ["/registry", "/tenant"].flatMap(prefix => [
    ...["kube-system", "shop"].map(name => [`${prefix}/namespaces/${name}`, object("Namespace", name)]),
    [`${prefix}/configmaps/shop/conf`, object("ConfigMap", "conf", {prefix})],
  ]));
  await filled.etcd("kv/txn", {success: ["/registry", "/tenant"].map(prefix => ({request_delete_range: {key: base64(`${prefix}/configmaps/shop/conf`)}}))});
  return filled;
}

scene("a store with several clusters offers a choice, and an undo stays in its own", {...CHANGES, begin: withTwoClusters}, async () => {
  const deletion = page.locator(".batch", {hasText: /deleted configmap\/conf in shop · cluster \/tenant\//});
  await deletion.getByRole("button").click();
  await sees("#plan", "This restores 1 key. It concerns the cluster /tenant/.");
  await button("Undo").click();
  await sees("#notice", "Undid");
  assert.match(await server.get("/tenant/configmaps/shop/conf"), /tenant/);
  assert.equal(await server.get("/registry/configmaps/shop/conf"), "");

  await page.getByLabel("Cluster").selectOption("/tenant/");
  await lacks(".batch", "cluster /registry/");
  await picture("clusters");
  await anchor("Namespaces").click();
  await sees("#namespaces", "2 namespaces below /tenant/");
  await anchor("Top").click();
  await sees("main", "namespaces in /tenant/");
});

scene("the page is up to date soon after a hang", {at: "#/keys?key=/jobs/report", patienceMs: 30_000}, async () => {
  await sees("#value", "daily");
  server.process.kill("SIGSTOP");
  await sees("#health", "no answer");
  server.process.kill("SIGCONT");
  await sees("#health", "healthy");
  await server.put("/jobs/report", "hourly");
  await sees("#value", "hourly");
});
