//! The commands `history`, `show`, `diff`, `undo` and `forget`, on keys that a client has compacted.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::Stdio;

use etcd_client::{Client, CompactionOptions, Compare, CompareOp, DeleteOptions, GetOptions, Txn, TxnOp};
use kit::support::program::Run;
use kit::support::server::Server;
use objects::keys::KubeRegistry;

use super::users::guarded;
use super::{connected, refused};

const KEEPS_HISTORY: &str = "--history-retention=24h";

/// A server whose every compaction keeps history.
pub(super) async fn keeping_history() -> (Server, Client) {
    let server = Server::start(&[KEEPS_HISTORY]).await;
    let client = Client::connect([server.url()], None).await.unwrap();
    (server, client)
}

/// Puts each `key=value`, and deletes each prefix without a value. Returns the last revision.
pub(super) async fn write(client: &mut Client, changes: &[&str]) -> i64 {
    for change in changes {
        match change.split_once('=') {
            Some((key, value)) => drop(client.put(key, value, None).await.unwrap()),
            None => drop(client.delete(*change, Some(DeleteOptions::new().with_prefix())).await.unwrap()),
        }
    }
    client.status().await.unwrap().header().unwrap().revision()
}

pub(super) async fn write_and_compact(client: &mut Client, changes: &[&str]) {
    let revision = write(client, changes).await;
    client.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();
}

/// The lines behind the heading, without times and indentation.
fn told(server: &Server, line: &str) -> String {
    let output = server.run(&line.replacen("undo ", "undo --no-wait ", 1)).unwrap();
    // A plan has its counts above the heading.
    let output = if line.starts_with("undo ") { output.split_once('\n').unwrap().1 } else { &output };
    assert!(output.starts_with("as of "), "{output}");
    let lines =
        output.lines().skip(1).filter(|line| !line.is_empty() && (!line.starts_with("20") || line.contains(' ')));
    lines.map(|line| line.split_once("  rev ").map_or(line, |(_, rest)| rest).trim()).collect::<Vec<_>>().join("|")
}

fn check_fails(server: &Server, line: &str, part: &str) {
    let complaint = server.run(line).unwrap_err();
    assert!(complaint.contains(part), "{line}: {complaint}");
}

