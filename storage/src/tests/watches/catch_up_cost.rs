//! A catch-up visits about as many rows as it delivers events, from a memtable and from the database file.

use super::*;
use crate::testing::visits;

/// The changes of other keys that a watch must get past.
const OTHERS: usize = 20_000;

/// Calls `check` twice: with the changes of `write` in the memtable, and then in the database file.
fn in_memory_and_flushed(write: impl FnOnce(&Keyspace), check: impl Fn(&Keyspace)) {
    let options = Options { memtable_bytes: 64 << 20, memtable_changes: 400_000, segment_bytes: 4 << 20, ..small() };
    let keyspace = Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap();
    write(&keyspace);
    block_on(keyspace.inner.hub.wait_for(keyspace.revision()));

    check(&keyspace);
    keyspace.flush().unwrap();
    check(&keyspace);
}

fn put_all(keyspace: &Keyspace, names: impl Iterator<Item = String>) {
    for names in names.collect::<Vec<_>>().chunks(100) {
        let success = names.iter().map(|name| Op::Put(put(name, "value"))).collect();
        keyspace.txn(Txn { success, ..Txn::default() }).wait().unwrap();
    }
}

fn numbered(prefix: &str, count: usize) -> impl Iterator<Item = String> {
    (0..count).map(move |number| format!("{prefix}{number:05}"))
}

#[derive(Debug)]
struct Cost {
    events: usize,
    rows: usize,
    /// The rows of the most expensive step.
    step_rows_max: usize,
}

/// Catches up on one stream, with a watch of each range from the first revision.
fn catch_up(keyspace: &Keyspace, ranges: impl IntoIterator<Item = KeyRange>) -> Cost {
    let stream = keyspace.server().watch_stream();
    for range in ranges {
        stream.create(WatchSpec { start: StartAt::Revision(1), ..WatchSpec::new(range) });
    }

    let mut cost = Cost { events: 0, rows: 0, step_rows_max: 0 };
    while stream.is_behind() {
        let (large, rows) = visits::count(|| stream.catch_up_in_pieces().unwrap());
        assert!(large.is_empty(), "the changes of other keys make no revision large");
        cost.rows += rows;
        cost.step_rows_max = cost.step_rows_max.max(rows);
        cost.events += stream.take().iter().map(WatchMessage::events).sum::<u64>() as usize;
    }
    cost
}

#[track_caller]
fn assert_cost(cost: Cost, events: usize, rows_max: usize) {
    assert!(cost.events == events && (events..=rows_max).contains(&cost.rows), "{cost:?}");
}

#[test]
fn a_quiet_key_or_a_narrow_range_costs_nothing_for_other_keys() {
    let write = |keyspace: &Keyspace| {
        put_all(keyspace, numbered("other/", OTHERS));
        put_all(keyspace, numbered("quiet/", 100));
    };
    in_memory_and_flushed(write, |keyspace| {
        assert_cost(catch_up(keyspace, [KeyRange::single(key("absent"))]), 0, 100);
        assert_cost(catch_up(keyspace, [KeyRange::single(key("quiet/00050"))]), 1, 150);
        assert_cost(catch_up(keyspace, [KeyRange::prefix(key("quiet/"))]), 100, 3000);
    });
}

#[test]
fn a_key_in_a_mass_deletion_costs_nothing_for_the_other_keys() {
    let write = |keyspace: &Keyspace| {
        put_all(keyspace, numbered("other/", OTHERS));
        keyspace.delete_range(DeleteRange { range: KeyRange::all(), prev_kv: false }).wait().unwrap();
    };
    in_memory_and_flushed(write, |keyspace| {
        assert_cost(catch_up(keyspace, [KeyRange::single(key("other/12345"))]), 2, 200);
    });
}

#[test]
fn a_busy_key_costs_only_its_own_versions() {
    const VERSIONS: usize = 1500;
    let write = |keyspace: &Keyspace| {
        let commit = |_| {
            let others = numbered("other/", 60).map(|name| Op::Put(put(&name, "")));
            let success = others.chain([Op::Put(put("busy", vec![0; 1000]))]).collect();
            keyspace.txn(Txn { success, ..Txn::default() }).wait().unwrap();
        };
        (0..VERSIONS).for_each(commit);
    };
    in_memory_and_flushed(write, |keyspace| {
        // A scan would visit 61 rows for each version. A descent counts as 12.
        assert_cost(catch_up(keyspace, [KeyRange::single(key("busy"))]), VERSIONS, 30 * VERSIONS);
    });
}

#[test]
fn many_watches_cost_their_sum_and_not_their_product_with_the_changes() {
    const WATCHES: usize = 2000;
    let write = |keyspace: &Keyspace| {
        put_all(keyspace, numbered("other/", OTHERS));
        put_all(keyspace, numbered("watched/", WATCHES));
    };
    in_memory_and_flushed(write, |keyspace| {
        for range in [KeyRange::single, KeyRange::prefix] {
            let ranges = numbered("watched/", WATCHES).map(|name| range(key(&name)));
            assert_cost(catch_up(keyspace, ranges), WATCHES, 2 * (OTHERS + WATCHES));
        }
    });
}

#[test]
fn a_range_of_many_keys_costs_little_more_than_a_scan_in_bounded_steps() {
    let write = |keyspace: &Keyspace| {
        put_all(keyspace, numbered("wide/", OTHERS));
        put_all(keyspace, numbered("other/", 4 * OTHERS));
    };
    in_memory_and_flushed(write, |keyspace| {
        let cost = catch_up(keyspace, [KeyRange::prefix(key("wide/"))]);
        assert!(cost.step_rows_max < 80_000, "{cost:?}");
        assert_cost(cost, OTHERS, 15 * OTHERS);
    });
}

/// Streams of one quiet, wide range catch up in turn. Each has seen so many changes of other keys.
fn check_shared_search(seen_by_stream: &[usize], rows_max: usize) {
    let write = |keyspace: &Keyspace| {
        put_all(keyspace, numbered("wide/", OTHERS));
        put_all(keyspace, numbered("other/", 2 * OTHERS));
        put_all(keyspace, numbered("wide/", 1));
    };

    in_memory_and_flushed(write, |keyspace| {
        let resume = |seen: &usize| {
            let stream = keyspace.server().watch_stream();
            // `put_all` writes 100 keys in each revision, and the first of them is 2.
            let start = StartAt::Revision(i64::try_from((OTHERS + seen) / 100).unwrap() + 2);
            stream.create(WatchSpec { start, ..WatchSpec::new(KeyRange::prefix(key("wide/"))) });
            stream
        };
        let streams: Vec<_> = seen_by_stream.iter().map(resume).collect();

        let (events, rows) = visits::count(|| {
            let mut events = 0;
            for stream in &streams {
                while stream.is_behind() {
                    stream.catch_up().unwrap();
                    events += stream.take().iter().map(WatchMessage::events).sum::<u64>() as usize;
                }
            }
            events
        });
        assert_eq!(events, streams.len());
        assert!(rows < rows_max, "{rows} rows");
    });
}

#[test]
fn streams_of_a_quiet_wide_range_share_their_search() {
    check_shared_search(&[0; 50], 6 * OTHERS);
}

#[test]
fn a_search_that_runs_into_that_of_a_later_stream_is_shared_too() {
    let mut seen = [0; 50];
    seen[0] = OTHERS;
    check_shared_search(&seen, 8 * OTHERS);
}
