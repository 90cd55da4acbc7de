//! Value files stay open between reads, within the limit of descriptors, and close when they are removed.

use std::time::{Duration, Instant};

use etcd_client::{Client, CompactionOptions, DeleteOptions, GetOptions};
use kit::Rng;
use kit::support::server::Server;

use super::connect;

const KEYS: u64 = 300;
const VALUE_BYTES: usize = 6000;

/// Removed files count too.
fn open_value_files(server: &Server) -> usize {
    let descriptors = std::fs::read_dir(format!("/proc/{}/fd", server.pid().as_raw_nonzero())).unwrap();
    let files = descriptors.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
    files.filter(|file| file.to_string_lossy().contains(".val")).count()
}

async fn await_open_value_files(server: &Server, expected: usize, mut work: impl AsyncFnMut()) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while open_value_files(server) != expected {
        assert!(Instant::now() < deadline, "{} are open, not {expected}", open_value_files(server));
        work().await;
    }
}

async fn check_values(client: &mut Client) {
    let list = client.get("k", Some(GetOptions::new().with_prefix())).await.unwrap();
    assert!(list.kvs().iter().map(|kv| kv.value().to_vec()).eq((0..KEYS).map(|nth| Rng::new(nth).bytes(VALUE_BYTES))));
}

#[tokio::test]
async fn a_list_leaves_its_share_of_value_files_open_until_they_are_removed() {
    let mut server = Server::prepare(&["--segment-bytes=65536", "--recent-bytes=262144", "--history-retention=0"]);
    server.limit(Some("ulimit -n 1104".to_owned()));
    server.start_again().await;
    let mut client = connect(&server.url()).await;
    for nth in 0..KEYS {
        client.put(format!("k{nth:03}"), Rng::new(nth).bytes(VALUE_BYTES), None).await.unwrap();
    }

    await_open_value_files(&server, 5, async || check_values(&mut client).await).await;
    check_values(&mut client).await;

    let deleted = client.delete("k", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    client.compact(deleted.header().unwrap().revision(), Some(CompactionOptions::new().with_physical())).await.unwrap();
    await_open_value_files(&server, 0, async || client.defragment().await.map(drop).unwrap()).await;
}
