//! A full store frees itself from old revisions only under an apiserver or a retention, and otherwise names the next step.

use std::time::{Duration, Instant};

use etcd_client::{
    AlarmAction, AlarmType, Client, Compare, CompareOp, DeleteOptions, Error, GetOptions, Txn, TxnOp, WatchOptions,
};
use kit::Rng;
use kit::support::page::Metrics;
use kit::support::server::Server;

use super::connect;

const QUOTA: &str = "--quota-backend-bytes=8MiB";
const VALUE_BYTES: usize = 200_000;
const COMPACTIONS: &str = "sternpost_early_compactions_total";

/// The transaction that an apiserver makes before each compaction.
async fn take_turn_of_compactor(client: &mut Client, version: i64) {
    let turn = Txn::new()
        .when([Compare::version("compact_rev_key", CompareOp::Equal, version)])
        .and_then([TxnOp::put("compact_rev_key", "0", None)])
        .or_else([TxnOp::get("compact_rev_key", None)]);
    assert!(client.txn(turn).await.unwrap().succeeded());
}

/// Puts values that do not compress until the alarm is raised.
async fn fill(server: &Server, client: &mut Client, key: impl Fn(u64) -> String) {
    for nth in 0..100 {
        if client.put(key(nth), Rng::new(nth).bytes(VALUE_BYTES), None).await.is_err() {
            server.await_line("alarm NOSPACE raised").await;
            return;
        }
    }
    panic!("no put was refused: {}", server.log());
}

