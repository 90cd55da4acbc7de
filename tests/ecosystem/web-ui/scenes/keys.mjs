// The tree, the slider, links, and the undo of one change.
import assert from "node:assert/strict";
import {anchor, button, deployment, lacks, open, page, picture, press, row, scene, sees, server} from "../stage.mjs";

const KEYS = {at: "#/keys"};
const WRITABLE = {...KEYS, flags: ["--ui-write"]};

scene("tree and counts are live", KEYS, async () => {
  await row("/jobs/").getByText("2 keys").click();
  await server.put("/jobs/new", "1");
  await row("new").waitFor();
  await sees("#detail", "3 keys · 45 B");
  await sees("[role=treeitem]:focus", "/jobs/");
});

scene("the slider shows the past, and history shows a diff", WRITABLE, async () => {
  await row("/app/").click();
  await row("web").click();
  await sees("li", /changed by helm.*spec.replicas- 2\+ 5.*containers\[nginx\].image- nginx:1.25\+ nginx:1.27/);
  await page.getByRole("slider").fill("4");
  await sees("#value", "replicas: 2");
  await lacks("#tree", "/jobs/");
  assert.deepEqual(await page.locator("#tree s").allTextContents(), ["colour"]);
  await picture("past");
  await page.locator("#jump").fill("2001-01-01T00:00");
  await page.locator("#empty").waitFor();
  await button("Live").click();
  await sees("#value", "replicas: 5");
});

scene("the slider has marks where the chosen keys changed", KEYS, async () => {
  // The places of the marks, in thousandths of the slider.
  const marks = (kind, places) => page.waitForFunction(([selector, expected]) => {
    const drawn = document.querySelector(selector)?.getAttribute("d").match(/(?<=M)\d+/g) ?? [];
    return String(drawn) === String(expected);
  }, [`#marks path.${kind}`, places]);
  await marks("deleted", [1000]);
  await row("/jobs/").click();
  await marks("changed", [500, 585]);
  await marks("deleted", []);
  for (let round = 0; round < 7; round++) await server.put("/other", "");
  await server.delete("/jobs/report");
  await marks("changed", [300, 350]);
  await marks("deleted", [1000]);
  for (const [key, shown] of [["[", /As of.*revision 20$/], ["[", /revision 7$/], ["]", /revision 20$/], ["l", "Now"]]) {
    await page.keyboard.press(key);
    await sees("#moment", shown);
  }
});

