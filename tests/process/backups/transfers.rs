//! Locked buckets, transfers that are interrupted, and how much a command lists and downloads.

use kit::{Rng, seed};

use super::destination::{Contents, Destination, check_has, client, noise, put, upload};
use super::mock_bucket::{Fault, MockBucket};

/// Fails the first requests that have this method and this part in their target.
fn fail_first(bucket: &MockBucket, mut count: usize, request: (&'static str, &'static str), fault: Fault) {
    bucket.fail(move |method, target| {
        let fails = count > 0 && method == request.0 && target.contains(request.1);
        count -= usize::from(fails);
        if fails { fault } else { Fault::None }
    });
}

#[tokio::test]
async fn object_lock_takes_every_object_and_a_prune_says_that_it_only_hides_them() {
    let bucket = MockBucket::start();
    bucket.lock();
    let destination = Destination::s3(bucket.port);
    let server = destination.start(&[]).await;
    for value in ["1", "2", "3"] {
        fail_first(&bucket, 1, ("PUT", "/piece/"), Fault::LostAnswer);
        put(&server, "a", value).await;
        upload(&server, "--full");
    }
    check_has(&destination.run("check", &[]).unwrap(), "compared 3 full snapshots");

    check_has(&destination.run("check", &["--since", "now"]).unwrap(), "read 1 objects");

    check_has(&destination.run("prune", &["--before", "now"]).unwrap_err(), "locked until 2099-0");
    assert_eq!((bucket.names("/full/").len(), bucket.names("/piece/").len()), (1, 0));
    assert_eq!(destination.restored(&[]).await, Contents::of(&server).await);
}

/// The retention policies of Google and Azure refuse a deletion.
#[tokio::test]
async fn a_bucket_that_refuses_deletions_is_pruned_past_a_locked_object() {
    let bucket = MockBucket::start();
    let destination = Destination::s3(bucket.port);
    let server = destination.start(&[]).await;
    for value in ["1", "2", "3"] {
        put(&server, "a", value).await;
        upload(&server, "--full");
    }

    let full_snapshots = bucket.names("/full/");
    let prune_with_locks = |locked: Vec<String>| {
        let is_locked = move |target: &str| locked.iter().any(|name| target.ends_with(name));
        bucket.fail(
            move |method, target| {
                if method == "DELETE" && is_locked(target) { Fault::Status(403) } else { Fault::None }
            },
        );
        check_has(&destination.run("prune", &["--before", "now"]).unwrap_err(), "locked");
        (bucket.names("/full/").len(), bucket.names("/piece/").len())
    };
    assert_eq!(prune_with_locks(full_snapshots.clone()), (4, 3), "each locked full keeps its pieces");
    assert_eq!(prune_with_locks(vec![full_snapshots[0].clone(), full_snapshots[2].clone()]), (3, 1));
    assert_eq!(destination.restored(&[]).await, Contents::of(&server).await);
}

#[tokio::test]
async fn a_restore_outlasts_an_overloaded_bucket_broken_connections_and_an_unreadable_full_snapshot() {
    let bucket = MockBucket::start();
    let destination = Destination::s3(bucket.port);
    let server = destination.start(&[]).await;
    put(&server, "a", noise(&mut Rng::new(seed()), 100_000)).await;
    upload(&server, "--full");
    put(&server, "b", "2").await;
    upload(&server, "");
    let contents = Contents::of(&server).await;
    drop(server);

    // The library alone gives up after four attempts.
    for (part, fault) in [("list-type", Fault::Status(503)), ("/piece/", Fault::Status(503)), ("/full/", Fault::Half)] {
        fail_first(&bucket, 5, ("GET", part), fault);
        assert!(destination.restored(&[]).await == contents, "{part}");
    }
    fail_first(&bucket, 1, ("GET", "/full/"), Fault::Status(403));
    check_has(&destination.restore(&[]).unwrap().1, "an earlier full stands in");
}

#[tokio::test]
async fn the_first_backup_of_an_empty_store_shows_that_parts_are_refused() {
    let bucket = MockBucket::start();
    fail_first(&bucket, usize::MAX, ("PUT", "partNumber="), Fault::Status(403));
    let mut server = Destination::s3(bucket.port).prepare(&[]);
    server.start_again().await;

    check_has(&server.await_line("the backup fails").await, "OnPurpose");
    check_has(&server.run("backup now").unwrap_err(), "OnPurpose");
    assert_eq!(bucket.names("/full/"), [""; 0]);

    bucket.heal();
    server.await_line("wrote a full backup").await;
}

#[tokio::test]
async fn a_refused_part_is_logged_and_does_not_discard_a_full_snapshot() {
    let bucket = MockBucket::start();
    let destination = Destination::s3(bucket.port);
    let server = destination.start(&[]).await;
    bucket.take_requests();
    let value = noise(&mut Rng::new(seed()), 1 << 20);
    for nth in 0..9 {
        put(&server, &nth.to_string(), value.clone()).await;
    }

    fail_first(&bucket, 2, ("PUT", "partNumber=2"), Fault::Status(400));
    upload(&server, "--full");
    assert_eq!(bucket.take_requests().iter().filter(|request| request.contains("partNumber=1")).count(), 1);
    check_has(&server.await_line("the upload of a full snapshot is interrupted").await, "OnPurpose");
    check_has(&destination.restore(&[]).unwrap().1, "keys=9");
}

#[tokio::test]
async fn a_restore_lists_from_an_offset_and_an_undo_reads_no_later_incremental() {
    let bucket = MockBucket::start();
    let destination = Destination::s3(bucket.port);
    let server = destination.start(&["--history-retention=0"]).await;
    let then = put(&server, "/app/a", "precious").await.to_string();
    upload(&server, "");
    client(&server).await.delete("/app/a", None).await.unwrap();
    for _ in 0..3 {
        let revision = put(&server, "/other", "1").await;
        client(&server).await.compact(revision, None).await.unwrap();
        upload(&server, "--full");
    }

    let later = bucket.names("/piece/").split_off(1);
    bucket.take_requests();
    let endpoint = server.url();
    let undo =
        ["undo", "--prefix=/app/", "--to", &then, "--yes", "--backup", &destination.url, "--endpoints", &endpoint];
    check_has(&destination.output(&undo).unwrap(), "wrote 1 key");
    let is_needless = |request: &String| later.iter().any(|name| request.starts_with("GET") && request.ends_with(name));
    assert_eq!(bucket.take_requests().into_iter().find(is_needless), None);

    destination.restore(&[]).unwrap();
    let lists_all = |request: &String| request.contains("piece%2F") && !request.contains("start-after");
    assert_eq!(bucket.take_requests().into_iter().find(lists_all), None);
}

#[tokio::test]
async fn no_incremental_follows_a_full_snapshot_of_other_recipients() {
    let bucket = MockBucket::start();
    let destination = Destination::s3(bucket.port);
    let mut server = destination.start(&[]).await;
    server.kill();
    bucket.fail(
        |method, target| if method == "PUT" && target.contains("/full/") { Fault::Status(403) } else { Fault::None },
    );
    server.give(&["--backup-recipients", &super::destination::sample("quantum.pub")]);
    server.start_again().await;
    put(&server, "a", "1").await;
    (0..2).for_each(|_| check_has(&server.run("backup now").unwrap_err(), "403"));
    assert_eq!(bucket.names("/piece/"), [""; 0]);
}
