//! What outlives a compaction: in the answers of the commands, and in the database file.

use etcd_client::{Client, GetOptions};
use kit::support::program::{Run, sternpost};
use kit::support::server::Server;
use serde_json::{Value, json};

use super::fleet::{Fleet, check_refusal, eventually};
use super::forgetting::files_with;

const PASSWORD: &str = "password-7f3a91";
const SECRET: &str = "/registry/secrets/shop/db";
const CONFIG: &str = "/registry/configmaps/shop/conf";
const NAMESPACE: &str = "/registry/namespaces/shop";

async fn connect(server: &Server) -> Client {
    Client::connect([server.url()], None).await.unwrap()
}

async fn put(client: &mut Client, key: &str, value: &str) -> i64 {
    client.put(key, value, None).await.unwrap().header().unwrap().revision()
}

/// Writes `old` and replaces it by `new`. Returns the revision of `old`.
async fn replace(client: &mut Client, key: &str, old: &str, new: &str) -> i64 {
    let revision = put(client, key, old).await;
    put(client, key, new).await;
    revision
}

/// Announces a compaction at the current revision, as an apiserver does, and returns that revision.
async fn announce(client: &mut Client) -> i64 {
    let revision = client.get("any", None).await.unwrap().header().unwrap().revision();
    put(client, "compact_rev_key", &revision.to_string()).await;
    revision
}

async fn compact_as_apiserver(client: &mut Client) {
    let revision = announce(client).await;
    client.compact(revision, None).await.unwrap();
}

fn value_at(server: &Server, key: &str, revision: i64) -> Option<String> {
    tokio::task::block_in_place(|| server.run(&format!("show {key} --at {revision} -o raw"))).ok()
}

/// Defragments, and searches the database file and its value files.
fn stores_password(server: &Server) -> bool {
    tokio::task::block_in_place(|| server.run("defrag")).unwrap();
    let files = files_with(&server.data(), PASSWORD.as_bytes());
    files.iter().any(|file| file.extension().is_some_and(|extension| extension == "redb" || extension == "val"))
}

fn encrypted(text: &str) -> String {
    format!("k8s:enc:aescbc:v1:key1:{text}")
}

