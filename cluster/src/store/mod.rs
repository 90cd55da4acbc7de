//! A member's copy of the Raft log: the records on the disk, and `LogIndex`, an in-memory directory of the entries.
//!
//! Only `LogIndex::learn` changes that list of entries. It runs for each record that has just been fsynced, and for
//! each that `RaftStore::open` replays. One thread writes at a time: the writer thread if `RaftNode` has scheduled a
//! write for it (`queue.rs`), or else the caller.

mod absence;
mod cut;
mod out_of_space;
mod outvoted;
mod queue;
mod read_ahead;
mod terms;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use raft::prelude::{Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, StorageError};
use storage::wal::{FramePlace, LocalWal, Wal};
use storage::{Error, MemberId, Position, WalId};
use tracing::info;

use self::queue::{Queue, Write};
pub(crate) use self::read_ahead::OldEntryReader;
use self::read_ahead::ReadAhead;
pub use self::terms::TermEnds;
use crate::encoding::encode;
use crate::records::{HardRecord, LOCATION, LogEntry, LogPoint, RaftRecord, RecordLog, Reserve, WrittenFrame};
use crate::table::MemberTable;

/// The size of the cache of the newest entries, each counted as its content plus `ENTRY_BYTES`. The limit is tiny in
/// tests, so that they exercise the reads from the disk.
const CACHED_BYTES: u64 = if cfg!(test) { 3 * ENTRY_BYTES } else { 16 << 20 };
/// An entry's *weight* is its content plus this many bytes, because it may occupy a physical sector by itself.
const ENTRY_BYTES: u64 = 4096;
/// The most weight of entries in one frame (one write to the WAL). A single heavier entry gets a frame of its own.
const FRAME_BYTES: u64 = if cfg!(test) { 3 * ENTRY_BYTES } else { 3 << 20 };
/// A cluster's first Raft term. A single node (a server without Raft) reports this term to its clients, and the term
/// that they see must not decrease when that node becomes a cluster.
const FIRST_TERM: u64 = 2;

/// The log of one member; clones share it. Every method that reads or writes may fail with `Io` or `Corrupt`.
#[derive(Clone, Debug)]
pub struct RaftStore {
    index: Arc<Mutex<LogIndex>>,
    records: Arc<Mutex<RecordLog>>,
    /// The writer thread's current write, or its result. Never take this lock while holding `index` or `records`.
    write: Arc<Mutex<Write>>,
}

// Callers may pass a store through `catch_unwind`, which the locks of parking_lot would forbid.
impl std::panic::UnwindSafe for RaftStore {}
impl std::panic::RefUnwindSafe for RaftStore {}

#[derive(Debug, Default)]
struct LogIndex {
    point: LogPoint,
    /// The WAL position of the frame that contains the record of `point`, the index up to which the log is trimmed.
    point_frame: Position,
    hard: HardRecord,
    /// The commit index on the disk. The one in `hard` may be higher.
    stored_commit: u64,
    /// The last index of each term in the trimmed part of the log. Terms whose files were gone at `open` are missing.
    trimmed_terms: TermEnds,
    slots: VecDeque<EntrySlot>,
    queue: Queue,
    /// Every WAL file that ends before this WAL position has been freed.
    freed_before: Position,
    /// The new table of members from each membership change in the log, by the index of its entry.
    tables: BTreeMap<u64, MemberTable>,
    cached: VecDeque<LogEntry>,
    cached_bytes: u64,
    read_ahead: ReadAhead,
    /// The index of the last entry that has been flushed to the database file.
    flushed: u64,
    disk_bytes: u64,
    /// The most bytes of entries, counted by `weight`, that a leader keeps for members that lack them.
    absence_bytes: u64,
    /// The highest log index that was passed to `erase`. No file may keep the bytes of an entry below it.
    erased_below: Position,
    /// The WAL position of the first file that has never contained an entry below `erased_below`. Earlier frames are
    /// trimmed even if they hold the newest entries, which `trim` would keep.
    first_clean_frame: Position,
    /// The error of a failed read of entries that raft asked for. It stops the member, because raft would retry for
    /// ever.
    failure: Option<Error>,
    is_out_of_space: bool,
    /// True while the database file must be replaced by a snapshot: `open` has found the record that `mark_outvoted`
    /// writes, and no snapshot has arrived since.
    awaits_state: bool,
}

