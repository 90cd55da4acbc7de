//! A checksum over all uncompacted versions, comparable with the one that etcd computes over the same versions.
//!
//! Compacted versions are excluded even if they are still stored. So the result depends only on the versions, the
//! requested revision and the compacted revision.

use storage::{Error, Keyspace, ReadPermit, Revision};

/// The most attempts at a hash. A concurrent compaction forces a new attempt.
const TRIES: usize = 3;

/// The name of the table that etcd keeps its records in; the checksum begins with it.
const SEED: &[u8] = b"key";

/// A checksum with the revisions that it depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hashed {
    /// CRC-32C.
    pub hash: u32,
    /// The revision it includes.
    pub revision: Revision,
    /// The compacted revision it was computed with.
    pub compacted: Revision,
}

/// The checksum at a revision; 0 means the current one. `None` if compaction overtook it again and again. Blocks on the
/// disk. Errors: `Compacted`, `Future`, those of `permit`.
pub fn hash(keyspace: &Keyspace, asked: i64, permit: &dyn ReadPermit) -> Result<Option<Hashed>, Error> {
    hash_as_etcd(keyspace, asked, None, permit)
}

/// Like `hash`, with the [`bump_row`](storage::SnapshotFile::bump_row) that an etcd has beside the same keys.
pub fn hash_as_etcd(
    keyspace: &Keyspace,
    asked: i64,
    bump_row: Option<Revision>,
    permit: &dyn ReadPermit,
) -> Result<Option<Hashed>, Error> {
    for _ in 0..TRIES {
        let status = keyspace.status();
        let revision = resolve(asked, status.revision, status.compacted)?;
        match hash_records(keyspace, revision, status.compacted, bump_row, permit) {
            Ok(hash) => return Ok(Some(Hashed { hash, revision, compacted: status.compacted })),
            Err(Error::Compacted { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

fn resolve(asked: i64, current: Revision, compacted: Revision) -> Result<Revision, Error> {
    match asked {
        0 => Ok(current),
        // Nothing was ever written there, so nothing is missing.
        _ if asked < 0 => Ok(Revision(asked)),
        _ if asked < compacted.0 => Err(Error::Compacted { asked, compacted: compacted.0 }),
        _ if asked > current.0 => Err(Error::Future { asked, current: current.0 }),
        _ => Ok(Revision(asked)),
    }
}

/// The batches arrive last first, so each one's checksum is combined with that of all bytes behind it.
fn hash_records(
    keyspace: &Keyspace,
    revision: Revision,
    compacted: Revision,
    bump_row: Option<Revision>,
    permit: &dyn ReadPermit,
) -> Result<u32, Error> {
    let mut crc = 0;
    let mut len = 0;
    let mut prepend = |records: &[&[u8]]| {
        if !records.is_empty() {
            let of_batch = records.iter().fold(0, |crc, record| crc32c::crc32c_append(crc, record));
            crc = crc32c::crc32c_combine(of_batch, crc, len);
            len += records.iter().map(|record| record.len()).sum::<usize>();
        }
    };
    keyspace.server().hashed_records(revision, compacted, bump_row, permit, &mut prepend)?;
    prepend(&[SEED]);
    Ok(crc)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use storage::fs::RealFs;
    use storage::{
        DeleteRange, Environment, Key, KeyRange, Op, Options, Put, PutLease, PutValue, SystemClock, SystemEntropy,
        ToTheEnd, Txn,
    };

    fn open(directory: &tempfile::TempDir) -> Keyspace {
        let environment =
            Environment { fs: Arc::new(RealFs), clock: Arc::new(SystemClock::new()), entropy: Arc::new(SystemEntropy) };
        Keyspace::open(directory.path(), Options::standard(), environment).expect("a new directory")
    }

    fn put(value: &'static str) -> Put {
        let key = Key::new("k").expect("a key");
        Put { key, value: PutValue::Set(value.into()), lease: PutLease::Detach, prev_kv: false }
    }

    #[test]
    fn records_are_hashed_in_the_bytes_and_the_order_that_etcd_stores() {
        let directory = tempfile::tempdir().expect("a directory");
        let keyspace = open(&directory);
        keyspace.put(put("v")).wait().expect("it is put");
        // The memtable and the file give a batch each.
        keyspace.flush().expect("it is flushed");
        keyspace.delete_range(DeleteRange { range: KeyRange::all(), prev_kv: false }).wait().expect("it is deleted");

        // The put has its key, create 2, mod 2, version 1 and its value.
        let stored: [&[u8]; 3] = [
            b"key",
            b"\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\0\x0a\x01k\x10\x02\x18\x02\x20\x01\x2a\x01v",
            b"\0\0\0\0\0\0\0\x03_\0\0\0\0\0\0\0\0t\x0a\x01k",
        ];
        let hashed = hash(&keyspace, 0, &ToTheEnd).expect("it can be read").expect("nothing is compacted meanwhile");
        assert_eq!(hashed.hash, crc32c::crc32c(&stored.concat()));

        for (revision, index) in [(1, 1), (3, 2), (4, 3)] {
            let row = [&[0, 0, 0, 0, 0, 0, 0, revision][..], b"_\0\0\0\0\0\0\0\0"].concat();
            let mut with_row = stored.to_vec();
            with_row.insert(index, &row);
            let hashed =
                hash_as_etcd(&keyspace, 0, Some(Revision(revision.into())), &ToTheEnd).expect("it can be read");
            assert_eq!(hashed.map(|hashed| hashed.hash), Some(crc32c::crc32c(&with_row.concat())), "{revision}");
        }
    }

    #[test]
    fn a_key_that_is_deleted_and_put_in_the_last_revision_counts_as_deleted() {
        let directory = tempfile::tempdir().expect("a directory");
        let keyspace = open(&directory);
        keyspace.put(put("1")).wait().expect("it is put");
        keyspace.compact(2).wait().expect("it is compacted");
        let delete = DeleteRange { range: KeyRange::all(), prev_kv: false };
        let txn = Txn { success: vec![Op::DeleteRange(delete), Op::Put(put("2"))], ..Txn::default() };
        keyspace.txn(txn).wait().expect("it is carried out");
        // The results of etcd 3.7.3.
        let hashed = hash(&keyspace, 0, &ToTheEnd).expect("it can be read").expect("nothing is compacted meanwhile");
        assert_eq!(hashed.hash, 4_294_744_474);
    }

    #[test]
    fn the_revision_is_between_the_compacted_and_the_current_one() {
        let current = Revision(9);
        let compacted = Revision(4);
        assert_eq!(resolve(0, current, compacted), Ok(Revision(9)));
        assert_eq!(resolve(4, current, compacted), Ok(Revision(4)));
        assert_eq!(resolve(9, current, compacted), Ok(Revision(9)));
        assert_eq!(resolve(-1, current, compacted), Ok(Revision(-1)));
        assert_eq!(resolve(3, current, compacted), Err(Error::Compacted { asked: 3, compacted: 4 }));
        assert_eq!(resolve(10, current, compacted), Err(Error::Future { asked: 10, current: 9 }));
    }
}
