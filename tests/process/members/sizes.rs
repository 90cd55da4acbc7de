//! The sizes that a member reports.

use etcd_client::CompactionOptions;

use super::fleet::{Fleet, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_size_of_a_member_falls_after_defrag_although_it_keeps_its_log() {
    const VALUE_BYTES: i64 = 500_000;
    let mut fleet = Fleet::bootstrap("http", &["--history-retention=0", "--compress-values=false"]).await;
    let value = "v".repeat(usize::try_from(VALUE_BYTES).unwrap());
    for _ in 0..12 {
        fleet.put(0, "key", &value).await;
    }
    let mut client = fleet.client(0).await;
    assert!(client.status().await.unwrap().db_size() >= 12 * VALUE_BYTES);
    let revision = eventually(async || client.get("key", None).await).await.header().unwrap().revision();
    client.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();
    client.defragment().await.unwrap();
    let status = client.status().await.unwrap();
    assert!((status.raft_used_db_size()..6 * VALUE_BYTES).contains(&status.db_size()), "{status:?}");
    fleet.stop(0).await;
}
