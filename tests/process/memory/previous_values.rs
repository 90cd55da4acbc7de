//! Values that take little space on the disk are deleted under watches that ask for them.

use etcd_client::{Client, DeleteOptions, WatchOptions};
use kit::support::bulk::MIB;
use kit::support::server::Server;

const KEYS: usize = 100;
const VALUE_BYTES: usize = 1_000_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_of_deleted_values_holds_only_a_few_of_them() {
    let server = Server::start(&["--recent-bytes=8388608"]).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    let lease = client.lease_grant(600, None).await.unwrap().id();
    let mut revision = 0;
    for (prefix, lease) in [("deleted", 0), ("leased", lease)] {
        for number in 0..KEYS {
            let options = etcd_client::PutOptions::new().with_lease(lease);
            let put = client.put(format!("{prefix}/{number}"), vec![7; VALUE_BYTES], Some(options));
            revision = put.await.unwrap().header().unwrap().revision();
        }
    }
    let options = || WatchOptions::new().with_all_keys().with_prev_key().with_start_revision(revision + 1);
    let mut streams = Vec::new();
    for options in [options(), options().with_fragment()] {
        // A stream that is not read would block the other one on the same connection.
        let own = Client::connect([server.url()], None).await.unwrap();
        let mut watches = own.watch_client().max_decoding_message_size(usize::MAX);
        streams.push(watches.watch("", Some(options)).await.unwrap());
    }
    server.forget_peak();
    let before = server.resident_bytes();

    client.delete("deleted/", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    client.lease_revoke(lease).await.unwrap();
    while let Some(mut stream) = streams.pop() {
        let mut values = 0;
        while values < 2 * KEYS {
            let message = stream.message().await.unwrap().unwrap();
            assert!(message.events().iter().all(|event| event.prev_kv().unwrap().value().len() == VALUE_BYTES));
            values += message.events().len();
        }
    }

    let grown = server.peak_bytes().saturating_sub(before);
    assert!(grown < 80 * MIB, "{} MiB", grown / MIB);
}
