//! Large values that a member leaves in its log.

use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;

use etcd_client::Client;
use kit::Rng;
use kit::support::program::verify;
use kit::support::server::Server;

use super::fleet::{Fleet, eventually};
use super::forgetting::files_with;

/// Small segments, so that single puts are large frames and the log is trimmed soon.
const SMALL: [&str; 2] = ["--segment-bytes=65536", "--recent-bytes=262144"];

/// 6000 bytes that do not compress.
fn value(number: u64) -> Vec<u8> {
    let mut rng = Rng::new(number);
    (0..750).flat_map(|_| rng.number().to_le_bytes()).collect()
}

async fn fill(client: &mut Client, numbers: Range<u64>) {
    for number in numbers {
        eventually(async || client.put(format!("k{number}"), value(number), None).await).await;
    }
}

async fn check(server: &Server, numbers: Range<u64>) {
    let mut client = Client::connect([server.url()], None).await.unwrap();
    for number in numbers {
        let found = eventually(async || client.get(format!("k{number}"), None).await).await;
        assert!(found.kvs()[0].value() == value(number), "the value of k{number}");
    }
}

fn value_files(server: &Server) -> Vec<PathBuf> {
    let files = std::fs::read_dir(server.data().join("raft")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|kind| kind == "val")).collect()
}

/// Waits until the number of value files lies in a range.
async fn await_value_files(server: &Server, count: Range<usize>) {
    eventually(async || Some(value_files(server)).filter(|files| count.contains(&files.len())).ok_or(&count)).await;
}

/// Three members with 200 values, most of them in value files.
async fn filled() -> Fleet {
    let fleet = Fleet::bootstrap("http", &SMALL).await;
    fill(&mut fleet.client(0).await, 0..100).await;
    fill(&mut fleet.client(1).await, 100..200).await;
    // The other members may be of an earlier release.
    await_value_files(&fleet.servers[0], 5..100).await;
    fleet
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_in_the_log_outlast_a_kill_reach_a_new_member_and_are_forgotten() {
    let mut fleet = filled().await;
    fleet.servers.iter_mut().for_each(Server::kill);
    let data = fleet.servers[0].data();
    verify(&data);
    fleet.start(&[0, 1, 2]).await;
    fleet.grow(0).await;
    for server in &fleet.servers {
        check(server, 0..200).await;
    }
    assert!(!value_files(&fleet.servers[0]).is_empty(), "sending the state has carried the values");

    let secret = &value(0)[..16];
    assert!(!files_with(&data, secret).is_empty());
    fleet.put(0, "k0", "new").await;
    eventually(async || tokio::task::block_in_place(|| fleet.servers[0].run("forget k0"))).await;
    assert_eq!(files_with(&data, secret), [] as [PathBuf; 0]);
    check(&fleet.servers[0], 1..200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lacks_a_value_file_names_it_and_forces_nothing() {
    let mut fleet = filled().await;
    fleet.servers.iter_mut().for_each(Server::kill);
    let file = value_files(&fleet.servers[0]).remove(0);
    let aside = file.with_file_name("../aside");
    std::fs::rename(&file, &aside).unwrap();
    fleet.servers[0].give(&["--force-new-cluster"]);
    fleet.check_no_start(0, &format!("{} is missing", file.file_name().unwrap().display())).await;
    std::fs::rename(&aside, &file).unwrap();
    fleet.servers[0].take_back("--force-new-cluster");
    fleet.start(&[0, 1, 2]).await;
    assert_eq!(fleet.client(0).await.member_list().await.unwrap().members().len(), 3);
    check(&fleet.servers[0], 0..200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_compression_a_rewrite_takes_all_values_out_of_the_log_for_good() {
    let mut fleet = filled().await;
    fleet.stop(0).await;
    fleet.servers[0].give(&["--compress-values=false"]);
    fleet.start(&[0]).await;
    let mut client = fleet.client(0).await;
    client.defragment().await.unwrap();
    fill(&mut client, 200..400).await;
    await_value_files(&fleet.servers[0], 0..1).await;
    check(&fleet.servers[0], 0..400).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_becomes_a_single_node_keeps_the_values_of_its_log() {
    let mut fleet = filled().await;
    fleet.remove_member(1, 0).await;
    fleet.remove_member(2, 0).await;
    fleet.stop(0).await;
    fleet.servers[0].give(&["--replicated=false"]);
    fleet.start(&[0]).await;
    assert_eq!(value_files(&fleet.servers[0]), [] as [PathBuf; 0]);
    check(&fleet.servers[0], 0..200).await;
}

/// Release 0.3.0 wrote `format1_value_files` as a cluster of one, and was killed. The value of `kN` is the first 7500
/// bytes of SHAKE-128 of N, so the test knows only the hash of all revisions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_member_with_values_in_its_log_opens_whole() {
    let mut fleet = Fleet::default();
    fleet.prepare("http", &[]).await;
    let stored = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/members/format1_value_files");
    assert!(Command::new("cp").args(["-r", stored]).arg(fleet.servers[0].data()).status().unwrap().success());
    assert!(!value_files(&fleet.servers[0]).is_empty());
    fleet.start(&[0]).await;
    let mut client = fleet.client(0).await;
    let revision = eventually(async || client.get("k1", None).await).await.header().unwrap().revision();
    assert_eq!((revision, client.hash_kv(revision).await.unwrap().hash()), (14, 446_996_654));
}
