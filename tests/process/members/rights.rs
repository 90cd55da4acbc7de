//! Rights that have ended: of users at a member that lags, of tokens after a restore, and of members' certificates.

use std::path::Path;

use etcd_client::{Client, ConnectOptions, GetOptions};
use kit::pki::{Pair, TestCa};
use kit::support::page::ask_with;
use kit::support::program::{Run, sternpost};
use kit::support::server::Server;
use tokio::task::JoinSet;

use super::fleet::{Fleet, eventually};

/// Calls the JSON gateway.
fn post(server: &Server, path: &str, token: &str, body: &str) -> impl Future<Output = (u16, String)> + use<> {
    let url = server.url();
    let body = body.to_owned();
    let head = format!("POST /v3/{path} HTTP/1.0\r\nhost: a\r\nauthorization: {token}");
    async move { ask_with(&url, &head, &body).await }
}

async fn token_of(server: &Server, name: &str, password: &str) -> String {
    let login = format!(r#"{{"name":"{name}","password":"{password}"}}"#);
    post(server, "auth/authenticate", "", &login).await.1.rsplit('"').nth(1).unwrap().to_owned()
}

/// Gives these users the role `root`, and turns authentication on. Returns a client of root.
async fn guard(server: &Server, users: &[&str], password: &str) -> Client {
    let mut client = Client::connect([server.url()], None).await.unwrap();
    for name in users {
        client.user_add(*name, password, None).await.unwrap();
        client.user_grant_role(*name, "root").await.unwrap();
    }
    client.auth_enable().await.unwrap();
    Client::connect([server.url()], Some(ConnectOptions::new().with_user("root", password))).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lags_obeys_nobody_who_has_lost_the_role_root() {
    let fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, lagging, other] = fleet.roles().await;
    let mut root = guard(&fleet.servers[leader], &["root", "ann"], "secret").await;
    let follower = &fleet.servers[lagging];
    let token = token_of(follower, "ann", "secret").await;
    assert_eq!(post(follower, "maintenance/hashkv", &token, "{}").await.0, 200);
    // It still reaches the leader, and hears nothing.
    fleet.cut(&[(leader, lagging), (other, lagging)]);
    root.user_revoke_role("ann", "root").await.unwrap();
    let calls = [
        ("cluster/member/add", r#"{"peerURLs":["http://127.0.0.1:1"],"isLearner":true}"#),
        ("maintenance/defragment", "{}"),
        ("maintenance/hashkv", "{}"),
        ("maintenance/hash", "{}"),
        ("maintenance/snapshot", "{}"),
        ("maintenance/downgrade", r#"{"action":"ENABLE","version":"3.6"}"#),
    ];
    for text in ["request timed out", "permission denied"] {
        let answers = JoinSet::from_iter(calls.map(|(path, body)| post(follower, path, &token, body))).join_all().await;
        assert!(answers.iter().all(|(_, answer)| answer.contains(text)), "{answers:?}");
        assert_eq!(post(follower, "maintenance/status", &token, "{}").await.0, 200);
        fleet.cut(&[]);
    }
    assert_eq!(root.member_list().await.unwrap().members().len(), 3);
}

#[tokio::test]
async fn a_jwt_does_not_outlive_a_lost_password() {
    let files = tempfile::tempdir().unwrap();
    std::fs::write(files.path().join("key"), "secret").unwrap();
    let jwt = format!("--auth-token=jwt,sign-method=HS256,priv-key={}/key", files.path().display());
    let mut old = Server::start(&[&jwt, "--bcrypt-cost=4"]).await;
    let mut root = guard(&old, &["root"], "old").await;
    let mut tokens = vec![token_of(&old, "root", "old").await];
    root.role_add("later").await.unwrap();
    tokens.push(token_of(&old, "root", "old").await);
    old.terminate();
    assert!(old.wait().await.success());
    let mut new = Server::prepare(&[&jwt, "--bcrypt-cost=4"]);
    for (words, dir) in [("export etcd copy", old.data()), ("import etcd copy --without-auth", new.data())] {
        sternpost(words).arg("--data-dir").arg(dir).current_dir(&files).run().printed();
    }
    new.start_again().await;
    guard(&new, &["root"], "new").await;
    for token in &tokens {
        let (_, answer) = post(&new, "auth/role/add", token, r#"{"name":"a"}"#).await;
        assert!(answer.contains("revision of auth store is old"), "{answer}");
    }
    assert_eq!(post(&new, "auth/role/add", &token_of(&new, "root", "new").await, r#"{"name":"a"}"#).await.0, 200);
}

/// Replaces a file at once, and returns the flag that names it.
pub(super) fn file_flag(dir: &Path, flag: &str, pem: &str) -> String {
    std::fs::write(dir.join("next"), pem).unwrap();
    std::fs::rename(dir.join("next"), dir.join(flag)).unwrap();
    format!("--{flag}={}", dir.join(flag).display())
}

pub(super) fn give_pair(server: &mut Server, prefix: &str, pair: &Pair) {
    let cert = file_flag(server.scratch(), &format!("{prefix}-cert-file"), &pair.cert);
    let key = file_flag(server.scratch(), &format!("{prefix}-key-file"), &pair.key);
    server.give(&[&cert, &key]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_is_sent_to_a_member_whose_certificate_is_refused() {
    let files = tempfile::tempdir().unwrap();
    let ca = TestCa::new("peers");
    let issue = |name, serial: u64| ca.issue(name, &["127.0.0.1"], |params| params.serial_number = Some(serial.into()));
    let trusted = file_flag(files.path(), "peer-trusted-ca-file", &ca.pem);
    let revoked = file_flag(files.path(), "peer-crl-file", &ca.revoke(&[]));
    let mut fleet = Fleet::default();
    for nth in 0..3 {
        fleet.prepare("https", &[&trusted, &revoked, "--peer-cert-allowed-cn=member"]).await;
        give_pair(&mut fleet.servers[nth], "peer", &issue("member", 10 + nth as u64));
        // Its calls stay welcome, so only the side that dials can refuse it.
        give_pair(&mut fleet.servers[nth], "peer-client", &issue("member", 20));
    }
    fleet.start_initial_members().await;
    let [leader, outcast, _] = fleet.roles().await;
    fleet.put(outcast, "a", "1").await;
    let check_cut_off = async |value, reason| {
        fleet.servers[leader].await_line(reason).await;
        fleet.servers[outcast].await_line("a member cannot call this one").await;
        fleet.put(leader, "a", value).await;
        let mut client = fleet.client(outcast).await;
        eventually(async || client.status().await.ok().filter(|status| status.leader() == 0).ok_or("led")).await;
        let found = client.get("a", Some(GetOptions::new().with_serializable())).await.unwrap();
        assert_eq!(found.kvs()[0].value(), b"1");
    };
    let renew = |pair: Pair| {
        file_flag(fleet.servers[outcast].scratch(), "peer-key-file", &pair.key);
        file_flag(fleet.servers[outcast].scratch(), "peer-cert-file", &pair.cert);
    };
    file_flag(files.path(), "peer-crl-file", &ca.revoke(&[10 + outcast as u64]));
    check_cut_off("2", "the member's certificate is refused: it is revoked").await;
    renew(issue("guest", 30));
    check_cut_off("3", "is not among those allowed").await;
    renew(issue("member", 31));
    assert_eq!(fleet.get(outcast, "a").await.unwrap(), "3");
}

#[tokio::test]
async fn an_error_names_the_flag_for_peers_and_the_path_as_it_is() {
    let ca = TestCa::new("peers");
    for flag in ["peer-crl-file", "peer-trusted-ca-file", "peer-cert-file", "peer-client-cert-file"] {
        let mut fleet = Fleet::default();
        fleet.prepare("https", &["--replicated"]).await;
        let server = &mut fleet.servers[0];
        give_pair(server, "peer", &ca.server());
        give_pair(server, "peer-client", &ca.server());
        let trusted = file_flag(server.scratch(), "peer-trusted-ca-file", &ca.pem);
        let wrong = format!("--{flag}={}/a--b.crt", server.scratch().display());
        server.give(&[&trusted, &wrong]);
        fleet.check_no_start(0, &format!("{wrong}: ")).await;
    }
}
