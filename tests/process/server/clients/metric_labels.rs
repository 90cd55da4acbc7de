//! `/metrics` needs no login, so it names neither keys nor clients, and obeys `--host-whitelist` at a metrics URL too.

use etcd_client::{Compare, CompareOp, Txn, TxnOp};
use kit::support::page::{Metrics, ask, ask_with};
use kit::support::server::{Server, free_port};

use super::connected;

#[tokio::test]
async fn only_the_built_in_types_of_kubernetes_become_labels() {
    let (server, mut client) = connected().await;
    for key in [
        "/sessions/hush/user",
        "hush/user",
        "/registry/hush/a",
        "/registry/hush.example/hush/a",
        "/registry/podshush/a",
        "/registry/services/hush/a",
        "/registry/services/specs/hush/hush",
        "/registry/minions/hush",
    ] {
        let create =
            Txn::new().when([Compare::version(key, CompareOp::Equal, 0)]).and_then([TxnOp::put(key, "", None)]);
        assert!(client.txn(create.clone()).await.unwrap().succeeded());
        assert!(!client.txn(create).await.unwrap().succeeded());
    }

    let (_, page) = ask(&server.url(), "GET", "/metrics").await;
    assert!(!page.contains("hush") && !page.contains("127.0.0.1"), "{page}");
    let metrics = Metrics::of(&server.url()).await;
    for (sample, value) in [
        (r#"sternpost_writes_total{prefix="other"}"#, 5.0),
        (r#"sternpost_writes_total{prefix="/registry/services/"}"#, 2.0),
        (r#"sternpost_writes_total{prefix="/registry/minions/"}"#, 1.0),
        (r#"sternpost_txn_conflicts_total{resource="(other)"}"#, 6.0),
        (r#"sternpost_txn_conflicts_total{resource="services"}"#, 1.0),
        (r#"sternpost_txn_conflicts_total{resource="nodes"}"#, 1.0),
    ] {
        assert_eq!(metrics.value(sample), value, "{sample}");
    }
}

#[tokio::test]
async fn a_metrics_url_refuses_a_name_that_is_not_listed_except_to_probes() {
    let url = format!("http://127.0.0.1:{}", free_port());
    let _server = Server::start(&["--listen-metrics-urls", &url, "--host-whitelist=a,127.0.0.1"]).await;
    for (path, host, expected) in [
        ("/metrics", "rebound.example", 421),
        ("/metrics", "a:1", 200),
        ("/metrics", "192.0.2.1:9090", 200),
        ("/livez", "balancer.example", 200),
    ] {
        let head = format!("GET {path} HTTP/1.0\r\nhost: {host}");
        assert_eq!(ask_with(&url, &head, "").await.0, expected, "{path} {host}");
    }
}
