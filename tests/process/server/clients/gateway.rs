//! The JSON gateway: calls, streams, websockets, tokens and origins.

use kit::support::page::{Metrics, ask_with};
use kit::support::server::Server;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::connected;
use super::users::guarded;

const KEY: &str = r#"{"key":"YQ=="}"#;

async fn post(server: &Server, path: &str, header: &str, body: &str) -> (u16, String) {
    ask_with(&server.url(), &format!("POST {path} HTTP/1.0\r\n{header}"), body).await
}

async fn read_until(stream: &mut TcpStream, end: &str) {
    let mut seen = Vec::new();
    while !seen.ends_with(end.as_bytes()) {
        seen.push(stream.read_u8().await.unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&seen))));
    }
}

#[tokio::test]
async fn a_long_list_arrives_whole_and_an_error_has_its_code() {
    let (server, mut client) = connected().await;
    for number in 0..30 {
        client.put(format!("a{number}"), vec![0; 90_000], None).await.unwrap();
    }
    let (status, list) = post(&server, "/v3beta/kv/range", "host: a", r#"{"key":"YQ==","range_end":"Yg=="}"#).await;
    assert_eq!((status, list.matches(&format!(r#""value":"{}"}}"#, "A".repeat(120_000))).count()), (200, 30));
    assert!(list.ends_with(r#"}],"count":"30"}"#));
    let refusal = r#"{"code":3,"message":"etcdserver: key is not provided"}"#;
    assert_eq!(post(&server, "/v3/kv/put", "host: a", "").await, (400, refusal.to_owned()));
}

#[tokio::test]
async fn a_watch_over_http_or_websocket_gets_events_and_ends_with_its_client() {
    let (server, mut client) = connected().await;
    let create = format!(r#"{{"create_request":{KEY}}}"#);
    for websocket in [false, true] {
        let mut stream = TcpStream::connect(server.url().trim_start_matches("http://")).await.unwrap();
        if websocket {
            let head = "GET /v3/watch HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
                        sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
            stream.write_all(head.as_bytes()).await.unwrap();
            read_until(&mut stream, "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=").await;
            stream.write_all(&[0x81, 0x80 | u8::try_from(create.len()).unwrap(), 0, 0, 0, 0]).await.unwrap();
        } else {
            let head = format!("POST /v3/watch HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\n\r\n", create.len());
            stream.write_all(head.as_bytes()).await.unwrap();
        }
        stream.write_all(create.as_bytes()).await.unwrap();
        read_until(&mut stream, r#""created":true}}"#).await;
        client.put("a", "b", None).await.unwrap();
        read_until(&mut stream, r#""value":"Yg=="}}]}}"#).await;
        drop(stream);
        Metrics::reach(&server.url(), "etcd_debugging_mvcc_watcher_total", 0.0).await;
    }
}

#[tokio::test]
async fn the_gateway_passes_the_gate() {
    let (server, ..) = guarded(&[]).await;
    assert_eq!(post(&server, "/v3/kv/put", "host: a", KEY).await.0, 400);
    assert_eq!(post(&server, "/v3/kv/put", "authorization: guess", KEY).await.0, 401);
    for (name, expected) in [("ann", 403), ("root", 200)] {
        let login = format!(r#"{{"name":"{name}","password":"hunter2"}}"#);
        let (_, answer) = post(&server, "/v3/auth/authenticate", "host: a", &login).await;
        let header = format!("authorization: {}", answer.rsplit('"').nth(1).unwrap());
        assert_eq!(post(&server, "/v3/kv/put", &header, KEY).await.0, expected);
    }
}

#[tokio::test]
async fn a_page_writes_only_from_a_listed_origin_to_a_listed_host() {
    let server = Server::start(&["--cors=https://good.example", "--host-whitelist=a,127.0.0.1"]).await;
    for (header, expected) in [
        ("host: a\r\norigin: https://bad.example", 403),
        ("host: a\r\norigin: null", 403),
        ("host: a\r\norigin: http://a", 403),
        ("host: b", 421),
        ("host: a:1\r\norigin: https://good.example", 200),
        ("host: 127.0.0.1:1\r\norigin: http://127.0.0.1:1", 200),
    ] {
        assert_eq!(post(&server, "/v3/kv/put", header, KEY).await.0, expected, "{header}");
    }
    assert!(post(&server, "/v3/kv/range", "host: a", KEY).await.1.contains(r#""version":"2""#));
    let without = Server::start(&["--enable-grpc-gateway=false"]).await;
    assert_eq!(post(&without, "/v3/kv/put", "host: a", KEY).await.0, 404);
}
