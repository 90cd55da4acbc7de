//! The audit log, and the server's lines about denied calls.

use std::io::{BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use etcd_client::{Client, Compare, CompareOp, DeleteOptions, PutOptions, Txn, TxnOp};
use kit::support::audit::await_line;
use kit::support::page::{Metrics, ask_with};
use kit::support::program::{Run, sternpost};
use kit::support::server::{Server, free_port};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::users::{guarded, log_in};

const DROPPED: &str = "sternpost_audit_lines_dropped_total";

struct AuditLog(TempDir);

impl AuditLog {
    fn new() -> AuditLog {
        AuditLog(TempDir::new().unwrap())
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("audit.log")
    }

    fn flag(&self) -> String {
        format!("--audit-log={}", self.path().display())
    }

    async fn server(&self) -> (Server, Client) {
        let server = Server::start(&[&self.flag()]).await;
        let client = Client::connect([server.url()], None).await.unwrap();
        (server, client)
    }

    /// The lines up to the first one with `part`, without their times and addresses.
    async fn up_to(&self, part: &str) -> Vec<Value> {
        let parse = |line: &String| {
            assert!(line.is_ascii() && !line.contains("hunter"), "{line}");
            let mut line: serde_json::Map<_, _> = serde_json::from_str(line).unwrap();
            assert!(line.remove("time").unwrap().as_str().unwrap().ends_with('Z'));
            if !line.contains_key("dropped") {
                assert!(line.remove("address").unwrap().as_str().unwrap().starts_with("127.0.0.1:"));
            }
            Value::from(line)
        };
        await_line(&self.path(), &[part]).await.iter().map(parse).collect()
    }

    /// The user, call and outcome of those lines that follow `auth enable`.
    async fn summary_up_to(&self, part: &str) -> Vec<String> {
        let lines = self.up_to(part).await.into_iter().skip_while(|line| line["call"] != "Auth/AuthEnable").skip(1);
        lines.map(|line| ["user", "call", "outcome"].map(|name| line[name].as_str().unwrap_or("-")).join(" ")).collect()
    }
}

#[tokio::test]
async fn writes_have_their_keys_and_revisions_and_reads_have_no_line() {
    let log = AuditLog::new();
    let (_server, mut client) = log.server().await;
    let forged = "a\"}\n{\"user\":\"root\u{2028}\u{1f600}";
    client.put(forged, "hunter2", None).await.unwrap();
    client.get("a", None).await.unwrap();
    client.txn(Txn::new().and_then([TxnOp::get("a", None)])).await.unwrap();
    client.put([0xff], "hunter2", Some(PutOptions::new().with_lease(0x1f))).await.unwrap_err();

    let put = |key| TxnOp::put(key, "hunter2", None);
    let nested = Txn::new().and_then([put("inner")]).or_else([put("not inner")]);
    let txn = Txn::new().when([Compare::value("a", CompareOp::Equal, "hunter2")]).and_then([put("not taken")]);
    client.txn(txn.or_else([TxnOp::txn(nested), TxnOp::get("a", None), put("taken")])).await.unwrap();
    client.delete("a", Some(DeleteOptions::new().with_prefix().with_prev_key())).await.unwrap();

    let expected = json!([
        {"call": "KV/Put", "keys": [{"op": "put", "key": forged}], "revision": 2, "outcome": "ok"},
        {"call": "KV/Put", "keys": [{"op": "put", "key_base64": "/w==", "lease": "000000000000001f"}], "outcome": "failed",
            "error": "etcdserver: requested lease not found"},
        {"call": "KV/Txn", "keys": [{"op": "put", "key": "inner"}, {"op": "put", "key": "taken"}], "succeeded": false,
            "revision": 3, "outcome": "ok"},
        {"call": "KV/DeleteRange", "keys": [{"op": "delete", "key": "a", "range_end": "b"}], "revision": 4, "outcome": "ok"},
    ]);
    assert_eq!(Value::from(log.up_to("DeleteRange").await), expected);
    assert_eq!(log.path().metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

#[tokio::test]
async fn every_door_is_recorded_and_a_skipped_user_keeps_denials_and_administration() {
    let log = AuditLog::new();
    let host = format!("127.0.0.1:{}", free_port());
    let ui = format!("http://{host}");
    let (server, mut root, mut ann) =
        guarded(&[&log.flag(), "--audit-log-skip-users=root", "--listen-ui-urls", &ui]).await;

    ann.put("/ann/a", "1", None).await.unwrap();
    ann.lock("/ann/lock", None).await.unwrap();
    ann.get("/other", None).await.unwrap_err();
    ann.compact(1, None).await.unwrap_err();
    ann.watch("/other", None).await.unwrap().message().await.unwrap();
    assert!(log_in(&server, "hunter3", "hunter4").await.is_err());
    ask_with(&server.url(), "POST /v3/kv/put HTTP/1.0\r\nauthorization: hunter5", r#"{"key":"YQ=="}"#).await;
    let head = format!("POST /api HTTP/1.0\r\nhost: {host}\r\norigin: {ui}\r\ncontent-type: application/json");
    ask_with(&ui, &head, r#"{"login":{"name":"root","password":"hunter6"}}"#).await;

    root.put("/ann/a", "2", None).await.unwrap();
    root.delete("/gone", None).await.unwrap();
    for range in [None, Some(DeleteOptions::new().with_prefix())] {
        root.txn(Txn::new().and_then([TxnOp::delete("/gone", range)])).await.unwrap();
    }
    let snapshot = format!("snapshot save {}/snapshot", server.scratch().display());
    for line in ["undo /ann/a --to 2 --changed --yes", "forget /ann/a --yes", &snapshot] {
        server.run(&format!("{line} --user root:hunter2")).unwrap();
    }
    root.member_remove(0xabc).await.unwrap_err();
    root.user_change_password("ann", "hunter7").await.unwrap();

    let expected = [
        "ann KV/Put ok",
        "ann Lock/Lock ok",
        "ann KV/Range denied",
        "ann KV/Compact denied",
        "ann Watch/Watch denied",
        "- Auth/Authenticate denied",
        "- KV/Put denied",
        "root Auth/Authenticate denied",
        "root KV/DeleteRange ok",
        "root KV/Txn ok",
        "root KV/Txn ok",
        "root History/Forget ok",
        "root Maintenance/Snapshot ok",
        "root Cluster/MemberRemove failed",
        "root Auth/UserChangePassword ok",
    ];
    assert_eq!(log.summary_up_to("change the password of user 'ann'").await, expected);
    for part in [r#""undo_to":2"#, r#""member":"abc""#, r#""key":"/ann/lock/"#, r#""op":"forget""#] {
        log.up_to(part).await;
    }
}

#[tokio::test]
async fn a_write_is_recorded_even_if_its_client_leaves_before_the_answer() {
    let log = AuditLog::new();
    let (_server, mut client) = log.server().await;
    client.lock("lock", None).await.unwrap();
    let mut watch = client.watch("lock/", Some(etcd_client::WatchOptions::new().with_prefix())).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().created());

    tokio::select! {
        _ = client.lock("lock", None) => panic!("the lock is held"),
        joined = watch.message() => assert_eq!(joined.unwrap().unwrap().events().len(), 1),
    }
    let line = &log.up_to("ended before its answer").await[1];
    assert!(line["outcome"] == "unknown" && line["keys"][0]["key"].as_str().unwrap().starts_with("lock/"), "{line}");
}

#[tokio::test]
async fn no_line_is_lost_to_a_rotation_or_a_stop() {
    let log = AuditLog::new();
    std::fs::write(log.path(), "{torn").unwrap();
    let (mut server, mut client) = log.server().await;
    client.put("first", "", None).await.unwrap();
    assert_eq!(await_line(&log.path(), &["first"]).await[0], "{torn");

    std::fs::write(log.path(), "").unwrap();
    client.put("after a truncation", "", None).await.unwrap();
    assert_eq!(log.up_to("after a truncation").await.len(), 1);

    std::fs::rename(log.path(), log.path().with_extension("1")).unwrap();
    client.put("after a rename", "", None).await.unwrap();
    server.terminate();
    server.wait().await;
    assert_eq!(log.up_to("after a rename").await.len(), 1);
}

#[tokio::test]
async fn a_file_that_refuses_lines_counts_them_when_it_works_again() {
    let log = AuditLog::new();
    std::os::unix::fs::symlink("/dev/full", log.path()).unwrap();
    let (server, mut client) = log.server().await;
    for _ in 0..3 {
        client.put("a", "", None).await.unwrap();
    }
    Metrics::reach(&server.url(), DROPPED, 3.0).await;
    server.await_line("the audit log cannot be written").await;

    std::fs::remove_file(log.path()).unwrap();
    assert_eq!(log.up_to("dropped").await, [json!({"dropped": 3})]);
}

#[tokio::test]
async fn a_file_that_hangs_blocks_no_write_and_each_line_is_written_or_counted() {
    const WRITES: u64 = 80;

    let log = AuditLog::new();
    assert!(Command::new("mkfifo").arg(log.path()).status().unwrap().success());
    let pipe = std::fs::File::options().read(true).write(true).open(log.path()).unwrap();
    let (server, mut client) = log.server().await;
    let deletions: Vec<_> = (0..100).map(|nth| TxnOp::delete(format!("{nth:5000}"), None)).collect();
    for _ in 0..WRITES {
        client.txn(Txn::new().and_then(deletions.clone())).await.unwrap();
    }
    let dropped = Metrics::of(&server.url()).await.value(DROPPED) as u64;
    assert!(dropped > 0);

    let mut lines = BufReader::new(pipe).lines().map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
    for line in lines.by_ref().take((WRITES - dropped) as usize) {
        assert_eq!(line["keys"].as_array().unwrap().len(), 100);
        assert_eq!(line["keys"][0]["truncated"], true);
    }
    assert_eq!(lines.next().unwrap()["dropped"], dropped);
}

#[test]
fn a_file_that_cannot_be_opened_refuses_the_start() {
    let dir = TempDir::new().unwrap();
    let line =
        format!("--listen-client-urls=http://127.0.0.1:0 --data-dir={0}/data --audit-log={0}", dir.path().display());
    sternpost(&line).run().check_refusal("--audit-log: cannot write to");
}

#[tokio::test]
async fn denials_are_logged_and_counted_without_an_audit_log() {
    let (server, _, mut ann) = guarded(&[]).await;
    for name in ["hunter3", "ann", "ann"] {
        assert!(log_in(&server, name, "hunter4").await.is_err());
    }
    ann.put("hunter5", "", None).await.unwrap_err();

    let login = server.await_line(r#"invalid user ID or password" user="ann" from=127.0.0.1:"#).await;
    assert!(login.contains("WARN refused a login"), "{login}");
    let put = server.await_line(r#"KV/Put" reason="etcdserver: permission denied" user="ann" from=127.0.0.1:"#).await;
    assert!(put.contains("WARN denied a call") && !server.log().contains("hunter"), "{}", server.log());
    assert_eq!(Metrics::of(&server.url()).await.value(r#"sternpost_denied_calls_total{reason="login"}"#), 3.0);
}

#[test]
fn the_log_reaches_a_stdout_that_is_a_socket_as_under_systemd() {
    for name in ["stdout", "/dev/stdout"] {
        let server = Server::prepare(&[]);
        let (journal, stdout) = UnixStream::pair().unwrap();
        journal.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let mut command = sternpost(&format!("--audit-log={name} --listen-client-urls={} --data-dir", server.url()));
        let mut process =
            command.arg(server.data()).stdout(OwnedFd::from(stdout)).stderr(Stdio::null()).spawn().unwrap();

        while server.run("put colour blue").is_err() {
            assert_eq!(process.try_wait().unwrap(), None, "the server has ended");
        }
        let line = BufReader::new(journal).lines().next();
        process.kill().unwrap();
        process.wait().unwrap();
        assert!(line.unwrap().unwrap().contains(r#""call":"KV/Put""#));
    }
}
