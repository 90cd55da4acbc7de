//! The commands `history`, `show`, `diff`, `undo` and `forget`, on keys that a client has compacted.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::Stdio;

use etcd_client::{Client, CompactionOptions, DeleteOptions, GetOptions, Txn, TxnOp};
use kit::support::server::Server;

use super::users::guarded;
use super::{connected, refused};

/// Puts each `key=value`, and deletes each prefix without a value. Returns the last revision.
async fn write(client: &mut Client, changes: &[&str]) -> i64 {
    for change in changes {
        match change.split_once('=') {
            Some((key, value)) => drop(client.put(key, value, None).await.unwrap()),
            None => drop(client.delete(*change, Some(DeleteOptions::new().with_prefix())).await.unwrap()),
        }
    }
    client.status().await.unwrap().header().unwrap().revision()
}

async fn write_and_compact(client: &mut Client, changes: &[&str]) {
    let revision = write(client, changes).await;
    client.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();
}

/// The lines behind the heading, without times and indentation.
fn told(server: &Server, line: &str) -> String {
    let output = server.run(line).unwrap();
    assert!(output.starts_with("as of "), "{output}");
    let lines = output.lines().skip(1).filter(|line| !line.starts_with("20") || line.contains(' '));
    lines.map(|line| line.split_once("  rev ").map_or(line, |(_, rest)| rest).trim()).collect::<Vec<_>>().join("|")
}

fn check_fails(server: &Server, line: &str, part: &str) {
    let complaint = server.run(line).unwrap_err();
    assert!(complaint.contains(part), "{line}: {complaint}");
}

fn object(key: &str, metadata: &str, rest: &str) -> String {
    let (name, kind) =
        (key.rsplit('/').next().unwrap(), if key.contains("claims") { "PersistentVolumeClaim" } else { "K" });
    format!(
        r#"/registry/{key}={{"apiVersion":"v1","kind":"{kind}","metadata":{{"name":"{name}","uid":"{name}"{metadata}}}{rest}}}"#
    )
}

#[tokio::test]
async fn compacted_history_is_read_after_a_crash_until_it_is_turned_off() {
    let (mut server, mut client) = connected().await;
    write_and_compact(&mut client, &["/a/x=red", "/a/y=\x1b[2J", "/a/x=blue", "/a/y", "/b=1"]).await;
    assert!(refused(client.get("/a/x", Some(GetOptions::new().with_revision(2))).await).1.ends_with("compacted"));
    server.kill();
    server.start_again().await;
    assert_eq!(told(&server, "history /a/x"), "2  created|(none) -> red|4  changed|red -> blue");
    assert_eq!(
        told(&server, "history --prefix /a/ --since 9d --limit 2"),
        "4  /a/x  changed|red -> blue|5  /a/y  deleted"
    );
    assert_eq!(told(&server, "diff --prefix /a/ --from 3"), "changed   /a/x|red -> blue|deleted   /a/y");
    assert_eq!(told(&server, "diff /a/x --from now --to 2"), "changed   /a/x|blue -> red");
    assert_eq!(told(&server, "show /a/y --at 3"), r"\x1b[2J");
    assert_eq!(server.run("show /a/y --at 3 -o raw").unwrap(), "\x1b[2J");
    let json = server.run("history /a/x --since 2 -o json").unwrap();
    assert!(
        json.starts_with(
            r#"{"action":"changed","by":[],"changes":[{"new":"blue","old":"red","path":""}],"key":"/a/x""#
        ),
        "{json}"
    );
    check_fails(&server, "show /a/y", "/a/y did not exist as of ");
    check_fails(&server, "show /a/y --at 7", "future revision");
    check_fails(&server, "history /c", "/c has no history");
    server.kill();
    server.give(&["--history-retention=0"]);
    server.start_again().await;
    check_fails(&server, "undo /a/y --to 3", "history begins at revision 6, ");
}

#[tokio::test]
async fn a_long_history_has_every_version_once_in_both_directions() {
    let (server, mut client) = connected().await;
    for round in 0..170 {
        let puts: Vec<_> = (0..123).map(|key| TxnOp::put(format!("/{key}"), format!("v{round}"), None)).collect();
        client.txn(Txn::new().and_then(puts)).await.unwrap();
    }
    let all = told(&server, "history --prefix /");
    assert!(all.split('|').count() == 2 * 170 * 123 && all == told(&server, "history --prefix / --limit 99999"));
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
        "left out  leases/shop/lock: a lease",
        "left out  pods/shop/pod: K web controls it",
        "left out  configmaps/shop/orphan: its owner is gone: K nobody",
        "restore   namespaces/shop",
        "restore   configmaps/shop/tenant",
        "restore   deployments/shop/web",
        "restore   persistentvolumeclaims/shop/data",
        "restore   configmaps/shop/child",
        "warning: persistentvolumeclaims/shop/data: the volume disk had the reclaim policy Delete: its data does not come back",
        "wrote 5 keys, revision 16",
    ];
    assert_eq!(told(&server, "undo -n shop --to 12 --yes").replace("/registry/", ""), plan.join("|"));
    assert_eq!(told(&server, "diff ns/shop --from 2"), "");
    assert!(told(&server, "diff -n shop deploy/web --from 12").ends_with("web|metadata.generation: 4 -> 7"));
    write(&mut client, &[&web(8)]).await;
    assert!(
        told(&server, "undo -n shop deploy/web --to 12 --changed --yes")
            .contains("|spec: 8 -> 4|note: these writes pass no admission")
    );
    assert!(
        server
            .run("show -n shop deploy/web")
            .unwrap()
            .ends_with("generation: 9\n  name: web\n  uid: web\nspec: 4\nstatus: 8\n")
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
    assert!(told(&server, &format!("undo --prefix /registry/ --to {to} --yes")).contains("wrote 103 keys"));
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
    let (server, mut client) = connected().await;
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
    let (server, mut root, _) = guarded(&[]).await;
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
