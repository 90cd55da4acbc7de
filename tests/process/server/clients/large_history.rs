//! The history of many versions and of deep objects, and units in flags and commands.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use etcd_client::{Client, Txn, TxnOp};
use kit::support::server::Server;

use super::connected;

#[tokio::test]
async fn a_long_history_of_a_prefix_has_its_versions_in_order_among_those_of_other_keys() {
    let server = Server::start(&["--max-txn-ops=1000", "--recent-changes=10000"]).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    let mut expected = Vec::new();
    // The prefix is busy, rests for long, and is busy again.
    for round in 0..60 {
        let folders = if (23..55).contains(&round) { ["/a", "/z"] } else { ["/m", "/z"] };
        let keys = (0..1000).map(|nth| format!("{}/{nth}", folders[usize::from(nth % 10 == 0)]));
        let puts: Vec<_> = keys.clone().map(|key| TxnOp::put(key, "v", None)).collect();
        let revision = client.txn(Txn::new().and_then(puts)).await.unwrap().header().unwrap().revision();
        expected.extend(keys.filter(|key| key.starts_with("/m/")).map(|key| format!("{revision}  {key}")));
    }
    for line in ["history --all --prefix /m/", "history --all --prefix /m/ --limit 99999"] {
        let output = server.run(line).unwrap();
        let listed = output.lines().filter_map(|line| Some(line.split_once("  rev ")?.1.rsplit_once("  ")?.0));
        assert!(listed.eq(&expected), "{line}");
    }
}

#[tokio::test]
async fn an_undo_of_a_deep_object_keeps_the_living_uid_and_raises_the_generation() {
    let (server, mut client) = connected().await;
    let key = "/registry/example.com/widgets/shop/w";
    let widget = |uid: &str, generation: u8, leaf: u8| {
        let metadata = format!(r#"{{"generation":{generation},"name":"w","uid":"{uid}"}}"#);
        let spec = format!("{}{leaf}{}", r#"{"a":"#.repeat(500), "}".repeat(500));
        format!("{{\"apiVersion\":\"example.com/v1\",\"kind\":\"Widget\",\"metadata\":{metadata},\"spec\":{spec}}}\n")
    };
    client.put(key, widget("old", 1, 1), None).await.unwrap();
    client.put(key, widget("new", 5, 2), None).await.unwrap();
    server.run(&format!("undo {key} --to 2 --changed --yes")).unwrap();
    assert_eq!(client.get(key, None).await.unwrap().kvs()[0].value_str().unwrap(), widget("new", 6, 1));
}

#[tokio::test]
async fn the_plan_of_an_undo_does_not_hold_the_changed_fields_of_all_keys() {
    const KEYS: usize = 40;
    let (server, mut client) = connected().await;
    for leaf in [0, 1] {
        // Each of 100 fields has the long name in its path: 6 MB of changes from 60 KB.
        let fields: Vec<String> = (0..100).map(|nth| format!(r#""{nth}":{leaf}"#)).collect();
        let value = format!(r#"{{"{}":{{{}}}}}"#, "k".repeat(60_000), fields.join(","));
        for nth in 0..KEYS {
            client.put(format!("/app/{nth}"), value.clone(), None).await.unwrap();
        }
    }
    let line = format!("undo --prefix /app/ --changed --dry-run --to {}", 1 + KEYS);
    let mut undo = server.client_command(&line).stdout(Stdio::piped()).spawn().unwrap();
    // The plan is complete before its counts are printed. The command then waits for this pipe.
    let mut output = BufReader::new(undo.stdout.take().unwrap()).lines();
    assert!(output.next().unwrap().unwrap().starts_with("restores 0, overwrites 40,"));
    let status = std::fs::read_to_string(format!("/proc/{}/status", undo.id())).unwrap();
    undo.kill().unwrap();
    undo.wait().unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let peak_kib: usize = peak.trim_end_matches("kB").trim().parse().unwrap();
    assert!(peak_kib < 120 << 10, "{peak_kib} KiB");
}

#[tokio::test]
async fn flags_and_commands_take_units() {
    let flags =
        ["--quota-backend-bytes=1.5GiB", "--history-retention=7d", "--cache-bytes=16M", "--election-timeout=4s"];
    let server = Server::start(&flags).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    assert_eq!(client.status().await.unwrap().db_size_quota(), 3 << 29);
    assert_eq!(client.lease_grant(1, None).await.unwrap().ttl(), 6);
    client.put("/x", "red", None).await.unwrap();
    for since in ["1W", "1.5h", "Yesterday"] {
        assert!(server.run(&format!("history /x --since {since}")).unwrap().contains("(none) -> red"), "{since}");
    }
}
