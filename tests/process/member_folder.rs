//! In etcd's place, the folder `member` is the data: it is copied, deleted and swapped as etcd's is.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test that panics has failed")]

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use etcd_client::Client;
use kit::support::program::{Run, program, sternpost, verify};
use kit::support::server::{Server, free_port};

use crate::volume::fixture::Volume;

const ADOPT_FLAG: &str = "--adopt-etcd-data";

async fn client(server: &Server) -> Client {
    Client::connect([server.url()], None).await.unwrap()
}

/// Turns the flag into the image's variable, with which an empty store may begin.
fn use_variable(server: &mut Server) {
    server.take_back(ADOPT_FLAG);
    server.limit(Some("export ETCD_ADOPT_ETCD_DATA=true".to_owned()));
}

async fn stopped_with_a_key(flags: &[&str]) -> Server {
    let mut server = Server::prepare(flags);
    if flags.contains(&ADOPT_FLAG) {
        use_variable(&mut server);
    }
    server.start_again().await;
    client(&server).await.put("colour", "red", None).await.unwrap();
    server.kill();
    server
}

async fn keys_after_a_start(server: &mut Server) -> i64 {
    server.start_again().await;
    let count = client(server).await.get("colour", None).await.unwrap().count();
    server.kill();
    count
}

async fn check_no_start(server: &mut Server, reason: &str) {
    server.spawn();
    assert!(server.answers_or_ends().await.is_some_and(|status| status.code() == Some(1)), "{}", server.log());
    assert!(server.log().contains(reason), "{}", server.log());
}

/// Leaves only etcd's files in the directory.
fn turn_into_etcds(data: &Path, flags: &[&str]) {
    sternpost("hand-back --data-dir").arg(data).args(flags).run().printed();
    fs::remove_dir_all(data.join("sternpost-data")).unwrap();
}

fn names(dir: &Path) -> Vec<String> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

#[tokio::test]
async fn the_folder_is_all_the_data_of_a_new_or_a_moved_directory() {
    for first_flags in [&[ADOPT_FLAG][..], &[], &["--replicated", "--listen-peer-urls=http://127.0.0.1:0"]] {
        let mut server = stopped_with_a_key(first_flags).await;
        server.give(&[ADOPT_FLAG]);
        assert_eq!(keys_after_a_start(&mut server).await, 1);
        let folder = server.data().join("member");
        assert_eq!(names(&server.data()), ["member"]);
        assert!(folder.join("snap").is_file() && folder.join("wal").is_dir());

        let aside = folder.with_extension("bak");
        fs::rename(&folder, &aside).unwrap();
        use_variable(&mut server);
        assert_eq!(keys_after_a_start(&mut server).await, 0);

        fs::remove_dir_all(&folder).unwrap();
        fs::rename(&aside, &folder).unwrap();
        server.limit(None);
        assert_eq!(keys_after_a_start(&mut server).await, 1);
    }
}

#[tokio::test]
async fn without_data_to_adopt_the_flag_refuses_and_the_variable_warns() {
    const WARNING: &str = "found no data of etcd to adopt";
    let peer = "--listen-peer-urls=http://127.0.0.1:0";
    for flags in [&[][..], &["--replicated", peer], &["--replicated", peer, "--rejoin"]] {
        let mut server = stopped_with_a_key(flags).await;
        assert!(!server.log().contains(WARNING), "{}", server.log());

        server.give(&[ADOPT_FLAG]);
        assert_eq!(keys_after_a_start(&mut server).await, 1);
        assert!(!server.log().contains(WARNING), "{}", server.log());

        fs::remove_dir_all(server.data()).unwrap();
        check_no_start(&mut server, "it holds no data for --adopt-etcd-data").await;
        assert_eq!(fs::read_dir(server.data()).into_iter().flatten().count(), 0);

        use_variable(&mut server);
        assert_eq!(keys_after_a_start(&mut server).await, 0);
        assert!(server.log().contains(WARNING), "{}", server.log());
    }
}

