//! An undo under Kubernetes: the check of its result, the start of a deletion, encryption, claims and the order.

use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

use etcd_client::Client;
use kit::support::program::Run;
use kit::support::server::Server;

use super::connected;
use super::history::{controlled_by, object, stored, write, write_all};
use super::last_change::follow_advice;

const TERMINATING: &str = r#","deletionTimestamp":"then""#;

/// The exit code and the plan, with short keys.
fn undo(server: &Server, flags: &str) -> (i32, String) {
    let ended = server.client_command(&format!("undo --yes --no-wait {flags}")).run();
    (ended.status.code().unwrap(), (ended.stdout + &ended.stderr).replace("/registry/", ""))
}

#[track_caller]
fn check(server: &Server, flags: &str, code: i32, parts: &[&str]) -> String {
    let (ended, plan) = undo(server, flags);
    assert!(ended == code && parts.iter().all(|part| plan.contains(part)), "{flags}: {ended}\n{plan}");
    plan
}

fn encrypted(key: &str, key_name: &str, content: &str) -> String {
    format!("/registry/{key}=k8s:enc:aescbc:v1:{key_name}:{content}")
}

fn deleted(key: &str) -> String {
    format!("/registry/{key}")
}

async fn text(client: &mut Client, key: &str) -> String {
    stored(client, key).await.map_or(String::new(), |(_, value)| String::from_utf8(value).unwrap())
}

