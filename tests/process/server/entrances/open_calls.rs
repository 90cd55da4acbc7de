//! The open calls, long heads and unread bodies of connections with a login cost a bounded amount of memory.

use etcd_client::{Client, Error};
use kit::support::server::Server;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::sockets::*;
use super::{capped, others_are_served};

pub(super) const SETTINGS: u8 = 4;
const CONTINUATION: u8 = 9;
const ACK: u8 = 1;

/// A server whose budgets have their smallest sizes.
pub(super) async fn with_little_memory() -> Server {
    let mut server = Server::prepare(&[]);
    server.limit(Some("ulimit -d 393216".to_owned()));
    server.start_again().await;
    server
}

/// An HTTP/2 connection whose first call was answered. Without users that counts as a login.
pub(super) async fn logged_in(server: &Server) -> TcpStream {
    let check = [greeting(), call(1, "/grpc.health.v1.Health/Check"), frame(DATA, END_STREAM, 1, &[0; 5])];
    let mut stream = open(server, &check.concat()).await;
    while !matches!(next_frame(&mut stream).await, (HEADERS, flags, _) if flags & END_STREAM != 0) {}
    stream
}

/// Opens many connections that each send `input`. The server may close any of them.
async fn check_survives(input: &[u8], connections: usize, connect: impl AsyncFn(&Server) -> TcpStream) {
    let server = with_little_memory().await;
    let mut streams = Vec::new();
    for _ in 0..connections {
        let mut stream = connect(&server).await;
        drop(stream.write_all(input).await);
        streams.push(stream);
    }
    others_are_served(&server.channel()).await;
    server.await_line("there is no memory for its headers").await;
}

#[tokio::test]
async fn unfinished_heads_after_a_login_count_against_the_memory() {
    // A header `x` that announces a value of 1,048,703 bytes.
    let first = frame(HEADERS, 0, 3, &[0x83, 0x86, 0x84, 0, 1, b'x', 0x7f, 0x80, 0x80, 0x40]);
    let head = [first, frame(CONTINUATION, 0, 3, &[b'a'; 16_384]).repeat(60)].concat();
    check_survives(&head, 400, logged_in).await;
}

#[tokio::test]
async fn long_heads_of_the_gateway_count_against_the_memory() {
    let range = r#"{"key":"YQ=="}"#;
    let begin = format!("POST /v3/kv/range HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\n", range.len());
    let answered_then_unfinished = format!("{begin}\r\n{range}{begin}x: {}", "a".repeat(1_000_000));
    check_survives(answered_then_unfinished.as_bytes(), 400, async |server| open(server, b"").await).await;
}

#[tokio::test]
async fn requests_behind_unread_replies_count_against_the_memory() {
    // Accepts the server's windows, and grants a window of 0: no reply leaves the server.
    let mut input = [frame(SETTINGS, ACK, 0, &[]), frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0])].concat();
    for number in (3..17).step_by(2) {
        input.extend(call(number, "/etcdserverpb.Lease/LeaseKeepAlive"));
        input.extend(frame(DATA, 0, number, &[0, 0, 0, 0, 2, 8, 1].repeat(2300)).repeat(60));
    }
    check_survives(&input, 20, logged_in).await;
}

#[tokio::test]
async fn a_call_counts_until_its_reply_has_left() {
    let server = with_little_memory().await;
    // With a window of 1 the library takes each whole reply, and sends one byte of it.
    let mut stream = logged_in(&server).await;
    stream.write_all(&frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 1])).await.unwrap();
    let mut numbers = (3..).step_by(2);
    for _ in 0..100 {
        let check = |number| [call(number, "/grpc.health.v1.Health/Check"), frame(DATA, END_STREAM, number, &[0; 5])];
        stream.write_all(&numbers.by_ref().take(100).flat_map(check).flatten().collect::<Vec<u8>>()).await.unwrap();
        let mut begun = 0;
        while begun < 100 {
            match next_frame(&mut stream).await {
                (DATA, ..) => begun += 1,
                (HEADERS, flags, _) if flags & END_STREAM != 0 => {
                    server.await_line("too many open calls").await;
                    return;
                }
                _ => {}
            }
        }
    }
    panic!("10,000 calls are open");
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn a_watch_too_many_is_refused_and_the_others_go_on() {
        let server = with_little_memory().await;
        let mut client = Client::connect([server.url()], None).await.unwrap();
        let served = async {
            let mut watches = Vec::new();
            let refusal = loop {
                match client.watch("other", None).await {
                    Ok(watch) => watches.push(watch),
                    Err(Error::GRpcStatus(refusal)) => break refusal,
                    Err(error) => panic!("{error}"),
                }
                assert!(watches.last_mut().unwrap().message().await.unwrap().unwrap().created());
            };
            assert_eq!(refusal.code(), tonic::Code::ResourceExhausted);
            assert!(refusal.message().contains("too many open calls"), "{refusal}");
            assert!(watches.len() > 2500, "{} watches", watches.len());
            let mut second = Client::connect([server.url()], None).await.unwrap();
            for _ in 0..200 {
                watches.push(second.watch("other", None).await.unwrap());
                assert!(watches.last_mut().unwrap().message().await.unwrap().unwrap().created());
            }
            let puts = (0..100).map(|_| {
                let mut client = client.clone();
                async move { client.put("own", "", None).await.expect("the full connection can write") }
            });
            tokio::task::JoinSet::from_iter(puts).join_all().await;
            let lease = client.lease_grant(60, None).await.unwrap().id();
            client.lease_keep_alive(lease).await.expect("the full connection can renew");
            others_are_served(&server.channel()).await;
            for watch in &mut watches {
                assert_eq!(watch.message().await.unwrap().unwrap().events().len(), 1);
            }
            drop(watches);
            // The server learns of the ended streams a little later.
            while client.watch("other", None).await.is_err() {}
        };
        timeout(TIMEOUT, served).await.expect("no call hangs");
    }

    #[tokio::test]
    async fn one_connection_carries_10_000_watch_streams() {
        let server = capped().await;
        let client = Client::connect([server.url()], None).await.unwrap();
        let served = async {
            let opening = (0..100).map(|_| {
                let mut client = client.watch_client();
                async move {
                    let mut watches = Vec::new();
                    for _ in 0..100 {
                        watches.push(client.watch("other", None).await.unwrap());
                        assert!(watches.last_mut().unwrap().message().await.unwrap().unwrap().created());
                    }
                    watches
                }
            });
            let mut watches = tokio::task::JoinSet::from_iter(opening).join_all().await;

            others_are_served(&server.channel()).await;
            for watch in watches.iter_mut().flatten() {
                assert_eq!(watch.message().await.unwrap().unwrap().events().len(), 1);
            }
        };
        timeout(2 * TIMEOUT, served).await.expect("no call hangs");
    }
}