#[tokio::test]
async fn under_an_apiserver_a_busy_key_stops_no_write_and_no_watch_and_takes_no_reserve_of_deleted_keys() {
    let server = Server::start(&[QUOTA]).await;
    let mut client = connect(&server.url()).await;
    take_turn_of_compactor(&mut client, 0).await;
    let secret = format!("k8s:enc:{}", hex(&Rng::new(0).bytes(40_000)));
    client.put("/secrets/db", secret.clone(), None).await.unwrap();
    client.delete("/secrets/db", None).await.unwrap();
    let mut watch = client.watch("/hot", Some(WatchOptions::new().with_prev_key())).await.unwrap();

    let writing = async {
        for nth in 0..120 {
            client.put("/hot", [b"k8s:enc:".to_vec(), Rng::new(nth).bytes(VALUE_BYTES)].concat(), None).await.unwrap();
        }
    };
    let watching = async {
        let mut events = 0;
        while events < 120 {
            let message = watch.message().await.unwrap().unwrap();
            assert!(!message.canceled(), "the watch ended after {events} events");
            events += message.events().len();
        }
    };
    tokio::join!(writing, watching);

    assert!(server.run("show /secrets/db --at 3 -o raw").unwrap() == secret);
    assert!(!server.log().contains("NOSPACE"), "{}", server.log());
    server.await_line("compacted early").await;
    let loss = server.await_line("dropped kept history early").await;
    assert!(loss.contains("keys=/hot versions=replaced"), "{loss}");
    let metrics = Metrics::of(&server.url()).await;
    let dropped = |cause, versions| {
        metrics.value(&format!("sternpost_history_dropped_bytes_total{{cause=\"{cause}\",versions=\"{versions}\"}}"))
    };
    assert!(metrics.value(COMPACTIONS) > 0.0 && dropped("limit", "replaced") + dropped("write", "replaced") > 0.0);
    assert_eq!(dropped("limit", "deleted") + dropped("write", "deleted"), 0.0);
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[tokio::test]
async fn other_stores_and_those_with_the_switch_off_are_not_compacted() {
    for has_apiserver in [false, true] {
        let server = Server::start(&[QUOTA, &format!("--early-compaction={}", !has_apiserver)]).await;
        let mut client = connect(&server.url()).await;
        if has_apiserver {
            take_turn_of_compactor(&mut client, 0).await;
        }
        server.await_line("old revisions stay until a client compacts").await;
        fill(&server, &mut client, |_| "/hot".to_owned()).await;

        server.await_line("old revisions fill the quota; run `sternpost compact`").await;
        client.get("/hot", Some(GetOptions::new().with_revision(1))).await.unwrap();
        take_turn_of_compactor(&mut client, has_apiserver.into()).await;
    }
}

#[tokio::test]
async fn live_data_is_not_compacted_for_and_the_log_and_top_name_its_prefix() {
    let server = Server::start(&[QUOTA]).await;
    let mut client = connect(&server.url()).await;
    take_turn_of_compactor(&mut client, 0).await;
    client.put("/registry/secrets/shop/db", "small", None).await.unwrap();
    fill(&server, &mut client, |nth| format!("/registry/configmaps/ci/{nth}")).await;

    let line = server.await_line("live data fills the quota").await;
    assert!(line.contains("in /registry/configmaps/ci/ (") && line.contains("--quota-backend-bytes"), "{line}");
    assert!(line.contains(" free_bytes=") && line.contains(" needed_bytes="), "{line}");
    let top = server.run("top --once").unwrap();
    assert!(top.contains("warning: live data fills the quota") && top.contains("/registry/configmaps/ci/ ("), "{top}");
    assert_eq!(Metrics::of(&server.url()).await.value(COMPACTIONS), 0.0);
}

/// Puts until a refusal names a cause with `part`. The count and the sweep may outlast any number of refusals.
async fn await_cause(client: &mut Client, part: &str) -> String {
    let deadline = Instant::now() + Duration::from_secs(30);
    for nth in (0..).take_while(|_| Instant::now() < deadline) {
        let Err(Error::GRpcStatus(status)) = client.put("/more", Rng::new(nth).bytes(VALUE_BYTES), None).await else {
            continue;
        };
        assert_eq!(status.message(), "etcdserver: mvcc: database space exceeded");
        let cause = status.metadata().get_bin("sternpost-cause-bin").unwrap().to_bytes().unwrap();
        let cause = String::from_utf8(cause.to_vec()).unwrap();
        if cause.contains(part) {
            return cause;
        }
        assert!(cause.contains("the quota or the volume is full") || cause.contains("try again shortly"), "{cause}");
    }
    panic!("no refusal has named {part:?}");
}

#[tokio::test]
async fn a_refused_put_names_its_cause_also_after_the_cause_has_changed() {
    let server = Server::start(&[QUOTA]).await;
    let mut client = connect(&server.url()).await;
    fill(&server, &mut client, |_| "/hot".to_owned()).await;
    await_cause(&mut client, "old revisions fill the quota; run `sternpost compact`").await;

    let revision = client.get("/hot", None).await.unwrap().header().unwrap().revision();
    client.compact(revision, None).await.unwrap();
    drop(client.put("/at-once", Rng::new(0).bytes(VALUE_BYTES), None).await);
    server.await_line("alarm NOSPACE cleared").await;
    assert!(!server.log().contains("live data"), "{}", server.log());

    for nth in 0..60 {
        drop(client.put(format!("/large/{nth}"), Rng::new(nth).bytes(VALUE_BYTES), None).await);
    }
    await_cause(&mut client, "live data fills the quota; the largest part is in /large/ (").await;
}

#[tokio::test]
async fn deleted_keys_are_no_longer_named_as_the_cause() {
    let server = Server::start(&[QUOTA]).await;
    let mut client = connect(&server.url()).await;
    fill(&server, &mut client, |nth| format!("/large/{nth}")).await;
    server.await_line("live data fills the quota").await;

    server.run("del /large/ --prefix").unwrap();
    server.await_line("old revisions fill the quota").await;
    await_cause(&mut client, "old revisions fill the quota").await;
}

#[tokio::test]
async fn a_refused_put_names_no_key_under_rbac_and_no_very_long_one() {
    for (folder, has_users) in [("secret".to_owned(), true), ("secret".repeat(1000), false)] {
        let server = Server::start(&[QUOTA, "--bcrypt-cost=4"]).await;
        let mut client = connect(&server.url()).await;
        if has_users {
            client.user_add("root", "word", None).await.unwrap();
            client.role_add("root").await.unwrap();
            client.user_grant_role("root", "root").await.unwrap();
            client.auth_enable().await.unwrap();
            let login = etcd_client::ConnectOptions::new().with_user("root", "word");
            client = Client::connect([server.url()], Some(login)).await.unwrap();
        }
        fill(&server, &mut client, |nth| format!("/{folder}/{nth}")).await;

        let cause = await_cause(&mut client, "live data fills the quota").await;
        assert!(!cause.contains("secret"), "{cause}");
    }
}

#[tokio::test]
async fn a_put_that_only_the_alarm_refuses_names_the_command_that_clears_it() {
    let server = Server::start(&["--sticky-nospace-alarm"]).await;
    let mut client = connect(&server.url()).await;
    client.alarm(AlarmAction::Activate, AlarmType::Nospace, None).await.unwrap();

    let cause = await_cause(&mut client, "`sternpost alarm disarm`").await;
    let refusal = server.run("put colour red").unwrap_err();
    let flags = format!(" --endpoints {}", server.url());
    assert!(refusal.replace(&flags, "").contains(&format!("database space exceeded: {cause}")), "{refusal}");
    assert!(refusal.contains(&format!("`sternpost alarm disarm{flags}`")), "{refusal}");
}

#[tokio::test]
async fn the_log_names_kept_history_after_a_compaction_and_after_a_defragmentation() {
    let server = Server::start(&["--history-retention=90m"]).await;
    let mut client = connect(&server.url()).await;
    for nth in 0..5 {
        client.put(format!("/junk/{nth}"), Rng::new(nth).bytes(VALUE_BYTES), None).await.unwrap();
    }
    client.delete("/junk/", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    let revision = client.put("/other", "v", None).await.unwrap().header().unwrap().revision();

    client.compact(revision, Some(etcd_client::CompactionOptions::new().with_physical())).await.unwrap();
    let line = server.await_line("kept history takes").await;
    assert!(line.contains("--history-retention=90m") && line.contains("`sternpost forget"), "{line}");

    client.defragment().await.unwrap();
    server.await_nth_line("kept history takes", 1).await;
}

#[tokio::test]
async fn with_a_retention_a_full_store_is_compacted_early() {
    let server = Server::start(&[QUOTA, "--auto-compaction-retention=1h"]).await;
    let mut client = connect(&server.url()).await;
    for nth in 0..80 {
        client.put("/hot", Rng::new(nth).bytes(VALUE_BYTES), None).await.unwrap();
    }

    server.await_line("compacted early").await;
    assert!(!server.log().contains("NOSPACE") && !server.log().contains("old revisions stay"), "{}", server.log());
}

#[tokio::test]
async fn the_log_and_the_metrics_follow_a_compaction_by_age_until_it_is_swept() {
    let server = Server::start(&["--auto-compaction-retention=1s", "--shrink-interval=50ms"]).await;
    let mut client = connect(&server.url()).await;
    client.put("/a", "1", None).await.unwrap();

    server.await_line("swept what automatic compaction made unreadable").await;
    let line = server.await_line("compacted automatically").await;
    assert!(line.contains("revision=2 proposals=1 failures=0"), "{line}");
    assert_eq!(Metrics::of(&server.url()).await.value("sternpost_retention_revision"), 2.0);
}
