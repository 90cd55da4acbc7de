//! The server as operators and their tools meet it: log lines, addresses, large headers.

mod accidents;
mod compression;
mod full_store;
mod open_files;

use std::os::unix::fs::PermissionsExt;

use bytes::Bytes;
use etcd_client::{AlarmAction, AlarmType, Client, DeleteOptions};
use kit::support::client::{Raw, raw};
use kit::support::server::Server;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

async fn connect(url: &str) -> Client {
    Client::connect([url], None).await.expect("a server")
}

#[tokio::test]
async fn a_full_store_logs_its_use_its_limit_and_its_recovery() {
    let server = Server::start(&["--quota-backend-bytes=4000000"]).await;
    let mut client = connect(&server.url()).await;
    assert_eq!(client.status().await.unwrap().db_size_quota(), 4_000_000);
    // The first alarm may clear itself at once, when a flush corrects the estimated size.
    for key in 0.. {
        let refused = client.put(format!("/{key}"), kit::Rng::new(key).bytes(50_000), None).await.is_err();
        if refused && server.log().contains("alarm NOSPACE raised") {
            break;
        }
        assert!(key < 100_000, "{}", server.log());
    }
    let line = server.await_line("alarm NOSPACE raised").await;
    assert!(
        line.contains("limit_bytes=4000000 limit=quota") && server.logged("used_bytes") > Some(2_000_000),
        "{line}"
    );
    let deleted = client.delete("/", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    let revision = deleted.header().unwrap().revision();
    client.compact(revision, None).await.unwrap();
    server.await_line(&format!("compacted revision={revision}")).await;
    server.await_line("alarm NOSPACE cleared").await;
}

#[tokio::test]
async fn status_and_alarms_name_the_volume_if_it_allows_less_than_the_quota() {
    let mut server = Server::start(&["--quota-backend-bytes=0x4000000000000000"]).await;
    let mut client = connect(&server.url()).await;
    assert!((1..1 << 62).contains(&client.status().await.unwrap().db_size_quota()));
    for action in [AlarmAction::Activate, AlarmAction::Deactivate, AlarmAction::Activate] {
        client.alarm(action, AlarmType::Nospace, None).await.unwrap();
    }
    server.await_line("alarm NOSPACE cleared").await;
    server.kill();
    server.start_again().await;
    assert!(server.await_line("alarm NOSPACE raised").await.contains("limit=volume"));
}

#[tokio::test]
async fn slow_requests_are_logged_without_their_content() {
    let server = Server::start(&["--warning-apply-duration=1ns"]).await;
    connect(&server.url()).await.put("/app/jobs/secret key", "secret value", None).await.unwrap();
    let line = server.await_line("KV/Put").await;
    assert!(line.contains("request took too long") && line.contains("from=127.0.0.1:"), "{line}");
    assert!(line.contains("prefix=/app/jobs/ "), "{line}");
    assert!(!server.log().contains("secret"), "{}", server.log());
}

#[tokio::test]
async fn a_request_that_is_too_large_leaves_a_line() {
    // The larger one is refused before it is received.
    for bytes in [2000, 1 << 20] {
        let server = Server::start(&["--max-request-bytes=1024"]).await;
        connect(&server.url()).await.put("a", vec![0; bytes], None).await.unwrap_err();
        let line = server.await_line("larger than --max-request-bytes").await;
        let logged: usize = line.split_once("bytes=").unwrap().1.split(' ').next().unwrap().parse().unwrap();
        assert!((bytes..bytes + 100).contains(&logged), "{line}");
    }
}

#[tokio::test]
async fn a_failed_start_is_a_fatal_line_in_json() {
    for flag in ["--initial-cluster-state=existing", "--cert-file=/nowhere"] {
        let mut server = Server::prepare(&["--log-format=json", flag]);
        server.spawn();
        assert!(!server.wait().await.success());
        let log = server.log();
        let lines =
            Vec::from_iter(log.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).expect(line)));
        assert_eq!(lines.last().unwrap()["level"], "fatal", "{log}");
    }
}

#[tokio::test]
async fn reaching_the_connection_limit_is_logged() {
    let mut server = Server::prepare(&[]);
    server.limit(Some("ulimit -n 166".to_owned()));
    server.start_again().await;
    let mut open = Vec::new();
    for _ in 0..17 {
        open.push(TcpStream::connect(server.url().trim_start_matches("http://")).await.unwrap());
    }
    server.await_line("places=16").await;
}

