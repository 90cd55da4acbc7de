//! `sternpost get`.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStdout, Command, Stdio};

use etcd_client::DeleteOptions;
use kit::support::program::{Run, program};
use kit::support::server::Server;
use serde_json::{Value, json};

use super::{advised, check, connected, fill};

#[tokio::test]
async fn flags_choose_the_keys_and_the_revision() {
    let (server, mut client) = connected(&[]).await;
    for (key, value) in [("a/1", "x"), ("a/2", "y"), ("b", "z"), ("a/1", "w")] {
        client.put(key, value, None).await.unwrap();
    }

    check(&server, "get a/ --prefix", "a/1\nw\na/2\ny\n");
    check(&server, "get a/ --prefix --rev 2", "a/1\nx\n");
    check(&server, "get a/2 c --keys-only", "a/2\n\nb\n\n");
    check(&server, "get a --from-key --limit 2 --print-value-only", "w\ny\n");
    check(&server, "get a --from-key --count-only", "3\n");

    client.compact(4, None).await.unwrap();
    server.client_command("get a/1 --rev 2").run().check_refusal(&advised(&server, "show KEY --at 2"));
}

#[tokio::test]
async fn json_and_table_show_versions_and_decode_objects() {
    let (server, mut client) = connected(&[]).await;
    let config_map = b"k8s\0\x0a\x0f\x0a\x02v1\x12\x09ConfigMap\x12\x0d\x0a\x03\x0a\x01c\x12\x06\x0a\x01k\x12\x01v";
    let secret = br#"{"apiVersion":"v1","kind":"Secret","metadata":{"name":"s"},"data":{"k":"dg=="}}"#;
    for (key, value) in [("a", &b"1"[..]), ("a", b"x\ny"), ("c", config_map), ("s", secret)] {
        client.put(key, value, None).await.unwrap();
    }

    let printed = server.run("get a --from-key -o json").unwrap();
    let objects: Vec<Value> = printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let text = json!({"key": "a", "create_revision": 2, "mod_revision": 3, "version": 2, "value": "x\ny", "value_type": "text"});
    assert_eq!(objects[0], text);
    assert_eq!(objects[1]["value"]["data"], json!({"k": "v"}));

    let table = r#"KEY  CREATE_REV  MOD_REV  VERSION  LEASE  VALUE
a             2        3        2  -      x\ny
c             4        4        1  -      ConfigMap {"data":{"k":"v"}}
s             5        5        1  -      Secret (-o json prints it)
"#;
    check(&server, "get a --from-key -o table", table);
}

/// Lists `k` up to the first line. The first page is larger than a pipe, so the command cannot ask for the second yet.
async fn stalled_list() -> (Server, etcd_client::Client, Child, BufReader<ChildStdout>) {
    let (server, mut client) = connected(&[]).await;
    fill(&mut client, "k", 300, &"v".repeat(8000)).await;

    let mut command = server.client_command("get k --prefix");
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(child.stdout.take().unwrap());
    output.read_line(&mut String::new()).unwrap();
    (server, client, child, output)
}

#[tokio::test]
async fn a_list_keeps_its_revision_through_a_deletion_and_a_restart() {
    let (mut server, mut client, mut child, output) = stalled_list().await;
    client.delete("k", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    server.kill();
    server.start_again().await;

    let keys: Vec<String> = output.lines().map(Result::unwrap).filter(|line| line.starts_with('k')).collect();
    assert_eq!(keys, (1..300).map(|index| format!("k{index:05}")).collect::<Vec<_>>());
    assert!(child.wait().unwrap().success());
}

#[tokio::test]
async fn a_list_that_a_compaction_overtakes_fails() {
    let (_server, mut client, child, mut output) = stalled_list().await;
    let revision = client.put("z", "1", None).await.unwrap().header().unwrap().revision();
    client.compact(revision, None).await.unwrap();

    output.read_to_end(&mut Vec::new()).unwrap();
    let ended = child.wait_with_output().unwrap();
    assert!(ended.status.code() == Some(1) && String::from_utf8_lossy(&ended.stderr).contains("incomplete"));
}

#[tokio::test]
async fn a_closed_pipe_ends_a_list_quietly() {
    let (_server, _client, child, output) = stalled_list().await;
    drop(output);

    let ended = child.wait_with_output().unwrap();
    assert_eq!((ended.status.code(), ended.stderr), (Some(141), Vec::new()));
}

#[tokio::test]
async fn a_page_that_is_too_large_is_read_in_smaller_ones() {
    let (server, mut client) = connected(&[]).await;
    for index in 0..20 {
        client.put(format!("k{index:02}"), "v".repeat(1 << 20), None).await.unwrap();
    }

    let printed = server.run("get k --prefix --limit 19").unwrap();
    let keys: Vec<&str> = printed.lines().step_by(2).collect();
    assert_eq!(keys, (0..19).map(|index| format!("k{index:02}")).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_terminal_gets_control_characters_escaped() {
    let (server, mut client) = connected(&[]).await;
    client.put("a\n", "\x1b[2Jb\nc", None).await.unwrap();

    // util-linux's `script` runs a command on a terminal.
    let mut script = Command::new("script");
    script.args(["-qec", "\"$PROGRAM\" get a --prefix", "/dev/null"]).env("SHELL", "/bin/sh");
    script.env("PROGRAM", program()).env("ETCDCTL_ENDPOINTS", server.url());
    match script.output() {
        Ok(ended) => assert_eq!(String::from_utf8_lossy(&ended.stdout), "a\\n\r\n\\x1b[2Jb\r\nc\r\n"),
        Err(error) => println!("SKIPPED a_terminal_gets_control_characters_escaped: script: {error}"),
    }
}
