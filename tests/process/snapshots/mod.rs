//! Snapshots of a real server: saved by the program under writes, restored, served; and one that nobody hurries to read.

use std::path::Path;
use std::sync::atomic::Ordering;

use kit::seed;
use kit::support::client::{server_streaming, unary};
use kit::support::load::{Load, Writer};
use kit::support::program::{Ended, Run, number, sternpost, verify};
use kit::support::server::Server;
use kit::wire::*;
use tonic::transport::Channel;

use crate::shrinking::{compact, disk_bytes, hash, revision};

/// Small bounds, so that flushes run all the time.
const SMALL: &[&str] = &["--recent-changes", "200", "--recent-bytes", "262144"];

/// Runs the words of `line`, followed by paths.
fn run(line: &str, paths: &[&Path]) -> Ended {
    sternpost(line).args(paths).run()
}

async fn everything(channel: &Channel, revision: i64) -> Result<RangeResponse, tonic::Status> {
    let request = RangeRequest { key: vec![0], range_end: vec![0], revision, ..Default::default() };
    unary(channel, "/etcdserverpb.KV/Range", request).await
}

async fn leases(channel: &Channel) -> Vec<i64> {
    let reply: LeaseLeasesResponse =
        unary(channel, "/etcdserverpb.Lease/LeaseLeases", LeaseLeasesRequest {}).await.expect("the server answers");
    let mut ids: Vec<i64> = reply.leases.iter().map(|lease| lease.id).collect();
    ids.sort_unstable();
    ids
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_the_program_saves_under_writes_is_served_after_a_restore() {
    let server = Server::start(SMALL).await;
    let load = Load::new(server.url(), 0);
    let clients: Vec<_> = (0..4).map(|client| tokio::spawn(Writer::new(&load, client, seed()).run())).collect();
    load.acknowledged_more(2000).await;
    let file = server.scratch().join("snapshot");
    let (url, target) = (server.url(), file.clone());
    let saving =
        tokio::task::spawn_blocking(move || run(&format!("snapshot save --endpoints {url}"), &[&target]).printed());
    let saved = saving.await.expect("it is saved");
    load.acknowledged_more(100).await;
    load.stop.store(true, Ordering::SeqCst);
    for client in clients {
        client.await.expect("a client ends in order");
    }
    println!("{saved}");
    let (channel, at) = (server.channel(), number(&saved, "revision"));
    let now = revision(&channel).await;
    assert!(at > 1000 && at < now, "saved at {at}, now at {now}");
    assert_eq!(std::fs::metadata(&file).expect("the file").len() % 512, 32);
    assert!(!server.scratch().join("snapshot.part").exists());
    let json = run("snapshot status -w json", &[&file]).printed();
    assert!(json.contains(&format!("\"revision\":{at},")), "{json}");

    // As it was, at every revision: the hash covers keys and their old versions.
    let kept = server.scratch().join("kept");
    run("snapshot restore --no-bump --data-dir", &[&kept, &file]).printed();
    let copy = start_on(kept).await;
    let original = everything(&channel, at).await.expect("it is not compacted");
    assert_eq!(number(&saved, "keys"), original.kvs.len() as i64);
    let (there, copied) = (copy.channel(), everything(&copy.channel(), at).await.expect("it is restored"));
    assert_eq!(copied.kvs, original.kvs);
    let (was, is) = (original.header.expect("a header"), copied.header.expect("a header"));
    assert_eq!(is.revision, at);
    assert!(is.cluster_id != was.cluster_id && is.member_id != was.member_id);
    let mut hashes = 0;
    for revision in (2..=at).step_by(1 + at as usize / 20) {
        assert_eq!(hash(&there, revision).await, hash(&channel, revision).await, "revision {revision}");
        hashes += 1;
    }
    assert!(hashes >= 10);
    assert_eq!(number(&saved, "leases"), leases(&there).await.len() as i64);
    drop(copy);

    // Raised: no revision from before means anything, what keys say stays.
    let raised = server.scratch().join("raised");
    let first = number(&run("snapshot restore --data-dir", &[&raised, &file]).printed(), "revision");
    assert!(first > now + 1_000_000_000);
    let mut copy = start_on(raised.clone()).await;
    let there = copy.channel();
    let copied = everything(&there, 0).await.expect("it is restored");
    assert_eq!(copied.kvs, original.kvs);
    assert_eq!(copied.header.expect("a header").revision, first);
    for old in [2, at, now, first - 1] {
        let refused = everything(&there, old).await.expect_err("it is compacted");
        assert!(refused.message().contains("has been compacted"), "{refused}");
    }
    let put = PutRequest { key: b"new".to_vec(), value: b"1".to_vec(), ..Default::default() };
    let reply: PutResponse = unary(&there, "/etcdserverpb.KV/Put", put).await.expect("the server answers");
    assert_eq!(reply.header.expect("a header").revision, first + 1);
    copy.terminate();
    assert_eq!(copy.wait().await.code(), Some(0));

    // A second restore knows nothing of the first, and still stays above it.
    let second = run("snapshot restore --data-dir", &[&server.scratch().join("second"), &file]);
    assert!(second.stderr.contains("restart every kube-controller-manager"), "{}", second.stderr);
    assert!(second.stderr.starts_with(&format!("restoring revision {at}, saved at 2")), "{}", second.stderr);
    assert!(number(&second.printed(), "revision") > first + 1);

    // What is there is not touched, and what is no snapshot is refused.
    let again = run("snapshot restore --data-dir", &[&raised, &file]);
    assert_eq!(again.status.code(), Some(1));
    let bytes = std::fs::read(&file).expect("the file");
    std::fs::write(&file, bytes.get(..bytes.len() / 2).expect("half")).expect("it is cut");
    let other = server.scratch().join("other");
    for (line, paths) in [
        ("snapshot restore --data-dir", vec![other.as_path(), file.as_path()]),
        ("snapshot restore --skip-hash-check --data-dir", vec![other.as_path(), file.as_path()]),
        ("snapshot status", vec![file.as_path()]),
    ] {
        run(line, &paths).check(1, "is damaged");
    }
    assert!(!other.exists());
}

/// Overwrites all keys each round, and compacts to the newest revision if asked to. Answers the newest.
async fn overwrite(channel: &Channel, rounds: u64, compacting: bool) -> i64 {
    let mut newest = 0;
    for round in 0..rounds {
        let mut running = tokio::task::JoinSet::new();
        for first in (0..2000_u64).step_by(50) {
            let put = move |key: u64| {
                let value = format!("{round} {key} ").repeat(400).into_bytes();
                let put = PutRequest { key: format!("key {key}").into_bytes(), value, ..Default::default() };
                RequestOp { request: Some(TxnOp::RequestPut(put)) }
            };
            let (success, channel) = ((first..first + 50).map(put).collect(), channel.clone());
            running.spawn(async move {
                let txn = TxnRequest { success, ..Default::default() };
                unary::<_, TxnResponse>(&channel, "/etcdserverpb.KV/Txn", txn).await.expect("the server answers")
            });
        }
        while let Some(done) = running.join_next().await {
            newest = newest.max(done.expect("it ends in order").header.expect("a header").revision);
        }
        if compacting {
            compact(channel, newest).await;
        }
    }
    newest
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_nobody_reads_pins_nothing_and_is_ended() {
    // Compressed, a round would be too small to show in the size of the file.
    let flags = ["--recent-changes=2000", "--recent-bytes=4194304", "--history-retention=0", "--compress-values=false"];
    let server = Server::start(&flags).await;
    let channel = server.channel();
    overwrite(&channel, 6, true).await;
    let before = disk_bytes(&server, "base.redb");
    let mut slow: tonic::Streaming<SnapshotResponse> =
        server_streaming(&channel, "/etcdserverpb.Maintenance/Snapshot", SnapshotRequest {}).await.expect("it begins");
    let first = slow.message().await.expect("no error").expect("a message");
    assert!(first.header.is_none() && first.remaining_bytes > 1 << 20 && first.version == "3.7.0");
    let at = revision(&channel).await;
    // Nobody reads on while all data is overwritten many times. The first physical compaction waits until the snapshot counts as stalled.
    let newest = overwrite(&channel, 20, true).await;
    let after = disk_bytes(&server, "base.redb");
    println!("{before} bytes at revision {at}, {after} at {newest}");
    let refused = loop {
        match slow.message().await {
            Ok(Some(_)) => {}
            Ok(None) => panic!("a snapshot of what is gone"),
            Err(refused) => break refused,
        }
    };
    assert_eq!(refused.message(), "etcdserver: mvcc: required revision has been compacted");
    // A pinned page is not used again: each round would have taken its own.
    assert!(before > 0 && after < before * 4, "{after} bytes, {before} before");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_are_small_and_what_remains_goes_down_to_nothing() {
    let server = Server::start(SMALL).await;
    let channel = server.channel();
    overwrite(&channel, 2, false).await;
    let mut stream: tonic::Streaming<SnapshotResponse> =
        server_streaming(&channel, "/etcdserverpb.Maintenance/Snapshot", SnapshotRequest {}).await.expect("it begins");
    let mut messages = Vec::new();
    while let Some(message) = stream.message().await.expect("no error") {
        messages.push(message);
    }
    let total: usize = messages.iter().map(|message| message.blob.len()).sum();
    assert!(messages.len() > 30 && total % 512 == 32, "{} messages, {total} bytes", messages.len());
    assert!(messages.iter().all(|message| message.header.is_none() && message.blob.len() <= 256 << 10));
    assert!(messages.iter().all(|message| message.version == "3.7.0"));
    assert!(messages.is_sorted_by(|one, next| one.remaining_bytes >= next.remaining_bytes));
    let first = messages.first().expect("a message");
    assert_eq!(first.remaining_bytes as usize + first.blob.len() + 32, total);
    let [.., data, hash] = messages.as_slice() else { panic!("two messages") };
    assert_eq!((data.remaining_bytes, hash.remaining_bytes, hash.blob.len()), (0, 0, 32));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_guard_a_snapshot_come_back_with_it_and_stay_behind_on_request() {
    let mut server = Server::start(&["--bcrypt-cost", "4"]).await;
    let (url, file) = (server.url(), server.scratch().join("snapshot"));
    let save = |url: &str, login: &[&str]| {
        sternpost("snapshot save --endpoints").arg(url).args(login).arg(&file).run().status.success()
    };
    let mut client = etcd_client::Client::connect([&url], None).await.expect("it connects");
    client.put("k", "v", None).await.expect("it is put");
    client.user_add("root", "a:b", None).await.expect("a user");
    client.user_grant_role("root", "root").await.expect("a role");
    assert!(save(&url, &["--user=root:unused"]));
    client.auth_enable().await.expect("it is enabled");
    assert!(!save(&url, &[]) && !save(&url, &["--user=root"]) && !save(&url, &["--user=root:wrong"]));
    assert!(save(&url, &["--user=root", "--password=a:b"]));
    let (guarded, open) = (server.scratch().join("guarded"), server.scratch().join("open"));
    run("snapshot restore --data-dir", &[&guarded, &file]).printed();
    let copy = start_on(guarded).await;
    assert!(!save(&copy.url(), &[]) && save(&copy.url(), &["--user=root:a:b"]));

    // The way back in after a lost password.
    server.kill();
    let before = std::fs::read(server.data().join("base.redb")).expect("the database file");
    assert_eq!(number(&run("export etcd --data-dir", &[&server.data(), &file]).printed(), "revision"), 2);
    assert!(std::fs::read(server.data().join("base.redb")).expect("the database file") == before);
    run("import etcd --without-auth --data-dir", &[&open, &file]).printed();
    let copy = start_on(open).await;
    assert_eq!(everything(&copy.channel(), 2).await.expect("no user is needed").kvs.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alarms_fail_the_health_command_and_are_not_imported() {
    use etcd_client::{AlarmAction, AlarmType};
    for (alarm, code, said) in
        [(AlarmType::Nospace, 0, "NOSPACE alarm is left behind"), (AlarmType::Corrupt, 1, "CORRUPT")]
    {
        let mut server = Server::start(&[]).await;
        let mut client = etcd_client::Client::connect([server.url()], None).await.expect("it connects");
        server.client_command("health").run().printed();
        client.alarm(AlarmAction::Activate, alarm, None).await.expect("it is raised");
        server.client_command("health").run().check(1, "ALARM");
        server.kill();
        let (file, dir) = (server.scratch().join("snapshot"), server.scratch().join("imported"));
        let alarms = |dir: &Path| number(&run("export etcd --data-dir", &[dir, &file]).printed(), "alarms");
        assert_eq!(alarms(&server.data()), 1);
        let import = run("import etcd --data-dir", &[&dir, &file]);
        assert!(import.status.code() == Some(code) && import.stderr.contains(said), "{import:?}");
        assert_eq!(dir.exists().then(|| alarms(&dir)), (code == 0).then_some(0));
    }
}

/// A server on a directory that is there.
async fn start_on(data: std::path::PathBuf) -> Server {
    let mut server = Server::prepare(SMALL).on(data);
    server.start_again().await;
    server
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_program_tells_a_sound_directory_from_a_damaged_one() {
    let mut server = Server::start(&[]).await;
    overwrite(&server.channel(), 1, false).await;
    // A stop in order brings it to the database file; what follows is in the log alone.
    server.terminate();
    server.wait().await;
    server.start_again().await;
    overwrite(&server.channel(), 1, false).await;
    let data = server.data();
    run("verify", &[&data]).check(1, "another process holds it");
    server.kill();
    let line = verify(&data);
    println!("{line}");
    assert!(line.starts_with("sound ") && number(&line, "frames") > 0 && number(&line, "versions") > 0);
    let mut segments: Vec<_> = std::fs::read_dir(data.join("segments"))
        .expect("the log")
        .map(|entry| entry.expect("a segment").path())
        .collect();
    segments.sort();
    let newest = segments.last().expect("a segment");
    let mut bytes = std::fs::read(newest).expect("a segment");
    // Within the frames.
    let at = bytes.windows(64).rposition(|window| window.starts_with(b"0 1")).expect("a value");
    *bytes.get_mut(at).expect("it is there") ^= 1;
    std::fs::write(newest, &bytes).expect("it is damaged");
    let damaged = run("verify", &[&data]);
    for part in ["is damaged", "at offset", "restore a snapshot", "verify --salvage"] {
        damaged.check(1, part);
    }
    assert_eq!(std::fs::read(newest).expect("a segment"), bytes);

    // What is intact comes out of it, and what is not is named.
    let (out, again) = (server.scratch().join("salvaged"), server.scratch().join("again"));
    let lock = || {
        let written = std::fs::metadata(data.join("lock")).and_then(|it| it.modified()).expect("a time");
        (std::fs::read(data.join("lock")).expect("the lock"), written)
    };
    let before = lock();
    let salvage = |out: &Path, data: &Path| run("verify --salvage", &[out, data]);
    let salvaged = salvage(&out, &data);
    // What is lost is in the exit code; what is not is there all the same.
    salvaged.check(1, "lost: log");
    salvaged.check(1, "at offset");
    let line = salvaged.stdout;
    println!("{line}");
    assert!(line.starts_with("salvaged revision=") && number(&line, "keys") > 0, "{line}");
    assert!(verify(&out).starts_with("sound "));
    assert_eq!(lock(), before);
    salvage(&out, &data).check(1, "holds a keyspace already");

    // Whole pages gone: redb may panic over that, the program says what it found.
    let base = out.join("base.redb");
    let mut bytes = std::fs::read(&base).expect("the database file");
    let used: Vec<usize> =
        (8192..bytes.len()).step_by(4096).filter(|at| bytes.get(*at).is_some_and(|b| *b != 0)).collect();
    assert!(used.len() >= 3, "pages in use");
    for at in used.iter().step_by(2) {
        bytes.iter_mut().skip(*at).take(4096).for_each(|byte| *byte = 0);
    }
    std::fs::write(&base, &bytes).expect("it is damaged");
    let damaged = run("verify", &[&out]);
    assert_eq!(damaged.status.code(), Some(1), "{damaged:?}");
    let salvaged = salvage(&again, &out);
    assert!(matches!(salvaged.status.code(), Some(0 | 1)), "{salvaged:?}");
    let said = salvaged.stderr;
    assert!(said.contains("lost: ") || said.contains("damaged"), "{said}");
}
