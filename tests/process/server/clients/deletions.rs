//! `history --deleted` with its undo, `history --follow`, and the counts in the plan of an undo.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use etcd_client::{Client, PutOptions};
use kit::support::program::{Run, program};
use kit::support::server::Server;

use super::connected;
use super::history::{keeping_history, object, write, write_and_compact};

const OF_CONTROLLER: &str = r#","ownerReferences":[{"kind":"K","name":"web","uid":"web","controller":true}]"#;

/// The lines behind the heading, without times, padding and the server's address.
fn summary(server: &Server, line: &str) -> Vec<String> {
    let output = server.run(line).unwrap().replace(&format!(" --endpoints {}", server.url()), "");
    let is_time = |word: &&str| word.matches(':').count() == 2 || word.starts_with("20") && word.len() == 10;
    let words = |line: &str| line.split_whitespace().filter(|word| !is_time(word)).collect::<Vec<_>>().join(" ");
    output.lines().skip(1).map(words).filter(|line| !line.is_empty() && !line.starts_with("skipped")).collect()
}

/// Gives each suggested command to a shell, as a user would. Returns their number.
fn run_undos(server: &Server, line: &str) -> usize {
    let output = server.run(line).unwrap();
    let undos: Vec<_> = output.lines().filter_map(|line| line.strip_prefix("  sternpost ")).collect();
    for undo in &undos {
        assert!(undo.ends_with(&server.url()), "{undo}");
        Command::new("sh").args(["-c", &format!("\"$0\" {undo} --yes --no-wait")]).arg(program()).run().printed();
    }
    undos.len()
}

async fn value(client: &mut Client, key: &str) -> Option<String> {
    client.get(key, None).await.unwrap().kvs().first().map(|kv| kv.value_str().unwrap().to_owned())
}

