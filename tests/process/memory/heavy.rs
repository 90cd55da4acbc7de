//! Random transactions over everything, against a server that has a gigabyte.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use http::uri::PathAndQuery;
use kit::support::bulk::{MIB, load_keys, scan};
use kit::support::client::unary;
use kit::support::server::Server;
use kit::wire::*;
use kit::{Rng, Size, seed};
use rustix::process::{Resource, getrlimit, prlimit};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

const KEYS: usize = 50_000;
const VALUE: usize = 4000;
const CLIENTS: usize = 4;
const TRANSACTIONS: usize = 15;

fn key(number: usize) -> Vec<u8> {
    format!("/registry/things/{number:06}").into_bytes()
}

/// 200 MB.
async fn fill(channel: &Channel) {
    for first in (0..KEYS).step_by(125) {
        let put = |number| PutRequest { key: key(number), value: vec![b'v'; VALUE], ..Default::default() };
        let success =
            (first..first + 125).map(|number| RequestOp { request: Some(TxnOp::RequestPut(put(number))) }).collect();
        let txn = TxnRequest { success, ..Default::default() };
        unary::<_, TxnResponse>(channel, "/etcdserverpb.KV/Txn", txn).await.expect("there is room");
    }
}

fn all() -> (Vec<u8>, Vec<u8>) {
    (vec![0], vec![0])
}

fn compare(rng: &mut Rng) -> Compare {
    let (key, range_end) = all();
    // Nearly all of them hold, so that each key is looked at.
    let (target, union) = match rng.below(3) {
        0 => (0, TargetUnion::Version(0)),
        1 => (2, TargetUnion::ModRevision(0)),
        _ => (3, TargetUnion::Value(b"a".to_vec())),
    };
    Compare { result: 1, target, key, target_union: Some(union), range_end }
}

fn operation(rng: &mut Rng, number: usize) -> TxnOp {
    let (from, upto) = all();
    match rng.below(12) {
        0 => TxnOp::RequestPut(PutRequest {
            key: key(number),
            value: vec![b'w'; VALUE],
            prev_kv: true,
            ..Default::default()
        }),
        1 => TxnOp::RequestDeleteRange(DeleteRangeRequest {
            key: key(KEYS + 1000 * number),
            range_end: key(KEYS + 1000 * number + 999),
            prev_kv: true,
        }),
        _ => TxnOp::RequestRange(RangeRequest {
            key: from,
            range_end: upto,
            limit: [0, 0, 10, 20_000][rng.below(4)],
            sort_order: rng.below(3) as i32,
            sort_target: rng.below(5) as i32,
            keys_only: rng.below(3) == 0,
            count_only: rng.below(5) == 0,
            ..Default::default()
        }),
    }
}

fn transaction(rng: &mut Rng) -> TxnRequest {
    let count = [1, 3, 40, 127][rng.below(4)];
    let mut ops: Vec<TxnOp> = (0..count).map(|number| operation(rng, number)).collect();
    if rng.below(3) == 0 {
        // Reads alone.
        ops.retain(|op| matches!(op, TxnOp::RequestRange(_)));
    }
    let compare = (0..[0, 0, 1, 128][rng.below(4)]).map(|_| compare(rng)).collect();
    let success = ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect::<Vec<_>>();
    TxnRequest { compare, failure: success.clone(), success }
}

/// Sends a transaction as clients do that take answers of 4 MiB.
async fn send(channel: &Channel, txn: TxnRequest) -> Result<TxnResponse, Status> {
    let mut grpc = tonic::client::Grpc::new(channel.clone()).max_decoding_message_size(4 << 20);
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let codec = ProstCodec::<TxnRequest, TxnResponse>::default();
    Ok(grpc.unary(Request::new(txn), PathAndQuery::from_static("/etcdserverpb.KV/Txn"), codec).await?.into_inner())
}

async fn attack(server: Channel, seed: u64) -> (usize, usize) {
    let (mut rng, mut answered, mut refused) = (Rng::new(seed), 0, 0);
    for _ in 0..TRANSACTIONS {
        match send(&server, transaction(&mut rng)).await {
            Ok(_) => answered += 1,
            Err(status) => {
                let expected = [Code::ResourceExhausted, Code::InvalidArgument, Code::OutOfRange];
                assert!(expected.contains(&status.code()), "{status:?}");
                refused += 1;
            }
        }
    }
    (answered, refused)
}

