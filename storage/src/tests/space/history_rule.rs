//! Kept history is dropped early only if that gains something, deleted keys last, and each loss is recorded.

use std::path::Path;

use super::full_disk::*;
use super::*;
use crate::fs::FileSystem;
use crate::tests::replication::members::SharedLog;

const QUOTA: u64 = 4 << 20;

fn keeping(keyspace: Keyspace, bytes_max: u64) -> Keyspace {
    let policy = HistoryPolicy { bytes_max: Some(bytes_max), ..HistoryPolicy::new(Duration::from_secs(3600)) };
    keyspace.keep_history(Some(policy)).unwrap();
    keyspace
}

fn with_quota(seed: u64, bytes_max: u64) -> Keyspace {
    keeping(open(&Machine::new(seed), &Options { quota_bytes: Some(QUOTA), ..small() }), bytes_max)
}

/// Puts and deletes a key. Returns the revision of its value.
fn put_and_delete(keyspace: &Keyspace, name: &str, value_bytes: usize) -> Revision {
    let revision = keyspace.put(put(name, vec![3; value_bytes])).wait().unwrap().revision;
    keyspace.delete_range(delete(name)).wait().unwrap();
    revision
}

fn rewrite(keyspace: &Keyspace, name: &str, versions: usize, value_bytes: usize) {
    (0..versions).for_each(|_| drop(keyspace.put(put(name, vec![7; value_bytes])).wait().unwrap()));
}

fn compact_and_settle(keyspace: &Keyspace) {
    keyspace.put(put("later", "")).wait().unwrap();
    compact_to_the_end(keyspace);
    keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
}

/// The length of the value that the kept history has for a key at a revision.
fn kept_len(keyspace: &Keyspace, name: &str, revision: Revision) -> Option<usize> {
    let view = keyspace.server().uneven_history();
    let version = view.get(name.as_bytes(), RevisionPair::last_of(revision)).unwrap()?;
    Some(view.fetch(&version).unwrap().value.len())
}

#[test]
fn a_put_that_history_cannot_help_costs_none() {
    let keyspace = with_quota(1, u64::MAX);
    let deleted = put_and_delete(&keyspace, "/secret", 1000);
    rewrite(&keyspace, "/conf", 20, 10_000);
    compact_and_settle(&keyspace);
    rewrite(&keyspace, "/hot", 30, 100_000);

    assert_eq!(keyspace.put(put("/large", vec![1; 1_400_000])).wait(), Err(Error::NoSpace));

    assert_eq!(keyspace.history().oldest_retained(), Revision(1));
    assert_eq!(kept_len(&keyspace, "/secret", deleted), Some(1000));
    assert_eq!(keyspace.maintenance().take_history_losses(), []);
}

#[test]
fn a_store_that_is_filled_to_the_end_keeps_its_reserves() {
    let keyspace = with_quota(2, u64::MAX);
    rewrite(&keyspace, "/conf", 2, 100);
    let deleted = put_and_delete(&keyspace, "/secret", 1000);
    rewrite(&keyspace, "/busy", 200, 10_000);
    compact_and_settle(&keyspace);

    assert!(fill(&keyspace, 10_000) > 330);

    assert_eq!(kept_len(&keyspace, "/conf", Revision(2)), Some(100));
    assert_eq!(kept_len(&keyspace, "/secret", deleted), Some(1000));
    let [loss] = &keyspace.maintenance().take_history_losses()[..] else { panic!("one range has lost history") };
    let busy = KeyRange::single(key("/busy"));
    assert_eq!((&loss.range, loss.cause, loss.has_deletions), (&busy, LossCause::WaitingWrite, false));
    assert!((1_700_000..2_000_000).contains(&loss.bytes), "{loss:?}");
}

#[test]
fn a_volume_that_others_fill_costs_no_history_while_no_write_waits() {
    let (machine, options) = volume(3);
    let keyspace = open(&machine, &options);
    keyspace.keep_history(Some(HistoryPolicy::new(Duration::from_secs(3600)))).unwrap();
    (0..20).for_each(|nth| rewrite(&keyspace, &format!("/live/{nth}"), 1, 100_000));
    rewrite(&keyspace, "/conf", 50, 10_000);
    compact_and_settle(&keyspace);
    let limit = keyspace.maintenance().data_limit().bytes;

    fill_the_rest(&machine, &keyspace);
    await_that("the store sees the full volume", &keyspace, || {
        keyspace.maintenance().data_limit().bytes < limit / 3 * 2
    });
    keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
    machine.disk.remove(Path::new("/others")).unwrap();

    assert_eq!(keyspace.history().oldest_retained(), Revision(1));
    assert_eq!(keyspace.maintenance().take_history_losses(), []);
}

