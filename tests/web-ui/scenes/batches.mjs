// The undo of ticked changes, and a Secret as text.
import assert from "node:assert/strict";
import {Server, base64} from "../servers.mjs";
import {anchor, button, deployment, open, page, picture, scene, sees, server} from "../stage.mjs";

const APPLY = "kubectl-client-side-apply";
const [WEB, CONF, POLICY, SECRET] = ["deployments/shop/web", "configmaps/shop/conf", "networkpolicies/shop/deny", "secrets/shop/db"].map(key => `/tenant/${key}`);

const object = (kind, name, manager, data) =>
  JSON.stringify({apiVersion: "v1", kind, metadata: {name, managedFields: [{manager, fieldsV1: {"f:data": {}}}]}, data});

// Under another prefix than /registry. An autoscaler and a colleague write after the bad apply.
async function afterBadApply(flags) {
  const filled = await new Server(flags).start();
  for (const [key, value] of [
    ...["kube-system", "shop"].map(name => [`/tenant/namespaces/${name}`, object("Namespace", name, "kubectl-create")]),
    [SECRET, object("Secret", "db", "kubectl-create", {password: base64("first word"), key: "AP8="})],
    [WEB, deployment(APPLY, 2, "nginx:good")], [CONF, object("ConfigMap", "conf", APPLY, {host: "production"})],
    [WEB, deployment(APPLY, 2, "nginx:broken")], [CONF, object("ConfigMap", "conf", APPLY, {host: "staging"})],
    ["/tenant/pods/shop/web-1", object("Pod", "web-1", "kube-controller-manager")], [POLICY, object("NetworkPolicy", "deny", APPLY)],
    [WEB, deployment("kube-controller-manager", 8, "nginx:broken")],
    [SECRET, object("Secret", "db", "kubectl-edit", {password: base64("second word"), key: "AP8="})],
  ]) await filled.put(key, value);
  return filled;
}

const WRITABLE = {begin: afterBadApply, flags: ["--ui-write"]};

scene("the obvious clicks undo a bad apply, and nothing else", {...WRITABLE, at: "#/namespaces"}, async () => {
  await anchor("shop").click();
  await button("Restore…").click();
  await page.getByLabel(`3 changes by ${APPLY}`).check();
  await sees("#recent", /data\.host- production\+ staging/);
  assert.doesNotMatch(await page.locator("#recent").innerText(), new RegExp(`web-1|replicas|second word|${base64("second word")}`));
  await picture("bad-apply");

  await button("Undo ticked…").click();
  await sees("#plan", /writes 3 keys.*- nginx:broken\+ nginx:good.*delete +\/tenant\/networkpolicies/);
  await picture("bad-apply-plan");
  await button("Undo").click();
  await sees("#notice", "Undid 3 changes");
  await sees(".batch", "3 changes by sternpost-undo");
  assert.match(await server.get(WEB), /"replicas":8.*nginx:good/);
  assert.match(await server.get(CONF), /production/);
  assert.equal(await server.get(POLICY), "");
  assert((await server.get(SECRET)).includes(base64("second word")));
});

scene("an unticked change stays, and a conflict is withheld", {...WRITABLE, at: "#/changes"}, async () => {
  await page.getByLabel(`3 changes by ${APPLY}`).check();
  await page.getByLabel(POLICY).uncheck();
  await server.put(CONF, object("ConfigMap", "conf", "kubectl-edit", {host: "theirs"}));
  await button("Undo ticked…").click();
  await sees("#plan", /writes 1 key.*conflict: a later write changed data.host \(staging -> theirs\)/);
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
