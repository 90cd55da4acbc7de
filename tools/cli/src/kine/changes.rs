//! Turns kine's rows into the changes that its clients saw.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use storage::{Change, ChangeKind, ImportedLease, LEASE_TTL_MAX_SECONDS, LeaseId, Revision, RevisionPair};

use super::rows::KineRow;

/// The apiserver's record of its compactions. kine uses a row of this name for itself, and stores the key under another.
const COMPACT_KEY: &[u8] = b"compact_rev_key";
const STORED_COMPACT_KEY: &[u8] = b"compact_rev_key_apiserver";

/// A key that kine creates when it starts.
const HEALTH_KEY: &[u8] = b"/registry/health";

/// Takes the rows in the order of their ids. Its memory grows with the living keys, but not with their sizes.
#[derive(Default)]
pub(super) struct Translation {
    /// By the revision that created the key.
    living: HashMap<i64, LivingKey>,
    lacks_health_key: bool,
}

struct LivingKey {
    version: i64,
    lease: i64,
}

impl Translation {
    /// The change of a row. `None` for kine's own rows.
    pub(super) fn change(&mut self, row: KineRow) -> Result<Option<Change>, String> {
        let fills_a_gap = row.deleted && row.name == format!("gap-{}", row.id);
        if fills_a_gap || row.name == COMPACT_KEY {
            return Ok(None);
        }
        if row.name == HEALTH_KEY {
            self.lacks_health_key = row.id == Revision::FIRST.0;
            if self.lacks_health_key {
                return Ok(None);
            }
        }
        if row.id <= Revision::FIRST.0 {
            return Err(format!("row {} holds a key, but etcd's first change has revision 2", row.id));
        }
        let kind = if row.deleted {
            self.living.remove(&row.create_revision);
            ChangeKind::Tombstone
        } else {
            self.put(&row)
        };
        let key = if row.name == STORED_COMPACT_KEY { Bytes::from_static(COMPACT_KEY) } else { row.name };
        Ok(Some(Change { key, at: RevisionPair { main: Revision(row.id), sub: 0 }, kind }))
    }

    fn put(&mut self, row: &KineRow) -> ChangeKind {
        let create = if row.created { row.id } else { row.create_revision };
        let lease = row.lease.max(0);
        // kine stores no versions. An update whose earlier rows are compacted counts as the second version.
        let key = self.living.entry(create).or_insert(LivingKey { version: i64::from(!row.created), lease });
        key.version += 1;
        key.lease = lease;
        let (version, value) =
            if row.name == STORED_COMPACT_KEY { split_version(&row.value) } else { (key.version, row.value.clone()) };
        ChangeKind::Put { create: Revision(create), version, lease, value }
    }

    /// kine's id of a lease is its TTL. As after a restart of kine, each key has its full TTL again.
    pub(super) fn leases(&self) -> Vec<ImportedLease> {
        let ids: BTreeSet<i64> = self.living.values().map(|key| key.lease).filter(|lease| *lease > 0).collect();
        let lease = |id: i64| {
            let ttl = id.min(LEASE_TTL_MAX_SECONDS);
            ImportedLease { id: LeaseId(id), ttl, remaining: ttl }
        };
        ids.into_iter().map(lease).collect()
    }

    /// The number of kine's living keys that got no change.
    pub(super) fn keys_left_out(&self) -> u64 {
        self.lacks_health_key.into()
    }

    pub(super) fn warning(&self) -> Option<String> {
        self.lacks_health_key.then(|| "kine's own key /registry/health is left behind: it has revision 1".into())
    }
}

/// Splits `VERSION|VALUE`. An older kine stored the version alone, and kine reads that as the value 0.
fn split_version(stored: &Bytes) -> (i64, Bytes) {
    let mut parts = stored.splitn(2, |byte| *byte == b'|');
    let version = parts.next().and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
    let value = parts.next().unwrap_or(b"0");
    (version.unwrap_or(1).max(1), Bytes::copy_from_slice(value))
}
