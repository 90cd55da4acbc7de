//! A bucket that fails on purpose, and kills at each request.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Duration;

use etcd_client::CompactionOptions;
use kit::support::page::{Metrics, ask};
use kit::support::program::number;
use kit::support::server::Server;
use kit::{Rng, Size, seed, size};

use super::destination::{Contents, Destination, check_has, client, noise, put, upload};
use super::mock_bucket::{Fault, MockBucket};

const HOLES: &str = "sternpost_backup_holes_total";

/// An attempt that began before the bucket was healed may still fail.
fn upload_after_faults(server: &Server, flags: &str) {
    let uploaded = (0..10).any(|_| server.run(format!("backup now {flags}").trim()).is_ok());
    assert!(uploaded, "{}", server.log());
}

/// Stalls the request that has so many others before it.
fn stall_nth(bucket: &MockBucket, nth: usize) {
    let mut seen = BTreeSet::new();
    bucket.fail(move |method, target| {
        // The writer looks for other stores all the time.
        if method == "HEAD" && target.contains("/claims/") {
            return Fault::None;
        }
        seen.insert(format!("{method} {target}"));
        if seen.len() > nth { Fault::Stall } else { Fault::None }
    });
}

#[tokio::test]
async fn a_bucket_that_fails_or_lies_loses_nothing() {
    let bucket = MockBucket::start();
    let destination = Destination::s3(bucket.port);
    let mut server = destination.start(&["--history-retention=0", "--backup-keep=1ms"]).await;
    for fault in [Fault::Status(403), Fault::Status(500), Fault::Half, Fault::Lie] {
        bucket.fail(move |method, _| if method == "PUT" { fault } else { Fault::None });
        put(&server, "a", "replaced").await;
        let revision = put(&server, "a", format!("{fault:?}")).await;
        client(&server).await.compact(revision, None).await.unwrap();
        check_has(&server.run("backup now").unwrap_err(), "s3://bucket/prod");
        assert_eq!(ask(&server.url(), "GET", "/readyz").await.0, 200);
        assert!(Metrics::of(&server.url()).await.value("sternpost_backup_lag_seconds") > 0.0);
        bucket.heal();
        upload_after_faults(&server, "");
    }
    check_has(&server.await_line("the backup fails").await, "403");
    for fault in [Fault::Garbage, Fault::Lie] {
        bucket.fail(move |method, _| if method == "GET" { fault } else { Fault::None });
        server.kill();
        server.start_again().await;
        assert_eq!(server.run("backup now").is_ok(), fault == Fault::Lie);
    }
    bucket.fail(|method, _| if method == "DELETE" { Fault::Status(403) } else { Fault::None });
    (0..3).for_each(|_| upload_after_faults(&server, "--full"));
    server.await_line("old backups cannot be listed or deleted").await;
    check_has(&destination.run("check", &[]).unwrap(), "the backup is sound");
    assert_eq!(destination.restored(&[]).await, Contents::of(&server).await);
    bucket.fail(|_, target| if target.ends_with(".age") { Fault::Status(403) } else { Fault::None });
    assert!(!destination.restore(&["--until-damage"]).err().unwrap().contains("damaged"));
}

#[tokio::test]
async fn no_writer_builds_on_an_object_that_was_found_cut() {
    for (kind, deletion) in [("/full/", Fault::None), ("/full/", Fault::Status(403)), ("/piece/", Fault::None)] {
        let bucket = MockBucket::start();
        let destination = Destination::s3(bucket.port);
        bucket.fail(move |method, target| match method {
            "PUT" if target.contains(kind) => Fault::Half,
            "DELETE" => deletion,
            _ => Fault::None,
        });
        let mut server = destination.prepare(&[]);
        server.start_again().await;
        server.await_line(if kind == "/full/" { "but has" } else { "wrote a full backup" }).await;
        put(&server, "a", "1").await;
        check_has(&server.run("backup now").unwrap_err(), "but has");
        // The kill must not fall between an upload and its check, so it comes once the next attempt is stalled.
        bucket.fail(move |method, target| match method {
            "DELETE" => deletion,
            "PUT" if kind == "/piece/" => Fault::Stall,
            "HEAD" if target.ends_with("line.json") => Fault::Stall,
            _ => Fault::None,
        });
        bucket.await_stall().await;
        server.kill();
        bucket.heal();
        server.start_again().await;
        upload(&server, "");
        assert_eq!(destination.restored(&[]).await, Contents::of(&server).await);
    }
}

