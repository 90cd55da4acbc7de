// What the scenes share: a browser, a server with a few keys, and words to find things on the page.
import assert from "node:assert/strict";
import {once} from "node:events";
import {request} from "node:http";
import {chromium} from "playwright-core";
import {Server, cleanUp} from "./servers.mjs";

export const HOSTILE = "<img src=x onerror=alert(1)>";

// Those of the scene that is being played.
export let page, server;

const scenes = [];

// Options: `flags` of the server; `begin`, which starts another server; `at`, the first link; `browser`, for Playwright.
export function scene(name, options, play) {
  scenes.push({name, options, play});
}

export const row = name => page.getByRole("treeitem").filter({has: page.getByText(name, {exact: true})});
export const button = name => page.getByRole("button", {name, exact: true});
export const anchor = name => page.getByRole("link", {name, exact: true});
export const sees = (selector, hasText) => page.locator(selector, {hasText}).first().waitFor();
export const lacks = (selector, hasText) => page.locator(selector, {hasText}).first().waitFor({state: "detached"});
export const open = link => page.goto(`${server.pageUrl}/${link}`);

export async function logIn(name, password = "secret") {
  await page.getByLabel("User").fill(name);
  await page.getByLabel("Password").fill(password);
  await button("Log in").click();
}

export const deployment = (manager, replicas, image, more = {}) => JSON.stringify({
  apiVersion: "apps/v1", kind: "Deployment", metadata: {name: "web", uid: "web", managedFields: [{manager, fieldsV1: {"f:spec": {}}}], ...more.metadata},
  spec: {replicas, template: {spec: {containers: [{name: "nginx", image}]}}}, status: more.status,
});

// Ten keys up to revision 11, a change, a deletion, and a compaction.
export async function filledServer(flags = []) {
  const filled = await new Server(["--history-retention=24h", ...flags]).start();
  for (const [key, value] of [
    ["/app/colour", "red"], ["/app/motd", "closed\non\nSundays\n"], ["/app/web", deployment("kubectl-create", 2, "nginx:1.25")], ["/app/limits/cpu", "2"],
    ["/app/limits/memory", "1Gi"], ["/jobs/backup", "hourly"], ["/jobs/report", "daily"], ["/registry/secrets/shop/db", "hunter2"],
    [HOSTILE, `${HOSTILE}\x1b[2J`], [[0x7a, 0xff], "odd"], ["/app/web", deployment("helm", 5, "nginx:1.27")],
  ]) await filled.put(key, value);
  await filled.delete("/app/colour");
  await filled.etcd("kv/compaction", {revision: 13, physical: true});
  return filled;
}

// Saves the page at both widths in both colour schemes, and checks that nothing sticks out.
export async function picture(name) {
  for (const width of [400, 1280]) {
    await page.setViewportSize({width, height: 800});
    for (const colorScheme of ["dark", "light"]) {
      await page.emulateMedia({colorScheme});
      await page.screenshot({path: `${name}-${width}-${colorScheme}.png`, fullPage: true});
    }
    assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than ${width} pixels`);
  }
}

// Tabs to an element, and presses keys there.
export async function press(target, ...keys) {
  for (let tabs = 0; !await target.evaluate(element => element === document.activeElement); tabs++) {
    assert(tabs < 60, "Tab does not reach it");
    await page.keyboard.press("Tab");
  }
  for (const key of keys) await page.keyboard.press(key);
}

// A call without a browser. Gives status and text.
export async function call(body, headers) {
  const sent = request(`${server.pageUrl}/api`, {method: "POST", headers: {origin: server.pageUrl, "content-type": "application/json", ...headers}});
  const [response] = await once(sent.end(JSON.stringify(body)), "response");
  assert(!response.headers["access-control-allow-origin"] && response.headers["content-security-policy"].startsWith("default-src 'none'"));
  return {status: response.statusCode, text: Buffer.concat(await response.toArray()).toString()};
}

async function playOne(browser, {name, options, play}) {
  const complaints = [];
  const begun = performance.now();
  page = null;
  try {
    server = await (options.begin ?? filledServer)(options.flags);
    page = await browser.newPage({viewport: {width: 1280, height: 800}, ...options.browser?.(server)});
    page.setDefaultTimeout(options.patienceMs ?? 60_000);
    page.on("pageerror", error => complaints.push(error));
    page.on("console", message => /Content Security|Trusted/.test(message.text()) && complaints.push(message.text()));
    page.on("request", sent => sent.url().startsWith(`${server.pageUrl}/`) || complaints.push(`a request to ${sent.url()}`));
    page.on("response", response => response.status() === 404 && complaints.push(`${response.url()} is missing`));
    if (server.pageToken) {
      await page.addInitScript(token => {
        if (!sessionStorage.getItem("has begun")) sessionStorage.setItem("token", token);
        sessionStorage.setItem("has begun", "yes");
      }, server.pageToken);
    }
    await open(options.at ?? "");
    await play();
    assert.deepEqual(complaints, []);
    console.log(`ok      ${name} (${Math.round((performance.now() - begun) / 1000)} s)`);
    return true;
  } catch (error) {
    console.log(`FAILED  ${name}`, error, complaints, await page?.locator("body").innerText().then(text => text.slice(0, 2000), String));
    return false;
  } finally {
    await page?.close();
    await cleanUp();
  }
}

// Plays the scenes whose names match, and ends the process.
export async function playAll(pattern) {
  const browser = await chromium.launch({executablePath: process.env.CHROMIUM, args: ["--disable-quic", "--disable-sync"]});
  const chosen = scenes.filter(({name}) => pattern.test(name));
  let passed = 0;
  for (const one of chosen) passed += await playOne(browser, one);
  await browser.close();
  console.log(`test result: ${passed} passed; ${chosen.length - passed} failed;`);
  process.exit(passed > 0 && passed === chosen.length ? 0 : 1);
}
