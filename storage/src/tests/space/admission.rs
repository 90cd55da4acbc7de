//! A put is admitted by the current use, and reserves follow the data.

use std::io;
use std::path::Path;
use std::sync::{OnceLock, Weak};

use super::full_disk::*;
use super::*;
use crate::engine::shared::Shared;
use crate::engine::space::Admission;
use crate::fs::hooked::{FsHooks, HookedFs};
use crate::fs::{FileSystem, Volume};

const MIB: u64 = 1 << 20;

/// Holds the maintenance thread at its first measurement under a condition, while `gate` is locked.
#[derive(Clone, Debug)]
struct HeldMaintenance {
    condition: fn(&Shared) -> bool,
    store: Arc<OnceLock<Weak<Shared>>>,
    gate: Arc<Mutex<()>>,
}

impl HeldMaintenance {
    fn when(condition: fn(&Shared) -> bool) -> HeldMaintenance {
        HeldMaintenance { condition, store: Arc::default(), gate: Arc::default() }
    }

    fn open_store(&self, machine: &Machine, options: Options) -> Keyspace {
        let environment = Environment { fs: HookedFs::over(&machine.disk, self.clone()), ..machine.environment() };
        let keyspace = Keyspace::open(&dir(), options, environment).unwrap();
        self.store.set(Arc::downgrade(&keyspace.inner.shared)).unwrap();
        keyspace
    }
}

impl FsHooks for HeldMaintenance {
    fn volume(&self, disk: &SimFs, path: &Path) -> io::Result<Volume> {
        let is_maintenance = std::thread::current().name() == Some("maintenance");
        let store = self.store.get().and_then(Weak::upgrade).filter(|_| is_maintenance);
        if store.is_some_and(|store| (self.condition)(&store)) {
            drop(self.gate.lock());
        }
        disk.volume(path)
    }
}

#[test]
fn flushed_bytes_count_before_the_volume_is_measured_again() {
    let hooks = HeldMaintenance::when(|store| store.view().sources.db.applied().revision > Revision::FIRST);
    let options = Options { quota_bytes: Some(4 * MIB), memtable_bytes: 32 << 20, ..small() };
    let keyspace = hooks.open_store(&Machine::new(1), options);

    let held = hooks.gate.lock().unwrap();
    keyspace.put(put("first", vec![1; 3_000_000])).wait().unwrap();
    keyspace.flush().unwrap();
    let second = keyspace.put(put("second", vec![1; 3_000_000]));
    keyspace.hooks().rest();
    drop(held);

    assert_eq!(second.wait(), Err(Error::NoSpace));
}

#[test]
fn an_empty_store_takes_a_third_of_64_mib_with_the_options_for_a_large_volume() {
    for value_bytes in [3000, 1 << 20] {
        let machine = Machine::new(2);
        machine.disk.set_capacity(64 * MIB);
        let keyspace = open(&machine, &Options::standard());
        for _ in 0..2 {
            let taken = fill(&keyspace, value_bytes) * value_bytes as u64;
            assert!((14 * MIB..24 * MIB).contains(&taken), "{taken} bytes in values of {value_bytes}");
            keyspace.defragment().wait().unwrap();
            keyspace.delete_range(everything()).wait().unwrap();
            compact_to_the_end(&keyspace);
        }
    }
}

#[test]
fn a_put_waits_for_the_reserve_of_deleted_keys() {
    let machine = Machine::new(4);
    machine.disk.set_capacity(32 * MIB);
    let hooks = HeldMaintenance::when(|store| {
        store.view().sources.frozen.as_ref().is_some_and(|memtable| memtable.read().reserved_bytes > 0)
    });
    let keyspace = hooks.open_store(&machine, Options::standard());
    let shared = &keyspace.inner.shared;

    let batch = |first| (first..first + 100).map(|nth| Op::Put(put(&format!("{nth:016}"), ""))).collect();
    let write = |first| keyspace.txn(Txn { success: batch(first), ..Txn::default() }).wait();
    assert_eq!((0..).step_by(100).find_map(|first| write(first).err()), Some(Error::NoSpace));
    keyspace.flush().unwrap();
    let limit = keyspace.maintenance().data_limit().bytes;

    let held = hooks.gate.lock().unwrap();
    keyspace.delete_range(everything()).wait().unwrap();
    let [small, large, huge] = [20_000, limit + 1, 32 * MIB].map(|bytes| shared.published().admit(bytes, 0));
    let lacking = shared.published().disk.lacking(20_000);
    drop(held);

    assert!(lacking > 0, "the flushed data leaves no room");
    assert_eq!([small, large, huge], [Admission::Waits, Admission::Waits, Admission::Full(None)]);
    keyspace.put(put("a", vec![1; limit as usize])).wait().unwrap();
}

