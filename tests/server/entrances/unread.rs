//! Replies that nobody reads cost a bounded amount of memory.

use kit::support::client::unary;
use kit::wire::*;

use super::capped;
use super::sockets::{DATA, END_STREAM, HEADERS, call, frame, greeting, next_frame, open};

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
    // No window is granted, so only heads and refusals arrive.
    let mut begun = 0;
    while begun < CALLS {
        let (kind, flags, _) = next_frame(&mut stream).await;
        begun += u32::from(kind == HEADERS && flags & END_STREAM == 0);
    }
    let range = RangeRequest { key: "a".into(), ..Default::default() };
    let reply: RangeResponse = unary(&channel, "/etcdserverpb.KV/Range", range).await.unwrap();
    assert_eq!(reply.kvs[0].value.len(), 180_000);
}
