//! The disk fails under the server: it says so, ends, and after a restart everything that was acknowledged is there.

use std::time::Instant;

use kit::support::bulk::MIB;
use kit::support::server::Server;
use kit::wire::WatchCreateRequest;
use tonic::{Code, Status};

use super::probe::{Health, Probes, open_watch};
use super::verify;
use super::volume::Volume;

/// Small bounds, so that the disk is at work all the time.
const SMALL: &[&str] = &["--recent-changes", "2000", "--recent-bytes", "1048576", "--segment-bytes", "262144"];
/// In many rounds, the fault hits where the WAL can refuse a write cleanly. The server then waits for the disk.
const ROUNDS_MAX: usize = 30;

fn is_refused_by_wal(refusal: &Status) -> bool {
    let cause = refusal.metadata().get_bin("sternpost-cause-bin").and_then(|cause| cause.to_bytes().ok());
    cause.is_some_and(|cause| cause.starts_with(b"the WAL cannot be written"))
}

/// Clients write until a disk fails that `fail` breaks and `mend` mends. Nothing is lost, whether the server ends or not.
async fn ends_the_server(what: &str, volume: &Volume, fail: impl FnOnce(), mend: impl FnOnce()) -> bool {
    let mut server = Server::prepare(SMALL).on(volume.path().join("data"));
    server.start_again().await;
    let health = Health::watch(&server).await;
    let mut watch = open_watch(&server, WatchCreateRequest { key: b"idle".to_vec(), ..Default::default() }).await;
    let probes = Probes::start(&server, 8).await;
    probes.acknowledged(500).await;
    let broken = Instant::now();
    fail();
    let outcome = probes.finish().await;

    if outcome.refusals.iter().all(is_refused_by_wal) {
        println!("machine: {what}: the WAL has refused all {} writers", outcome.refusals.len());
        assert!(outcome.refusals.iter().all(|refusal| refusal.code() == Code::ResourceExhausted));
        server.kill();
        mend();
        verify(&server, &what);
        server.start_again().await;
        outcome.is_there(&server).await;
        return false;
    }

    let status = server.wait().await;
    let gone = Instant::now();
    let told = health.finish().await;
    assert_eq!(told.statuses, [Health::SERVING, Health::NOT_SERVING], "{}", server.log());
    let (unhealthy, late) = told.ended.expect("it was told");
    late.expect_err("nothing is taken any more");
    println!(
        "machine: {what}: {} puts acknowledged, refused {:?} after the fault, not serving {:?} and gone {:?} after the first refusal",
        outcome.acknowledged.iter().sum::<u64>(),
        outcome.first_refusal.duration_since(broken),
        unhealthy.duration_since(outcome.first_refusal),
        gone.duration_since(outcome.first_refusal),
    );
    assert_eq!(status.code(), Some(1), "{}", server.log());
    assert_eq!(server.log().matches("the keyspace failed").count(), 1, "one clear line: {}", server.log());
    let from_the_server = |refusal: &Status| std::error::Error::source(refusal).is_none();
    let watch_end = watch.next().await.expect("a reason").expect_err("its key never changes");
    assert!(from_the_server(&watch_end), "the watch was cut off without a word: {watch_end:?}");
    assert_eq!(watch_end.code(), Code::Unavailable, "{watch_end:?}");
    // A client that was between two puts meets a closed port instead; that may be all of them.
    for refusal in outcome.refusals.iter().filter(|refusal| from_the_server(refusal)) {
        // The fault may hit the creation of a segment before it hits a write.
        let expected = if is_refused_by_wal(refusal) { Code::ResourceExhausted } else { Code::Unavailable };
        assert_eq!(refusal.code(), expected, "{refusal:?}");
    }
    mend();
    verify(&server, &what);
    server.start_again().await;
    outcome.is_there(&server).await;
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_system_that_turns_read_only_ends_the_server_and_loses_nothing_acknowledged() {
    let what = "read-only file system";
    for _ in 0..ROUNDS_MAX {
        let Some(volume) = super::volume_unless_small(Volume::create) else { return };
        // What the kernel does by itself when it meets an error in the structure of the file system.
        let trigger = format!("/sys/fs/ext4/{}/trigger_fs_error", volume.device());
        let fail = || std::fs::write(trigger, "a test").expect("root may do that");
        if ends_the_server(what, &volume, fail, || volume.mount_again()).await {
            return;
        }
    }
    panic!("the server has ended in no round");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_fails_writes_ends_the_server_and_loses_nothing_acknowledged() {
    let what = "failing disk";
    let create = || Volume::create_on_small_disk(48 * MIB);
    for _ in 0..ROUNDS_MAX {
        let Some(volume) = super::volume_unless_small(create) else { return };
        let filler = volume.disk().join("filler");
        // The file system has space; what it writes back to fresh blocks of its disk fails.
        let fail = || {
            let mut file = std::fs::File::create(&filler).expect("there is room");
            let full = std::io::copy(&mut std::io::repeat(1), &mut file).expect_err("the disk is small");
            assert_eq!(full.kind(), std::io::ErrorKind::StorageFull);
        };
        let mend = || {
            std::fs::remove_file(&filler).expect("it is there");
            volume.mount_again();
        };
        if ends_the_server(what, &volume, fail, mend).await {
            return;
        }
    }
    panic!("the server has ended in no round");
}
