//! Kept history stays within its bytes, yields to puts, and is in no snapshot.

use super::full_disk::*;
use super::*;

fn keeping(machine: &Machine, options: &Options, bytes_max: u64) -> Keyspace {
    let keyspace = open(machine, options);
    let policy = HistoryPolicy { bytes_max: Some(bytes_max), ..HistoryPolicy::new(Duration::from_secs(3600)) };
    keyspace.keep_history(Some(policy)).unwrap();
    keyspace
}

/// Replaces one key many times, compacts, and waits for the sweep.
fn churn(keyspace: &Keyspace, versions: usize, value_bytes: usize) {
    (0..versions).for_each(|_| drop(keyspace.put(put("busy", vec![7; value_bytes])).wait().unwrap()));
    compact_to_the_end(keyspace);
    keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
}

#[test]
fn the_oldest_versions_go_at_the_limit_and_all_without_a_policy() {
    let machine = Machine::new(1);
    let keyspace = keeping(&machine, &small(), 200_000);
    churn(&keyspace, 10, 15_000);
    assert_eq!(keyspace.history().oldest_retained(), Revision(1));
    churn(&keyspace, 100, 1000);
    let (oldest_retained, (bytes, _)) = (keyspace.history().oldest_retained(), keyspace.history().bytes());
    assert!(oldest_retained <= Revision(8) && bytes <= 200_000, "{bytes} bytes since {oldest_retained}");
    keyspace.keep_history(None).unwrap();
    keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
    assert_eq!((keyspace.history().oldest_retained(), keyspace.history().bytes()), (Revision(111), (0, 0)));
    keyspace.close().unwrap();
    assert_eq!(db::stored_features(&machine.environment().fs, &dir().join("base.redb")), Ok(db::Features::NONE));
}

#[test]
fn no_put_is_refused_while_history_can_free_space_for_it() {
    for (quota_bytes, value_bytes, crowded) in [
        (None, 10_000, false),
        (None, 10_000, true),
        (None, 500_000, false),
        (Some(4 << 20), 3000, false),
        (Some(4 << 20), 900_000, false),
    ] {
        let (machine, options) = volume(2);
        let keyspace = keeping(&machine, &Options { quota_bytes, ..options }, u64::MAX);
        for round in 0..2 {
            churn(&keyspace, 100, 10_000);
            assert!(keyspace.history().bytes().0 > 100_000);
            if crowded && round == 0 {
                fill_the_rest(&machine, &keyspace);
            }
            let refusal = (0..).find_map(|nth| keyspace.put(put(&format!("{nth}"), vec![1; value_bytes])).wait().err());
            assert_eq!(refusal, Some(Error::NoSpace));
            // The two reserves, and less than the put lacks.
            let kept = keyspace.maintenance().space_use().history_bytes;
            assert!(kept < 300_000 + 11 * value_bytes as u64 / 10, "{kept} with {quota_bytes:?} and {value_bytes}");
            keyspace.delete_range(everything()).wait().unwrap();
            compact_to_the_end(&keyspace);
            await_no_alarm(&keyspace);
        }
    }
}

#[test]
fn a_snapshot_has_neither_history_nor_space_for_it() {
    let keyspace = keeping(&Machine::new(3), &small(), u64::MAX);
    churn(&keyspace, 100, 20_000);
    let mut stream = keyspace.snapshot();
    let file = std::iter::from_fn(|| stream.next_piece().unwrap()).collect::<Vec<_>>().concat();
    assert_eq!(file.iter().filter(|byte| **byte == 7).count() / 20_000, 1);
    assert!(file.len() < keyspace.history().bytes().0 as usize / 4, "{}", file.len());
}

#[test]
fn a_put_that_can_never_fit_costs_no_history() {
    let keyspace = keeping(&Machine::new(4), &Options { quota_bytes: Some(2 << 20), ..small() }, u64::MAX);
    churn(&keyspace, 10, 10_000);
    assert_eq!(keyspace.put(put("huge", vec![1; 3 << 20])).wait(), Err(Error::NoSpace));
    assert_eq!(keyspace.history().oldest_retained(), Revision(1));
}
