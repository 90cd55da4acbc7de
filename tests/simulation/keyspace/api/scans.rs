//! Scans and pages, compared with whole ranges.

use std::collections::VecDeque;
use std::ops::{Bound, RangeBounds};

use kit::{Rng, seed};
use storage::{DeleteRange, Error, HistoryPolicy, KeyRange, KeyValue, RangeRequest, SortOrder};

use super::*;

fn random_key(rng: &mut Rng) -> Vec<u8> {
    (0..=rng.below(5)).map(|_| *rng.pick(&[0, 1, b'a', 0xff])).collect()
}

fn random_bound(rng: &mut Rng) -> Bound<Vec<u8>> {
    let key = if rng.chance(5) { Vec::new() } else { random_key(rng) };
    rng.pick(&[Bound::Included(key.clone()), Bound::Excluded(key), Bound::Unbounded]).clone()
}

fn churn(keyspace: &Keyspace, rng: &mut Rng) {
    for _ in 0..300 {
        let key = random_key(rng);
        if rng.chance(25) {
            drop(keyspace.delete(key));
        } else {
            drop(keyspace.put(Put::new(&key, [key.repeat(150), rng.bytes(4)].concat()).unwrap()));
        }
    }
    put(keyspace, "a", "last");
}

fn all_at(keyspace: &Keyspace, revision: Revision) -> Vec<KeyValue> {
    keyspace.range(&RangeRequest::new(KeyRange::all()).at_revision(revision)).unwrap().kvs
}

fn values(scan: impl Iterator<Item = Result<KeyValue, Error>>) -> Vec<KeyValue> {
    scan.map(Result::unwrap).collect()
}

#[test]
fn any_range_is_read_from_both_ends_as_a_whole_read_shows_it() {
    let seed = seed();
    let rng = &mut Rng::new(seed);
    let keyspace = Machine::new().open();

    for round in 0..120 {
        match round % 30 {
            0 => churn(&keyspace, rng),
            20 => keyspace.flush().unwrap(),
            _ => {}
        }
        let revision = Revision(if rng.chance(50) { 0 } else { rng.between(1, keyspace.revision().0) });
        let all = all_at(&keyspace, revision);

        let bounds = (random_bound(rng), random_bound(rng));
        let mut expected: VecDeque<_> = all.iter().filter(|kv| bounds.contains(&kv.key.to_vec())).cloned().collect();
        let mut scan = keyspace.scan(bounds).at_revision(revision);
        let forwards = *rng.pick(&[0, 50, 100]);
        for _ in 0..expected.len() + 2 {
            if rng.chance(forwards) {
                assert_eq!(scan.next(), expected.pop_front().map(Ok), "seed {seed}");
            } else {
                assert_eq!(scan.next_back(), expected.pop_back().map(Ok), "seed {seed}");
            }
        }

        let [prefix, last] = [(); 2].map(|()| random_key(rng));
        let expected: Vec<_> = all.into_iter().filter(|kv| kv.key.starts_with(&prefix) && kv.key > last).collect();
        let stream = || keyspace.scan_prefix(&prefix).at_revision(revision).after(&last).into_stream();
        assert_eq!(values(items(stream())), expected, "seed {seed}");
        assert!(values(items(stream().rev())).iter().eq(expected.iter().rev()), "seed {seed}");
    }
}

#[test]
fn a_scan_outlives_writes_a_compaction_and_a_defragmentation() {
    for history in [None, Some(HistoryPolicy::new(Duration::from_secs(3600)))] {
        let rng = &mut Rng::new(1);
        let keyspace = Machine::new().open();
        keyspace.compress_values(history.is_some()).unwrap();
        keyspace.keep_history(history).unwrap();
        churn(&keyspace, rng);
        keyspace.flush().unwrap();
        churn(&keyspace, rng);
        let scan = keyspace.scan_prefix("");
        let expected = all_at(&keyspace, scan.revision());

        churn(&keyspace, rng);
        let emptied = keyspace.delete_range(DeleteRange::new(KeyRange::all())).wait().unwrap().revision;
        keyspace.compact(emptied.0).wait().unwrap();
        keyspace.defragment().wait().unwrap();
        assert_eq!(values(scan), expected);
    }
}

#[test]
fn a_revision_that_is_not_stored_gives_one_error() {
    let machine = Machine::new();
    let keyspace = machine.open();
    put(&keyspace, "a", "1");
    let idle = keyspace.scan_prefix("");
    let newest = put(&keyspace, "a", "2");
    machine.pass(&keyspace, 31);
    keyspace.compact(newest.0).wait().unwrap();
    keyspace.maintenance().wait_swept(newest).unwrap();

    let at = |revision: i64| keyspace.scan_prefix("").at_revision(revision).collect::<Vec<_>>();
    assert_eq!(at(2), [Err(Error::Compacted { asked: 2, compacted: 3 })]);
    assert_eq!(at(4), [Err(Error::Future { asked: 4, current: 3 })]);
    assert_eq!(idle.collect::<Vec<_>>(), at(2));
}

#[test]
fn a_scan_holds_about_one_mebibyte_of_values() {
    let keyspace = Machine::new().open();
    (0..7).for_each(|key| _ = put(&keyspace, [key], vec![key; 400_000]));
    keyspace.flush().unwrap();
    let scan = || keyspace.scan_prefix("");
    assert!(scan().map(|kv| kv.unwrap().value[0]).eq(0..7));
    assert!(scan().rev().map(|kv| kv.unwrap().value[0]).eq((0..7).rev()));
    assert!(scan().keys_only().map(|kv| kv.unwrap().value.len()).eq([0; 7]));

    // After the close, a scan has only what it has read ahead.
    let mut forwards = scan();
    let mut backwards = scan().rev();
    assert!(forwards.next().is_some() && backwards.next().is_some());
    keyspace.close().unwrap();
    assert_eq!([forwards.flatten().count(), backwards.flatten().count()], [2, 2]);
}

#[test]
fn after_gives_exactly_the_lower_keys_of_a_descending_range() {
    let stored: [&[u8]; 6] = [b"\xff\xff", b"b", b"a\xff", b"a\0", b"a", b"\0"];
    let keyspace = Machine::new().open();
    stored.iter().for_each(|key| _ = put(&keyspace, key, ""));

    for request in stored.iter().flat_map(|key| [RangeRequest::key(key), RangeRequest::prefix(key)]) {
        let request = RangeRequest { order: SortOrder::Descend, ..request.unwrap() };
        for last in stored.into_iter().chain([b"".as_slice(), b"ab"]) {
            let lower = stored.into_iter().filter(|key| request.range.contains(key) && *key < last);
            let page = keyspace.range(&request.clone().after(last)).unwrap();
            assert!(page.kvs.iter().map(|kv| kv.key.as_ref()).eq(lower), "{request:?} after {last:?}");
        }
    }
}

#[test]
fn a_slow_reader_keeps_its_revision_within_a_page() {
    let machine = Machine::new();
    let keyspace = machine.open();
    (0..9).for_each(|key| _ = put(&keyspace, [key], vec![key; 300_000]));
    let scan = keyspace.scan_prefix("");
    let emptied = keyspace.delete_range(DeleteRange::new(KeyRange::all())).wait().unwrap().revision;
    keyspace.compact(emptied.0).wait().unwrap();

    let slowly = scan.inspect(|_| {
        machine.pass(&keyspace, 20);
        // The thread that flushes also ends stalled pins.
        put(&keyspace, "other", "");
        keyspace.flush().unwrap();
    });
    assert!(slowly.map(|kv| kv.unwrap().value[0]).eq(0..9));
}
