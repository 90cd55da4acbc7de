//! Random work, and restores of the moments in between.

use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use etcd_client::{CompactionOptions, DeleteOptions, PutOptions, Txn, TxnOp};
use kit::support::program::verify;
use kit::support::server::Server;
use kit::{Rng, seed, size};

use super::destination::{Contents, Destination, check_has, client, copy, files, noise, put, upload};
use super::mock_bucket::{Fault, MockBucket};

/// Flushes run all the time, and a compaction drops the versions of `/skipped/` at once.
const FLAGS: [&str; 3] = ["--recent-changes=100", "--recent-bytes=1048576", "--history-skip=/skipped/"];

/// A time as the commands read it.
pub(crate) fn time_argument(time: SystemTime) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap();
    let date = Command::new("date").args(["-u", &format!("-d@{}", since.as_secs()), "+%FT%T"]).output().unwrap();
    format!("{}.{:03}Z", String::from_utf8(date.stdout).unwrap().trim(), since.subsec_millis())
}

async fn users(server: &Server) -> Vec<String> {
    client(server).await.user_list().await.unwrap().users().to_vec()
}

async fn work(server: &Server, rng: &mut Rng) {
    let mut client = client(server).await;
    for _ in 0..40 {
        let key = format!("{}{}", rng.pick(&["/kept/", "/skipped/"]), rng.below(20));
        let len = if rng.chance(5) { 300_000 } else { rng.below(200) };
        let value = noise(rng, len);
        let leases = client.leases().await.unwrap();
        let lease = leases.leases().get(rng.below(leases.leases().len() + 1)).map_or(0, |lease| lease.id());
        match rng.below(20) {
            0 => drop(client.delete(key, Some(DeleteOptions::new().with_prefix())).await.unwrap()),
            1 | 2 => drop(client.lease_grant(3600, None).await.unwrap()),
            3 if lease != 0 => drop(client.lease_revoke(lease).await.unwrap()),
            4 => drop(client.user_add(format!("user{}", rng.number()), "password", None).await.unwrap()),
            5 => {
                let both = [TxnOp::put(key, value, None), TxnOp::delete("/kept/7x", None), TxnOp::put("/t", "1", None)];
                client.txn(Txn::new().and_then(both)).await.unwrap();
            }
            6 => {
                let revision = put(server, &key, value).await;
                client
                    .compact(revision, rng.chance(20).then(|| CompactionOptions::new().with_physical()))
                    .await
                    .unwrap();
            }
            _ => drop(client.put(key, value, Some(PutOptions::new().with_lease(lease))).await.unwrap()),
        }
    }
}

#[tokio::test]
async fn every_moment_of_random_work_is_restored_whole() {
    let mut rng = Rng::new(seed());
    let destination = Destination::directory();
    let mut server = destination.start(&FLAGS).await;
    let mut moments = Vec::new();
    for round in 0..size(4, 24, 120) {
        work(&server, &mut rng).await;
        if round % 4 == 1 {
            put(&server, "/kept/1", "new").await;
            let advice = "the backup in the bucket keeps the old values; `sternpost backup now --full --endpoints ";
            check_has(&server.run("forget /kept/1").unwrap(), advice);
        }
        upload(&server, if round % 4 == 2 { "--full" } else { "" });
        moments.push((time_argument(SystemTime::now()), Contents::of(&server).await, users(&server).await));
        if round % 2 == 1 {
            put(&server, "/killed", "before its upload").await;
            server.kill();
            server.start_again().await;
            upload(&server, "");
        }
    }
    for (time, contents, names) in moments {
        let (mut restored, output) = destination.restore(&["--at", &time]).unwrap();
        verify(&restored.data());
        restored.start_again().await;
        assert!(Contents::of(&restored).await == contents, "{time}: {output}");
        assert_eq!(users(&restored).await, names, "{time}");
        assert_eq!(output.contains("users or roles changed"), names != users(&server).await, "{output}");
    }
    check_has(&destination.run("check", &[]).unwrap(), "the backup is sound");
    assert_eq!(destination.timeline_count(), 1);
}

