//! What the program refuses: directories that are not its own, and command lines.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kit::support::client::unary;
use kit::support::program::{Ended, Run, sternpost};
use kit::support::server::{Server, free_port};
use kit::wire::*;

/// Starts a server that must refuse, and returns what it said.
async fn refusal(mut server: Server) -> String {
    server.spawn();
    let status = server.wait().await;
    assert!(matches!(status.code(), Some(1 | 2)), "it ended with {status}");
    server.log()
}

#[tokio::test]
async fn a_second_server_on_the_same_directory_is_refused_and_harms_nothing() {
    let server = Server::start(&[]).await;
    let said = refusal(Server::prepare(&[]).on(server.data())).await;
    assert!(said.contains(server.data().to_str().expect("a path")), "it names the directory: {said}");
    let put = PutRequest { key: b"a".to_vec(), ..Default::default() };
    let _: PutResponse = unary(&server.channel(), "/etcdserverpb.KV/Put", put).await.expect("the first goes on");
}

#[tokio::test]
async fn a_wal_of_a_newer_format_is_refused_without_the_advice_to_salvage_it() {
    const FORMAT_AT: usize = 8;
    const CHECKSUM_AT: usize = 56;

    let mut server = Server::start(&[]).await;
    let put = PutRequest { key: b"a".to_vec(), ..Default::default() };
    let _: PutResponse = unary(&server.channel(), "/etcdserverpb.KV/Put", put).await.expect("a put");
    server.kill();

    let segment = server.data().join("segments/0000000000000001.seg");
    let mut bytes = std::fs::read(&segment).expect("the first segment");
    bytes[FORMAT_AT] = 99;
    let checksum = crc32fast::hash(&bytes[..CHECKSUM_AT]).to_le_bytes();
    bytes[CHECKSUM_AT..][..checksum.len()].copy_from_slice(&checksum);
    std::fs::write(&segment, bytes).expect("the segment is writable");

    let ended = sternpost("verify").arg(server.data()).run();
    ended.check(1, "use a newer release");
    assert!(!ended.stderr.contains("--salvage"), "{}", ended.stderr);
}

#[tokio::test]
async fn a_directory_with_the_data_of_another_store_is_refused_and_left_alone() {
    let server = Server::prepare(&[]);
    let data = server.scratch().join("foreign");
    std::fs::create_dir(&data).expect("a directory");
    std::fs::write(data.join("PG_VERSION"), b"not ours").expect("a file");
    let keep = tempfile::TempDir::new().expect("a directory");
    let elsewhere = keep.path().join("foreign");
    std::fs::rename(&data, &elsewhere).expect("it moves");
    refusal(server.on(elsewhere.clone())).await;
    let names: Vec<_> =
        std::fs::read_dir(&elsewhere).expect("it is there").map(|entry| entry.expect("an entry").file_name()).collect();
    assert_eq!(names, ["PG_VERSION"]);
    assert_eq!(std::fs::read(elsewhere.join("PG_VERSION")).expect("it is there"), b"not ours");
}

#[tokio::test]
async fn a_file_in_place_of_the_directory_is_refused() {
    let keep = tempfile::TempDir::new().expect("a directory");
    let file = keep.path().join("data");
    std::fs::write(&file, b"a file").expect("a file");
    let said = refusal(Server::prepare(&[]).on(file.clone())).await;
    assert!(said.contains(file.to_str().expect("a path")), "it names the file: {said}");
    assert_eq!(std::fs::read(&file).expect("it is there"), b"a file");
}

#[tokio::test]
async fn an_unknown_flag_is_refused() {
    let said = refusal(Server::prepare(&["--no-such-flag"])).await;
    assert!(said.contains("no-such-flag"), "{said}");
}