#[derive(Clone, Copy, Debug)]
struct EntrySlot {
    index: u64,
    term: u64,
    /// The WAL position of the frame that contains the entry.
    frame_position: Position,
    /// Where the entry's content lies in the files; `None` for an entry that an earlier process wrote.
    content: Option<FramePlace>,
    /// The running total of `weight`, up to and including this entry.
    upto: u64,
}

fn weight(entry: &LogEntry) -> u64 {
    ENTRY_BYTES + entry.content.len() as u64
}

impl LogIndex {
    fn learn_frame(&mut self, frame: Vec<RaftRecord>, written: WrittenFrame) -> Result<(), Error> {
        let WrittenFrame { position, contents } = written;
        frame.into_iter().zip(contents).try_for_each(|(record, content)| self.learn(position, content, record))
    }

    fn learn(
        &mut self,
        frame_position: Position,
        content: Option<FramePlace>,
        record: RaftRecord,
    ) -> Result<(), Error> {
        match record {
            RaftRecord::Hard(hard) => {
                // Keep the higher commit index: the one in memory may have risen during the fsync of this record.
                self.hard = HardRecord { commit: hard.commit.max(self.hard.commit), ..hard };
                self.stored_commit = hard.commit;
            }
            // Only `open` evaluates this record, so the demand for a snapshot takes effect at the next start.
            RaftRecord::Outvoted(_) => {}
            RaftRecord::Entry(entry) => {
                if self.slots.back().is_some_and(|last| last.index >= entry.index) {
                    self.forget_from(entry.index);
                }
                self.tables.extend(entry.table()?.map(|table| (entry.index, table)));
                let upto = self.slots.back().map_or(0, |last| last.upto) + weight(&entry);
                self.slots.push_back(EntrySlot { index: entry.index, term: entry.term, frame_position, content, upto });
                while self.cached_bytes > CACHED_BYTES
                    && let Some(oldest) = self.cached.pop_front()
                {
                    self.cached_bytes -= weight(&oldest);
                }
                self.cached_bytes += weight(&entry);
                self.cached.push_back(entry);
            }
            RaftRecord::Point(point, keeps_rest) => {
                if !keeps_rest {
                    self.forget_from(0);
                    self.hard.commit = 0;
                }
                // `trimmed_terms` must have no gap, so reset it if the log is replaced, or if the entries after the
                // previous trim are missing. They are missing when `open` replays a trim whose files are already
                // deleted.
                if self.slots.front().map_or(point.index, |first| first.index - 1) != self.point.index || !keeps_rest {
                    self.trimmed_terms = TermEnds::default();
                }
                for slot in self.slots.drain(..self.slots.partition_point(|slot| slot.index <= point.index)) {
                    self.trimmed_terms.learn(slot.term, slot.index);
                }
                self.trimmed_terms.learn(point.term, point.index);
                self.tables.retain(|index, _| *index > point.index);
                self.point = point;
                self.point_frame = frame_position;
                self.queue.point = None;
            }
        }
        Ok(())
    }

    fn forget_from(&mut self, index: u64) {
        self.slots.truncate(self.slots.partition_point(|slot| slot.index < index));
        self.tables.split_off(&index);
        let kept = self.cached.partition_point(|entry| entry.index < index);
        self.cached_bytes -= self.cached.drain(kept..).map(|entry| weight(&entry)).sum::<u64>();
    }

    fn last(&self) -> u64 {
        self.point.index + self.slots.len() as u64
    }

    fn slot(&self, index: u64) -> Option<EntrySlot> {
        self.slots.get(usize::try_from(index.checked_sub(self.point.index + 1)?).ok()?).copied()
    }

    fn cached(&self, index: u64) -> Option<LogEntry> {
        self.cached.get(usize::try_from(index.checked_sub(self.cached.front()?.index)?).ok()?).cloned()
    }

    /// Returns the entry at `index` from the write queue or the cache; `None` if it is only on the disk, or not in the
    /// log.
    fn in_memory(&self, index: u64) -> Option<LogEntry> {
        self.queued(index).cloned().or_else(|| self.slot(index).and_then(|_| self.cached(index)))
    }

    fn term(&self, index: u64) -> Option<u64> {
        if index == self.point.index { Some(self.point.term) } else { self.slot(index).map(|slot| slot.term) }
    }

    fn point_at(&self, index: u64) -> Option<LogPoint> {
        Some(LogPoint { index, term: self.term(index)?, table: self.table_at(index).clone() })
    }

