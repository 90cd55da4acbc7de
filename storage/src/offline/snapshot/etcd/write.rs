//! Writes etcd's buckets, in the order of the methods here.

use super::rows::{self, BucketRow};
use crate::model::access::Access;
use crate::model::change_ref::ChangeRef;
use crate::model::reply::Alarm;
use crate::model::types::{MemberId, Revision, RevisionPair};
use crate::mvcc::read::StoredSizes;
use crate::offline::import::ImportedLease;
use crate::offline::snapshot::bolt::{BoltWriter, BucketSize};
use crate::offline::snapshot::stopped_etcd::EtcdMembers;

/// The state beside the keys, at the revision of a snapshot.
#[derive(Debug)]
pub(in crate::offline::snapshot) struct SavedState {
    pub(in crate::offline::snapshot) cluster: u64,
    pub(in crate::offline::snapshot) member: MemberId,
    pub(in crate::offline::snapshot) created_ms: u64,
    pub(in crate::offline::snapshot) revision: Revision,
    pub(in crate::offline::snapshot) compacted: Revision,
    pub(in crate::offline::snapshot) leases: Vec<ImportedLease>,
    pub(in crate::offline::snapshot) alarms: Vec<Alarm>,
    pub(in crate::offline::snapshot) access: std::sync::Arc<Access>,
}

/// A database file of etcd in the making.
#[derive(Debug)]
pub(in crate::offline::snapshot) struct EtcdWriter {
    pub(in crate::offline::snapshot) pages: BoltWriter,
    /// The file's `consistent_index`.
    applied_index: u64,
    /// A buffer for the key of a change.
    key: Vec<u8>,
}

impl EtcdWriter {
    /// Begins a file, with alarms, users, roles and members.
    pub(in crate::offline::snapshot) fn new(
        state: &SavedState,
        stored: StoredSizes,
        members: &EtcdMembers,
    ) -> EtcdWriter {
        let member = |(id, json): (&MemberId, &Vec<u8>)| (format!("{:x}", id.0).into_bytes(), json.clone());
        let small = [
            ("alarm", state.alarms.iter().map(rows::alarm).collect()),
            ("auth", rows::auth(&state.access)),
            ("authRoles", state.access.roles().map(rows::role).collect()),
            ("authUsers", state.access.users().map(rows::user).collect()),
            // A restore by etcd's tools expects these three, and fills them.
            ("cluster", Vec::new()),
            ("members", members.rows.iter().map(member).collect()),
            ("members_removed", Vec::new()),
        ];
        let records = stored.versions + 1;
        let leases = state.leases.len() as u64;
        let own = leases + stored.marks + 1;
        let overhead = rows::change_overhead_max(state.revision);
        let later = [
            BucketSize {
                entries: records,
                bytes: stored.data_bytes + records * overhead,
                key_len: rows::REVISION_KEY_LEN + 1,
            },
            size_of_rows(&rows::meta(state.revision, state.revision, members.applied_index)),
            // An id, and two fields of 11 bytes at most.
            BucketSize { entries: leases, bytes: leases * (8 + 22), key_len: 8 },
            // A letter and two numbers; the summary has three more.
            BucketSize { entries: own, bytes: own * 17 + 24, key_len: 9 },
        ];
        let pages = BoltWriter::new(small.iter().map(|(_, rows)| size_of_rows(rows)).chain(later));
        let mut writer = EtcdWriter { pages, applied_index: members.applied_index, key: Vec::new() };
        small.into_iter().for_each(|(name, rows)| writer.bucket(name, rows));
        writer
    }

    /// Records a revision that has no change. etcd's tools take the last record's revision for the store's. A deletion
    /// of the empty key reaches no watch, and at the compacted revision no hash.
    pub(in crate::offline::snapshot) fn reached(&mut self, main: Revision) {
        self.pages.add(&rows::revision_key(RevisionPair { main, sub: 0 }, true), |_| ());
    }

    /// Adds a change, the newest first.
    pub(in crate::offline::snapshot) fn change(&mut self, change: ChangeRef<'_>) {
        self.key.clear();
        rows::push_revision_key(&mut self.key, change.at, change.put.is_none());
        self.pages.add(&self.key, |out| rows::push_change(out, change));
    }

    /// Ends the changes. At its start etcd compacts from `finished` to `scheduled`.
    pub(in crate::offline::snapshot) fn end_changes(&mut self, finished: Revision, scheduled: Revision) {
        self.pages.end_bucket("key");
        self.bucket("meta", rows::meta(finished, scheduled, self.applied_index));
    }

    /// Adds a lease, in the order of the ids as unsigned numbers.
    pub(in crate::offline::snapshot) fn lease(&mut self, lease: &ImportedLease) {
        self.pages.add(&lease.id.0.to_be_bytes(), |out| rows::push_lease(out, lease));
    }

    pub(in crate::offline::snapshot) fn end_leases(&mut self) {
        self.pages.end_bucket("lease");
    }

    /// Adds the time that a lease has left, in the same order.
    pub(in crate::offline::snapshot) fn lease_left(&mut self, lease: &ImportedLease) {
        self.own_row(rows::LEASE_LEFT, lease.id.0.cast_unsigned(), lease.remaining);
    }

    /// Adds a mark, the oldest first.
    pub(in crate::offline::snapshot) fn mark(&mut self, time_ms: u64, revision: Revision) {
        self.own_row(rows::MARK, time_ms, revision.0);
    }

    /// Ends the last bucket.
    pub(in crate::offline::snapshot) fn summary(&mut self, state: &SavedState, keys: u64) {
        let numbers = [rows::FORMAT, state.cluster, state.member.0, state.created_ms, keys];
        self.bucket("sternpost", vec![(vec![rows::SUMMARY], numbers.map(u64::to_be_bytes).concat())]);
    }

    fn own_row(&mut self, kind: u8, key: u64, value: i64) {
        self.pages.add(&[&[kind][..], &key.to_be_bytes()].concat(), |out| out.extend(value.to_be_bytes()));
    }

    fn bucket(&mut self, name: &'static str, mut rows: Vec<BucketRow>) {
        rows.sort_unstable();
        rows.into_iter().for_each(|(key, value)| self.pages.add(&key, |out| out.extend(value)));
        self.pages.end_bucket(name);
    }
}

fn size_of_rows(rows: &[BucketRow]) -> BucketSize {
    BucketSize {
        entries: rows.len() as u64,
        bytes: rows.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum(),
        key_len: rows.iter().map(|(key, _)| key.len()).max().unwrap_or(0),
    }
}
