//! The fuzz targets of snapshots, and of the frames in etcd's WAL.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use std::path::Path;
use std::sync::Arc;

use super::bolt::samples::{self, BoltItem, Tree};
use super::etcd::wal::{AppliedEntries, first_missing};
use super::etcd::{push_record, revision_key};
use super::{SnapshotFile, StoppedEtcd, estimate_import, push_wal_frame};
use crate::fs::SimFs;
use crate::fuzz_tests::{FuzzTarget, disk_with};
use crate::model::change_ref::{ChangeRef, PutRef};
use crate::{Environment, Error, Options, Revision, RevisionPair, SystemClock, SystemEntropy};

pub(crate) const ETCD_SNAPSHOT: FuzzTarget = ("etcd-snapshot", etcd_snapshot, || vec![file_of(&rows_seed())]);
pub(crate) const ETCD_IMPORT: FuzzTarget = ("etcd-import", etcd_import, || vec![rows_seed()]);
pub(crate) const ETCD_WAL_FRAMES: FuzzTarget = ("etcd-wal-frames", etcd_wal_frames, wal_seeds);
pub(crate) const OLD_SNAPSHOT: FuzzTarget = ("old-snapshot", old_snapshot, old_snapshot_seeds);

const FILE: &str = "/in/file";
/// The smallest page of bbolt keeps the inputs short.
const PAGE: usize = 512;
const BUCKETS: [&str; 10] =
    ["key", "meta", "lease", "alarm", "auth", "authUsers", "authRoles", "members", "members_removed", "sternpost"];

/// The input is a file of bbolt. The checksums of its meta pages are corrected.
fn etcd_snapshot(input: &[u8]) -> bool {
    let mut bytes = input.to_vec();
    bytes.resize(input.len().next_multiple_of(PAGE), 0);
    bytes.chunks_mut(PAGE).take(2).for_each(samples::correct_meta);

    let fs = disk_with(FILE, &bytes);
    let _ = (estimate_import(&fs, Path::new(FILE)), StoppedEtcd::peek(&fs, Path::new(FILE)));
    read_whole(&fs).is_ok()
}

fn read_whole(fs: &SimFs) -> Result<SnapshotFile, Error> {
    let file = SnapshotFile::open_database(fs, Path::new(FILE), true)?;
    file.state_digest().expect("a checked file can be read");
    file.each_mark(|_| Ok(()))?;
    Ok(file)
}

/// The input is a list of rows, as `file_of` reads it. They are put into a sound file, which is then restored.
fn etcd_import(input: &[u8]) -> bool {
    let fs = disk_with(FILE, &file_of(input));
    let _ = StoppedEtcd::peek(&fs, Path::new(FILE));
    read_whole(&fs).and_then(|file| restore(&file)).is_ok()
}

fn restore(file: &SnapshotFile) -> Result<(), Error> {
    let fs = SimFs::new();
    let environment =
        Environment { fs: Arc::new(fs), clock: Arc::new(SystemClock::new()), entropy: Arc::new(SystemEntropy) };
    file.restore(Path::new("/data"), 0, &Options::standard(), &environment).map(drop)
}

/// A row is its bucket's number, the lengths of key and value, each as a u8, and then the key and the value.
fn file_of(mut rows: &[u8]) -> Vec<u8> {
    let mut buckets = BUCKETS.map(|name| (name, Tree::new()));
    while let [bucket, key_len, value_len, rest @ ..] = rows
        && let Some((key, rest)) = rest.split_at_checked(usize::from(*key_len))
        && let Some((value, rest)) = rest.split_at_checked(usize::from(*value_len))
    {
        buckets[usize::from(*bucket) % BUCKETS.len()].1.insert(key.to_vec(), BoltItem::Value(value.to_vec()));
        rows = rest;
    }
    samples::file(PAGE, &buckets.map(|(name, tree)| (name.into(), BoltItem::Bucket(tree))).into())
}

fn rows_seed() -> Vec<u8> {
    let mut rows = Vec::new();
    let mut push = |bucket: &str, key: &[u8], value: &[u8]| {
        let number = BUCKETS.iter().position(|name| *name == bucket).unwrap();
        rows.extend([&[number as u8, key.len() as u8, value.len() as u8], key, value].concat());
    };
    let at = |main| RevisionPair { main: Revision(main), sub: 0 };

    for main in 2..12 {
        let put = PutRef { create: Revision(2), version: main - 1, lease: 5, value: &[b'v'; 20] };
        let is_deletion = main == 11;
        let mut record = Vec::new();
        push_record(
            &mut record,
            ChangeRef { key: b"a", at: at(main), put: if is_deletion { None } else { Some(put) } },
        );
        let (key, value) = record.split_at(revision_key(at(main), is_deletion).len());
        push("key", key, value);
    }
    push("key", &revision_key(at(20), false), b"");
    push("meta", b"consistent_index", &9_u64.to_be_bytes());
    push("meta", b"finishedCompactRev", &revision_key(at(3), false));
    push("meta", b"storageVersion", b"3.6.0");
    push("lease", &5_u64.to_be_bytes(), b"\x08\x05\x10\x3c\x18\x1e");
    push("alarm", b"\x08\x01\x10\x01", b"");
    push("auth", b"authEnabled", &[1]);
    push("auth", b"authRevision", &9_u64.to_be_bytes());
    push("authUsers", b"me", b"\n\x02me\x12\x04hash\x1a\x01r");
    push("authRoles", b"r", b"\n\x01r\x12\x08\x08\x02\x12\x01a\x1a\x01c");
    push("members", b"1f", b"{}");
    push("members_removed", b"2f", b"removed");
    push("sternpost", &[&b"m"[..], &1000_u64.to_be_bytes()].concat(), &4_u64.to_be_bytes());
    rows
}

