//! Transactions that ask for more than others can wait for, or memory can hold.

use kit::support::client::unary;
use kit::support::server::Server;
use kit::wire::*;
use tonic::{Code, Status};

use super::{others_are_served, put};

const KEYS: usize = 100;
const VALUE: usize = 100_000;

/// Ten megabytes.
async fn filled() -> Server {
    let server = Server::start(&[]).await;
    let channel = server.channel();
    for number in 0..KEYS {
        put(&channel, &format!("key{number:03}"), vec![b'v'; VALUE]).await.expect("there is room");
    }
    server
}

fn all() -> RangeRequest {
    RangeRequest { key: vec![0], range_end: vec![0], ..Default::default() }
}

fn op(request: TxnOp) -> RequestOp {
    RequestOp { request: Some(request) }
}

fn write() -> RequestOp {
    op(TxnOp::RequestPut(PutRequest { key: b"written".to_vec(), ..Default::default() }))
}

async fn txn(server: &Server, request: TxnRequest) -> Result<TxnResponse, Status> {
    unary(&server.channel(), "/etcdserverpb.KV/Txn", request).await
}

/// Nothing was written, and others are served.
async fn check_refused(server: &Server, request: TxnRequest, code: Code, text: &str) {
    let status = txn(server, request).await.expect_err("it is too much");
    assert!(status.code() == code && status.message().contains(text), "{status:?}");
    let written = RangeRequest { key: b"written".to_vec(), ..Default::default() };
    let found: RangeResponse = unary(&server.channel(), "/etcdserverpb.KV/Range", written).await.expect("an answer");
    assert_eq!(found.count, 0);
    others_are_served(&server.channel()).await;
}

#[tokio::test]
async fn a_transaction_that_writes_and_reads_too_much_is_refused_and_leaves_nothing() {
    let mut server = filled().await;
    let reads = |count| (0..count).map(|_| op(TxnOp::RequestRange(all()))).chain([write()]).collect();
    let request = TxnRequest { success: reads(40), ..Default::default() };
    check_refused(&server, request, Code::ResourceExhausted, "the answer of a request that writes").await;
    // Less of it comes as a whole.
    let reply = txn(&server, TxnRequest { success: reads(3), ..Default::default() }).await.expect("an answer");
    let found = reply.responses.iter().filter_map(|op| match &op.response {
        Some(TxnReply::ResponseRange(range)) => Some(range.kvs.iter().map(|kv| kv.value.len()).sum::<usize>()),
        _ => None,
    });
    assert_eq!(found.collect::<Vec<_>>(), [KEYS * VALUE + 1; 3]);
    server.kill();
    server.start_again().await;
}

#[tokio::test]
async fn conditions_may_look_at_any_amount() {
    let server = filled().await;
    let compare = Compare {
        result: 3,
        target: 3,
        key: vec![0],
        target_union: Some(TargetUnion::Value(b"another".to_vec())),
        range_end: vec![0],
    };
    let request = TxnRequest { compare: vec![compare; 20], success: vec![write()], ..Default::default() };
    assert!(txn(&server, request).await.expect("etcd has no limit").succeeded);
}

#[tokio::test]
async fn all_operations_of_nested_transactions_are_counted() {
    let server = Server::start(&[]).await;
    let nested = |lists: usize| {
        let gets = (0..100).map(|_| op(TxnOp::RequestRange(RangeRequest { key: b"a".to_vec(), ..Default::default() })));
        let within = TxnRequest { success: gets.collect(), ..Default::default() };
        let success = (0..lists).map(|_| op(TxnOp::RequestTxn(within.clone()))).chain([write()]).collect();
        TxnRequest { success, ..Default::default() }
    };
    check_refused(&server, nested(11), Code::InvalidArgument, "too many operations in txn request").await;
    txn(&server, nested(10)).await.expect("they are not too many");
}