#[test]
fn a_burst_on_one_key_is_found_among_many_small_changes() {
    let keyspace = with_quota(4, 1_000_000);
    let deleted = put_and_delete(&keyspace, "/maps/gone", 100);
    for _ in 0..30 {
        let success = (0..100).map(|nth| Op::Put(put(&format!("/maps/{nth}"), "v"))).collect();
        keyspace.txn(Txn { success, ..Txn::default() }).wait().unwrap();
    }
    rewrite(&keyspace, "/secrets/big", 15, 90_000);
    compact_and_settle(&keyspace);

    assert_eq!(keyspace.server().uneven_history().oldest_retained_of(b"/maps/1"), Revision(1));
    assert_eq!(kept_len(&keyspace, "/maps/gone", deleted), Some(100));
    let losses: Vec<_> =
        keyspace.maintenance().take_history_losses().into_iter().map(|loss| (loss.range, loss.cause)).collect();
    assert_eq!(losses, [(KeyRange::single(key("/secrets/big")), LossCause::Limit)]);
}

#[test]
fn deleted_keys_outlast_replaced_versions_even_if_they_weigh_more_and_lie_among_them() {
    let machine = Machine::new(5);
    let keyspace = keeping(machine.open().unwrap(), 1_000_000);
    let names: Vec<String> = (0..40).map(|nth| format!("/shop/{nth}")).collect();
    names.iter().for_each(|name| rewrite(&keyspace, name, 3, 20_000));
    let whole = keyspace.revision();
    keyspace.delete_range(DeleteRange { range: KeyRange::prefix(key("/shop/")), prev_kv: false }).wait().unwrap();
    for _ in 0..3 {
        names.iter().for_each(|name| rewrite(&keyspace, name, 2, 10_000));
        compact_and_settle(&keyspace);
    }
    assert!(
        keyspace.history().oldest_retained() > whole && keyspace.maintenance().space_use().history_bytes <= 1_000_000
    );

    keyspace.defragment().wait().unwrap();
    keyspace.close().unwrap();
    let keyspace = machine.open().unwrap();
    assert!(names.iter().all(|name| kept_len(&keyspace, name, whole) == Some(20_000)));
    assert!(keyspace.server().uneven_history().gaps(&KeyRange::all()).all(|gap| gap.keeps_deletions()));
    keyspace.verify().unwrap();
}

#[test]
fn deletions_that_fill_the_limit_go_oldest_first_in_the_busiest_range() {
    let keyspace = with_quota(6, 500_000);
    let secret = put_and_delete(&keyspace, "/secrets/db", 1000);
    let pods: Vec<_> = (0..100).map(|nth| put_and_delete(&keyspace, &format!("/pods/{nth}"), 10_000)).collect();
    compact_and_settle(&keyspace);

    assert_eq!(kept_len(&keyspace, "/secrets/db", secret), Some(1000));
    assert_eq!([0, 99].map(|nth| kept_len(&keyspace, &format!("/pods/{nth}"), pods[nth])), [None, Some(10_000)]);
    let [loss] = &keyspace.maintenance().take_history_losses()[..] else { panic!("one range has lost history") };
    assert_eq!((&loss.range, loss.has_deletions), (&KeyRange::prefix(key("/pods/")), true));
}

#[test]
fn history_goes_before_an_expected_compaction_and_only_if_that_is_enough() {
    let keyspace = with_quota(7, u64::MAX);
    rewrite(&keyspace, "/old", 11, 100_000);
    compact_and_settle(&keyspace);
    keyspace.maintenance().expect_compaction(true);
    rewrite(&keyspace, "/hot", 31, 100_000);
    assert_eq!(keyspace.maintenance().take_history_losses().len(), 1);

    let waiting = keyspace.put(put("/hot", vec![7; 1_400_000]));
    let remedy = || keyspace.inner.shared.published().remedy();
    await_that("the put waits", &keyspace, || remedy() == Some(compaction::space::Remedy::Compact));
    assert_eq!(keyspace.maintenance().take_history_losses(), []);
    compact_to_the_end(&keyspace);

    waiting.wait().unwrap();
}

#[test]
fn a_member_gives_up_history_for_the_writes_of_others() {
    let wal = SharedLog::default();
    let start = |id, quota_bytes| wal.start_with(&Machine::new(id), id, Options { quota_bytes, ..small() });
    let [writer, member] = [start(1, None), keeping(start(2, Some(QUOTA)), u64::MAX)];
    wal.elect(1);
    rewrite(&writer, "/busy", 30, 100_000);
    compact_and_settle(&writer);

    (0..25).for_each(|nth| rewrite(&writer, &format!("/live/{nth}"), 1, 100_000));
    member.server().barrier().unwrap();

    await_that("the member is within its quota", &member, || member.maintenance().space_use().used_bytes < QUOTA);
    assert_eq!(
        member.maintenance().take_history_losses().first().map(|loss| loss.cause),
        Some(LossCause::WaitingWrite)
    );
}
