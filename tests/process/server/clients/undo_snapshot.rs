//! `history`, `show`, `diff` and `undo` with `--snapshot`, beside a lived-in store whose history does not reach the file.

use std::path::PathBuf;

use etcd_client::{Client, CompactionOptions};
use kit::support::program::{Run, sternpost};
use kit::support::server::Server;
use serde_json::json;
use tempfile::TempDir;

use super::connected;
use super::history::write_all;
use super::lived_in::LivedInStore;
use super::undo_lived_in::{check, conf, controlled_by, encrypted, last_undo, namespace, secret, stored};

const CONF: &str = "/registry/configmaps/shop/conf";

/// A store with a namespace, whose ConfigMap is red up to revision 4, and then blue.
async fn shop(more: &[String]) -> (Server, Client) {
    let (server, mut client) = connected().await;
    let objects = [namespace("kube-system"), namespace("shop"), conf("shop/conf", "red"), conf("shop/conf", "blue")];
    write_all(&mut client, &[&objects, more].concat()).await;
    (server, client)
}

fn saved(server: &Server) -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("before.db");
    server.client_command("snapshot save").arg(&file).run().printed();
    (dir, file)
}

/// Empty for a missing key.
async fn value(store: &mut LivedInStore, key: &str) -> String {
    let found = store.client.get(key, None).await.unwrap();
    found.kvs().first().map_or("", |kv| kv.value_str().unwrap()).to_owned()
}

/// Deletes keys, and drops all history.
async fn lose(store: &mut LivedInStore, paths: &[&str]) {
    for path in paths {
        assert_eq!(store.client.delete(format!("/registry/{path}"), None).await.unwrap().deleted(), 1);
    }
    let last = store.client.put("/later", "", None).await.unwrap().header().unwrap().revision();
    store.client.compact(last, Some(CompactionOptions::new().with_physical())).await.unwrap();
    store.live_on().await;
}

#[tokio::test]
async fn a_namespace_returns_from_the_snapshot_before_a_migration() {
    let mut young = shop(&[secret("shop/db"), namespace("other"), conf("other/conf", "1")]).await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("etcd.db");
    young.0.kill();
    sternpost("export etcd").arg(&file).arg("--data-dir").arg(young.0.data()).run().printed();
    young.0.start_again().await;
    young.1 = Client::connect([young.0.url()], None).await.unwrap();
    let mut store = LivedInStore::after(young, "/registry/", &[]).await;
    lose(&mut store, &["configmaps/shop/conf", "secrets/shop/db", "namespaces/shop", "configmaps/other/conf"]).await;
    let from = format!("--snapshot {}", file.display());
    let undo = |keys: &str| format!("undo --yes --no-wait {keys} {from}");

    check(
        &store,
        "ann",
        &format!("diff -n shop {from}"),
        0,
        &["revision 8 of the snapshot", "deleted   /registry/sec"],
    );
    check(&store, "ann", &undo("-n shop cm/conf"), 1, &[CONF, "/registry/namespaces/shop"]);
    check(&store, "ann", &undo("ns/shop"), 0, &["restores 3, overwrites 0, deletes 0", "wrote 3 keys"]);
    assert!(value(&mut store, CONF).await.contains("blue"));
    assert_eq!(value(&mut store, "/registry/configmaps/other/conf").await, "");
    check(&store, "ann", &undo("ns/shop"), 0, &["nothing to write"]);

    // An object that exists keeps its value, unless the user asks.
    check(&store, "ann", &undo("-n shop cm/conf --to 4"), 1, &["--changed would put back 1 key"]);
    check(&store, "ann", &format!("diff -n shop --from 4 {from}"), 0, &["red -> blue"]);
    check(&store, "ann", &undo("-n shop cm/conf --to 4 --changed"), 0, &["blue -> red", "wrote 1 key"]);
    assert!(value(&mut store, CONF).await.contains("red"));

    check(&store, "ann", &undo("ns/other --to 4 --delete-new --force"), 1, &["other does not exist as of"]);
    check(&store, "ann", &undo("ns/shop --to 9"), 1, &["the snapshot ends earlier"]);
    check(&store, "ann", &undo("4..5"), 2, &["restores one moment"]);
}

#[tokio::test]
async fn an_owner_returns_with_the_dependents_that_only_the_snapshot_knows() {
    let young = shop(&[
        stored("deployments", "Deployment", "shop/web", json!({}), ""),
        stored("configmaps", "ConfigMap", "shop/owned", controlled_by("Deployment", "web"), ""),
        encrypted("shop/db", "1"),
    ])
    .await;
    let (_dir, file) = saved(&young.0);
    let mut store = LivedInStore::after(young, "/registry/", &[]).await;
    lose(&mut store, &["deployments/shop/web", "configmaps/shop/owned", "secrets/shop/db", "configmaps/shop/conf"])
        .await;

    let line = format!("undo --yes --no-wait -n shop deploy/web --snapshot {}", file.display());
    let said = check(&store, "ann", &line, 0, &["restore   /registry/configmaps/shop/owned", "wrote 2 keys"]);
    check(&store, "ann", &last_undo(&said), 0, &["restore   /registry/secrets/shop/db", "wrote 1 key"]);
}

