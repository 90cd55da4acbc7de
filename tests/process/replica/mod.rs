//! A replica of another server, which stands in for etcd. `tests/ecosystem/etcd/replica` has the real etcd.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

mod doors;
mod faults;

use std::time::{Duration, Instant};

use etcd_client::{
    Client, DeleteOptions, GetOptions, LeaseGrantOptions, LeaseTimeToLiveOptions, PutOptions, Txn, TxnOp,
};
use kit::support::page::Metrics;
use kit::support::program::{Run, verify};
use kit::support::server::Server;
use kit::{Rng, seed, size};

async fn connect(server: &Server) -> Client {
    Client::connect([server.url()], None).await.unwrap()
}

async fn source() -> (Server, Client) {
    let server = Server::start(&["--bcrypt-cost=4", "--election-timeout=500"]).await;
    let client = connect(&server).await;
    (server, client)
}

/// A replica that keeps the history of plain keys, and is not started yet.
fn prepare_replica(source: &Server) -> Server {
    Server::prepare(&["--history-retention=1h", &format!("--replica-of={}", source.url())])
}

async fn replica_of(source: &Server) -> Server {
    let mut replica = prepare_replica(source);
    replica.start_again().await;
    replica
}

/// Repeats a command until its output has `part`, and returns that output.
async fn await_output(server: &Server, line: &str, part: &str) -> String {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let output = server.client_command(line).run().text();
        if output.contains(part) {
            return output;
        }
        assert!(Instant::now() < deadline, "`{line}` does not print {part:?}:\n{output}\n{}", server.log());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Compares the keys, by a linearizable read, and then the hashes.
async fn check_equal(source: &Server, replica: &Server) {
    let mut states = Vec::new();
    for server in [source, replica] {
        let all = connect(server).await.get("", Some(GetOptions::new().with_all_keys())).await.unwrap();
        states.push((all.header().unwrap().revision(), format!("{:?}", all.kvs())));
    }
    assert_eq!(states[0], states[1], "{}", replica.log());
    replica.client_command("status --compare-hashes").run().check(0, "; hashes equal");
}

/// Makes one random write, and returns the revision.
async fn write_at_random(client: &mut Client, rng: &mut Rng) -> i64 {
    let key = format!("key{}", rng.below(20));
    let value = format!("value{}", rng.below(1000));
    match rng.below(10) {
        0 | 1 => drop(client.delete(key, None).await.unwrap()),
        2 => drop(client.delete(key, Some(DeleteOptions::new().with_prefix())).await.unwrap()),
        3 => {
            let lease = client.lease_grant(600, None).await.unwrap().id();
            client.put(key, value, Some(PutOptions::new().with_lease(lease))).await.unwrap();
            if rng.below(2) == 0 {
                client.lease_revoke(lease).await.unwrap();
            }
        }
        4 => {
            let changes = [TxnOp::put(format!("{key}/a"), value, None), TxnOp::delete(key, None)];
            client.txn(Txn::new().and_then(changes)).await.unwrap();
        }
        _ => drop(client.put(key, value, None).await.unwrap()),
    }
    client.get("key", None).await.unwrap().header().unwrap().revision()
}

#[tokio::test]
async fn a_replica_stays_equal_through_compactions_and_kills_of_either_side() {
    let mut rng = Rng::new(seed());
    let (mut source, mut client) = source().await;
    for _ in 0..30 {
        write_at_random(&mut client, &mut rng).await;
    }
    let mut replica = replica_of(&source).await;

    for round in 0..size(6, 12, 60) {
        // Every third round, the source compacts revisions that the replica lacks.
        let is_away = round % 3 == 1;
        if is_away {
            replica.kill();
        }
        let mut revision = 0;
        for _ in 0..40 {
            revision = write_at_random(&mut client, &mut rng).await;
        }
        if !is_away {
            check_equal(&source, &replica).await;
        }
        client.compact(revision - rng.below(5) as i64, None).await.unwrap();

        if is_away {
            replica.start_again().await;
        } else if round % 3 == 2 {
            source.kill();
            source.start_again().await;
            client = connect(&source).await;
            await_output(&replica, "status", "is healthy").await;
        }
        check_equal(&source, &replica).await;
    }

    replica.terminate();
    assert!(replica.wait().await.success());
    verify(&replica.data());
}

#[tokio::test]
async fn every_write_is_refused_with_the_url_of_the_source() {
    let (source, mut client) = source().await;
    let lease = client.lease_grant(600, None).await.unwrap().id();
    client.put("a", "1", None).await.unwrap();
    client.put("a", "2", None).await.unwrap();
    let replica = replica_of(&source).await;

    let lines = ["put a 3", "del a", "compact 3", "lease grant 5", "member add b --peer-urls http://127.0.0.1:1"];
    let of_lease = ["revoke", "keep-alive --once"].map(|verb| format!("lease {verb} {lease:x}"));
    for line in lines.into_iter().chain(of_lease.iter().map(String::as_str)) {
        replica.client_command(line).run().check(1, &format!("send writes to its etcd at {}", source.url()));
    }
    replica.client_command("forget a --yes").run().check(1, "run `etcdctl compact 3` there first");
    let mut at_replica = connect(&replica).await;
    assert!(at_replica.user_add("ann", "secret", None).await.unwrap_err().to_string().contains("read-only replica"));
    assert!(at_replica.txn(Txn::new().and_then([TxnOp::get("a", None)])).await.unwrap().succeeded());
    check_equal(&source, &replica).await;
}

#[tokio::test]
async fn a_lease_lives_as_long_as_in_the_source() {
    let (mut source, mut client) = source().await;
    let mut replica = replica_of(&source).await;
    let long = client.lease_grant(600, None).await.unwrap().id();
    client.put("held", "", Some(PutOptions::new().with_lease(long))).await.unwrap();

    let mut at_replica = connect(&replica).await;
    let lease = at_replica.lease_time_to_live(long, Some(LeaseTimeToLiveOptions::new().with_keys())).await.unwrap();
    assert_eq!((lease.granted_ttl(), lease.keys()), (600, &[b"held".to_vec()][..]));
    let bare = client.lease_grant(600, None).await.unwrap().id();
    assert!(at_replica.leases().await.unwrap().leases().iter().any(|lease| lease.id() == bare));

    let short = client.lease_grant(3, None).await.unwrap().id();
    client.put("brief", "", Some(PutOptions::new().with_lease(short))).await.unwrap();
    await_output(&replica, "get brief", "brief").await;
    source.kill();
    replica.kill();
    replica.spawn();
    // A second store with a longer lease is the clock: once that has expired, so would the replica's.
    let (clock, mut of_clock) = self::source().await;
    let longer = of_clock.lease_grant(4, None).await.unwrap().id();
    await_output(&clock, &format!("lease timetolive {longer:x}"), "expired").await;
    await_output(&replica, "get brief --consistency=s", "brief").await;

    source.start_again().await;
    await_output(&source, &format!("lease timetolive {short:x}"), "expired").await;
    await_output(&replica, "status", "is healthy").await;
    check_equal(&source, &replica).await;
}

#[tokio::test]
async fn a_lease_id_that_is_granted_again_gets_its_new_ttl_and_an_ended_lease_goes() {
    let (source, mut client) = source().await;
    let replica = replica_of(&source).await;
    let saved = replica.scratch().join("saved.db");
    let stored_ttls = || {
        replica.run(&format!("snapshot save {}", saved.display())).unwrap();
        let snapshot = storage::SnapshotFile::open(&storage::fs::RealFs, &saved, false).unwrap();
        Vec::from_iter(snapshot.leases().iter().map(|lease| lease.ttl))
    };

    for ttl in [1000, 2000] {
        client.lease_grant(ttl, Some(LeaseGrantOptions::new().with_id(7))).await.unwrap();
        client.put("held", "", Some(PutOptions::new().with_lease(7))).await.unwrap();
        assert_eq!(stored_ttls(), [ttl]);
        client.lease_revoke(7).await.unwrap();
    }
    let deadline = Instant::now() + Duration::from_secs(45);
    while !stored_ttls().is_empty() {
        assert!(Instant::now() < deadline, "the lease stays");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

#[tokio::test]
async fn an_undo_plans_on_the_replica_and_writes_to_the_source_alone() {
    let (source, mut client) = source().await;
    let replica = replica_of(&source).await;
    client.put("colour", "blue", None).await.unwrap();
    let deleted = client.delete("colour", None).await.unwrap().header().unwrap().revision();
    check_equal(&source, &replica).await;
    // The source keeps nothing below its compaction.
    client.compact(deleted, None).await.unwrap();
    Metrics::reach(&replica.url(), "etcd_debugging_mvcc_compact_revision", deleted as f64).await;

    let (stranger, _) = self::source().await;
    let misled = replica.client_command(&format!("undo colour --yes --write-to {}", stranger.url())).run();
    misled.check(1, "but the replica follows");
    assert_eq!(stranger.run("get colour").unwrap(), "");

    replica.client_command("undo colour --yes").run().check(0, "wrote 1 key");
    assert_eq!(source.run("get colour --print-value-only").unwrap(), "blue\n");
    check_equal(&source, &replica).await;
}
