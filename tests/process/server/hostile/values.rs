//! Values that are costly to show, through the web UI and the commands.

use kit::support::page::{Metrics, ask_with};
use kit::support::server::{Server, free_port};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;

use super::{others_are_served, put};

const HEAD: &str =
    "POST /api HTTP/1.0\r\nhost: localhost\r\norigin: http://localhost\r\ncontent-type: application/json";
/// Both are about the key `/x`.
const VALUE: &str = r#"{"value":{"key":"L3g=","revision":0,"reveal":false}}"#;
const VERSIONS: &str = r#"{"versions":{"key":"L3g=","upto":0,"reveal":false}}"#;

/// A server with a limit of memory, and the URL of its page.
async fn capped(mib: u64) -> (Server, String) {
    let page = format!("http://127.0.0.1:{}", free_port());
    let mut server = Server::prepare(&["--listen-ui-urls", &page, "--max-request-bytes=16MiB"]);
    server.limit(Some(format!("ulimit -d {}", mib * 1024)));
    server.start_again().await;
    (server, page)
}

#[tokio::test]
async fn many_calls_at_once_get_a_bounded_answer_for_any_value() {
    let (server, page) = capped(1024).await;
    let long_paths = |number: u8| {
        let fields: Vec<_> = (0..20_000).map(|nth| format!(r#""{nth}":{number}"#)).collect();
        format!(r#"{{"{}":{{{}}}}}"#, "k".repeat(60_000), fields.join(",")).into_bytes()
    };
    // A Pod with 524,288 empty containers.
    let pod = [&b"k8s\0\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x84\x80\x40\x12\x80\x80\x40"[..], &b"\x12\0".repeat(1 << 19)];
    for (values, call, expected) in [
        (vec![long_paths(0), long_paths(1)], VERSIONS, " more fields)"),
        (vec![pod.concat()], VALUE, "(1048599 bytes, sha256 "),
        (vec![vec![b'\n'; 15_000_000]], VERSIONS, "(15000000 bytes, sha256 "),
    ] {
        for value in values {
            put(&server.channel(), "/x", value).await.unwrap();
        }
        let mut calls = JoinSet::new();
        for page in vec![page.clone(); kit::size(2, 30, 300)] {
            calls.spawn(async move { ask_with(&page, HEAD, call).await });
        }
        for (status, answer) in calls.join_all().await {
            assert!(status == 200 && answer.contains(expected) && answer.len() < 8 << 20, "{status} {answer:.200}");
        }
        assert!(server.run("history /x --limit 1").unwrap().contains(" bytes, sha256 "));
    }
}

#[tokio::test]
async fn answers_that_nobody_reads_are_charged_until_the_page_refuses() {
    let (server, page) = capped(600).await;
    // Each byte becomes five in the answer, which then exceeds the buffers of a socket.
    put(&server.channel(), "/x", vec![1; 1_200_000]).await.unwrap();
    let request = format!("{HEAD}\r\ncontent-length: {}\r\n\r\n{VALUE}", VALUE.len());
    let held = r#"sternpost_request_memory_bytes{kind="requests"}"#;

    // An unread answer breaks off after 30 s, and a slow machine makes too few in that time to fill the budget.
    // So unfinished calls take most of it first.
    let unfinished = format!("{HEAD}\r\ncontent-length: 250001\r\n\r\n{}", " ".repeat(250_000));
    let mut callers = Vec::new();
    for _ in 0..130 {
        let mut stream = TcpStream::connect(&page["http://".len()..]).await.unwrap();
        stream.write_all(unfinished.as_bytes()).await.unwrap();
        callers.push(stream);
    }
    let of_calls = 130.0 * (2.0 * 250_000.0 + 16_384.0);
    Metrics::reach(&server.url(), held, of_calls).await;

    let mut idle = Vec::new();
    loop {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(4096).unwrap();
        let mut stream = BufReader::new(socket.connect(page["http://".len()..].parse().unwrap()).await.unwrap());
        stream.write_all(request.as_bytes()).await.unwrap();
        if stream.fill_buf().await.unwrap().starts_with(b"HTTP/1.0 429") {
            break;
        }
        idle.push(stream);
        assert!(idle.len() < 40, "{} answers of 6 MB wait", idle.len());
    }
    assert!(Metrics::of(&server.url()).await.value(held) > of_calls + 6e6);
    others_are_served(&server.channel()).await;
    drop((idle, callers));
    Metrics::reach(&server.url(), held, 0.0).await;
    let (status, answer) = ask_with(&page, HEAD, VALUE).await;
    assert!(status == 200 && answer.len() > 6_000_000, "{status} {answer:.200}");
}
