//! A keyspace that compacts and defragments by itself.

use storage::fs::FileSystem;
use storage::{Clock, DeleteRange, Error, KeyRange, WatchSpec};

use super::*;

const MINUTE: Duration = Duration::from_secs(60);

/// Runs `work` while the clock runs fast.
fn in_fast_motion(machine: &Machine, keyspace: &Keyspace, work: impl FnOnce() + Send) {
    std::thread::scope(|scope| {
        let worker = scope.spawn(work);
        while !worker.is_finished() {
            // Time stands still for a queued compaction, which would time out otherwise.
            keyspace.hooks().rest();
            machine.clock.advance(Duration::from_millis(100));
            std::thread::sleep(Duration::from_millis(20));
        }
    });
}

fn with_small_quota(machine: &Machine) -> Keyspace {
    let options = Options { quota_bytes: Some(4 << 20), queue_commands: 16, ..never_flushing() };
    machine.builder().options(options).auto_compact(Duration::MAX).open().unwrap()
}

#[test]
fn only_revisions_beyond_the_retention_go_also_across_a_restart() {
    let machine = Machine::new();
    let open = || machine.builder().auto_compact(MINUTE).open().unwrap();
    let keyspace = open();
    let [_, old] = ["1", "2"].map(|value| put(&keyspace, "a", value));
    machine.pass(&keyspace, 50);
    let young = put(&keyspace, "a", "3");

    machine.pass(&keyspace, 50);
    eventually(|| keyspace.auto_compaction_stats().compactions == 1);
    assert_eq!(keyspace.status().compacted, old);

    keyspace.close().unwrap();
    machine.clock.advance(MINUTE);
    assert_eq!(machine.open().status().compacted, old);
    assert_eq!(open().status().compacted, young);
}

#[test]
fn a_lagging_watch_keeps_its_events_and_their_previous_values() {
    let machine = Machine::new();
    let keyspace = machine.builder().auto_compact(MINUTE).open().unwrap();
    let [_, seen, awaited, newest] = ["1", "2", "3", "4"].map(|value| put(&keyspace, "a", value));
    // A compaction waits until the hub has passed its revision, even if it is refused then.
    assert!(keyspace.compact(i64::MAX).wait().is_err());
    let mut watch = keyspace.watch(WatchSpec::key("a").unwrap().starting_at(awaited).with_prev_kv()).unwrap();

    machine.pass(&keyspace, 100);
    eventually(|| keyspace.status().compacted >= seen);
    assert_eq!(watch.next_batch().wait().unwrap().events[0].prev_kv().unwrap().value, "2");

    drop(watch);
    machine.pass(&keyspace, 100);
    eventually(|| keyspace.status().compacted == newest);
}

#[test]
fn one_key_is_rewritten_far_beyond_the_quota() {
    let machine = Machine::new();
    let keyspace = with_small_quota(&machine);
    put(&keyspace, "quiet", "stays");
    let _never_read = keyspace.watch(WatchSpec::key("hot").unwrap()).unwrap();

    in_fast_motion(&machine, &keyspace, || {
        let write = |round| keyspace.reserve().wait().unwrap().put(Put::new("hot", vec![round; 50_000]).unwrap());
        let writes: Vec<_> = (0..=255).map(write).collect();
        writes.into_iter().for_each(|write| drop(write.wait().unwrap()));
    });

    assert_eq!(keyspace.get("quiet").unwrap().unwrap().value, "stays");
    assert_eq!(keyspace.get("hot").unwrap().unwrap().value[0], 255);
    assert!(keyspace.auto_compaction_stats().early_compactions >= 2);
}

#[test]
fn a_store_full_of_live_data_keeps_its_revisions_and_recovers_after_a_deletion() {
    let machine = Machine::new();
    let keyspace = with_small_quota(&machine);
    let [first, _] = ["1", "2"].map(|value| put(&keyspace, "small", value));
    let write = |key: u8| keyspace.put(Put::new([key], vec![key; 50_000]).unwrap()).wait();

    in_fast_motion(&machine, &keyspace, || {
        assert_eq!((0..=255).find_map(|key| write(key).err()), Some(Error::NoSpace));
        assert_eq!(keyspace.get_at("small", first).unwrap().unwrap().value, "1");

        keyspace.delete_range(DeleteRange::new(KeyRange::all())).wait().unwrap();
        eventually(|| write(0).is_ok());
    });
}

#[test]
fn a_store_full_of_keys_without_values_recovers_after_a_deletion() {
    let machine = Machine::new();
    let keyspace = with_small_quota(&machine);
    let write = |nth: u32| keyspace.put(Put::new(format!("{nth:0400}"), "").unwrap()).wait();

    in_fast_motion(&machine, &keyspace, || {
        assert_eq!((0..).find_map(|nth| write(nth).err()), Some(Error::NoSpace));
        keyspace.delete_range(DeleteRange::new(KeyRange::all())).wait().unwrap();
        eventually(|| write(0).is_ok());
        (1..1000).for_each(|nth| eventually(|| write(nth).is_ok()));
    });
}

