//! The real binary with TLS: who is let in, certificates that change under traffic, what each address serves.

#![allow(unreachable_pub, clippy::unwrap_used, reason = "a test that panics has failed")]

mod algorithms;
mod client;
mod expiry;
mod peer_cert;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use kit::pki::{self, Pair, TestCa, expired};
use kit::support::client::{Duplex, unary};
use kit::support::program::{Run, sternpost};
use kit::support::server::{Server, free_port};
use kit::wire::*;
use tonic::transport::Channel;

use client::{Target, channel, page, shown};

/// A server that also listens with TLS, and the files that it reads.
struct Secured {
    server: Server,
    ca: TestCa,
    target: Target,
}

/// Replaces a file as an operator's tools do: at once.
fn write(path: &Path, content: &str) {
    let part = path.with_extension("part");
    std::fs::write(&part, content).expect("a file");
    std::fs::rename(part, path).expect("it moves");
}

impl Secured {
    /// Prepares one; `flags` may name files in `PKI`.
    fn prepare(flags: &[&str]) -> Secured {
        let ca = TestCa::new("authority");
        let mut server = Server::prepare(&[]);
        let port = free_port();
        let secured = |server: Server| Secured { server, ca, target: Target::Port(port) };
        server.listen_too(format!("https://127.0.0.1:{port}"));
        let directory = server.scratch().to_str().expect("text").to_owned();
        for flag in ["--cert-file=PKI/cert", "--key-file=PKI/key"].iter().chain(flags) {
            server.give(&[&flag.replace("PKI", &directory)]);
        }
        let secured = secured(server);
        secured.show(&secured.ca.server());
        write(&secured.file("ca"), &secured.ca.pem);
        write(&secured.file("list"), &secured.ca.revoke(&[7]));
        secured
    }

    async fn start(flags: &[&str]) -> Secured {
        let mut secured = Secured::prepare(flags);
        secured.server.start_again().await;
        secured
    }

    fn file(&self, name: &str) -> PathBuf {
        self.server.scratch().join(name)
    }

    /// Gives the server another certificate.
    fn show(&self, pair: &Pair) {
        write(&self.file("cert"), &pair.cert);
        write(&self.file("key"), &pair.key);
    }

    fn channel(&self, own: Option<&Pair>) -> Channel {
        channel(&self.target, self.ca.client_config(own))
    }

    /// True if a client with this certificate is served.
    async fn serves(&self, own: Option<&Pair>) -> bool {
        get(&self.channel(own)).await.is_ok()
    }

    /// The certificate that a new handshake shows, in DER.
    async fn shown(&self) -> Vec<u8> {
        shown(&self.target, self.ca.client_config(None)).await.expect("a handshake")
    }
}

async fn put(channel: &Channel, value: &[u8]) -> Result<PutResponse, tonic::Status> {
    let put = PutRequest { key: b"a".to_vec(), value: value.to_vec(), ..Default::default() };
    unary(channel, "/etcdserverpb.KV/Put", put).await
}

