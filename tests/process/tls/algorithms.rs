//! Every link agrees on a post-quantum key exchange, and keys on P-521 and of ML-DSA work.

use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kit::pki::{self, Pair, TestCa};
use kit::support::program::{Run, sternpost};
use kit::support::server::free_port;
use rustls::NamedGroup::{self, X25519, X25519MLKEM768};
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{default_provider, kx_group};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::client::{Target, channel, key_exchange};
use super::{Secured, get, write};
use crate::configured::Running;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The key exchange of the next caller, with a server that offers what `provider` has.
async fn key_exchange_of_caller(listener: &TcpListener, own: &Pair, provider: CryptoProvider) -> NamedGroup {
    let key = PrivateKeyDer::from_pem_slice(own.key.as_bytes()).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(provider)).with_safe_default_protocol_versions().unwrap();
    let config = config.with_no_client_auth().with_single_cert(vec![own.der()], key).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));

    let first_handshake = async {
        // A caller may give up a connection that has waited, and then calls again.
        loop {
            if let Ok(stream) = acceptor.accept(listener.accept().await.unwrap().0).await {
                return stream.get_ref().1.negotiated_key_exchange_group().unwrap().name();
            }
        }
    };
    tokio::time::timeout(TIMEOUT, first_handshake).await.expect("a handshake")
}

fn without_post_quantum() -> CryptoProvider {
    CryptoProvider { kx_groups: vec![kx_group::X25519], ..default_provider() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_gets_the_post_quantum_key_exchange_if_it_offers_one() {
    let secured = Secured::start(&[]).await;
    assert_eq!(key_exchange(&secured.target, secured.ca.client_config(None)).await.unwrap(), X25519MLKEM768);

    let mut roots = RootCertStore::empty();
    roots.add(pki::der(&secured.ca.pem)).unwrap();
    let older = ClientConfig::builder_with_provider(Arc::new(without_post_quantum()));
    let older = older.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    assert_eq!(key_exchange(&secured.target, older.with_no_client_auth()).await.unwrap(), X25519);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_calls_and_answers_with_the_post_quantum_key_exchange() {
    let dir = tempfile::tempdir().unwrap();
    let ca = TestCa::on_p521("authority");
    let pair = ca.server();
    for (name, text) in [("ca", &ca.pem), ("cert", &pair.cert), ("key", &pair.key)] {
        write(&dir.path().join(name), text);
    }
    let other = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = free_port();
    let flags = format!(
        "--name=m0 --listen-client-urls=http://127.0.0.1:0 --listen-peer-urls={own} --initial-advertise-peer-urls={own} \
         --initial-cluster=m0={own},m1=https://{} --peer-cert-file=cert --peer-key-file=key --peer-trusted-ca-file=ca",
        other.local_addr().unwrap(),
        own = Target::Port(port).url(),
    );
    let _member = Running::start(dir.path(), &flags.split(' ').collect::<Vec<_>>(), &[]);

    assert_eq!(key_exchange_of_caller(&other, &pair, default_provider()).await, X25519MLKEM768);
    assert_eq!(key_exchange_of_caller(&other, &pair, without_post_quantum()).await, X25519);

    // A new member asks the others before it listens.
    drop(other);
    let begun = Instant::now();
    while TcpStream::connect(("127.0.0.1", port)).await.is_err() {
        assert!(begun.elapsed() < TIMEOUT, "the peer port stays closed");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(key_exchange(&Target::Port(port), ca.client_config(Some(&pair))).await.unwrap(), X25519MLKEM768);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_calls_with_the_post_quantum_key_exchange() {
    let dir = tempfile::tempdir().unwrap();
    let ca = TestCa::new("authority");
    write(&dir.path().join("ca"), &ca.pem);
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();

    let mut command = sternpost(&format!("get a --endpoints https://{} --cacert ca", server.local_addr().unwrap()));
    command.current_dir(dir.path()).stderr(Stdio::null());
    let _command = tokio::process::Command::from(command).kill_on_drop(true).spawn().unwrap();
    assert_eq!(key_exchange_of_caller(&server, &ca.server(), default_provider()).await, X25519MLKEM768);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ca_server_client_and_revocation_list_may_be_on_p521() {
    check_kind_of_key(TestCa::on_p521, rustls::ALL_VERSIONS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ca_server_client_and_revocation_list_may_have_ml_dsa() {
    check_kind_of_key(TestCa::on_ml_dsa, &[&rustls::version::TLS13]).await;
}

async fn check_kind_of_key(new_ca: fn(&str) -> TestCa, versions: &[&'static rustls::SupportedProtocolVersion]) {
    let mut secured = Secured::prepare(&["--trusted-ca-file=PKI/ca", "--client-crl-file=PKI/list"]);
    secured.ca = new_ca("authority");
    secured.show(&secured.ca.server());
    write(&secured.file("ca"), &secured.ca.pem);
    write(&secured.file("list"), &secured.ca.revoke(&[7]));
    secured.server.start_again().await;

    let good = secured.ca.client("alice");
    for version in versions {
        get(&channel(&secured.target, secured.ca.client_config_of(Some(&good), &[version]))).await.unwrap();
    }
    assert!(!secured.serves(Some(&secured.ca.numbered("revoked", 7))).await);
    assert!(!secured.serves(Some(&new_ca("authority").client("alice"))).await);

    write(&secured.file("own.cert"), &good.cert);
    write(&secured.file("own.key"), &good.key);
    let put = format!("put a b --endpoints {} --cacert ca --cert own.cert --key own.key", secured.target.url());
    sternpost(&put).current_dir(secured.server.scratch()).run().check(0, "");
}
