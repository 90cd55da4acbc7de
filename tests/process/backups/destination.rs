//! The destination of a backup, with the flags and commands that reach it.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use etcd_client::{Client, GetOptions};
use kit::support::program::{Run, number, sternpost};
use kit::support::server::Server;
use tempfile::TempDir;

/// `test-secret` in base64.
pub(super) const AZURE_KEY: &str = "dGVzdC1zZWNyZXQ=";

/// With these no library looks for other credentials, and no proxy is used.
pub(super) const VARIABLES: [(&str, &str); 7] = [
    ("AZURE_STORAGE_ACCOUNT_NAME", "test"),
    ("AZURE_STORAGE_ACCOUNT_KEY", AZURE_KEY),
    ("GOOGLE_BEARER_TOKEN", "test-token"),
    ("AWS_ACCESS_KEY_ID", "test-key"),
    ("AWS_SECRET_ACCESS_KEY", "test-secret"),
    ("NO_PROXY", "127.0.0.1"),
    ("no_proxy", "127.0.0.1"),
];

/// A file beside the stored backup. Its keys protect nothing.
pub(super) fn sample(name: &str) -> String {
    format!("{}/tests/process/backups/samples/{name}", env!("CARGO_MANIFEST_DIR"))
}

pub(crate) struct Destination {
    pub(super) url: String,
    pub(super) endpoint: Option<String>,
    pub(super) ca_file: Option<String>,
    pub(super) identity: String,
    pub(super) scratch: TempDir,
}

/// Every key with its value and numbers, and the leases.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(super) keys: Vec<(String, Vec<u8>, [i64; 4])>,
    pub(super) leases: BTreeSet<i64>,
}

impl Contents {
    pub(crate) async fn of(server: &Server) -> Contents {
        let mut client = client(server).await;
        let mut kv = client.kv_client().max_decoding_message_size(usize::MAX);
        let found = kv.get("", Some(GetOptions::new().with_all_keys())).await.unwrap();
        let keys = found.kvs().iter().map(|kv| {
            let numbers = [kv.create_revision(), kv.mod_revision(), kv.version(), kv.lease()];
            (kv.key_str().unwrap().to_owned(), kv.value().to_vec(), numbers)
        });
        let leases = client.leases().await.unwrap().leases().iter().map(|lease| lease.id()).collect();
        Contents { keys: keys.collect(), leases }
    }
}

pub(super) async fn client(server: &Server) -> Client {
    Client::connect([server.url()], None).await.unwrap()
}

/// Returns the revision of the put.
pub(super) async fn put(server: &Server, key: &str, value: impl Into<Vec<u8>>) -> i64 {
    client(server).await.put(key, value, None).await.unwrap().header().unwrap().revision()
}

/// Bytes that do not compress.
pub(crate) fn noise(rng: &mut kit::Rng, len: usize) -> Vec<u8> {
    std::iter::repeat_with(|| rng.number().to_le_bytes()).flatten().take(len).collect()
}

/// Runs `backup now`, and returns the bucket's revision.
pub(crate) fn upload(server: &Server, flags: &str) -> i64 {
    number(&server.run(format!("backup now {flags}").trim()).unwrap(), "revision")
}

/// Expects a start to be refused with both ways on, and returns that line.
pub(crate) async fn refusal_of(server: &mut Server) -> String {
    server.spawn();
    assert_eq!(server.answers_or_ends().await.and_then(|status| status.code()), Some(1), "{}", server.log());
    // A member may still warn of a peer that has ended at the same moment.
    let refusal = server.log().lines().rfind(|line| !line.contains(" WARN ")).unwrap().to_owned();
    ["sternpost backup hand-over", "--new-store", "--no-backup"].iter().for_each(|part| check_has(&refusal, part));
    refusal
}

#[track_caller]
pub(super) fn check_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in: {text}");
}

/// Copies the files, and keeps the directory `to` if it exists.
pub(crate) fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-aT").args([from, to]).status().unwrap().success());
}

/// Copies a data directory onto a volume where it gets the same inode: the inode in `backup-line` matches the copy.
pub(super) fn copy_to_same_inode(from: &Path, to: &Path) {
    copy(from, to);
    replace_in_record(from, to, |dir| format!("\"inode\":{}", dir.metadata().unwrap().ino()));
}

/// Copies a data directory as a snapshot of its disk does: the time of creation matches too.
pub(super) fn clone_volume(from: &Path, to: &Path) {
    copy_to_same_inode(from, to);
    if from.metadata().unwrap().created().is_ok() {
        let created = |dir: &Path| dir.metadata().unwrap().created().unwrap().duration_since(UNIX_EPOCH).unwrap();
        replace_in_record(from, to, |dir| format!("\"created_ns\":{}", created(dir).as_nanos()));
    }
}

fn replace_in_record(from: &Path, to: &Path, field_of: impl Fn(&Path) -> String) {
    let note = std::fs::read_to_string(to.join("backup-line")).unwrap();
    check_has(&note, &field_of(from));
    std::fs::write(to.join("backup-line"), note.replace(&field_of(from), &field_of(to))).unwrap();
}

