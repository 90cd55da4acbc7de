// The store in which an undo is played. It has come through etcd's format, and its keys are older than its history. A stranger's
// Secret changes in it, it is compacted, and the person at the page may touch only one prefix.
import {execFileSync} from "node:child_process";
import {Server, base64, newDirectory} from "./servers.mjs";

export const PASSWORD = "secret";
const STRANGER = "/registry/secrets/vault/token";

class LivedInServer extends Server {
  // Makes, changes and deletes the stranger's Secret, and compacts as an apiserver does.
  async liveOn() {
    for (const password of ["b2xk", "bmV3"]) {
      await this.put(STRANGER, JSON.stringify({apiVersion: "v1", kind: "Secret", metadata: {name: "token", namespace: "vault", uid: "token"}, data: {password}}));
    }
    const revision = await this.delete(STRANGER);
    await this.put("compact_rev_key", String(revision));
    await this.etcd("kv/compaction", {revision, physical: true});
  }

  // The prefix ends with a slash.
  async addUser(name, prefix, permType = "READWRITE") {
    await this.etcd("auth/user/add", {name, password: PASSWORD});
    await this.etcd("auth/role/add", {name});
    await this.etcd("auth/user/grant", {user: name, role: name});
    if (prefix) await this.etcd("auth/role/grant", {name, perm: {permType, key: base64(prefix), range_end: base64(`${prefix.slice(0, -1)}0`)}});
  }

  async tokenOf(name) {
    return (await this.etcd("auth/authenticate", {name, password: PASSWORD})).token;
  }
}

// The page begins logged in as ann, who owns `prefix`. `old` has the keys and values from before the history.
export async function livedIn(flags, prefix, old = []) {
  const young = await new Server([]).start();
  await young.putAll(old);
  await young.etcd("kv/compaction", {revision: await young.put("migrated", ""), physical: true});
  const [snapshot, data] = ["etcd.db", "data"].map(name => `${newDirectory()}/${name}`);
  const sternpost = (...words) => execFileSync(process.env.STERNPOST_BINARY, words, {stdio: "pipe"});
  sternpost("snapshot", "save", snapshot, "--endpoints", young.url);
  await young.stop();
  sternpost("snapshot", "restore", snapshot, "--no-bump", "--data-dir", data);

  const server = await new LivedInServer(["--data-dir", data, "--history-retention=24h", ...flags]).start();
  await server.addUser("root");
  await server.addUser("ann", prefix);
  await server.etcd("auth/enable");
  server.token = await server.tokenOf("root");
  server.pageToken = await server.tokenOf("ann");
  await server.liveOn();
  return server;
}