#[tokio::test]
async fn a_second_and_a_revision_within_one_incremental_are_restored() {
    let destination = Destination::directory();
    let server = destination.start(&[]).await;
    let lease = client(&server).await.lease_grant(3600, None).await.unwrap().id();
    let leased = Some(PutOptions::new().with_lease(lease));
    let revision = client(&server).await.put("a", "1", leased).await.unwrap().header().unwrap().revision();
    let early = Contents::of(&server).await;
    // Changes are dated to the second.
    tokio::time::sleep(Duration::from_millis(1100)).await;
    let time = time_argument(SystemTime::now());
    tokio::time::sleep(Duration::from_millis(5)).await;
    put(&server, "b", "2").await;
    upload(&server, "");
    assert_eq!(destination.restored(&["--at", &time]).await, early);
    assert_eq!(destination.restored(&["--at", &revision.to_string(), "--no-bump"]).await, early);
    for (at, part) in [("2001-01-01", "it reaches from"), ("99", "it reaches from"), ("2999-01-01", "in the future")] {
        check_has(&destination.restore(&["--at", at]).err().unwrap(), part);
    }
}

#[tokio::test]
async fn a_key_whose_lease_had_ended_before_its_incremental_gets_the_ttl_of_its_grant() {
    let destination = Destination::directory();
    let server = destination.start(&[]).await;
    let mut client = client(&server).await;
    let lease = client.lease_grant(3600, None).await.unwrap().id();
    let leased = Some(PutOptions::new().with_lease(lease));
    let revision = client.put("a", "1", leased).await.unwrap().header().unwrap().revision();
    client.lease_revoke(lease).await.unwrap();
    upload(&server, "");
    let (mut restored, output) = destination.restore(&["--at", &revision.to_string()]).unwrap();
    check_has(&output, "keys=1 leases=1");
    restored.start_again().await;
    let mut client = super::destination::client(&restored).await;
    assert_eq!(client.lease_time_to_live(lease, None).await.unwrap().granted_ttl(), 3600);
    assert_eq!(destination.restored(&[]).await, Contents::of(&server).await);
}

#[tokio::test]
async fn a_change_of_users_ends_an_incremental_even_while_the_bucket_is_away() {
    let bucket = MockBucket::start();
    let destination = Destination::s3(bucket.port);
    let server = destination.start(&[]).await;
    bucket.fail(|method, _| if method == "PUT" { Fault::Status(403) } else { Fault::None });
    let mut moments = Vec::new();
    for name in ["first", "second", "third"] {
        client(&server).await.user_add(name, "password", None).await.unwrap();
        // Users are dated to a tenth of a second.
        tokio::time::sleep(Duration::from_millis(700)).await;
        moments.push((put(&server, name, "1").await.to_string(), users(&server).await));
        put(&server, name, "2").await;
    }
    bucket.heal();
    assert!((0..10).any(|_| server.run("backup now").is_ok()));

    for (revision, names) in moments {
        let (mut restored, _) = destination.restore(&["--at", &revision]).unwrap();
        restored.start_again().await;
        assert_eq!(users(&restored).await, names);
    }
}

#[tokio::test]
async fn the_interval_and_an_orderly_stop_upload_unasked_and_an_idle_server_writes_nothing() {
    let destination = Destination::directory();
    let mut server = destination.start(&["--backup-interval=1s"]).await;
    put(&server, "a", "1").await;
    let incrementals = r#"sternpost_backup_objects_total{kind="piece",result="done"}"#;
    kit::support::page::Metrics::reach(&server.url(), incrementals, 1.0).await;
    upload(&server, "");
    assert_eq!(destination.objects("piece").len(), 1);
    put(&server, "b", "2").await;
    let contents = Contents::of(&server).await;
    server.terminate();
    assert!(server.wait().await.success());
    // On a busy machine the last incremental may miss its time, and the server must then say so.
    assert!(
        destination.restored(&[]).await == contents || server.log().contains("the last changes are not in the backup")
    );
}

#[tokio::test]
async fn a_stop_right_after_a_start_uploads_the_last_changes() {
    let destination = Destination::directory();
    let mut server = destination.start(&[]).await;
    server.kill();

    // On a busy machine the last incremental may miss its time, but not at every stop.
    for attempt in 0..3 {
        server.start_again().await;
        put(&server, "a", attempt.to_string()).await;
        let contents = Contents::of(&server).await;
        server.terminate();
        assert!(server.wait().await.success());

        if destination.restored(&[]).await == contents {
            return;
        }
    }
    panic!("{}", server.log());
}

