//! Reads the end of etcd's write-ahead log: the entries that its database file lacks.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use prost::Message;
use storage::fs::{FileSystem, RealFs};
use storage::migration::{RecordFault, push_wal_frame, visit_wal};
use storage::{Error, MemberId};

use super::records::{self, HardState, RaftEntry, WalIds, WalRecord, WalSnapshot};
use rpc_members::protocol::EntryId;

/// The limit of the entries that are kept. A stopped etcd lacks a fraction of a second.
const KEPT_BYTES_MAX: u64 = 256 << 20;

/// The end of one member's log.
#[derive(Debug, Default)]
pub(crate) struct WalEnding {
    pub(crate) cluster: u64,
    pub(crate) member: MemberId,
    /// The last entry of log and database file together.
    pub(crate) last: EntryId,
    /// The highest term that the member has known.
    pub(crate) term: u64,
    /// The entries after the applied one, committed or not. They may begin later, see `is_whole`.
    pub(crate) entries: Vec<RaftEntry>,
    applied: EntryId,
    committed_index: u64,
    /// The terms in which this member has voted for itself, as every leader has.
    own_terms: BTreeSet<u64>,
    is_closed: bool,
    has_snapshot: bool,
    has_entry: bool,
    kept_bytes: u64,
}

impl WalEnding {
    /// Reads the files that have entries after `applied`, whose term is 0 if it is unknown. A torn last record was never
    /// confirmed, and is left out. Errors: `Io`, also without a log; `Corrupt`.
    pub(crate) fn read(dir: &Path, applied: EntryId) -> Result<WalEnding, Error> {
        let mut ending = WalEnding { applied, ..WalEnding::default() };
        visit_records(dir, applied.index, |record| ending.learn(record))?;
        if ending.member == MemberId(0) {
            let reason = "it holds no write-ahead log of etcd";
            return Err(Error::other_io(format!("reading {}", dir.display()), reason));
        }
        // etcd applies committed entries while it writes them, so the database file may be ahead.
        ending.skip_to(applied);
        ending.term = ending.term.max(ending.last.term);
        // etcd keeps its next file ready as `0.tmp` or `1.tmp`, and removes it when it closes the log.
        ending.is_closed = RealFs.list(dir).is_ok_and(|names| !names.iter().any(|name| name.ends_with(".tmp")));
        Ok(ending)
    }

    /// True if `entries` lead from the database file to the end. A member that was killed while it received a snapshot
    /// lacks some.
    pub(crate) fn is_whole(&self) -> bool {
        self.entries.iter().map(|entry| entry.index).eq(self.applied.index.saturating_add(1)..=self.last.index)
    }

    /// True if a restore wrote this log, and no leader has added to it. The first leader has term 2.
    pub(crate) fn is_as_restored(&self) -> bool {
        self.has_snapshot && self.last.term == 1
    }

    /// The same for a hand-back, which writes no entry. `etcdutl snapshot restore` writes one for each member.
    pub(crate) fn is_as_handed_back(&self) -> bool {
        self.is_as_restored() && !self.has_entry
    }

    /// True if this member led the entry's term, and stopped in order without having committed the entry.
    /// A killed etcd has not written its last commit index.
    pub(crate) fn has_left_uncommitted(&self, entry: EntryId) -> bool {
        self.is_closed && self.own_terms.contains(&entry.term) && entry.index > self.committed_index
    }

    fn learn(&mut self, record: WalRecord) -> Result<(), String> {
        let undecodable = |error: prost::DecodeError| error.to_string();
        match record.kind {
            records::IDS => {
                let ids = WalIds::decode(record.data).map_err(undecodable)?;
                self.cluster = ids.cluster;
                self.member = MemberId(ids.member);
            }
            records::ENTRY => self.append(RaftEntry::decode(record.data).map_err(undecodable)?)?,
            records::SNAPSHOT => {
                let WalSnapshot { index, term, .. } = WalSnapshot::decode(record.data).map_err(undecodable)?;
                self.has_snapshot |= index > 0;
                self.skip_to(EntryId { term, index });
            }
            records::HARD_STATE => {
                let HardState { term, vote, commit } = HardState::decode(record.data).map_err(undecodable)?;
                self.term = term;
                self.committed_index = self.committed_index.max(commit);
                self.own_terms.extend((vote == self.member.0).then_some(term));
            }
            records::CHECKSUM => {}
            kind => return Err(format!("a record of the unknown kind {kind}")),
        }
        Ok(())
    }

    fn append(&mut self, entry: RaftEntry) -> Result<(), String> {
        self.last = entry.id();
        self.has_entry = true;
        // A new leader replaces the entries from this index on.
        self.entries.truncate(self.entries.partition_point(|kept| kept.index < entry.index));
        if entry.index > self.applied.index {
            self.kept_bytes += entry.data.len() as u64;
            self.entries.push(entry);
        }
        if self.kept_bytes > KEPT_BYTES_MAX {
            return Err(format!("the database file lacks more than {} MiB of the log", KEPT_BYTES_MAX >> 20));
        }
        Ok(())
    }

    /// A committed entry beyond the end of the log replaces the log.
    fn skip_to(&mut self, committed: EntryId) {
        if committed > self.last {
            self.last = committed;
            self.entries.clear();
        }
    }
}

/// Visits the records of the files that have entries after an index. An error of `visit` is reported as corruption.
pub(super) fn visit_records(
    dir: &Path,
    after: u64,
    mut visit: impl FnMut(WalRecord) -> Result<(), String>,
) -> Result<(), Error> {
    let mut checksum = 0;
    visit_wal(&RealFs, dir, after, |bytes| {
        let record = WalRecord::decode(bytes).map_err(|_| RecordFault::Garbled)?;
        checksum = match record.kind {
            records::CHECKSUM => record.checksum,
            _ => crc32c::crc32c_append(checksum, &record.data),
        };
        if checksum != record.checksum {
            return Err(RecordFault::Garbled);
        }

        visit(record).map_err(RecordFault::Refused)
    })
}

/// Frames records for a new log.
#[derive(Debug, Default)]
pub(super) struct WalWriter {
    pub(super) bytes: Vec<u8>,
    checksum: u32,
}

impl WalWriter {
    /// Begins a file.
    pub(super) fn begin(&mut self, ids: &WalIds) {
        self.push(records::CHECKSUM, &());
        self.push(records::IDS, ids);
    }

    pub(super) fn push(&mut self, kind: i64, message: &impl Message) {
        let data = Bytes::from(message.encode_to_vec());
        self.checksum = crc32c::crc32c_append(self.checksum, &data);
        let record = WalRecord { kind, checksum: self.checksum, data }.encode_to_vec();
        push_wal_frame(&mut self.bytes, &record);
    }
}