#[test]
fn a_refusal_lets_no_argument_or_key_steer_the_terminal() {
    let scratch = tempfile::TempDir::new().expect("a directory");
    let run = |line: &str| run_in(scratch.path(), line);
    run("--a\u{202e}b").check(2, r"--a\xe2\x80\xaeb");
    run("get --a\u{202e}b").check(2, r"--a\xe2\x80\xaeb");
    std::fs::write(scratch.path().join("conf"), r#""data_dir\e": here"#).expect("a file");
    run("--config-file=conf").check(1, r"unknown key data_dir\x1b is not safe");
}

#[test]
fn a_command_ends_with_its_own_exit_code_and_touches_nothing_it_refuses() {
    let scratch = tempfile::TempDir::new().expect("a directory");
    let run = |line: &str| run_in(scratch.path(), line);
    run("import etcd --help").check(0, "--skip-hash-check");
    run("import etcd f").check(2, "--data-dir");
    run("--compress-values false").check(2, "--FLAG=false");
    run("grpc-proxy start --endpoints=127.0.0.1:1").check(2, "run `etcd grpc-proxy` with etcd's own program");
    run("gateway start --listen-addr 127.0.0.1:1").check(2, "run `etcd gateway` with etcd's own program");
    run(".").check(2, "for a data directory, write --data-dir=.");
    run("serve").check(2, "\"serve\" is not a flag, and no command");
    std::fs::write(scratch.path().join("f"), vec![1; 8192 + 32]).expect("a file");
    run("import etcd f --data-dir d").check_refusal("f is damaged: it does not match the SHA-256 at its end");
    run("import etcd f --data-dir d --skip-hash-check").check(1, "f is damaged: page 0: not a meta page of bbolt");
    assert!(!scratch.path().join("d").exists());
}

#[tokio::test]
async fn the_data_of_an_etcd_is_recognised() {
    let keep = tempfile::TempDir::new().expect("a directory");
    std::fs::create_dir_all(keep.path().join("member/snap")).expect("directories");
    std::fs::write(keep.path().join("member/snap/db"), [0; 32_768]).expect("a file");
    let [a, b] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
    let as_member = [
        format!("--initial-cluster=default={a},b={b}"),
        format!("--listen-peer-urls={a}"),
        format!("--initial-advertise-peer-urls={a}"),
    ];
    for flags in [&[][..], &as_member.each_ref().map(String::as_str)] {
        let said = refusal(Server::prepare(flags).on(keep.path().to_owned())).await;
        assert!(said.contains("sternpost import etcd"), "{said}");
    }
}

#[tokio::test]
async fn a_socket_in_the_data_directory_is_no_foreign_file() {
    let keep = tempfile::TempDir::new().expect("a directory");
    let mut server = Server::prepare(&[]).on(keep.path().to_owned());
    server.listen_too(format!("unix://{}/etcd.sock", keep.path().display()));
    server.start_again().await;
    let put = PutRequest { key: b"a".to_vec(), ..Default::default() };
    let _: PutResponse = unary(&server.channel(), "/etcdserverpb.KV/Put", put).await.expect("it serves");
}

#[tokio::test]
async fn users_are_told_that_there_are_none() {
    let server = Server::start(&[]).await;
    let login = PutRequest::default();
    let refused = unary::<_, PutResponse>(&server.channel(), "/etcdserverpb.Auth/Authenticate", login).await;
    let refused = refused.expect_err("nobody can log in");
    assert_eq!(
        (refused.code(), refused.message()),
        (tonic::Code::FailedPrecondition, "etcdserver: authentication is not enabled")
    );
}

#[test]
fn a_reader_that_has_enough_ends_the_help_in_silence() {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let ended = sternpost("--help").stdout(writer).run();
    assert!(ended.status.success() && ended.stderr.is_empty(), "{ended:?}");
}

fn run_in(dir: &Path, line: &str) -> Ended {
    sternpost(line).current_dir(dir).run()
}

/// A server that has stored one key, and was stopped in order.
async fn stopped() -> Server {
    let mut server = Server::start(&["--segment-bytes=65536"]).await;
    let put = PutRequest { key: b"a".to_vec(), ..Default::default() };
    let _: PutResponse = unary(&server.channel(), "/etcdserverpb.KV/Put", put).await.expect("it serves");
    server.terminate();
    assert!(server.wait().await.success());
    server
}

#[tokio::test]
async fn a_directory_without_its_log_is_refused_unchanged_and_can_be_salvaged() {
    let server = stopped().await;
    let data = server.data();
    std::fs::remove_dir_all(data.join("segments")).expect("it is there");
    std::fs::remove_file(data.join("ballast")).ok();
    let files = || -> BTreeMap<PathBuf, Vec<u8>> {
        let paths = std::fs::read_dir(&data).expect("it is there").map(|entry| entry.expect("an entry").path());
        paths.map(|path| (path.clone(), std::fs::read(path).expect("a file"))).collect()
    };
    let before = files();
    let said = refusal(Server::prepare(&[]).on(data.clone())).await;
    assert!(said.contains("the directory of the log is missing"), "{said}");
    assert!(files() == before, "not even the lock file changes");
    let said = run_in(server.scratch(), &format!("verify --salvage out {}", data.display())).text();
    assert!(said.contains("keys=1 "), "{said}");
}

#[tokio::test]
async fn the_first_start_after_an_import_warns_of_no_earlier_release() {
    let source = stopped().await;
    let export = format!("export etcd snap --data-dir {}", source.data().display());
    for line in [&export, "import etcd snap --data-dir imported", "snapshot restore snap --data-dir restored"] {
        run_in(source.scratch(), line).printed();
    }
    for name in ["imported", "restored"] {
        let mut server = Server::prepare(&[]).on(source.scratch().join(name));
        server.start_again().await;
        server.await_line("listening").await;
        assert!(!server.log().contains("earlier release"), "{}", server.log());
    }
}

#[test]
fn an_import_of_a_directory_names_the_file_in_it() {
    let scratch = tempfile::TempDir::new().expect("a directory");
    std::fs::create_dir_all(scratch.path().join("old/member/snap")).expect("directories");
    let import = || run_in(scratch.path(), "import etcd old --data-dir new");
    let refused = import();
    refused.check(1, "is a directory");
    refused.check(1, "snapshot save");
    std::fs::write(scratch.path().join("old/member/snap/db"), [0; 512]).expect("a file");
    import().check(1, "sternpost import etcd old/member/snap/db");
}