#[tokio::test]
async fn an_object_that_is_larger_than_any_other_answer_is_read_whole_from_each_cloud() {
    for url in ["s3://bucket/prod", "gs://bucket/prod"] {
        let destination = Destination { url: url.to_owned(), ..Destination::s3(MockBucket::start().port) };
        let server = destination.start(&[]).await;
        put(&server, "a", noise(&mut Rng::new(seed()), 100_000)).await;
        upload(&server, "");
        check_has(&destination.run("check", &[]).unwrap(), "restored and compared 1 keys");
    }
}

#[tokio::test]
async fn a_bucket_that_stays_away_costs_no_put_and_leaves_a_reported_hole() {
    for limit in ["--backup-max-lag-bytes=1MiB", "--quota-backend-bytes=24MiB"] {
        let bucket = MockBucket::start();
        let destination = Destination::s3(bucket.port);
        let server = destination.start(&["--history-retention=0", "--recent-bytes=1MiB", limit]).await;
        bucket.fail(|_, _| Fault::Stall);
        let mut rounds = 0;
        while Metrics::of(&server.url()).await.value(HOLES) == 0.0 {
            let revision = put(&server, "a", kit::Rng::new(1).bytes(500_000)).await;
            client(&server).await.compact(revision, None).await.unwrap();
            rounds += 1;
            assert!(rounds < 1000, "{limit}: no hole");
            // A writer that outruns the sweep would fill the quota without a backup too.
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        bucket.heal();
        upload_after_faults(&server, "");
        check_has(&destination.run("list", &[]).unwrap(), "HOLE");
        assert!(destination.restored(&[]).await == Contents::of(&server).await);
        if Size::chosen() == Size::Small {
            return;
        }
    }
}

#[tokio::test]
async fn a_physical_compaction_waits_for_the_bucket_only_for_a_while() {
    if Size::chosen() == Size::Small {
        return kit::skip("it waits 30 s");
    }
    let bucket = MockBucket::start();
    let mut server = Destination::s3(bucket.port).start(&["--history-retention=0"]).await;
    bucket.fail(|method, _| if method == "PUT" { Fault::Status(403) } else { Fault::None });
    for _ in 0..4 {
        put(&server, "a", "fills the queue of uploads").await;
        server.run("backup now").unwrap_err();
    }
    while Metrics::of(&server.url()).await.value(HOLES) == 0.0 {
        let revision = put(&server, "a", "1").await;
        client(&server).await.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();
    }
    check_has(&server.await_line("the backup has a hole").await, "could not wait");
    server.terminate();
    assert!(server.wait().await.success());
}

#[tokio::test]
async fn a_crash_at_each_request_of_writing_pruning_and_restoring_does_no_harm() {
    let mut rng = Rng::new(seed());
    let bucket = MockBucket::start();
    let destination = Destination::s3(bucket.port);
    let mut server = destination.start(&["--backup-keep=1ms"]).await;
    // At the long size a full snapshot has several parts.
    for nth in 0..size(1, 20, 20) {
        put(&server, &format!("large{nth}"), noise(&mut rng, size(100, 1 << 20, 1 << 20))).await;
    }
    for nth in (0..size(10, 16, 16)).step_by(size(3, 1, 1)) {
        let saved = upload(&server, "");
        put(&server, "a", nth.to_string()).await;
        stall_nth(&bucket, nth);
        while !bucket.is_stalled() {
            let mut asking = server.client_command("backup now --full");
            let mut asking = asking.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
            while !bucket.is_stalled() && asking.try_wait().unwrap().is_none() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            asking.kill().and_then(|()| asking.wait()).unwrap();
        }
        server.kill();
        bucket.heal();
        assert!(number(&destination.restore(&[]).unwrap().1, "backup_revision") >= saved);
        server.start_again().await;
    }
    upload(&server, "");
    check_has(&destination.run("check", &[]).unwrap(), "the backup is sound");
    let contents = Contents::of(&server).await;
    server.kill();

    let mut restored = Server::prepare(&[]);
    let data = restored.data();
    let words = ["backup", "restore", &destination.url, "--data-dir", data.to_str().unwrap()];
    for nth in 0..3 {
        stall_nth(&bucket, nth);
        let mut restoring = destination.command(&words).stderr(Stdio::null()).spawn().unwrap();
        bucket.await_stall().await;
        restoring.kill().and_then(|()| restoring.wait()).unwrap();
        assert_eq!(super::destination::files(restored.scratch()), [] as [std::path::PathBuf; 0]);
        while bucket.is_stalled() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    bucket.heal();
    destination.output(&words).unwrap();
    restored.start_again().await;
    assert!(Contents::of(&restored).await == contents);
}
