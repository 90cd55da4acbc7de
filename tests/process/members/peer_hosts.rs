//! The peer URLs compare a caller's certificate with its address, and a member that this would lock out does not start.

use std::sync::Arc;

use kit::pki::TestCa;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::fleet::Fleet;
use super::rights::{file_flag, give_pair};

const HERE: &str = "127.0.0.1";
const ELSEWHERE: &str = "192.0.2.7";
const SKIP: &str = "--peer-skip-client-san-verification";

struct Cluster {
    fleet: Fleet,
    ca: TestCa,
}

impl Cluster {
    /// Three members that call each other with a certificate for `host`.
    async fn prepare(host: &str) -> Cluster {
        let mut cluster = Cluster { fleet: Fleet::default(), ca: TestCa::new("peers") };
        for nth in 0..3 {
            cluster.fleet.prepare("https", &[]).await;
            let server = &mut cluster.fleet.servers[nth];
            server.give(&[&file_flag(server.scratch(), "peer-trusted-ca-file", &cluster.ca.pem)]);
            give_pair(server, "peer", &cluster.ca.server());
        }
        cluster.call_as(host);
        cluster
    }

    fn call_as(&mut self, host: &str) {
        for server in &mut self.fleet.servers {
            give_pair(server, "peer-client", &self.ca.issue("member", &[host], |_| ()));
        }
    }

    /// A running cluster whose members have never compared certificates with addresses.
    async fn unchecked(host: &str) -> Cluster {
        let mut cluster = Cluster::prepare(host).await;
        cluster.fleet.servers.iter_mut().for_each(|server| server.give(&[SKIP]));
        cluster.fleet.start_initial_members().await;

        for nth in 0..3 {
            cluster.fleet.put(nth, "key", "value").await;
            std::fs::remove_file(cluster.marker(nth)).unwrap();
            cluster.fleet.servers[nth].take_back(SKIP);
        }
        cluster
    }

    fn marker(&self, nth: usize) -> std::path::PathBuf {
        self.fleet.servers[nth].data().join("peers-checked")
    }

    /// Afterwards, every member takes a write.
    async fn restart(&mut self, nth: usize) {
        self.fleet.stop(nth).await;
        self.start(nth).await;
    }

    async fn start(&mut self, nth: usize) {
        self.fleet.start(&[nth]).await;
        for through in 0..3 {
            self.fleet.put(through, "key", "value").await;
        }
    }

    /// Stops the member, and sees its next start refused for its certificate.
    async fn expect_refusal(&mut self, nth: usize) {
        self.fleet.stop(nth).await;

        let server = &mut self.fleet.servers[nth];
        server.spawn();
        assert!(server.answers_or_ends().await.is_some_and(|status| status.code() == Some(1)), "{}", server.log());
        let log = server.log();
        assert!(["would refuse this one", ELSEWHERE, SKIP].iter().all(|part| log.contains(part)), "{log}");
    }

    /// True if the member's peer URL answers a certificate for these hosts.
    async fn admits(&self, nth: usize, hosts: &[&str]) -> bool {
        let mut config = self.ca.client_config(Some(&self.ca.issue("guest", hosts, |_| ())));
        config.alpn_protocols.clear();
        let address = self.fleet.wiring.borrow().urls[nth].replace("https://", "");
        let socket = TcpStream::connect(address).await.unwrap();
        let mut stream = TlsConnector::from(Arc::new(config)).connect(HERE.try_into().unwrap(), socket).await.unwrap();

        stream.write_all(b"GET /version HTTP/1.0\r\n\r\n").await.is_ok() && stream.read_u8().await.is_ok()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_refuses_a_certificate_for_another_host() {
    let mut cluster = Cluster::prepare("localhost").await;
    cluster.fleet.servers[1].give(&[SKIP]);
    cluster.fleet.start_initial_members().await;

    assert!(cluster.admits(0, &[ELSEWHERE, HERE]).await && cluster.admits(0, &[]).await);
    assert!(!cluster.admits(0, &[ELSEWHERE]).await);
    let line = cluster.fleet.servers[0].await_line(ELSEWHERE).await;
    assert!(line.contains("WARN") && line.contains(SKIP), "{line}");
    assert!(cluster.admits(1, &[ELSEWHERE]).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unchecked_member_with_a_fitting_certificate_starts_and_checks_its_callers() {
    let mut cluster = Cluster::unchecked(HERE).await;
    for nth in 0..3 {
        cluster.restart(nth).await;
        assert!(cluster.marker(nth).exists());
        assert!(!cluster.admits(nth, &[ELSEWHERE]).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unchecked_member_with_a_certificate_for_another_host_refuses_to_start_and_both_remedies_work() {
    let mut cluster = Cluster::unchecked(ELSEWHERE).await;
    cluster.expect_refusal(0).await;
    assert!(!cluster.marker(0).exists());

    cluster.fleet.servers[0].give(&[SKIP]);
    cluster.start(0).await;

    // The running members read their new certificates.
    cluster.call_as(HERE);
    cluster.restart(1).await;
    assert!(!cluster.admits(1, &[ELSEWHERE]).await);
    cluster.fleet.check_equal(&[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_member_with_a_certificate_for_another_host_refuses_to_start() {
    let mut cluster = Cluster::unchecked(HERE).await;
    give_pair(&mut cluster.fleet.servers[0], "peer-client", &cluster.ca.issue("member", &[ELSEWHERE], |_| ()));
    // Its callers have passed, so 0.8.0 leaves an empty file with this very member.
    std::fs::write(cluster.marker(0), "").unwrap();
    cluster.expect_refusal(0).await;

    cluster.call_as(HERE);
    cluster.start(0).await;
    for nth in 1..3 {
        cluster.restart(nth).await;
    }
    cluster.fleet.check_equal(&[0, 1, 2]).await;
}
