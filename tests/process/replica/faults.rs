//! A source that is gone, has compacted past its replica, went back, or has other data.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use kit::support::page::{Metrics, ask, ask_with};
use kit::support::program::{Run, verify};
use kit::support::server::{Server, free_port};
use storage::{Change, ChangeKind, Environment, Import, Options, Revision, RevisionPair};
use tokio::time::sleep;

use super::{await_output, check_equal, connect, prepare_replica, replica_of, source};
use crate::backups::destination::{Destination, upload};
use crate::backups::moments::time_argument;

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-aT").args([from, to]).status().unwrap().success());
}

/// Copies the directory of a server, and starts it again.
async fn save(server: &mut Server) -> PathBuf {
    let saved = server.scratch().join("saved");
    server.kill();
    copy(&server.data(), &saved);
    server.start_again().await;
    saved
}

async fn go_back(server: &mut Server, saved: &Path) {
    server.kill();
    std::fs::remove_dir_all(server.data()).unwrap();
    copy(saved, &server.data());
    server.start_again().await;
}

fn run_all(server: &Server, lines: &[&str]) {
    lines.iter().for_each(|line| drop(server.run(line).unwrap()));
}

#[tokio::test]
async fn without_its_source_a_replica_serves_history_and_nothing_that_claims_to_be_fresh() {
    let (mut source, _) = source().await;
    let mut replica = replica_of(&source).await;
    run_all(&source, &["put a 1", "put a 2"]);
    check_equal(&source, &replica).await;
    source.kill();
    replica.kill();
    replica.spawn();

    await_output(&replica, "status", "ERROR: the replica does not follow etcd").await;
    replica.client_command("get a").run().check(1, "cannot confirm its data with etcd");
    replica.client_command("undo a --yes").run().check(1, "nothing was written");
    replica.client_command("show a --at 2").run().check(0, "revision 2\n1");
    assert_eq!(
        (ask(&replica.url(), "GET", "/livez").await.0, ask(&replica.url(), "GET", "/readyz").await.0),
        (200, 503)
    );

    source.start_again().await;
    await_output(&replica, "status", "is healthy").await;
}

