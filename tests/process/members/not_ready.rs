//! What clients, probes and commands get from a member that is not ready.

use std::future::ready;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use kit::pki::TestCa;
use kit::support::client::unary;
use kit::support::page::{Metrics, ask};
use kit::support::program::{Run, sternpost};
use kit::support::server::{Server, free_port};
use kit::wire::{RangeRequest, RangeResponse};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::fleet::{Fleet, check_refusal, eventually};
use super::rights::file_flag;
use super::starts::refusal_of_go_client;

/// The preface of HTTP/2, and empty settings.
const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// Longer than a member needs to open its port, and shorter than it holds a connection.
const SILENCE: Duration = Duration::from_secs(1);

/// Three members without relays, so that the peer port of a killed member refuses connections.
async fn bootstrap_without_relays() -> Fleet {
    let mut fleet = Fleet::default();
    for nth in 0..3 {
        fleet.prepare("http", &[]).await;
        let url = format!("http://{}:{}", fleet.servers[nth].host, free_port());
        fleet.servers[nth].give(&["--initial-advertise-peer-urls", &url, "--listen-peer-urls", &url]);
        fleet.wiring.send_modify(|wiring| wiring.urls[nth] = url);
    }
    fleet.start_initial_members().await;
    fleet
}

/// Three members, of which the first is stopped and cut off.
async fn with_first_cut_off(arguments: &[&str]) -> Fleet {
    let mut fleet = Fleet::bootstrap("http", arguments).await;
    fleet.put(0, "a", "1").await;
    fleet.stop(0).await;
    fleet.cut(&[(0, 1), (0, 2), (1, 0), (2, 0)]);
    fleet.put(1, "b", "2").await;
    fleet
}

/// Waits for the server's port, and begins HTTP/2.
async fn greet(server: &Server) -> TcpStream {
    let address = server.url().replace("http://", "");
    let mut stream = eventually(async || TcpStream::connect(&address).await).await;
    stream.write_all(GREETING).await.unwrap();
    stream
}

/// True if the server sends no settings, which gRPC clients take for a working connection, and does not close the
/// connection either, after which they would back off.
async fn holds_grpc_clients(server: &Server) -> bool {
    timeout(SILENCE, greet(server).await.read_u8()).await.is_err()
}

async fn await_settings(server: &Server) {
    eventually(async || greet(server).await.read_u8().await).await;
}

