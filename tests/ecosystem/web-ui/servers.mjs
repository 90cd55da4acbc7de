// Servers for the scenes and for the picture, each on free ports of the loopback address.
import assert from "node:assert/strict";
import {spawn} from "node:child_process";
import {once} from "node:events";
import {mkdtempSync, rmSync} from "node:fs";
import {createServer} from "node:net";
import {tmpdir} from "node:os";
import {createInterface} from "node:readline";
import {setTimeout as sleep} from "node:timers/promises";

export const base64 = bytes => Buffer.from(bytes).toString("base64");

const processes = [];
const directories = [];

export function newDirectory() {
  directories.push(mkdtempSync(`${tmpdir()}/page-`));
  return directories.at(-1);
}

// A process that `cleanUp` ends.
export function start(program, flags, stdio = ["ignore", "ignore", "pipe"]) {
  const child = spawn(program, flags, {stdio});
  child.ended = once(child, "exit");
  processes.push(child);
  return child;
}

export async function cleanUp() {
  for (const child of processes.splice(0).reverse()) {
    child.kill("SIGKILL");
    await child.ended;
  }
  for (const directory of directories.splice(0)) rmSync(directory, {recursive: true});
}

export async function freePort() {
  const listener = createServer().listen(0, "127.0.0.1");
  await once(listener, "listening");
  const {port} = listener.address();
  await once(listener.close(), "close");
  return port;
}

// Tries until `attempt` gives a true value, and returns that.
export async function until(what, attempt, patienceMs = 120_000) {
  for (const end = Date.now() + patienceMs; Date.now() < end; await sleep(200)) {
    const outcome = await attempt();
    if (outcome) return outcome;
  }
  throw new Error(`waited in vain for ${what}`);
}

export class Server {
  // The token that `etcd` sends.
  token = null;
  // The one with which the page begins.
  pageToken = null;

  // A later flag replaces an earlier one.
  constructor(flags) {
    const any = "http://127.0.0.1:0";
    this.flags = ["--data-dir", newDirectory(), "--listen-client-urls", any, "--listen-ui-urls", any, "--bcrypt-cost=4", ...flags];
  }

  // Resolves when the page listens. The log is read to its end, so that the server never waits for it.
  async start() {
    this.process = start(process.env.STERNPOST_BINARY, this.flags);
    const log = [];
    await new Promise((resolve, reject) => {
      createInterface(this.process.stderr).on("close", () => reject(new Error(log.join("\n")))).on("line", line => {
        log.push(line);
        const [, url, serves] = line.match(/address=(\S+) serves=(\w+)/) ?? [];
        if (serves === "everything") this.url = url;
        if (serves === "ui") resolve(this.pageUrl = url);
      });
    });
    return this;
  }

  async stop() {
    this.process.kill();
    await this.process.ended;
  }

  async etcd(path, body = {}) {
    const headers = this.token ? {authorization: this.token} : {};
    const response = await fetch(`${this.url}/v3/${path}`, {method: "POST", headers, body: JSON.stringify(body)});
    const answer = await response.json();
    assert(response.ok, `${path}: ${answer.message}`);
    return answer;
  }

  // These two give the new revision.
  async put(key, value) {
    return Number((await this.etcd("kv/put", {key: base64(key), value: base64(value)})).header.revision);
  }

  async delete(key) {
    return Number((await this.etcd("kv/deleterange", {key: base64(key)})).header.revision);
  }

  // In transactions of 100.
  async putAll(pairs) {
    for (let first = 0; first < pairs.length; first += 100) {
      await this.etcd("kv/txn", {success: pairs.slice(first, first + 100).map(([key, value]) => ({request_put: {key: base64(key), value: base64(value)}}))});
    }
  }

  // The prefix ends with a slash.
  async deletePrefix(prefix) {
    await this.etcd("kv/deleterange", {key: base64(prefix), range_end: base64(`${prefix.slice(0, -1)}0`)});
  }

  async get(key) {
    return atob((await this.etcd("kv/range", {key: base64(key)})).kvs?.[0].value ?? "");
  }
}

// Starts a cluster, and gives its members once all of them serve.
export async function startMembers(names, flags = []) {
  const urls = [];
  for (const name of names) urls.push({name, peer: `http://127.0.0.1:${await freePort()}`, client: `http://127.0.0.1:${await freePort()}`});
  const cluster = urls.map(({name, peer}) => `${name}=${peer}`).join();
  const members = await Promise.all(urls.map(({name, peer, client}) => new Server([
    "--name", name, "--initial-cluster", cluster, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
    "--listen-client-urls", client, "--advertise-client-urls", client, ...flags,
  ]).start()));
  for (const member of members) await until("a ready member", async () => (await fetch(`${member.url}/readyz`)).ok);
  return members;
}