    /// Queues a trim of all frames before `frame_position`, provided that their entries are flushed and none lies above
    /// `upto`.
    fn forget_before(&mut self, frame_position: Position, upto: u64) {
        let entries = self.slots.partition_point(|slot| slot.frame_position < frame_position) as u64;
        let last = self.point.index + entries;
        let is_due = if entries == 0 { self.point_frame < frame_position } else { last <= upto.min(self.flushed) };
        if is_due {
            self.queue.point = self.queue.point.max(Some(last));
        }
    }

    /// Returns the WAL position of the first frame that `open` needs. The files before it may be freed.
    fn first_needed_frame(&self) -> Position {
        self.slots.front().map_or(self.point_frame, |first| first.frame_position.min(self.point_frame))
    }

    fn table_at(&self, index: u64) -> &MemberTable {
        self.tables.range(..=index).next_back().map_or(&self.point.table, |(_, table)| table)
    }
}

impl RaftStore {
    /// Opens the log, and builds the index from all its records.
    pub fn open(log: LocalWal) -> Result<RaftStore, Error> {
        let mut next = log.first();
        let mut records = RecordLog::new(log);
        let mut index = LogIndex::default();
        while let Some(read) = Some(records.read(next)?).filter(|read| !read.is_empty()) {
            for (frame_position, record) in read {
                if let RaftRecord::Outvoted(is_outvoted) = record {
                    index.awaits_state = is_outvoted;
                }
                index.learn(frame_position, None, record)?;
                next = frame_position.next();
            }
        }
        let in_order = index.slots.iter().map(|slot| slot.index).eq(index.point.index + 1..=index.last());
        if !in_order || index.hard.commit > index.last() {
            return Err(Error::corrupt(LOCATION, format!("entries after {} are missing", index.point.index)));
        }
        Ok(RaftStore {
            index: Arc::new(Mutex::new(index)),
            records: Arc::new(Mutex::new(records)),
            write: Arc::default(),
        })
    }

    /// Bootstraps a cluster with the members in `table`. The Raft log begins after `index`, the last WAL position that
    /// the members' data already contains.
    pub fn found(&self, Position(index): Position, table: MemberTable) -> Result<(), Error> {
        // Each frame carries its member's *generation*, a counter that rises with each start. The keyspace ignores a
        // frame if it has applied a higher generation of that member. A member derives its generation from `starts`, so
        // `starts` must not be below the generation that this directory reached as a single node. Each increment of
        // that generation wrote a frame, so `index` is high enough.
        let hard = HardRecord { term: FIRST_TERM, vote: 0, commit: index, starts: index };
        self.write_when_space(vec![RaftRecord::Point(LogPoint { index, term: index.min(1), table }, false)], hard)
    }

    /// Raises the stored term to at least `term`, on a member that has never run. It is for a cluster migrated from
    /// etcd, whose clients have seen etcd's terms and must not see the term decrease.
    pub fn raise_first_term(&self, term: u64) -> Result<(), Error> {
        let hard = self.hard();
        self.write_when_space(Vec::new(), HardRecord { term: hard.term.max(term), ..hard })
    }

    /// Returns the random id that this member's WAL got when it was created.
    pub(crate) fn log_id(&self) -> WalId {
        self.records().log.id()
    }

    /// Returns the last entry that is known to be committed: the one at the commit index, or at the database file's
    /// position `flushed` if that is higher. The result is limited to the range of the log.
    pub(crate) fn last_committed(&self, flushed: Position) -> LogPoint {
        let log = self.index();
        log.point_at(flushed.0.max(log.hard.commit).clamp(log.point.index, log.last())).expect("the log has no gap")
    }

    /// True if this member may install a snapshot that ends at `point`. A snapshot behind this log's commit index is
    /// refused, because this log may be the only one that knows of that commit. It is accepted, though, if the log
    /// contains `point` and the database file is missing or too old to catch up from the log. `flushed` is the position
    /// of the database file, if there is one.
    pub(crate) fn gains_from(&self, point: &LogPoint, flushed: Option<Position>) -> bool {
        let has_state = flushed.is_some_and(|flushed| flushed >= self.trimmed());
        let own = self.last_committed(Position(0));
        let is_newer = point.index >= own.index && point.term >= own.term;
        is_newer || (!has_state && self.index().term(point.index) == Some(point.term))
    }

