//! A burst of tiny messages on one stream is limited by flow control, and never costs the connection.

use kit::support::server::Server;
use tokio::io::AsyncWriteExt;

use super::sockets::*;

const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

/// Far more frames than the HTTP/2 library buffers, and fewer bytes than a stream's window.
const REQUESTS: usize = 50_000;

/// Sends `request` many times, each in its own frame, while no reply can leave. Then sends `last`, and expects so many `answers`.
async fn check_burst(path: &str, request: &[u8], last: &[u8], answers: usize) {
    let server = Server::start(&[]).await;
    let no_window = frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]);
    let mut stream = open(&server, &[greeting(), no_window].concat()).await;
    while next_frame(&mut stream).await.0 != WINDOW_UPDATE {}

    let data =
        |message: &[u8]| frame(DATA, 0, 1, &[&[0, 0, 0, 0, u8::try_from(message.len()).unwrap()], message].concat());
    let accept_settings = frame(SETTINGS, 1, 0, &[]);
    let burst =
        [accept_settings, call(1, path), data(request).repeat(REQUESTS), data(last), frame(PING, 0, 0, &[0; 8])];
    stream.write_all(&burst.concat()).await.unwrap();

    let mut replies = Vec::new();
    let mut answered = 0;
    while answered < answers {
        match next_frame(&mut stream).await {
            (PING, ..) => {
                let windows = [0, 1].map(|number| frame(WINDOW_UPDATE, 0, number, &(1_u32 << 30).to_be_bytes()));
                stream.write_all(&windows.concat()).await.unwrap();
            }
            (DATA, _, payload) => replies.extend(payload),
            (GOAWAY, _, payload) => panic!("{}", String::from_utf8_lossy(&payload)),
            (HEADERS, flags, _) => assert_eq!(flags & END_STREAM, 0, "the call has ended"),
            _ => {}
        }

        while let Some(length) = replies.get(4).map(|length| 5 + usize::from(*length)).filter(|n| *n <= replies.len()) {
            replies.drain(..length);
            answered += 1;
        }
    }
}

#[tokio::test]
async fn every_renewal_of_a_burst_is_answered() {
    check_burst("/etcdserverpb.Lease/LeaseKeepAlive", &[8, 1], &[8, 1], REQUESTS + 1).await;
}

#[tokio::test]
async fn a_watch_is_created_behind_a_burst_of_cancellations() {
    let cancel_unknown = [0x12, 2, 8, 9];
    let create = [0x0a, 3, 0x0a, 1, b'a'];
    check_burst("/etcdserverpb.Watch/Watch", &cancel_unknown, &create, 1).await;
}