pub(super) fn object(key: &str, metadata: &str, rest: &str) -> String {
    let (name, kind) =
        (key.rsplit('/').next().unwrap(), if key.contains("claims") { "PersistentVolumeClaim" } else { "K" });
    let stored_at = format!("/registry/{key}");
    let namespace = KubeRegistry::new("/registry").parse(stored_at.as_bytes()).and_then(|object| object.namespace);
    let namespace = namespace.map(|name| format!(r#""namespace":"{name}","#)).unwrap_or_default();
    format!(
        r#"/registry/{key}={{"apiVersion":"v1","kind":"{kind}","metadata":{{"name":"{name}",{namespace}"uid":"{name}"{metadata}}}{rest}}}"#
    )
}

#[tokio::test]
async fn compacted_history_is_read_after_a_crash_until_it_is_turned_off() {
    let (mut server, mut client) = keeping_history().await;
    write_and_compact(&mut client, &["/a/x=red", "/a/y=\x1b[2J", "/a/x=blue", "/a/y", "/b=1"]).await;
    assert!(refused(client.get("/a/x", Some(GetOptions::new().with_revision(2))).await).1.ends_with("compacted"));
    server.kill();
    server.start_again().await;
    let undo = format!("sternpost undo 4..4 /a/x --endpoints {}", server.url());
    assert_eq!(
        told(&server, "history /a/x"),
        format!("2  created|(none) -> red|4  changed|red -> blue|to undo revision 4:|{undo}")
    );
    assert_eq!(
        told(&server, "history --prefix /a/ --since 9d --limit 2"),
        format!(
            "4  /a/x  changed|red -> blue|to undo 1 change:|sternpost undo 4..4 /a/x --endpoints {0}|\
             5  /a/y  deleted|to undo 1 change:|sternpost undo 5..5 /a/y --endpoints {0}",
            server.url()
        )
    );
    assert_eq!(told(&server, "diff --prefix /a/ --from 3"), "changed   /a/x|red -> blue|deleted   /a/y");
    assert_eq!(told(&server, "diff /a/x --from now --to 2"), "changed   /a/x|blue -> red");
    assert_eq!(told(&server, "show /a/y --at 3"), r"\x1b[2J");
    assert_eq!(server.run("show /a/y --at 3 -o raw").unwrap(), "\x1b[2J");
    let json = server.run("history /a/x --since 2 -o json").unwrap();
    assert!(
        json.starts_with(
            r#"{"action":"changed","by":[],"changes":[{"new":"blue","old":"red","path":""}],"generation":null,"key":"/a/x""#
        ),
        "{json}"
    );
    check_fails(&server, "show /a/y", "/a/y did not exist as of ");
    check_fails(&server, "show /a/y --at 7", "--at 7 is a future revision: the store is at revision 6");
    check_fails(&server, "history /c", "/c has no history");
    server.kill();
    server.give(&["--history-retention=0"]);
    server.start_again().await;
    check_fails(&server, "undo /a/y --to 3", "--to is too early: history begins at revision 6, ");
}

#[tokio::test]
async fn a_version_that_is_no_longer_kept_does_not_read_as_no_value() {
    let (mut server, mut client) = keeping_history().await;
    write_and_compact(&mut client, &["/a=x", "/a=y", "/b=x", "/b=1\n2", "/secrets/c=x", "/secrets/c=y", "/d=x"]).await;
    server.kill();
    server.give(&["--history-retention=0"]);
    server.start_again().await;

    for (key, expected) in [
        ("/a", "3  changed|(not kept) -> y"),
        ("/b", "5  changed|(not kept) ->|"),
        ("/secrets/c", "7  changed|value: changed (--show-secrets prints it)"),
        ("/d", "8  created|(none) -> x"),
    ] {
        let listed = told(&server, &format!("history {key}"));
        assert!(listed.contains(expected), "{key}: {listed}");
    }
}

#[tokio::test]
async fn a_long_history_has_every_version_once_in_both_directions() {
    let (server, mut client) = connected().await;
    for round in 0..170 {
        let puts: Vec<_> = (0..123).map(|key| TxnOp::put(format!("/{key}"), format!("v{round}"), None)).collect();
        client.txn(Txn::new().and_then(puts)).await.unwrap();
    }
    let all = told(&server, "history --all --prefix /");
    assert!(all.split('|').count() == 2 * 170 * 123 && all == told(&server, "history --all --prefix / --limit 99999"));
}

#[tokio::test]
async fn undo_does_only_what_was_asked_and_confirmed() {
    let (server, mut client) = connected().await;
    write(&mut client, &["/gone=1", "/kept=1", "/gone", "/kept=2", "/new=1"]).await;
    let spared = "note: --changed would put back 1 key more|note: --delete-new would delete 1 key more";
    assert_eq!(
        told(&server, "undo --prefix / --to 3 --dry-run"),
        format!("restore   /gone|{spared}|dry run: would write 1 key")
    );
    check_fails(&server, "undo --prefix / --to 3", "nothing was written");
    check_fails(&server, "undo /gone --to 5m", "did not exist then, but --to 3 brings it back");
    assert!(told(&server, "undo --prefix / --to 3 --yes").ends_with("wrote 1 key, revision 7"));
    check_fails(&server, "undo --prefix / --to 3 --yes", "nothing to undo");
    assert!(told(&server, "undo --prefix / --to 3 --changed --delete-new -y").ends_with("wrote 2 keys, revision 8"));
    assert_eq!(told(&server, "diff --prefix / --from 3"), "");
}

#[tokio::test]
async fn undo_stops_at_a_key_that_changed_after_the_plan() {
    let (server, mut client) = connected().await;
    for key in 100..350 {
        client.put(format!("/{key}"), vec![1; if key < 345 { 1 } else { 700_000 }], None).await.unwrap();
    }
    write(&mut client, &["/"]).await;
    let mut undo = server.client_command("undo --prefix / --to 251");
    let mut undo = undo.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (mut printed, mut rest) = (BufReader::new(undo.stdout.take().unwrap()), String::new());
    printed.skip_until(b'?').unwrap();
    write(&mut client, &["/250=mine"]).await;
    undo.stdin.take().unwrap().write_all(b"y\n").unwrap();
    printed.read_to_string(&mut rest).unwrap();
    let complaint = String::from_utf8(undo.wait_with_output().unwrap().stderr).unwrap();
    assert!(complaint.contains("/250 has changed since the plan was made; wrote 100 of 250 keys"), "{complaint}");
    assert_eq!(rest.matches("written   /1").count(), 100);
    assert!(told(&server, "undo --prefix / --to 251 --yes").contains("wrote 149 keys"));
    assert_eq!(told(&server, "show /250"), "mine");
}

#[tokio::test]
async fn undo_follows_the_rules_of_kubernetes() {
    let (server, mut client) = connected().await;
    let owned = |key, by: &str, controls: bool| {
        object(
            key,
            &format!(r#","ownerReferences":[{{"kind":"K","name":"{by}","uid":"{by}","controller":{controls}}}]"#),
            "",
        )
    };
    let web = |number: i64| {
        object(
            "deployments/shop/web",
            &format!(r#","generation":{number}"#),
            &format!(r#","spec":{number},"status":{number}"#),
        )
    };
    let before = [
        object("namespaces/shop", "", r#","status":"Active""#),
        object("configmaps/shopping/shop", "", ""),
        owned("configmaps/shop/child", "web", false),
        owned("configmaps/shop/orphan", "nobody", false),
        owned("configmaps/shop/tenant", "disk", false),
        owned("pods/shop/pod", "web", true),
        object("leases/shop/lock", "", ""),
        object("persistentvolumes/disk", "", r#","spec":{"persistentVolumeReclaimPolicy":"Delete"}"#),
        object("persistentvolumeclaims/shop/data", "", r#","spec":{"volumeName":"disk"}"#),
        web(4),
        object("namespaces/shop", r#","deletionTimestamp":"then""#, r#","status":"Terminating""#),
    ];
    assert_eq!(write(&mut client, &before.each_ref().map(String::as_str)).await, 12);
    write(&mut client, &[&web(6), "/registry/", &before[7]]).await;
    check_fails(&server, "undo -n shop deploy/web --to 12", "it needs /registry/namespaces/shop, which is deleted");
    let plan = [
        "restore   namespaces/shop",
        "restore   persistentvolumeclaims/shop/data",
        "restore   configmaps/shop/tenant",
        "restore   deployments/shop/web",
        "restore   configmaps/shop/child",
        "left out  leases/shop/lock: a lease",
        "left out  pods/shop/pod: K web controls it",
        "left out  configmaps/shop/orphan: its owner is gone: K nobody",
        "warning: persistentvolumeclaims/shop/data: the volume disk had the reclaim policy Delete: its data does not come back",
        "wrote 5 keys, revision 16",
    ];
    assert_eq!(told(&server, "undo -n shop --to 12 --yes").replace("/registry/", ""), plan.join("|"));
    assert_eq!(told(&server, "diff ns/shop --from 2"), "");
    assert!(told(&server, "diff -n shop deploy/web --from 12").ends_with("web|metadata.generation: 4 -> 7"));
    write(&mut client, &[&web(8)]).await;
    assert!(
        told(&server, "undo -n shop deploy/web --to 12 --changed --yes")
            .contains("|spec: 8 -> 4|note: these writes bypass admission control")
    );
    assert!(
        server
            .run("show -n shop deploy/web")
            .unwrap()
            .ends_with("generation: 9\n  name: web\n  namespace: shop\n  uid: web\nspec: 4\nstatus: 8\n")
    );
}

#[tokio::test]
async fn a_terminating_namespace_comes_back_with_its_defaults_and_before_its_other_objects() {
    let (server, mut client) = connected().await;
    let first = |name| {
        [
            format!("namespaces/{name}"),
            format!("configmaps/{name}/kube-root-ca.crt"),
            format!("serviceaccounts/{name}/default"),
        ]
    };
    // Their 102 keys are more than a transaction holds.
    let (names, mut to) = (10..44, 0);
    for key in names.clone().flat_map(first).chain(["configmaps/10/app".to_owned()]) {
        to = write(&mut client, &[&object(&key, "", "")]).await;
    }
    let terminating = object("namespaces/43", r#","deletionTimestamp":"then""#, "");
    let now = write(&mut client, &["/registry/", &terminating]).await;
    super::last_change::check(
        &server,
        &format!("--prefix /registry/ --to {to}"),
        1,
        &["wrote 103 keys", "was stopped"],
    );
    let mut txn_of =
        async |key: &str| client.get(format!("/registry/{key}"), None).await.unwrap().kvs()[0].mod_revision() - now;
    for name in names {
        for key in first(name) {
            assert_eq!(txn_of(&key).await, if name < 43 { 1 } else { 2 }, "{key}");
        }
    }
    assert_eq!(txn_of("configmaps/10/app").await, 3);
}

#[tokio::test]
async fn a_forgotten_value_is_gone_for_every_reader_and_from_the_file() {
    let (server, mut client) = keeping_history().await;
    write_and_compact(&mut client, &["/secret=hunter1", "/other=1", "/registry/leases/a=1", "/secret=hunter2"]).await;
    write(&mut client, &["/other=2", "/registry/leases/a=2", "/secret"]).await;
    let is_stored =
        || std::fs::read(server.data().join("base.redb")).unwrap().windows(6).any(|bytes| bytes == b"hunter");
    assert!(is_stored());
    assert!(server.run("forget /secret").unwrap().contains("compacted the store to revision 8"));
    assert!(!is_stored() && client.get("/secret", Some(GetOptions::new().with_revision(7))).await.is_err());
    for key in ["/secret", "/registry/leases/a"] {
        check_fails(&server, &format!("show {key} --at 5"), &format!("skipped or forgotten before revision 8: {key}"));
    }
    check_fails(&server, "undo --prefix / --to 5 --delete-new", "nothing to undo");
    check_fails(&server, "forget /secert", "has no history");
    assert_eq!(told(&server, "show /other --at 5"), "1");
}

#[tokio::test]
async fn users_read_and_undo_only_their_own_history() {
    let (server, mut root, _) = guarded(&[KEEPS_HISTORY]).await;
    write_and_compact(&mut root, &["/ann/a=1", "/bob/a=1", "/"]).await;
    check_fails(&server, "history /ann/a", "user name is empty");
    for line in
        ["history /bob/a", "show /bob/a --at 3", "diff --prefix / --from 3", "undo /bob/a --to 3", "forget /ann/a"]
    {
        check_fails(&server, &format!("{line} --user ann:hunter2"), "permission denied");
    }
    assert_eq!(
        told(&server, "undo --prefix /ann/ --to 3 -y --user ann:hunter2"),
        "restore   /ann/a|wrote 1 key, revision 5"
    );
}

/// The metadata of an object that the object with this name and uid controls.
pub(super) fn controlled_by(owner: &str) -> String {
    format!(r#","ownerReferences":[{{"kind":"K","name":"{owner}","uid":"{owner}","controller":true}}]"#)
}

pub(super) async fn stored(client: &mut Client, key: &str) -> Option<(i64, Vec<u8>)> {
    let found = client.get(format!("/registry/{key}"), None).await.unwrap();
    found.kvs().first().map(|kv| (kv.mod_revision(), kv.value().to_vec()))
}

#[tokio::test]
async fn what_no_controller_makes_again_comes_back_in_the_transaction_of_its_owner() {
    let (server, mut client) = connected().await;
    let dependents = ["persistentvolumeclaims/pg/data", "secrets/pg/login", "replicasets/pg/old", "jobs/pg/busy"];
    let mut before: Vec<String> = dependents.iter().map(|key| object(key, &controlled_by("db"), "")).collect();
    // With these the family would straddle the first transaction's end.
    before.extend((0..96).map(|nth| object(&format!("secrets/pg/c{nth}"), "", "")));
    before.extend([
        object("statefulsets/pg/db", "", ""),
        object("pods/pg/db-0", &controlled_by("db"), ""),
        object("jobs/pg/done", "", r#","status":{"conditions":[{"type":"Complete","status":"True"}]}"#),
    ]);
    let to = write(&mut client, &before.iter().map(String::as_str).collect::<Vec<_>>()).await;
    write(&mut client, &["/registry/"]).await;
    let plan = told(&server, &format!("undo -n pg --to {to} --yes"));
    assert!(plan.contains("warning: /registry/jobs/pg/busy: the Job had not finished then, so it will run again"));
    assert_eq!(plan.matches("will run again").count(), 1, "{plan}");
    let (revision, _) = stored(&mut client, "statefulsets/pg/db").await.unwrap();
    for (key, was) in dependents.iter().zip(&before) {
        assert_eq!(stored(&mut client, key).await, Some((revision, was.split_once('=').unwrap().1.into())), "{key}");
    }
    assert_eq!(stored(&mut client, "pods/pg/db-0").await, None);
    assert!(told(&server, &format!("undo -n pg pod db-0 --to {to} --yes")).contains("wrote 1 key"));
    let line = server.await_line("an undo wrote keys").await;
    assert!(line.contains("keys=96") && line.contains(&format!("to={to}")), "{line}");
}

#[tokio::test]
async fn a_named_object_whose_owner_is_gone_comes_back_without_it() {
    let (server, mut client) = connected().await;
    let field =
        |number: u8, parts: &[&[u8]]| [&[(number << 3) | 2, parts.concat().len() as u8], &parts.concat()[..]].concat();
    let secret = |owners: &[u8]| {
        let metadata = field(1, &[&field(1, &[b"login"]), b"\x38\0", owners]);
        let kind = field(1, &[&field(1, &[b"v1"]), &field(2, &[b"Secret"])]);
        [&b"k8s\0"[..], &kind, &field(2, &[&metadata, &field(3, &[b"Opaque"])])].concat()
    };
    client.put("/registry/secrets/pg/login", secret(&field(13, &[&field(4, &[b"db"])])), None).await.unwrap();
    write(&mut client, &[&object("persistentvolumeclaims/pg/data", &controlled_by("db"), "")]).await;
    write(&mut client, &[&object("configmaps/pg/conf", "", ""), "/registry/"]).await;
    let plan = told(&server, "undo -n pg --to 4 --yes");
    assert_eq!(plan.matches("it is left out, and no controller brings its data back").count(), 2, "{plan}");
    for name in ["secret/login", "pvc data"] {
        assert!(told(&server, &format!("undo -n pg {name} --to 4 --yes")).contains("without ownerReferences"));
    }
    assert_eq!(stored(&mut client, "secrets/pg/login").await.unwrap().1, secret(b""));
    assert!(
        server.run("show -n pg pvc/data").unwrap().ends_with("metadata:\n  name: data\n  namespace: pg\n  uid: data\n")
    );
}

#[tokio::test]
async fn an_undo_of_many_objects_raises_every_generation() {
    let (server, mut client) = connected().await;
    let count = kit::size(3_000, 100_000, 100_000);
    let mut put_all = async |metadata: &str| {
        let mut revision = 0;
        for first in (0..count).step_by(100) {
            let put = |nth: usize| {
                let line = object(&format!("example.com/widgets/shop/w{nth}"), metadata, "");
                let (key, value) = line.split_once('=').unwrap();
                TxnOp::put(key, value, None)
            };
            let puts: Vec<_> = (first..first + 100).map(put).collect();
            revision = client.txn(Txn::new().and_then(puts)).await.unwrap().header().unwrap().revision();
        }
        revision
    };
    let to = put_all(r#","generation":1"#).await;
    put_all(r#","generation":2"#).await;
    write(&mut client, &["/registry/"]).await;
    let ended = server.client_command(&format!("undo -n shop widgets --to {to} --yes")).run();
    let progress = ended.stderr;
    assert!(ended.status.success(), "{progress}");
    assert_eq!(progress.contains(&format!("wrote 10000 of {count} keys\n")), count >= 10_000, "{progress}");
    assert_eq!(told(&server, &format!("diff -A --from {to}")).matches("metadata.generation: 1 -> 3").count(), count);
}

#[tokio::test]
async fn an_object_that_was_terminating_already_comes_back_as_it_was_before() {
    let (server, mut client) = connected().await;
    write(&mut client, &[&object("deployments/a/web", r#","generation":1"#, r#","spec":"whole""#)]).await;
    for generation in 2..30 {
        let metadata = format!(r#","generation":{generation},"deletionTimestamp":"then""#);
        write(&mut client, &[&object("deployments/a/web", &metadata, "")]).await;
    }
    write(&mut client, &["/registry/"]).await;
    told(&server, "undo -n a deploy web --to 25 --yes");
    assert!(told(&server, "diff -n a deploy web --from 2").ends_with("web|metadata.generation: 1 -> 30"));
}

#[tokio::test]
async fn undo_logs_in_again_when_its_token_has_ended() {
    let (server, mut root, _) = guarded(&[]).await;
    write(&mut root, &["/ann/a=1", "/ann/a"]).await;
    let mut undo = server.client_command("undo /ann/a --to 2 --user ann:hunter2");
    let mut undo = undo.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut printed = BufReader::new(undo.stdout.take().unwrap());
    printed.skip_until(b'?').unwrap();
    root.user_change_password("ann", "hunter2").await.unwrap();
    undo.stdin.take().unwrap().write_all(b"y\n").unwrap();
    assert!(undo.wait().unwrap().success());
    assert_eq!(root.get("/ann/a", None).await.unwrap().count(), 1);
    assert!(server.await_line("an undo wrote keys").await.contains("ann"));
}

#[tokio::test]
async fn text_has_the_values_of_secrets_only_on_request() {
    let (server, mut client) = connected().await;
    for value in ["hunter1", "hunter2"] {
        let secret = object("secrets/a/db", "", &format!(r#","data":{{"password":"{value}"}}"#));
        let elsewhere = secret.replace("/registry/secrets/", "/copy/").replace(r#""K""#, r#""Secret""#);
        write(&mut client, &[&secret, &elsewhere, &format!("/app/secrets/db={value}")]).await;
    }
    for line in ["history --prefix /", "diff --prefix / --from 4", "undo --prefix / --to 4 --changed --dry-run"] {
        let text = told(&server, line);
        assert!(!text.contains("hunter") && text.matches("data.password: changed").count() == 2, "{text}");
        let shown = told(&server, &format!("{line} --show-secrets"));
        assert_eq!(shown.matches("1 -> hunter2").count() + shown.matches("2 -> hunter1").count(), 3, "{shown}");
    }
    assert!(!server.run("history -n a secret/db -o json").unwrap().contains("hunter1"));
    assert!(server.run("history -n a secret/db -o json --show-secrets").unwrap().contains("hunter1"));
}

#[tokio::test]
async fn objects_have_the_names_that_kubectl_takes() {
    let (server, mut client) = connected().await;
    for key in ["configmaps/shop/conf", "configmaps/shopping/cart", "pods/shop/web", "minions/one"] {
        write(&mut client, &[&object(key, "", "")]).await;
    }
    for (words, names) in [
        ("-n shop cm conf", "conf"),
        ("-n shop ConfigMaps", "conf"),
        ("cm -A", "conf cart"),
        ("-A cm cart", "cart"),
        ("nodes", "one"),
        ("-A", "conf cart one web"),
    ] {
        let lines = told(&server, &format!("diff --from 1 {words}"));
        let found: Vec<_> = lines.split('|').map(|line| line.rsplit('/').next().unwrap()).collect();
        assert_eq!(found.join(" "), names, "{words}");
    }
    assert!(told(&server, "-n shop history pods").starts_with("4  /registry/pods/shop/web  created|to undo"));
    check_fails(&server, "history pods", "only outside the namespace default; try -n shop, or -A");
    check_fails(&server, "history cm conf", "try -n shop");
    check_fails(&server, "history -n shop gadgets", "no object of a type gadgets");
    check_fails(&server, "history plain", "plain has no history");
    for command in ["show", "forget"] {
        check_fails(&server, &format!("{command} -n shop cm"), "cm is a type: name one object");
    }
}

#[tokio::test]
async fn an_object_of_any_depth_keeps_its_uid_and_generation() {
    let (server, mut client) = connected().await;
    let deep = |leaf: u8| format!(r#","spec":{}{leaf}{}"#, "[".repeat(200), "]".repeat(200));
    let [old, new] = [1, 5].map(|n| object("example.com/widgets/a/w", &format!(r#","generation":{n}"#), &deep(n)));
    write(&mut client, &[&old, &new.replace(r#""uid":"w""#, r#""uid":"second""#)]).await;
    told(&server, "undo -n a widget w --to 2 --changed --yes");
    let value = String::from_utf8(stored(&mut client, "example.com/widgets/a/w").await.unwrap().1).unwrap();
    assert!([r#""uid":"second""#, r#""generation":6"#, "[1]"].iter().all(|part| value.contains(part)), "{value}");
}

pub(super) async fn write_all(client: &mut Client, changes: &[String]) -> i64 {
    write(client, &changes.iter().map(String::as_str).collect::<Vec<_>>()).await
}

#[tokio::test]
async fn a_named_object_comes_back_with_its_dependents_and_a_key_warns_of_them() {
    let (server, mut client) = connected().await;
    let before = [
        object("statefulsets/pg/db", "", ""),
        object("persistentvolumeclaims/pg/data", &controlled_by("db"), ""),
        object("configmaps/pg/of-data", &controlled_by("data"), ""),
        object("pods/pg/db-0", &controlled_by("db"), ""),
        object("secrets/pg/other", &controlled_by("stranger"), ""),
    ];
    let to = write_all(&mut client, &before).await;
    write(&mut client, &["/registry/"]).await;
    let plan = told(&server, &format!("undo /registry/statefulsets/pg/db --to {to} --dry-run"));
    assert!(plan.contains("claims/pg/data: its owner comes back without it") && plan.ends_with("1 key"), "{plan}");
    assert_eq!(
        told(&server, &format!("undo -n pg sts/db --to {to} --yes")).replace("restore   /registry/", ""),
        "statefulsets/pg/db|persistentvolumeclaims/pg/data (gets its ownerReferences 2 s later)|configmaps/pg/of-data|\
         left out  /registry/pods/pg/db-0: K db controls it|wrote 3 keys, revision 9"
    );
}

#[tokio::test]
async fn no_workload_is_written_before_its_claim_and_no_claim_before_its_owner() {
    let (server, mut client) = connected().await;
    let mut before = vec![object("example.com/clusters/pg/z", "", ""), object("statefulsets/pg/free", "", "")];
    before.push(object("persistentvolumeclaims/pg/of-z", &controlled_by("z"), ""));
    for nth in 0..60 {
        before.push(object(&format!("configmaps/pg/c{nth}"), &controlled_by("z"), ""));
        before.push(object(&format!("statefulsets/pg/s{nth}"), &controlled_by("z"), ""));
        before.push(object(&format!("persistentvolumeclaims/pg/d{nth}"), &controlled_by(&format!("s{nth}")), ""));
    }
    before.push(object("secrets/pg/odd", &controlled_by("z"), ""));
    let to = write_all(&mut client, &before).await;
    write(&mut client, &["/registry/"]).await;
    told(&server, &format!("undo -n pg --to {to} --yes"));
    let mut txn_of =
        async |key: &str| client.get(format!("/registry/{key}"), None).await.unwrap().kvs()[0].create_revision();
    let of_z = txn_of("persistentvolumeclaims/pg/of-z").await;
    assert!(txn_of("example.com/clusters/pg/z").await == of_z && of_z <= txn_of("statefulsets/pg/free").await);
    for nth in 0..60 {
        let claim = txn_of(&format!("persistentvolumeclaims/pg/d{nth}")).await;
        assert_eq!(txn_of(&format!("statefulsets/pg/s{nth}")).await, claim, "{nth}");
    }
}

#[tokio::test]
async fn a_terminating_object_is_judged_by_the_version_that_is_written() {
    let (server, mut client) = connected().await;
    let terminating = r#","deletionTimestamp":"then""#;
    let before = [
        object("jobs/a/j", "", ""),
        object("jobs/a/j", terminating, r#","status":{"conditions":[{"type":"Complete","status":"True"}]}"#),
        object("secrets/a/s", &controlled_by("nobody"), ""),
        object("secrets/a/s", terminating, ""),
    ];
    let to = write_all(&mut client, &before).await;
    write(&mut client, &["/registry/"]).await;
    let plan = told(&server, &format!("undo -n a --to {to} --yes"));
    assert!(plan.contains("will run again") && plan.contains("secrets/a/s: its owner is gone"), "{plan}");
}

#[tokio::test]
async fn a_living_object_keeps_its_owner_if_the_old_one_is_gone() {
    let (server, mut client) = connected().await;
    let secret = |owner, data| object("secrets/a/s", &controlled_by(owner), &format!(r#","data":"{data}""#));
    write(&mut client, &[&secret("first", "old"), &secret("second", "new")]).await;
    told(&server, "undo -n a --changed --to 2 --yes");
    let value = String::from_utf8(stored(&mut client, "secrets/a/s").await.unwrap().1).unwrap();
    assert!(value.contains("old") && value.contains("second") && !value.contains("first"), "{value}");
    check_fails(&server, "undo -n a --changed --to 2 --yes", "nothing to undo");
}

#[tokio::test]
async fn undo_keeps_to_the_limits_of_the_server_and_names_a_key_that_is_too_large() {
    let mut server = Server::start(&[]).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    let mut before: Vec<String> = (10..40).map(|nth| format!("/{nth}=1")).collect();
    before.push(format!("/15={}", "x".repeat(600_000)));
    let to = write_all(&mut client, &before).await;
    write(&mut client, &["/"]).await;
    server.kill();
    server.give(&["--max-txn-ops=8", "--max-request-bytes=500000"]);
    server.start_again().await;
    let complaint = server.run(&format!("undo --prefix / --to {to} --yes")).unwrap_err();
    assert!(complaint.contains("guarded write: /15;") && complaint.contains("wrote 29 of 30 keys"), "{complaint}");
    assert!(!complaint.contains("again"), "{complaint}");
}

#[tokio::test]
async fn forget_erases_a_key_without_a_history_however_it_is_named() {
    for (key, words) in [("app/password", "app/password"), ("/registry/secrets/shop/db", "-n shop secret/db")] {
        let server = Server::start(&["--history-retention=0"]).await;
        let mut client = Client::connect([server.url()], None).await.unwrap();
        write_and_compact(&mut client, &[&format!("{key}=hunter1"), key, "x=y"]).await;
        let has_value = || {
            let mut grep = std::process::Command::new("grep");
            grep.args(["-rqa", "hunter1"]).arg(server.data()).status().unwrap().success()
        };
        assert!(has_value());
        check_fails(&server, &format!("forget {words}"), &format!("{key} has no history; if it ever had a value, no"));
        assert!(!has_value());
    }
}

#[tokio::test]
async fn forget_without_a_namespace_does_not_pass_over_an_object_in_another() {
    let (server, mut client) = connected().await;
    write(&mut client, &["/registry/secrets/shop/db=hunter1", "/registry/secrets/shop/db=hunter2"]).await;
    check_fails(&server, "forget secret/db", "try -n shop");
}

#[tokio::test]
async fn undo_restores_the_largest_value_that_a_put_can_store() {
    let server = Server::start(&["--max-request-bytes=2000"]).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    let key = "/a-key-that-the-guard-repeats";
    let mut value = vec![b'x'; 2000];
    while client.put(key, value.clone(), None).await.is_err() {
        value.pop();
    }
    let plain = Txn::new().when([Compare::mod_revision(key, CompareOp::Equal, 2)]).and_then([TxnOp::put(
        key,
        value.clone(),
        None,
    )]);
    assert_eq!(refused(client.txn(plain).await).1, "etcdserver: request is too large");
    for change in [key, &format!("{key}=other")] {
        write(&mut client, &[change]).await;
        server.run(&format!("undo {key} --to 2 --changed --yes")).unwrap();
        assert_eq!(client.get(key, None).await.unwrap().kvs()[0].value(), value);
    }
}

#[tokio::test]
async fn ambiguous_words_are_refused_and_a_type_may_have_its_version() {
    let (server, mut client) = connected().await;
    write(&mut client, &[&object("deployments/a/web", "", ""), &object("example.com/widgets/a/w", "", "")]).await;
    for name in ["deployments.v1.apps/web", "widgets.v1beta1.example.com/w"] {
        assert!(told(&server, &format!("-na history {name}")).contains("created"));
    }
    for types in ["all", "deploy,widgets"] {
        check_fails(&server, &format!("history -n a {types}"), "means several types");
    }
    for when in ["3M", "2026-01-01T10:05+02:00 UTC"] {
        let ended = server.client_command("show x").args(["--at", when]).run();
        assert!(ended.stderr.contains("not one of"), "{when}");
    }
}

#[tokio::test]
async fn a_script_forgets_all_keys_with_an_empty_prefix_only_if_it_insists() {
    let (server, mut client) = connected().await;
    write(&mut client, &["/a=old", "/a=new"]).await;
    for line in ["forget --prefix=", "forget --prefix= --etcd-prefix=", "forget --prefix= --etcd-prefix=/registry"] {
        check_fails(&server, line, "--yes");
    }
    assert_eq!(told(&server, "show /a --at 2"), "old");
    assert!(server.run("undo /a --to 0").unwrap_err().trim_end().contains("history begins at revision 1"));
    let said = server.run("forget --prefix= --yes").unwrap();
    assert!(said.starts_with("forgot the old versions of the whole store"), "{said}");
    assert!(server.run("show /a --at 2").is_err());
}

#[tokio::test]
async fn undo_brings_back_objects_that_own_each_other_before_their_dependents() {
    let (server, mut client) = connected().await;
    let pairs = [("a", "x"), ("b", "lost"), ("c", "b"), ("x", "y"), ("y", "x")];
    let objects = pairs.map(|(name, owner)| {
        let owners = format!(r#","ownerReferences":[{{"kind":"K","name":"{owner}","uid":"{owner}"}}]"#);
        object(&format!("configmaps/shop/{name}"), &owners, "")
    });
    write(&mut client, &objects.each_ref().map(String::as_str)).await;
    write(&mut client, &["/registry/"]).await;
    let plan = [
        "restore   x (gets its ownerReferences 2 s later)",
        "restore   y (gets its ownerReferences 2 s later)",
        "restore   a",
        "left out  b: its owner is gone: K lost",
        "left out  c: its owner is gone: K b",
        "wrote 3 keys, revision 10",
    ];
    assert_eq!(told(&server, "undo -n shop --to 6 --yes").replace("/registry/configmaps/shop/", ""), plan.join("|"));
}