#[tokio::test]
async fn pruning_keeps_two_full_snapshots_and_an_operator_can_remove_a_forgotten_value() {
    let destination = Destination::directory();
    let server = destination.start(&["--backup-keep=1ms"]).await;
    let leaked = put(&server, "a", "leaked").await.to_string();
    upload(&server, "--full");
    put(&server, "a", "new").await;
    server.run("forget a").unwrap();
    upload(&server, "--full");
    server.await_line("pruned the backup").await;
    assert_eq!(destination.objects("full").len(), 2);
    assert_eq!(destination.restored(&["--at", &leaked]).await.keys[0].1, b"leaked");
    check_has(&destination.run("prune", &["--before", "now", "--dry-run"]).unwrap(), "would remove");
    check_has(&destination.run("prune", &["--before", "1d"]).unwrap(), "objects=0");
    destination.run("prune", &["--before", "now"]).unwrap();
    assert_eq!((destination.objects("full").len(), destination.objects("piece").len()), (1, 0));
    check_has(&destination.restore(&["--at", &leaked]).err().unwrap(), "the backup lacks revision");
    assert_eq!(destination.restored(&[]).await, Contents::of(&server).await);
}

#[tokio::test]
async fn a_corrected_clock_begins_a_timeline_and_the_wrong_period_stays_refused() {
    let destination = Destination::directory();
    let library = destination.clock_library();
    let mut server = destination.start(&[]).await;
    put(&server, "/a", "before").await;
    upload(&server, "");
    server.kill();

    let end = server.scratch().join("corrected");
    let shift = format!("LD_PRELOAD={} CLOCK_SHIFT_END={}", library.display(), end.display());
    server.limit(Some(format!("export CLOCK_SHIFT_SECONDS=28800 {shift}")));
    server.start_again().await;
    put(&server, "/a", "ahead").await;
    upload(&server, "");
    let wrong = time_argument(SystemTime::now());

    std::fs::write(end, "").unwrap();
    server.await_line("the times of the revisions 3 to 3 are unknown").await;
    server.await_line("the newest objects of the backup are dated in the future").await;
    put(&server, "/a", "good").await;
    upload(&server, "");
    let (good, contents) = (time_argument(SystemTime::now()), Contents::of(&server).await);
    put(&server, "/a", "bad").await;
    upload(&server, "");

    assert_eq!(destination.timeline_count(), 2);
    assert_eq!(destination.restored(&["--at", &good]).await, contents);
    destination.run("check", &[]).unwrap();
    check_has(&server.run(&format!("show /a --at {wrong}")).unwrap_err(), "between the revisions 2 and 3");

    let target = server.scratch().join("restored");
    let mut next_day = destination.command(&[
        "backup",
        "restore",
        &destination.url,
        "--at",
        &wrong,
        "--data-dir",
        target.to_str().unwrap(),
    ]);
    let refusal = next_day.env("LD_PRELOAD", library).env("CLOCK_SHIFT_SECONDS", "86400").output().unwrap();
    check_has(&String::from_utf8_lossy(&refusal.stderr), "between the revisions 2 and 3");
}

#[tokio::test]
async fn a_store_whose_users_were_rolled_back_is_restored_with_its_own_after_its_next_write() {
    let destination = Destination::directory();
    let mut server = destination.start(&[]).await;
    let earlier = destination.scratch.path().join("earlier");
    server.kill();
    copy(&server.data(), &earlier);

    server.start_again().await;
    client(&server).await.user_add("lost", "password", None).await.unwrap();
    upload(&server, "");
    server.kill();
    files(&server.data()).iter().try_for_each(std::fs::remove_file).unwrap();
    copy(&earlier, &server.data());

    server.start_again().await;
    upload(&server, "");
    put(&server, "a", "1").await;
    upload(&server, "");
    assert_eq!(destination.timeline_count(), 1);

    let (mut restored, _) = destination.restore(&[]).unwrap();
    restored.start_again().await;
    assert_eq!(users(&restored).await, [""; 0]);
}