/// Puts one key after the other until it is told to stop: the longest that one took.
async fn put_on(channel: Channel, stop: Arc<AtomicBool>) -> Duration {
    let mut longest = Duration::ZERO;
    while !stop.load(Ordering::Relaxed) {
        let (begun, put) = (Instant::now(), PutRequest { key: b"another client".to_vec(), ..Default::default() });
        unary::<_, PutResponse>(&channel, "/etcdserverpb.KV/Put", put).await.expect("others are served");
        longest = longest.max(begun.elapsed());
    }
    longest
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_transaction_ends_a_server_with_a_gigabyte() {
    if Size::chosen() == Size::Small {
        return kit::skip("it needs STERNPOST_TEST_SIZE=long");
    }

    let seed = seed();
    let mut server = Server::prepare(&[]);
    server.limit(Some("ulimit -d 1048576".to_owned()));
    server.start_again().await;
    fill(&server.channel()).await;
    let stop = Arc::new(AtomicBool::new(false));
    let other = tokio::spawn(put_on(server.channel(), Arc::clone(&stop)));
    let clients: Vec<_> =
        (0..CLIENTS).map(|n| tokio::spawn(attack(server.channel(), seed.wrapping_add(n as u64)))).collect();
    let (mut answered, mut refused) = (0, 0);
    for client in clients {
        let (some, others) = client.await.unwrap_or_else(|error| panic!("{error}\n{}", server.log()));
        (answered, refused) = (answered + some, refused + others);
    }
    stop.store(true, Ordering::Relaxed);
    let longest = other.await.expect("others are served");
    assert_eq!(server.exited(), None, "{}", server.log());
    let peak = server.peak_bytes() / MIB;
    server.kill();
    let start = server.start_again().await;
    println!(
        "{answered} answered, {refused} refused, {peak} MiB at most; a put took {longest:?} at most, the next start {start:?}"
    );
    assert!(answered > 0 && refused > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_do_not_fit_into_memory_are_listed_but_not_sorted() {
    if Size::chosen() == Size::Small {
        return kit::skip("it needs STERNPOST_TEST_SIZE=long");
    }

    const KEYS: u64 = 250_000;
    let mut server = Server::prepare(&["--recent-bytes", "8388608", "--cache-bytes", "8388608"]);
    server.limit(Some("ulimit -S -d 262144".to_owned()));
    server.start_again().await;
    // The server has taken its budget from the limit. Stacks and the allocator's untouched pages count against that
    // limit too, and take half of it. So the resident memory is checked, as a control group would.
    let lifted = getrlimit(Resource::Data);
    prlimit(Some(server.pid()), Resource::Data, lifted).expect("the process is ours");
    load_keys(&server, 0, KEYS).await;
    let (key, range_end) = all();
    let list = RangeRequest { key, range_end, keys_only: true, ..Default::default() };
    let begin = |list: &RangeRequest| {
        let (channel, list) = (server.channel(), list.clone());
        tokio::spawn(async move { unary::<_, RangeResponse>(&channel, "/etcdserverpb.KV/Range", list).await })
    };
    let descending = RangeRequest { sort_order: 2, ..list.clone() };
    for list in [&descending; 4].map(begin) {
        let refusal = list.await.expect("no panic").expect_err("it takes more than there is");
        assert_eq!(refusal.code(), Code::ResourceExhausted, "{refusal:?}");
    }
    for list in [&list; 4].map(begin) {
        let reply = list.await.expect("no panic").expect("only some of its keys are in memory at a time");
        assert_eq!((reply.count, reply.more, reply.kvs.len() as u64), (KEYS as i64, false, KEYS));
        assert!(reply.kvs.windows(2).all(|pair| pair[0].key < pair[1].key));
    }
    assert_eq!(scan(&server).await, KEYS);
    let peak = server.peak_bytes() / MIB;
    assert!(peak < 192, "{peak} MiB at most");
}