#[tokio::test]
async fn commands_find_the_folder_and_in_the_image_they_make_one() {
    let mut server = stopped_with_a_key(&[ADOPT_FLAG]).await;
    let data = server.data();
    let file = server.scratch().join("snapshot");
    verify(&data);
    sternpost("export etcd").arg(&file).arg("--data-dir").arg(&data).run().printed();
    sternpost("snapshot restore").arg(&file).arg("--data-dir").arg(&data).run().check(1, "holds a keyspace already");

    let new = server.scratch().join("new");
    for (line, source) in
        [("snapshot restore --data-dir", &file), ("import etcd --data-dir", &file), ("verify --salvage", &data)]
    {
        sternpost(line).arg(&new).arg(source).env("ETCD_ADOPT_ETCD_DATA", "true").run().printed();
        fs::remove_dir_all(data.join("member")).unwrap();
        fs::rename(new.join("member"), data.join("member")).unwrap();
        assert_eq!(keys_after_a_start(&mut server).await, 1, "{line}");
    }
}

#[tokio::test]
async fn a_refused_start_leaves_member_as_it_is() {
    for flags in [&[ADOPT_FLAG][..], &[]] {
        let mut server = Server::prepare(flags);
        let member = server.data().join("member");
        fs::create_dir_all(server.data()).unwrap();

        fs::write(&member, "").unwrap();
        check_no_start(&mut server, "only a part of a data directory").await;
        fs::remove_file(&member).unwrap();

        std::os::unix::fs::symlink("../unmounted", &member).unwrap();
        check_no_start(&mut server, "symbolic link without a target").await;
        fs::remove_file(&member).unwrap();

        fs::create_dir_all(member.join("snap")).unwrap();
        server.give(&["--initial-cluster-state=existing"]);
        check_no_start(&mut server, "it holds no keyspace").await;
        assert_eq!([names(&server.data()), names(&member)], [["member"], ["snap"]]);
    }
}

