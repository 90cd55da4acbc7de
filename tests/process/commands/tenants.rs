//! Several Kubernetes clusters in one store: moving one in, and the kept history of each.

use etcd_client::{Client, CompactionOptions, GetOptions};
use kit::support::program::{Run, number, sternpost};
use kit::support::server::Server;

use super::files::load;
use super::{check, connected, guarded};

const SEEN: i64 = 5000;

fn cluster(prefix: &str, revision: i64) -> String {
    format!(r#"{{"revision": {revision}, "keys": [{{"key": "{prefix}namespaces/kube-system", "value": "1"}}]}}"#)
}

async fn put(client: &mut Client, key: &str, value: &str) -> i64 {
    client.put(key, value, None).await.unwrap().header().unwrap().revision()
}

async fn mod_revision(client: &mut Client, key: &str) -> i64 {
    client.get(key, None).await.unwrap().kvs()[0].mod_revision()
}

#[tokio::test]
async fn a_cluster_arrives_above_its_revision_and_its_neighbour_loses_nothing() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("file://{}", bucket.path().display());
    let (mut server, mut client) = connected(&["--backup-to", &url, "--backup-unencrypted"]).await;
    server.run("backup now").unwrap();
    let before = put(&mut client, "/neighbour/a", "1").await;
    let mut watch = client.watch("/neighbour/b", None).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().created());

    // Other keys need no higher revision, and no store has one of 16 digits.
    load(&server, "", &cluster("/t/", SEEN).replace("kube-system", "shop")).run().check(0, "wrote 1 key");
    load(&server, "", &cluster("/t/", i64::MAX)).run().check_refusal("no store reaches");
    for (flags, would_raise) in [("--dry-run", true), ("--dry-run --no-bump", false)] {
        let ended = load(&server, flags, &cluster("/t/", SEEN)).run();
        assert_eq!(ended.stderr.contains("would raise the store's revision"), would_raise, "{ended:?}");
    }
    assert_eq!(put(&mut client, "clock", "").await, before + 2);

    let loaded = load(&server, "", &cluster("/t/", SEEN)).run();
    loaded.check(0, "wrote 1 key");
    assert!(loaded.stderr.contains("restart the cluster's controller managers"), "{loaded:?}");
    let arrived = mod_revision(&mut client, "/t/namespaces/kube-system").await;
    assert!(arrived > SEEN);
    assert_eq!(put(&mut client, "/neighbour/b", "2").await, arrived + 1);
    assert_eq!(watch.message().await.unwrap().unwrap().events().len(), 1);
    assert_eq!(mod_revision(&mut client, "/neighbour/a").await, before);
    client.get("/neighbour/a", Some(GetOptions::new().with_revision(before))).await.unwrap();

    // Nothing is written after this bump, so an incremental backup and the WAL end with it.
    let seen = arrived + 10;
    load(&server, "--force-bump", &cluster("/t/", seen)).run().check(0, "wrote 0 keys");
    server.run("backup now").unwrap();
    server.kill();
    server.start_again().await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    assert!(put(&mut client, "/neighbour/c", "3").await > seen + 1);

    server.run("backup now").unwrap();
    sternpost(&format!("backup check {url}")).run().check(0, "the backup is sound");
    let dumped = |at: &str| sternpost(&format!("dump /neighbour/ --backup {url} {at}")).run().printed();
    assert_eq!([dumped(&format!("--at {before}")), dumped("")].map(|dump| dump.matches("\"key\"").count()), [1, 3]);
}