#[test]
fn the_file_shrinks_after_a_deletion() {
    let machine = Machine::new();
    // With small segments these values would stay in value files, which shrink without a defragmentation.
    let options = Options { segment_bytes: Options::standard().segment_bytes, ..never_flushing() };
    let keyspace = machine.builder().options(options).auto_compact(MINUTE).open().unwrap();
    for key in 0..3000 {
        // Live values all over the file keep it from being truncated.
        let prefix = if key / 50 % 10 == 9 { "live" } else { "old" };
        drop(keyspace.put(Put::new(format!("{prefix}/{key}"), [1; 2500]).unwrap()));
    }
    put(&keyspace, "quiet", "stays");
    keyspace.flush().unwrap();
    let full = keyspace.status().db_bytes;
    let deleted = keyspace.delete_range(DeleteRange::prefix("old/").unwrap()).wait().unwrap().revision;

    // Sweep and copy rest in proportion to their duration, so the clock stands still for them.
    machine.pass(&keyspace, 100);
    eventually(|| keyspace.status().compacted == deleted);
    keyspace.maintenance().wait_swept(deleted).unwrap();

    let files = || machine.disk.list("/data".as_ref()).unwrap().len();
    let without_copy = files();
    eventually(|| {
        machine.pass(&keyspace, u64::from(files() == without_copy));
        keyspace.auto_compaction_stats().defragmentations > 0 && keyspace.status().db_bytes < full / 2
    });
    assert_eq!(keyspace.server().count_keys(), Ok(301));
}

#[test]
fn an_idle_store_frees_what_a_small_write_has_replaced() {
    let machine = Machine::new();
    let keyspace = machine.builder().auto_compact(MINUTE).open().unwrap();
    let [_, newest] = ["1", "2"].map(|value| put(&keyspace, "a", value));

    eventually(|| {
        machine.pass(&keyspace, 1);
        keyspace.status().swept == newest
    });
}

#[test]
fn the_first_put_after_open_succeeds_if_a_compaction_frees_the_full_store() {
    let disk = SimFs::new();
    let options = Options { quota_bytes: Some(4 << 20), ..never_flushing() };
    let builder = || Keyspace::builder("/data").file_system(disk.clone()).options(options.clone());
    let keyspace = builder().open().unwrap();
    let write = |key: u8| keyspace.put(Put::new([key], vec![key; 50_000]).unwrap()).wait();
    assert_eq!((0..=255).find_map(|key| write(key).err()), Some(Error::NoSpace));
    keyspace.delete_range(DeleteRange::new(KeyRange::all())).wait().unwrap();
    keyspace.close().unwrap();

    let keyspace = builder().auto_compact(Duration::MAX).open().unwrap();
    put(&keyspace, "a", [0; 50_000]);
    assert!(keyspace.status().compacted > Revision::FIRST);
}

#[test]
fn an_early_compaction_takes_only_the_oldest_revisions_and_spares_a_running_list() {
    let machine = Machine::new();
    let keyspace = with_small_quota(&machine);
    let write = || put(&keyspace, "hot", [7; 50_000]);
    let revisions: Vec<_> = (0..78).map(|_| write()).collect();
    let write_until_compacted = || {
        let before = keyspace.status().compacted;
        in_fast_motion(&machine, &keyspace, || {
            while keyspace.status().compacted == before {
                write();
            }
        });
        keyspace.status().compacted
    };

    keyspace.get_at("hot", revisions[3]).unwrap();
    // It takes several compactions if the ages of the revisions were sampled during the first writes.
    while keyspace.status().compacted < revisions[3] {
        write_until_compacted();
    }
    assert_eq!(keyspace.status().compacted, revisions[3]);

    // The list is in the way now. Puts wait for it only so long.
    let begun = machine.clock.monotonic();
    let compacted = write_until_compacted();
    assert!(machine.clock.monotonic() - begun >= Duration::from_secs(3));
    assert!((revisions[4]..revisions[15]).contains(&compacted), "{compacted}");
}

#[test]
fn revisions_age_after_a_write_under_a_clock_that_was_ahead() {
    let machine = Machine::new();
    machine.clock.set_ahead(Duration::from_secs(365 * 86_400));
    let keyspace = machine.builder().auto_compact(MINUTE).open().unwrap();
    put(&keyspace, "a", "1");

    machine.clock.set_ahead(Duration::ZERO);
    let [_, newest] = ["2", "3"].map(|value| put(&keyspace, "a", value));
    eventually(|| {
        machine.pass(&keyspace, 1);
        keyspace.status().compacted == newest
    });
    assert!(machine.clock.monotonic() >= MINUTE);
}
