//! Replies that nobody reads cost a bounded amount of memory, and a client that reads gets all of its own.

use kit::support::client::unary;
use kit::support::server::Server;
use kit::wire::*;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::capped;
use super::sockets::{DATA, END_STREAM, TIMEOUT, call, frame, greeting, open};

#[tokio::test]
async fn many_unread_replies_of_one_connection_leave_room_for_others() {
    const CALLS: u32 = 8000;
    let server = capped().await;
    let channel = server.channel();
    let put = PutRequest { key: "a".into(), value: vec![7; 180_000], ..Default::default() };
    let _: PutResponse = unary(&channel, "/etcdserverpb.KV/Put", put).await.unwrap();
    let range =
        |number| [call(number, "/etcdserverpb.KV/Range"), frame(DATA, END_STREAM, number, b"\0\0\0\0\x03\n\x01a")];
    let calls = (0..CALLS).flat_map(|number| range(2 * number + 1)).flatten();
    let mut stream = open(&server, &greeting().into_iter().chain(calls).collect::<Vec<u8>>()).await;
    // No window is granted, so the replies stay in the server until it closes the connection.
    drop(timeout(TIMEOUT, stream.read_to_end(&mut Vec::new())).await.expect("the connection is closed"));
    let range = RangeRequest { key: "a".into(), ..Default::default() };
    let reply: RangeResponse = unary(&channel, "/etcdserverpb.KV/Range", range).await.unwrap();
    assert_eq!(reply.kvs[0].value.len(), 180_000);
}

#[tokio::test]
async fn a_reader_gets_every_event_of_more_watches_than_the_budgets_hold() {
    const WATCHES: usize = 2000;
    const VALUE_BYTES: usize = 40_000;
    let mut server = Server::prepare(&[]);
    server.limit(Some("ulimit -d 393216".to_owned()));
    server.start_again().await;
    let mut client = etcd_client::Client::connect([server.url()], None).await.unwrap();
    let served = async {
        let mut readers = tokio::task::JoinSet::new();
        for _ in 0..WATCHES {
            let mut watch = client.watch("a", None).await.unwrap();
            assert!(watch.message().await.unwrap().unwrap().created());
            readers
                .spawn(async move { watch.message().await.unwrap().unwrap().events()[0].kv().unwrap().value().len() });
        }
        client.put("a", vec![7; VALUE_BYTES], None).await.unwrap();
        readers.join_all().await
    };
    assert_eq!(timeout(TIMEOUT, served).await.expect("no call hangs"), [VALUE_BYTES; WATCHES]);
}
