// The list of batches, their undo, and a Secret as text.
import assert from "node:assert/strict";
import {livedIn} from "../lived-in.mjs";
import {base64} from "../servers.mjs";
import {anchor, button, deployment, open, page, picture, scene, sees, server} from "../stage.mjs";

const APPLY = "kubectl-client-side-apply";
const [WEB, CONF, POLICY, SECRET] = ["deployments/shop/web", "configmaps/shop/conf", "networkpolicies/shop/deny", "secrets/shop/db"].map(key => `/tenant/${key}`);
const ROLE = "/tenant/clusterroles/reader";
const BAD = "changed deployment/web and 2 more";

function object(kind, name, manager, data, namespace = ["Namespace", "ClusterRole"].includes(kind) ? undefined : "shop") {
  return JSON.stringify({apiVersion: "v1", kind, metadata: {name, namespace, uid: name, managedFields: [{manager, fieldsV1: {"f:data": {}}}]}, data});
}

const web = (manager, replicas, image) => deployment(manager, replicas, image, {metadata: {namespace: "shop"}});

// Under another prefix than /registry. An autoscaler and a colleague write after the bad apply, and then an add-on.
async function afterBadApply(flags) {
  const filled = await livedIn(flags, "/tenant/", [
    ...["kube-system", "shop"].map(name => [`/tenant/namespaces/${name}`, object("Namespace", name, "kubectl-create")]),
    [SECRET, object("Secret", "db", "kubectl-create", {password: base64("first word"), key: "AP8="})],
    [WEB, web(APPLY, 2, "nginx:good")], [CONF, object("ConfigMap", "conf", APPLY, {host: "production"})],
  ]);
  for (const [key, value] of [
    ["/tenant/configmaps/blog/conf", object("ConfigMap", "conf", "kubectl-edit", {host: "blog"}, "blog")],
    [WEB, web(APPLY, 2, "nginx:broken")], [CONF, object("ConfigMap", "conf", APPLY, {host: "staging"})],
    [ROLE, object("ClusterRole", "reader", APPLY, {verbs: "all"})], ["/tenant/pods/shop/web-1", object("Pod", "web-1", "kube-controller-manager")], [POLICY, object("NetworkPolicy", "deny", APPLY)],
    [WEB, web("kube-controller-manager", 8, "nginx:broken")],
  ]) await filled.put(key, value);
  await filled.liveOn();
  await filled.put(SECRET, object("Secret", "db", "kubectl-edit", {password: base64("second word"), key: "AP8="}));
  for (let round = 0; round < 300; round++) await filled.put("/tenant/configmaps/shop/status", object("ConfigMap", "status", "status-writer", {round}));
  return filled;
}

const WRITABLE = {begin: afterBadApply, flags: ["--ui-write"]};

scene("the obvious clicks undo a bad apply, and nothing else", {...WRITABLE, at: "#/namespaces"}, async () => {
  await anchor("shop").click();
  await button("Restore…").click();
  await sees("#recent", /by status-writer · after \d+ like changes/);
  await picture("batches");
  await page.locator("summary", {hasText: `changed deployment/web in shop and 2 more by ${APPLY}`}).click();
  await sees("#recent details[open]", /networkpolicy\/deny.*data\.host- production\+ staging/);
  assert.doesNotMatch(await page.locator("#recent").textContent(), new RegExp(`web-1|replicas|blog|second word|${base64("second word")}`));
  await picture("bad-apply");

  await button(`Undo: ${BAD}`).click();
  await sees("#plan", /overwrites 2 keys and deletes 1\..*- nginx:broken\+ nginx:good/);
  await sees("#plan .bad", /delete +networkpolicy\/deny/);
  await picture("bad-apply-plan");
  await button("Undo").click();
  await sees("#notice", `Undid "${BAD}"`);
  await sees(".batch:first-of-type", "changed configmap/conf in shop and 2 more");
  await sees(".batch:has(> .pill)", /changed deployment\/web in shop and 2 more.*undone/);
  await picture("undone");
  await button("Undo: created clusterrole/reader").click();
  await button("Undo").click();
  await sees("#notice", "clusterrole/reader");
  assert.equal(await server.get(ROLE), "");
  assert.match(await server.get(WEB), /"replicas":8.*nginx:good/);
  assert.match(await server.get(CONF), /production/);
  assert.equal(await server.get(POLICY), "");
  assert((await server.get(SECRET)).includes(base64("second word")));
});

scene("a conflict is withheld, and shows the command that resolves it", {...WRITABLE, at: "#/changes?namespace=shop"}, async () => {
  await server.put(CONF, object("ConfigMap", "conf", "kubectl-edit", {host: "staging,theirs"}));
  await button(`Undo: ${BAD}`).click();
  await sees("#plan", /^This overwrites 1 key\.Withheld .*conflict: a later write changed data.host \(staging -> staging,theirs\)/);
  await sees("#plan .command", /^sternpost undo \d+\.\.\d+ -n shop \S+ \S+ \S+ --etcd-prefix \/tenant --force$/);
  await picture("conflict");
  await button("Undo").click();
  await sees("#plan", "incomplete");
  assert.match(await server.get(WEB) + await server.get(CONF) + await server.get(POLICY), /nginx:good.*theirs.*deny/s);
});

scene("a Secret whose value is dropped is named in the list and in the plan", {...WRITABLE, at: "#/changes?namespace=shop"}, async () => {
  for (const key of [SECRET, CONF]) await server.delete(key);
  await server.liveOn();
  await page.reload();
  await sees(".batch", /deleted .* and 1 more.*Value not kept: secret\/db\. .*--history-plaintext-secrets/s);
  await page.getByRole("button", {name: "Undo: deleted"}).click();
  await sees("#plan", `This restores 1 key.Cannot restore ${SECRET}: `);
  await button("Undo").click();
  await sees("#plan", "The undo is incomplete");
  assert.match(await server.get(CONF), /staging/);
});

scene("a revealed Secret is text, and on a phone its value comes first", WRITABLE, async () => {
  await open(`#/keys?key=${SECRET}`);
  await button("Show the secret").click();
  await sees("#value", /key: AP8=.*stringData:.*second word/s);
  await sees("#history-section", "- first word+ second word");
  await picture("secret-text");

  await page.setViewportSize({width: 390, height: 800});
  const top = async id => (await page.locator(id).boundingBox()).y;
  assert(await top("#value-section") < await top("#history-section"));
});
