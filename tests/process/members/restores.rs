//! Clusters whose members have each restored a snapshot.

use std::path::{Path, PathBuf};

use kit::support::program::{Ended, Run, sternpost};
use kit::support::server::Server;

use super::fleet::{Fleet, eventually};

/// A server, and its snapshots after each of two writes. The second write changes no key.
async fn snapshots() -> (Server, [PathBuf; 2]) {
    let server = Server::start(&[]).await;
    let mut client = etcd_client::Client::connect([server.url()], None).await.unwrap();
    let files = ["first", "second"].map(|name| server.scratch().join(name));
    client.put("colour", "red", None).await.unwrap();
    client.lease_grant(600, None).await.unwrap();
    server.run(&format!("snapshot save {}", files[0].display())).unwrap();
    client.role_add("later").await.unwrap();
    server.run(&format!("snapshot save {}", files[1].display())).unwrap();
    (server, files)
}

fn restore(file: &Path, dir: &Path, flags: &[&str]) -> Ended {
    sternpost("snapshot restore").arg(file).arg("--data-dir").arg(dir).args(flags).run()
}

/// Three members that have restored these files, and are not started.
async fn restored(files: [&Path; 3]) -> Fleet {
    let mut fleet = Fleet::default();
    let mut entries = Vec::new();
    for nth in 0..3 {
        entries.push(format!("m{nth}={}", fleet.prepare("http", &[]).await));
    }
    let all = format!("--initial-cluster={}", entries.join(","));
    for (nth, file) in files.into_iter().enumerate() {
        restore(file, &fleet.servers[nth].data(), &[&format!("--name=m{nth}"), &all]).printed();
    }
    fleet
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_restore_one_snapshot_are_one_cluster() {
    let (_source, [file, _]) = snapshots().await;
    let mut fleet = restored([&file, &file, &file]).await;
    fleet.start(&[0, 1]).await;
    fleet.put(0, "shape", "round").await;
    fleet.start(&[2]).await;
    assert_eq!([fleet.get(2, "colour").await.unwrap(), fleet.get(2, "shape").await.unwrap()], ["red", "round"]);
    fleet.check_equal(&[0, 1, 2]).await;
    assert_eq!(eventually(async || fleet.client(2).await.leases().await).await.leases().len(), 1);
    for server in &fleet.servers {
        assert!(!server.log().contains("copying the state"));
        assert!(server.data().join("member").is_file(), "nothing keeps etcd out");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_restored_another_snapshot_never_serves() {
    let (_source, [first, second]) = snapshots().await;
    let mut fleet = restored([&first, &first, &second]).await;
    fleet.servers[2].spawn();
    fleet.start(&[0, 1]).await;
    fleet.put(0, "shape", "round").await;
    fleet.servers[2].await_line("give all members the same snapshot").await;
    assert!(fleet.client(2).await.get("colour", None).await.is_err());
}

#[tokio::test]
async fn a_member_names_the_bump_that_keeps_a_further_restore_above_this_one() {
    let (source, [earlier, later]) = snapshots().await;
    let member = ["--name=a", "--initial-cluster=a=http://localhost:2380,b=http://127.0.0.1:2"];
    let first = restore(&later, &source.scratch().join("one"), &member);
    let bump = format!("--bump-revision={}", first.stderr.trim_end().rsplit_once("--bump-revision ").unwrap().1);

    let second = restore(&earlier, &source.scratch().join("two"), &[&member[..], &[&bump]].concat());
    let [first, second] = [first, second].map(|ended| kit::support::program::number(&ended.printed(), "revision"));
    assert!(second > first + 900_000_000, "{first}, {second}");
}

#[tokio::test]
async fn a_restore_beyond_32_bits_names_the_flag_that_stays_below() {
    let (source, [file, _]) = snapshots().await;
    let by_clock = restore(&file, &source.scratch().join("one"), &[]);
    let flag = by_clock.stderr.split_whitespace().find(|word| word.starts_with("--bump-revision=")).unwrap();
    assert!(by_clock.stderr.contains("32 bits"), "{by_clock:?}");

    let smaller = restore(&file, &source.scratch().join("two"), &[flag]);
    assert!(!smaller.stderr.contains("32 bits"), "{smaller:?}");
    let [by_clock, smaller] =
        [by_clock, smaller].map(|ended| kit::support::program::number(&ended.printed(), "revision"));
    assert!(smaller <= i32::MAX.into() && by_clock < 100_000_000_000_000, "{smaller}, {by_clock}");
}

#[test]
fn wrong_flags_of_members_are_refused_before_anything_is_read() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("data");
    let both = "--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2";
    for (flags, text) in [
        (&[both][..], "lacks this member, which --name calls \"default\""),
        (&[both, "--name=a", "--initial-advertise-peer-urls=http://127.0.0.1:2"], "gives a the peer URLs"),
        (&["--name=a", "--initial-cluster=a=http://127.0.0.1:1,a=http://127.0.0.2:1"], "give each member its own name"),
        (&["--initial-cluster=a"], "is not NAME=URL"),
        (&["--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:1"], "comes twice"),
    ] {
        restore(&scratch.path().join("missing"), &dir, flags).check(1, text);
        assert!(!dir.exists());
    }
}
