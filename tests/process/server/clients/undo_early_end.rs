//! An undo that has begun to write either finishes, or says what is left to do.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};

use etcd_client::{Client, GetOptions, Txn, TxnOp, WatchOptions};
use kit::support::server::Server;
use rustix::process::{Pid, Signal, kill_process};

use super::connected;
use super::history::{object, write};

const ADVICE: &str = "controllers may have missed some objects, so restart kube-controller-manager";

fn config_map(nth: usize) -> String {
    object(&format!("configmaps/shop/c{nth:04}"), "", "")
}

/// An undo of deleted objects that waits at its question. Its stdout is closed, as after Ctrl-C in a pipeline.
async fn planned_undo(objects: usize) -> (Server, Client, Child) {
    let (server, client, mut undo) = planned_undo_of(&Vec::from_iter((0..objects).map(config_map))).await;
    undo.stdout = None;
    (server, client, undo)
}

async fn planned_undo_of(objects: &[String]) -> (Server, Client, Child) {
    let (server, mut client) = connected().await;
    for lines in objects.chunks(100) {
        let puts =
            lines.iter().map(|line| line.split_once('=').unwrap()).map(|(key, value)| TxnOp::put(key, value, None));
        client.txn(Txn::new().and_then(Vec::from_iter(puts))).await.unwrap();
    }
    let to = write(&mut client, &["/registry/"]).await - 1;

    let mut undo = server.client_command(&format!("undo -n shop configmaps --to {to}"));
    let mut undo = undo.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    BufReader::new(undo.stdout.as_mut().unwrap()).skip_until(b'?').unwrap();
    (server, client, undo)
}

fn confirm(undo: &mut Child) {
    undo.stdin.take().unwrap().write_all(b"y\n").unwrap();
}

async fn confirm_and_await_writes(undo: &mut Child, client: &mut Client, writes: usize) {
    let mut events = client.watch("/registry/", Some(WatchOptions::new().with_prefix())).await.unwrap();
    assert!(events.message().await.unwrap().unwrap().created());
    confirm(undo);

    let mut seen = 0;
    while seen < writes {
        seen += events.message().await.unwrap().unwrap().events().len();
    }
}

fn stderr_of(undo: Child, exit_code: i32) -> String {
    let ended = undo.wait_with_output().unwrap();
    let said = String::from_utf8(ended.stderr).unwrap();
    assert_eq!(ended.status.code(), Some(exit_code), "{said}");
    said
}

#[tokio::test]
async fn a_conflict_advises_a_restart_only_after_a_write() {
    for (changed, written) in [(50, 0), (150, 100)] {
        let (_server, mut client, mut undo) = planned_undo(200).await;
        write(&mut client, &[&config_map(changed)]).await;
        confirm(&mut undo);

        let said = stderr_of(undo, 1);
        assert!(said.contains(&format!("wrote {written} of 200 keys")), "{said}");
        assert_eq!(said.contains(ADVICE), written > 0, "{said}");
    }
}

#[tokio::test]
async fn a_transaction_without_an_answer_may_be_written() {
    let (server, _, mut undo) = planned_undo(2).await;
    drop(server);
    confirm(&mut undo);

    let said = stderr_of(undo, 1);
    assert!(said.contains("wrote at least 0 of 2 keys") && said.contains(ADVICE), "{said}");
}

#[tokio::test]
async fn the_retry_for_owners_after_a_lost_answer_takes_back_no_later_edit() {
    let owned = |name: &str, owner: &str| {
        let owners = format!(r#","ownerReferences":[{{"kind":"K","name":"{owner}","uid":"{owner}"}}]"#);
        object(&format!("configmaps/shop/{name}"), &owners, "")
    };
    let (server, _, mut undo) = planned_undo_of(&[config_map(0), owned("b", "c0000"), owned("c", "b")]).await;
    drop(server);
    confirm(&mut undo);

    let said = String::from_utf8(undo.wait_with_output().unwrap().stdout).unwrap();
    let retry = said.lines().find(|line| line.contains("sternpost undo") && line.contains("shop/b")).expect(&said);
    assert!(retry.contains(" --until 2") && retry.contains("Z --changed"), "{said}");
}

#[tokio::test]
async fn an_interruption_of_the_writes_or_rewrites_advises_a_restart() {
    for writes in [1, 3001] {
        let (_server, mut client, mut undo) = planned_undo(3000).await;
        confirm_and_await_writes(&mut undo, &mut client, writes).await;
        kill_process(Pid::from_child(&undo), Signal::INT).unwrap();

        let said = stderr_of(undo, 1);
        assert!(said.contains("interrupted; ") && said.contains(ADVICE) && !said.contains("watching"), "{said}");
    }
}

#[tokio::test]
async fn an_undo_finishes_after_a_hangup() {
    let (_server, mut client, mut undo) = planned_undo(300).await;
    confirm_and_await_writes(&mut undo, &mut client, 1).await;
    kill_process(Pid::from_child(&undo), Signal::HUP).unwrap();

    assert!(stderr_of(undo, 0).contains("not overwritten within"));
    let found = client.get("/registry/", Some(GetOptions::new().with_prefix())).await.unwrap();
    assert_eq!(found.kvs().iter().filter(|object| object.version() == 2).count(), 300);
}
