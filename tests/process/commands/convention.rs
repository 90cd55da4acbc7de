//! What all commands share: JSON, timeouts, colour and completion, and the names of members.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use kit::support::program::{Run, sternpost};
use kit::support::server::{Server, free_port};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{connected, fill};

/// Fails unless each line of the output is JSON.
#[track_caller]
fn objects(command: &mut Command) -> Vec<Value> {
    let printed = command.run().printed();
    printed.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("{command:?}: {line}"))).collect()
}

#[track_caller]
fn last(server: &Server, line: &str) -> Value {
    objects(&mut server.client_command(line)).pop().unwrap_or_else(|| panic!("{line} printed nothing"))
}

/// The reply without its header, whose IDs differ from run to run.
#[track_caller]
fn of_etcdctl(server: &Server, line: &str) -> Value {
    let mut reply = last(server, &format!("-w json {line}"));
    let header = reply.as_object_mut().unwrap().remove("header").unwrap();
    assert!(header["cluster_id"].is_u64() && header["member_id"].is_u64(), "{header}");
    reply
}

#[tokio::test]
async fn commands_print_only_json_with_either_flag() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().display();
    let bucket = format!("--backup-to=file://{dir}/bucket");
    let server = Server::start(&["--history-retention=1h", &bucket, "--backup-unencrypted"]).await;
    std::fs::write(folder.path().join("dump"), r#"{"kvs":[{"key":"Yg==","value":"MQ=="}]}"#).unwrap();

    for (round, flag) in ["-o json", "-w json"].into_iter().enumerate() {
        let first = server.run("put a 1 --print-revision").unwrap();
        for line in [
            "put a 2 --prev-kv",
            "get a",
            "ls",
            "show a",
            "history a",
            &format!("diff a --from {first}"),
            "undo a --dry-run",
            "undo a --yes",
            &format!("load {dir}/dump"),
            "del b --prev-kv --dry-run",
            "del b --prev-kv",
            "status",
            "health",
            "top --once --no-sizes",
            "alarm list",
            "alarm disarm",
            "lease grant 60",
            "lease list",
            "member list",
            "backup now",
            &format!("snapshot save {dir}/snapshot"),
            "forget a",
            "compact",
            "defrag",
        ] {
            last(&server, &format!("{line} {flag}"));
        }

        for (line, pointer) in [
            (format!("snapshot status {dir}/snapshot"), "/revision"),
            (format!("snapshot restore {dir}/snapshot --data-dir {dir}/data{round}"), "/keys"),
            (format!("verify {dir}/data{round}"), "/rows"),
            (format!("export etcd {dir}/export --data-dir {dir}/data{round}"), "/sha256"),
            (format!("import etcd {dir}/export --data-dir {dir}/imported{round}"), "/keys"),
            (format!("backup list file://{dir}/bucket"), "/timelines/0/restorable/0/to/revision"),
            (format!("backup check file://{dir}/bucket"), "/result"),
            (format!("backup prune file://{dir}/bucket --before now --dry-run"), "/paths"),
            (format!("peer-cert {dir}/peer localhost"), "/cert"),
        ] {
            let result = objects(&mut sternpost(&format!("{flag} {line}"))).pop().unwrap();
            assert!(result.pointer(pointer).is_some(), "{line}: {result}");
        }
    }
}

/// The expected values are what etcdctl 3.7 prints.
#[tokio::test]
async fn write_out_has_the_shapes_of_etcdctl() {
    let (server, mut client) = connected(&[]).await;
    let first = json!({"key": "YQ==", "create_revision": 2, "mod_revision": 2, "version": 1, "value": "MQ=="});
    assert_eq!(of_etcdctl(&server, "put a 1"), json!({}));
    assert_eq!(of_etcdctl(&server, "get a"), json!({"kvs": [first], "count": 1}));
    assert_eq!(of_etcdctl(&server, "del a --prev-kv"), json!({"deleted": 1, "prev_kvs": [first]}));
    assert_eq!(of_etcdctl(&server, "get a"), json!({}));
    assert_eq!(of_etcdctl(&server, "alarm list"), json!({}));
    assert_eq!(last(&server, "member -w json list")["members"][0]["name"], "default");

    let mut watch = server.client_command("watch a --rev 3 -w json").stdout(Stdio::piped()).spawn().unwrap();
    let line = BufReader::new(watch.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    watch.kill().and_then(|()| watch.wait()).unwrap();
    let events = json!([{"type": 1, "kv": {"key": "YQ==", "mod_revision": 3}}]);
    assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["Events"], events);

    let id = last(&server, "lease grant 60 -w json")["ID"].as_i64().unwrap();
    assert_eq!(last(&server, "lease list -w json")["leases"], json!([{"id": id}]));
    assert_eq!(last(&server, "lease list -o json")["leases"], json!([{"id": format!("{id:016x}")}]));
    assert_eq!(last(&server, &format!("lease timetolive {id:x} -w json"))["granted-ttl"], 60);

    // These keys take several pages.
    fill(&mut client, "k", 200, "").await;
    let part = of_etcdctl(&server, "get k --prefix --limit 150");
    assert_eq!(
        (part["kvs"].as_array().unwrap().len(), &part["more"], &part["count"]),
        (150, &json!(true), &json!(200))
    );
    assert_eq!(of_etcdctl(&server, "get k --prefix").get("more"), None);
}