/// Expects the commands to name the start as the cause, and not TLS.
fn check_commands(flags: &str, stage: &str) {
    for command in ["health", "status", "get a", "put a 2"] {
        let ended = tokio::task::block_in_place(|| sternpost(&format!("{command} {flags}")).run());
        ended.check_refusal(&format!("is starting or migrating (etcdserver: not ready: the server {stage}"));
        assert!(!ended.stderr.contains("TLS") && !ended.stderr.contains("may or may not"), "{ended:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_starting_member_holds_grpc_clients_while_the_others_may_serve() {
    let mut fleet = with_first_cut_off(&[]).await;
    fleet.servers[0].spawn();
    assert!(holds_grpc_clients(&fleet.servers[0]).await);
    fleet.await_readiness(0, "waits for a quorum").await;

    let url = fleet.servers[0].url();
    for page in ["/livez", "/health?serializable=true", "/metrics"] {
        assert_eq!(ask(&url, "GET", page).await.0, 200, "{page}");
    }
    check_commands(&format!("--endpoints {url}"), "waits for a quorum");
    let both = format!("put c 3 --endpoints {url},{}", fleet.servers[1].url());
    tokio::task::block_in_place(|| sternpost(&both).run().printed());
    // The commands have outlasted the member's first probes of the others.
    assert!(holds_grpc_clients(&fleet.servers[0]).await);

    fleet.cut(&[]);
    assert_eq!(fleet.get(0, "c").await.unwrap(), "3");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_tls_a_starting_member_holds_grpc_and_answers_a_probe_that_offers_both_protocols() {
    let mut fleet = with_first_cut_off(&[]).await;
    let ca = TestCa::new("clients");
    let pair = ca.server();
    let server = &mut fleet.servers[0];
    let address = format!("{}:{}", server.host, free_port());
    let [cert, key, cacert] = [("cert-file", &pair.cert), ("key-file", &pair.key), ("cacert", &ca.pem)]
        .map(|(flag, pem)| file_flag(server.scratch(), flag, pem));
    server.give(&[&cert, &key]);
    server.listen_too(format!("https://{address}"));
    server.spawn();
    server.await_line("waiting for a quorum").await;
    fleet.await_readiness(0, "waits for a quorum").await;

    let shake_hands = async |protocols: &[&str]| {
        let mut config = ca.client_config(None);
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
        let stream = TcpStream::connect(&address).await.unwrap();
        TlsConnector::from(Arc::new(config)).connect(ServerName::try_from("localhost").unwrap(), stream).await
    };
    assert!(timeout(SILENCE, shake_hands(&["h2"])).await.is_err(), "a gRPC client is not held");

    let mut without_alpn = shake_hands(&[]).await.unwrap();
    without_alpn.write_all(GREETING).await.unwrap();
    without_alpn.read_u8().await.unwrap_err();

    let mut probe = shake_hands(&["h2", "http/1.1"]).await.unwrap();
    assert_eq!(probe.get_ref().1.alpn_protocol(), Some(b"http/1.1".as_slice()));
    probe.write_all(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    let mut status_line = [0; 12];
    probe.read_exact(&mut status_line).await.unwrap();
    assert_eq!(&status_line, b"HTTP/1.1 200");

    check_commands(&format!("--endpoints https://{address} {cacert}"), "waits for a quorum");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_waits_under_rejoin_holds_grpc_clients() {
    let mut fleet = with_first_cut_off(&["--rejoin"]).await;
    // A request for a seat has no URL, so it passes the cut. Without a quorum, nobody can grant it.
    fleet.servers[2].kill();
    std::fs::remove_dir_all(fleet.servers[0].data()).unwrap();
    fleet.start_waiting(0, "waiting to join the cluster").await;

    assert!(holds_grpc_clients(&fleet.servers[0]).await);
    // The stage alternates between asking the others and waiting.
    check_commands(&format!("--endpoints {}", fleet.servers[0].url()), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_a_majority_is_alive_and_not_ready() {
    let mut fleet = bootstrap_without_relays().await;
    fleet.put(0, "a", "1").await;
    fleet.servers.iter_mut().for_each(Server::kill);
    let socket = fleet.servers[0].scratch().join("notify");
    let supervisor = UnixDatagram::bind(&socket).unwrap();
    supervisor.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    fleet.servers[0].limit(Some(format!("export NOTIFY_SOCKET={}", socket.display())));
    fleet.servers[0].spawn();
    fleet.servers[0].await_line("waiting for a quorum").await;
    await_settings(&fleet.servers[0]).await;

    let url = fleet.servers[0].url();
    for page in ["/livez", "/health?serializable=true"] {
        assert_eq!(ask(&url, "GET", page).await.0, 200, "{page}");
    }
    assert!(ask(&url, "GET", "/metrics").await.1.contains("\netcd_server_has_leader 0\n"));
    let (code, text) = ask(&url, "GET", "/readyz").await;
    assert!(code == 503 && text.contains("not ready: the server waits for a quorum"), "{text}");
    check_refusal(fleet.client(0).await.status().await, "not ready");
    assert_eq!(fleet.servers[0].run("member list --consistency s").unwrap().lines().count(), 3);
    assert!(Metrics::of(&url).await.value("etcd_server_proposals_committed_total") > 0.0);
    for call in ["etcdserverpb.Auth/Authenticate", "etcdserverpb.KV/Put", "v3lockpb.Lock/Lock"] {
        assert_eq!(refusal_of_go_client(&fleet.servers[0], call).await, "there is no connection available");
    }
    assert!(refusal_of_go_client(&fleet.servers[0], "etcdserverpb.KV/Range").await.contains("not ready"));
    let serializable = etcd_client::GetOptions::new().with_serializable();
    check_refusal(fleet.client(0).await.get("a", Some(serializable)).await, "not ready");
    let mut message = [0; 64];
    supervisor.recv(&mut message).unwrap();
    assert!(message.starts_with(b"EXTEND_TIMEOUT_USEC="));

    fleet.start(&[1]).await;
    assert_eq!(fleet.get(0, "a").await.unwrap(), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_from_a_slow_start_stays_until_the_server_stops() {
    let mut fleet = bootstrap_without_relays().await;
    fleet.put(0, "a", "1").await;
    fleet.servers.iter_mut().for_each(Server::kill);
    fleet.servers[0].spawn();
    await_settings(&fleet.servers[0]).await;
    let address = fleet.servers[0].url().replace("http://", "");
    let mut socket = Some(eventually(async || TcpStream::connect(&address).await).await);
    let only_once = tower::service_fn(move |_| ready(socket.take().map(TokioIo::new).ok_or("a second connection")));
    let channel = fleet.servers[0].endpoint().connect_with_connector(only_once).await.unwrap();
    let range = RangeRequest { key: "a".into(), ..Default::default() };
    let read = async || unary::<_, RangeResponse>(&channel, "/etcdserverpb.KV/Range", range.clone()).await;
    assert!(read().await.unwrap_err().message().contains("not ready"));

    fleet.start(&[1]).await;
    assert_eq!(fleet.get(0, "a").await.unwrap(), "1");
    for _ in 0..3 {
        assert_eq!(read().await.unwrap().kvs[0].value, b"1");
    }

    fleet.stop(0).await;
    assert!(!fleet.servers[0].log().contains("requests cut off"));
}
