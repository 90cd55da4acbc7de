//! The undo without a moment, the commands that the output suggests, late owners, and the addresses of Services.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};

use etcd_client::{Client, Compare, CompareOp, Txn, TxnOp};
use kit::support::program::{Run, program};
use kit::support::server::Server;

use super::connected;
use super::history::{controlled_by, object, stored, write, write_all};

const TERMINATING: &str = r#","deletionTimestamp":"then""#;

/// Runs an undo, and returns all its output with short keys.
#[track_caller]
pub(super) fn check(server: &Server, flags: &str, code: i32, parts: &[&str]) -> String {
    let ended = server.client_command(&format!("undo --yes --no-wait {flags}")).run();
    let said = (ended.stdout + &ended.stderr).replace("/registry/", "");
    assert!(ended.status.code() == Some(code) && parts.iter().all(|part| said.contains(part)), "{flags}:\n{said}");
    said
}

/// Gives each command of an output to a shell. Returns them without the server's address.
pub(super) fn follow_advice(server: &Server, output: &str) -> Vec<String> {
    let commands: Vec<_> = output.lines().filter_map(|line| line.strip_prefix("  sternpost undo ")).collect();
    for words in &commands {
        Command::new("sh").args(["-c", &format!("\"$0\" undo --yes --no-wait {words}")]).arg(program()).run().printed();
    }
    commands.iter().map(|words| words.replace(&format!(" --endpoints {}", server.url()), "")).collect()
}

/// Runs an undo, and writes some changes while it asks. Returns its exit code and its complaint.
pub(super) async fn answer_late(
    server: &Server,
    client: &mut Client,
    flags: &str,
    changes: &[String],
) -> (Option<i32>, String) {
    let mut command = server.client_command(&format!("undo --no-wait {flags}"));
    let mut undo = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut plan = BufReader::new(undo.stdout.take().unwrap());
    let mut printed = Vec::new();
    while !printed.ends_with(b"[y/N]") {
        assert_ne!(plan.read_until(b']', &mut printed).unwrap(), 0, "{flags} asks nothing");
    }
    write_all(client, changes).await;
    undo.stdin.take().unwrap().write_all(b"y\n").unwrap();

    let ended = undo.wait_with_output().unwrap();
    (ended.status.code(), String::from_utf8(ended.stderr).unwrap().replace("/registry/", ""))
}

/// Empty for a missing object.
pub(super) async fn text(client: &mut Client, key: &str) -> String {
    stored(client, key).await.map_or(String::new(), |(_, value)| String::from_utf8(value).unwrap())
}

pub(super) fn deleted(key: &str) -> String {
    format!("/registry/{key}")
}

fn opaque(key: &str) -> String {
    format!("/registry/{key}=k8s:enc:aescbc:v1:one:x")
}

