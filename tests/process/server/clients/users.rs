//! Users and roles on open connections and streams.

use etcd_client::{Client, ConnectOptions, Permission, WatchStream};
use kit::support::client::raw;
use kit::support::page::{ask, ask_with};
use kit::support::server::{Server, free_port};
use tonic::Code;

use super::{as_refused, refused};

/// A server on which `ann` may use `/ann/`, with clients for root and her.
pub(super) async fn guarded(flags: &[&str]) -> (Server, Client, Client) {
    let server = Server::start(&[&["--bcrypt-cost=4"], flags].concat()).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    for name in ["root", "ann"] {
        client.user_add(name, "hunter2", None).await.unwrap();
        client.role_add(name).await.unwrap();
        client.user_grant_role(name, name).await.unwrap();
    }
    client.role_grant_permission("ann", Permission::read_write("/ann/").with_prefix()).await.unwrap();
    client.auth_enable().await.unwrap();
    let (root, ann) =
        (log_in(&server, "root", "hunter2").await.unwrap(), log_in(&server, "ann", "hunter2").await.unwrap());
    (server, root, ann)
}

pub(super) async fn log_in(server: &Server, name: &str, password: &str) -> Result<Client, etcd_client::Error> {
    Client::connect([server.url()], Some(ConnectOptions::new().with_user(name, password))).await
}

async fn watch(client: &mut Client) -> WatchStream {
    let mut stream = client.watch("/ann/a", None).await.unwrap();
    assert!(stream.message().await.unwrap().is_some_and(|first| first.created() && !first.canceled()));
    stream
}

async fn check_revoked(stream: &mut WatchStream, reason: &str) {
    let (code, text) = refused(stream.message().await);
    assert!(code == Code::Unavailable && text.ends_with(reason), "{code}: {text}");
}

#[tokio::test]
async fn a_revoked_role_ends_reads_writes_and_watches_at_once() {
    let (_server, mut root, mut ann) = guarded(&[]).await;
    let mut stream = watch(&mut ann).await;
    root.role_add("unrelated").await.unwrap();
    ann.put("/ann/a", "1", None).await.unwrap();
    assert_eq!(stream.message().await.unwrap().unwrap().events().len(), 1);
    root.user_revoke_role("ann", "ann").await.unwrap();
    root.put("/ann/a", "2", None).await.unwrap();
    check_revoked(&mut stream, "permission denied").await;
    let denied = as_refused(Code::PermissionDenied, "permission denied");
    assert_eq!(refused(ann.get("/ann/a", None).await), denied);
    assert_eq!(refused(ann.put("/ann/a", "3", None).await), denied);
}

#[tokio::test]
async fn a_new_password_ends_an_idle_watch() {
    let (_server, mut root, mut ann) = guarded(&[]).await;
    let mut stream = watch(&mut ann).await;
    root.user_change_password("ann", "new").await.unwrap();
    check_revoked(&mut stream, "invalid auth token").await;
}

#[tokio::test]
async fn an_open_watch_outlives_its_token_and_a_new_one_asks_for_a_login() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "secret").unwrap();
    let flag = format!("--auth-token=jwt,sign-method=HS256,ttl=5s,priv-key={}", secret.path().display());
    let (server, _, mut ann) = guarded(&[&flag]).await;
    let mut stream = watch(&mut ann).await;
    let mut tries = tokio::time::interval(std::time::Duration::from_millis(100));
    let mut refusal = String::new();
    for _ in 0..600 {
        tries.tick().await;
        stream.watch("/ann/b", None).await.unwrap();
        refusal = stream.message().await.unwrap().unwrap().cancel_reason().to_owned();
        if !refusal.is_empty() {
            break;
        }
    }
    assert_eq!(refusal, "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token");
    log_in(&server, "root", "hunter2").await.unwrap().put("/ann/a", "1", None).await.unwrap();
    assert_eq!(stream.message().await.unwrap().unwrap().events().len(), 1);
}

#[tokio::test]
async fn a_logout_lasts_through_a_restart_also_at_a_server_with_jwts() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "secret").unwrap();
    let flag = format!("--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key={}", secret.path().display());
    let host = format!("127.0.0.1:{}", free_port());
    let ui = format!("http://{host}");
    let (mut server, _, _) = guarded(&[&flag, "--listen-ui-urls", &ui]).await;

    let head = format!("POST /api HTTP/1.0\r\nhost: {host}\r\norigin: {ui}\r\ncontent-type: application/json");
    let (_, answer) = ask_with(&ui, &head, r#"{"login":{"name":"root","password":"hunter2"}}"#).await;
    let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
    let header = format!("authorization: {}", answer["token"].as_str().unwrap());
    let read = format!("POST /v3/kv/range HTTP/1.0\r\n{header}");
    assert_eq!(status_of(&server, &read).await, 200);

    assert_eq!(ask_with(&ui, &format!("{head}\r\n{header}"), r#"{"logout":{}}"#).await.0, 200);
    assert_eq!(status_of(&server, &read).await, 401);
    server.kill();
    server.start_again().await;
    assert_eq!(status_of(&server, &read).await, 401);
}

async fn status_of(server: &Server, read: &str) -> u16 {
    ask_with(&server.url(), read, r#"{"key":"YQ=="}"#).await.0
}

#[tokio::test]
async fn a_stranger_learns_nothing_from_calls_metrics_or_the_log_also_after_a_kill() {
    let (mut server, _, mut ann) = guarded(&["--log-level=debug"]).await;
    ann.put("/ann/a/b", "1", None).await.unwrap();
    assert!(!ask(&server.url(), "GET", "/metrics").await.1.contains("/ann/"));
    let wrong = [log_in(&server, "ann", "hunter3").await, log_in(&server, "bob", "hunter2").await];
    let failed = as_refused(Code::InvalidArgument, "authentication failed, invalid user ID or password");
    assert_eq!(wrong.map(|outcome| refused(outcome.map(drop))), [failed.clone(), failed]);
    server.await_line("Enable").await;
    assert!(!server.log().contains("hunter") && !server.log().contains("$2a$"));
    server.kill();
    server.start_again().await;
    log_in(&server, "ann", "hunter2").await.unwrap();
    for path in ["/etcdserverpb.KV/Range", "/etcdserverpb.Maintenance/Snapshot", "/v3lockpb.Lock/Lock"] {
        let refusal = raw(&server.channel(), path, vec![Default::default()]).await.unwrap_err();
        assert_eq!(refusal.message(), "etcdserver: user name is empty");
    }
}