#[tokio::test]
async fn a_hole_is_named_and_what_was_deleted_in_it_can_be_restored() {
    let (source, _) = source().await;
    let mut replica = replica_of(&source).await;
    run_all(&source, &["put gone 1", "put gone 2", "put again 1", "put edited 1", "put same 1"]);
    check_equal(&source, &replica).await;
    replica.kill();
    let hole = ["put edited 2", "del gone", "del again", "put again 2", "put edited 3", "put brief 1", "del brief"];
    run_all(&source, &hole);
    run_all(&source, &["compact 13", "put later 1"]);

    let ui = format!("http://127.0.0.1:{}", free_port());
    replica.give(&["--listen-ui-urls", &ui]);
    replica.start_again().await;
    check_equal(&source, &replica).await;
    replica.client_command("status").run().check(0, "missed the revisions 7 to 13");
    assert!(!replica.data().join("source.db").exists());
    replica.client_command("show gone --at 2").run().check(0, "revision 2\n1");
    replica.client_command("show edited --at 8").run().check(1, "give 6 or 13");

    // The key is `edited`, whose last put has revision 11.
    let head = "POST /api HTTP/1.0\r\nhost: localhost\r\norigin: http://localhost\r\ncontent-type: application/json";
    for (call, part) in [
        (r#"{"value":{"key":"ZWRpdGVk","revision":8,"reveal":false}}"#, "give 6 or 13"),
        (r#"{"value":{"key":"ZWRpdGVk","revision":11,"reveal":false}}"#, r#""revision":11"#),
        (r#"{"level":{"prefix":"","from":"","revision":8,"with_deleted":false}}"#, "give 6 or 13"),
    ] {
        let (_, answer) = ask_with(&ui, head, call).await;
        assert!(answer.contains(part), "{call}: {answer}");
    }

    let undo = replica.client_command("undo gone --yes").run();
    assert!(undo.stderr.contains("missed the revisions 7 to 13"), "{undo:?}");
    undo.check(0, "wrote 1 key");
    assert_eq!(source.run("get gone --print-value-only").unwrap(), "2\n");

    // No printed undo may bring back all deletions of the hole, or need a state inside it.
    let listing = replica.run("history --prefix e").unwrap();
    assert!(listing.contains("no undo for this batch: it lies among") && !listing.contains("11..11"), "{listing}");
    replica.client_command("history edited").run().check(0, "revision 11 has no undo");
    let listing = replica.run("history --prefix a").unwrap();
    assert!(listing.contains("again") && !listing.contains("7..7"), "{listing}");
    replica.client_command("undo edited --to 6 --changed --yes").run().check(0, "wrote 1 key");
    assert_eq!(source.run("get edited --print-value-only").unwrap(), "1\n");
}

#[tokio::test]
async fn a_watch_gets_the_deletions_at_the_end_of_a_hole_and_the_history_lists_each_once() {
    let (source, _) = source().await;
    let mut replica = replica_of(&source).await;
    run_all(&source, &["put k/again 1", "del k/again", "put k/old 1"]);
    check_equal(&source, &replica).await;
    replica.kill();
    run_all(&source, &["put k/again 2", "put k/brief 1", "del k/ --prefix", "compact 7"]);
    replica.start_again().await;
    check_equal(&source, &replica).await;

    let from_end = etcd_client::WatchOptions::new().with_prefix().with_start_revision(7);
    let mut watch = connect(&replica).await.watch("k/", Some(from_end)).await.unwrap();
    let mut deleted = Vec::new();
    while deleted.is_empty() {
        let response = watch.message().await.unwrap().unwrap();
        deleted.extend(response.events().iter().map(|event| event.kv().unwrap().key_str().unwrap().to_owned()));
    }
    assert_eq!(deleted, ["k/again", "k/brief", "k/old"]);

    for (key, revisions) in [("k/again", &[3, 7][..]), ("k/brief", &[7]), ("k/old", &[5])] {
        let listing = replica.run(&format!("history {key} -o json")).unwrap();
        let changes = listing.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        let deletions = changes.filter(|change| change["action"] == "deleted");
        assert_eq!(Vec::from_iter(deletions.map(|change| change["revision"].as_i64().unwrap())), revisions, "{key}");
    }
    replica.client_command("history k/brief").run().check(0, "revision 7 has no undo");
    replica.client_command("undo --deleted --since 4 --prefix k/o --dry-run").run().check(0, "would write 1 key");
    replica.client_command("undo k/old --yes").run().check(0, "wrote 1 key");
    for key in ["k/again", "k/brief"] {
        replica.client_command(&format!("undo {key} --yes")).run().check(1, "has missed the last value");
    }
    assert_eq!(source.run("get k/ --prefix").unwrap(), "k/old\n1\n");
    replica.terminate();
    assert!(replica.wait().await.success());
    verify(&replica.data());
}

#[tokio::test]
async fn the_last_revision_of_a_first_copy_keeps_the_time_that_its_source_knows() {
    let (source, _) = source().await;
    run_all(&source, &["put a old"]);
    // Times are shown to the second.
    sleep(Duration::from_millis(1100)).await;
    let replica = replica_of(&source).await;
    await_output(&replica, "status", "is healthy").await;

    let [original, copied] = [&source, &replica].map(|server| server.run("history a -o json").unwrap());
    assert!(original.contains(r#""time":"2"#), "{original}");
    assert_eq!(copied, original);
}

#[tokio::test]
async fn no_time_selects_the_undated_deletions_of_a_first_copy() {
    let mut imported = Server::prepare(&["--history-retention=1h"]);
    let mut import =
        Import::begin(&imported.data(), Revision(-1), &Options::standard(), &Environment::system()).unwrap();
    let put = ChangeKind::Put { create: Revision(2), version: 1, lease: 0, value: "old".into() };
    for (main, kind) in [(Revision(2), put), (Revision(3), ChangeKind::Tombstone)] {
        import.add(Change { key: "a".into(), at: RevisionPair { main, sub: 0 }, kind }).unwrap();
    }
    // The deletion is the last revision, to which the import refers its own time.
    import.finish(Revision(3), &[]).unwrap();
    imported.start_again().await;
    let replica = replica_of(&imported).await;
    await_output(&replica, "status", "is healthy").await;

    for server in [&imported, &replica] {
        server.client_command("undo --deleted --since 1h --yes").run().check(1, "before the first known time");
        server.client_command("undo --deleted --since 2 --dry-run").run().check(0, "would write 1 key");
    }

    run_all(&imported, &["put b new", "del b"]);
    imported.client_command("undo --deleted --since 1h --prefix b --dry-run").run().check(0, "would write 1 key");
}

/// A file `source.spool` whose one frame creates the key `k` at this revision, with the value `v`.
fn spool_with_put(revision: u8) -> Vec<u8> {
    let frame = [10, 14, 18, 12, 10, 1, b'k', 16, revision, 24, revision, 32, 1, 42, 1, b'v', 24, 1];
    [&18_u32.to_le_bytes()[..], &crc32fast::hash(&frame).to_le_bytes(), &frame].concat()
}

#[tokio::test]
async fn a_spool_is_applied_without_its_source_unless_it_lacks_its_snapshot() {
    let (mut source, _) = source().await;
    let mut replica = replica_of(&source).await;
    source.kill();
    let spool = replica.data().join("source.spool");

    for (revision, expected) in [(3, ""), (2, "k\nv\n")] {
        replica.kill();
        std::fs::write(&spool, spool_with_put(revision)).unwrap();
        replica.spawn();
        await_output(&replica, "status", "does not follow etcd").await;

        assert_eq!(replica.run("get k --consistency=s").unwrap(), expected);
        assert!(!spool.exists() && !replica.log().contains("cannot apply"), "{}", replica.log());
    }
}

#[tokio::test]
async fn a_long_backlog_arrives_whole_and_in_order() {
    let (source, client) = source().await;
    let mut replica = replica_of(&source).await;
    // Unlike etcd, this source logs concurrent writes as one entry. Without a change to compare, that looks like a restore.
    run_all(&source, &["put first 1"]);
    check_equal(&source, &replica).await;
    replica.kill();
    let writers = (0..65).map(|writer| {
        let mut client = client.clone();
        async move {
            for nth in 0..100 {
                client.put(format!("key{writer}"), nth.to_string(), None).await.unwrap();
            }
        }
    });
    tokio::task::JoinSet::from_iter(writers).join_all().await;

    replica.start_again().await;
    await_output(&replica, "status", "at revision 6502").await;
    check_equal(&source, &replica).await;
    assert!(!replica.log().contains("does not follow"), "{}", replica.log());
    Metrics::reach(&source.url(), "etcd_debugging_mvcc_watcher_total", 1.0).await;
}

#[tokio::test]
async fn a_time_at_which_the_replica_was_away_is_refused() {
    let now = || time_argument(SystemTime::now());
    let (mut source, _) = source().await;
    let [mut late, mut holed] = [prepare_replica(&source), prepare_replica(&source)];
    let backups = [Destination::directory(), Destination::directory()];
    for (replica, backup) in [&mut late, &mut holed].into_iter().zip(&backups) {
        backup.attach(replica);
        replica.give(&["--backup-interval=1h"]);
        replica.start_again().await;
        upload(replica, "");
    }
    run_all(&source, &["put a seen"]);
    for replica in [&mut late, &mut holed] {
        // The backup lacks that put, so the next start has something to upload.
        check_equal(&source, replica).await;
        replica.kill();
    }

    run_all(&source, &["put a missed", "put b missed"]);
    sleep(Duration::from_secs(3)).await;
    let away = now();
    sleep(Duration::from_secs(3)).await;
    run_all(&source, &["put a missed-too"]);

    // A start begins a round of the backup. Without the source, that knows nothing about this time either.
    source.kill();
    late.spawn();
    await_output(&late, "status", "does not follow etcd").await;
    sleep(Duration::from_secs(1)).await;
    late.client_command("show a --at 1s").run().check(1, "its last revision is 2");
    let status: serde_json::Value = serde_json::from_str(&late.client_command("status -o json").run().stdout).unwrap();
    assert!(status["backup"]["lag_ms"].as_u64().unwrap() >= 7000, "{status}");
    source.start_again().await;
    await_output(&late, "status", "is healthy").await;
    check_equal(&source, &late).await;
    run_all(&source, &["compact 5"]);
    holed.start_again().await;
    check_equal(&source, &holed).await;

    sleep(Duration::from_secs(2)).await;
    let back = now();
    for (replica, backup) in [&late, &holed].into_iter().zip(&backups) {
        upload(replica, "");
        let refusal = backup.restore(&["--at", &away]).err().expect("the backup has no state of that time");
        assert!(refusal.contains("between the revisions 2 and 5") || refusal.contains("hole"), "{refusal}");
        replica.client_command(&format!("show a --at {away}")).run().check(1, "between the revisions 2 and 5");
        replica.client_command(&format!("undo a --to {away} --yes")).run().check(1, "give a revision");
        replica.client_command(&format!("show a --at {back}")).run().check(0, "missed-too");
        replica.client_command("show a --at 2").run().check(0, "seen");
    }
    for (revision, is_undated) in [("2", false), ("3", true), ("4", true), ("5", true)] {
        let (_, output) = backups[0].restore(&["--at", revision]).unwrap();
        assert_eq!(output.contains("is undated"), is_undated, "{output}");
    }
}

#[tokio::test]
async fn an_encrypted_namespace_that_was_deleted_unseen_is_not_restored_as_terminating() {
    let put = |key, state| format!("put /registry/{key} k8s:enc:aescbc:v1:key1:{state}");
    let (source, _) = source().await;
    run_all(&source, &[&put("namespaces/kube-system", "active")]);
    let mut replica = replica_of(&source).await;
    run_all(&source, &[&put("namespaces/shop", "active"), &put("secrets/shop/token", "secret")]);
    run_all(&source, &[&put("namespaces/again", "active"), &put("secrets/again/token", "secret")]);
    // These two changes look like the beginning of a deletion.
    run_all(&source, &[&put("namespaces/edited", "active"), &put("secrets/edited/token", "secret")]);
    run_all(&source, &[&put("namespaces/edited", "labelled"), "del /registry/secrets/edited/token"]);
    check_equal(&source, &replica).await;
    replica.kill();

    run_all(&source, &[&put("namespaces/shop", "marked"), "del /registry/secrets/shop/token"]);
    run_all(&source, &[&put("namespaces/shop", "emptied"), "del /registry/namespaces/shop"]);
    run_all(&source, &[&put("namespaces/again", "marked"), "del /registry/secrets/again/token"]);
    run_all(&source, &["del /registry/namespaces/again", &put("namespaces/again", "new")]);
    run_all(&source, &["del /registry/namespaces/edited"]);
    sleep(Duration::from_secs(6)).await;
    replica.start_again().await;
    check_equal(&source, &replica).await;

    replica.client_command("undo ns/shop --yes").run().check(1, "--to 10");
    replica.client_command("undo ns/shop --yes --force").run().check(1, "--to 10");
    replica.client_command("undo ns/again --yes").run().check(1, "--to 14");
    replica.client_command("undo ns/edited --yes").run().check(1, "--to 8");
    assert_eq!(source.run("get /registry/namespaces/shop").unwrap(), "");
    replica.client_command("undo ns/shop --to 10 --yes").run().check(0, "wrote 2 keys");
    assert!(source.run("get /registry/namespaces/shop").unwrap().contains(":active"));
}

#[tokio::test]
async fn a_source_that_went_back_stops_its_replica_whatever_it_has_done_since() {
    let since: [(&[&str], &str); 3] = [
        (&[], "gone back from revision 4 to 2"),
        (&["put b 1", "put b 2", "put b 3"], "other changes at revision 4"),
        (&["put b 1", "put b 2", "put b 3", "compact 5"], "contradicts the replica"),
    ];
    for (lines, reason) in since {
        let (mut source, _) = source().await;
        run_all(&source, &["put a kept"]);
        let saved = save(&mut source).await;
        let mut replica = replica_of(&source).await;
        run_all(&source, &["put a lost", "put c lost"]);
        check_equal(&source, &replica).await;

        replica.kill();
        go_back(&mut source, &saved).await;
        run_all(&source, lines);
        replica.spawn();
        await_output(&replica, "status", reason).await;
        replica.await_line("stops following").await;

        // The verdict outlasts a restart, and needs no source.
        replica.terminate();
        replica.wait().await;
        source.kill();
        replica.spawn();
        let status = await_output(&replica, "status", reason).await;
        assert!(status.contains("dump PREFIX --at 4"), "{status}");
        assert_eq!(Metrics::of(&replica.url()).await.value("sternpost_replica_stopped"), 1.0);
        replica.client_command("dump c --at 4").run().check(0, "lost");
        replica.client_command("get a --consistency=s").run().check(0, "lost");
    }
}

#[tokio::test]
async fn a_restore_that_has_lost_only_new_keys_is_not_taken_for_a_hole() {
    let (mut source, _) = source().await;
    run_all(&source, &["put a 1", "put a 2", "put a 3", "put a 4", "put a 5"]);
    let saved = save(&mut source).await;
    // These entries take no revision. Without them the log is shorter, as after a restore of etcd.
    for _ in 0..10 {
        source.run("lease grant 600").unwrap();
    }
    let mut replica = replica_of(&source).await;
    source.run("put b lost").unwrap();
    check_equal(&source, &replica).await;

    replica.kill();
    go_back(&mut source, &saved).await;
    run_all(&source, &["put c 1", "put c 2", "put c 3"]);
    let revision = connect(&source).await.get("c", None).await.unwrap().header().unwrap().revision();
    source.run(&format!("compact {revision}")).unwrap();
    replica.spawn();
    await_output(&replica, "status", "has stopped following").await;
    assert!(replica.log().contains("a new Raft log"), "{}", replica.log());
    replica.client_command("get b --consistency=s").run().check(0, "lost");
}

#[tokio::test]
async fn another_cluster_is_not_followed_and_the_true_one_is_again() {
    let (mut source, _) = source().await;
    run_all(&source, &["put a 1"]);
    let saved = save(&mut source).await;
    let replica = replica_of(&source).await;

    let (mut stranger, _) = super::source().await;
    run_all(&stranger, &["put a 1", "put b 2"]);
    let foreign = save(&mut stranger).await;
    go_back(&mut source, &foreign).await;
    await_output(&replica, "status", "and the replica has the data of").await;
    assert_eq!(replica.run("get b --consistency=s").unwrap(), "");

    go_back(&mut source, &saved).await;
    await_output(&replica, "status", "is healthy").await;
    check_equal(&source, &replica).await;
}

/// The source has another past than its replica, and the same last revision.
async fn with_other_past(of_source: &str) -> (Server, Server) {
    let (mut source, _) = source().await;
    let saved = save(&mut source).await;
    let mut replica = replica_of(&source).await;
    run_all(&source, &["put a right", "put z 1"]);
    check_equal(&source, &replica).await;

    replica.kill();
    go_back(&mut source, &saved).await;
    run_all(&source, &[of_source, "put z 1"]);
    replica.start_again().await;
    (source, replica)
}

#[tokio::test]
async fn a_wrong_value_fails_the_comparison() {
    let (_source, replica) = with_other_past("put a wrong").await;
    replica.client_command("status --compare-hashes").run().check(1, "hash differs from etcd's");
    assert_eq!(Metrics::of(&replica.url()).await.value("sternpost_replica_hashes_differ"), 1.0);
}

#[tokio::test]
async fn a_differing_version_triple_is_not_applied() {
    let (source, replica) = with_other_past("put b 1").await;
    connect(&source).await.put("a", "new", None).await.unwrap();
    await_output(&replica, "status", "a version triple of revision 4 differs").await;
    assert_eq!(replica.run("get a --consistency=s --print-value-only").unwrap(), "right\n");
}