#[test]
fn a_store_without_keys_takes_puts_although_its_deletions_are_still_stored() {
    let limits = [(None, false), (None, true), (Some(MIB), false), (Some(MIB), true)];
    for ((quota_bytes, keeps_history), key_bytes) in limits.into_iter().flat_map(|limit| [(limit, 20), (limit, 1000)]) {
        let (machine, options) = volume(3);
        let keyspace = open(&machine, &Options { quota_bytes, ..options });
        keyspace.keep_history(keeps_history.then(|| HistoryPolicy::new(Duration::MAX))).unwrap();
        let batch = |first| (first..first + 20).map(|nth| Op::Put(put(&format!("{nth:0key_bytes$}"), ""))).collect();
        let write = |first| keyspace.txn(Txn { success: batch(first), ..Txn::default() }).wait();
        assert_eq!((0..).step_by(20).find_map(|first| write(first).err()), Some(Error::NoSpace));

        keyspace.delete_range(everything()).wait().unwrap();
        compact_to_the_end(&keyspace);

        let context = format!("{quota_bytes:?}, {keeps_history}, {key_bytes}");
        assert_eq!(keyspace.put(put("a", vec![1; 50_000])).wait().err(), None, "{context}");

        compact_to_the_end(&keyspace);
        let taken = fill(&keyspace, 10_000) * 10_000;
        assert!(taken > keyspace.maintenance().data_limit().bytes / 4 * 3, "{taken} bytes with {context}");
    }
}

#[test]
fn a_put_that_keeps_its_value_counts_with_that_value() {
    let keyspace = open(&Machine::new(4), &Options { quota_bytes: Some(3 * MIB), ..small() });
    keyspace.put(put("large", vec![1; 2_000_000])).wait().unwrap();
    assert_eq!(keyspace.put(Put { value: PutValue::Keep, ..put("large", "") }).wait(), Err(Error::NoSpace));
}

#[test]
fn no_history_is_dropped_before_the_policy_of_this_start_is_set() {
    let machine = Machine::new(5);
    let keyspace = machine.open().unwrap();
    keyspace.keep_history(Some(HistoryPolicy::new(Duration::from_secs(60)))).unwrap();
    for value in ["1", "2", "3"] {
        keyspace.put(put("a", value)).wait().unwrap();
    }
    compact_to_the_end(&keyspace);
    keyspace.close().unwrap();
    machine.clock.advance(3_600_000);

    for (retention, oldest_retained) in [(Duration::from_secs(86_400), 1), (Duration::from_secs(60), 4)] {
        // As the server opens it.
        let keyspace = Keyspace::builder(dir()).environment(machine.environment()).options(small()).open().unwrap();
        // From now on, the downtime counts.
        machine.clock.advance(60_000);
        keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
        keyspace.keep_history(Some(HistoryPolicy::new(retention))).unwrap();
        keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
        assert_eq!(keyspace.history().oldest_retained(), Revision(oldest_retained));
        keyspace.close().unwrap();
    }
}

#[test]
fn deleting_gets_a_store_out_that_is_larger_than_all_the_free_space() {
    let (machine, options) = (Machine::new(6), Options { ballast_bytes: 6 * MIB, ..Options::standard() });
    machine.disk.set_capacity(256 * MIB);
    let keyspace = open(&machine, &options);
    let name = |nth: usize| format!("/sessions/{nth:014}");
    for first in (0..60_000).step_by(1000) {
        let success = (first..first + 1000).map(|nth| Op::Put(put(&name(nth), [7; 60].to_vec()))).collect();
        keyspace.txn(Txn { success, ..Txn::default() }).wait().unwrap();
    }
    keyspace.close().unwrap();

    let keyspace = open(&machine, &options);
    keyspace.flush().unwrap();
    fill_the_rest(&machine, &keyspace);
    await_that("the store sees the full volume", &keyspace, || keyspace.put(put("a", "")).wait().is_err());
    let mut deleted = 0;
    while let Err(refusal) = keyspace.delete_range(everything()).wait() {
        let fit = crate::tests::deletable_keys(&refusal).unwrap_or_else(|| panic!("{refusal} after {deleted} keys"));
        let range = KeyRange::from_wire(key("/"), name(deleted + fit / 2).into());
        deleted += keyspace.delete_range(DeleteRange { range, prev_kv: false }).wait().unwrap().deleted as usize;
        compact_to_the_end(&keyspace);
        keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
    }

    assert!(deleted > 0);
    compact_to_the_end(&keyspace);
    await_no_alarm(&keyspace);
    keyspace.put(put("a", "")).wait().unwrap();
}