/// The input is a file of etcd's WAL. This reader compares no checksums.
fn etcd_wal_frames(input: &[u8]) -> bool {
    let fs = disk_with("/in/0-0.wal", input);
    first_missing(&fs, Path::new("/in"), AppliedEntries::default()).is_ok()
}

fn wal_seeds() -> Vec<Vec<u8>> {
    let mut file = Vec::new();
    push_wal_frame(&mut file, b"\x08\x04\x10\x00");
    for index in [1, 2, 2, 3] {
        push_wal_frame(&mut file, &[b"\x08\x02\x1a\x08\x10\x01\x18", &[index][..], b"\x22\x02\x22\x00"].concat());
    }
    vec![file]
}

/// The input is a snapshot of 0.1.0. The checksums of its blocks, and the counts and sums at its end, are corrected.
fn old_snapshot(input: &[u8]) -> bool {
    read_old_snapshot(input).is_ok()
}

fn read_old_snapshot(input: &[u8]) -> Result<SnapshotFile, Error> {
    let mut bytes = input.to_vec();
    let mut totals = [0; 11];
    let mut blocks = bytes.get_mut(12..).unwrap_or_default();
    while let Some((head, rest)) = blocks.split_first_chunk_mut::<16>()
        && head[..4] != [0; 4]
        && let Some((content, rest)) =
            rest.split_at_mut_checked(u32::from_le_bytes(head[8..12].try_into().unwrap()) as usize)
    {
        correct_totals(head[0], content, &mut totals);
        let checksum = crc32fast::hash(&[&head[..12], content].concat());
        head[12..].copy_from_slice(&checksum.to_le_bytes());
        blocks = rest;
    }
    read_whole(&disk_with(FILE, &bytes))
}

/// Adds a block's items to the numbers of the end block, or writes those numbers if it is that block.
/// `upgrade/snapshot/format.rs` has the kinds of blocks, the lengths of their items, and the order of the numbers.
fn correct_totals(kind: u8, content: &mut [u8], totals: &mut [u64; 11]) {
    const CHANGES: u8 = 3;
    let (fixed_len, count_at, sum_at) = match kind {
        2 => (24, 1, 5),
        CHANGES => (49, 2, 6),
        5 => (9, 7, 9),
        6 => (16, 8, 10),
        4 => {
            // The compacted revision and the number of keys do not follow from the items.
            let fields = content.as_chunks_mut().0.iter_mut().zip(totals).enumerate();
            fields.filter(|(at, _)| ![0, 3].contains(at)).for_each(|(_, (field, total))| *field = total.to_le_bytes());
            return;
        }
        _ => return,
    };

    let mut rest = &*content;
    while let Some(fixed) = rest.get(..fixed_len) {
        let len_at = |at: usize| u32::from_le_bytes(*fixed[at..].first_chunk().unwrap()) as usize;
        let data_len = if kind == CHANGES { len_at(17) + len_at(21) } else { 0 };
        let Some(item) = rest.split_off(..fixed_len + data_len) else { return };
        totals[count_at] += 1;
        totals[4] += data_len as u64;
        totals[sum_at] += u64::from(crc32fast::hash(item));
    }
}

fn old_snapshot_seeds() -> Vec<Vec<u8>> {
    vec![include_bytes!("../../../../tests/simulation/keyspace/formats/log3_file3_snapshot2/snapshot.db").to_vec()]
}

#[test]
fn an_old_snapshot_at_the_highest_revision_is_corrupt() {
    let mut bytes = old_snapshot_seeds().remove(0);
    bytes[36..44].copy_from_slice(&i64::MAX.to_le_bytes());
    let refused = read_old_snapshot(&bytes).unwrap_err();
    assert!(matches!(&refused, Error::Corrupt { reason, .. } if reason.contains("no store reaches")), "{refused}");
}

#[test]
fn an_old_snapshot_with_a_negative_ttl_is_corrupt() {
    let mut bytes = old_snapshot_seeds().remove(0);
    bytes[76..84].copy_from_slice(&(-5_i64).to_le_bytes());
    let refused = restore(&read_old_snapshot(&bytes).unwrap()).unwrap_err();
    assert!(matches!(&refused, Error::Corrupt { reason, .. } if reason.contains("a TTL of -5 s")), "{refused}");
}
