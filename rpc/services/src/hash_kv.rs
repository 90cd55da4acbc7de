//! A checksum over all uncompacted versions, comparable with the one that etcd computes over the same versions.
//!
//! Compacted versions are excluded even if they are still stored. So the result depends only on the versions, the
//! requested revision and the compacted revision.

use std::collections::HashSet;

use prost::Message;
use rpc_wire::convert;
use storage::{Change, Error, Keyspace, ReadPermit, Revision};

/// How many versions are read at a time, in bytes.
const CHUNK_BYTES: usize = 1 << 20;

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
    for _ in 0..TRIES {
        let status = keyspace.status();
        let revision = resolve(asked, status.revision, status.compacted)?;
        let hash = hash_history(keyspace, revision, status.compacted, permit)?;
        // Records between the old and the new bound may have been removed while they were being read.
        if keyspace.status().compacted == status.compacted {
            return Ok(Some(Hashed { hash, revision, compacted: status.compacted }));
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

/// Hashes the versions as etcd does. Up to the compacted revision, only versions visible at `revision` count. If no key
/// exists at `revision`, the versions visible at the compacted revision count instead.
fn hash_history(
    keyspace: &Keyspace,
    revision: Revision,
    compacted: Revision,
    permit: &dyn ReadPermit,
) -> Result<u32, Error> {
    let mut crc = crc32c::crc32c(SEED);
    let mut crc_without_keys = crc;
    let mut some_key = false;
    // For etcd a key that is deleted in the revision itself is gone, even if the same transaction puts it again.
    let mut deleted = HashSet::new();
    let mut from = Revision::FIRST;
    while from <= revision {
        let changes = keyspace.server().stored_changes(from, revision, CHUNK_BYTES)?;
        let Some(last) = changes.last() else { break };
        from = last.at.main.next();
        for change in &changes {
            permit.go_on(0)?;
            let recent = change.at.main > compacted;
            if change.at.main == revision && change.is_tombstone() {
                deleted.insert(change.key.clone());
            }
            let seen =
                (!recent || !some_key) && !deleted.contains(&change.key) && survives(keyspace, change, revision)?;
            some_key |= seen;
            if recent || seen {
                crc = add(crc, change);
            }
            if !some_key && (recent || survives(keyspace, change, compacted)?) {
                crc_without_keys = add(crc_without_keys, change);
            }
        }
    }
    Ok(if some_key { crc } else { crc_without_keys })
}

/// True for the put that a reader at `revision` sees: compaction never removes it.
fn survives(keyspace: &Keyspace, change: &Change, revision: Revision) -> Result<bool, Error> {
    if change.is_tombstone() {
        return Ok(false);
    }
    Ok(keyspace.server().stored_version(&change.key, revision)? == Some(change.at))
}

/// Adds a record as etcd stores it: its revision, marked if it is a deletion, and the encoded key.
fn add(crc: u32, change: &Change) -> u32 {
    let mut key = Vec::with_capacity(18);
    key.extend(change.at.main.0.to_be_bytes());
    key.push(b'_');
    key.extend(change.at.sub.to_be_bytes());
    if change.is_tombstone() {
        key.push(b't');
    }
    let crc = crc32c::crc32c_append(crc, &key);
    crc32c::crc32c_append(crc, &convert::record(change).encode_to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use storage::fs::RealFs;
    use storage::{
        ChangeKind, DeleteRange, Environment, Key, KeyRange, Op, Options, Put, PutLease, PutValue, RevisionPair,
        SystemClock, SystemEntropy, ToTheEnd, Txn,
    };

    #[test]
    fn a_record_is_hashed_in_the_bytes_that_etcd_stores() {
        let at = RevisionPair { main: Revision(0x0102), sub: 3 };
        let kind = ChangeKind::Put { create: Revision(2), version: 300, lease: 5, value: "v".into() };
        let put = Change { key: "k".into(), at, kind };
        let key = b"\0\0\0\0\0\0\x01\x02_\0\0\0\0\0\0\0\x03";
        // key, create 2, mod 258, version 300, value, lease 5
        let value = b"\x0a\x01k\x10\x02\x18\x82\x02\x20\xac\x02\x2a\x01v\x30\x05";
        let seed = crc32c::crc32c(b"key");
        assert_eq!(add(seed, &put), crc32c::crc32c(&[b"key", key.as_slice(), value].concat()));
        let gone = Change { kind: ChangeKind::Tombstone, ..put };
        assert_eq!(add(seed, &gone), crc32c::crc32c(&[b"key", key.as_slice(), b"t", b"\x0a\x01k"].concat()));
    }

    #[test]
    fn a_key_that_is_deleted_and_put_in_the_last_revision_counts_as_deleted() {
        let directory = tempfile::tempdir().expect("a directory");
        let environment =
            Environment { fs: Arc::new(RealFs), clock: Arc::new(SystemClock::new()), entropy: Arc::new(SystemEntropy) };
        let keyspace = Keyspace::open(directory.path(), Options::standard(), environment).expect("a new directory");
        let put = |value: &'static str| Put {
            key: Key::new("k").expect("a key"),
            value: PutValue::Set(value.into()),
            lease: PutLease::Detach,
            prev_kv: false,
        };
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
