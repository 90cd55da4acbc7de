//! An empty first member whose peer URL a running etcd calls.

use kit::support::page::ask_with;
use kit::support::server::{Server, free_port};

use super::fleet::eventually;

/// The id that etcd gives an initial member with the default peer URL and token.
const INITIAL_MEMBER: &str = "8e9e05c52164694d";

/// The server, not started, and the URL at which it listens for peers.
fn first_member(flags: &[&str]) -> (Server, String) {
    let url = format!("http://127.0.0.1:{}", free_port());
    let mut server = Server::prepare(flags);
    server.give(&["--listen-peer-urls", &url, "--initial-advertise-peer-urls=http://localhost:2380"]);
    (server, url)
}

async fn call_as_etcd(url: &str, to: &str) {
    eventually(async || tokio::net::TcpStream::connect(url.trim_start_matches("http://")).await).await;
    let ids = format!("X-Etcd-Cluster-ID: cdf818194e3a8c32\r\nX-Server-From: b\r\nX-Raft-To: {to}");
    let head = format!("GET /raft/stream/message/b HTTP/1.0\r\nhost: a\r\n{ids}");
    let url = url.to_owned();
    // The server may exit before it answers.
    drop(tokio::spawn(async move { ask_with(&url, &head, "").await }).await);
}

#[tokio::test]
async fn a_new_directory_that_an_etcd_calls_creates_no_store() {
    let (mut server, url) = first_member(&["--election-timeout=10000"]);
    server.spawn();
    call_as_etcd(&url, "a").await;

    assert_eq!(server.wait().await.code(), Some(1));
    assert!(server.log().contains("expects its member a"), "{}", server.log());
    assert!(!server.data().exists());
}

#[tokio::test]
async fn a_new_store_gives_way_only_to_an_etcd_that_means_it() {
    for kind in ["--name=single", "--replicated"] {
        let (mut server, url) = first_member(&[kind, "--election-timeout=500", "--heartbeat-interval=50"]);
        server.start_again().await;
        call_as_etcd(&url, "a").await;
        server.await_line("serves on").await;

        call_as_etcd(&url, INITIAL_MEMBER).await;
        assert_eq!(server.wait().await.code(), Some(1));
        assert!(server.data().join("never-vote").exists());
    }
}
