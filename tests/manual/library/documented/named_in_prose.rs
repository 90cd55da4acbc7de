//! Uses each member that the manual or the front page of 0.9.0 names without a program, spelled as 0.9.0 has it.

use std::io::{Read, Seek, SeekFrom, Write};
use std::time::Duration;

use sternpost::fs::sim::{CrashStyle, CrashTest, Fault, FaultKind};
use sternpost::fs::{FileSystem, IoFile, RealFs, SimFs};
use sternpost::typed::{Encoding, Object, ObjectError, ObjectEvent, Objects};
use sternpost::{
    BoxError, COMMAND_BYTES_MAX, DeleteRange, Error, ErrorKind, HistoryPolicy, KeyValue, Keyspace, KeyspaceBuilder,
    ManualClock, Options, Put, RangeRequest, Revision, Scan, Transaction, TransactionScan, UpdateError, UpdateReply,
    Watch, WatchSpec, WritePermit,
};

fn builder() -> KeyspaceBuilder {
    Keyspace::builder("data").simulated_disk(&SimFs::new())
}

fn put(keyspace: &Keyspace, key: &str, value: &str) -> Result<Revision, Error> {
    Ok(keyspace.put(Put::new(key, value)?).wait()?.revision)
}

#[test]
fn the_builder_takes_its_settings() -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let keyspace = Keyspace::builder(&dir)
        .options(Options { ballast_bytes: 0, caches_values: false, cache_bytes: 1 << 20, ..Options::standard() })
        .allow_commands_up_to(2 * COMMAND_BYTES_MAX)
        .history(HistoryPolicy::new(Duration::from_secs(3600)))
        .auto_compact(Duration::from_secs(300))
        .open()?;

    put(&keyspace.clone(), "large", &"x".repeat(COMMAND_BYTES_MAX + 1))?;
    let _kept_history = keyspace.history();
    let stats = keyspace.auto_compaction_stats();
    assert_eq!(stats.compactions, 0);
    assert!(stats.last_error.is_none());
    Ok(keyspace.close()?)
}

#[test]
fn keys_are_scanned_and_deleted() -> Result<(), BoxError> {
    let keyspace = builder().open()?;
    for key in ["a", "b", "jobs/1", "jobs/2"] {
        let permit: WritePermit = keyspace.reserve().wait()?;
        permit.put(Put::new(key, "")?).wait()?;
    }

    let scan: Scan = keyspace.scan("a".."b");
    assert_eq!(scan.revision(), Revision(5));
    assert_eq!(scan.map(|item| item.map(|item| item.key)).collect::<Result<Vec<_>, _>>()?, ["a"]);
    let found: Vec<KeyValue> = keyspace.range(&RangeRequest::prefix("jobs/")?)?.kvs;
    assert_eq!(keyspace.scan_prefix("jobs/").collect::<Result<Vec<_>, _>>()?, found);

    keyspace.delete("a").wait()?;
    keyspace.delete_range(DeleteRange::prefix("jobs/")?).wait()?;
    keyspace.compact(keyspace.revision().0).wait()?;
    keyspace.defragment().wait()?;
    assert_eq!(keyspace.scan("a".."z").count(), 1);
    Ok(())
}

#[test]
fn keys_are_changed_atomically() -> Result<(), BoxError> {
    let keyspace = builder().open()?;
    let reply: UpdateReply = keyspace.update("jobs/1", |_| Some("paint")).wait()?;
    assert_eq!(reply.revision, Revision(2));

    let refused = keyspace.try_update("jobs/1", |_| Err::<Option<&str>, _>("no")).wait();
    let _: UpdateError<&str> = refused.unwrap_err();

    let counted = keyspace.transaction(|keys: &mut Transaction| {
        let scan: TransactionScan = keys.scan_prefix("jobs/");
        Ok(scan.count())
    });
    assert_eq!(counted.wait()?.value, 1);
    Ok(())
}

#[test]
fn a_watch_starts_in_the_past_until_a_compaction() -> Result<(), BoxError> {
    let keyspace = builder().open()?;
    let first = put(&keyspace, "jobs/1", "paint")?;
    let second = put(&keyspace, "jobs/2", "dry")?;
    let from_first = || keyspace.watch(WatchSpec::prefix("jobs/")?.starting_at(first));

    let mut watch: Watch = from_first()?;
    assert_eq!(watch.next_batch().wait()?.events.len(), 1);
    drop(watch);

    keyspace.compact(second.0).wait()?;
    let error = from_first().and_then(|mut watch| watch.next_batch().wait()).unwrap_err();
    assert!(matches!(error, Error::Compacted { .. }), "{error}");
    assert_eq!(error.kind(), ErrorKind::Compacted);
    Ok(())
}

#[test]
fn a_closed_keyspace_says_so() -> Result<(), BoxError> {
    let keyspace = builder().open()?;
    let clone = keyspace.clone();
    keyspace.close()?;

    let error = put(&clone, "colour", "blue").unwrap_err();
    assert!(!matches!(error, Error::TooManyRequests { .. }));
    assert!(matches!(error, Error::Stopped), "{error}");
    Ok(())
}

