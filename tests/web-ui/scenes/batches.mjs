// The list of batches, their undo, and a Secret as text.
import assert from "node:assert/strict";
import {Server, base64} from "../servers.mjs";
import {anchor, button, deployment, open, page, picture, scene, sees, server} from "../stage.mjs";

const APPLY = "kubectl-client-side-apply";
const [WEB, CONF, POLICY, SECRET] = ["deployments/shop/web", "configmaps/shop/conf", "networkpolicies/shop/deny", "secrets/shop/db"].map(key => `/tenant/${key}`);
const ROLE = "/tenant/clusterroles/reader";
const BAD = "changed deployment/web and 2 more";

const object = (kind, name, manager, data) =>
  JSON.stringify({apiVersion: "v1", kind, metadata: {name, managedFields: [{manager, fieldsV1: {"f:data": {}}}]}, data});

// Under another prefix than /registry. An autoscaler and a colleague write after the bad apply, and then an add-on.
async function afterBadApply(flags) {
  const filled = await new Server(flags).start();
  for (const [key, value] of [
    ...["kube-system", "shop"].map(name => [`/tenant/namespaces/${name}`, object("Namespace", name, "kubectl-create")]),
    [SECRET, object("Secret", "db", "kubectl-create", {password: base64("first word"), key: "AP8="})],
    [WEB, deployment(APPLY, 2, "nginx:good")], [CONF, object("ConfigMap", "conf", APPLY, {host: "production"})],
    ["/tenant/configmaps/blog/conf", object("ConfigMap", "conf", "kubectl-edit", {host: "blog"})],
    [WEB, deployment(APPLY, 2, "nginx:broken")], [CONF, object("ConfigMap", "conf", APPLY, {host: "staging"})],
    [ROLE, object("ClusterRole", "reader", APPLY, {verbs: "all"})], ["/tenant/pods/shop/web-1", object("Pod", "web-1", "kube-controller-manager")], [POLICY, object("NetworkPolicy", "deny", APPLY)],
    [WEB, deployment("kube-controller-manager", 8, "nginx:broken")],
    [SECRET, object("Secret", "db", "kubectl-edit", {password: base64("second word"), key: "AP8="})],
  ]) await filled.put(key, value);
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
  await sees("#plan", /overwrites 2, deletes 1.*- nginx:broken\+ nginx:good/);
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
  await server.put(CONF, object("ConfigMap", "conf", "kubectl-edit", {host: "theirs"}));
  await button(`Undo: ${BAD}`).click();
  await sees("#plan", /overwrites 1, deletes 0, withholds 2.*conflict: a later write changed data.host \(staging -> theirs\)/);
  await sees("#plan .command", /^sternpost undo \d+\.\.\d+ -n shop --etcd-prefix \/tenant --force$/);
  await picture("conflict");
  await button("Undo").click();
  await sees("#plan", "incomplete");
  assert.match(await server.get(WEB) + await server.get(CONF) + await server.get(POLICY), /nginx:good.*theirs.*deny/s);
});

scene("a revealed Secret is text, and on a phone its history comes first", WRITABLE, async () => {
  await open(`#/keys?key=${SECRET}`);
  await button("Show the secret").click();
  await sees("#value", /key: AP8=.*stringData:.*second word/s);
  await sees("#history-section", "- first word+ second word");
  await picture("secret-text");

  await page.setViewportSize({width: 390, height: 800});
  const top = async id => (await page.locator(id).boundingBox()).y;
  assert(await top("#history-section") < await top("#value-section"));
});
