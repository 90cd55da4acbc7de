//! Compression and the reach of the kept history, as an operator meets them: flags, metrics and commands.

use etcd_client::{Client, CompactionOptions};
use kit::Rng;
use kit::support::page::Metrics;
use kit::support::program::Run;
use kit::support::server::Server;

use super::connect;

const SAVED: &str = "sternpost_compression_saved_bytes";

/// Puts versions of 5 kB that differ in 200 bytes to each key, and compacts.
async fn churn(client: &mut Client, keys: &[String], versions: u64) {
    let mut revision = 0;
    for (version, key) in (0..versions).flat_map(|version| keys.iter().map(move |key| (version, key))) {
        let value = [b"a field; ".repeat(533), Rng::new(version).bytes(200)].concat();
        revision = client.put(key.as_str(), value, None).await.unwrap().header().unwrap().revision();
    }
    client.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();
}

#[tokio::test]
async fn values_are_compressed_until_the_flag_and_a_defrag_undo_it() {
    let mut server = Server::start(&["--history-retention=24h"]).await;
    let mut client = connect(&server.url()).await;
    churn(&mut client, &["/a".to_owned(), "/b".to_owned()], 20).await;
    assert!(Metrics::of(&server.url()).await.value(SAVED) > 40.0 * 4500.0);
    let hash = client.hash_kv(0).await.unwrap().hash();
    let history = server.run("history --prefix / -o json").unwrap();
    assert_eq!(history.lines().count(), 40);

    server.kill();
    server.give(&["--compress-values=false"]);
    server.start_again().await;
    let mut client = connect(&server.url()).await;
    client.defragment().await.unwrap();
    assert_eq!(Metrics::of(&server.url()).await.value(SAVED), 0.0);
    assert_eq!(client.hash_kv(0).await.unwrap().hash(), hash);
    assert_eq!(server.run("history --prefix / -o json").unwrap(), history);
}

#[tokio::test]
async fn a_quiet_key_outlasts_busy_ones_and_each_command_names_what_it_lacks() {
    let server = Server::start(&["--history-retention=24h", "--history-max-bytes=20000"]).await;
    let mut client = connect(&server.url()).await;
    client.put("/conf/a", "red", None).await.unwrap();
    client.delete("/conf/a", None).await.unwrap();
    let pods: Vec<String> = (0..26).map(|nth| format!("/pods/{}", char::from(b'a' + nth))).collect();
    churn(&mut client, &pods, 8).await;

    assert_eq!(server.run("show /conf/a --at 2 -o raw").unwrap(), "red");
    let note = "changed too often to be kept before ";
    let refusal = server.run("show /pods/a --at 4").unwrap_err();
    assert!(refusal.contains(note) && refusal.contains(": /pods/a"), "{refusal}");
    for command in ["history --prefix /", "diff --prefix / --from 4", "undo --prefix / --to 2 --delete-new --dry-run"] {
        let output = server.client_command(command).run().stdout;
        assert!(output.lines().any(|line| line.starts_with(note) && line.contains("/pods/")), "{command}: {output}");
    }
    assert!(!server.run("history /conf/a").unwrap().contains(note));
    let metrics = Metrics::of(&server.url()).await;
    let reach = |keys: &str| metrics.value(&format!("sternpost_history_reach_seconds{{keys=\"{keys}\"}}"));
    assert!(reach("all") <= reach("quiet") && reach("quiet") < 3600.0);
}
