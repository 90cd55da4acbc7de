//! An expiry or an unusable file shows in the log, the metrics, the web UI and the errors of commands.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kit::pki::{TestCa, expired};
use kit::support::page::{Metrics, ask_with};
use kit::support::program::{Run, sternpost};
use kit::support::server::free_port;
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::{Secured, write};

const METRIC: &str = "sternpost_certificate_expiry_timestamp_seconds";

/// The samples by their labels `file` and `role`, the file without its directory.
async fn expiries(secured: &Secured) -> BTreeMap<String, f64> {
    let start = format!("{METRIC}{{file=\"{}/", secured.server.scratch().display());
    let samples = Metrics::of(&secured.server.url()).await.samples.into_iter();
    let key = |name: &str| Some(name.strip_prefix(&start)?.split_once("\",serial=")?.0.replace("\",role=\"", " "));
    samples.filter_map(|(name, value)| Some((key(&name)?, value))).collect()
}

async fn problems(ui: &str) -> String {
    let head = "POST /api HTTP/1.0\r\nhost: localhost\r\norigin: http://localhost\r\ncontent-type: application/json";
    let (_, answer) = ask_with(ui, head, r#"{"health":{}}"#).await;
    serde_json::from_str::<serde_json::Value>(&answer).unwrap()["problems"].to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expiry_is_announced_until_the_certificate_is_renewed() {
    let ui = format!("http://127.0.0.1:{}", free_port());
    let secured = Secured::start(&["--listen-ui-urls", &ui]).await;
    let file = secured.file("cert").display().to_string();

    let warning = secured.server.await_line("a certificate expires soon").await;
    assert!(warning.contains("WARN") && warning.contains(&file) && warning.contains("not_after=20"), "{warning}");
    let shown = problems(&ui).await;
    assert!(shown.contains("expires soon") && shown.contains(&file) && shown.contains(r#""grave":false"#), "{shown}");
    let status = format!("status --endpoints {} --cacert {}", secured.target.url(), secured.file("ca").display());
    let status = sternpost(&status).run().printed();
    assert!(status.contains("is degraded") && status.contains(&format!("{file} expires in ")), "{status}");

    // No handshake is needed to notice a new file.
    secured.show(&secured.ca.issue("server", &["127.0.0.1"], expired));
    let error = secured.server.await_line("a certificate has expired").await;
    assert!(error.contains("ERROR") && error.contains(&file) && error.contains("not_after=20"), "{error}");
    let shown = problems(&ui).await;
    assert!(shown.contains("has expired") && shown.contains(r#""grave":true"#), "{shown}");

    let health = format!("health --endpoints {} --cacert {}", secured.target.url(), secured.file("ca").display());
    sternpost(&health).run().check(1, "it has expired; renew the server's --cert-file");
    let refusal = secured.server.await_line("TLS handshake failed").await;
    assert!(refusal.contains(&format!("in {file} has expired on 20")), "{refusal}");

    let end = SystemTime::now() + Duration::from_secs(31 * 24 * 3600);
    secured.show(&secured.ca.issue("server", &["127.0.0.1"], |own| own.not_after = end.into()));
    sternpost(&health).run().check(0, "is healthy");
    assert_eq!(problems(&ui).await, "[]");
    let seconds = end.duration_since(UNIX_EPOCH).unwrap().as_secs() as f64;
    assert_eq!(expiries(&secured).await, BTreeMap::from([("cert server".to_owned(), seconds)]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unusable_file_is_announced_until_it_is_replaced() {
    let ui = format!("http://127.0.0.1:{}", free_port());
    let secured = Secured::start(&["--listen-ui-urls", &ui]).await;
    let status = format!("status --endpoints {} --cacert {}", secured.target.url(), secured.file("ca").display());

    write(&secured.file("cert"), "damaged");
    secured.server.await_line("cannot be loaded").await;
    sternpost(&status).run().check(0, "a TLS file has a problem");

    secured.show(&secured.ca.issue("server", &["127.0.0.1"], |own| own.not_before = own.not_after));
    secured.server.await_line("new connections may refuse").await;
    let shown = problems(&ui).await;
    assert!(shown.contains("not valid yet") && !shown.contains("cannot be loaded"), "{shown}");

    secured.show(&secured.ca.server());
    assert!(!sternpost(&status).run().printed().contains("a TLS file"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_loaded_file_has_its_metric_on_a_single_node_and_on_a_member() {
    // Without `--replicated`, one entry in `--initial-cluster` makes a single node.
    for kind in ["--name=default", "--replicated"] {
        let peer = format!("https://127.0.0.1:{}", free_port());
        let flags = format!(
            "{kind} --trusted-ca-file=PKI/ca --peer-cert-file=PKI/cert --peer-key-file=PKI/key --peer-trusted-ca-file=PKI/ca \
             --peer-client-cert-file=PKI/cert --peer-client-key-file=PKI/key --listen-peer-urls={peer} \
             --initial-advertise-peer-urls={peer} --initial-cluster=default={peer}"
        );
        let mut secured = Secured::prepare(&flags.split(' ').collect::<Vec<_>>());
        // Two samples with the same labels would fail the scrape.
        write(&secured.file("ca"), &secured.ca.pem.repeat(2));
        secured.server.start_again().await;

        let found: Vec<_> = expiries(&secured).await.into_keys().collect();
        assert_eq!(found, ["ca client-ca", "ca peer-ca", "cert peer", "cert peer-client", "cert server"], "{kind}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_ca_of_the_backup_has_its_metric_and_is_replaced_without_a_restart() {
    let renewed = TestCa::new("renewed");
    let (port, mut handshakes) = bucket_of(&renewed).await;
    let endpoint = format!("--backup-endpoint=https://127.0.0.1:{port}");
    let mut secured =
        Secured::prepare(&["--backup-to=s3://bucket", "--backup-unencrypted", "--backup-ca-file=PKI/ca", &endpoint]);
    secured.server.limit(Some("export AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b".to_owned()));
    secured.server.start_again().await;

    assert!(expiries(&secured).await.contains_key("ca backup-ca"));
    let mut await_handshake = async |succeeds| {
        timeout(Duration::from_secs(60), handshakes.wait_for(|last| *last == Some(succeeds))).await.unwrap().unwrap();
    };
    await_handshake(false).await;

    write(&secured.file("ca"), &renewed.pem);
    await_handshake(true).await;
    secured.server.await_line("CN=renewed").await;

    write(&secured.file("ca"), "damaged");
    secured.server.await_line("the old ones stay in use: --backup-ca-file").await;
    let samples = Metrics::of(&secured.server.url()).await.samples;
    let of_backup: Vec<_> = samples.into_keys().filter(|name| name.contains("backup-ca")).collect();
    assert!(matches!(&of_backup[..], [only] if only.contains("CN=renewed")), "{of_backup:?}");
}

/// A port that only shakes hands, and whether its last handshake has succeeded.
async fn bucket_of(ca: &TestCa) -> (u16, watch::Receiver<Option<bool>>) {
    let pair = ca.server();
    let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = config.with_no_client_auth().with_single_cert(vec![pair.der()], key).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let (outcome, outcomes) = watch::channel(None);
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            outcome.send_replace(Some(acceptor.accept(socket).await.is_ok()));
        }
    });
    (port, outcomes)
}
