//! `sternpost put` and `sternpost del`.

use std::fs::File;
use std::io::Write;
use std::process::{Command, Stdio};

use etcd_client::{AlarmAction, AlarmType, GetOptions};
use kit::support::program::{Run, program, sternpost};
use kit::support::server::Server;
use rustix::process::{Pid, Signal, kill_process};

use super::{advised, check, connected, fill, guarded};

#[tokio::test]
async fn a_key_is_written_read_and_deleted() {
    let server = Server::start(&[]).await;
    check(&server, "put colour blue", "OK\n");
    check(&server, "put colour -7 --prev-kv", "OK\ncolour\nblue\n");
    assert_eq!(sternpost(&format!("--endpoints {} get colour", server.url())).run().printed(), "colour\n-7\n");

    check(&server, "del colour --prev-kv", "1\ncolour\n-7\n");
    check(&server, "del colour", "0\n");
    check(&server, "get colour", "");
}

#[tokio::test]
async fn standard_input_is_stored_exactly_unless_it_is_empty() {
    let server = Server::start(&[]).await;
    let file = server.scratch().join("value");
    std::fs::write(&file, b"\xff\x1b\n").unwrap();
    server.client_command("put a").stdin(File::open(file).unwrap()).run().check(0, "OK");

    server.client_command("put a").run().check_refusal("no value");
    assert_eq!(server.client_command("get a --print-value-only").output().unwrap().stdout, b"\xff\x1b\n\n");
    assert_eq!(server.client_command("get a -o raw").output().unwrap().stdout, b"\xff\x1b\n");
    server.client_command("get a -o json").run().check(0, r#""value_base64":"/xsK""#);
    server.client_command("get b -o raw").run().check_refusal("b does not exist");
}

#[tokio::test]
async fn a_put_under_the_corrupt_alarm_leads_to_that_alarm() {
    let (server, mut client) = connected(&[]).await;
    client.alarm(AlarmAction::Activate, AlarmType::Corrupt, None).await.unwrap();

    server
        .client_command("put a 1")
        .run()
        .check_refusal(&(advised(&server, "status") + " shows whether the alarm CORRUPT"));
    server.client_command("health").run().check(1, "ALARM CORRUPT");
}

#[tokio::test]
async fn a_conflict_writes_nothing_and_names_the_revision() {
    let (server, mut client) = connected(&[]).await;
    server.client_command("put a 1 --if-revision 5").run().check(3, "a does not exist");
    check(&server, "put a 1 --if-revision 0", "OK\n");
    server.client_command("put a 2 --if-revision 0").run().check(3, "a is at revision 2");
    check(&server, "put a 3 --if-revision 2 --prev-kv", "OK\na\n1\n");

    server.client_command("put a 4 --if-revision 2 --ttl 1h").run().check(3, "a is at revision 3");
    check(&server, "get a", "a\n3\n");
    assert!(client.leases().await.unwrap().leases().is_empty());
}

#[tokio::test]
async fn a_ttl_becomes_a_lease_that_other_keys_can_share() {
    let (server, mut client) = connected(&[]).await;
    check(&server, "put a 1 --ttl 2h", "OK\n");
    let lease = client.get("a", None).await.unwrap().kvs()[0].lease();
    assert_eq!(client.lease_time_to_live(lease, None).await.unwrap().granted_ttl(), 7200);

    check(&server, &format!("put b 1 --lease {lease:x}"), "OK\n");
    check(&server, "put b 2 --ignore-lease", "OK\n");
    assert!(server.run("get b -o json").unwrap().contains(&format!(r#""lease":"{lease:x}""#)));
    client.lease_revoke(lease).await.unwrap();
    check(&server, "get a --from-key", "");
}

#[tokio::test]
async fn a_prefix_is_deleted_in_pieces_and_the_named_undo_restores_it() {
    let (server, mut client) = connected(&[]).await;
    fill(&mut client, "a/", 250, "v").await;
    fill(&mut client, "a0", 1, "v").await;

    let ended = server.client_command("del a/ --prefix --batch-size 100").run();
    let undo = format!("undo --to 5 --until 8 --prefix a/ --endpoints {}", server.url());
    assert_eq!(ended.stderr, format!("sternpost: to undo: sternpost {undo}\n"));
    assert_eq!(ended.printed(), "250\n");
    let rest = client.get("a000000", None).await.unwrap();
    assert_eq!((rest.count(), rest.header().unwrap().revision()), (1, 8));

    sternpost(&format!("{undo} --yes")).run().check(0, "wrote 250 keys");
    check(&server, "get a/ --prefix --count-only", "250\n");
}

#[tokio::test]
async fn an_interrupted_deletion_in_pieces_names_the_undo() {
    let (server, mut client) = connected(&[]).await;
    fill(&mut client, "a/", 10_000, "v").await;
    let mut command = server.client_command("del a/ --prefix --batch-size 1");
    let mut deleting = command.stderr(Stdio::piped()).spawn().unwrap();
    while client.get("a/00001", None).await.unwrap().count() > 0 {
        assert_eq!(deleting.try_wait().unwrap(), None, "the deletion has ended too soon");
    }

    kill_process(Pid::from_child(&deleting), Signal::INT).unwrap();
    let ended = deleting.wait_with_output().unwrap();
    let said = String::from_utf8(ended.stderr).unwrap();
    assert!(
        said.contains("run: sternpost history --deleted --since 101 --prefix a/") && said.contains("interrupted"),
        "{said}"
    );
    assert_eq!(ended.status.code(), Some(1));
}

#[tokio::test]
async fn the_undo_of_a_deletion_in_pieces_covers_what_others_wrote_meanwhile() {
    let (server, mut client) = connected(&[]).await;
    fill(&mut client, "a/", 1000, "v").await;
    client.put("a/earlier", "gone", None).await.unwrap();
    client.delete("a/earlier", None).await.unwrap();

    let mut command = server.client_command("del a/ --prefix --batch-size 1");
    let mut deleting = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    while client.get("a/00000", None).await.unwrap().count() > 0 {
        assert_eq!(deleting.try_wait().unwrap(), None, "the deletion has ended too soon");
    }
    kill_process(Pid::from_child(&deleting), Signal::STOP).unwrap();
    for key in ["a/00000", "a/00999", "a/new"] {
        client.put(key, "newer", None).await.unwrap();
    }
    kill_process(Pid::from_child(&deleting), Signal::CONT).unwrap();

    let ended = deleting.wait_with_output().unwrap();
    let [printed, said] = [ended.stdout, ended.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert!(printed == "1001\n" && said.contains("others wrote there meanwhile"), "{printed} {said}");
    let undo = said.split_once("deletions: sternpost ").unwrap().1.trim_end();
    sternpost(&format!("{undo} --yes")).run().check(0, "wrote 1000 keys");
    check(&server, "get a/ --prefix --count-only", "1001\n");
    for key in ["a/00000", "a/00999", "a/new"] {
        check(&server, &format!("get {key} -o raw"), "newer");
    }
}

#[tokio::test]
async fn a_deletion_in_pieces_keeps_its_size_when_the_range_grows_and_outlives_a_compaction() {
    for compacts in [false, true] {
        let (server, mut client) = connected(&[]).await;
        fill(&mut client, "a/", 2000, "v").await;
        let mut command = server.client_command("del a/ --prefix --batch-size 2");
        let mut deleting = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        while client.get("a/00000", None).await.unwrap().count() > 0 {
            assert_eq!(deleting.try_wait().unwrap(), None, "the deletion has ended too soon");
        }

        kill_process(Pid::from_child(&deleting), Signal::STOP).unwrap();
        let filled = client.get("a", None).await.unwrap().header().unwrap().revision();
        fill(&mut client, "a/01990/", 100, "v").await;
        if compacts {
            client.compact(filled + 1, None).await.unwrap();
        }
        let left = client.get("a/", Some(GetOptions::new().with_prefix().with_count_only())).await.unwrap();
        kill_process(Pid::from_child(&deleting), Signal::CONT).unwrap();

        assert_eq!(deleting.wait_with_output().unwrap().stdout, b"2100\n");
        let last = client.get("a", None).await.unwrap().header().unwrap().revision();
        assert!(last - left.header().unwrap().revision() >= left.count() / 2, "a piece had more than two keys");
    }
}

#[tokio::test]
async fn a_value_that_is_too_large_names_the_flag_of_the_server() {
    let server = Server::start(&["--max-request-bytes=1000"]).await;
    server.client_command("put a").arg("v".repeat(2000)).run().check_refusal("--max-request-bytes");
}

#[tokio::test]
async fn a_deletion_that_is_too_large_names_the_flag_for_pieces() {
    let (server, mut client) = connected(&[]).await;
    for index in 0..65 {
        client.put(format!("k{index}"), vec![0; 1 << 20], None).await.unwrap();
    }

    server.client_command("del k --prefix --prev-kv").run().check_refusal("--batch-size");
    check(&server, "del k --prefix --batch-size 10", "65\n");
}

#[tokio::test]
async fn users_are_held_to_their_keys_and_no_password_is_repeated() {
    let server = guarded().await;
    for line in ["put b 1", "put b 1 --if-revision 0", "get b", "del b", "watch b"] {
        server.client_command(line).run().check_refusal("give --user");
        server.client_command(&format!("{line} --user ann:secret")).run().check_refusal("permission denied");
    }

    check(&server, "put ann/a 1 --user ann:secret", "OK\n");
    let ended = server.client_command("del ann/ --prefix --user ann:secret").run();
    assert!(ended.stderr.ends_with(" --user ann\n") && ended.stdout == "1\n", "{ended:?}");
}

#[tokio::test]
async fn doubtful_command_lines_are_refused() {
    let server = Server::start(&[]).await;
    for (line, part) in [
        ("del a b", "not a second key"),
        ("get a -w fields", "other formats need etcdctl"),
        ("get a --prefix --order DESCEND", "ascending order"),
        ("del a --prefix --batch-size 0", "--batch-size"),
        ("get a b --prefix", "cannot be used with"),
        ("put a 1 --ttl 0", "positive"),
        ("put a 1 --ttl 1500ms", "whole seconds"),
        ("put a 1 --ttl 5s --lease 1", "cannot be used with"),
        ("watch", "<KEY>"),
        ("get a --prefix -o raw", "one key"),
        ("del a --prefix=maybe", "maybe"),
    ] {
        server.client_command(line).run().check(2, part);
    }
}

#[tokio::test]
async fn the_printed_revision_chains_compare_and_swaps() {
    let server = Server::start(&[]).await;
    check(&server, "put a 1 --print-revision", "2\n");
    check(&server, "put a 2 --if-revision 2 --print-revision=true --prev-kv=false", "3\n");
}

#[tokio::test]
async fn the_named_undo_restores_no_later_deletion_and_needs_a_deletion() {
    let (server, mut client) = connected(&[]).await;
    fill(&mut client, "a/", 2, "v").await;
    let said = server.client_command("del a/ --prefix").run().stderr;
    for line in ["put a/later 1", "del a/later", "put a/00000 again", "del a/00000"] {
        server.run(line).unwrap();
    }
    assert_eq!(server.client_command("del a/ --prefix --batch-size 5").run().stderr, "");

    let undo = said.strip_prefix("sternpost: to undo: sternpost ").unwrap().trim_end();
    sternpost(&format!("{undo} --yes")).run().check(0, "wrote 1 key");
    check(&server, "get a/ --prefix", "a/00001\nv\n");

    client.alarm(AlarmAction::Activate, AlarmType::Corrupt, None).await.unwrap();
    let refused = server.client_command("del a/ --prefix --batch-size 1").run();
    refused.check_refusal("corrupt");
}

#[tokio::test]
async fn a_dry_run_deletes_nothing() {
    let (server, mut client) = connected(&[]).await;
    fill(&mut client, "a/", 11, "v").await;
    let ended = server.client_command("del a/ --prefix --dry-run").run();
    assert!(ended.stderr.contains("would delete 11 keys\n  a/00000\n") && ended.stdout == "11\n", "{ended:?}");

    check(&server, "del a/00001 --dry-run --prev-kv", "1\na/00001\nv\n");
    check(&server, "get a/ --prefix --count-only", "11\n");
}

#[tokio::test]
async fn a_terminal_is_asked_before_every_key_is_deleted() {
    let (server, mut client) = connected(&[]).await;
    fill(&mut client, "/a/", 3, "v").await;
    for (keys, answer, asks, left) in [
        ("'' --prefix", "n", true, "3\n"),
        ("/ --prefix", "", true, "3\n"),
        ("/a/00002 --from-key", "n", false, "2\n"),
        ("'' --from-key", "y", true, "0\n"),
    ] {
        // util-linux's `script` runs a command on a terminal.
        let mut script = Command::new("script");
        script.args(["-qec", &format!("\"$PROGRAM\" del {keys}"), "/dev/null"]).env("SHELL", "/bin/sh");
        script.env("PROGRAM", program()).env("ETCDCTL_ENDPOINTS", server.url());
        let mut child = match script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn() {
            Ok(child) => child,
            Err(error) => return println!("SKIPPED a_terminal_is_asked_before_every_key_is_deleted: script: {error}"),
        };

        // A command that does not ask may have ended.
        drop(writeln!(child.stdin.as_mut().unwrap(), "{answer}"));
        let shown = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
        assert_eq!(shown.contains("every key of the store"), asks, "{keys}: {shown}");
        check(&server, "get / --prefix --count-only", left);
    }
}

#[tokio::test]
async fn a_prefix_may_come_before_its_flag_and_a_missing_flag_is_named() {
    let (server, mut client) = connected(&[]).await;
    client.put("secret/a", "old", None).await.unwrap();
    client.put("secret/a", "new", None).await.unwrap();

    for command in ["history", "undo", "forget"] {
        let refusal = server.run(&format!("{command} secret/")).unwrap_err();
        assert!(refusal.contains("add --prefix") && !refusal.contains("no file has"), "{refusal}");
        for keys in ["--prefix", "a --prefix b"] {
            server.client_command(&format!("{command} {keys}")).run().check(2, "give one prefix");
        }
    }
    server.client_command("undo secret/ --prefix").run().check(2, "--deleted --since");
    for line in ["history", "diff --from 2", "undo --to 2 --changed --yes", "top --once", "forget"] {
        assert!(server.run(&format!("{line} secret/ --prefix")).unwrap().contains("secret"), "{line}");
    }

    for (typed, meant) in [("delete", "`sternpost del`"), ("stauts", "`sternpost status`")] {
        sternpost(typed).run().check(2, meant);
    }
}
