//! `sternpost watch`.

use std::process::Stdio;
use std::time::Duration;

use etcd_client::{Client, DeleteOptions};
use kit::support::program::Run;
use kit::support::server::Server;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use super::{connected, fill};

const TIMEOUT: Duration = Duration::from_secs(60);

struct RunningWatch {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl RunningWatch {
    fn start(server: &Server, line: &str) -> RunningWatch {
        let mut command = Command::from(server.client_command(line));
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        RunningWatch { lines: BufReader::new(child.stdout.take().unwrap()).lines(), child }
    }

    async fn next(&mut self) -> String {
        timeout(TIMEOUT, self.lines.next_line()).await.unwrap().unwrap().expect("a line")
    }

    async fn expect(&mut self, lines: &[&str]) {
        for line in lines {
            assert_eq!(self.next().await, *line);
        }
    }
}

/// The exit code and stderr.
async fn end_of(child: Child) -> (Option<i32>, String) {
    let ended = timeout(TIMEOUT, child.wait_with_output()).await.unwrap().unwrap();
    (ended.status.code(), String::from_utf8(ended.stderr).unwrap())
}

#[tokio::test]
async fn a_watch_resumes_after_a_crash_with_the_changes_that_it_missed() {
    let (mut server, mut client) = connected(&[]).await;
    client.put("a/1", "x", None).await.unwrap();
    let mut watch = RunningWatch::start(&server, "watch a/ --prefix --rev 2 --prev-kv");
    watch.expect(&["PUT", "a/1", "x"]).await;

    server.kill();
    server.start_again().await;
    for line in ["put a/1 y", "put b z", "del a/1"] {
        server.run(line).unwrap();
    }
    watch.expect(&["PUT", "a/1", "x", "a/1", "y", "DELETE", "a/1", "y", "a/1", ""]).await;
}

#[tokio::test]
async fn a_revision_in_fragments_is_printed_once_across_a_crash() {
    let (mut server, mut client) = connected(&[]).await;
    fill(&mut client, "k", 1000, &"v".repeat(8000)).await;
    let deleted = client.delete("k", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    let line = format!("watch k --prefix --prev-kv --rev {}", deleted.header().unwrap().revision());

    let mut watch = RunningWatch::start(&server, &line);
    for index in 0..1000 {
        let key = format!("k{index:05}");
        watch.expect(&["DELETE", &key, &"v".repeat(8000), &key, ""]).await;
        if index == 0 {
            server.kill();
            server.start_again().await;
        }
    }

    server.run("put k end").unwrap();
    watch.expect(&["PUT", "k", "end"]).await;
}

#[tokio::test]
async fn a_closed_pipe_ends_a_quiet_watch() {
    let (server, mut client) = connected(&[]).await;
    client.put("a", "x", None).await.unwrap();
    let mut watch = RunningWatch::start(&server, "watch a --rev 2 -o json");
    let event: serde_json::Value = serde_json::from_str(&watch.next().await).unwrap();
    assert!(event["type"] == "PUT" && event["value"] == "x" && event["mod_revision"] == 2, "{event}");

    drop(watch.lines);
    assert_eq!(end_of(watch.child).await, (Some(141), String::new()));
}

#[tokio::test]
async fn a_watch_fails_rather_than_skip_compacted_changes() {
    let (server, mut client) = connected(&[]).await;
    fill(&mut client, "a", 300, "v").await;
    client.compact(4, None).await.unwrap();

    server.client_command("watch a --prefix --rev 2").run().check_refusal("compacted up to 4");
    server.client_command("watch b a").run().check_refusal("range is empty");
}

#[tokio::test]
async fn a_watch_fails_if_the_store_goes_back() {
    let mut server = Server::start(&[]).await;
    Client::connect([server.url()], None).await.unwrap().put("a", "x", None).await.unwrap();
    let mut watch = RunningWatch::start(&server, "watch a --rev 2");
    watch.expect(&["PUT", "a", "x"]).await;

    server.kill();
    std::fs::remove_dir_all(server.data()).unwrap();
    server.start_again().await;
    let (code, said) = end_of(watch.child).await;
    assert!(code == Some(1) && said.contains("went back from revision 2 to 1"), "{code:?}: {said}");
}

#[tokio::test]
async fn a_watch_fails_if_another_cluster_has_taken_the_address() {
    let (mut other, mut client) = connected(&["--name=other", "--initial-cluster-token=other"]).await;
    fill(&mut client, "a", 500, "other").await;
    other.kill();

    let (mut server, mut client) = connected(&[]).await;
    client.put("a", "x", None).await.unwrap();
    let mut watch = RunningWatch::start(&server, "watch a --prefix --rev 2");
    watch.expect(&["PUT", "a", "x"]).await;
    let mut follower = RunningWatch::start(&server, "history --prefix a --follow -o json");
    let mut paused = RunningWatch::start(&server, "history --prefix a --follow -o json");
    follower.next().await;
    paused.next().await;
    client.put("a", "y", None).await.unwrap();
    follower.next().await;
    paused.next().await;
    watch.expect(&["PUT", "a", "y"]).await;

    // This one sees no outage.
    let pid = Pid::from_raw(paused.child.id().unwrap().cast_signed()).unwrap();
    kill_process(pid, Signal::STOP).unwrap();
    server.kill();
    let mut noticed = BufReader::new(follower.child.stderr.as_mut().unwrap()).lines();
    while !noticed.next_line().await.unwrap().unwrap().contains("trying again") {}
    let mut server = server.on(other.data());
    server.start_again().await;
    kill_process(pid, Signal::CONT).unwrap();
    for mut running in [watch, follower, paused] {
        let (code, said) = end_of(running.child).await;
        assert!(code == Some(1) && said.contains("the answers came from cluster"), "{code:?}: {said}");
        assert_eq!(running.lines.next_line().await.unwrap(), None);
    }
}

#[tokio::test]
async fn a_command_gets_each_change_in_variables_and_its_failure_ends_the_watch() {
    let (server, mut client) = connected(&[]).await;
    client.put("a", &b"$(exit 9)\"\n\0"[..], None).await.unwrap();
    client.put("b", "private", None).await.unwrap();
    client.delete("a", None).await.unwrap();

    let script = r#"printf '%s\n' "$ETCD_WATCH_MOD_REVISION $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE" >&2
        [ "$ETCD_WATCH_MOD_REVISION" = 2 ]"#;
    let ended = server.client_command("watch a --rev 2").args(["--", "sh", "-c", script]).run();
    ended.check(1, "--rev 4 resumes the watch");
    let told: Vec<&str> = ended.stderr.lines().take(2).collect();
    assert_eq!(told, [r#"2 "PUT" "a" "$(exit 9)\"\n\x00""#, r#"4 "DELETE" "a" """#]);
    assert!(!ended.stdout.contains("private"), "{ended:?}");
}