    /// Makes the log continue after `point`, the last entry of a snapshot from another member. The vote is kept unless
    /// the term rises. Later entries are kept if the log contains `point`, because this member may have acknowledged
    /// them.
    pub fn go_on_from(&self, point: LogPoint) -> Result<(), Error> {
        let mut hard = self.hard();
        let keeps_rest = self.index().term(point.index) == Some(point.term);
        if !keeps_rest && point.index <= hard.commit {
            let reason = format!("the state does not fit the log, which is committed up to {}", hard.commit);
            return Err(Error::WalMismatch { position: Position(point.index), reason });
        }
        if point.term > hard.term {
            hard.term = point.term;
            hard.vote = 0;
        }
        hard.commit = hard.commit.max(point.index);

        let mut records = vec![RaftRecord::Point(point, keeps_rest)];
        if self.awaits_state() {
            records.push(RaftRecord::Outvoted(false));
        }
        self.write_when_space(records, hard)?;
        self.overlook_outvoting();
        Ok(())
    }

    /// Appends and commits a table of members that has only the member `id`. Returns the position of the entry before
    /// that table. All entries of the log become committed, because their writes may have been acknowledged.
    pub fn force_alone(&self, id: MemberId) -> Result<Position, Error> {
        self.force_alone_at(id, &[])
    }

    /// Like `force_alone`. If `id` had been removed from the cluster, it is added again with `peer_urls`.
    pub fn force_alone_at(&self, id: MemberId, peer_urls: &[String]) -> Result<Position, Error> {
        let hard = self.hard();
        let index = self.index().last() + 1;
        let mut content = Vec::new();
        encode(&self.index().table_at(index).cut_down_to(id, peer_urls), &mut content);
        let entry = LogEntry { index, term: hard.term + 1, is_table: true, content: content.into() };
        let hard = HardRecord { term: hard.term + 1, vote: id.0, commit: index, ..hard };
        self.write_when_space(vec![RaftRecord::Entry(entry)], hard)?;
        Ok(Position(index - 1))
    }

    /// Increments and persists the number of this member's starts. Also raises the commit index to `flushed`, the
    /// position of the database file, because only committed entries are flushed.
    pub fn start_at(&self, flushed: Position) -> Result<(), Error> {
        let hard = self.hard();
        if self.awaits_state() {
            let reason = "this member has begun a resync, and needs a snapshot transfer".to_owned();
            return Err(Error::WalMismatch { position: flushed, reason });
        }
        if hard.term == 0 || self.index().term(flushed.0).is_none() {
            return Err(Error::corrupt(
                LOCATION,
                format!("it lacks position {flushed}, at which the database file is"),
            ));
        }
        self.set_flushed(flushed.0);
        let commit = hard.commit.max(flushed.0);
        self.write_when_space(Vec::new(), HardRecord { commit, starts: hard.starts + 1, ..hard })
    }

    /// Returns the index up to which the log is trimmed. A database file that ends before this index cannot catch up
    /// from the log.
    pub fn trimmed(&self) -> Position {
        let index = self.index();
        Position(if index.awaits_state { u64::MAX } else { index.point.index })
    }

    /// Returns the index of the last entry that is both committed and fsynced on this member.
    pub fn committed(&self) -> Position {
        let index = self.index();
        Position(if index.awaits_state { 0 } else { index.hard.commit })
    }

    /// The table of members at the committed position.
    pub fn table(&self) -> MemberTable {
        let index = self.index();
        index.table_at(index.hard.commit).clone()
    }

    /// Returns the newest table of members in the log, even if its entry is not committed yet.
    pub fn newest_table(&self) -> MemberTable {
        self.index().table_at(u64::MAX).clone()
    }

    /// Returns the term and the members at the committed position `at`; `None` if the log is trimmed beyond `at`.
    pub fn point_at(&self, Position(at): Position) -> Option<LogPoint> {
        self.index().point_at(at)
    }

    pub(crate) fn hard(&self) -> HardRecord {
        self.index().hard
    }

    pub(crate) fn set_committed(&self, index: u64) {
        let hard = &mut self.index().hard;
        hard.commit = hard.commit.max(index);
    }

    pub(crate) fn set_flushed(&self, index: u64) {
        self.index().flushed = index;
    }

    /// True if all fsynced entries from index `first` on are cached, and none of them is a membership change.
    pub(crate) fn has_only_cached_frames(&self, first: u64) -> bool {
        let index = self.index();
        (first > index.last() || index.cached(first).is_some()) && index.tables.range(first..).next().is_none()
    }

