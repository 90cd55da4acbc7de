//! A backup that nobody writes any more, and what the commands say about times.

use kit::support::page::ask;
use kit::support::program::{Run, sternpost};
use kit::support::server::Server;

use super::destination::{Destination, check_has, put, upload};

const GAUGE: &str = "sternpost_backup_stopped 1";

#[tokio::test]
async fn a_check_fails_once_the_newest_object_is_too_old() {
    let destination = Destination::directory();
    drop(destination.start(&[]).await);

    check_has(&destination.run("check", &["--max-age=1ms"]).unwrap_err(), "the backup has stopped");
    check_has(&destination.run("check", &["--max-age=1ms", "--since=now"]).unwrap_err(), "the backup has stopped");
    for flags in [&[][..], &["--max-age=0"]] {
        check_has(&destination.run("check", flags).unwrap(), "the backup is sound");
    }
}

#[tokio::test]
async fn a_start_without_the_backup_is_reported_until_it_is_confirmed() {
    let destination = Destination::directory();
    let mut server = destination.start(&[]).await;
    assert!(!ask(&server.url(), "GET", "/metrics").await.1.contains(GAUGE));
    server.kill();

    for (flags, is_reported) in [(&[][..], true), (&["--no-backup"], false), (&[], true)] {
        let mut without = Server::prepare(flags).on(server.data());
        without.start_again().await;
        put(&without, "a", "1").await;
        assert_eq!(ask(&without.url(), "GET", "/metrics").await.1.contains(GAUGE), is_reported);
        assert_eq!(without.log().contains("had a continuous backup"), is_reported);
        assert_eq!(without.run("status").is_err_and(|said| said.contains("the backup has stopped")), is_reported);
        without.kill();
    }

    server.start_again().await;
    upload(&server, "");
    assert_eq!(destination.timeline_count(), 1);
}

#[tokio::test]
async fn a_restore_names_its_moment_first() {
    let destination = Destination::directory();
    let server = destination.start(&[]).await;
    sternpost(&format!("--endpoints {} backup now", server.url())).run().check(0, "backed up");

    let refusal = destination.restore(&["--at", "3h"]).err().unwrap();
    assert!(refusal.starts_with("restoring the state as of 2") && refusal.contains(", 3 hours ago\n"), "{refusal}");
    check_has(&destination.restore(&[]).unwrap().1, "the restored state is that of 2");
}