#[tokio::test]
async fn a_deleted_namespace_is_summed_up_and_one_undo_brings_it_back() {
    let (server, mut client) = connected().await;
    assert_eq!(summary(&server, "history --since 1h --deleted"), ["nothing was deleted"]);
    let mut objects = vec![object("namespaces/shop", "", ""), object("deployments/shop/web", "", r#","status":1"#)];
    objects.extend(["a", "b", "c", "d"].map(|name| object(&format!("configmaps/shop/{name}"), "", "")));
    objects.extend(["p", "q"].map(|name| object(&format!("pods/shop/{name}"), OF_CONTROLLER, "")));
    objects.extend(["events/shop/e", "events/shop/f", "leases/shop/l"].map(|key| object(key, "", "")));
    objects.push(object("namespaces/shop", r#","deletionTimestamp":"then""#, ""));
    let whole = write(&mut client, &objects.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let torn_down = object("deployments/shop/web", "", r#","status":2"#);
    write(&mut client, &["/registry/configmaps/", "/registry/pods/", &torn_down, "/registry/"]).await;
    let expected = [
        "NAMESPACE TYPE DELETED LAST NAMES",
        "shop configmaps 4 a, b, c, ...",
        "shop deployments 1 web",
        "shop namespaces 1 shop",
        "shop pods 2 p, q (2 owned by a controller)",
        "also deleted: 2 events, 1 lease (--verbose lists them)",
        "to restore them:",
        "sternpost undo --deleted --since 1 --until 17 -n shop",
    ];
    assert_eq!(summary(&server, "history --since 1h --deleted"), expected);
    assert_eq!(summary(&server, "history --deleted -n shop"), expected);
    let of_type = "sternpost undo --deleted --since 1 --until 17 --prefix /registry/configmaps/shop/".to_owned();
    assert_eq!(summary(&server, "history --deleted -n shop cm").last(), Some(&of_type));
    assert_eq!(summary(&server, "history --since 1h --deleted -v").len(), 11);
    let json = server.run("history --since 1h --deleted -o json").unwrap();
    assert_eq!(json.lines().filter(|line| line.starts_with(r#"{"action":"deleted""#)).count(), json.lines().count());
    assert_eq!(json.lines().count(), 11);
    let plan = summary(&server, &format!("undo -n shop --to {whole} --dry-run"));
    let left_out =
        ["left out 2 events", "left out /registry/leases/shop/l: a lease", "left out 2 pods: a controller owns them"];
    assert!(plan.windows(3).any(|lines| lines == left_out), "{plan:?}");
    let listed = server.run(&format!("undo -n shop --to {whole} --dry-run -v")).unwrap();
    assert_eq!(listed.matches("left out  /registry/").count(), 5);
    assert_eq!(run_undos(&server, "history --since 1h --deleted"), 1);
    let after = summary(&server, "history --since 1h --deleted");
    assert_eq!([&after[2], &after[after.len() - 1]], ["shop deployments 1 web (1 made again)", expected[5]]);
}

const TERMINATING: &str = r#","deletionTimestamp":"then""#;

fn owned(key: &str, owner: &str) -> String {
    object(key, &OF_CONTROLLER.replace("web", owner), "")
}

/// The keys that an undo writes, in order.
fn restored(server: &Server, line: &str) -> Vec<String> {
    written_keys(&server.run(&format!("{line} --yes --no-wait")).unwrap())
}

fn written_keys(output: &str) -> Vec<String> {
    let steps = output.lines().filter(|line| line.starts_with("restore ") || line.starts_with("put back "));
    steps.filter_map(|line| Some(line.split_once("/registry/")?.1.split(' ').next()?.to_owned())).collect()
}

#[tokio::test]
async fn one_undo_restores_the_last_values_of_several_moments() {
    let (server, mut client) = connected().await;
    let web = |image: &str| object("deployments/shop/web", "", &format!(r#","spec":"{image}","status":1"#));
    let [namespace, old, conf] =
        ["namespaces/shop", "configmaps/shop/old", "configmaps/shop/conf"].map(|key| object(key, "", ""));
    write(&mut client, &[&namespace, &old, &conf, &web("v1"), "/registry/configmaps/shop/old"]).await;
    write(&mut client, &[&web("v2"), "/registry/deployments/", &object("namespaces/shop", TERMINATING, "")]).await;
    write(&mut client, &["/registry/configmaps/", "/registry/namespaces/"]).await;
    assert_eq!(run_undos(&server, "history --deleted"), 1);
    for written in [namespace, old, conf, web("v2")] {
        let (key, expected) = written.split_once('=').unwrap();
        assert_eq!(value(&mut client, key).await.as_deref(), Some(expected));
    }
}

#[tokio::test]
async fn what_a_living_owner_removed_stays_deleted_also_in_a_second_undo() {
    let (server, mut client) = connected().await;
    let job = |name: &str| owned(&format!("jobs/ci/{name}"), "tick");
    let done = object("jobs/ci/done", "", r#","status":{"conditions":[{"type":"Complete","status":"True"}]}"#)
        .replace(r#""K""#, r#""Job""#);
    write(&mut client, &[&object("namespaces/ci", "", ""), &object("cronjobs/ci/tick", "", "")]).await;
    write(&mut client, &[&job("old"), &done, "/registry/jobs/", &job("new")]).await;
    assert_eq!(run_undos(&server, "history --deleted"), 0);

    // A teardown may delete a dependent before its owner. It is still under way.
    write(&mut client, &[&object("namespaces/ci", TERMINATING, ""), "/registry/jobs/", "/registry/cronjobs/"]).await;
    let undo = "undo --deleted --since 1h";
    let stopped = server.client_command(&format!("{undo} --yes --no-wait")).run();
    assert!(stopped.stderr.contains("a running deletion was stopped"), "{}", stopped.stderr);
    assert_eq!(written_keys(&stopped.stdout), ["namespaces/ci", "cronjobs/ci/tick", "jobs/ci/new"]);
    assert!(!value(&mut client, "/registry/namespaces/ci").await.unwrap().contains("deletionTimestamp"));
    assert!(restored(&server, undo).is_empty());
    assert_eq!(restored(&server, &format!("{undo} -n ci job/old")), ["jobs/ci/old"]);
}

#[tokio::test]
async fn a_deletion_in_the_foreground_takes_its_dependents_along() {
    let (server, mut client) = connected().await;
    let [first, second] =
        ["1", "2"].map(|status| object("deployments/a/web", TERMINATING, &format!(r#","status":{status}"#)));
    write(&mut client, &[&object("deployments/a/web", "", ""), &owned("replicasets/a/old", "web")]).await;
    write(&mut client, &["/registry/replicasets/", &owned("replicasets/a/new", "web"), &first]).await;
    write(&mut client, &["/registry/replicasets/", &second, "/registry/deployments/"]).await;
    assert_eq!(
        restored(&server, "undo --deleted --since 1 -n a deploy/web"),
        ["deployments/a/web", "replicasets/a/new"]
    );
}

#[tokio::test]
async fn an_owned_namespace_comes_back_behind_its_owner_and_with_its_content() {
    let (server, mut client) = connected().await;
    let objects = [
        object("example.com/tenants/team", "", ""),
        owned("namespaces/shop", "team"),
        object("secrets/shop/db", "", ""),
    ];
    let whole = write(&mut client, &objects.each_ref().map(String::as_str)).await;
    let to_moment = format!("undo tenant/team --to {whole}");
    for undo in [&to_moment, "undo tenant/team --deleted --since 1h", "undo --deleted --since 1h"] {
        let marked = object("namespaces/shop", &(OF_CONTROLLER.replace("web", "team") + TERMINATING), "");
        write(&mut client, &["/registry/example.com/", &marked, "/registry/secrets/", "/registry/namespaces/"]).await;
        assert_eq!(
            restored(&server, undo),
            ["example.com/tenants/team", "namespaces/shop", "secrets/shop/db"],
            "{undo}"
        );
        assert!(value(&mut client, "/registry/namespaces/shop").await.unwrap().contains("ownerReferences"));
    }
}

#[tokio::test]
async fn a_namespace_is_active_again_even_if_only_its_terminating_version_is_kept() {
    let (server, mut client) = connected().await;
    let field = |number: u8, content: &[u8]| [&[(number << 3) | 2, content.len() as u8], content].concat();
    let kind = field(1, &[field(1, b"v1"), field(2, b"Namespace")].concat());
    let metadata = field(1, &[field(1, b"b"), field(9, b"\x08\x01")].concat());
    let in_protobuf =
        [&b"k8s\0"[..], &kind, &field(2, &[metadata, field(3, &field(1, b"Terminating"))].concat())].concat();
    client.put("/registry/namespaces/b", in_protobuf, None).await.unwrap();
    let in_json = object("namespaces/a", TERMINATING, r#","status":{"phase":"Terminating"}"#);
    write(&mut client, &[&in_json, "/registry/"]).await;
    assert_eq!(restored(&server, "undo --deleted --since 1"), ["namespaces/a", "namespaces/b"]);
    for name in ["a", "b"] {
        let shown = server.run(&format!("show ns/{name}")).unwrap();
        assert!(shown.contains("phase: Active") && !shown.contains("deletionTimestamp"), "{shown}");
    }
}

#[tokio::test]
async fn a_full_store_names_the_next_step() {
    let server = Server::start(&["--quota-backend-bytes=1000000"]).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    let mut rng = kit::Rng::new(kit::seed());
    client.put("/lost", rng.bytes(300_000), None).await.unwrap();
    client.delete("/lost", None).await.unwrap();
    while client.put("/fill", rng.bytes(100_000), None).await.is_ok() {}
    let complaint = server.run("undo --deleted --since 1 --yes").unwrap_err();
    assert!(complaint.contains("free space first") && !complaint.contains("run the command again"), "{complaint}");
}

#[tokio::test]
async fn an_undo_restores_the_other_keys_and_names_a_lost_one() {
    let (server, mut client) = connected().await;
    for flags in ["--deleted --since", "--prefix /a/ --to"] {
        let whole = write(&mut client, &["/a/kept=1", "/a/lost=2"]).await;
        write(&mut client, &["/a/"]).await;
        server.run("forget /a/lost").unwrap();
        let complaint = server.run(&format!("undo {flags} {whole} --yes")).unwrap_err();
        assert!(complaint.contains("cannot restore 1 key: /a/lost: its value is no longer kept"), "{complaint}");
        assert_eq!(value(&mut client, "/a/kept").await.as_deref(), Some("1"));
    }
}

#[tokio::test]
async fn an_undo_restores_the_other_keys_and_names_a_corrupt_one() {
    let (mut server, mut client) = keeping_history().await;
    let mark = "q7Zp2Lx9Vb4Nw8Kd";
    write_and_compact(&mut client, &["/a/1=one", &format!("/a/2={mark:>70}"), "/a/3=three", "/a/", "/b=1"]).await;
    client.defragment().await.unwrap();
    server.kill();
    let file = server.data().join("base.redb");
    let mut bytes = std::fs::read(&file).unwrap();
    let at = bytes.windows(mark.len()).position(|window| window == mark.as_bytes()).unwrap();
    bytes[at] ^= 1;
    std::fs::write(file, bytes).unwrap();
    server.start_again().await;

    let mut client = Client::connect([server.url()], None).await.unwrap();
    for flags in ["--deleted --since 1", "--prefix /a/ --to 4"] {
        let complaint = server.run(&format!("undo {flags} --yes")).unwrap_err();
        assert!(complaint.contains("/a/2: its stored version is corrupt"), "{complaint}");
        assert_eq!(value(&mut client, "/a/3").await.as_deref(), Some("three"));
        assert_eq!(value(&mut client, "/a/2").await, None);
        write(&mut client, &["/a/"]).await;
    }
    assert!(server.await_line("a version of a key is corrupt").await.contains("/a/2"));
}

#[tokio::test]
async fn a_search_beyond_the_history_does_not_claim_that_nothing_was_deleted() {
    let server = Server::start(&["--history-retention=0"]).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    write_and_compact(&mut client, &["/a=1", "/a", "/b=1"]).await;
    for line in ["history --deleted --since 1h", "history --deleted --since 2", "history --deleted"] {
        assert!(server.run(line).unwrap().contains("does not cover all of this time"), "{line}");
    }
    assert!(server.run("history --since 1h").unwrap().contains("the retained history begins at"));
    assert!(server.run("undo --deleted --since 1h").unwrap_err().contains("the retained history begins at"));
    assert_eq!(summary(&server, "history --deleted --since 4"), ["nothing was deleted"]);

    write(&mut client, &["/b"]).await;
    assert!(server.run("undo --deleted --since 1h --yes").unwrap().contains("earlier changes are unknown"));
    assert_eq!(value(&mut client, "/b").await.as_deref(), Some("1"));
}

#[tokio::test]
async fn the_suggested_undos_bring_back_the_last_value_of_every_compacted_key() {
    let (server, mut client) = keeping_history().await;
    let lease = client.lease_grant(600, None).await.unwrap().id();
    client.put("/locks/x/a", "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    client.lease_revoke(lease).await.unwrap();
    let changes = ["/a/x/1=one", "/a/x/2=old", "/a/x/3=three", "/a/x/1", "/a/x/3", "/a/x/2=new", "/a/x/2"];
    write(&mut client, &changes).await;
    write_and_compact(&mut client, &["it's $HOME=4", "it's", "-x=5", "-x", "/b/\x1b=6", "/b/"]).await;
    assert!(summary(&server, "history --deleted").contains(&"- /locks/x/ 1 a (1 with a lease)".to_owned()));
    for keys in ["--prefix it's", "--prefix=-", "--prefix /b/", "--prefix /a/"] {
        assert_eq!(run_undos(&server, &format!("history --deleted {keys}")), 1, "{keys}");
    }
    assert!(server.run("undo --deleted --since 1 --yes").unwrap_err().contains("/locks/x/a: it had a lease"));
    let last =
        [("/a/x/1", "one"), ("/a/x/2", "new"), ("/a/x/3", "three"), ("it's $HOME", "4"), ("-x", "5"), ("/b/\x1b", "6")];
    for (key, expected) in last {
        assert_eq!(value(&mut client, key).await.as_deref(), Some(expected), "{key}");
    }
    assert_eq!(value(&mut client, "/locks/x/a").await, None);
    assert_eq!(run_undos(&server, "history --deleted"), 0);
}

#[tokio::test]
async fn many_places_and_moments_share_one_undo() {
    let (server, mut client) = connected().await;
    for nth in 0..12 {
        write(&mut client, &[&format!("/many/{nth}/a=1"), "/many/"]).await;
    }
    assert_eq!(run_undos(&server, "history --deleted --prefix /many/"), 1);
    assert!(server.run("history --deleted").unwrap().matches("(1 made again)").count() == 12);
}

#[tokio::test]
async fn follow_prints_each_change_across_a_restart_once() {
    let (mut server, mut client) = connected().await;
    write(&mut client, &["/a=0"]).await;
    let start = |line: &str| {
        let mut child = server.client_command(line).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        assert!(lines.next().unwrap().starts_with("as of "));
        (child, lines.filter_map(|line| Some(line.split_once("  rev ")?.1.to_owned())))
    };
    let mut followers = ["history -f --all", "history /a -f", "history --deleted -f"].map(start);
    // A command outlasts an outage only after it has listed the past.
    write(&mut client, &["/a"]).await;
    let first: [&[&str]; 3] = [&["3  /a  deleted"], &["2  created", "3  deleted"], &["3  /a  deleted"]];
    for ((_, lines), first) in followers.iter_mut().zip(first) {
        assert_eq!(lines.take(first.len()).collect::<Vec<_>>(), first);
    }

    write(&mut client, &["/b=1", "/registry/events/a/b=1", "/registry/"]).await;
    server.kill();
    server.start_again().await;
    write(&mut Client::connect([server.url()], None).await.unwrap(), &["/a=2", "/"]).await;
    let events = "5  /registry/events/a/b  created|6  /registry/events/a/b  deleted";
    let expected = [
        &format!("4  /b  created|{events}|7  /a  created|8  /a  deleted|8  /b  deleted"),
        "7  created|8  deleted",
        "8  /a  deleted|8  /b  deleted",
    ];
    let printed = followers.iter_mut().zip(expected).map(|((child, lines), expected)| {
        let printed = lines.take(expected.split('|').count()).collect::<Vec<_>>().join("|");
        child.kill().and_then(|()| child.wait()).unwrap();
        printed
    });
    assert_eq!(printed.collect::<Vec<_>>(), expected);
}
