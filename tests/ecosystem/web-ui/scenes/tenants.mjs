// Users with a prefix each, in one store.
import assert from "node:assert/strict";
import {spawnSync} from "node:child_process";
import {PASSWORD, livedIn} from "../lived-in.mjs";
import {base64} from "../servers.mjs";
import {button, logIn, open, page, scene, sees, server} from "../stage.mjs";

const OLD = ["/team-a/cfg", "/team-a/leak", "/team-b/cfg"].map(key => [key, "good"]);
const TEAM = {begin: flags => livedIn(flags, "/team-a/", OLD), flags: ["--ui-write"], at: "#/changes"};

// Runs a line in a shell, and gives its exit code.
function runAs(user, line) {
  const env = {...process.env, ETCDCTL_ENDPOINTS: server.url, ETCDCTL_USER: `${user}:${PASSWORD}`};
  const {status, stderr} = spawnSync("sh", ["-c", `sternpost() { "$STERNPOST_BINARY" "$@"; }; ${line}`], {env});
  if (status !== 0) console.log(String(stderr));
  return status;
}

const runOffered = async () => runAs("ann", `${await page.locator("#plan .command").textContent()} --yes`);

scene("a user with one prefix undoes a batch, whatever other keys have lost", TEAM, async () => {
  await server.put("/team-a/cfg", "bad");
  await server.put("/team-b/cfg", "theirs");
  await server.liveOn();
  await server.put("/team-a/leak", "new");
  assert.equal(runAs("root", "sternpost forget /team-a/leak"), 0);
  await button("Undo: changed /team-a/cfg").click();
  await sees("#plan", /^This overwrites 1 key\.put back/);
  await button("Undo").click();
  await sees("#notice", 'Undid "changed /team-a/cfg"');
  assert.deepEqual([await server.get("/team-a/cfg"), await server.get("/team-b/cfg")], ["good", "theirs"]);
});

scene("the end of a login clears what it showed", {...TEAM, at: "#/keys?key=/team-a/cfg"}, async () => {
  await server.addUser("bob", "/team-b/");
  await server.put("/team-a/cfg", "only for ann");
  await button("Undo this change").click();
  await sees("#plan", "only for ann");
  await Promise.all([page.waitForEvent("load"), server.etcd("auth/user/changepw", {name: "ann", password: "another"})]);
  await sees("#login[open]");
  assert(!(await page.content()).includes("only for ann"));
  await logIn("bob");
  await sees("#session", "bob");
  assert(!(await page.content()).includes("only for ann"));
});

scene("a user gets buttons only where the roles allow a write", TEAM, async () => {
  await server.etcd("auth/role/grant", {name: "ann", perm: {permType: "READ", key: base64("/team-b/cfg")}});
  await server.put("/team-b/cfg", "theirs");
  await server.put("/team-a/cfg", "bad");
  await button("Undo: changed /team-a/cfg").waitFor();
  await sees(".batch", "changed /team-b/cfg");
  assert.equal(await button("Undo: changed /team-b/cfg").count(), 0);
  await open("#/keys?key=/team-b/cfg");
  await sees("#history-section", "+ theirs");
  assert.equal(await button("Undo this change").count(), 0);
});

scene("the command of a refusal works, with a lease and with backticks", TEAM, async () => {
  const [LEASED, TICKS] = ["/team-a/leased", "/team-a/tick`s`/a"];
  const {ID} = await server.etcd("lease/grant", {TTL: 600});
  await server.etcd("kv/put", {key: base64(LEASED), value: base64("held"), lease: ID});
  await server.delete(LEASED);
  await open(`#/keys?key=${LEASED}`);
  await page.locator("li.deleted").getByRole("button").click();
  assert.deepEqual([await runOffered(), await server.get(LEASED)], [0, "held"]);
  await button("Close").click();

  for (const value of ["a=1", "a=2", "a=2,b=3"]) await server.put(TICKS, value);
  await open(`#/keys?key=${encodeURIComponent(TICKS)}`);
  await page.locator("li", {hasText: "- a=1"}).getByRole("button").click();
  await sees("#plan", `Withheld ${TICKS}: conflict`);
  assert.deepEqual([await runOffered(), await server.get(TICKS)], [0, "a=1"]);
});
