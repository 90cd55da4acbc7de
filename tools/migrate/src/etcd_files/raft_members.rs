//! The members as etcd's raft knows them: those of its newest snapshot, with the changes in the log behind it.
//!
//! The database file may have other rows. A restore by etcd 3.4 leaves those of the old cluster, and early releases of
//! 3.5 miss removals. Its `confState` cannot tell either: a restore may leave the old one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use prost::Message;
use storage::MemberId;

use super::DATABASE_FILE;
use super::records::{self, ConfChange, RaftEntry, RaftSnapshot, SnapFile, WalRecord, WalSnapshot};
use super::wal::visit_records;

#[derive(Debug, Default)]
pub(crate) struct RaftMembers {
    /// The members of the snapshot that were not removed since.
    pub(super) certain: BTreeSet<MemberId>,
    /// Those added since. etcd may have refused some.
    pub(super) proposed: BTreeSet<MemberId>,
    /// The JSON with which a member was first added, if the log still has it.
    pub(super) first_rows: BTreeMap<MemberId, Vec<u8>>,
}

/// The changes of members in a log.
struct ChangeLog {
    /// Each with its index.
    changes: Vec<(u64, ConfChange)>,
    snapshot_index: u64,
    /// Snapshot and entries leave no gap up to this index.
    covered: u64,
}

impl RaftMembers {
    /// `None` unless the files of the folder `member` and of its log tell the whole story up to the applied entry.
    pub(crate) fn read(folder: &Path, wal_dir: &Path, applied_index: u64) -> Option<RaftMembers> {
        let snapshot = newest_snapshot(folder)?.metadata.unwrap_or_default();
        let mut log = ChangeLog { changes: Vec::new(), snapshot_index: snapshot.index, covered: snapshot.index };
        visit_records(wal_dir, snapshot.index, |record| log.learn(record).ok_or_else(String::new)).ok()?;
        if log.covered < applied_index {
            return None;
        }
        let ids = snapshot.members.into_iter().flat_map(|state| [state.voters, state.learners].concat());
        let mut members = RaftMembers { certain: ids.map(MemberId).collect(), ..RaftMembers::default() };
        for (index, change) in log.changes {
            let id = MemberId(change.member);
            let is_behind_snapshot = index > log.snapshot_index;
            if matches!(change.kind, records::ADD_VOTER | records::ADD_LEARNER) {
                members.first_rows.entry(id).or_insert(change.row);
                members.proposed.extend(is_behind_snapshot.then_some(id));
            } else if change.kind == records::REMOVE && is_behind_snapshot && index <= applied_index {
                members.certain.remove(&id);
                members.proposed.remove(&id);
            }
        }
        Some(members)
    }

    pub(super) fn may_have(&self, id: MemberId) -> bool {
        self.certain.contains(&id) || self.proposed.contains(&id)
    }
}

impl ChangeLog {
    /// `None` at a gap, and at a record that is not understood.
    fn learn(&mut self, record: WalRecord) -> Option<()> {
        if record.kind == records::SNAPSHOT && WalSnapshot::decode(record.data.clone()).ok()?.index > self.covered {
            return None;
        }
        if record.kind != records::ENTRY {
            return Some(());
        }
        let entry = RaftEntry::decode(record.data).ok()?;
        if entry.index > self.covered.saturating_add(1) {
            return None;
        }
        // A new leader replaces the entries from this index on.
        self.covered = entry.index.max(self.snapshot_index);
        self.changes.retain(|(index, _)| *index < entry.index);
        match entry.kind {
            0 => {}
            1 => self.changes.push((entry.index, ConfChange::decode(entry.data).ok()?)),
            _ => return None,
        }
        Some(())
    }
}

/// The newest `.snap` file in etcd's folder `member`. Without one, the empty state before the first entry.
pub(super) fn newest_snapshot(folder: &Path) -> Option<RaftSnapshot> {
    let paths = fs::read_dir(folder.join(DATABASE_FILE).parent()?).ok()?.flatten().map(|entry| entry.path());
    let Some(newest) = paths.filter(|path| path.extension().is_some_and(|kind| kind == "snap")).max() else {
        return Some(RaftSnapshot::default());
    };
    let file = SnapFile::decode(fs::read(newest).ok()?.as_slice()).ok()?;
    let snapshot = RaftSnapshot::decode(file.snapshot.as_slice()).ok()?;
    (snapshot.metadata.is_some() && crc32c::crc32c(&file.snapshot) == file.checksum).then_some(snapshot)
}
