//! What dashboards, log collectors and scripts that were written for etcd read.

use etcd_client::{GetOptions, PutOptions, Txn, TxnOp, TxnOpResponse};
use kit::support::page::{Metrics, ask_with};
use kit::support::server::Server;

use super::connected;

const KEYS: &str = "etcd_debugging_mvcc_keys_total";

#[tokio::test]
async fn the_number_of_keys_follows_puts_deletions_and_restarts() {
    let (mut server, mut client) = connected().await;
    Metrics::reach(&server.url(), KEYS, 0.0).await;
    for group in 0..4 {
        let puts: Vec<_> = (0..100).map(|number| TxnOp::put(format!("{group}/{number}"), "", None)).collect();
        client.txn(Txn::new().and_then(puts)).await.unwrap();
    }
    Metrics::reach(&server.url(), KEYS, 400.0).await;
    client.put("0/0", "again", None).await.unwrap();
    client.delete("0/1", None).await.unwrap();
    Metrics::reach(&server.url(), KEYS, 399.0).await;
    server.kill();
    server.start_again().await;
    Metrics::reach(&server.url(), KEYS, 399.0).await;
}

#[tokio::test]
async fn a_new_node_has_raft_indexes() {
    let server = Server::start(&[]).await;
    let (_, status) = ask_with(&server.url(), "POST /v3/maintenance/status HTTP/1.0\r\nhost: a", "{}").await;
    assert!(status.contains(r#""raftIndex":"1""#) && status.contains(r#""raftAppliedIndex":"1""#), "{status}");
}

#[tokio::test]
async fn a_keys_only_range_reports_leases() {
    let (_server, mut client) = connected().await;
    let lease = client.lease_grant(600, None).await.unwrap().id();
    client.put("a", "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    let options = Some(GetOptions::new().with_prefix().with_keys_only());
    let mut replies = vec![client.get("a", options.clone()).await.unwrap()];
    for others in [vec![], vec![TxnOp::put("b", "", None)]] {
        let operations = [vec![TxnOp::get("a", options.clone())], others].concat();
        let reply = client.txn(Txn::new().and_then(operations)).await.unwrap();
        let TxnOpResponse::Get(reply) = reply.op_responses().remove(0) else { panic!("{reply:?}") };
        replies.push(reply);
    }
    for reply in replies {
        assert_eq!((reply.kvs()[0].lease(), reply.kvs()[0].value()), (lease, &b""[..]));
    }
}

#[tokio::test]
async fn json_lines_with_etcds_fields_are_appended_to_a_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("etcd.log");
    std::fs::write(&file, "earlier\n").unwrap();
    let mut server = Server::start(&["--log-format=json", &format!("--log-outputs=stderr,{}", file.display())]).await;
    server.terminate();
    assert!(server.wait().await.success());
    let log = server.log();
    assert_eq!(std::fs::read_to_string(&file).unwrap(), format!("earlier\n{log}"));
    let last = log.lines().last().unwrap();
    assert!(last.starts_with(r#"{"level":"info","ts":"20"#) && last.ends_with(r#","msg":"stopped"}"#), "{last}");
    for line in log.lines() {
        let fields: std::collections::BTreeMap<String, String> = serde_json::from_str(line).expect(line);
        assert!(["info", "warn"].contains(&fields["level"].as_str()), "{line}");
    }
}

#[tokio::test]
async fn a_log_file_that_cannot_be_opened_refuses_the_start() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("missing/etcd.log").display().to_string();
    let mut server = Server::prepare(&["--log-outputs", &file]);
    server.spawn();
    assert_eq!(server.wait().await.code(), Some(1));
    assert!(
        server.log().starts_with(&format!("sternpost: --log-outputs: cannot write to {file}: ")),
        "{}",
        server.log()
    );
    assert!(!server.data().exists());
}