#[tokio::test]
async fn a_member_is_found_by_a_name_that_looks_like_an_id() {
    let server = Server::start(&["--name=db1"]).await;
    let url = format!("http://127.0.0.1:{}", free_port());
    let id = last(&server, "member list -o json")["members"][0]["id"].clone();

    let updated = last(&server, &format!("member update db1 --peer-urls {url} -o json"));
    assert_eq!((&updated["id"], &updated["members"][0]["peer_urls"]), (&id, &json!([url])));
    for command in ["remove", "promote"] {
        server.client_command(&format!("member {command} m9")).run().check_refusal("no member is named 'm9'");
    }
}

#[test]
fn the_dial_timeout_ends_the_wait_for_a_silent_endpoint() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("--endpoints {}", silent.local_addr().unwrap());
    sternpost(&format!("--dial-timeout 300ms {endpoint} get a")).run().check_refusal("within 0.3 seconds");

    let mut health = sternpost(&format!("health {endpoint} -w json"));
    let ended = health.env("ETCDCTL_DIAL_TIMEOUT", "200ms").env("ETCDCTL_COMMAND_TIMEOUT", "").run();
    ended.check_refusal("within 0.2 seconds");
    assert_eq!(serde_json::from_str::<Value>(&ended.stdout).unwrap()[0]["health"], false);
}

#[tokio::test]
async fn the_command_timeout_ends_a_call_that_has_no_limit_of_its_own() {
    let server = Server::start(&[]).await;
    server.run("put a 1").and_then(|_| server.run("put a 2")).unwrap();

    let mut undo = server.client_command("undo a --command-timeout 3s");
    let mut undo = undo.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut stdout = BufReader::new(undo.stdout.take().unwrap());
    // The question ends with `[y/N]`.
    stdout.skip_until(b']').unwrap();
    server.signal(Signal::STOP);
    writeln!(undo.stdin.take().unwrap(), "y").unwrap();
    let ended = undo.wait_with_output().unwrap();
    server.signal(Signal::CONT);

    let stderr = String::from_utf8_lossy(&ended.stderr);
    assert!(!ended.status.success() && stderr.contains("no answer within 3 seconds"), "{stderr}");
}

/// What a command prints if its standard output is a terminal.
fn at_terminal(mut command: Command, no_color: &str) -> String {
    let terminal = nix::pty::openpty(None, None).unwrap();
    let mut child = command.env("TERM", "xterm").env("NO_COLOR", no_color).stdout(terminal.slave).spawn().unwrap();
    // Closes this process's end, so that the read ends with the child. Linux reports that end as an error.
    drop(command);
    let mut shown = Vec::new();
    drop(File::from(terminal.master).read_to_end(&mut shown));
    assert!(child.wait().unwrap().success());
    String::from_utf8(shown).unwrap()
}

#[tokio::test]
async fn only_text_at_a_terminal_has_colour() {
    let (server, mut client) = connected(&[]).await;
    client.put("a", "one\ntwo\n", None).await.unwrap();
    client.put("a", "one\n\x1b[2J\n", None).await.unwrap();

    for (line, part) in [("history a", "\x1b[32mcreated"), ("diff a --from 2", "-two\x1b[0m"), ("status", "\x1b[0m")] {
        let shown = at_terminal(server.client_command(line), "");
        assert!(shown.contains(part) && !shown.contains("\x1b[2J"), "{shown:?}");

        let json = at_terminal(server.client_command(&format!("{line} -o json")), "");
        for plain in [at_terminal(server.client_command(line), "1"), json, server.run(line).unwrap()] {
            assert!(!plain.contains('\x1b'), "{plain:?}");
        }
    }
}

#[test]
fn the_check_of_a_migration_prints_json_beside_the_flags_of_etcd() {
    let folder = tempfile::tempdir().unwrap();
    for flag in ["-o json", "--write-out=json"] {
        let ended =
            sternpost(&format!("check-migration --data-dir {} {flag} --cert-file=/nowhere", folder.path().display()))
                .run();
        let findings = serde_json::from_str::<Value>(&ended.stdout).expect(&ended.stdout)["findings"].clone();
        assert!(findings.as_array().unwrap().iter().any(|finding| finding["severity"] == "obstacle"), "{findings}");
    }
}

#[test]
fn completion_prints_the_script_of_a_shell() {
    for shell in ["bash", "zsh", "fish"] {
        let script = sternpost(&format!("completion {shell}")).run().printed();
        assert!(["hand-back", "write-out", "dial-timeout"].iter().all(|word| script.contains(word)), "{shell}");
    }
    sternpost("completion csh").run().check(2, "bash, zsh and fish");
}
