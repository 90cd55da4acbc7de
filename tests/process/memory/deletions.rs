//! A server with little memory is asked to delete more keys than it can hold.

use etcd_client::{Client, DeleteOptions, Error, GetOptions, Txn, TxnOp};
use kit::size;
use kit::support::server::Server;

fn key(number: usize, bytes: usize) -> Vec<u8> {
    let mut key = format!("/sessions/{number:010}").into_bytes();
    key.resize(bytes, b'.');
    key
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mass_deletion_is_refused_with_a_number_of_keys_that_can_be_deleted_and_replayed() {
    let (keys, key_bytes, memory_mib) = size((40_000, 2000, 384), (1_000_000, 24, 512), (5_000_000, 24, 1024));
    let mut server = Server::prepare(&["--max-txn-ops=10000"]);
    server.limit(Some(format!("ulimit -d {}", memory_mib * 1024)));
    server.start_again().await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    for first in (0..keys).step_by(500) {
        let puts: Vec<_> = (first..first + 500).map(|number| TxnOp::put(key(number, key_bytes), "x", None)).collect();
        client.txn(Txn::new().and_then(puts)).await.unwrap();
    }

    let refusal = client.delete("/sessions/", Some(DeleteOptions::new().with_prefix())).await.unwrap_err();
    let Error::GRpcStatus(status) = refusal else { panic!("{refusal}") };
    assert_eq!(status.code(), tonic::Code::ResourceExhausted);
    let fit: usize = status.message().split(' ').find_map(|word| word.parse().ok()).expect("a number of keys");

    let fitting = DeleteOptions::new().with_range(key(fit, key_bytes));
    assert_eq!(client.delete("/sessions/", Some(fitting)).await.unwrap().deleted(), fit as i64);
    server.kill();
    server.start_again().await;

    let mut client = Client::connect([server.url()], None).await.unwrap();
    let left = client.get("/sessions/", Some(GetOptions::new().with_prefix().with_count_only())).await.unwrap();
    assert_eq!(left.count(), (keys - fit) as i64);
}