#[tokio::test]
async fn the_revisions_of_another_store_are_never_taken_for_the_servers() {
    let (server, mut client) = connected().await;
    let other_key = "/registry/secrets/kube-system/a=k8s:enc:aescbc:v1:two:1".to_owned();
    write_all(&mut client, &[namespace("kube-system"), other_key]).await;
    let mut store = LivedInStore::after((server, client), "/registry/", &[]).await;
    let (source, mut filler) = shop(&[encrypted("shop/db", "1")]).await;

    // The snapshot ends below the server's revision, at it, and above it.
    for lead in [-1, 0, 20] {
        let now = store.live_on().await;
        while filler.put("/filler", "", None).await.unwrap().header().unwrap().revision() < now + lead {}
        let (_dir, file) = saved(&source);
        let from = format!("--snapshot {}", file.display());

        check(&store, "ann", &format!("diff -n shop {from}"), 0, &[&format!("deleted   {CONF}")]);
        let parts = ["wrote 2 keys", "withheld  /registry/secrets/shop/db: it is encrypted with the key"];
        check(&store, "ann", &format!("undo --yes --no-wait ns/shop --to 6 {from}"), 1, &parts);
        assert!(value(&mut store, CONF).await.contains("blue"));
        check(&store, "ann", &format!("undo --yes --no-wait -n shop cm/conf --to 4 --changed {from}"), 0, &["-> red"]);
        lose(&mut store, &["configmaps/shop/conf", "namespaces/shop"]).await;
    }
}

#[tokio::test]
async fn plain_keys_return_for_a_user_with_one_prefix() {
    let (server, mut client) = connected().await;
    write_all(&mut client, &["app/a=1", "app/b=1", "app/same=1"].map(str::to_owned)).await;
    let (_dir, file) = saved(&server);
    let from = format!("--snapshot {}", file.display());
    write_all(&mut client, &["app/b=2", "app/new=1", "app/same=1"].map(str::to_owned)).await;
    client.delete("app/a", None).await.unwrap();
    let mut store = LivedInStore::after((server, client), "app/", &[]).await;

    let said = check(&store, "ann", &format!("diff --prefix app/ {from}"), 0, &["app/a", "1 -> 2", "app/new"]);
    assert!(!said.contains("app/same"), "{said}");
    let undo = format!("undo --yes --prefix app/ {from}");
    check(&store, "ann", &undo, 0, &["wrote 1 key", "--changed would put back 1 key"]);
    check(&store, "ann", &format!("{undo} --changed --delete-new"), 0, &["wrote 2 keys"]);
    for (key, expected) in [("app/a", "1"), ("app/b", "1"), ("app/new", "")] {
        assert_eq!(value(&mut store, key).await, expected, "{key}");
    }
}

#[tokio::test]
async fn a_snapshot_is_read_without_a_server_and_a_bad_file_is_refused() {
    let (mut server, _client) = shop(&[]).await;
    let (dir, file) = saved(&server);
    let whole = std::fs::read(&file).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    for (name, bytes) in [("flipped", &flipped[..]), ("cut", &whole[..5000]), ("text", b"{}"), ("empty", b"")] {
        let bad = dir.path().join(name);
        std::fs::write(&bad, bytes).unwrap();
        server.client_command("undo ns/shop --yes").arg("--snapshot").arg(&bad).run().check_refusal(name);
    }

    let (empty, _client) = connected().await;
    empty
        .client_command("undo ns/shop --yes")
        .arg("--snapshot")
        .arg(&file)
        .run()
        .check_refusal("has never been written");

    server.kill();
    let read = |line: &str| sternpost(line).arg("--snapshot").arg(&file).env("ETCDCTL_ENDPOINTS", server.url()).run();
    let shown = read("show -n shop cm/conf").printed();
    assert!(shown.contains("revision 5\n") && shown.contains("blue"), "{shown}");
    assert!(read("show -n shop cm/conf --at 4").printed().contains("red"));
    read("show -n shop cm/conf --at 3").check_refusal("did not exist as of");
    assert!(read("diff -n shop --from 4 --to 5").printed().contains("red -> blue"));
    for keys in ["-n shop", "-n shop cm/conf"] {
        let listed = read(&format!("history {keys}")).printed();
        assert!(listed.contains("red -> blue") && !listed.contains("\n  sternpost undo"), "{listed}");
    }
}
