// How values and names appear.
import assert from "node:assert/strict";
import {readFileSync} from "node:fs";
import {HOSTILE, button, call, deployment, lacks, open, page, picture, row, scene, sees, server} from "../stage.mjs";

const lines = () => page.locator("#value .code-line").allTextContents();

scene("an object has colours, and its bookkeeping is folded", {at: "#/keys?key=/app/web"}, async () => {
  const annotations = {"kubectl.kubernetes.io/last-applied-configuration": '{"applied":"earlier"}\n', note: "first: 1\n\n- second\n"};
  await server.put("/app/web", deployment("helm", 7, "nginx:1.27", {metadata: {annotations}}));
  await sees("#value .literal", "7");
  await sees("#value .field", "replicas");
  await sees("#value .string", "first: 1");
  const colours = await page.locator("#value :is(.field, .literal, .string)").evaluateAll(spans => spans.map(span => getComputedStyle(span).color));
  assert.equal(new Set(colours).size, 3);
  assert.doesNotMatch(await page.locator("#value").innerText(), /earlier|fieldsV1/);
  await picture("value");
  await page.getByText("1 manager").click();
  await page.locator("#value").getByText("last-applied-configuration").click();
  await server.put("/app/web", deployment("helm", 8, "nginx:1.27", {metadata: {annotations}}));
  await sees("#value .literal", "8");
  assert.match(await page.locator("#value").innerText(), /earlier.*fieldsV1/s);
});

scene("JSON is indented with every digit, and a long value gets its room", {at: "#/keys?key=/json"}, async () => {
  await server.put("/json", '{"id":12345678901234567890,"a,b":["}",{},[],{"c\\"":1.0}]}');
  await sees("#value .literal", "12345678901234567890");
  assert.deepEqual(await lines(), ["{", '  "id": 12345678901234567890,', '  "a,b": [', '    "}",', "    {},", "    [],", "    {", '      "c\\"": 1.0', "    }", "  ]", "}"]);
  await server.put("/json", "line\n".repeat(200));
  await sees("#value", "line");
  assert(await page.locator("#value").evaluate(value => value.clientHeight > 2000 && value.scrollHeight <= value.clientHeight));
});

scene("changes of status alone are hidden unless asked", {at: "#/keys?key=/app/web"}, async () => {
  for (let ready = 1; ready <= 40; ready++) await server.put("/app/web", deployment("helm", 5, "nginx:1.27", {status: {ready}}));
  await sees("#history-section", "40 versions hidden");
  await sees("li:first-child", "spec.replicas");
  assert.deepEqual([await page.locator("li").count(), await button("Older versions").count()], [2, 0]);
  await page.getByLabel("hide changes of status").uncheck();
  await button("Older versions").waitFor();
  await page.reload();
  await sees("li", "status.ready- 39+ 40");
});

scene("a value is copied and downloaded as it is", {at: "#/keys?key=/app/web", browser: () => ({permissions: ["clipboard-read", "clipboard-write"]})}, async () => {
  const downloaded = async () => {
    const [download] = await Promise.all([page.waitForEvent("download"), button("Download").click()]);
    return [download.suggestedFilename(), readFileSync(await download.path(), "latin1")];
  };
  const [name, yaml] = await downloaded();
  assert.match(`${name} ${yaml}`, /^web.yaml apiVersion: .*replicas: 5\n/s);

  await server.put("/raw", "a\\b\x1b\n");
  await open("#/keys?key=/raw");
  await sees("#value", "\\x1b");
  await button("Copy").click();
  await sees("#notice", "Copied");
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), "a\\b\x1b\n");

  await server.put("/raw", [0, 0xff]);
  await sees("#value", "\\x00\\xff");
  assert.deepEqual(await downloaded(), ["raw", "\0\xff"]);
  await button("Copy").click();
  await sees("#export-failure", "not text");

  await open("#/keys?key=/registry/secrets/shop/db");
  await button("Show the secret").waitFor();
  assert.equal(await button("Download").count(), 0);
  assert.equal((await call({export: {key: btoa("/registry/secrets/shop/db"), revision: 0, reveal: false}})).status, 409);
});

scene("a difference shows a stray byte, and marks one letter in a long line", {at: "#/keys?key=/text"}, async () => {
  for (const drink of ["lait", "noir"]) await server.put("/text", Buffer.from(`café au ${drink}`, "latin1"));
  await sees("#history-section", "- caf\\xe9 au lait+ caf\\xe9 au noir");
  for (const letter of "ab") await server.put("/text", `${"x".repeat(150)}${letter}${"x".repeat(150)}`);
  await sees("li:first-child .good mark", /^b$/);
  await sees("li:first-child .bad mark", /^a$/);
});

scene("a Secret under any key needs a click", {at: "#/keys?key=/copy"}, async () => {
  for (const word of ["earlier", "hunter2"]) {
    await server.put("/copy", JSON.stringify({apiVersion: "v1", kind: "Secret", metadata: {name: "db"}, data: {password: btoa(word)}}));
  }
  await sees("#history-section", "data.password");
  assert.doesNotMatch(await page.content(), new RegExp(`hunter2|earlier|${btoa("hunter2")}`));
  assert.equal((await call({export: {key: btoa("/copy"), revision: 0, reveal: false}})).status, 409);
  await button("Show the secret").click();
  await sees("#value", "hunter2");
});

scene("stored text stays text, and a secret needs a click", {at: "#/keys", flags: ["--ui-write"]}, async () => {
  const isText = async (selector, text = HOSTILE) => {
    await sees(selector, text);
    assert.equal(await page.locator("img").count(), 0);
  };
  await row(HOSTILE).click();
  await isText("#value", `${HOSTILE}\\x1b[2J`);
  await page.getByLabel("Prefix").fill("/reg");
  await row("db").click();
  await button("Show the secret").waitFor();
  assert(!(await page.content()).includes("hunter2"));
  await button("Show the secret").click();
  await sees("#value", "hunter2");
  await page.reload();
  await button("Show the secret").waitFor();

  const key = `/registry/configmaps/${HOSTILE}/${HOSTILE}`;
  await server.put(`/registry/namespaces/${HOSTILE}`, JSON.stringify({[HOSTILE]: HOSTILE}));
  await server.put(key, deployment(HOSTILE, 1, HOSTILE, {metadata: {labels: {[HOSTILE]: HOSTILE}}}));
  await open(`#/keys?search=${encodeURIComponent("<img")}&key=${encodeURIComponent(key)}`);
  await isText("#value");
  await isText("#tree mark", "<img");
  await server.delete(key);
  await open("#/changes");
  await isText("#recent");
  await open("#/namespaces");
  await page.getByRole("link", {name: HOSTILE}).click();
  await isText(".tree-head");
  await page.getByRole("slider").fill("15");
  await sees("#moment", "As of");
  await button("Restore…").click();
  await isText("#plan");
  await button("Cancel").click();
  await lacks("dialog[open]");
});