#[tokio::test]
async fn a_failed_disk_ends_the_keyspace() -> Result<(), BoxError> {
    let disk = SimFs::new();
    let keyspace = Keyspace::builder("data").simulated_disk(&disk).open()?;

    // A fault hits one operation, which may be one that the store can do without.
    let has_failed = (0..100).any(|_| {
        disk.inject(Fault::new(FaultKind::Io, 1));
        put(&keyspace, "colour", "blue").is_err()
    });
    assert!(has_failed);
    assert_eq!(keyspace.failed().await.kind(), ErrorKind::Io);
    Ok(())
}

#[tokio::test]
async fn a_renewing_lease_reports_its_end() -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let keyspace = Keyspace::builder(&dir).open()?;
    let lease = keyspace.renewing_lease(600).await?;
    assert_eq!(keyspace.lease_keep_alive(lease.id()).await?, Some(600));

    let jobs = keyspace.objects::<u32>("jobs/");
    jobs.create_with_lease("1", &1, lease.id()).await?;
    jobs.put_with_lease("2", &2, lease.id()).await?;
    assert_eq!(jobs.count()?, 2);

    keyspace.lease_revoke(lease.id()).await?;
    assert_eq!(jobs.count()?, 0);

    // The handle learns of the end at its next renewal, so this lease is short. It may expire even sooner.
    let short = keyspace.renewing_lease(1).await?;
    drop(keyspace.lease_revoke(short.id()).await);
    short.lost().await?;
    assert_eq!(keyspace.lease_keep_alive(short.id()).await?, None);
    Ok(())
}

#[test]
fn a_manual_clock_expires_a_lease() -> Result<(), BoxError> {
    let clock = ManualClock::new();
    let keyspace = builder().clock(clock.clone()).open()?;
    let lease = keyspace.lease_grant(None, 60).wait()?.id;
    keyspace.put(Put::new("leader", "a")?.with_lease(lease)).wait()?;

    let mut watch = keyspace.watch(WatchSpec::key("leader")?)?;
    clock.advance(Duration::from_secs(120));
    assert_eq!(watch.next_batch().wait()?.events[0].value(), None);
    Ok(())
}

#[test]
fn a_crash_test_passes_on_a_boxed_error() -> Result<(), BoxError> {
    let workload = |disk: &SimFs| Ok(IoFile::create(disk, "colour")?.write_all(b"blue")?);
    let check = |_: &SimFs, _: &[u64]| Err::<(), BoxError>("lost".into());

    let dir = tempfile::tempdir()?;
    let failure = CrashTest::new().save_in(dir.path()).run_with::<BoxError>(workload, check).unwrap_err();
    let file = failure.cut.clone().unwrap().file.unwrap();
    assert_eq!(CrashTest::replay_with(&file, check), Err(failure));
    Ok(())
}

#[test]
fn objects_are_read_changed_and_deleted() -> Result<(), BoxError> {
    let keyspace = builder().open()?;
    let jobs: Objects<u32> = keyspace.objects("jobs/");
    let first: Object<u32> = jobs.clone().create("a", &1).wait()?;

    let doubled = jobs.try_modify("a", |job| {
        job.value *= 2;
        Ok::<_, BoxError>(())
    });
    assert_eq!(doubled.wait()?.create_revision, first.mod_revision);
    jobs.compute("a", async |job| Ok::<_, BoxError>(job.map(|job| job.value + 1))).wait()?;
    assert_eq!(jobs.get("a")?.unwrap().value, 3);
    assert_eq!(jobs.get_at("a", Revision(first.mod_revision))?.unwrap().value, 1);
    let read = keyspace.transaction(|keys| Ok(jobs.object_in(keys, "a")?)).wait()?;
    assert_eq!(read.value.unwrap().create_revision, first.mod_revision);

    let deletion = jobs.try_delete("a", |_| Ok::<_, BoxError>(())).wait()?;
    assert_eq!(deletion.revision, keyspace.revision());
    assert_eq!(deletion.last.value, 3);
    Ok(())
}

#[test]
fn objects_are_selected() -> Result<(), BoxError> {
    let keyspace = builder().open()?;
    let jobs = keyspace.objects::<u32>("jobs/");
    let start = keyspace.revision();
    for (name, value) in [("a/1", 1), ("a/2", 2), ("b/1", 2)] {
        jobs.put(name, &value).wait()?;
    }

    let selected = jobs.prefixed("a/");
    assert_eq!(selected.list().after("a/1").count(), 1);
    assert_eq!(jobs.list().at_revision(start).count(), 0);

    let watch = selected.watch_after(start)?.matching(|job| job.value == 2);
    let event = watch.with_progress(Duration::from_secs(3600)).next_event().wait()?;
    assert!(matches!(event, ObjectEvent::Created(job) if job.name == "a/2"));
    Ok(())
}

