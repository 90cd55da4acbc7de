//! The course of a year: twelve equal months, each with two busy stretches and skipped time.
//!
//! A busy server takes ten or more writes a second. The test makes one to three of them, and slows the store's
//! periodic checks down too. So the store dates every second, and never counts as quiet within a stretch.
//!
//! The store decides when to flush, to sweep and to drop kept history. The test compacts every five minutes, as an
//! apiserver does, and defragments once a quarter: the store's own thread for that polls in real time.

use storage::Revision;

use crate::report::Report;
use crate::store::{RETENTION_SECONDS, Role, Store};
use crate::workloads::Workload;
use crate::{calls, census};

const MONTH_SECONDS: u64 = 365 * 24 * 3600 / 12;
/// Each second adds a row that dates it. A stretch is long enough to show a cleanup that is limited per flush.
const STRETCH_SECONDS: u64 = 3000;
/// The pause between a month's stretches. Half of the first stretch outlives its retention during the second.
const PAUSE_SECONDS: u64 = RETENTION_SECONDS - STRETCH_SECONDS * 3 / 2;
const COMPACTION_SECONDS: u64 = 300;
/// The busy seconds per `Store::tick`.
const TICK_SECONDS: u64 = 10;
/// A server ticks twice a second, so these are two minutes. They contain one whole minute that the store counts.
const QUIET_TICKS: u64 = 240;

pub(crate) fn live_a_year<W: Workload>(role: Role, mut workload: W) -> Report {
    let store = Store::create(role);
    let mut report = Report::default();

    for month in 0..12 {
        if month % 3 == 0 {
            store.defragment();
        }
        workload.begin_month(&store.keyspace);
        busy_stretch(&store, &mut workload);
        store.advance_clock(PAUSE_SECONDS);
        busy_stretch(&store, &mut workload);
        come_to_rest(&store);

        let quarter = month / 3 + 1;
        if quarter % 2 == 0 {
            let mut counts = census::take(&store);
            counts.extend(calls::measure(&store, W::PREFIXES));
            report.record(quarter, counts);
        }

        store.advance_clock(MONTH_SECONDS - 2 * STRETCH_SECONDS - PAUSE_SECONDS - COMPACTION_SECONDS);
        store.await_expiries();
    }
    report
}

fn busy_stretch(store: &Store, workload: &mut impl Workload) {
    let mut compactable: Option<Revision> = None;
    for second in 0..STRETCH_SECONDS {
        store.advance_clock(1);
        workload.second(&store.keyspace);

        if second % COMPACTION_SECONDS == 0
            && let Some(revision) = compactable.replace(store.keyspace.revision())
        {
            store.keyspace.compact(revision.0).wait().unwrap();
        }
        if second % TICK_SECONDS == 0 {
            store.tick();
        }
    }
}

/// Short leases expire, all revisions are compacted, and the quiet store flushes by itself.
fn come_to_rest(store: &Store) {
    store.advance_clock(COMPACTION_SECONDS);
    store.await_expiries();
    store.compact_all();

    for _ in 0..QUIET_TICKS {
        store.tick();
    }
    let metrics = store.keyspace.server().metrics();
    assert_eq!(metrics.active_memtable.changes + metrics.frozen_memtable.changes, 0, "a quiet store flushes");

    // The thread that defragments asks an idle store for this flush. It releases the WAL's spare segments, whose number
    // depends on the timing of threads.
    store.keyspace.flush().unwrap();
    store.maintain();
}