fn object(kind: &str, name: &str) -> String {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "uid": name}, "data": {"a": PASSWORD}})
        .to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compaction_that_no_apiserver_announced_leaves_nothing_below_it() {
    let mut server = Server::start(&[]).await;
    let mut client = connect(&server).await;
    let old = replace(&mut client, CONFIG, PASSWORD, "new").await;
    compact_as_apiserver(&mut client).await;
    assert_eq!(value_at(&server, CONFIG, old).unwrap(), PASSWORD);
    assert!(stores_password(&server));

    let now = put(&mut client, "other", "1").await;
    assert_eq!(client.compact(now, None).await.unwrap().header().unwrap().revision(), now);
    assert_eq!(value_at(&server, CONFIG, old), None);
    server.await_line("a compaction dropped the kept history").await;
    check_refusal(client.compact(now, None).await, "has been compacted");
    check_refusal(client.compact(now + 1, None).await, "future revision");

    server.kill();
    server.start_again().await;
    assert_eq!(value_at(&server, CONFIG, old), None);
    assert_eq!(value_at(&server, CONFIG, now).unwrap(), "new");
    assert!(!stores_password(&server));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_compaction_is_refused_as_by_etcd_and_leaves_nothing_below_it() {
    let mut server = Server::start(&["--history-retention=24h"]).await;
    let mut client = connect(&server).await;
    let old = replace(&mut client, CONFIG, PASSWORD, "new").await;
    client.compact(old + 1, None).await.unwrap();
    server.kill();
    server.take_back("--history-retention=24h");
    server.start_again().await;
    assert_eq!(value_at(&server, CONFIG, old).unwrap(), PASSWORD);

    check_refusal(connect(&server).await.compact(old + 1, None).await, "has been compacted");
    assert_eq!(value_at(&server, CONFIG, old), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_automatic_compaction_keeps_history_only_in_a_store_of_kubernetes() {
    for (last_key, is_kept) in [("/tenant/namespaces/kube-system", true), ("compact_rev_key", true), ("/b/c", false)] {
        let server = Server::start(&["--auto-compaction-retention=1s"]).await;
        let mut client = connect(&server).await;
        for key in ["/a", "/a/b", last_key] {
            put(&mut client, key, "0").await;
        }
        let old = replace(&mut client, "/app/key", "old", "new").await;
        let at_old = || Some(GetOptions::new().with_revision(old));
        eventually(async || client.get("/app/key", at_old()).await.err().ok_or("not compacted")).await;

        assert_eq!(value_at(&server, "/app/key", old).is_some(), is_kept, "{last_key}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_keeps_what_an_automatic_compaction_keeps() {
    for (key, is_kept) in [("compact_rev_key", true), ("other", false)] {
        let mut forced = Server::start(&[]).await;
        let mut client = connect(&forced).await;
        put(&mut client, key, "0").await;
        let config = replace(&mut client, CONFIG, "old", "new").await;
        let secret = replace(&mut client, SECRET, PASSWORD, "new").await;
        forced.kill();

        let salvaged = Server::prepare(&[]);
        sternpost("verify --salvage").arg(salvaged.data()).arg(forced.data()).run().printed();
        forced.give(&["--force-new-cluster"]);

        for (name, mut server) in [("forced", forced), ("salvaged", salvaged)] {
            server.start_again().await;
            assert_eq!(value_at(&server, SECRET, secret), None, "{name} {key}");
            assert_eq!(value_at(&server, CONFIG, config).is_some(), is_kept, "{name} {key}");
            assert!(!stores_password(&server), "{name} {key}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_member_keeps_the_plaintext_of_a_secret_or_of_what_encryption_has_replaced() {
    let fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, follower, _] = fleet.roles().await;
    let mut client = fleet.client(leader).await;
    let mut gone = Vec::new();
    for (key, new) in [(SECRET, "new".to_owned()), ("/a/b/secrets/n/s", "new".to_owned()), (CONFIG, encrypted("1"))] {
        gone.push((key, replace(&mut client, key, PASSWORD, &new).await));
    }
    let made_again = "/registry/example.com/widgets/shop/w";
    gone.push((made_again, put(&mut client, made_again, PASSWORD).await));
    client.delete(made_again, None).await.unwrap();
    put(&mut client, made_again, &encrypted("1")).await;

    let mut kept = Vec::new();
    for (key, old, new) in [
        ("/registry/pods/secrets/p", "old".to_owned(), "new".to_owned()),
        ("/other/secrets/shop/db", encrypted("1"), encrypted("2")),
        (CONFIG, encrypted("2"), encrypted("3")),
    ] {
        kept.push((key, replace(&mut client, key, &old, &new).await, old));
    }

    let revision = announce(&mut client).await;
    announce(&mut client).await;
    fleet.client(follower).await.compact(revision, None).await.unwrap();

    for (nth, server) in fleet.servers.iter().enumerate() {
        // A linearizable read waits until this member has applied the compaction.
        fleet.get(nth, SECRET).await;
        for (key, at) in &gone {
            assert_eq!(value_at(server, key, *at), None, "{key} at m{nth}");
        }
        for (key, at, old) in &kept {
            assert_eq!(value_at(server, key, *at).as_ref(), Some(old), "{key} at m{nth}");
        }
        assert!(!stores_password(server), "m{nth}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plaintext_that_was_kept_goes_at_the_next_compaction_and_the_log_says_so_once() {
    let mut server = Server::start(&["--history-retention=24h", "--history-plaintext-secrets"]).await;
    let mut client = connect(&server).await;
    let secret = replace(&mut client, SECRET, PASSWORD, "new").await;
    let config = replace(&mut client, CONFIG, "old", "new").await;
    client.compact(config + 1, None).await.unwrap();
    server.kill();
    server.take_back("--history-plaintext-secrets");
    server.start_again().await;
    assert_eq!(value_at(&server, SECRET, secret).unwrap(), PASSWORD);

    let mut client = connect(&server).await;
    for _ in 0..3 {
        // The compaction is at the very revision that replaces the Secret.
        let later = replace(&mut client, SECRET, PASSWORD, "new").await;
        client.compact(later + 1, None).await.unwrap();
        assert_eq!([secret, later].map(|at| value_at(&server, SECRET, at)), [None, None]);
    }
    assert_eq!(value_at(&server, CONFIG, config).unwrap(), "old");
    assert!(!stores_password(&server));

    server.terminate();
    server.wait().await;
    let log = server.log();
    let lines: Vec<_> = log.lines().filter(|line| line.contains("kept history with plaintext")).collect();
    assert!(matches!(lines[..], [line] if line.contains("/registry/secrets/")), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plaintext_that_only_one_member_has_kept_goes_although_another_gets_the_compaction() {
    for is_down in [false, true] {
        // The first flag keeps Secrets as 0.8.0 does. The second drops a member's history, as a lack of space does.
        let flags = ["--history-plaintext-secrets", "--history-retention=0"];
        let mut fleet = Fleet::default();
        for arguments in [&flags[..], &flags[..], &flags[..1]] {
            fleet.prepare("http", arguments).await;
        }
        fleet.start_initial_members().await;
        fleet.roles().await;
        let mut client = fleet.client(2).await;
        let secret = replace(&mut client, SECRET, PASSWORD, "new").await;
        let config = replace(&mut client, CONFIG, "old", "new").await;
        compact_as_apiserver(&mut client).await;
        for nth in 0..3 {
            fleet.get(nth, SECRET).await;
            assert_eq!(stores_password(&fleet.servers[nth]), nth == 2, "m{nth}");
        }

        for server in &mut fleet.servers {
            server.kill();
            flags.iter().for_each(|flag| server.take_back(flag));
        }
        fleet.start(&[0, 1, 2]).await;
        fleet.get(2, SECRET).await;
        assert_eq!(value_at(&fleet.servers[2], SECRET, secret).as_deref(), Some(PASSWORD));

        if is_down {
            fleet.stop(2).await;
        }
        fleet.put(0, "later", "1").await;
        compact_as_apiserver(&mut fleet.client(0).await).await;
        if is_down {
            fleet.start(&[2]).await;
        }

        fleet.servers[2].await_line("kept history with plaintext").await;
        let keeper = &fleet.servers[2];
        assert_eq!(value_at(keeper, SECRET, secret), None, "{is_down}");
        assert_eq!(value_at(keeper, CONFIG, config).unwrap(), "old");
        assert!(!stores_password(keeper));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gap_in_a_part_of_the_folder_spares_no_plaintext() {
    let mut server = Server::start(&["--history-plaintext-secrets"]).await;
    let mut client = connect(&server).await;
    let secret = replace(&mut client, SECRET, PASSWORD, "new").await;
    compact_as_apiserver(&mut client).await;
    replace(&mut client, "/registry/secrets/", "old", "new").await;
    server.run("forget /registry/secrets/").unwrap();
    server.kill();
    server.take_back("--history-plaintext-secrets");
    server.start_again().await;
    assert_eq!(value_at(&server, SECRET, secret).unwrap(), PASSWORD);

    let mut client = connect(&server).await;
    put(&mut client, "later", "1").await;
    compact_as_apiserver(&mut client).await;
    assert_eq!(value_at(&server, SECRET, secret), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undo_that_may_lack_keys_names_their_folder_and_fails() {
    let keeps_secrets = "--history-plaintext-secrets";
    for (flag, forgotten, lacking) in [
        ("--history-skip=", None, Some("/registry/secrets/")),
        ("--history-skip=/registry/secrets/", None, Some("/registry/secrets/")),
        (keeps_secrets, Some(SECRET), Some(SECRET)),
        (keeps_secrets, Some("--prefix /registry/secrets/other/"), None),
        (keeps_secrets, None, None),
    ] {
        let server = Server::start(&[flag]).await;
        let mut client = connect(&server).await;
        let objects = [(SECRET, object("Secret", "db")), (CONFIG, object("ConfigMap", "conf"))];
        put(&mut client, NAMESPACE, &object("Namespace", "shop")).await;
        for (key, value) in &objects {
            put(&mut client, key, value).await;
        }
        let terminating = json!({"name": "shop", "uid": "shop", "deletionTimestamp": "2027-01-01T00:00:00Z"});
        let terminating = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": terminating});
        put(&mut client, NAMESPACE, &terminating.to_string()).await;
        replace(&mut client, "/registry/secrets/other/s", "old", "new").await;
        for key in [SECRET, CONFIG, NAMESPACE] {
            client.delete(key, None).await.unwrap();
        }
        put(&mut client, "later", "1").await;
        compact_as_apiserver(&mut client).await;
        if let Some(keys) = forgotten {
            server.run(&format!("forget {keys}")).unwrap();
        }

        let undo = server.client_command("undo ns/shop --yes --no-wait").run();
        let printed = format!("{}{}", undo.stdout, undo.stderr);
        assert_eq!(undo.status.code(), Some(i32::from(lacking.is_some())), "{flag} {forgotten:?}: {printed}");
        if let Some(lacking) = lacking {
            assert!(undo.stderr.contains(lacking) && undo.stderr.contains("--backup"), "{printed}");
        }
        assert_eq!(client.get(CONFIG, None).await.unwrap().count(), 1, "{printed}");
        assert_eq!(client.get(SECRET, None).await.unwrap().count(), i64::from(lacking.is_none()), "{printed}");
    }
}

#[tokio::test]
async fn json_has_the_values_of_secrets_only_on_request() {
    let server = Server::start(&[]).await;
    let mut client = connect(&server).await;
    replace(&mut client, SECRET, "{}", &object("Secret", "db")).await;
    replace(&mut client, "/elsewhere", &object("Secret", "db"), "{}").await;

    for command in ["history --prefix / --all", "diff --prefix / --from 2 --to 4", "history /elsewhere"] {
        let hidden = server.run(&format!("{command} -o json")).unwrap();
        assert!(!hidden.contains(PASSWORD), "{command}: {hidden}");
        let last: Value = serde_json::from_str(hidden.lines().last().unwrap()).unwrap();
        assert_eq!(last["redacted"], true, "{command}: {hidden}");
        assert!(server.run(&format!("{command} -o json --show-secrets")).unwrap().contains(PASSWORD), "{command}");
    }
}
