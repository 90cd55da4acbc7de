//! The peer URLs compare a caller's certificate with its address, and a cluster of 0.6.0 survives the arrival of that check.

use std::sync::Arc;

use kit::pki::TestCa;
use kit::support::program::program;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::fleet::{Fleet, eventually};
use super::rights::{file_flag, give_pair};

const HERE: &str = "127.0.0.1";
const ELSEWHERE: &str = "192.0.2.7";
const SKIP: &str = "--peer-skip-client-san-verification";
const ENFORCED: &str = "refuse certificates for other hosts from now on";
const SUSPENDED: &str = "certificates for other hosts are still admitted";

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
            server.program = program();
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

    /// Bootstraps the cluster as a release without the check would, and restarts it with the check.
    async fn upgraded(host: &str) -> Cluster {
        let mut cluster = Cluster::prepare(host).await;
        for server in &mut cluster.fleet.servers {
            server.give(&[SKIP]);
        }
        cluster.fleet.start_initial_members().await;

        for nth in 0..3 {
            let server = &mut cluster.fleet.servers[nth];
            server.take_back(SKIP);
            std::fs::remove_file(server.data().join("peers-checked")).unwrap();
            cluster.restart(nth).await;
        }
        cluster
    }

    /// Afterwards, every member takes a write.
    async fn restart(&mut self, nth: usize) {
        self.fleet.stop(nth).await;
        self.fleet.start(&[nth]).await;
        for through in 0..3 {
            self.fleet.put(through, "key", "value").await;
        }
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
async fn an_upgrade_with_fitting_certificates_enforces_the_check_for_good() {
    let mut cluster = Cluster::upgraded(HERE).await;
    for nth in 0..3 {
        cluster.fleet.servers[nth].await_line(ENFORCED).await;
        assert!(!cluster.admits(nth, &[ELSEWHERE]).await);
    }

    // A second trial would not end while a member is away.
    cluster.fleet.servers[2].kill();
    cluster.fleet.servers[0].kill();
    cluster.fleet.start(&[0]).await;
    assert!(!cluster.admits(0, &[ELSEWHERE]).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_with_certificates_for_other_hosts_keeps_the_cluster_and_warns() {
    let mut cluster = Cluster::upgraded(ELSEWHERE).await;
    for server in &cluster.fleet.servers {
        server.await_line(SUSPENDED).await;
    }
    let status = async || {
        let shown = tokio::task::block_in_place(|| cluster.fleet.servers[0].run("status"))?;
        if shown.contains(ELSEWHERE) { Ok(()) } else { Err(shown) }
    };
    eventually(status).await;
    cluster.restart(0).await;

    cluster.call_as(HERE);
    cluster.restart(0).await;
    cluster.fleet.servers[0].await_line(ENFORCED).await;
    assert!(!cluster.admits(0, &[ELSEWHERE]).await);
    cluster.fleet.check_equal(&[0, 1, 2]).await;
}
