//! Recoveries: clusters whose members have each restored a snapshot, and the revisions after any recovery.

use std::path::{Path, PathBuf};

use etcd_client::{GetOptions, WatchOptions};
use kit::support::program::{Ended, Run, number, sternpost};
use kit::support::server::{Server, free_port};

use super::fleet::{Fleet, check_refusal, eventually};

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
        let marker = std::fs::read(fleet.servers[nth].data().join("peers-checked")).unwrap();
        assert!(!marker.is_empty(), "a check of its certificate could refuse the restored member");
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

async fn next_revision(server: &Server) -> i64 {
    let put = async || etcd_client::Client::connect([server.url()], None).await?.put("shape", "round", None).await;
    eventually(put).await.header().unwrap().revision()
}

/// Expects that a client which has seen this revision must list again. Returns the revision of a new write.
async fn check_raised_above(server: &Server, seen: i64) -> i64 {
    let mut client = etcd_client::Client::connect([server.url()], None).await.unwrap();
    check_refusal(client.get("shape", Some(GetOptions::new().with_revision(seen))).await, "has been compacted");
    let mut watch = client.watch("shape", Some(WatchOptions::new().with_start_revision(seen + 1))).await.unwrap();

    let next = next_revision(server).await;
    assert!(next > seen, "{next} after {seen}");
    let mut message = watch.message().await.unwrap().unwrap();
    while message.created() && !message.canceled() {
        message = watch.message().await.unwrap().unwrap();
    }
    assert!(message.compact_revision() > seen, "{message:?}");
    next
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_reuses_no_revision_after_two_restores_and_a_force() {
    let (_source, [file, _]) = snapshots().await;
    let mut fleet = restored([&file, &file, &file]).await;
    fleet.start(&[0, 1, 2]).await;
    let first = check_raised_above(&fleet.servers[0], 3).await;

    let all = fleet.initial_cluster();
    for (nth, server) in fleet.servers.iter_mut().enumerate() {
        server.kill();
        std::fs::remove_dir_all(server.data()).unwrap();
        restore(&file, &server.data(), &[&format!("--name=m{nth}"), &all]).printed();
    }
    fleet.start(&[0, 1]).await;
    let second = check_raised_above(&fleet.servers[0], first).await;

    // A member that starts late takes the raise of the others.
    fleet.start(&[2]).await;
    assert_eq!(next_revision(&fleet.servers[2]).await, second + 1);
    fleet.check_equal(&[0, 1, 2]).await;

    // The survivor is killed, so it replays the restore's raise after the force.
    fleet.servers[2].kill();
    let lost = next_revision(&fleet.servers[0]).await;
    fleet.servers.iter_mut().take(2).for_each(Server::kill);
    fleet.servers[2].give(&["--force-new-cluster"]);
    fleet.start(&[2]).await;
    let forced = check_raised_above(&fleet.servers[2], lost).await;

    // The flag stays.
    fleet.servers[2].kill();
    fleet.start(&[2]).await;
    assert_eq!(next_revision(&fleet.servers[2]).await, forced + 1);
    assert_eq!(fleet.get(2, "colour").await.unwrap(), "red");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_force_raises_the_revision_only_if_it_has_removed_the_others() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let interrupt = |server: &mut Server| {
        server.kill();
        let text = "--force-new-cluster was interrupted. The next start completes it, or forgets it.\n";
        std::fs::write(server.data().join("forced"), text).unwrap();
    };

    let seen = next_revision(&fleet.servers[0]).await;
    interrupt(&mut fleet.servers[0]);
    fleet.start(&[0]).await;
    let mut client = fleet.client(0).await;
    eventually(async || client.get("shape", Some(GetOptions::new().with_revision(seen))).await).await;

    fleet.servers.iter_mut().for_each(Server::kill);
    fleet.servers[0].give(&["--force-new-cluster"]);
    fleet.start(&[0]).await;
    let seen = next_revision(&fleet.servers[0]).await;
    interrupt(&mut fleet.servers[0]);
    fleet.servers[0].take_back("--force-new-cluster");
    fleet.start(&[0]).await;
    check_raised_above(&fleet.servers[0], seen).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_that_becomes_a_single_node_reuses_no_revision() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    fleet.stop(2).await;
    let lost = next_revision(&fleet.servers[0]).await;
    fleet.servers.iter_mut().take(2).for_each(Server::kill);

    fleet.servers[2].give(&["--force-new-cluster", "--replicated=false"]);
    fleet.start(&[2]).await;
    let forced = check_raised_above(&fleet.servers[2], lost).await;

    fleet.servers[2].kill();
    fleet.start(&[2]).await;
    assert_eq!(next_revision(&fleet.servers[2]).await, forced + 1);
}

#[tokio::test]
async fn a_single_node_raises_its_revision_once_for_each_use_of_the_force() {
    const FORCE: &str = "--force-new-cluster";
    async fn restart(server: &mut Server) {
        server.kill();
        server.start_again().await;
    }

    let mut server = Server::start(&[FORCE]).await;
    restart(&mut server).await;
    assert_eq!(next_revision(&server).await, 2, "a flag that was there from the first start");

    let peer = format!("--listen-peer-urls=http://127.0.0.1:{}", free_port());
    for flags in [&[FORCE][..], &[FORCE, "--replicated", &peer]] {
        server.take_back(FORCE);
        restart(&mut server).await;
        let seen = next_revision(&server).await;

        server.give(flags);
        restart(&mut server).await;
        let forced = check_raised_above(&server, seen + 1).await;
        restart(&mut server).await;
        assert_eq!(next_revision(&server).await, forced + 1, "{flags:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovered_directory_that_never_started_leaves_with_a_raised_revision() {
    let (_source, [file, _]) = snapshots().await;
    let fleet = restored([&file, &file, &file]).await;
    let export = fleet.servers[0].scratch().join("export.db");
    let exported = sternpost("export etcd").arg(&export).arg("--data-dir").arg(fleet.servers[0].data()).run();
    let revision = number(&exported.printed(), "revision");

    let mut server = Server::prepare(&[]);
    restore(&export, &server.data(), &["--no-bump"]).printed();
    server.start_again().await;
    check_raised_above(&server, 1_000_000).await;
    assert!(server.run("get colour").unwrap().contains("red"));

    let hand_back = |nth: usize, flags: &[&Path]| {
        let ended = sternpost("hand-back --data-dir").arg(fleet.servers[nth].data()).args(flags).run();
        number(&ended.printed(), "revision")
    };
    assert_eq!(hand_back(1, &[Path::new("--snapshot"), &export]), revision);
    assert!(hand_back(2, &[]) > revision);
}

#[tokio::test]
async fn a_salvage_reuses_no_revision_unless_it_is_told_to() {
    let mut source = Server::start(&[]).await;
    let seen = next_revision(&source).await;
    source.kill();
    let salvaged = async |command: &str, name: &str| {
        let out = source.scratch().join(name);
        sternpost(command).arg(&out).arg(source.data()).run().printed();
        let mut server = Server::prepare(&[]).on(out);
        server.start_again().await;
        server
    };

    let mut raised = salvaged("verify --salvage", "raised").await;
    let next = check_raised_above(&raised, seen).await;
    raised.kill();
    raised.start_again().await;
    assert_eq!(next_revision(&raised).await, next + 1);

    let kept = salvaged("verify --no-bump --salvage", "kept").await;
    assert_eq!(next_revision(&kept).await, seen + 1);
}

#[tokio::test]
async fn a_restore_beyond_32_bits_names_the_flag_that_stays_below() {
    let (source, [file, _]) = snapshots().await;
    let by_clock = restore(&file, &source.scratch().join("one"), &[]);
    let flag = by_clock.stderr.split_whitespace().find(|word| word.starts_with("--bump-revision=")).unwrap();
    assert!(by_clock.stderr.contains("32 bits"), "{by_clock:?}");

    let smaller = restore(&file, &source.scratch().join("two"), &[flag]);
    assert!(!smaller.stderr.contains("32 bits"), "{smaller:?}");
    let [by_clock, smaller] = [by_clock, smaller].map(|ended| number(&ended.printed(), "revision"));
    assert!(smaller <= i64::from(i32::MAX) && by_clock < 100_000_000_000_000, "{smaller}, {by_clock}");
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
