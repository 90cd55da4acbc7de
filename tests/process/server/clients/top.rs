//! The command `top` on one server: its groups, its sizes, its rates, and what a user sees.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::{Duration, Instant};

use etcd_client::{Client, Compare, CompareOp, GetOptions, Permission, Txn, TxnOp, WatchOptions};
use kit::size;
use kit::support::page::{Metrics, ask_with};
use kit::support::program::Run;
use kit::support::server::Server;

use super::connected;
use super::users::guarded;

/// The columns of a table with sizes, before the name.
const KEYS: usize = 0;
const WRITES: usize = 3;
const READS: usize = 5;
const WATCHERS: usize = 6;
const CONFLICTS: usize = 7;

/// The output of `top --once`.
#[derive(Debug)]
struct TopOutput(String);

impl TopOutput {
    fn of(server: &Server, flags: &str) -> TopOutput {
        TopOutput(server.client_command(&format!("top --once {flags}")).run().printed())
    }

    /// The cells of each row below a heading.
    fn below(&self, heading: &str) -> Vec<Vec<&str>> {
        let lines = self.0.lines().skip_while(|line| !line.contains(heading)).skip(1);
        let rows = lines.take_while(|line| !line.is_empty());
        // These rows have the read by which the test has waited for its server.
        let rows = rows.filter(|line| !line.ends_with("(top level)") && !line.ends_with(r"\x00"));
        rows.map(|line| line.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect()).collect()
    }

    fn names(&self, heading: &str) -> Vec<&str> {
        self.below(heading).iter().map(|row| *row.last().unwrap()).collect()
    }

    /// 0 if there is no such row.
    fn number(&self, name: &str, column: usize) -> f64 {
        let rows = self.below("WRITTEN/s");
        rows.iter().find(|row| row.last() == Some(&name)).map_or(0.0, |row| row[column].parse().unwrap())
    }

    /// Each row as `name=keys,bytes,old`.
    fn sizes(&self) -> Vec<String> {
        self.below("WRITTEN/s").iter().map(|row| format!("{}={}", row.last().unwrap(), row[..3].join(","))).collect()
    }
}