#[tokio::test]
async fn a_load_passes_the_restore_of_an_earlier_snapshot_only_by_force() {
    let (server, mut client) = connected(&[]).await;
    let snapshot = server.scratch().join("night.db");
    server.run(&format!("snapshot save {}", snapshot.display())).unwrap();

    let far_ahead = cluster("/far/", 31_445_602_762_000);
    for flags in ["", "--dry-run"] {
        load(&server, flags, &far_ahead).run().check_refusal("ahead of the clock");
    }
    assert_eq!(put(&mut client, "a", "1").await, 2);

    load(&server, "", &cluster("/t/", SEEN)).run().check(0, "wrote 1 key");
    let seen = put(&mut client, "a", "2").await;
    let mut restore = sternpost("snapshot restore");
    let restored = restore.arg(snapshot).arg("--data-dir").arg(server.scratch().join("restored")).run().printed();
    assert!(number(&restored, "revision") > seen, "{restored} after {seen}");

    let forced = load(&server, "--force-bump", &far_ahead).run();
    assert!(forced.status.success() && forced.stderr.contains("take a new snapshot"), "{forced:?}");
    assert!(put(&mut client, "a", "3").await > 31_445_602_762_000);
}

#[tokio::test]
async fn only_root_raises_the_revision() {
    let server = guarded().await;
    let file = cluster("ann/", SEEN);
    load(&server, "--user ann:secret", &file).run().check_refusal("so load as root; or give --no-bump");
    check(&server, "ls ann/ --user ann:secret", "");

    load(&server, "--user ann:secret --no-bump", &file).run().check(0, "wrote 1 key");
    check(&server, "put ann/a 1 --print-revision --user ann:secret", "3\n");
    load(&server, "--user root:secret", &file).run().check(0, "wrote 0 keys");
    let revision = server.run("put ann/a 1 --print-revision --user ann:secret").unwrap();
    assert!(revision.trim().parse::<i64>().unwrap() > SEEN);
}

#[tokio::test]
async fn a_dump_of_0_8_0_loads() {
    let (server, mut client) = connected(&[]).await;
    load(&server, "", include_str!("dump-0.8.0.json")).run().check(0, "wrote 2 keys");
    assert_eq!(client.get("/old/configmaps/shop/conf", None).await.unwrap().kvs()[0].value(), b"k8s\0\x01");
    assert!(mod_revision(&mut client, "/old/namespaces/kube-system").await > SEEN);
}

/// Replaces each key, compacts, and expects which of the old versions can still be read.
async fn check_kept(server: &Server, keys: &[(&str, bool)]) {
    let mut client = Client::connect([server.url()], None).await.unwrap();
    let value = |key: &str, text: &str| {
        let kinds = [("/leases/", "Lease"), ("/masterleases/", "Endpoints"), ("/events/shop/pulled", "Event")];
        match kinds.into_iter().find(|(part, _)| key.contains(part)) {
            Some((_, kind)) => format!(r#"{{"apiVersion":"v1","kind":"{kind}","metadata":{{}},"text":"{text}"}}"#),
            None => text.to_owned(),
        }
    };
    let mut old = 0;
    for (key, _) in keys {
        old = put(&mut client, key, &value(key, "old")).await;
    }
    for (key, _) in keys {
        put(&mut client, key, &value(key, "new")).await;
    }
    let revision = put(&mut client, "clock", "").await;
    client.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();

    for (key, is_kept) in keys {
        let shown = server.run(&format!("show {key} --at {old} -o raw"));
        assert_eq!(shown == Ok(value(key, "old")), *is_kept, "{key}: {shown:?}");
    }
    server.run(&format!("dump /a/ --at {old}")).unwrap();
}

#[tokio::test]
async fn no_cluster_keeps_the_history_of_leases_and_events() {
    let (mut server, _) = connected(&["--history-retention=1h"]).await;
    let keys = [
        ("/a/leases/kube-node-lease/node", false),
        ("/a/events/shop/pulled", false),
        ("/tenants/b/events/shop/pulled", false),
        ("/imported/masterleases/10.0.0.1", false),
        ("/imported/leases/kube-system/scheduler", false),
        ("/a/configmaps/events/conf", true),
        ("/a/example.com/events/shop/sale", true),
        ("/app/events/2027/1", true),
    ];
    check_kept(&server, &keys).await;

    server.kill();
    server.start_again().await;
    check_kept(&server, &keys).await;

    server.kill();
    server.give(&["--history-skip=/registry/leases/"]);
    server.start_again().await;
    check_kept(&server, &[("/a/leases/kube-node-lease/node", false), ("/a/events/shop/pulled", true)]).await;
}