async fn get(channel: &Channel) -> Result<RangeResponse, tonic::Status> {
    unary(channel, "/etcdserverpb.KV/Range", RangeRequest { key: b"a".to_vec(), ..Default::default() }).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_clients_with_a_good_certificate_get_through() {
    let mut secured =
        Secured::prepare(&["--trusted-ca-file=PKI/ca", "--client-cert-auth", "--client-crl-file=PKI/list"]);
    let socket = secured.file("a.sock");
    secured.server.listen_too(format!("unixs://{}", socket.display()));
    secured.server.start_again().await;
    let good = secured.ca.client("alice");
    put(&secured.channel(Some(&good)), b"b").await.expect("a good certificate");
    let over_the_file = channel(&Target::File(socket), secured.ca.client_config(Some(&good)));
    assert_eq!(get(&over_the_file).await.expect("a good certificate").kvs[0].value, b"b");
    assert_eq!(get(&secured.server.channel()).await.expect("the address in the clear goes on").count, 1);
    let foreign = TestCa::new("authority").client("alice");
    for (what, bad) in [
        ("none", None),
        ("foreign", Some(foreign)),
        ("expired", Some(secured.ca.issue("alice", &[], expired))),
        ("revoked", Some(secured.ca.numbered("alice", 7))),
    ] {
        assert!(!secured.serves(bad.as_ref()).await, "{what}");
    }
    // A list that grows counts from the next handshake on; so does a CA that is replaced.
    let later = secured.ca.numbered("alice", 8);
    assert!(secured.serves(Some(&later)).await);
    write(&secured.file("list"), &secured.ca.revoke(&[7, 8]));
    assert!(!secured.serves(Some(&later)).await && secured.serves(Some(&good)).await);
    write(&secured.file("ca"), &TestCa::new("another").pem);
    assert!(!secured.serves(Some(&good)).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_change_under_traffic_and_bad_ones_are_not_taken() {
    let secured = Secured::start(&[]).await;
    let (stop, done) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let writers: Vec<_> = (0..4)
        .map(|_| {
            let (channel, stop, done) = (secured.channel(None), stop.clone(), done.clone());
            tokio::spawn(async move {
                while !stop.load(Ordering::SeqCst) {
                    put(&channel, b"b").await.expect("a connection goes on");
                    done.fetch_add(1, Ordering::SeqCst);
                }
            })
        })
        .collect();
    let more = async |count: usize| {
        let (target, deadline) = (done.load(Ordering::SeqCst) + count, Instant::now() + Duration::from_secs(30));
        while done.load(Ordering::SeqCst) < target {
            assert!(Instant::now() < deadline && writers.iter().all(|writer| !writer.is_finished()));
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    more(20).await;
    for _ in 0..5 {
        let pair = secured.ca.server();
        secured.show(&pair);
        assert_eq!(secured.shown().await, *pair.der());
        more(20).await;
    }
    let last = secured.shown().await;
    // A check of the files may fall between a certificate and its key, so the count begins with the damaged file.
    let complaints = || {
        let log = secured.server.log();
        log.lines()
            .skip_while(|line| !line.contains("no certificate in PEM"))
            .filter(|line| line.contains("the old ones stay in use"))
            .count()
    };
    write(&secured.file("cert"), "damaged");
    for _ in 0..5 {
        assert_eq!(secured.shown().await, last);
    }
    secured.server.await_line("no certificate in PEM").await;
    let so_far = secured.server.log().matches("the old ones stay in use").count();
    assert_eq!(complaints(), 1, "{}", secured.server.log());
    // Half a change is no change.
    let pair = secured.ca.server();
    write(&secured.file("cert"), &pair.cert);
    assert_eq!(secured.shown().await, last);
    secured.server.await_nth_line("the old ones stay in use", so_far).await;
    assert_eq!(complaints(), 2, "{}", secured.server.log());
    write(&secured.file("key"), &pair.key);
    assert_eq!(secured.shown().await, *pair.der());
    more(20).await;
    stop.store(true, Ordering::SeqCst);
    for writer in writers {
        writer.await.expect("no request failed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_address_serves_what_its_flag_says() {
    let (metrics, secure_metrics, pages) = (free_port(), free_port(), free_port());
    let metrics_urls = format!("http://127.0.0.1:{metrics},https://127.0.0.1:{secure_metrics}");
    let secured = Secured::start(&["--trusted-ca-file=PKI/ca", "--listen-metrics-urls", &metrics_urls]).await;
    let own = secured.ca.client("prometheus");
    let config = |own| Some(secured.ca.client_config(own));
    let secure = Target::Port(secure_metrics);
    assert_eq!(page(&Target::Port(metrics), "/health", None).await, Some(200));
    assert_eq!(page(&Target::Port(metrics), "/version", None).await, Some(404));
    assert_eq!(page(&secure, "/health", config(Some(&own))).await, Some(200));
    assert_eq!(page(&secure, "/health", config(None)).await, None, "one verifier for all");
    assert_eq!(page(&secured.target, "/version", config(Some(&own))).await, Some(200));
    get(&channel(&secure, secured.ca.client_config(Some(&own)))).await.expect_err("no gRPC there");
    let secured = Secured::start(&["--listen-client-http-urls", &format!("http://127.0.0.1:{pages}")]).await;
    assert_eq!(page(&Target::Port(pages), "/version", None).await, Some(200));
    assert_eq!(page(&secured.target, "/version", Some(secured.ca.client_config(None))).await, Some(404));
    assert!(secured.serves(None).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_of_its_own_making_outlives_a_restart() {
    let mut server = Server::prepare(&["--auto-tls"]);
    let port = free_port();
    server.listen_too(format!("https://127.0.0.1:{port}"));
    server.start_again().await;
    let made = server.data().join("fixtures/client/cert.pem");
    let pem = std::fs::read_to_string(&made).expect("it was made");
    let trusting = pki::trusting(&pem, None, rustls::ALL_VERSIONS);
    put(&channel(&Target::Port(port), trusting.clone()), b"b").await.expect("it is good for this address");
    server.terminate();
    assert_eq!(server.wait().await.code(), Some(0), "{}", server.log());
    server.start_again().await;
    assert_eq!(get(&channel(&Target::Port(port), trusting)).await.expect("the same certificate").count, 1);
    assert_eq!(std::fs::read_to_string(&made).expect("it is there"), pem);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_is_saved_over_tls() {
    let secured = Secured::start(&["--trusted-ca-file=PKI/ca", "--client-cert-auth"]).await;
    let own = secured.ca.client("backup");
    put(&secured.channel(Some(&own)), b"b").await.expect("a good certificate");
    write(&secured.file("own.cert"), &own.cert);
    write(&secured.file("own.key"), &own.key);
    let directory = secured.server.scratch().to_owned();
    let url = secured.target.url();
    let save = |flags: &str| {
        sternpost(&format!("snapshot save saved --endpoints {url} {flags}")).current_dir(&directory).run()
    };
    for (arguments, part) in [
        ("", "https needs --cacert"),
        ("--cacert missing", "--cacert=missing: No such file"),
        ("--cacert ca", "https://127.0.0.1"),
        (
            "--cacert ca --cert own.cert --key key",
            "--key=key: the private key is not that of the certificate in own.cert",
        ),
    ] {
        let refused = save(arguments);
        refused.check_refusal(part);
        assert_eq!(refused.stdout, "");
        assert!(!secured.file("saved").exists(), "{arguments}");
    }
    save("--cacert ca --cert own.cert --key own.key").check(0, "revision=2");
    assert!(secured.file("saved").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_with_wrong_files_is_one_line_and_leaves_nothing() {
    for flags in [
        ["--key-file=PKI/missing", "--trusted-ca-file=PKI/ca"],
        ["--client-cert-auth", "--client-crl-file=PKI/list"],
        ["--trusted-ca-file=PKI/ca", "--client-crl-file=PKI/key"],
        ["--auto-tls", "--tls-min-version=TLS1.0"],
    ] {
        let mut secured = Secured::prepare(&flags);
        secured.server.spawn();
        let status = secured.server.wait().await;
        let said = secured.server.log();
        assert_eq!((status.code(), said.lines().count()), (Some(1), 1), "{flags:?}: {said}");
        assert!(said.starts_with("sternpost: --"), "{flags:?}: {said}");
        assert!(!secured.server.data().exists(), "{flags:?}");
    }
}

type Watch = Duplex<WatchRequest, WatchResponse>;

/// A watch on everything, which is open.
async fn watch(channel: &Channel) -> Watch {
    let mut watch = Watch::open(channel, "/etcdserverpb.Watch/Watch");
    let create = WatchCreateRequest { key: vec![0], range_end: vec![0], ..Default::default() };
    watch.send(WatchRequest { request_union: Some(WatchUnion::CreateRequest(create)) });
    assert!(watch.next().await.expect("a message").expect("no error").created);
    watch
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_connections_to_an_open_port_keep_no_client_out() {
    const SILENT: usize = 60;
    let metrics = free_port();
    let urls = format!("--listen-metrics-urls=http://127.0.0.1:{metrics}");
    let mut secured = Secured::prepare(&["--trusted-ca-file=PKI/ca", "--client-cert-auth", &urls]);
    // Slots for 50 connections.
    secured.server.limit(Some("ulimit -n 200".to_owned()));
    secured.server.start_again().await;
    let own = secured.ca.client("apiserver");
    let channel = secured.channel(Some(&own));
    let mut watches = vec![watch(&channel).await];
    let mut silent = Vec::new();
    for _ in 0..SILENT {
        silent.push(tokio::net::TcpStream::connect(("127.0.0.1", metrics)).await.expect("a connection"));
    }
    let served = async {
        while watches.len() < 30 {
            watches.push(watch(&secured.channel(Some(&own))).await);
        }
        assert_eq!(page(&Target::Port(metrics), "/livez", None).await, Some(200));
    };
    tokio::time::timeout(Duration::from_secs(60), served).await.expect("places for clients and probes");
    put(&channel, b"b").await.expect("the first connection goes on");
    for watch in &mut watches {
        assert_eq!(watch.next().await.expect("a message").expect("no error").events.len(), 1);
    }
    let log = secured.server.log();
    assert!(log.contains("a silent connection is closed"), "{log}");
}

const WITH_LIST: &[&str] = &["--trusted-ca-file=PKI/ca", "--client-crl-file=PKI/list"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_ends_the_open_watch_of_that_client_alone() {
    let secured = Secured::start(WITH_LIST).await;
    let [mut revoked, mut other] = [8, 9].map(|serial| {
        let channel = secured.channel(Some(&secured.ca.numbered("alice", serial)));
        kit::support::client::Duplex::<WatchRequest, WatchResponse>::open(&channel, "/etcdserverpb.Watch/Watch")
    });
    // A request to watch the key `a`.
    let create = || prost::Message::decode(&b"\x0a\x03\x0a\x01a"[..]).expect("a request");
    for watch in [&mut revoked, &mut other] {
        watch.send(create());
        assert!(watch.next().await.expect("a stream").expect("a reply").created);
    }
    // A damaged key does not delay the list, and no handshake is needed to notice it.
    write(&secured.file("key"), "damaged");
    write(&secured.file("list"), &secured.ca.revoke(&[8]));
    assert!(secured.server.await_line("an open connection is closed").await.contains("it is revoked"));
    assert!(matches!(revoked.next().await, Some(Err(_))));
    other.send(create());
    assert!(other.next().await.expect("a stream").expect("a reply").created);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_foreign_older_or_expired_list_is_logged_and_lifts_no_revocation() {
    let mut secured = Secured::prepare(WITH_LIST);
    let foreign = TestCa::new("authority").revoke(&[]);
    write(&secured.file("list"), &foreign);
    secured.server.spawn();
    assert_eq!(secured.server.wait().await.code(), Some(1));
    secured.server.await_line("no CA in --trusted-ca-file signed this list").await;
    write(&secured.file("list"), &secured.ca.revoke_days_ago(3, &[7]));
    secured.server.start_again().await;
    secured.server.await_line("--client-crl-file has expired").await;
    for (list, line) in [(foreign, "signed this list"), (secured.ca.revoke_days_ago(4, &[]), "is older than")] {
        write(&secured.file("list"), &list);
        secured.server.await_line(line).await;
        assert!(!secured.serves(Some(&secured.ca.numbered("alice", 7))).await, "{line}");
        assert!(secured.serves(Some(&secured.ca.numbered("alice", 8))).await, "{line}");
    }
}
