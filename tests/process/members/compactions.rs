//! What outlives a compaction: in the answers of the commands, and in the database file.

use etcd_client::{Client, GetOptions};
use kit::support::program::{Run, sternpost};
use kit::support::server::Server;
use serde_json::{Value, json};

use super::fleet::{Fleet, check_refusal, eventually};
use super::forgetting::files_with;

/// Compression leaves these bytes as they are, so a search of the files finds them.
pub(super) const PASSWORD: &str = "Zq7f3a91Xw5KdV0j";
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

pub(super) async fn compact_as_apiserver(client: &mut Client) {
    let revision = announce(client).await;
    client.compact(revision, None).await.unwrap();
}

pub(super) fn value_at(server: &Server, key: &str, revision: i64) -> Option<String> {
    tokio::task::block_in_place(|| server.run(&format!("show {key} --at {revision} -o raw"))).ok()
}

/// Defragments, and searches the database file and its value files.
pub(super) fn stores_password(server: &Server) -> bool {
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

/// An object that differs from others of its kind in `text`.
fn with_text(kind: &str, text: &str) -> String {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "a"}, "data": {"a": text}}).to_string()
}

/// Writes an object with the text `old`, and replaces it. Returns the revision of `old`.
pub(super) async fn edit(client: &mut Client, key: &str, kind: &str, old: &str) -> i64 {
    replace(client, key, &with_text(kind, old), &with_text(kind, "new")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compaction_that_no_apiserver_announced_leaves_nothing_below_it() {
    let mut server = Server::start(&[]).await;
    let mut client = connect(&server).await;
    let old = edit(&mut client, CONFIG, "ConfigMap", PASSWORD).await;
    compact_as_apiserver(&mut client).await;
    assert_eq!(value_at(&server, CONFIG, old).unwrap(), with_text("ConfigMap", PASSWORD));
    assert!(stores_password(&server));

    let now = put(&mut client, "other", "1").await;
    assert_eq!(client.compact(now, None).await.unwrap().header().unwrap().revision(), now);
    assert_eq!(value_at(&server, CONFIG, old), None);
    server.await_line("a compaction dropped the kept history").await;
    assert!(server.log().lines().any(|line| line.contains("WARN") && line.contains("etcd-defrag")));
    check_refusal(client.compact(now, None).await, "has been compacted");
    check_refusal(client.compact(now + 1, None).await, "future revision");

    server.kill();
    server.start_again().await;
    assert_eq!(value_at(&server, CONFIG, old), None);
    assert_eq!(value_at(&server, CONFIG, now).unwrap(), with_text("ConfigMap", "new"));
    let status = server.run("status").unwrap();
    assert!(status.contains(&format!("a compaction erased it below revision {now} at 20")), "{status}");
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
async fn an_automatic_compaction_keeps_the_objects_of_any_cluster_even_a_deleted_one() {
    let server = Server::start(&["--auto-compaction-retention=1s"]).await;
    let mut client = connect(&server).await;
    let config = "/clusters/shop/configmaps/shop/a";
    let old = edit(&mut client, config, "ConfigMap", "old").await;
    let event = edit(&mut client, "/clusters/shop/events/shop/a", "Event", PASSWORD).await;
    let plain = replace(&mut client, "/app/key", PASSWORD, "new").await;
    server.run("del /clusters/ --prefix").unwrap();
    let deleted = put(&mut client, "/app/later", "1").await;
    let at_deleted = || Some(GetOptions::new().with_revision(deleted - 1));
    eventually(async || client.get("/app/key", at_deleted()).await.err().ok_or("not compacted")).await;

    assert_eq!(value_at(&server, config, old).unwrap(), with_text("ConfigMap", "old"));
    assert_eq!(value_at(&server, "/clusters/shop/events/shop/a", event), None);
    let refusal = server.run(&format!("show /app/key --at {plain}")).unwrap_err();
    assert!(refusal.contains("only Kubernetes' objects have history"), "{refusal}");
    assert!(!stores_password(&server));

    server.run(&format!("undo --to {plain} --prefix /clusters/shop/ --yes")).unwrap();
    assert_eq!(client.get(config, None).await.unwrap().count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_takes_a_plain_key_without_history_for_one_that_did_not_exist() {
    let server = Server::start(&[]).await;
    let mut client = connect(&server).await;
    edit(&mut client, CONFIG, "ConfigMap", "old").await;
    for key in ["/app/changed", "/app/made-again", "/app/deleted", "/registry/plain/inside"] {
        put(&mut client, key, "old").await;
    }
    let moment = put(&mut client, "/app/same", "old").await;
    for key in ["/app/made-again", "/app/deleted"] {
        client.delete(key, None).await.unwrap();
    }
    for key in ["/app/changed", "/app/made-again", "/registry/plain/inside"] {
        put(&mut client, key, "new").await;
    }
    compact_as_apiserver(&mut client).await;

    for is_swept in [false, true] {
        if is_swept {
            server.run("defrag").unwrap();
        }
        let revision = client.get("any", None).await.unwrap().header().unwrap().revision();
        for prefix in ["/app/", "/app/deleted", "/registry/", "/"] {
            let undo = server.run(&format!("undo --to {moment} --prefix {prefix} --changed --delete-new --yes"));
            assert!(
                undo.as_ref().is_err_and(|why| why.contains("not kept") || why.contains("no history")),
                "{prefix}: {undo:?}"
            );
        }
        assert!(server.run(&format!("dump /app/ --at {moment}")).is_err());
        assert_eq!(client.get("any", None).await.unwrap().header().unwrap().revision(), revision);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_keeps_what_an_automatic_compaction_keeps() {
    let mut forced = Server::start(&[]).await;
    let mut client = connect(&forced).await;
    let config = edit(&mut client, CONFIG, "ConfigMap", "old").await;
    let secret = edit(&mut client, SECRET, "Secret", PASSWORD).await;
    let plain = replace(&mut client, "plain", PASSWORD, "new").await;
    forced.kill();

    let salvaged = Server::prepare(&[]);
    sternpost("verify --salvage").arg(salvaged.data()).arg(forced.data()).run().printed();
    forced.give(&["--force-new-cluster"]);

    for (name, mut server) in [("forced", forced), ("salvaged", salvaged)] {
        server.start_again().await;
        assert_eq!([value_at(&server, SECRET, secret), value_at(&server, "plain", plain)], [None, None], "{name}");
        assert!(value_at(&server, CONFIG, config).is_some(), "{name}");
        assert!(!stores_password(&server), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_member_keeps_the_plaintext_of_a_secret_or_of_what_encryption_has_replaced() {
    let fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, follower, _] = fleet.roles().await;
    let mut client = fleet.client(leader).await;
    let mut gone = Vec::new();
    for key in [SECRET, "/a/b/core/secrets/workspace/n/s"] {
        gone.push((key, edit(&mut client, key, "Secret", PASSWORD).await));
    }
    gone.push((CONFIG, edit(&mut client, CONFIG, "ConfigMap", PASSWORD).await));
    put(&mut client, CONFIG, &encrypted("1")).await;
    let made_again = "/registry/example.com/widgets/shop/w";
    gone.push((made_again, put(&mut client, made_again, &with_text("Widget", PASSWORD)).await));
    client.delete(made_again, None).await.unwrap();
    put(&mut client, made_again, &encrypted("1")).await;

    let mut kept = Vec::new();
    for (key, old, new) in [
        ("/registry/pods/secrets/p", with_text("Pod", "old"), with_text("Pod", "new")),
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
        // The first round comes before the sweep, and the second after it.
        for _ in 0..2 {
            for (key, at) in &gone {
                assert_eq!(value_at(server, key, *at), None, "{key} at m{nth}");
            }
            for (key, at, old) in &kept {
                assert_eq!(value_at(server, key, *at).as_ref(), Some(old), "{key} at m{nth}");
            }
            let listed = server.run("history --prefix / --all --show-secrets").unwrap();
            assert!(!listed.contains(PASSWORD), "{listed}");
            assert!(listed.contains(&format!("{SECRET}  changed (value not kept)")), "{listed}");
            assert!(!stores_password(server), "m{nth}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plaintext_that_was_kept_goes_at_the_next_compaction() {
    let mut server = Server::start(&["--history-retention=24h", "--history-plaintext-secrets"]).await;
    let mut client = connect(&server).await;
    let secret = edit(&mut client, SECRET, "Secret", PASSWORD).await;
    let config = replace(&mut client, CONFIG, "old", "new").await;
    client.compact(config + 1, None).await.unwrap();
    assert!(stores_password(&server));
    server.kill();
    server.take_back("--history-plaintext-secrets");
    server.start_again().await;
    assert_eq!(value_at(&server, SECRET, secret).unwrap(), with_text("Secret", PASSWORD));

    let mut client = connect(&server).await;
    for _ in 0..3 {
        // The compaction is at the very revision that replaces the Secret.
        let later = edit(&mut client, SECRET, "Secret", PASSWORD).await;
        client.compact(later + 1, None).await.unwrap();
        assert_eq!([secret, later].map(|at| value_at(&server, SECRET, at)), [None, None]);
    }
    server.kill();
    server.start_again().await;
    assert_eq!(value_at(&server, SECRET, secret), None);
    assert_eq!(value_at(&server, CONFIG, config).unwrap(), "old");
    assert!(!stores_password(&server));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_member_applies_its_own_rule_also_to_a_compaction_that_it_missed() {
    let mut fleet = Fleet::default();
    for arguments in [&["--history-plaintext-secrets"][..], &["--history-retention=0"], &[]] {
        fleet.prepare("http", arguments).await;
    }
    fleet.start_initial_members().await;
    fleet.roles().await;
    let mut client = fleet.client(0).await;
    let secret = edit(&mut client, SECRET, "Secret", PASSWORD).await;
    let config = edit(&mut client, CONFIG, "ConfigMap", "old").await;
    fleet.get(2, SECRET).await;
    fleet.stop(2).await;
    fleet.put(0, "later", "1").await;
    compact_as_apiserver(&mut client).await;
    fleet.start(&[2]).await;

    for (nth, server) in fleet.servers.iter().enumerate() {
        fleet.get(nth, SECRET).await;
        assert_eq!(value_at(server, SECRET, secret).is_some(), nth == 0, "m{nth}");
        assert_eq!(value_at(server, CONFIG, config).is_some(), nth != 1, "m{nth}");
        assert_eq!(stores_password(server), nth == 0, "m{nth}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undo_names_exactly_the_keys_that_it_lacks_and_fails() {
    let keeps_secrets = "--history-plaintext-secrets";
    for (flag, forgotten, lacking) in [
        ("--history-skip=", None, Some(SECRET)),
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
        edit(&mut client, "/registry/secrets/other/s", "Secret", "old").await;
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
        assert!(!printed.contains("/other/"), "{printed}");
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undo_deletes_no_plain_key_whose_earlier_life_is_not_kept() {
    let server = Server::start(&[]).await;
    let mut client = connect(&server).await;
    let deleted = put(&mut client, "/app/conf", "good").await + 1;
    client.delete("/app/conf", None).await.unwrap();
    let created = put(&mut client, "/app/conf", "bad").await;
    compact_as_apiserver(&mut client).await;

    for words in [format!("{deleted}..{created}"), format!("--to {} --delete-new", deleted - 1)] {
        let complaint = server.run(&format!("undo {words} --prefix /app/ --yes")).unwrap_err();
        assert!(complaint.contains("/app/conf"), "{complaint}");
        assert_eq!(client.get("/app/conf", None).await.unwrap().kvs()[0].value(), b"bad");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dump_of_the_past_fails_exactly_if_it_lacks_a_plain_key() {
    let server = Server::start(&[]).await;
    let mut client = connect(&server).await;
    edit(&mut client, CONFIG, "ConfigMap", "old").await;
    let moment = put(&mut client, "/app/deleted", "old").await;
    let deleted = client.delete("/app/deleted", None).await.unwrap().header().unwrap().revision();
    put(&mut client, "/registry/plain", "old").await;
    let changed = put(&mut client, "/registry/plain", "new").await;
    put(&mut client, "/quiet/a", "1").await;
    compact_as_apiserver(&mut client).await;

    // Once before the sweep, and once after it.
    for _ in 0..2 {
        for (prefix, at, is_whole) in [
            ("/", moment, false),
            ("/app/", moment, false),
            ("/app/", deleted, true),
            ("/registry/", changed - 1, false),
            ("/registry/configmaps/", moment, true),
            ("/quiet/", moment, true),
            ("/", changed, true),
        ] {
            let dump = server.run(&format!("dump {prefix} --at {at}"));
            assert_eq!(dump.is_ok(), is_whole, "{prefix} at {at}: {dump:?}");
        }
        server.run("defrag").unwrap();
    }
}
