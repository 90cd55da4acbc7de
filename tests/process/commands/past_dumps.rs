//! `dump` of the past and across compactions, and a snapshot on standard output.

use std::fs::File;
use std::io::Read;
use std::process::Stdio;

use etcd_client::{Client, PutOptions, Txn, TxnOp};
use kit::support::program::{Run, sternpost};
use serde_json::Value;

use super::{connected, fill};

async fn put(client: &mut Client, key: &str, value: &str) -> i64 {
    client.put(key, value, None).await.unwrap().header().unwrap().revision()
}

#[tokio::test]
async fn the_past_is_the_same_from_kept_history_a_backup_and_a_snapshot() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("file://{}", bucket.path().display());
    let (mut server, mut client) =
        connected(&["--history-retention=1h", "--backup-to", &url, "--backup-unencrypted"]).await;
    server.run("backup now").unwrap();
    let lease = client.lease_grant(600, None).await.unwrap().id();
    client.put("a/lock", "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    put(&mut client, "b/other", "1").await;
    let then = put(&mut client, "a/colour", "blue").await;
    let expected = server.run("dump a/").unwrap();

    client.lease_revoke(lease).await.unwrap();
    let now = put(&mut client, "a/colour", "red").await;
    let newest = server.run("dump a/").unwrap();
    let file = server.scratch().join("piped.db");
    server.client_command("snapshot save -").stdout(File::create(&file).unwrap()).run().printed();
    server.run("backup now").unwrap();
    client.compact(now, None).await.unwrap();
    assert_eq!(server.run(&format!("dump a/ --at {then}")).unwrap(), expected);

    // A dump must not pass for whole where the history has a gap.
    server.run("forget a/colour --yes").unwrap();
    let ended = server.client_command(&format!("dump a/ --at {then}")).run();
    ended.check_refusal("the kept history of a/colour begins only at");
    assert_eq!(ended.stdout, "");

    server.kill();
    for source in [format!("--backup {url}"), format!("--snapshot {}", file.display())] {
        assert_eq!(sternpost(&format!("dump a/ {source} --at {then}")).run().printed(), expected);
        assert_eq!(sternpost(&format!("dump a/ {source}")).run().printed(), newest);
    }

    // An old state must not pass for that of a later moment.
    for (at, is_past_end) in [("0.001s".to_owned(), true), (then.to_string(), false)] {
        let ended = sternpost(&format!("dump a/ --backup {url} --at {at}")).run();
        assert_eq!(ended.stderr.contains("the backup ends at"), is_past_end, "{ended:?}");
    }
    for later in [(now + 1).to_string(), "0.001s".to_owned()] {
        let ended = sternpost(&format!("dump a/ --snapshot {} --at {later}", file.display())).run();
        ended.check_refusal("the snapshot ends earlier");
    }
}

#[tokio::test]
async fn a_slow_reader_gets_a_whole_dump_after_a_compaction() {
    let (server, mut client) = connected(&[]).await;
    fill(&mut client, "a/", 3000, &"v".repeat(200)).await;
    let mut child = server.client_command("dump a/").stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut output = child.stdout.take().unwrap();
    let mut text = vec![0; 100];
    output.read_exact(&mut text).unwrap();

    let revision = put(&mut client, "clock", "1").await;
    client.compact(revision, None).await.unwrap();
    output.read_to_end(&mut text).unwrap();
    assert!(child.wait().unwrap().success());
    assert_eq!(serde_json::from_slice::<Value>(&text).unwrap()["keys"].as_array().unwrap().len(), 3000);
}

#[tokio::test]
async fn a_dump_is_of_one_revision_although_each_write_is_compacted() {
    let (server, mut client) = connected(&[]).await;
    fill(&mut client, "a/", 10_000, "v").await;
    // Each transaction moves one key at both ends of the range, and names its own revision.
    let mut step = async |revision: i64| {
        let ends = ["a/!", "a/~"].map(|end| {
            [TxnOp::delete(format!("{end}{}", revision - 1), None), TxnOp::put(format!("{end}{revision}"), "", None)]
        });
        client.txn(Txn::new().and_then(ends.concat())).await.unwrap();
        client.compact(revision, None).await.unwrap();
    };
    let mut revision = 102;
    step(revision).await;

    let mut command = server.client_command("dump a/");
    let dump = std::thread::spawn(move || command.run().printed());
    while !dump.is_finished() {
        revision += 1;
        step(revision).await;
    }

    let dump: Value = serde_json::from_str(&dump.join().unwrap()).unwrap();
    let keys = dump["keys"].as_array().unwrap();
    assert_eq!(keys.len(), 10_002);
    assert_eq!(keys[0]["key"], format!("a/!{}", dump["revision"]));
    assert_eq!(keys[10_001]["key"], format!("a/~{}", dump["revision"]));
}