    /// True if the entries after index `matched` lie within the newest `tail_bytes` of the log, which `trim` always
    /// keeps.
    pub(crate) fn is_in_tail(&self, matched: u64, tail_bytes: u64) -> bool {
        let index = self.index();
        let next_and_last = index.slot(matched + 1).zip(index.slots.back());
        next_and_last.map_or(matched >= index.last(), |(next, last)| next.upto + tail_bytes >= last.upto)
    }

    /// Returns where the content of the entry at `index` lies in the WAL files; `None` if the log has no such fsynced
    /// entry, or if it was written before this store was opened.
    pub(crate) fn content_location(&self, index: u64) -> Option<FramePlace> {
        self.index().slot(index)?.content
    }

    pub(crate) fn disk_bytes(&self) -> u64 {
        self.index().disk_bytes
    }

    /// Writes and fsyncs, on this thread, first the entries in the writer thread's queue, and then `entries` and
    /// `hard`.
    pub(crate) fn append(&self, entries: Vec<LogEntry>, hard: HardRecord) -> Result<(), Error> {
        self.sync_queued()?;
        self.append_frames(entries, hard)
    }

    /// Writes `entries` in WAL frames of at most `FRAME_BYTES`, each with the hard state. The commit index in each
    /// frame but the last is capped at that frame's last entry.
    fn append_frames(&self, entries: impl IntoIterator<Item = LogEntry>, hard: HardRecord) -> Result<(), Error> {
        let mut frame = Vec::new();
        let mut bytes = 0;
        for entry in entries {
            if bytes > 0 && bytes + weight(&entry) > FRAME_BYTES {
                self.write_or_shed(
                    std::mem::take(&mut frame),
                    HardRecord { commit: hard.commit.min(entry.index - 1), ..hard },
                )?;
                bytes = 0;
            }
            bytes += weight(&entry);
            frame.push(RaftRecord::Entry(entry));
        }
        self.write_or_shed(frame, hard)
    }

    /// Begins to remove every WAL file that has ever contained an entry below `below`, like `Wal::erase`. `drop_erased`
    /// and `trim` then delete the files. Returns true once no such file is left.
    pub(crate) fn erase(&self, below: Position) -> Result<bool, Error> {
        let mut records = self.records();
        if self.index().erased_below < below {
            let frame_position = records.log.end();
            records.erase(frame_position)?;
            let mut index = self.index();
            index.erased_below = below;
            index.first_clean_frame = frame_position;
        }
        let frame_position = self.index().first_clean_frame;
        records.erase(frame_position)
    }

    /// Queues a trim of the entries in the files that `erase` has marked for deletion, once all those entries are
    /// flushed and none lies above `upto`.
    pub(crate) fn drop_erased(&self, upto: u64) {
        let mut index = self.index();
        let first_clean_frame = index.first_clean_frame;
        index.forget_before(first_clean_frame, upto);
    }

    /// Queues a trim of the extra-large WAL segments that were created under a past write load, unless they contain
    /// entries above `upto`. So an idle member keeps no file that is mostly empty. Does nothing if the writer thread
    /// has locked the files; a later call then queues the trim.
    pub(crate) fn shorten_at_rest(&self, upto: u64) {
        let Some(records) = self.records.try_lock() else { return };
        let awaits_write = records.log.awaits_shortening();
        let long_before = records.log.end_of_long_segments();
        drop(records);

        let mut index = self.index();
        index.queue.stores_commit |= awaits_write;
        let Some(frame_position) = long_before else { return };

        let forgotten = index.queue.point.unwrap_or(index.point.index);
        index.forget_before(frame_position, upto);
        if let Some(last) = index.queue.point
            && last > forgotten
        {
            info!(upto = last, "deletes long WAL segments, whose entries all members have");
        }
    }

