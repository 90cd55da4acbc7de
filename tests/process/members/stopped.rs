//! The directories of stopped members: stored ones open whole, and each can be exported.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use etcd_client::{Client, ConnectOptions, GetOptions, LeaseTimeToLiveOptions};
use kit::support::program::{Run, sternpost};
use kit::support::server::Server;

use super::fleet::{Fleet, check_refusal, eventually};

/// Every file below `dir`, with its bytes.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), std::fs::read(path).unwrap());
        }
    }
    found
}

struct Export {
    summary: String,
    warnings: String,
    /// A single node that was restored from the file.
    restored: Server,
}

/// Exports a stopped member, and expects its directory to stay as it is.
async fn export(member: &Server) -> Export {
    let mut restored = Server::prepare(&[]);
    let file = restored.scratch().join("export.db");
    let run = |line: &str, dir: PathBuf| sternpost(line).arg(&file).arg("--data-dir").arg(dir).run();
    let before = files(&member.data());
    let exported = run("export etcd", member.data());
    assert!(exported.status.success(), "{exported:?}");
    assert!(files(&member.data()) == before, "the export changed the directory");
    run("snapshot restore --no-bump", restored.data()).printed();
    restored.start_again().await;
    Export { summary: exported.stdout, warnings: exported.stderr, restored }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_export_of_a_killed_leader_has_every_write_that_it_acknowledged() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let leader = fleet.leader_among(&[0, 1, 2]).await;
    for number in 1..=5 {
        fleet.put(leader, &format!("k{number}"), "acknowledged").await;
    }
    let running = &fleet.servers[leader];
    let paths = [running.data(), running.scratch().join("running.db")];
    sternpost("export etcd --data-dir").args(paths).run().check(1, "another process holds it");
    fleet.servers.iter_mut().for_each(Server::kill);

    let Export { summary, warnings, restored } = export(&fleet.servers[leader]).await;
    assert!(summary.contains(" keys=5 ") && summary.contains(" raft_index="), "{summary}");
    assert!(warnings.contains("export a quorum of the members"), "{warnings}");
    let mut client = Client::connect([restored.url()], None).await.unwrap();
    let found = client.get("k", Some(GetOptions::new().with_prefix())).await.unwrap();
    assert_eq!(found.kvs().iter().map(|kv| kv.value()).collect::<Vec<_>>(), [b"acknowledged"; 5]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_names_the_writes_that_are_not_known_to_be_committed() {
    // The leader must outlast the others long enough to log one more write.
    let mut fleet = Fleet::bootstrap("http", &["--election-timeout=3000"]).await;
    let [leader, first, second] = fleet.roles().await;
    let mut client = fleet.client(leader).await;
    let committed = client.put("sure", "1", None).await.unwrap().header().unwrap().revision();
    fleet.servers[first].kill();
    fleet.servers[second].kill();
    let pending = tokio::spawn(async move { client.put("unsure", "never acknowledged", None).await });
    let records = fleet.servers[leader].data().join("raft");
    let is_logged = || files(&records).values().any(|bytes| bytes.windows(6).any(|part| part == b"unsure"));
    eventually(async || is_logged().then_some(()).ok_or("not logged yet")).await;
    fleet.servers[leader].kill();
    pending.await.unwrap().unwrap_err();

    let Export { summary, warnings, .. } = export(&fleet.servers[leader]).await;
    assert!(summary.contains(" keys=2 "), "{summary}");
    assert!(warnings.contains(&format!("the writes after revision {committed} were committed")), "{warnings}");
    assert!(warnings.contains(&format!("up to revision {}", committed + 1)), "{warnings}");
}

/// Expects the keys, the lease and the users of `format1_all_features`.
async fn check_stored_data(server: &Server) {
    let login =
        async |name| Client::connect([server.url()], Some(ConnectOptions::new().with_user(name, "secret"))).await;
    let mut root = eventually(async || login("root").await).await;
    let all = root.get("", Some(GetOptions::new().with_all_keys())).await.unwrap();
    let found: Vec<_> = all.kvs().iter().map(|kv| (kv.key_str().unwrap(), kv.value_str().unwrap())).collect();
    let [large1, large2] = ["1", "2"].map(|digit| digit.repeat(11_000));
    let expected =
        [("colour", "blue"), ("large1", &large1), ("large2", &large2), ("last", "in the log"), ("leased", "yes")];
    assert!(found == expected);
    assert_eq!(all.header().unwrap().revision(), 7);
    let lease = root.lease_time_to_live(all.kvs()[4].lease(), Some(LeaseTimeToLiveOptions::new().with_keys()));
    assert_eq!(lease.await.unwrap().keys(), [b"leased"]);
    let mut web = login("web").await.unwrap();
    web.get("colour", None).await.unwrap();
    check_refusal(web.get("last", None).await, "permission denied");
}

/// The server of commit ddf7f79 wrote `format1_all_features` as a cluster of one. It got the same requests as
/// `tests/simulation/keyspace/formats/file6_all_features`, and was killed too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_member_with_users_leases_and_history_is_exported_and_opens_whole() {
    let mut fleet = Fleet::default();
    fleet.prepare("http", &["--history-retention=876000h"]).await;
    let stored = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/members/format1_all_features");
    assert!(Command::new("cp").args(["-r", stored]).arg(fleet.servers[0].data()).status().unwrap().success());

    let Export { warnings, restored, .. } = export(&fleet.servers[0]).await;
    assert_eq!(warnings, "");
    check_stored_data(&restored).await;

    fleet.start(&[0]).await;
    check_stored_data(&fleet.servers[0]).await;
    assert_eq!(fleet.servers[0].run("show colour --at 2 -o raw --user root:secret").unwrap(), "red");
}