#[tokio::test]
async fn each_key_that_a_controller_takes_back_is_named() {
    let (server, mut client) = connected().await;
    let secret = |data: &str| object("secrets/a/reset", "", &format!(r#","data":"{data}""#));
    let mut objects =
        ["anew", "gone", "marked", "quiet"].map(|name| object(&format!("configmaps/a/{name}"), "", "")).to_vec();
    objects.extend([secret("old"), object("deployments/a/web", "", r#","status":1"#), deleted("")]);
    write_all(&mut client, &objects).await;

    let mut command = server.client_command("undo --deleted --since 1 --yes");
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut said = BufReader::new(child.stderr.take().unwrap());
    let mut line = String::new();
    said.read_line(&mut line).unwrap();
    assert!(line.starts_with("watching 6 objects for 5 s"), "{line}");

    let controllers = [
        deleted("configmaps/a/anew"),
        objects[0].clone(),
        deleted("configmaps/a/gone"),
        object("configmaps/a/marked", TERMINATING, ""),
        secret("new"),
        object("deployments/a/web", r#","annotations":{"a":"b"}"#, r#","status":2"#),
    ];
    write_all(&mut client, &controllers).await;

    said.read_to_string(&mut line).unwrap();
    let ended = child.wait_with_output().unwrap();
    let printed = String::from_utf8(ended.stdout).unwrap();
    let named: Vec<_> = printed.lines().filter_map(|line| line.strip_prefix("not held  /registry/")).collect();
    let expected = [
        "configmaps/a/anew: it was made anew",
        "configmaps/a/gone: it was deleted again",
        "configmaps/a/marked: it is being deleted again",
        "secrets/a/reset: it was overwritten",
    ];
    assert_eq!((ended.status.code(), named), (Some(1), expected.to_vec()));
    assert!(line.contains("the undo has not held for 4 keys"), "{line}");
}

#[tokio::test]
async fn only_objects_are_watched() {
    let (server, mut client) = connected().await;
    write(&mut client, &["/plain=1", "/plain", &object("configmaps/a/conf", "", ""), "/registry/"]).await;

    let said = |keys: &str| {
        let ended = server.client_command(&format!("undo --deleted --since 1 --yes {keys}")).run();
        assert!(ended.status.success(), "{}", ended.stderr);
        ended.stderr
    };
    assert_eq!(said("/plain"), "");
    assert!(said("-n a").ends_with("checked 1 object: not overwritten within 5 s\n"));
}

#[tokio::test]
async fn the_writes_of_a_deletion_are_skipped_and_an_edit_is_kept() {
    const RECORD: &str = "secrets/a/sh.helm.release.v1.web.v1";
    let (server, mut client) = connected().await;
    let record = |state: &str| object(RECORD, &format!(r#","labels":{{"status":"{state}"}}"#), "");
    let conf = |label: &str| object("configmaps/a/conf", &format!(r#","labels":{{"a":"{label}"}}"#), "");
    let changes =
        [record("pending"), conf("first"), record("deployed"), conf("second"), record("uninstalling"), conf("edited")];
    write_all(&mut client, &changes).await;
    write(&mut client, &["/registry/configmaps/", "/registry/secrets/"]).await;

    check(&server, "--deleted --since 1", 0, &[]);
    assert!(text(&mut client, RECORD).await.contains("deployed"));
    assert!(text(&mut client, "configmaps/a/conf").await.contains("edited"));
}

#[tokio::test]
async fn the_plan_names_the_opaque_writes_that_it_skips_and_skips_none_before_the_deletion_of_the_namespace() {
    let (server, mut client) = connected().await;
    let secret = |namespace: &str, content| encrypted(&format!("secrets/{namespace}/db"), "one", content);
    let edited = write_all(&mut client, &[secret("a", "first"), secret("a", "last")]).await;
    write(&mut client, &["/registry/"]).await;
    check(
        &server,
        "--deleted --since 1 --dry-run --force",
        0,
        &["as of revision 2; if they were edits, run `sternpost undo secrets/a/db --to 3"],
    );
    check(&server, &format!("-n a --to {edited}"), 0, &[]);
    assert!(text(&mut client, "secrets/a/db").await.ends_with("last"));

    let namespace = |content| encrypted("namespaces/b", "one", content);
    let before = [namespace("active"), secret("b", "first"), secret("b", "last"), namespace("marked")];
    write_all(
        &mut client,
        &[&before[..], &[deleted("secrets/b"), namespace("emptied"), deleted("namespaces")]].concat(),
    )
    .await;
    check(&server, "--deleted --since 1 -n b", 0, &["warning: namespaces/b: the writes of the"]);
    assert!(text(&mut client, "namespaces/b").await.ends_with("active"));
    assert!(text(&mut client, "secrets/b/db").await.ends_with("last"));
}

#[tokio::test]
async fn a_value_under_a_retired_key_is_withheld_unless_forced() {
    let (server, mut client) = connected().await;
    let before = [
        object("secrets/a/plain", "", ""),
        encrypted("secrets/a/old", "one", "x"),
        encrypted("secrets/a/living", "one", "x"),
        object("configmaps/a/conf", "", ""),
    ];
    let to = write_all(&mut client, &before).await;
    write(&mut client, &["/registry/secrets/a/plain", "/registry/secrets/a/old", "/registry/configmaps/"]).await;

    // Within a rotation the apiserver still has the earlier key.
    write(&mut client, &[&encrypted("secrets/b/other", "two", "x")]).await;
    let flags = format!("-n a --to {to} --changed");
    let said = [
        "restore   secrets/a/old",
        "under the earlier encryption key aescbc:v1:one",
        "withheld 1 key: secrets/a/plain",
    ];
    check(&server, &format!("{flags} --dry-run"), 1, &said);

    write(&mut client, &[&encrypted("secrets/a/living", "two", "x")]).await;
    let said = [
        "withheld  secrets/a/old: it is encrypted with the key aescbc:v1:one",
        "withheld  secrets/a/living: it is encrypted",
        "withheld  secrets/a/plain: it is stored in plaintext",
        "wrote 1 key",
    ];
    check(&server, &flags, 1, &said);
    let refusal = check(&server, "-n a secret/old --deleted --since 1", 1, &["withheld 1 key: secrets/a/old"]);
    assert_eq!(refusal.matches("it is encrypted with the key").count(), 1, "{refusal}");
    assert_eq!(text(&mut client, "secrets/a/old").await, "");
    check(&server, &format!("{flags} --force"), 0, &["wrote 3 keys"]);
}

#[tokio::test]
async fn the_plan_says_when_no_living_value_shows_the_key() {
    let (server, mut client) = connected().await;
    let unknown = "no living value shows which encryption key is in use for secrets";
    write_all(&mut client, &[encrypted("secrets/a/s", "one", "x"), deleted("secrets/a")]).await;
    check(&server, "--deleted --since 1 --dry-run", 0, &[unknown]);

    // A living value that is older than the deleted one proves no rotation.
    let since = write_all(&mut client, &[object("secrets/b/plain", "", "")]).await;
    write_all(&mut client, &[encrypted("secrets/a/s", "two", "x"), deleted("secrets/a")]).await;
    check(&server, &format!("--deleted --since {since}"), 0, &[unknown]);
}

#[tokio::test]
async fn an_opaque_object_that_may_be_a_dependent_or_routine_is_named() {
    let (server, mut client) = connected().await;
    let before = [
        object("statefulsets/a/db", "", ""),
        encrypted("secrets/a/password", "one", "x"),
        "/registry/configmaps/a/odd=\x01a later encoding".to_owned(),
        encrypted("pods/b/web", "one", "x"),
        deleted(""),
    ];
    write_all(&mut client, &before).await;

    let said =
        ["warning: secrets/a/password: it cannot be read", "warning: configmaps/a/odd: it cannot", "wrote 1 key"];
    let plan = check(&server, "-n a sts/db --deleted --since 1 --force", 0, &said);
    follow_advice(&server, &plan.replace("6..6 ", "6..6 /registry/"));
    assert!(text(&mut client, "secrets/a/password").await.ends_with('x'));
    check(&server, "-n b --deleted --since 1", 1, &["withheld 1 key: pods/b/web: it cannot be read"]);
    check(&server, "-n b pod/web --deleted --since 1", 0, &["wrote 1 key"]);
}

#[tokio::test]
async fn a_readable_object_finds_its_opaque_owner_by_kind_and_name() {
    let (server, mut client) = connected().await;
    let claim = object("persistentvolumeclaims/a/data", &controlled_by("db").replacen(r#""K""#, r#""Cluster""#, 1), "");
    let to = write_all(&mut client, &[encrypted("example.com/clusters/a/db", "one", "x"), claim]).await;

    for flags in ["-n a --deleted --since 1".to_owned(), format!("-n a cluster/db --to {to}")] {
        write(&mut client, &["/registry/"]).await;
        check(&server, &flags, 0, &["restore   example.com/clusters/a/db\nrestore   persistentvolumeclaims/a/data\n"]);
    }
    write(&mut client, &["/registry/persistentvolumeclaims/"]).await;
    check(&server, &format!("-n a --to {to}"), 0, &["wrote 1 key"]);
}

#[tokio::test]
async fn an_opaque_secret_that_was_made_anew_is_told_from_a_restored_one() {
    let (server, mut client) = connected().await;
    let conf = object("configmaps/a/conf", "", "");
    let before = [encrypted("secrets/a/anew", "one", "first"), encrypted("secrets/a/back", "one", "x"), conf];
    let to = write_all(&mut client, &before).await;
    write(&mut client, &["/registry/"]).await;
    check(&server, "-n a secret/back --deleted --since 1 --force", 0, &[]);
    write_all(
        &mut client,
        &[encrypted("secrets/a/back", "one", "edited"), deleted("secrets/a/anew"), deleted("configmaps")],
    )
    .await;
    write_all(&mut client, &[encrypted("secrets/a/anew", "one", "second")]).await;

    for flags in ["--deleted --since 1".to_owned(), format!("--to {to}")] {
        let plan = check(
            &server,
            &format!("-n a --dry-run {flags}"),
            0,
            &["spared    secrets/a/anew: a later write created it anew"],
        );
        assert!(!plan.contains("secrets/a/back"), "{plan}");
    }
}

#[tokio::test]
async fn an_opaque_namespace_that_may_be_terminating_is_named() {
    let (server, mut client) = connected().await;
    let namespace = |content| encrypted("namespaces/a", "one", content);
    let to = write_all(&mut client, &[namespace("active"), encrypted("secrets/a/db", "one", "x")]).await;
    write_all(&mut client, &[namespace("marked"), deleted("secrets")]).await;

    check(
        &server,
        "-n a --deleted --since 1 --dry-run",
        1,
        &["withheld  namespaces/a: it cannot be read, and may still"],
    );
    check(&server, &format!("-n a --to {to} --changed"), 0, &["wrote 2 keys"]);
    assert!(text(&mut client, "namespaces/a").await.ends_with("active"));
}

#[tokio::test]
async fn a_claim_that_was_made_again_keeps_its_volume() {
    let (server, mut client) = connected().await;
    let claim = |volume: &str| {
        let claim = object("persistentvolumeclaims/a/data", "", &format!(r#","spec":{{"volumeName":"{volume}"}}"#));
        claim.replace(r#""uid":"data""#, &format!(r#""uid":"of-{volume}""#))
    };
    let volume = |name: &str, uid: &str| {
        let spec = format!(r#","spec":{{"claimRef":{{"namespace":"a","name":"data","uid":"{uid}"}}}}"#);
        object(&format!("persistentvolumes/{name}"), "", &spec)
    };
    let to = write_all(&mut client, &[claim("old"), volume("old", "of-old")]).await;
    let since = [deleted("persistentvolumeclaims"), claim("new"), volume("new", "of-new"), volume("old", "another")];
    write_all(&mut client, &since).await;

    let again =
        "withheld  persistentvolumeclaims/a/data: the claim was made again; for the old claim and its volume old,";
    let alone = again.replace("withheld  ", "withheld 1 key: ");
    check(&server, "-n a --deleted --since 1", 1, &[&alone]);
    check(&server, &format!("-n a pvc/data --to {to} --changed"), 1, &[&alone]);
    let volumes = [
        "withheld  persistentvolumes/old: the write would part",
        "withheld  persistentvolumes/new: other data may depend on it",
    ];
    check(
        &server,
        &format!("-A --to {to} --changed --delete-new"),
        1,
        &[again, volumes[0], volumes[1], "nothing to undo"],
    );
    check(&server, &format!("-n a --to {to} --changed --force"), 0, &["wrote 1 key"]);
}

#[tokio::test]
async fn objects_return_behind_what_their_controllers_look_for() {
    let (server, mut client) = connected().await;
    let definition = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";
    let mut before = vec![
        object(definition, "", ""),
        object("example.com/widgets/a/w", "", ""),
        object("secrets/a/token", "", r#","type":"kubernetes.io/service-account-token""#),
        object("serviceaccounts/a/owned", &controlled_by("w"), ""),
        object("serviceaccounts/a/z", "", ""),
        object("deployments/a/web", "", ""),
    ];
    before.extend((0..60).map(|nth| encrypted(&format!("secrets/a/s{nth}"), "one", "x")));
    before.extend((0..150).map(|nth| object(&format!("configmaps/a/c{nth}"), "", "")));
    write_all(&mut client, &[&before[..], &[deleted("")]].concat()).await;
    check(&server, "--deleted --since 1 --force", 0, &[]);

    let mut txn_of = async |key: &str| stored(&mut client, key).await.unwrap().0;
    let secrets = txn_of("secrets/a/s0").await;
    assert!(txn_of(definition).await < txn_of("serviceaccounts/a/z").await);
    assert!(txn_of("serviceaccounts/a/z").await < secrets);
    for key in
        ["secrets/a/s59", "deployments/a/web", "example.com/widgets/a/w", "serviceaccounts/a/owned", "secrets/a/token"]
    {
        assert_eq!(txn_of(key).await, secrets, "{key}");
    }
}

#[tokio::test]
async fn a_compressed_object_is_shown_compared_and_undone_like_a_plain_one() {
    let (server, mut client) = connected().await;
    let mut put_framed = async |line: String| {
        let (key, value) = line.split_once('=').unwrap();
        let checksum = crc32c::crc32c(&[b"\0k8s\0", value.as_bytes()].concat());
        client.put(key, [b"\0k8s\0", &checksum.to_le_bytes()[..], value.as_bytes()].concat(), None).await.unwrap();
    };
    for number in [1, 2] {
        let rest = format!(r#","spec":{number},"status":{number}"#);
        put_framed(object("deployments/a/web", &format!(r#","generation":{number}"#), &rest)).await;
    }

    assert!(server.run("history -n a deploy/web").unwrap().contains("spec: 1 -> 2"));
    check(&server, "-n a deploy/web --to 2 --changed", 0, &["spec: 2 -> 1"]);
    let shown = server.run("show -n a deploy/web").unwrap();
    assert!(shown.contains("generation: 3") && shown.ends_with("spec: 1\nstatus: 2\n"), "{shown}");
}

#[tokio::test]
async fn a_config_map_that_was_made_anew_is_named_if_its_data_differ() {
    let (server, mut client) = connected().await;
    let conf = |name: &str, uid: &str, data: &str| {
        object(&format!("configmaps/a/{name}"), "", &format!(r#","data":"{data}""#)).replace(r#""uid":""#, uid)
    };
    let to = write_all(&mut client, &[conf("same", r#""uid":"1"#, "x"), conf("other", r#""uid":"1"#, "x")]).await;
    write(&mut client, &["/registry/"]).await;
    write_all(&mut client, &[conf("same", r#""uid":"2"#, "x"), conf("other", r#""uid":"2"#, "y")]).await;

    // A moment selects no key that exists.
    for (flags, code) in [("--deleted --since 1 --force".to_owned(), 0), (format!("--to {to}"), 1)] {
        let plan =
            check(&server, &format!("-n a {flags}"), code, &["spared    configmaps/a/other: a later write created"]);
        assert!(!plan.contains("a/same"), "{plan}");
    }
}

#[tokio::test]
async fn the_last_deleted_value_shows_that_a_key_is_retired() {
    let (server, mut client) = connected().await;
    let to = write_all(&mut client, &[encrypted("secrets/a/db", "one", "x")]).await;
    write_all(&mut client, &[encrypted("secrets/a/db", "two", "x"), deleted("secrets")]).await;

    check(&server, &format!("-n a --to {to}"), 1, &["which its resource no longer uses"]);
}
