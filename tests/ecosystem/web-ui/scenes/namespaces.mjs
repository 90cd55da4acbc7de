// The view by namespace, and the restore of a namespace.
import assert from "node:assert/strict";
import {livedIn} from "../lived-in.mjs";
import {anchor, button, call, lacks, open, page, picture, row, scene, sees, server} from "../stage.mjs";

function object(kind, name, more = {}) {
  const namespace = kind === "Namespace" ? undefined : "shop";
  return JSON.stringify({apiVersion: "v1", kind, ...more, metadata: {name, namespace, uid: `uid-${name}`, ...more.metadata}});
}

const CONF = "/registry/configmaps/shop/conf";
const SHOP = {
  "/registry/namespaces/shop": object("Namespace", "shop"),
  [CONF]: object("ConfigMap", "conf", {data: {colour: "red"}}),
  "/registry/secrets/shop/db": object("Secret", "db", {data: {password: "hunter2"}}),
  "/registry/example.com/widgets/shop/w": object("Widget", "w"),
  "/registry/events/shop/started": object("Event", "started"),
};

// The namespace `shop`, beside names that resemble it.
function withShop(flags = []) {
  const others = {
    "/registry/namespaces/shop2": object("Namespace", "shop2"),
    "/registry/configmaps/shop2/shop": object("ConfigMap", "shop", {metadata: {namespace: "shop2"}}),
  };
  return livedIn(flags, "/registry/", Object.entries({...others, ...SHOP}));
}

// In the order of Kubernetes. It gives the first revision.
async function deleteShop() {
  const first = await server.put("/registry/namespaces/shop", object("Namespace", "shop", {metadata: {deletionTimestamp: "2026-01-01T00:00:00Z"}}));
  for (const key of Object.keys(SHOP).reverse()) await server.delete(key);
  return first;
}

const WRITABLE = {begin: withShop, flags: ["--ui-write"]};

scene("a namespace shows its objects by type, and no others", {begin: withShop, at: "#/namespaces"}, async () => {
  await sees("#namespaces tbody tr", "shop2");
  await page.getByLabel("Filter").fill("p2");
  await sees("#namespaces", "1 namespace");
  await page.getByLabel("Filter").fill("");
  await anchor("shop").click();
  await row("configmaps").waitFor();
  assert.deepEqual(await page.locator("#tree .name").allTextContents(), ["namespaces/shop", "configmaps", "events", "widgets.example.com", "secrets"]);
  await row("configmaps").getByText("1 key").click();
  await row("conf").click();
  await sees("#value", "colour: red");
  await server.delete("/registry/example.com/widgets/shop/w");
  await row("widgets.example.com").getByText("1 deleted").waitFor();
  await picture("namespace");
  assert.equal(await button("Restore…").count(), 0);
  assert.equal((await call({restore_namespace: {name: "shop", revision: 20, changed: false, shown: 21}}, {authorization: server.token})).status, 403);
});

scene("a deleted namespace comes back from its plan", {...WRITABLE, at: "#/namespaces"}, async () => {
  const first = await deleteShop();
  await sees("#namespaces tbody tr:first-child", "shop deleted");
  await picture("namespaces");
  await anchor("shop").click();
  await button("Restore…").click();
  await sees("#plan", new RegExp(`Back to .*revision ${first - 1}.*This restores 4 keys.*restore +namespace shop.*Left out: .*event`));
  await picture("plan");
  assert.equal(await server.get(CONF), "");
  await button("Restore").click();
  await sees("#notice", "Restored 4 keys");
  for (const [key, value] of Object.entries(SHOP)) assert.equal(await server.get(key), key.includes("events") ? "" : value);
  await lacks("#tree s", "configmaps");
});

scene("the button beside the deletion of a namespace restores its objects too", {...WRITABLE, at: "#/keys?key=/registry/namespaces/shop"}, async () => {
  await deleteShop();
  await page.locator("li.deleted").getByRole("button", {name: "Undo this change"}).click();
  await sees("#plan", "restores 4 keys.");
  await button("Cancel").click();
  await page.locator("li.changed", {hasText: "deletionTimestamp"}).getByRole("button", {name: "Undo this change"}).click();
  await sees("#plan", "restores 4 keys.");
  await button("Undo").click();
  await sees("#notice", "Undid the change");
  assert.equal(await server.get(CONF), SHOP[CONF]);

  // The page hides the values of a key with this name.
  const [space, conf] = ["/registry/namespaces/secrets", "/registry/configmaps/secrets/conf"];
  await server.put(space, object("Namespace", "secrets"));
  await server.put(conf, object("ConfigMap", "conf", {metadata: {namespace: "secrets"}}));
  await server.put(space, object("Namespace", "secrets", {metadata: {deletionTimestamp: "2026-01-01T00:00:00Z"}}));
  await server.delete(conf);
  await open(`#/keys?key=${space}`);
  await button("Show the secret").waitFor();
  await button("Undo this change").click();
  await sees("#plan", "restores 2 keys.");
});

scene("the plan of a namespace puts changes back on request, and shows no Secret", {...WRITABLE, at: "#/namespace?name=shop"}, async () => {
  await button("Restore…").click();
  await sees("#notice", "Choose what to undo");
  await page.goBack();
  const changed = await server.put("/registry/secrets/shop/db", object("Secret", "db", {data: {password: "changed"}}));
  await sees("#moment", `revision ${changed}`);
  await page.getByRole("slider").fill(String(changed - 1));
  await sees("#moment", "As of");
  await button("Restore…").click();
  await sees("#plan", "There is nothing to write.");
  await page.getByLabel("also put 1 changed object back").check();
  await sees("#plan", /put back +secret\/db.*data\.password/);
  assert(!(await page.content()).includes("hunter2"));
  await button("Restore").click();
  await sees("#notice", "Restored 1 key");
  assert.match(await server.get("/registry/secrets/shop/db"), /hunter2/);
});

scene("a namespace is not restored over a key that changed after the plan", {...WRITABLE, at: "#/changes?namespace=shop"}, async () => {
  await deleteShop();
  await page.getByRole("button", {name: "Undo: deleted namespace shop"}).click();
  await sees("#plan", "restores 4 keys.");
  await server.put(CONF, "mine");
  await button("Undo").click();
  await sees("#plan", `${CONF} has changed since`);
  assert.equal(await server.get(CONF), "mine");
});

scene("a restore that does not hold names the key", {...WRITABLE, at: "#/changes?namespace=shop"}, async () => {
  await deleteShop();
  await page.getByRole("button", {name: "Undo: deleted namespace shop"}).click();
  await sees("#plan", "restores 4 keys.");
  await button("Undo").click();
  while (await server.get("/registry/secrets/shop/db") === "") await sees("#plan", "Writing");
  await server.put("/registry/secrets/shop/db", object("Secret", "db", {data: {password: "made up"}}));
  await sees("#plan", /undo is incomplete.*\/registry\/secrets\/shop\/db: it was overwritten/);
});

scene("a restore that stops a deletion names the further steps", {...WRITABLE, at: "#/changes?namespace=shop"}, async () => {
  const marked = await server.put("/registry/namespaces/shop", object("Namespace", "shop", {metadata: {deletionTimestamp: "2026-01-01T00:00:00Z"}}));
  await button("Undo: deleted namespace shop").click();
  await sees("#plan", "still being deleted");
  await button("Undo").click();
  await sees("#plan", new RegExp(`incomplete.*restart kube-controller-manager.*sternpost history namespaces/shop --deleted --since ${marked - 1}`));
});