#[test]
fn errors_of_objects_are_told_apart() -> Result<(), BoxError> {
    let keyspace = builder().open()?;
    let jobs = keyspace.objects::<u32>("jobs/");
    let first = jobs.create("a", &1).wait()?;
    jobs.put("a", &2).wait()?;
    let last = put(&keyspace, "jobs/text", "no number")?;
    keyspace.compact(last.0).wait()?;

    let conflict = jobs.update(&first).wait().unwrap_err();
    assert!(!matches!(conflict, ObjectError::Contended { .. }));
    assert!(matches!(conflict, ObjectError::Conflict(current) if current.value == 2));
    assert!(matches!(jobs.modify("missing", |_| {}).wait(), Err(ObjectError::NotFound { .. })));
    assert!(matches!(jobs.get("text"), Err(ObjectError::Undecodable { .. })));

    let compacted = jobs.get_at("a", Revision(first.mod_revision)).unwrap_err();
    assert_eq!(compacted.kind(), Some(ErrorKind::Compacted));
    assert!(matches!(compacted, ObjectError::Store(Error::Compacted { .. })));
    Ok(())
}

#[test]
fn objects_take_another_encoding() -> Result<(), BoxError> {
    struct PlainText;

    impl Encoding<String> for PlainText {
        fn encode(&self, value: &String) -> Result<Vec<u8>, BoxError> {
            Ok(value.clone().into_bytes())
        }

        fn decode(&self, bytes: &[u8]) -> Result<String, BoxError> {
            Ok(String::from_utf8(bytes.to_vec())?)
        }
    }

    let keyspace = builder().open()?;
    keyspace.objects_with("colours/", PlainText).put("sky", &"blue".to_owned()).wait()?;
    assert_eq!(keyspace.get("colours/sky")?.unwrap().value, "blue");
    Ok(())
}

#[test]
fn a_file_works_on_the_real_disk() -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let mut file = IoFile::create(&RealFs, dir.path().join("colour"))?;
    file.write_all(b"dark blue")?;

    let mut colour = String::new();
    file.seek(SeekFrom::Start(5))?;
    file.read_to_string(&mut colour)?;
    assert_eq!(colour, "blue");
    Ok(())
}

#[test]
fn the_simulated_disk_loses_corrupts_and_refuses_data() -> Result<(), BoxError> {
    let disk = SimFs::new();
    let mut file = IoFile::create(&disk, "file")?;
    file.write_all(b"abc")?;
    file.sync_all()?;
    disk.sync_dir(".".as_ref())?;
    file.write_all(b"d")?;
    assert_eq!(disk.crash(CrashStyle::KeepNone, 1).contents("file").unwrap(), b"abc");
    assert_eq!(disk.crash(CrashStyle::KeepAll, 1).contents("file").unwrap(), b"abcd");
    for style in [CrashStyle::Sectors, CrashStyle::Pages] {
        assert!(disk.crash(style, 1).contents("file").unwrap().starts_with(b"abc"));
    }

    let disk = disk.restart();
    disk.flip_bit("file", 0)?;
    disk.zero("file", 1, 1)?;
    disk.damage("file", 2, b"x")?;
    assert_eq!(disk.contents("file").unwrap(), b"`\0xd");

    let mut file = IoFile::open(&disk, "file")?;
    disk.inject(Fault::new(FaultKind::Partial, 1));
    assert!(file.write_all(&[0; 4096]).is_err());
    disk.set_capacity(1 << 16);
    assert!(file.write_all(&[0; 1 << 17]).is_err());
    Ok(())
}

#[tokio::test]
async fn the_test_server_takes_flags() -> Result<(), Box<dyn std::error::Error>> {
    let server = sternpost::testing::Server::builder().flag("--max-request-bytes=1024").start().await?;
    let mut client = etcd_client::Client::connect([server.endpoint()], None).await?;

    client.put("small", [0; 10], None).await?;
    assert!(client.put("large", [0; 2048], None).await.is_err());
    Ok(())
}

#[expect(dead_code, reason = "running it needs a kube-apiserver")]
fn kubeconfig(kubernetes: &sternpost::testing::Kubernetes) -> &std::path::Path {
    kubernetes.kubeconfig()
}

#[test]
fn the_checker_generates_requests_and_counts_operations() {
    let scene = history::Scene { revision: 1, compacted: 0, may_compact: 0, ttl: (60, 60) };
    let requests = |seed| {
        let mut client = history::Client::new(0, seed, 8);
        (0..20).map(|_| client.request(&scene)).collect::<Vec<history::Request>>()
    };
    assert_eq!(requests(1), requests(1));
    assert_ne!(requests(1), requests(2));

    let empty = history::History { journal: Vec::new(), operations: Vec::new(), watches: Vec::new() };
    let report = history::check(&empty, &history::Options { session_monotone: true, prev_kv_always: false });
    assert_eq!(report.unwrap().operations, 0);
}