#[tokio::test]
async fn a_single_node_keeps_its_peer_url_there_and_back() {
    let first = format!("http://127.0.0.1:{}", free_port());
    let moved = first.replace("127.0.0.1", "localhost");
    let advertise = format!("--initial-advertise-peer-urls={first}");
    let listen = format!("--listen-peer-urls={first}");
    let mut server = stopped_with_a_key(&[ADOPT_FLAG, "--name=one", &listen, &advertise]).await;
    let listed_after_a_start = async |server: &mut Server| {
        server.start_again().await;
        client(server).await.member_list().await.unwrap().members()[0].clone()
    };

    server.take_back(&advertise);
    let own = listed_after_a_start(&mut server).await;
    assert_eq!(own.peer_urls(), [first]);
    client(&server).await.member_update(own.id(), [moved.clone()]).await.unwrap();
    server.kill();
    let stored = fs::read_to_string(server.data().join("member/own-member")).unwrap();
    assert_eq!(stored, format!(r#"{{"name":"one","peer_urls":["{moved}"]}}"#));

    turn_into_etcds(&server.data(), &[]);
    assert!(server.data().join("member/snap/db").is_file());
    for flag in [advertise.as_str(), "--replicated"] {
        server.give(&[flag]);
        assert_eq!(listed_after_a_start(&mut server).await.peer_urls(), [moved.as_str()]);
        server.kill();
    }
}

#[tokio::test]
async fn a_start_after_a_hand_back_names_both_ways_on_and_the_undo_works() {
    for first_flags in [&[ADOPT_FLAG][..], &[]] {
        let mut server = stopped_with_a_key(first_flags).await;
        let data = server.data();
        sternpost("hand-back --data-dir").arg(&data).run().printed();
        sternpost("hand-back --data-dir").arg(&data).run().check_refusal("so start etcd");
        let mut export = sternpost("export etcd");
        export.arg(server.scratch().join("again.db")).arg("--data-dir").arg(&data);
        export.run().check_refusal("it was handed back to etcd");
        let table = sternpost("check-migration --data-dir").arg(&data).run();
        assert!(table.stdout.contains("obstacle  folder   it was handed back to etcd"), "{table:?}");

        for _ in 0..2 {
            check_no_start(&mut server, "start etcd on all members").await;
            assert!(server.log().contains("undo the hand-back"), "{}", server.log());
            assert!(data.join("member/snap/db").is_file() && names(&data).len() == 2);
            server.give(&[ADOPT_FLAG]);
        }

        fs::remove_dir_all(data.join("member")).unwrap();
        fs::rename(data.join("sternpost-data"), data.join("member")).unwrap();
        assert_eq!(keys_after_a_start(&mut server).await, 1);
        assert!(data.join("member/snap").is_file(), "etcd would start empty");
    }
}

#[tokio::test]
async fn a_hand_back_names_the_space_that_it_lacks() {
    if kit::size(0, 1, 1) == 0 || !Volume::can_be_made() {
        return kit::skip("it needs STERNPOST_TEST_SIZE=long, and root to mount a tmpfs");
    }
    let volume = Volume::new();
    let mut server = volume.server(&[]).await;
    server.kill();
    server.give(&[ADOPT_FLAG]);
    server.start_again().await;
    client(&server).await.put("colour", "red".repeat(400_000), None).await.unwrap();
    server.kill();

    volume.fill();
    sternpost("hand-back --data-dir").arg(server.data()).run().check(1, "MiB, because etcd does not compress");
    assert_eq!(names(&server.data()), ["member"]);

    volume.remove_filler();
    sternpost("hand-back --data-dir").arg(server.data()).run().printed();
}

#[tokio::test]
async fn the_manuals_move_back_moves_only_our_folder() {
    let mut server = stopped_with_a_key(&[ADOPT_FLAG]).await;
    let data = server.data();
    let line = include_str!("../../docs/operate/upgrade.md").lines().find_map(|line| line.strip_prefix("cd DIR && "));
    let moves_up = || Command::new("sh").args(["-c", line.unwrap()]).current_dir(&data).status().unwrap().success();

    turn_into_etcds(&data, &[]);
    assert!(!moves_up());
    assert_eq!(keys_after_a_start(&mut server).await, 1);

    assert!(moves_up());
    assert!(!moves_up());
    assert!(data.join("identity").is_file() && data.join("member").is_file());
    assert_eq!(keys_after_a_start(&mut server).await, 1);
}

#[tokio::test]
async fn a_link_to_the_wal_keeps_the_name_log() {
    let mut server = stopped_with_a_key(&[]).await;
    let data = server.data();
    let elsewhere = server.scratch().join("elsewhere");
    fs::rename(data.join("segments"), &elsewhere).unwrap();
    std::os::unix::fs::symlink(&elsewhere, data.join("log")).unwrap();

    assert_eq!(keys_after_a_start(&mut server).await, 1);
    assert_eq!(fs::read_link(data.join("log")).unwrap(), elsewhere);
    assert!(!data.join("segments").exists());
}

#[tokio::test]
async fn a_start_that_fails_after_the_move_leaves_a_whole_directory() {
    let port = free_port();
    let mut server =
        stopped_with_a_key(&["--replicated", &format!("--listen-peer-urls=http://127.0.0.1:{port}")]).await;
    let taken = TcpListener::bind(("127.0.0.1", port)).unwrap();
    server.give(&[ADOPT_FLAG]);
    check_no_start(&mut server, "cannot listen").await;
    assert!(server.log().contains("moved the data into this folder"), "{}", server.log());

    drop(taken);
    server.take_back(ADOPT_FLAG);
    assert_eq!(keys_after_a_start(&mut server).await, 1);
}

#[tokio::test]
async fn in_etcds_place_a_note_without_data_begins_no_store() {
    for note in ["adopted", "own-member", "terms"] {
        let mut server = Server::prepare(&[ADOPT_FLAG]);
        let folder = server.data().join("member");
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join(note), r#"{"name":"one","peer_urls":["http://127.0.0.1:1"]}"#).unwrap();

        check_no_start(&mut server, "only a part of a data directory").await;
    }
}

#[tokio::test]
async fn a_resumed_move_is_logged() {
    let mut server = stopped_with_a_key(&[ADOPT_FLAG]).await;
    let identity = server.data().join("member/identity");
    fs::rename(&identity, identity.with_extension("moving")).unwrap();

    server.start_again().await;
    server.await_line("moved the data into this folder").await;
}

#[tokio::test]
async fn no_empty_store_begins_beside_etcds_separate_wal() {
    let mut server = stopped_with_a_key(&[ADOPT_FLAG]).await;
    let wal_dir = server.scratch().join("wal");
    let flag = format!("--wal-dir={}", wal_dir.display());
    fs::create_dir(&wal_dir).unwrap();
    turn_into_etcds(&server.data(), &[&flag]);
    server.give(&[&flag]);
    for _ in 0..2 {
        assert_eq!(keys_after_a_start(&mut server).await, 1);
    }

    fs::remove_dir_all(server.data()).unwrap();
    check_no_start(&mut server, "--wal-dir holds the WAL of an etcd").await;

    fs::remove_dir_all(&wal_dir).unwrap();
    assert_eq!(keys_after_a_start(&mut server).await, 0);
}

#[tokio::test]
async fn the_check_warns_that_the_data_leaves_the_target_of_a_link() {
    let server = stopped_with_a_key(&[ADOPT_FLAG]).await;
    let folder = server.data().join("member");
    let target = server.scratch().join("elsewhere");
    turn_into_etcds(&server.data(), &[]);
    fs::rename(&folder, &target).unwrap();
    std::os::unix::fs::symlink(&target, &folder).unwrap();

    let table = sternpost("check-migration --data-dir").arg(server.data()).run().printed();
    assert!(table.contains("warning   folder   member is a symbolic link"), "{table}");
}

#[tokio::test]
async fn the_check_names_a_database_file_without_keys_as_empty() {
    let mut server = stopped_with_a_key(&[ADOPT_FLAG]).await;
    fs::remove_dir_all(server.data()).unwrap();
    assert_eq!(keys_after_a_start(&mut server).await, 0);
    turn_into_etcds(&server.data(), &[]);

    let table = sternpost("check-migration --data-dir").arg(server.data()).run().printed();
    assert!(table.contains("free space is needed for an empty database file"), "{table}");
}

#[tokio::test]
async fn the_check_lists_all_obstacles_in_one_run() {
    let server = stopped_with_a_key(&[ADOPT_FLAG]).await;
    turn_into_etcds(&server.data(), &[]);
    let file = server.scratch().join("etcd.yml");
    let faults = "nam: a\nproxy: 'on'\nmax-txn-ops: many\nstrict-reconfig-check: false\nrecent-bytes: 1000000000000000";
    fs::write(&file, format!("data-dir: {}\n{faults}\n", server.data().display())).unwrap();

    for (flags, code) in [("", 1), ("--nothing-like-it 5", 2)] {
        let ended = sternpost(&format!("check-migration {flags} --config-file")).arg(&file).run();
        ended.check(code, "");
        let has_row =
            |start: &str, part: &str| ended.stdout.lines().any(|row| row.starts_with(start) && row.contains(part));
        for part in ["unknown key nam", "--proxy=on", "'many'"] {
            assert!(has_row("obstacle  flags", part), "{part}: {}", ended.stdout);
        }
        assert_eq!(has_row("obstacle  flags", "--nothing-like-it"), code == 2, "{}", ended.stdout);
        assert!(
            has_row("warning   flags", "--strict-reconfig-check") && has_row("obstacle  space", ""),
            "{}",
            ended.stdout
        );
        assert!(!has_row("ok        flags", ""), "{}", ended.stdout);
    }
}

#[tokio::test]
async fn a_mount_point_is_refused_before_any_work() {
    if kit::size(0, 1, 1) == 0 || !rustix::process::geteuid().is_root() {
        return kit::skip("it needs STERNPOST_TEST_SIZE=long, and root to mount a folder");
    }
    let server = stopped_with_a_key(&[ADOPT_FLAG]).await;
    let check_refused = |command: &str, folder: &str| {
        let script = r#"mount --bind "$0" "$0" && exec "$@" --data-dir . 2>&1"#;
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "sh", "-c", script, folder]).arg(program()).arg(command);
        let output = unshare.current_dir(server.data()).output().unwrap();

        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.code() == Some(1) && text.contains(&format!("{folder} is a mount point")), "{text}");
    };

    check_refused("hand-back", "member");
    assert_eq!(names(&server.data()), ["member"]);

    turn_into_etcds(&server.data(), &[]);
    for folder in ["member", "member/wal", "member/snap"] {
        check_refused("check-migration", folder);
    }
}

