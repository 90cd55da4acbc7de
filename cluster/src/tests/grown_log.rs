//! A member's log after a burst, with the standard options: its long segments go once it is idle.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use storage::MemberDirectory;
use storage::fs::SimFs;
use storage::{Environment, Options, Position};

use super::clock::ManualClock;
use crate::records::{HardRecord, LogEntry};
use crate::{MemberTable, RaftStore};

const MIB: u64 = 1 << 20;
const ENTRIES: u64 = 50;

/// Runs ten ticks in which entries up to `upto` may go. Returns the orders that they gave.
fn tick(store: &RaftStore, upto: u64) -> usize {
    let orders = |_: &u32| {
        store.shorten_at_rest(upto);
        store.trim(upto, 128 * MIB);
        let is_ordered = store.order_write();
        store.finish_order().unwrap();
        is_ordered
    };
    (0..10).filter(orders).count()
}

#[test]
fn an_idle_member_gives_up_its_long_segments_unless_another_member_needs_them() {
    let clock = Arc::<ManualClock>::default();
    let environment = Environment { fs: Arc::new(SimFs::new()), clock: clock.clone(), ..Environment::system() };
    let directory = MemberDirectory::lock(Path::new("/data"), Options::standard(), &environment).unwrap();
    let store = RaftStore::open(directory.open_records().unwrap()).unwrap();
    store.found(Position(0), MemberTable::default()).unwrap();

    for index in 1..=ENTRIES {
        let hard = HardRecord { commit: index, ..store.hard() };
        let entry = LogEntry { index, term: hard.term, is_table: false, content: vec![1; 100_000].into() };
        store.append(vec![entry], hard).unwrap();
    }
    store.set_flushed(ENTRIES);
    tick(&store, ENTRIES);
    assert_eq!((store.trimmed(), store.disk_bytes() / MIB), (Position(0), 4 + 16));

    clock.advance(Duration::from_secs(60));
    tick(&store, ENTRIES - 1);
    assert_eq!((store.trimmed(), tick(&store, ENTRIES - 1)), (Position(0), 0));

    tick(&store, ENTRIES);
    assert_eq!((store.trimmed(), tick(&store, ENTRIES)), (Position(ENTRIES), 0));
    // One short segment, and the first one as a spare file.
    assert!(store.disk_bytes() <= 8 * MIB);
}
