//! `forget` and the bytes in the files, of a single node and of members.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use etcd_client::{Client, CompactionOptions};
use kit::support::server::Server;

use super::fleet::Fleet;

const SECRET: &str = "a-value-that-leaked";
/// Small segments, so that the log reuses files.
const SMALL: [&str; 3] = ["--segment-bytes=65536", "--recent-bytes=262144", "--ballast-bytes=1048576"];

/// The files below a directory that have these bytes.
pub(super) fn files_with(dir: &Path, wanted: &[u8]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files_with(&path, wanted));
        } else if std::fs::read(&path).is_ok_and(|bytes| bytes.windows(wanted.len()).any(|bytes| bytes == wanted)) {
            found.push(path);
        }
    }
    found
}

fn files_with_secret(dir: &Path) -> Vec<PathBuf> {
    files_with(dir, SECRET.as_bytes())
}

#[track_caller]
fn check_erased(server: &Server) {
    assert_eq!(files_with_secret(&server.data()), [] as [PathBuf; 0]);
}

/// Writes the secret small and large, between other values, and replaces it. Returns the last revision.
async fn leak(client: &mut Client, key: &str) -> i64 {
    for repeats in [1, 5000, 2] {
        client.put(key, SECRET.repeat(repeats), None).await.unwrap();
        for nth in 0..4 {
            client.put(format!("/fill/{repeats}/{nth}"), "f".repeat(40_000), None).await.unwrap();
        }
    }
    client.put(key, "new", None).await.unwrap().header().unwrap().revision()
}

#[tokio::test]
async fn no_file_has_a_forgotten_value_whatever_dropped_it() {
    for (key, retention) in [("/a", "1h"), ("/a", "0"), ("/registry/events/a/b", "1h")] {
        let mut server = Server::start(&[&SMALL[..], &["--history-retention", retention]].concat()).await;
        let mut client = Client::connect([server.url()], None).await.unwrap();
        let revision = leak(&mut client, key).await;
        assert!(!files_with_secret(&server.data()).is_empty());
        client.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();
        server.run(&format!("forget {key}")).unwrap();
        check_erased(&server);
        client.put("/later", "1", None).await.unwrap();
        server.kill();
        server.start_again().await;
        let mut client = Client::connect([server.url()], None).await.unwrap();
        for (key, value) in [(key, "new"), ("/later", "1"), ("/fill/5000/0", &"f".repeat(40_000))] {
            assert_eq!(client.get(key, None).await.unwrap().kvs()[0].value(), value.as_bytes());
        }
    }
}

#[tokio::test]
async fn no_file_has_a_compacted_value_after_a_defrag() {
    let server = Server::start(&SMALL).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    let revision = leak(&mut client, "/registry/secrets/a/b").await;
    client.compact(revision, None).await.unwrap();
    assert!(!files_with_secret(&server.data()).is_empty());

    server.run("defrag").unwrap();
    check_erased(&server);
}

#[tokio::test]
async fn a_set_aside_folder_is_listed_and_fails_forget_until_it_is_gone() {
    let mut server = Server::start(&SMALL).await;
    Client::connect([server.url()], None).await.unwrap().put("/a", "1", None).await.unwrap();
    server.kill();
    server.give(&["--adopt-etcd-data"]);
    server.start_again().await;
    let etcd_wal = server.scratch().join("wal");
    std::fs::write(server.data().join("member/etcd-wal-dir"), format!("{}\n", etcd_wal.display())).unwrap();

    for folder in [server.data().join("etcd-member"), server.data().join("member/replaced/1"), etcd_wal] {
        std::fs::create_dir_all(folder.join("inner")).unwrap();
        let file = std::fs::File::create(folder.join("inner/file")).unwrap();
        file.set_len(3 << 20).unwrap();
        file.set_modified(SystemTime::now() - Duration::from_hours(9 * 24 + 1)).unwrap();

        let status = server.run("status").unwrap();
        assert!(status.contains(&format!("{}: 3.0 MiB, 9 days old", folder.display())), "{status}");
        let complaint = server.run("forget /a").unwrap_err();
        assert!(complaint.contains(&format!("{} (delete it by hand)", folder.display())), "{complaint}");
        std::fs::remove_dir_all(folder).unwrap();
    }
    for (file, is_store) in [("old/data/member/snap/db", true), ("backups/etcd.db", true), ("pki/ca.crt", false)] {
        let file = server.data().join(file);
        std::fs::create_dir_all(file.parent().unwrap()).and_then(|()| std::fs::write(&file, "1")).unwrap();
        assert_eq!(server.run("forget /a").is_err(), is_store, "{}", file.display());
        std::fs::remove_file(file).unwrap();
    }
    assert!(!server.run("status").unwrap().contains("set aside"));
    server.run("forget /a").unwrap();
}

#[tokio::test]
async fn a_failed_rewrite_is_named_and_the_next_forget_makes_up_for_it() {
    let server = Server::start(&SMALL).await;
    leak(&mut Client::connect([server.url()], None).await.unwrap(), "/a").await;
    let obstacle = server.data().join("base.new");
    std::fs::create_dir(&obstacle).unwrap();
    let complaint = server.run("forget /a").unwrap_err();
    assert!(complaint.contains("may still be in base.redb"), "{complaint}");
    std::fs::remove_dir(&obstacle).unwrap();
    server.run("forget /a").unwrap();
    check_erased(&server);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_erases_a_forgotten_value_or_is_named() {
    let mut fleet = Fleet::bootstrap("http", &SMALL).await;
    let [leader, asked, down] = fleet.roles().await;
    leak(&mut fleet.client(leader).await, "/a").await;
    assert_eq!(fleet.get(down, "/a").await.unwrap(), "new");
    fleet.servers[down].kill();
    let complaint = tokio::task::block_in_place(|| fleet.servers[asked].run("forget /a")).unwrap_err();
    let named = [leader, asked, down].map(|nth| complaint.contains(&format!("(m{nth})")));
    assert_eq!(named, [false, false, true], "{complaint}");
    assert!(!files_with_secret(&fleet.servers[down].data()).is_empty());
    // The logs of the others have no entry left.
    fleet.servers[asked].kill();
    fleet.start(&[asked, down]).await;
    assert_eq!(fleet.get(down, "/a").await.unwrap(), "new");
    tokio::task::block_in_place(|| fleet.servers[asked].run("forget /a")).unwrap();
    fleet.servers.iter().for_each(check_erased);
    fleet.put(down, "/later", "1").await;
    fleet.check_equal(&[0, 1, 2]).await;
}