#[tokio::test]
async fn only_a_directory_or_socket_that_is_open_to_others_is_warned_of() {
    for (mode, umask, warned) in [(0o755, "007", false), (0o777, "000", true)] {
        let mut server = Server::prepare(&[]);
        std::fs::create_dir(server.data()).unwrap();
        std::fs::set_permissions(server.data(), PermissionsExt::from_mode(mode)).unwrap();
        server.listen_too(format!("unix://{}/socket", server.scratch().display()));
        server.limit(Some(format!("umask {umask}")));
        server.start_again().await;
        server.terminate();
        server.wait().await;
        let log = server.log();
        assert_eq!(
            ["may write to the data directory", "may open this socket"].map(|part| log.contains(part)),
            [warned; 2],
            "{log}"
        );
    }
}

#[tokio::test]
async fn localhost_is_served_on_both_families_and_advertised_with_its_real_port() {
    let directory = tempfile::tempdir().unwrap();
    let mut server =
        crate::configured::Running::start(directory.path(), &["--listen-client-urls=http://localhost:0"], &[]);
    let url = server.url().await;
    let has_ipv6 = TcpListener::bind("[::1]:0").await.is_ok();
    for host in ["127.0.0.1"].into_iter().chain(has_ipv6.then_some("[::1]")) {
        let list = connect(&url.replace("127.0.0.1", host)).await.member_list().await.unwrap();
        assert_eq!(list.members()[0].client_urls(), [url.replace("127.0.0.1", "localhost")]);
    }
}

#[tokio::test]
async fn the_health_list_names_the_whole_server() {
    let server = Server::start(&[]).await;
    let list = raw(&server.channel(), "/grpc.health.v1.Health/List", vec![Bytes::new()]).await.unwrap();
    // One entry: the empty name, SERVING.
    assert_eq!(list.as_deref(), Some(&[0x0a, 4, 0x12, 2, 8, 1][..]));
}

#[tokio::test]
async fn headers_of_a_megabyte_are_accepted() {
    let server = Server::start(&[]).await;
    for (bytes, accepted) in [(1_000_000, true), (1_100_000, false)] {
        let mut request = tonic::Request::new(Bytes::new());
        request.metadata_mut().insert("baggage", "a".repeat(bytes).parse().unwrap());
        let mut grpc = tonic::client::Grpc::new(server.channel());
        grpc.ready().await.unwrap();
        let reply = grpc.unary(request, "/grpc.health.v1.Health/Check".parse().unwrap(), Raw).await;
        assert_eq!(reply.is_ok(), accepted, "{reply:?}");
    }
    let mut stream = TcpStream::connect(server.url().trim_start_matches("http://")).await.unwrap();
    let headers = format!("baggage: {}\r\n", "a".repeat(5000)).repeat(200);
    stream.write_all(format!("GET /livez HTTP/1.0\r\n{headers}\r\n").as_bytes()).await.unwrap();
    let mut reply = String::new();
    stream.read_to_string(&mut reply).await.unwrap();
    assert!(reply.starts_with("HTTP/1.0 200"), "{reply}");
}

#[tokio::test]
async fn an_unspecified_address_is_listed_as_the_client_has_dialled_it() {
    let directory = tempfile::tempdir().unwrap();
    let flags = ["--listen-client-urls=http://127.0.0.1:0", "--advertise-client-urls=http://0.0.0.0:0"];
    let mut server = crate::configured::Running::start(directory.path(), &flags, &[]);

    let head = "POST /v3/cluster/member/list HTTP/1.0\r\nhost: published.example:32768";
    let (_, list) = kit::support::page::ask_with(&server.url().await, head, "{}").await;
    assert!(list.contains(r#""clientURLs":["http://published.example:32768"]"#), "{list}");
}

#[tokio::test]
async fn a_start_compacts_nothing_before_watches_can_return() {
    let mut server = Server::start(&["--auto-compaction-mode=revision", "--auto-compaction-retention=1"]).await;
    let mut client = connect(&server.url()).await;
    for _ in 0..5 {
        client.put("a", "", None).await.unwrap();
    }
    for _ in 0..2 {
        server.terminate();
        server.wait().await;
        server.start_again().await;
    }
    server.await_line("ready to serve client requests").await;

    let from_the_first = etcd_client::WatchOptions::new().with_start_revision(2);
    let mut watch = connect(&server.url()).await.watch("a", Some(from_the_first)).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().created());
    assert_eq!(watch.message().await.unwrap().unwrap().compact_revision(), 0);
}
