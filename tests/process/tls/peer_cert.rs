//! `sternpost peer-cert`: members with its files admit each other, and nobody else.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use kit::support::program::{Run, sternpost};
use kit::support::server::free_port;

use crate::configured::Running;

fn peer_cert(dir: &Path, hosts: &str) -> std::process::Command {
    sternpost(&format!("peer-cert {} {hosts}", dir.display()))
}

#[test]
fn an_existing_certificate_is_kept_and_must_name_the_hosts() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("peer");
    peer_cert(&dir, "https://a:2380").run().check(2, "without scheme and port");
    peer_cert(&dir, "a 10.0.0.1").run().check(0, "created");
    assert_eq!(dir.join("key.pem").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let created = std::fs::read(dir.join("cert.pem")).unwrap();

    peer_cert(&dir, "10.0.0.1 a").run().check(0, "kept");
    peer_cert(&dir, "a b").run().check(1, "it is not for b");
    std::fs::remove_file(dir.join("key.pem")).unwrap();
    peer_cert(&dir, "a").run().check(1, "key.pem is missing");
    assert_eq!(std::fs::read(dir.join("cert.pem")).unwrap(), created);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_form_a_cluster_that_refuses_another_certificate() {
    let [ours, theirs] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    for dir in [&ours, &theirs] {
        peer_cert(dir.path(), "127.0.0.1").run().check(0, "created");
    }
    let files = |own: &Path| {
        let (own, trusted) = (own.display(), ours.path().display());
        format!(
            "--peer-cert-file={own}/cert.pem --peer-key-file={own}/key.pem --peer-trusted-ca-file={trusted}/cert.pem"
        )
    };

    let peers = [(); 2].map(|()| format!("https://127.0.0.1:{}", free_port()));
    let cluster = format!("m0={},m1={}", peers[0], peers[1]);
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut members = [0, 1].map(|nth| {
        let (peer, files) = (&peers[nth], files(ours.path()));
        let flags = format!(
            "--name=m{nth} --listen-client-urls=http://127.0.0.1:0 --listen-peer-urls={peer} --rejoin \
             --initial-advertise-peer-urls={peer} --initial-cluster={cluster} {files}"
        );
        Running::start(directories[nth].path(), &flags.split(' ').collect::<Vec<_>>(), &[])
    });
    for member in &mut members {
        member.url().await;
    }

    let resize = |own: &Path, timeout| sternpost(&format!("resize {cluster} --timeout={timeout} {}", files(own))).run();
    resize(ours.path(), "1m").check(0, "");
    resize(theirs.path(), "0s").check(1, "certificate");
}