    /// Queues a trim of the flushed entries up to `upto`, except for the newest `tail_bytes` of the log. The next write
    /// also frees one segment that is no longer needed.
    pub(crate) fn trim(&self, upto: u64, tail_bytes: u64) {
        let awaits_repair = self.awaits_repair();
        let mut index = self.index();
        index.queue.stores_commit |= awaits_repair;
        index.queue.frees_file = index.first_needed_frame() > index.freed_before;
        let (Some(first), Some(last)) = (index.slots.front(), index.slots.back()) else { return };
        let goes = |slot: &EntrySlot| slot.index <= upto.min(index.flushed) && slot.upto + tail_bytes < last.upto;
        let gone = index.slot(index.point.index + index.slots.partition_point(goes) as u64);
        // A trim writes a `Point` record, which may cost an fsync. So trim only if that drops an eighth of `tail_bytes`
        // or more.
        let gone = gone.filter(|gone| gone.upto - first.upto >= tail_bytes / 8);
        index.queue.point = index.queue.point.max(gone.map(|gone| gone.index));
    }

    pub(crate) fn has_file_to_free(&self) -> bool {
        let index = self.index();
        index.first_needed_frame() > index.freed_before
    }

    /// Returns an error if an earlier read of entries for raft has failed. The member must then stop.
    pub(crate) fn check_reads(&self) -> Result<(), Error> {
        self.index().failure.clone().map_or(Ok(()), Err)
    }

    /// Reads about `max_bytes` of the entries in `low..high`, and at least one entry.
    pub(crate) fn read(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, Error> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut on_disk = Vec::new().into_iter();
        for wanted in low..high {
            let missing = || Error::corrupt(LOCATION, format!("entry {wanted} is missing"));
            let mut found = self.index().in_memory(wanted);
            if found.is_none() {
                let frame_position = self.index().slot(wanted).ok_or_else(missing)?.frame_position;
                let is_it = |(at, record)| match record {
                    RaftRecord::Entry(entry) if (at, entry.index) == (frame_position, wanted) => Some(entry),
                    _ => None,
                };
                found = on_disk.find_map(is_it);
                if found.is_none() {
                    on_disk = self.records().read(frame_position)?.into_iter();
                    found = on_disk.find_map(is_it);
                }
            }
            let entry = found.ok_or_else(missing)?;
            bytes += size_of::<Entry>() as u64 + entry.content.len() as u64;
            if bytes > max_bytes && wanted > low {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    fn write(&self, mut frame: Vec<RaftRecord>, hard: HardRecord, reserve: Reserve) -> Result<(), Error> {
        self.finish_order()?;
        frame.push(RaftRecord::Hard(hard));
        let mut records = self.records();
        let written = records.write(&frame, reserve)?;
        let mut index = self.index();
        index.disk_bytes = records.log.size_bytes();
        index.learn_frame(frame, written)
    }

    fn index(&self) -> MutexGuard<'_, LogIndex> {
        self.index.lock()
    }

    /// Locks the files. Never call this while the index is locked: an fsync must not delay readers of the cache.
    fn records(&self) -> MutexGuard<'_, RecordLog> {
        self.records.lock()
    }
}

impl raft::Storage for RaftStore {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let HardRecord { term, vote, commit, .. } = self.hard();
        Ok(RaftState::new(HardState { term, vote, commit, ..HardState::default() }, self.table().conf_state()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.trimmed().0 {
            return Err(StorageError::Compacted.into());
        }
        let max_bytes = max_size.into().unwrap_or(u64::MAX);
        if context.can_async() && self.is_only_on_disk(low) {
            let entries = self.index().take_read_entries(low, high, max_bytes);
            return if entries.is_empty() { Err(StorageError::LogTemporarilyUnavailable.into()) } else { Ok(entries) };
        }
        // Raft panics if this method returns an I/O error. So store the error and return no entries. The node finds the
        // error with `check_reads` before it acts on raft's output.
        let entries = self.read(low, high, max_bytes).unwrap_or_else(|error| {
            self.index().failure = Some(error);
            Vec::new()
        });
        Ok(entries.into_iter().map(Entry::from).collect())
    }

    fn term(&self, at: u64) -> raft::Result<u64> {
        let index = self.index();
        Ok(index.term(at).or(index.queued(at).map(|entry| entry.term)).ok_or(if at < index.point.index {
            StorageError::Compacted
        } else {
            StorageError::Unavailable
        })?)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.trimmed().0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last_queued())
    }

    /// Returns a snapshot with only an index and a term, which tells a follower that it is too far behind. The follower
    /// fetches the data itself.
    fn snapshot(&self, _: u64, _: u64) -> raft::Result<Snapshot> {
        let mut snapshot = Snapshot::default();
        let point = &self.index().point;
        let metadata = snapshot.mut_metadata();
        metadata.index = point.index;
        metadata.term = point.term;
        Ok(snapshot)
    }
}
