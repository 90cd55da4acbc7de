//! Clients that ask for much and go away.

use std::time::Duration;

use kit::support::bulk::load_keys;
use kit::support::client::unary;
use kit::support::page::Metrics;
use kit::support::server::Server;
use kit::wire::*;
use tokio::time::timeout;

/// More than the threads that read.
const READS: usize = 20;

/// Counts every key again and again: each range begins elsewhere, so that no count is known.
fn counts() -> TxnRequest {
    let count = |number: u8| RangeRequest {
        key: vec![b'!', number],
        range_end: vec![0],
        count_only: true,
        ..Default::default()
    };
    let success = (0..127).map(|number| RequestOp { request: Some(TxnOp::RequestRange(count(number))) }).collect();
    TxnRequest { success, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_whose_clients_are_gone_hold_up_nobody() {
    let server = Server::start(&[]).await;
    load_keys(&server, 0, 150_000).await;
    let begun = async || {
        let txns =
            "grpc_server_started_total{grpc_method=\"Txn\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"}";
        Metrics::of(&server.url()).await.value(txns) as usize
    };
    let before = begun().await;
    let clients: Vec<_> = (0..READS)
        .map(|_| {
            let channel = server.channel();
            tokio::spawn(async move { unary::<_, TxnResponse>(&channel, "/etcdserverpb.KV/Txn", counts()).await })
        })
        .collect();
    while begun().await < before + READS {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let answered = clients.iter().filter(|client| client.is_finished()).count();
    assert_eq!(answered, 0, "they take long");
    clients.iter().for_each(|client| client.abort());
    // All of them together take minutes.
    let list = RangeRequest { key: vec![b'!'], range_end: vec![0], limit: 10, ..Default::default() };
    let channel = server.channel();
    let list = unary::<_, RangeResponse>(&channel, "/etcdserverpb.KV/Range", list);
    let reply = timeout(Duration::from_secs(20), list).await.expect("there is a thread for it").expect("no error");
    assert_eq!((reply.kvs.len(), reply.count), (10, 150_000));
}
