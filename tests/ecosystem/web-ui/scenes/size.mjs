// Every view on a large store: 100,000 keys, or a million with STERNPOST_TEST_SIZE=soak. Times are printed, not judged.
import assert from "node:assert/strict";
import {base64} from "../servers.mjs";
import {anchor, filledServer, page, picture, row, scene, sees} from "../stage.mjs";

const KEYS = process.env.STERNPOST_TEST_SIZE === "soak" ? 1_000_000 : 100_000;
const BATCH = 5000;
const FOLDER = "/registry/configmaps/big/";
const nameOf = nth => `item-${String(nth).padStart(7, "0")}`;

async function largeServer() {
  const filled = await filledServer([`--max-txn-ops=${BATCH}`]);
  await filled.put("/registry/namespaces/big", "{}");
  for (let first = 0; first < KEYS; first += BATCH) {
    const put = (_, nth) => ({request_put: {key: base64(FOLDER + nameOf(first + nth)), value: base64("v".repeat(nth % 200))}});
    await filled.etcd("kv/txn", {success: Array.from({length: BATCH}, put)});
  }
  await filled.etcd("maintenance/defragment");
  return filled;
}

async function timed(what, step) {
  const begun = performance.now();
  await step();
  console.log(`        ${what}: ${Math.round(performance.now() - begun)} ms`);
}

scene(`${KEYS.toLocaleString("en")} keys in one folder come 1,000 at a time`, {begin: largeServer, patienceMs: 600_000}, async () => {
  await timed("health", () => sees("#health", "healthy"));
  await timed("recent changes", () => sees("#recent tbody tr:first-child", nameOf(KEYS - 1)));
  await timed("namespaces", async () => {
    await anchor("Namespaces").click();
    await sees("#namespaces tbody tr:first-child", /^big.*\d{3},\d{3}/);
  });
  await timed("the types of a namespace", async () => {
    await anchor("big").click();
    await row("configmaps").getByText("20,000+ keys").waitFor();
  });
  await timed("a folder", async () => {
    await row("configmaps").click();
    await row(nameOf(0)).waitFor();
    await sees("#detail", "first 20,000 names");
  });
  await timed("1,000 more names", async () => {
    await page.getByText("more…").click();
    await row(nameOf(1000)).waitFor();
  });
  assert.equal(await page.locator('[aria-level="2"]').count(), 2001);
  await timed("a value", async () => {
    await row(nameOf(7)).click();
    await sees("#value", /^v{7}$/);
  });
  await timed("the top of the tree", async () => {
    await anchor("Keys").click();
    await row("/registry/").getByText(KEYS > 500_000 ? /^5\d\d,\d{3}\+ keys/ : "100,002 keys").waitFor();
  });
  await picture("many");
  await timed("a search for the last name", async () => {
    await page.getByLabel("Search names").fill(nameOf(KEYS - 1));
    await row(FOLDER + nameOf(KEYS - 1)).waitFor();
  });
  await timed("a search with too many hits", async () => {
    await page.getByLabel("Search names").fill("item");
    await sees("#detail", "300+ names match");
  });
  await page.getByText("more…").click();
  await row(FOLDER + nameOf(599)).waitFor();
  assert.equal(await page.getByRole("treeitem").count(), 601);
});