#[tokio::test]
async fn no_empty_store_begins_beside_the_files_of_a_migrated_etcd() {
    for flags in [&[][..], &["--replicated", "--listen-peer-urls=http://127.0.0.1:0"]] {
        let mut server = stopped_with_a_key(&[ADOPT_FLAG]).await;
        let data = server.data();
        turn_into_etcds(&data, &[]);
        assert_eq!(keys_after_a_start(&mut server).await, 1);

        fs::remove_dir_all(data.join("member")).unwrap();
        server.give(flags);
        check_no_start(&mut server, "etcd-member is left of an earlier store").await;
        assert_eq!(names(&data), ["etcd-member"]);

        fs::rename(data.join("etcd-member"), server.scratch().join("elsewhere")).unwrap();
        assert_eq!(keys_after_a_start(&mut server).await, 0);
    }
}

/// From its next start on, a server without further flags lacks `--data-dir`, and runs in its scratch directory.
fn use_default_dir(server: &mut Server, adopts: bool) {
    let shell = format!("cd {}; shift 2; export ETCD_ADOPT_ETCD_DATA={adopts}", server.scratch().display());
    server.limit(Some(shell));
}

#[tokio::test]
async fn a_nested_default_directory_is_found_also_beside_the_guard_file_of_0_8_0() {
    let mut server = stopped_with_a_key(&[]).await;
    let data = server.scratch().join("default.etcd");
    fs::rename(server.data(), &data).unwrap();

    for adopts in [true, false] {
        use_default_dir(&mut server, adopts);
        assert_eq!(keys_after_a_start(&mut server).await, 1);
        assert!(!server.scratch().join("default.sternpost").exists());
    }

    fs::write(server.scratch().join("default.sternpost"), "The data lies elsewhere.").unwrap();
    assert_eq!(keys_after_a_start(&mut server).await, 1);

    turn_into_etcds(&data, &[]);
    check_no_start(&mut server, "--adopt-etcd-data").await;
    use_default_dir(&mut server, true);
    assert_eq!(keys_after_a_start(&mut server).await, 1);
}

#[tokio::test]
async fn no_empty_store_begins_beside_etcds_default_directory() {
    let mut server = stopped_with_a_key(&[]).await;
    let [of_etcd, own] = ["default.etcd", "default.sternpost"].map(|name| server.scratch().join(name));
    turn_into_etcds(&server.data(), &[]);
    fs::rename(server.data(), of_etcd).unwrap();
    use_default_dir(&mut server, false);

    check_no_start(&mut server, ADOPT_FLAG).await;
    fs::create_dir(own).unwrap();
    check_no_start(&mut server, ADOPT_FLAG).await;

    use_default_dir(&mut server, true);
    assert_eq!(keys_after_a_start(&mut server).await, 1);
}