/// All files below a directory, sorted.
pub(super) fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path());
    let mut all: Vec<_> = paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    all.sort();
    all
}

impl Destination {
    pub(crate) fn directory() -> Destination {
        let scratch = TempDir::new().unwrap();
        let url = format!("file://{}/bucket", scratch.path().display());
        Destination { url, endpoint: None, ca_file: None, identity: sample("classic.key"), scratch }
    }

    pub(crate) fn s3(port: u16) -> Destination {
        let endpoint = Some(format!("http://127.0.0.1:{port}"));
        Destination { url: "s3://bucket/prod".to_owned(), endpoint, ..Destination::directory() }
    }

    /// Gives a server the flags and variables for this destination. Its data stays small.
    pub(crate) fn attach(&self, server: &mut Server) {
        server.give(&["--backup-to", &self.url, "--backup-recipients", &sample("classic.pub")]);
        self.endpoint.iter().for_each(|endpoint| server.give(&["--backup-endpoint", endpoint]));
        self.ca_file.iter().for_each(|file| server.give(&["--backup-ca-file", file]));
        server.limit(Some(VARIABLES.map(|(name, value)| format!("export {name}={value}")).join("; ")));
    }

    /// A server that is not started yet. It uploads only when asked, unless `flags` name an interval.
    pub(super) fn prepare(&self, flags: &[&str]) -> Server {
        let mut server = Server::prepare(&["--ballast-bytes=1048576", "--bcrypt-cost=4", "--backup-interval=1h"]);
        self.attach(&mut server);
        server.give(flags);
        server
    }

    /// A running server whose first full snapshot is in the bucket.
    pub(super) async fn start(&self, flags: &[&str]) -> Server {
        let mut server = self.prepare(flags);
        server.start_again().await;
        upload(&server, "");
        server
    }

    /// The program with the variables and the flags of this destination.
    pub(super) fn command(&self, words: &[&str]) -> Command {
        let mut command = sternpost("");
        command.args(words).envs(VARIABLES).env("TMPDIR", self.scratch.path()).args(["--identity", &self.identity]);
        command.args(self.endpoint.iter().flat_map(|endpoint| ["--backup-endpoint", endpoint]));
        command.args(self.ca_file.iter().flat_map(|file| ["--backup-ca-file", file]));
        command
    }

    /// Returns all output, as the error if the exit code is 1.
    pub(super) fn output(&self, words: &[&str]) -> Result<String, String> {
        let ended = self.command(words).run();
        let text = ended.stderr + &ended.stdout;
        assert!(matches!(ended.status.code(), Some(0 | 1)), "{}: {text}", ended.status);
        if ended.status.success() { Ok(text) } else { Err(text) }
    }

    /// Runs `backup COMMAND URL FLAGS`.
    pub(crate) fn run(&self, command: &str, flags: &[&str]) -> Result<String, String> {
        self.output(&[&["backup", command, &self.url], flags].concat())
    }

    /// Gives the prefix to the next store that starts.
    pub(crate) fn hand_to_new_store(&self) {
        self.run("hand-over", &["--new-store"]).unwrap();
    }

    /// Restores into the directory of a server that is not started. A refusal must not make that directory.
    pub(crate) fn restore(&self, flags: &[&str]) -> Result<(Server, String), String> {
        let server = Server::prepare(&["--ballast-bytes=1048576"]);
        let restored = self.run("restore", &[&["--data-dir", server.data().to_str().unwrap()], flags].concat());
        assert_eq!(server.data().exists(), restored.is_ok(), "{restored:?}");
        restored.map(|output| (server, output))
    }

    pub(crate) async fn restored(&self, flags: &[&str]) -> Contents {
        let (mut server, _) = self.restore(flags).unwrap();
        server.start_again().await;
        Contents::of(&server).await
    }

    /// The files of a directory's objects of one kind, oldest first.
    pub(super) fn objects(&self, kind: &str) -> Vec<PathBuf> {
        let mut all = files(&self.scratch.path().join("bucket"));
        all.retain(|path| path.parent().unwrap().ends_with(kind));
        all
    }

    /// Builds `shifted_clock.c`.
    pub(super) fn clock_library(&self) -> PathBuf {
        let library = self.scratch.path().join("shifted_clock.so");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/backups/shifted_clock.c");
        let flags = ["-std=gnu23", "-shared", "-fPIC", source, "-o"];
        assert!(Command::new("cc").args(flags).arg(&library).status().unwrap().success());
        library
    }

    /// The timeline that `backup list` prints first.
    pub(super) fn first_timeline(&self) -> String {
        self.run("list", &[]).unwrap().split_once("timeline ").unwrap().1[..20].to_owned()
    }

    pub(crate) fn timeline_count(&self) -> usize {
        self.run("list", &[]).unwrap().lines().filter(|row| row.starts_with("timeline ")).count()
    }
}