fn web(image: &str, rollout: u8, status: u8) -> String {
    let metadata = format!(r#","annotations":{{"deployment.kubernetes.io/revision":"{rollout}"}}"#);
    object("deployments/shop/web", &metadata, &format!(r#","spec":"{image}","status":{status}"#))
}

#[tokio::test]
async fn history_ends_with_the_undo_of_the_last_edit_and_hides_the_status() {
    let (server, mut client) = connected().await;
    let bad = write_all(&mut client, &[web("good", 1, 0), web("good", 1, 1), web("broken", 1, 1)]).await;
    write_all(&mut client, &[web("broken", 2, 2), web("broken", 2, 3)]).await;

    let history = |flags: &str| server.run(&format!("history -n shop deploy/web{flags}")).unwrap();
    assert!(!history("").contains("status:") && history(" --show-status").contains("status: 2 -> 3"));
    assert_eq!(history(" -o json").lines().count(), 5);
    assert!(!history(&format!(" --since {bad}")).contains("undo"), "the edit is not shown");

    let said = check(&server, &format!("-n shop deploy/web --to {bad} --changed"), 1, &["only in the bookkeeping"]);
    assert!(said.contains("sternpost undo 4..4 -n shop deploy/web") && !said.contains("holds"), "{said}");
    check(&server, "-n shop deploy/web --dry-run", 0, &["revision 4", "spec: broken -> good"]);

    assert_eq!(follow_advice(&server, &history("")), ["4..4 -n shop deploy/web"]);
    assert!(text(&mut client, "deployments/shop/web").await.contains(r#""spec":"good","status":3"#));
}

#[tokio::test]
async fn a_plain_key_goes_back_by_one_change_and_is_deleted_only_on_request() {
    let (server, mut client) = connected().await;
    write(&mut client, &["colour=red", "colour=blue", "colour=blue", "other=1"]).await;
    check(&server, "colour", 0, &["blue -> red"]);
    check(&server, "colour", 0, &["red -> blue"]);
    check(&server, "colour --deleted", 1, &["colour is not deleted"]);

    write(&mut client, &["colour", "other"]).await;
    check(&server, "colour --deleted", 0, &["restore   colour\nwrote 1 key"]);
    assert_eq!(server.run("show colour -o raw").unwrap(), "blue");
    check(&server, "colour", 1, &["nothing to undo", "--delete-new"]);
    check(&server, "colour --delete-new", 0, &["delete    colour"]);
    check(&server, "missing", 1, &["missing has no history"]);
    check(&server, "--prefix colour", 2, &["--to"]);
}

#[tokio::test]
async fn a_suggested_undo_names_its_key_alone() {
    let (server, mut client) = connected().await;
    write(&mut client, &["-a=1", "-ab=2", "b\x1b=3", "bb=4", "-", "b"]).await;
    let history = |key: &str| {
        let flags = ["history", "--deleted", "--endpoints", &server.url(), "--", key];
        Command::new(program()).args(flags).run().printed()
    };

    assert_eq!(follow_advice(&server, &history("-a")), ["--deleted --since 1 --until 7 -- -a"]);
    assert!(follow_advice(&server, &history("b\x1b")).is_empty());
    assert_eq!(client.get("-ab", None).await.unwrap().count() + client.get("bb", None).await.unwrap().count(), 0);
}

#[tokio::test]
async fn the_undo_of_a_namespace_covers_its_last_change_and_no_more() {
    let (server, mut client) = connected().await;
    let shop = |metadata| object("namespaces/shop", metadata, "");
    let conf = |data: u8| object("configmaps/shop/conf", "", &format!(r#","data":{data}"#));
    let old = object("configmaps/shop/old", "", "");
    write_all(&mut client, &[shop(""), old, conf(1), shop(r#","labels":{"a":"b"}"#), conf(2)]).await;
    write(&mut client, &["/registry/configmaps/shop/old"]).await;
    check(&server, "-n shop", 1, &["is not deleted", "--to"]);
    check(&server, "ns/shop", 0, &["metadata.labels.a: b -> (none)", "wrote 1 key"]);

    let address = object("ipaddresses/10.0.0.7", "", "");
    for words in ["ns/shop", "-n shop"] {
        let teardown =
            [address.clone(), shop(TERMINATING), deleted("configmaps"), deleted("ip"), deleted("namespaces")];
        let now = write_all(&mut client, &teardown).await;
        assert!(server.run("history --deleted").unwrap().contains(&format!("--since 1 --until {now} -n shop")));
        check(&server, words, 0, &["wrote 2 keys"]);
        assert!(text(&mut client, "configmaps/shop/conf").await.contains(r#""data":2"#));
    }
}

#[tokio::test]
async fn no_advice_for_a_namespace_widens_the_undo_or_leaves_its_objects_behind() {
    let (server, mut client) = connected().await;
    let shop = |label: &str| object("namespaces/shop", &format!(r#","labels":{{"a":"{label}"}}"#), "");
    write_all(&mut client, &[shop("good"), object("configmaps/shop/conf", "", "")]).await;
    check(&server, "ns/shop --delete-new", 1, &["would leave its objects behind; --to 1 --delete-new"]);

    write_all(&mut client, &[shop("bad")]).await;
    let mut command = server.client_command("undo ns/shop");
    let mut undo = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut plan = BufReader::new(undo.stdout.take().unwrap());
    // Up to the question's [y/N].
    plan.read_until(b']', &mut Vec::new()).unwrap();
    write_all(&mut client, &[shop("theirs")]).await;
    undo.stdin.take().unwrap().write_all(b"y\n").unwrap();

    let complaint = String::from_utf8(undo.wait_with_output().unwrap().stderr).unwrap();
    assert!(complaint.contains("with 4..4 as its first argument"), "{complaint}");
    assert!(text(&mut client, "namespaces/shop").await.contains("theirs"));
}

#[tokio::test]
async fn an_encrypted_namespace_returns_as_before_its_deletion() {
    let (server, mut client) = connected().await;
    let encrypted = |key: &str, content: &str| format!("/registry/{key}=k8s:enc:aescbc:v1:one:{content}");
    let life = [encrypted("namespaces/b", "active"), encrypted("secrets/b/old", ""), encrypted("secrets/b/db", "")];
    write_all(&mut client, &[&life[..], &[deleted("secrets/b/old"), encrypted("configmaps/b/c", "")]].concat()).await;
    let marked = encrypted("namespaces/b", "marked");
    write_all(&mut client, &[marked, deleted("secrets/b"), deleted("configmaps"), deleted("namespaces")]).await;

    check(&server, "ns/b", 0, &["secrets/b/db", "wrote 3 keys"]);
    assert!(text(&mut client, "namespaces/b").await.ends_with("active"));
}

/// A custom resource, its Deployment and that one's ReplicaSet, deleted in this order.
async fn delete_family(client: &mut Client) -> [String; 3] {
    let family = [
        object("example.com/apps/a/app", "", ""),
        object("deployments/a/web", &controlled_by("app"), ""),
        object("replicasets/a/set", &controlled_by("web"), ""),
    ];
    write_all(client, &family).await;
    write_all(client, &["example.com", "deployments", "replicasets"].map(deleted)).await;
    family
}

#[tokio::test]
async fn an_object_with_an_owner_and_dependents_gets_its_owner_last() {
    let (server, mut client) = connected().await;
    let family = delete_family(&mut client).await;
    check(&server, "-n a app/app", 0, &["deployments/a/web (gets its ownerReferences 2 s later)", "wrote 3 keys"]);

    let (first, _) = stored(&mut client, "replicasets/a/set").await.unwrap();
    assert!(!server.run(&format!("show -n a deploy/web --at {first}")).unwrap().contains("ownerReferences"));
    assert_eq!(text(&mut client, "deployments/a/web").await, family[1].split_once('=').unwrap().1);
    check(&server, "-n a deploy/web", 1, &["nothing to undo"]);
}

#[tokio::test]
async fn an_interrupted_undo_still_adds_the_owners_and_keeps_a_new_status() {
    let (server, mut client) = connected().await;
    delete_family(&mut client).await;
    let mut command = server.client_command("undo -n a app/app --yes");
    let mut undo = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    // As a controller would, write the status over the version that is there.
    loop {
        let Some((revision, value)) = stored(&mut client, "deployments/a/web").await else {
            assert!(undo.try_wait().unwrap().is_none_or(|status| status.success()));
            continue;
        };
        let key = deleted("deployments/a/web");
        let put = TxnOp::put(key.clone(), [br#"{"status":7,"#, &value[1..]].concat(), None);
        let txn = Txn::new().when([Compare::mod_revision(key, CompareOp::Equal, revision)]).and_then([put]);
        if client.txn(txn).await.unwrap().succeeded() {
            break;
        }
    }

    Command::new("kill").args(["-INT", &undo.id().to_string()]).run().printed();
    undo.wait().unwrap();
    let web = text(&mut client, "deployments/a/web").await;
    assert!(web.contains("ownerReferences") && web.contains(r#""status":7"#), "{web}");
}

#[tokio::test]
async fn the_advice_after_a_failed_check_works() {
    let (server, mut client) = connected().await;
    let conf = |data: &str| object("configmaps/a/conf", "", &format!(r#","data":"{data}""#));
    // The advice names the value's last revision: its first may lie before the kept history.
    let marked = object("configmaps/a/conf", TERMINATING, r#","data":"mine""#);
    write_all(&mut client, &[conf("mine"), "other=1".to_owned(), marked, deleted("configmaps")]).await;
    delete_family(&mut client).await;

    let mut command = server.client_command("undo --deleted --since 1 --yes");
    let mut undo = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut said = BufReader::new(undo.stderr.take().unwrap());
    let mut complaint = String::new();
    while !complaint.contains("watching ") {
        assert_ne!(said.read_line(&mut complaint).unwrap(), 0, "{complaint}");
    }
    write_all(&mut client, &[deleted("deployments"), deleted("replicasets"), conf("theirs")]).await;
    said.read_to_string(&mut complaint).unwrap();

    let printed = String::from_utf8(undo.wait_with_output().unwrap().stdout).unwrap();
    assert!(printed.contains("restart kube-controller-manager"), "{printed}{complaint}");
    let advice = follow_advice(&server, &printed);
    assert!(text(&mut client, "configmaps/a/conf").await.contains("mine"));
    for key in ["deployments/a/web", "replicasets/a/set"] {
        assert!(text(&mut client, key).await.contains("ownerReferences"), "{key}");
    }

    // The same commands take back no later write.
    write_all(&mut client, &[deleted("deployments"), conf("later")]).await;
    assert_eq!(advice.len(), 2);
    check(&server, &advice[0], 0, &["spared    configmaps/a/conf: a later write changed data"]);
    check(&server, &advice[1], 1, &["deployments/a/web: conflict: a later write created it anew, and another"]);
}

#[tokio::test]
async fn no_two_restored_objects_of_a_type_stay_in_one_revision() {
    let (server, mut client) = connected().await;
    let keys = ["replicasets/a/one", "replicasets/a/two", "replicasets/a/three"];
    write_all(&mut client, &keys.map(|key| object(key, "", ""))).await;
    write(&mut client, &["/registry/"]).await;
    server.run("undo --deleted --since 1 --yes").unwrap();

    let mut revisions = BTreeSet::new();
    for key in keys {
        revisions.insert(stored(&mut client, key).await.unwrap().0);
    }
    assert_eq!(revisions.len(), keys.len());
}

fn service(name: &str, ip: &str, node_port: u16) -> String {
    let spec = format!(r#","spec":{{"clusterIPs":["{ip}"],"ports":[{{"nodePort":{node_port}}}]}}"#);
    object(&format!("services/specs/{name}"), "", &spec)
}

#[tokio::test]
async fn no_service_takes_the_address_or_node_port_of_another() {
    let (server, mut client) = connected().await;
    let old =
        [("a/ip", "10.0.0.1", 0), ("a/port", "10.0.0.2", 30001), ("a/free", "None", 30002), ("a/first", "::3", 0)];
    write_all(&mut client, &old.map(|(name, ip, port)| service(name, ip, port))).await;
    write_all(&mut client, &[deleted("services"), service("a/second", "::3", 0), deleted("services")]).await;
    write_all(&mut client, &[service("b/heir", "10.0.0.1", 30001), service("b/headless", "None", 0)]).await;

    let withheld = [
        "a/ip: its cluster IP 10.0.0.1 belongs to the Service b/heir",
        "a/port: its node port 30001 belongs to the Service b/heir",
        "a/first: its cluster IP ::3 belongs to the Service a/second",
        "wrote 2 keys",
    ];
    assert!(!check(&server, "--deleted --since 1 -n a", 1, &withheld).contains("warning"));
    check(
        &server,
        "-n a svc/ip --force --dry-run",
        0,
        &["it shares its cluster IP 10.0.0.1 with services/specs/b/heir"],
    );

    // An edit has freed a port, and the edit of another Service has taken it.
    let before = write_all(&mut client, &[service("c/one", "::1", 30003), service("c/two", "::2", 0)]).await;
    write_all(&mut client, &[service("c/one", "::1", 0), service("c/two", "::2", 30003)]).await;
    check(&server, "-n c svc/one", 1, &["its node port 30003 belongs to the Service c/two"]);
    check(&server, &format!("-n c --to {before} --changed"), 0, &["wrote 2 keys"]);
}

#[tokio::test]
async fn a_hint_names_each_namespace_that_has_the_object() {
    let (server, mut client) = connected().await;
    write_all(&mut client, &["production", "staging"].map(|name| object(&format!("deployments/{name}/web"), "", "")))
        .await;
    for words in ["deploy/web", "deploy"] {
        check(&server, words, 1, &["try -n production or -n staging"]);
    }
}

#[tokio::test]
async fn a_service_that_takes_the_address_during_the_question_stops_the_undo() {
    let (server, mut client) = connected().await;
    write_all(&mut client, &[service("a/web", "::1", 30001), deleted("services")]).await;
    let (code, said) = answer_late(&server, &mut client, "-n a svc/web", &[service("b/heir", "::2", 30001)]).await;
    assert!(code == Some(1) && said.contains("b/heir has taken the node port 30001 of services/specs/a/web"), "{said}");
    assert_eq!(text(&mut client, "services/specs/a/web").await, "");

    write_all(&mut client, &[deleted("services")]).await;
    let (code, said) = answer_late(&server, &mut client, "-n a svc/web", &[service("b/other", "::3", 30002)]).await;
    assert_eq!(code, Some(0), "{said}");
}

#[tokio::test]
async fn a_status_during_the_question_is_kept_and_an_edit_stops_the_undo() {
    let (server, mut client) = connected().await;
    write_all(&mut client, &[web("good", 1, 0), web("broken", 1, 1)]).await;
    let (code, said) = answer_late(&server, &mut client, "-n shop deploy/web", &[web("broken", 2, 7)]).await;
    assert_eq!(code, Some(0), "{said}");
    assert!(text(&mut client, "deployments/shop/web").await.contains(r#""spec":"good","status":7"#));

    let (code, said) = answer_late(&server, &mut client, "-n shop deploy/web", &[web("theirs", 3, 8)]).await;
    assert!(code == Some(1) && said.contains("shop/web has changed since the plan"), "{said}");
    assert!(text(&mut client, "deployments/shop/web").await.contains("theirs"));
}

fn node(zone: &str, taints: &[&str]) -> String {
    let taints: Vec<String> = taints.iter().map(|key| format!(r#"{{"key":"{key}"}}"#)).collect();
    let spec = format!(r#","spec":{{"taints":[{}]}}"#, taints.join(","));
    object("minions/one", &format!(r#","labels":{{"zone":"{zone}"}}"#), &spec)
}

#[tokio::test]
async fn the_taints_finalizers_and_rules_that_controllers_remove_are_no_edits() {
    let (server, mut client) = connected().await;
    let pressure = "node.kubernetes.io/disk-pressure";
    let versions = [node("good", &["db"]), node("bad", &["db"]), node("bad", &[pressure, "db"]), node("bad", &["db"])];
    write_all(&mut client, &versions).await;
    check(&server, "node/one --dry-run", 0, &["zone: bad -> good"]);
    for taints in [&[][..], &["node.kubernetes.io/out-of-service"][..]] {
        let edit = write_all(&mut client, &[node("bad", taints)]).await;
        check(&server, "node/one --dry-run", 0, &[&format!("revision {edit}: changed")]);
    }

    let held = r#","finalizers":["service.kubernetes.io/load-balancer-cleanup"]"#;
    let balancer =
        |metadata: &str, kind: &str| object("services/specs/a/web", metadata, &format!(r#","spec":"{kind}""#));
    write_all(&mut client, &[balancer(held, "outer"), balancer(held, "inner"), balancer("", "inner")]).await;
    check(&server, "-n a svc/web --dry-run", 0, &["spec: inner -> outer"]);

    let role = |selector: &str, rules: &str| {
        object("clusterroles/all", "", &format!(r#","aggregationRule":"{selector}","rules":[{rules}]"#))
    };
    write_all(&mut client, &[role("good", r#"{"a":1}"#), role("bad", r#"{"a":1}"#), role("bad", "")]).await;
    check(&server, "clusterroles/all --dry-run", 0, &["aggregationRule: bad -> good"]);
}

#[tokio::test]
async fn the_check_notices_a_label_that_returns_and_ignores_the_taints_and_rules_of_controllers() {
    let (server, mut client) = connected().await;
    let conf = |label: &str| object("configmaps/a/conf", &format!(r#","labels":{{"tier":"{label}"}}"#), "");
    let role = |selector: &str, rules: u8| {
        object("clusterroles/all", "", &format!(r#","aggregationRule":"{selector}","rules":[{{"a":{rules}}}]"#))
    };
    let to = write_all(&mut client, &[conf("good"), node("a", &[]), role("good", 1)]).await;
    write_all(&mut client, &[conf("bad"), node("a", &["db"]), role("bad", 2)]).await;

    let mut command = server.client_command(&format!("undo -A --to {to} --changed --yes"));
    let mut undo = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut said = BufReader::new(undo.stderr.take().unwrap());
    let mut complaint = String::new();
    while !complaint.contains("watching 3 objects") {
        assert_ne!(said.read_line(&mut complaint).unwrap(), 0, "{complaint}");
    }
    write_all(&mut client, &[conf("bad"), node("a", &["node.kubernetes.io/unreachable"]), role("good", 3)]).await;
    said.read_to_string(&mut complaint).unwrap();

    assert_eq!(undo.wait_with_output().unwrap().status.code(), Some(1));
    assert!(complaint.contains("not held for 1 key: /registry/configmaps/a/conf"), "{complaint}");
}

#[tokio::test]
async fn a_second_undo_of_a_stopped_deletion_names_the_flags_for_the_rest() {
    let (server, mut client) = connected().await;
    let shop = |metadata| object("namespaces/shop", metadata, "");
    let since = write_all(&mut client, &[shop(""), object("configmaps/shop/conf", "", "")]).await;
    write_all(&mut client, &[shop(TERMINATING)]).await;
    check(&server, "ns/shop", 1, &["restart kube-controller-manager"]);
    write_all(&mut client, &[deleted("configmaps")]).await;

    let flags = format!("--deleted --since {since} --until {}", since + 3);
    for words in ["ns/shop", "-n shop"] {
        assert!(!check(&server, words, 1, &["was stopped", &flags]).contains("--delete-new"));
    }
    check(&server, &format!("ns/shop {flags}"), 0, &["restore   configmaps/shop/conf"]);

    // The same flags would not cover the dependents of another object.
    let workload = |metadata| object("deployments/shop/web", metadata, "");
    let since = write_all(&mut client, &[workload("")]).await;
    write_all(&mut client, &[workload(TERMINATING)]).await;
    check(&server, "-n shop deploy/web", 0, &["once more"]);
    check(&server, "-n shop deploy/web", 1, &[&format!("`sternpost history --deleted --since {since} --endpoints ")]);
}

#[tokio::test]
async fn a_named_object_without_its_owner_returns_with_its_dependents() {
    let (server, mut client) = connected().await;
    delete_family(&mut client).await;
    check(&server, "-n a deploy/web", 0, &["without ownerReferences", "restore   replicasets/a/set", "wrote 2 keys"]);
    assert!(!text(&mut client, "deployments/a/web").await.contains("ownerReferences"));
}

#[tokio::test]
async fn an_empty_undo_names_the_deleted_definition() {
    let (server, mut client) = connected().await;
    let definition = object("apiextensions.k8s.io/customresourcedefinitions/apps.example.com", "", "");
    write_all(&mut client, &[definition, object("pods/a/pod", &controlled_by("set"), ""), deleted("pods")]).await;
    delete_family(&mut client).await;
    write_all(&mut client, &[deleted("apiextensions")]).await;
    check(&server, "--deleted --since 1 -n a", 1, &["apps.example.com, which is deleted; undo that first"]);
}

#[tokio::test]
async fn the_plan_says_what_it_cannot_do_for_encrypted_services_and_workloads() {
    let (server, mut client) = connected().await;
    write_all(&mut client, &[opaque("services/specs/a/web"), opaque("statefulsets/a/web"), deleted("")]).await;
    let notes = ["Services that cannot be read are not checked", "2 values cannot be read"];
    check(&server, "--deleted --since 1 -n a", 0, &notes);
}

#[tokio::test]
async fn the_rollouts_of_an_encrypted_workload_with_a_possible_owner_follow_it() {
    let (server, mut client) = connected().await;
    let workloads = ["example.com/apps/a/app", "deployments/a/web", "daemonsets/a/log", "statefulsets/a/db"];
    let waiting = ["replicasets/a/web-old", "controllerrevisions/a/log-1"];
    let others = ["replicasets/a/web-new", "controllerrevisions/a/db-1", "pods/a/web-new-x"];
    let unowned = ["deployments/b/web", "replicasets/b/web-1"];
    let life: Vec<String> = [&workloads[..], &waiting, &others, &unowned].concat().into_iter().map(opaque).collect();
    write_all(&mut client, &life).await;
    write_all(&mut client, &[deleted("")]).await;

    let later = "web-old (2 s later, unless its controller makes it first)";
    check(&server, "--deleted --since 1 -n a --force --dry-run", 0, &[later, "ReplicaSet web-new controls it"]);
    assert!(!check(&server, "--deleted --since 1 -n b --dry-run", 0, &["replicasets/b/web-1"]).contains("later"));

    let anew = opaque("replicasets/a/web-new") + "-anew";
    let (code, said) = answer_late(&server, &mut client, "--deleted --since 1 -n a --force", &[anew]).await;
    assert_eq!(code, Some(0), "{said}");
    assert!(text(&mut client, "replicasets/a/web-new").await.ends_with("anew"));
    let (first, _) = stored(&mut client, "deployments/a/web").await.unwrap();
    assert_eq!(stored(&mut client, "controllerrevisions/a/db-1").await.unwrap().0, first);
    for key in waiting {
        assert!(stored(&mut client, key).await.unwrap().0 > first, "{key}");
    }

    // An earlier undo has restored an owner outside the namespace.
    write_all(&mut client, &[opaque("example.com/clusters/one")]).await;
    check(&server, "--deleted --since 1 -n b --dry-run", 0, &["replicasets/b/web-1 (2 s later"]);
}

#[tokio::test]
async fn a_custom_resource_that_may_own_an_encrypted_secret_gets_its_owner_last() {
    let (server, mut client) = connected().await;
    let certificate = object("example.com/certificates/a/tls", &controlled_by("web"), "");
    write_all(&mut client, &[object("ingress/a/web", "", ""), certificate, opaque("secrets/a/tls"), deleted("")]).await;
    check(&server, "--deleted --since 1 -n a --dry-run", 0, &["certificates/a/tls (gets its ownerReferences"]);
}

#[tokio::test]
async fn the_advice_for_encrypted_objects_that_were_deleted_again_works() {
    let (server, mut client) = connected().await;
    let keys = ["statefulsets/a/db", "controllerrevisions/a/db-1"];
    write_all(&mut client, &keys.map(opaque)).await;
    write_all(&mut client, &[deleted("")]).await;

    let mut command = server.client_command("undo --deleted --since 1 --yes");
    let mut undo = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut said = BufReader::new(undo.stderr.take().unwrap());
    let mut complaint = String::new();
    while !complaint.contains("watching ") {
        assert_ne!(said.read_line(&mut complaint).unwrap(), 0, "{complaint}");
    }
    let end = write_all(&mut client, &[deleted("")]).await;
    said.read_to_string(&mut complaint).unwrap();

    let printed = String::from_utf8(undo.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(follow_advice(&server, &printed), keys.map(|key| format!("/registry/{key} --to 3 --until {end}")));
    for key in keys {
        assert!(stored(&mut client, key).await.is_some(), "{key}");
    }
}
