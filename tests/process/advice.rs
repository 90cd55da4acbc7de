//! What the program says about ordinary slips and during long commands is true, and its advice works.
#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

use std::path::Path;
use std::process::Command;

use etcd_client::Client;
use kit::support::program::{Ended, Run, program, sternpost};
use kit::support::server::{Server, free_port};

async fn put_mebibytes(server: &Server, count: usize) {
    let mut client = Client::connect([server.url()], None).await.unwrap();
    for nth in 0..count {
        client.put(nth.to_string(), vec![7; 1 << 20], None).await.unwrap();
    }
}

#[tokio::test]
async fn a_list_with_one_name_for_all_peers_begins_no_store_and_only_warns_beside_data() {
    let list = "--initial-cluster=default=http://127.0.0.1:1,default=http://127.0.0.2:1";
    let mut server = Server::prepare(&[list]);
    server.spawn();
    assert_eq!(server.wait().await.code(), Some(1));
    assert!(server.log().contains("give each member its own --name") && !server.data().exists(), "{}", server.log());

    server.take_back(list);
    server.start_again().await;
    server.kill();

    server.give(&[list]);
    server.start_again().await;
    server.await_line("served as a single node, although --initial-cluster").await;
}

#[tokio::test]
async fn only_a_given_peer_url_is_recommended_in_place_of_the_stored_one() {
    let url = format!("http://127.0.0.1:{}", free_port());
    let advertise = format!("--initial-advertise-peer-urls={url}");
    let mut server = Server::start(&["--replicated", "--listen-peer-urls", &url, &advertise]).await;
    server.kill();

    server.take_back(&advertise);
    server.start_again().await;
    // A member compares the URLs before it is ready.
    while server.run("health").is_err() {
        assert_eq!(server.exited(), None);
    }
    assert!(!server.log().contains("member update"), "{}", server.log());
    server.kill();

    server.give(&["--initial-advertise-peer-urls=http://127.0.0.1:1"]);
    server.start_again().await;
    server.await_line("--peer-urls http://127.0.0.1:1").await;
}

#[tokio::test]
async fn a_store_above_its_quota_shows_that_quota() {
    let mut server = Server::start(&["--compress-values=false"]).await;
    put_mebibytes(&server, 4).await;
    server.kill();

    server.give(&["--quota-backend-bytes=2097152"]);
    server.start_again().await;
    let screen = server.client_command("status").run().stdout;
    assert!(screen.contains("% of the 2.0 MiB that the quota allows"), "{screen}");
}

#[tokio::test]
async fn the_commands_that_write_a_snapshot_show_their_progress() {
    let mut server = Server::start(&[]).await;
    put_mebibytes(&server, 12).await;
    let file = server.scratch().join("snapshot.db");
    let saved = terminal_output(server.client_command("snapshot save").arg(&file));
    server.kill();
    let exported = terminal_output(sternpost("export etcd").arg(&file).arg("--data-dir").arg(server.data()));
    let handed_back =
        terminal_output(sternpost("hand-back --snapshot").arg(&file).arg("--data-dir").arg(server.data()));

    for shown in [saved, exported, handed_back] {
        assert!(shown.contains("wrote ") && shown.contains("MiB; verifying the file"), "{shown:?}");
    }
}

/// What a command that succeeds writes to stderr, if that is a terminal.
fn terminal_output(command: &mut std::process::Command) -> String {
    use std::io::Read;
    use std::process::Stdio;

    let terminal = nix::pty::openpty(None, None).unwrap();
    let mut child = command.env("TERM", "xterm").stdout(Stdio::null()).stderr(terminal.slave).spawn().unwrap();
    // Closes this process's end, so that the read ends with the child. Linux reports that end as an error.
    command.stderr(Stdio::null());
    let mut shown = Vec::new();
    drop(std::fs::File::from(terminal.master).read_to_end(&mut shown));
    assert!(child.wait().unwrap().success());
    String::from_utf8(shown).unwrap()
}

/// Runs a printed command in a shell, with this build as `sternpost`.
fn paste(command: &str, dir: &Path) -> Ended {
    let script = format!(r#"program=$1; sternpost() {{ "$program" "$@"; }}; {command}"#);
    Command::new("sh").args(["-c", &script, "sh"]).arg(program()).current_dir(dir).run()
}

#[tokio::test]
async fn a_pasted_undo_takes_an_awkward_key_as_it_is() {
    let server = Server::start(&[]).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    for key in ["7..5", "2..3", "-a", "$(touch ran) 'a' \\"] {
        client.put(key, "old", None).await.unwrap();
        client.put(key, "new", None).await.unwrap();

        let listed = server.client_command("history").args(["--", key]).run().printed();
        let (_, rest) = listed.split_once("sternpost undo").expect(&listed);
        paste(&format!("sternpost undo --yes{}", rest.lines().next().unwrap()), server.scratch()).printed();
        assert_eq!(client.get(key, None).await.unwrap().kvs()[0].value(), b"old", "{key}");
    }
    assert!(!server.scratch().join("ran").exists());
}

#[tokio::test]
async fn advice_quotes_stored_namespaces_and_paths() {
    let server = Server::start(&[]).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    client.put("/registry/configmaps/$(touch ran)/settings", "{}", None).await.unwrap();
    server.client_command("history -n shop cm/settings").run().check(1, "try -n '$(touch ran)'");

    let snap = server.scratch().join("-my etcd/snap");
    std::fs::create_dir_all(&snap).unwrap();
    std::fs::write(snap.join("db"), "").unwrap();
    let refused = sternpost("import etcd --data-dir new --").args(["-my etcd"]).current_dir(server.scratch()).run();
    refused.check(1, "`sternpost import etcd './-my etcd/snap/db'`");
}
