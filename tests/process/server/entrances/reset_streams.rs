//! The streams that the server remembers after a reset cost a bounded amount of memory.

use etcd_client::Client;
use kit::size;
use kit::support::server::Server;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::open_calls::{SETTINGS, logged_in, with_little_memory};
use super::others_are_served;
use super::sockets::*;

const RST_STREAM: u8 = 3;
const WINDOW_UPDATE: u8 = 8;
const CANCEL: [u8; 4] = [0, 0, 0, 8];
const BATCH: usize = 250;
/// The smallest budget holds a little fewer reset streams than so many connections with so many batches.
const CONNECTIONS: usize = 24;
const BATCHES: usize = 20;

/// How a stream ends.
#[derive(Clone, Copy, PartialEq)]
enum Ending {
    /// The server answers, and sends RST_STREAM.
    Refused,
    /// The server answers, but the client cancels before it has taken the answer. So the server sends no RST_STREAM.
    AnsweredAndCancelled,
    /// The server refuses a CONNECT.
    RefusedTunnel,
    /// The server resets a watch for a protocol error: a window that is too large.
    Broken,
    /// The same error in a whole request, whose answer waits for its window.
    BrokenAfterItsEnd,
    /// The client cancels a watch.
    Cancelled,
}

/// Opens and ends streams on a new connection. `None` if the server closes it.
async fn connection_after(server: &Server, ending: Ending, batches: usize) -> Option<TcpStream> {
    let mut stream = BufReader::new(logged_in(server).await);
    stream.get_ref().set_nodelay(true).unwrap();
    let window_of_one_byte = frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 1]);
    stream.write_all(&window_of_one_byte).await.ok()?;

    let (request, awaited): (fn(u32) -> Vec<u8>, _) = match ending {
        Ending::Refused => (|id| call(id, "/no.such/Method"), RST_STREAM),
        Ending::AnsweredAndCancelled => (|id| frame(HEADERS, END_HEADERS, id, b"\x82\x86\x04\x08/version"), DATA),
        Ending::RefusedTunnel => (|id| frame(HEADERS, END_HEADERS, id, b"\x02\x07CONNECT\x01\x03a:1"), HEADERS),
        Ending::BrokenAfterItsEnd => {
            (|id| frame(HEADERS, END_HEADERS | END_STREAM, id, b"\x82\x86\x04\x08/version"), DATA)
        }
        Ending::Cancelled | Ending::Broken => (|id| call(id, "/etcdserverpb.Watch/Watch"), HEADERS),
    };
    let ids: Vec<u32> = (3..).step_by(2).take(batches * BATCH).collect();
    for batch in ids.chunks(BATCH) {
        stream.write_all(&Vec::from_iter(batch.iter().map(|id| request(*id))).concat()).await.ok()?;
        for _ in batch {
            while frame_or_end(&mut stream).await?.0 != awaited {}
        }

        let error = |id| frame(WINDOW_UPDATE, 0, id, &u32::MAX.to_be_bytes());
        let cancel = |id| frame(RST_STREAM, 0, id, &CANCEL);
        let ends = batch.iter().flat_map(|&id| match ending {
            Ending::Refused => Vec::new(),
            Ending::Broken => error(id),
            // The answer has emptied the window, so one update still fits.
            Ending::BrokenAfterItsEnd => error(id).repeat(2),
            Ending::AnsweredAndCancelled | Ending::RefusedTunnel | Ending::Cancelled => cancel(id),
        });
        stream.write_all(&Vec::from_iter(ends)).await.ok()?;
    }
    Some(stream.into_inner())
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn reset_streams_count_against_the_memory() {
        let server = with_little_memory().await;
        let mut client = Client::connect([server.url()], None).await.unwrap();
        let mut watch = client.watch("other", None).await.unwrap();
        assert!(watch.message().await.unwrap().unwrap().created());

        // At the size small, neither ending fills the budget alone. At the size long, they exceed the server's memory.
        let mut connections = Vec::new();
        for ending in [Ending::Refused, Ending::AnsweredAndCancelled].repeat(size(CONNECTIONS / 2, 80, 200)) {
            connections.push(connection_after(&server, ending, BATCHES).await);
        }
        server.await_line("or for its reset streams").await;

        others_are_served(&server.channel()).await;
        assert_eq!(watch.message().await.unwrap().unwrap().events().len(), 1);
    }

    async fn check_charged(ending: Ending, connections: usize, batches: usize) {
        let server = with_little_memory().await;
        let mut open = Vec::new();
        for _ in 0..connections {
            open.push(connection_after(&server, ending, batches).await);
        }
        server.await_line("or for its reset streams").await;
    }

    #[tokio::test]
    async fn refused_tunnels_count_against_the_memory() {
        check_charged(Ending::RefusedTunnel, CONNECTIONS, BATCHES).await;
    }

    #[tokio::test]
    async fn protocol_errors_count_against_the_memory() {
        check_charged(Ending::Broken, 130, 4).await;
    }

    #[tokio::test]
    async fn protocol_errors_after_the_end_of_a_request_count_against_the_memory() {
        check_charged(Ending::BrokenAfterItsEnd, 130, 4).await;
    }

    #[tokio::test]
    async fn neither_the_refusals_of_one_client_nor_cancelled_watches_close_a_connection() {
        let server = with_little_memory().await;
        let mut connections = vec![connection_after(&server, Ending::Refused, CONNECTIONS * BATCHES).await];
        for _ in 0..CONNECTIONS {
            connections.push(connection_after(&server, Ending::Cancelled, BATCHES).await);
        }

        assert!(connections.iter().all(Option::is_some));
        assert!(!server.log().contains("a connection is closed"), "{}", server.log());
    }
}