scene("a link brings back key, moment and search, and Back works", KEYS, async () => {
  await row("z\\xff").click();
  await sees("#value", "odd");
  assert.match(page.url(), /#\/keys\?key=z%FF$/);
  await page.reload();
  await sees("#value", "odd");
  await open("#/keys?key=/app/web&at=4");
  await sees("[aria-selected=true]", "web");
  await sees("#value", "replicas: 2");
  await page.goBack();
  await sees("#value", "odd");
  await open("#/keys?search=limits/m");
  await row("/app/limits/memory").waitFor();
  assert.equal(await page.getByLabel("Search names").inputValue(), "limits/m");
  await open("#/keys?at=999");
  await sees("#time", "future revision");
  await open("#/nowhere?%");
  await sees("main", "names no view");
  await anchor("Overview").click();
  await sees("#members", "leader");
});

scene("a link to a moment that the history has lost says so", {at: "#/keys?at=4", flags: ["--history-retention=0"]}, async () => {
  await sees("#notice", "no longer has revision 4");
  await row("/jobs/").waitFor();
});

scene("a search finds parts of names, also of deleted keys and in the past", {}, async () => {
  await server.put("/jobs/größe", "1");
  await page.getByLabel("Search names").fill("ö");
  await sees("#tree mark", "ö");
  await page.getByLabel("Search names").fill("or");
  await sees("#detail", "3 names match");
  await page.getByLabel("Prefix").fill("/app/");
  await sees("#detail", "1 name matches");
  await page.getByLabel("Search names").fill("olo");
  await sees("#tree s", "/app/colour");
  await page.getByLabel("deleted keys").uncheck();
  await sees("#empty", "No name contains this");
  await page.getByRole("slider").fill("4");
  await row("/app/colour").click();
  await sees("#value", "red");
});

scene("the keyboard alone goes back in time and restores a key", WRITABLE, async () => {
  await row("/app/").waitFor();
  await sees("#moment", "revision 13");
  await press(page.getByRole("slider"), "ArrowLeft");
  await sees("#moment", /As of.*revision 12/);
  await press(row("/app/"), "ArrowRight");
  await row("colour").waitFor();
  await press(row("/app/"), "ArrowDown", "Enter");
  await press(button("Undo this change"), "Enter");
  await press(button("Undo"), "Enter");
  await sees("#notice", "revision 14");
  assert.equal(await server.get("/app/colour"), "red");
  assert.equal(await page.evaluate(() => document.activeElement.id), "view");
});

scene("a key beyond the first names is in the tree, and a deleted folder leads to its undo", WRITABLE, async () => {
  await server.putAll(Array.from({length: 1100}, (_, nth) => [`/many/k${1000 + nth}`, "v"]));
  await server.put("/many/last", "v".repeat(200_000));
  await open("#/keys?folder=/many/");
  await sees("#detail tbody tr:first-child", /last.*195 KiB/);
  await open("#/keys?prefix=/many/&key=/many/k2050");
  await sees("#tree [aria-selected=true]", "k2050");
  await page.waitForFunction(() => document.querySelector("#tree [aria-selected=true]").getBoundingClientRect().bottom < innerHeight);
  await server.deletePrefix("/jobs/");
  await open("#/keys?folder=/jobs/");
  await sees("#deleted-keys", "2 deleted keys");
  await page.getByRole("link", {name: "Undo in Changes"}).click();
  await button("Undo: deleted /jobs/backup and 1 more").waitFor();
});

scene("a restore fails if the key changed after the plan", WRITABLE, async () => {
  await row("/app/").click();
  await row("web").click();
  await button("Undo this change").click();
  await sees("#plan", "- 5+ 2");
  await server.put("/app/web", "mine");
  await button("Undo").click();
  await sees("#plan", "has changed since");
  assert.equal(await server.get("/app/web"), "mine");
});

scene("the button beside a bad edit undoes it, and keeps the later edits", {...WRITABLE, at: "#/keys?key=/registry/deployments/shop/web"}, async () => {
  const KEY = "/registry/deployments/shop/web";
  const put = (manager, replicas, image, rollout, ready) =>
    server.put(KEY, deployment(manager, replicas, image, {metadata: {annotations: {"deployment.kubernetes.io/revision": rollout}}, status: {ready}}));
  const undoBeside = text => page.locator("li", {hasText: text}).first().getByRole("button", {name: "Undo this change"});
  await put("kubectl-create", 2, "nginx:good", "1", 2);
  await put("kubectl-set", 2, "nginx:broken", "1", 2);
  await put("kubectl-set", 2, "nginx:broken", "2", 1);
  await put("kubectl-set", 2, "nginx:broken", "2", 0);
  await sees("#history-section", "1 version hidden");
  assert.equal(await button("Undo this change").count(), 1);
  await picture("bad-edit");
  await button("Undo this change").click();
  await sees("#plan", "- nginx:broken+ nginx:good");
  await button("Undo").click();
  await sees("#notice", "Undid the change");
  assert.match(await server.get(KEY), /nginx:good.*"ready":0/);

  await put("helm", 2, "nginx:worse", "3", 0);
  await put("kubectl-scale", 9, "nginx:worse", "3", 0);
  await undoBeside("+ nginx:worse").click();
  await button("Undo").click();
  await sees("#notice", "as revision 21");
  assert.match(await server.get(KEY), /"replicas":9.*nginx:good/);
  await undoBeside("+ nginx:worse").click();
  await sees("#plan", "There is nothing to write.");
  assert(await button("Undo").isHidden());
});

scene("a later value of a plain key is spared", {...WRITABLE, at: "#/keys?key=/jobs/report"}, async () => {
  for (const value of ["weekly", "never"]) await server.put("/jobs/report", value);
  await page.locator("li", {hasText: "+ weekly"}).getByRole("button").click();
  await sees("#plan", /Spared.*weekly -> never.*sternpost undo 14\.\.14 \/jobs\/report --force/);
  assert(await button("Undo").isHidden());
  await picture("later-edits");
});

scene("a search knows the names of kubectl", KEYS, async () => {
  const hits = async (text, expected) => {
    await page.getByLabel("Search names").fill(text);
    await page.waitForFunction(names => String([...document.querySelectorAll("#tree .name")].map(name => name.textContent)) === names, String(expected));
  };
  const WEB = "/registry/deployments/shop/web";
  for (const key of ["/a/deploy/web", WEB, "/registry/services/specs/shop/web", "/registry/minions/n1", "/z/deploy/web2"]) await server.put(key, "1");
  await hits("deploy/web", ["/a/deploy/web", WEB, "/z/deploy/web2"]);
  await row(WEB).click();
  await sees("#object-name", "-n shop deployments/web");
  await hits("Service/w", ["/registry/services/specs/shop/web"]);
  await hits("nodes", ["/registry/minions/n1"]);
  await open("#/keys?prefix=/registry/");
  await row("nodes (minions/)").waitFor();
  await picture("nodes");
});