/// Repeats some requests until the table shows them: on a busy machine they may leave the window before it is printed.
async fn await_table(
    server: &Server,
    flags: &str,
    mut requests: impl AsyncFnMut(),
    shows: impl Fn(&TopOutput) -> bool,
) -> TopOutput {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        requests().await;
        let table = TopOutput::of(server, flags);
        if shows(&table) {
            return table;
        }
        assert!(Instant::now() < deadline, "{}", table.0);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Puts a key whose bytes with its value are `bytes`.
async fn put_sized(client: &mut Client, key: &str, bytes: usize) {
    client.put(key, vec![b'v'; bytes - key.len()], None).await.unwrap();
}

#[tokio::test]
async fn sizes_are_summed_by_resource_namespace_and_prefix_from_memory_and_file() {
    let server = Server::start(&["--recent-changes=4"]).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    for (key, bytes) in [
        ("/registry/pods/shop/a", 100),
        ("/registry/pods/shop/a", 110),
        ("/registry/pods/blog/b", 200),
        ("/registry/example.com/widgets/shop/w", 400),
        ("/registry/minions/n", 50),
        ("/app/users/7/\x1b[2J", 30),
        ("/app/gone/x", 20),
        ("/registry/pods/shop/a", 120),
    ] {
        put_sized(&mut client, key, bytes).await;
    }
    client.delete("/app/gone/x", None).await.unwrap();
    let table = TopOutput::of(&server, "--sort bytes");
    let by_resource = [
        "widgets.example.com=1,400 B,0 B",
        "pods=2,320 B,210 B",
        "nodes=1,50 B,0 B",
        "/app/users/=1,30 B,0 B",
        "/app/gone/=0,0 B,31 B",
        "(total)=5,800 B,241 B",
    ];
    assert_eq!(table.sizes(), by_resource);
    assert_eq!(table.below("LARGEST")[0], ["400 B", "/registry/example.com/widgets/shop/w"]);
    assert_eq!(table.names("LARGEST")[4], r"/app/users/7/\x1b[2J");
    let sizes = |flags| TopOutput::of(&server, flags).sizes();
    assert_eq!(
        sizes("--by namespace --sort bytes --limit 2"),
        ["shop=2,520 B,210 B", "blog=1,200 B,0 B", "(total, with 2 more)=5,800 B,241 B"]
    );
    assert_eq!(sizes("-n blog"), ["pods=1,200 B,0 B", "(total)=1,200 B,0 B"]);
    assert_eq!(sizes("--by prefix --prefix /registry/pods/ --sort old")[0], "/registry/pods/shop/=1,120 B,210 B");
    assert_eq!(sizes("--etcd-prefix /other --depth 1 --sort keys")[0], "/registry/=4,770 B,210 B");
    let json = server.run("top --once -n blog -o json").unwrap();
    assert!(
        json.contains(r#""rows":[{"bytes":200,"conflicts_per_second":0.0,"keys":1,"name":"pods","old_bytes":0,"#),
        "{json}"
    );
    // A later table has later writes.
    put_sized(&mut client, "/registry/pods/blog/c", 40).await;
    await_table(&server, "-n blog", async || {}, |table| table.number("pods", KEYS) == 2.0).await;
}

#[tokio::test]
async fn the_busiest_group_key_and_client_come_first_and_watchers_count_while_they_are_open() {
    let (server, mut client) = connected().await;
    let all_pods = Some(WatchOptions::new().with_prefix());
    let mut watch = client.watch("/registry/pods/", all_pods).await.unwrap();
    watch.message().await.unwrap();
    let mut requests = async || {
        for _ in 0..5 {
            let guard = [Compare::version("/registry/leases/a/hot", CompareOp::Greater, -1)];
            let update = Txn::new().when(guard).and_then([TxnOp::put("/registry/leases/a/hot", "1", None)]);
            client.txn(update.or_else([TxnOp::get("/registry/leases/a/hot", None)])).await.unwrap();
        }
        client.put("/registry/pods/a/b", "1", None).await.unwrap();
        client.get("/registry/secrets/", Some(GetOptions::new().with_prefix())).await.unwrap();
    };
    let table = await_table(&server, "", &mut requests, |table| table.number("secrets", READS) > 0.0).await;
    assert_eq!(table.names("WRITTEN/s"), ["leases", "pods", "secrets", "(total)"]);
    assert!(table.number("leases", WRITES) > table.number("pods", WRITES) && table.number("leases", READS) == 0.0);
    assert_eq!(table.names("HOTTEST"), ["/registry/leases/a/hot", "/registry/pods/a/b", "/registry/secrets/*"]);
    assert_eq!(table.number("pods", WATCHERS), 1.0);
    await_table(&server, "--sort reads", &mut requests, |table| table.names("WRITTEN/s")[0] == "secrets").await;
    let is_first = |table: &TopOutput| table.names("WRITTEN/s")[0].starts_with("127.0.0.1 tonic/");
    await_table(&server, "--by client", &mut requests, is_first).await;
    drop(watch);
    await_table(&server, "", async || {}, |table| table.number("(total)", WATCHERS) == 0.0).await;
}

#[tokio::test]
async fn a_user_sees_only_readable_keys_and_no_other_user() {
    let (server, mut root, mut ann) = guarded(&[]).await;
    root.role_grant_permission("ann", Permission::read("/shared/open")).await.unwrap();
    root.role_grant_permission("ann", Permission::write("/hidden/").with_prefix()).await.unwrap();
    let mut requests = async || {
        for key in ["/hidden/a", "/shared/hidden", "/shared/open", "/ann/a"] {
            put_sized(&mut root, key, 50).await;
        }
        root.get("/shared/", Some(GetOptions::new().with_prefix())).await.unwrap();
        ann.get("/ann/a", None).await.unwrap();
    };
    // Root's count is there first, and must not serve her.
    let of_root =
        await_table(&server, "--user root:hunter2", &mut requests, |table| table.0.contains("/shared/*")).await;
    assert_eq!(of_root.number("(total)", KEYS), 4.0);
    let table = await_table(&server, "--user ann:hunter2", &mut requests, |table| table.0.contains("HOTTEST")).await;
    assert!(!table.0.contains("hidden") && table.number("/shared/", READS) == 0.0, "{}", table.0);
    assert_eq!([table.number("/shared/", KEYS), table.number("(total)", KEYS)], [1.0, 2.0]);
    let has_both = |table: &TopOutput| table.0.contains("ann@127.0.0.1") && table.0.contains("(other users)");
    let clients = await_table(&server, "--user ann:hunter2 --by client", &mut requests, has_both).await;
    assert!(!clients.0.contains("root"), "{}", clients.0);
    root.user_revoke_role("ann", "ann").await.unwrap();
    let table = TopOutput::of(&server, "--user ann:hunter2");
    assert!(!table.0.contains("/ann/") && !table.0.contains("/shared/"), "{}", table.0);
    assert!(server.run("top --once").unwrap_err().contains("give --user"));
}

#[tokio::test]
async fn very_many_prefixes_keep_the_total_and_the_largest() {
    let server = Server::start(&["--max-txn-ops=1000", "--recent-changes=8000"]).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    let thousands = size(16, 200, 1000);
    for thousand in 0..thousands {
        let puts: Vec<_> = (0..1000).map(|nth| TxnOp::put(format!("/many/{thousand}-{nth}/a"), "", None)).collect();
        client.txn(Txn::new().and_then(puts)).await.unwrap();
    }
    put_sized(&mut client, "/many/0-7/b", 500).await;
    let table = TopOutput::of(&server, "--sort bytes --limit 1");
    let rows = table.below("WRITTEN/s");
    assert_eq!([rows[0][KEYS], rows[0][7]], ["2", "/many/0-7/"]);
    assert_eq!(rows[1][KEYS], (thousands * 1000 + 1).to_string());
    assert!(rows[1][7].starts_with("(total, with over "), "{}", table.0);
}

#[tokio::test]
async fn tables_go_on_after_a_restart_and_bad_requests_are_named() {
    let (mut server, _client) = connected().await;
    let mut command = server.client_command("top -o json --interval 100ms");
    let mut top = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut tables = BufReader::new(top.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(tables.next().unwrap().contains(r#""revision":1,"#));
    server.kill();
    server.start_again().await;
    Client::connect([server.url()], None).await.unwrap().put("/later/a", "1", None).await.unwrap();
    assert!(tables.by_ref().take(600).any(|table| table.contains("/later/")));
    drop(tables);
    assert_eq!(top.wait().unwrap().code(), Some(141));
    let complaint = server.run(&format!("top --once --prefix {}", "x".repeat(300))).unwrap_err();
    assert!(complaint.contains("may have 256 bytes"), "{complaint}");
}

#[tokio::test]
async fn only_a_transaction_that_loses_its_write_is_a_conflict() {
    let (server, mut client) = connected().await;
    let if_version = |key, version| Txn::new().when([Compare::version(key, CompareOp::Equal, version)]);
    let put = |key| [TxnOp::put(key, "v", None)];
    let get_all = || [TxnOp::get("/", Some(GetOptions::new().with_prefix()))];
    let nested_get = || [TxnOp::txn(Txn::new().and_then(get_all()))];
    let (pod, node) = ("/registry/pods/shop/a", "/registry/minions/n");

    let mut conflicts = 0.0;
    let mut requests = async || {
        for (txn, succeeds) in [
            (if_version(pod, -1).and_then(put(pod)), false),
            (if_version(pod, -1).and_then([TxnOp::delete(pod, None)]).or_else(get_all()), false),
            (if_version("/absent", 0).and_then(put(node).into_iter().chain(get_all()).collect::<Vec<_>>()), true),
            (if_version(node, -1).and_then(put(node)).or_else(put(node)), false),
            (if_version(node, -1).and_then(get_all()), false),
            (if_version(pod, -1).and_then(put(pod)).or_else(nested_get()), false),
            (if_version(node, -1).and_then(nested_get()), false),
        ] {
            assert_eq!(client.txn(txn).await.unwrap().succeeded(), succeeds);
        }
        conflicts += 3.0;
    };
    let table =
        await_table(&server, "--sort conflicts", &mut requests, |table| table.number("pods", CONFLICTS) > 0.0).await;
    assert_eq!(table.names("WRITTEN/s")[0], "pods");
    assert_eq!(table.names("CONTENDED"), [pod]);
    assert_eq!(table.number("(total)", CONFLICTS), table.number("pods", CONFLICTS));

    await_table(&server, "--by client --sort conflicts", requests, |table| table.0.contains("CONTENDED")).await;
    assert_eq!(Metrics::of(&server.url()).await.value(r#"sternpost_txn_conflicts_total{resource="pods"}"#), conflicts);
}

#[tokio::test]
async fn a_conflict_through_the_gateway_names_the_user_agent() {
    let (server, _client) = connected().await;
    // The key is /jobs/a, which does not exist.
    let txn = r#"{"compare": [{"key": "L2pvYnMvYQ==", "target": "VERSION", "version": "1"}],
        "success": [{"request_put": {"key": "L2pvYnMvYQ=="}}]}"#;
    let head = "POST /v3/kv/txn HTTP/1.0\r\nhost: a\r\nuser-agent: app/1";
    let requests = async || assert_eq!(ask_with(&server.url(), head, txn).await.0, 200);

    await_table(&server, "--by client --sort conflicts", requests, |table| table.0.contains("127.0.0.1 app/1")).await;
}
