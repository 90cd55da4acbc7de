//! The state machine of the MVCC store: turns the commands of a logged frame into new versions of keys.
//!
//! Apply is a deterministic function of the state and the frame, so the same WAL always gives the same state. That is
//! why a replay after a crash, and every member of a cluster, reach the same revisions. Apply reads no clock, no random
//! numbers and no free space. Its time comes from the frame's header.
//!
//! For each command, apply checks the alarms and the caller's permissions, assigns the next revision if a key changes,
//! and stores the changes in the active memtable. It reads the database file, but never writes to it. A
//! compaction only raises the compacted revision here: `engine/maintain` deletes the old versions later.
//!
//! A refused command is an ordinary *outcome*, and changes nothing. Apply itself fails only if the disk fails, if data
//! is corrupt, or if the WAL does not continue the state. Such an error ends the keyspace.
//!
//! | file | contains |
//! |---|---|
//! | `command.rs` | the commands, and their bytes in the WAL |
//! | `write.rs` | puts and deletions; the version triple |
//! | `txn.rs` | transactions and their conditions |
//! | `deferred_reads.rs` | the reads that a caller performs after its write |
//! | `lease.rs`, `permissions.rs` | leases; RBAC |
//! | `replica.rs` | the revisions, leases and users that a replica takes from an etcd |
//! | `time.rs` | the times of revisions, and their correction after the clock was set back |
//!
//! The WAL of a cluster is Raft's log, the *shared log*. There, apply skips a frame that arrives twice or out of order.
//! It also evaluates a frame's conditions again if another frame came in between. All members must apply a record
//! alike, whatever their release. So to change how apply treats an existing kind of record, raise
//! `cluster::LOG_VERSION`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::db::SmallTables;
use crate::memtable::rows::{AlarmRow, Applied, LeaseRow, WriterRow};
use crate::model::access::{Access, AccessChange, AccessError};
use crate::model::error::Error;
use crate::model::history::{HistoryGap, SparedSpan};
use crate::model::permit::ToTheEnd;
use crate::model::reply::{Alarm, DeleteRangeReply, LeaseGrantReply, PutReply, TxnReply};
use crate::model::request::{AlarmKind, KeyRange};
use crate::model::types::{Digest, LeaseId, MemberId, Position, Revision, RevisionPair};
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::deferred_reads::{DeferredRead, DeferredReads};
use crate::mvcc::apply::replica::SourceRecord;
use crate::mvcc::apply::time::ClockCorrection;
use crate::mvcc::read::Sources;
use crate::mvcc::read::range::RangeReader;
use crate::wal::TERM_WRITER;
use crate::wal::frame::FrameHeader;

pub(crate) mod branches;
pub(crate) mod command;
pub(crate) mod deferred_reads;
pub(crate) mod deletion_cost;
mod key_arena;
pub(crate) mod lease;
pub(crate) mod overlap;
pub(crate) mod permissions;
pub(crate) mod raise;
pub(crate) mod recovery;
pub(crate) mod replica;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]
mod tests;
pub(crate) mod time;
pub(crate) mod txn;
pub(crate) mod value_span;
mod write;

/// The reply of a command that was not refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Put(PutReply),
    DeleteRange(DeleteRangeReply),
    Txn(TxnReply),
    LeaseGrant(LeaseGrantReply),
    /// The store's revision, and a flag. For an alarm, the flag says that it was or is raised. For a lease, it says
    /// that the lease was found. `Forget` replies with the compacted revision, and whether it has raised that.
    Done(Revision, bool),
    /// RBAC has refused the command.
    Refused(AccessError),
}

/// A command's reply or refusal. Both are deterministic, so every replica agrees on them.
pub(crate) type Outcome = Result<Reply, Error>;

/// A change to a lease, reported to the lease clock. A lease's `renewed_at` is the WAL position of its last grant,
/// logged renewal or restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseEvent {
    /// Granted, with its TTL in seconds and its `renewed_at`.
    Granted(LeaseId, i64, Position),
    /// A renewal was logged, with its `renewed_at`.
    Renewed(LeaseId, Position),
    /// A new term has given it a new `renewed_at`.
    Restarted(LeaseId, Position),
    /// A new term has restarted all leases.
    TermBegun,
    /// The leader of this term has logged a checkpoint.
    Checkpoint,
    /// The lease's expiry has begun, so it can no longer be renewed.
    Expiring(LeaseId),
    /// Revoked or expired.
    Gone(LeaseId),
    /// An expiry came too late: the lease had been renewed.
    ExpiryIgnored(LeaseId),
}

/// The in-memory state of apply. Keys are stored in `Sources` instead.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) applied: Applied,
    pub(crate) leases: BTreeMap<LeaseId, LeaseRow>,
    /// A checksum over the ids and TTLs of `leases`.
    pub(crate) leases_sum: u64,
    pub(crate) alarms: BTreeSet<(MemberId, AlarmRow)>,
    pub(crate) writers: BTreeMap<MemberId, WriterRow>,
    pub(crate) access: Arc<Access>,
    /// The revision of the last `Forget` of all keys that this process has applied; 0 if there was none.
    pub(crate) erased: Revision,
    /// What its last `Forget`s of other ranges have compacted.
    pub(crate) spared: SparedSpan,
    last_mark_ms: u64,
}

/// The results of applying a frame.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// One outcome per command; empty if the frame was skipped.
    pub(crate) outcomes: Vec<Outcome>,
    /// The changes to leases, in order.
    pub(crate) leases: Vec<LeaseEvent>,
    /// The deferred reads of the outcomes, each with the index of its command, in order.
    pub(crate) deferred: Vec<(usize, Box<DeferredReads>)>,
    pub(crate) clock: Option<ClockCorrection>,
}

/// A decoded frame, ready to apply.
pub(crate) struct Incoming<'a> {
    pub(crate) header: &'a FrameHeader,
    pub(crate) position: Position,
    /// The chained digest up to and including this frame.
    pub(crate) digest: Digest,
    pub(crate) commands: &'a [Command],
    /// The bytes that the frame takes in the WAL.
    pub(crate) len: usize,
}

impl State {
    /// Applies the next frame of the WAL. Its changes go into the active memtable, above the published revision, so no
    /// reader sees them yet.
    pub(crate) fn apply(&mut self, sources: &Sources, frame: &Incoming<'_>) -> Result<Effects, Error> {
        let mut effects = Effects::default();
        if self.begin_frame(sources, frame, &mut effects)? {
            let branches_are_valid = self.is_state_of_writer(frame.header);
            for command in frame.commands {
                self.apply_command(sources, command, branches_are_valid, &mut effects)?;
            }
        }

        self.end_frame(frame);
        Ok(effects)
    }

    /// The first step of `apply`: checks the frame, and takes its time. Returns false if its commands must be skipped.
    pub(crate) fn begin_frame(
        &mut self,
        sources: &Sources,
        frame: &Incoming<'_>,
        effects: &mut Effects,
    ) -> Result<bool, Error> {
        self.check_continuity(frame)?;
        self.announce_frame(sources, frame);
        if !self.admit(sources, frame)? {
            return Ok(false);
        }

        if frame.header.member == TERM_WRITER {
            self.renew_all_leases(sources, &mut effects.leases);
        }
        effects.clock = self.take_time(sources, frame)?;
        Ok(true)
    }

    /// A reader that sees every applied change, published or not.
    pub(crate) fn newest_reader<'a>(&self, sources: &'a Sources) -> RangeReader<'a> {
        let current = self.applied.revision;
        RangeReader { sources, at: RevisionPair::MAX, current, counts: None, known: None, permit: &ToTheEnd }
    }

    /// True if no other frame came between the planning of this frame and now. Only then are the branches valid that
    /// the writer has logged for its transactions.
    pub(crate) fn is_state_of_writer(&self, header: &FrameHeader) -> bool {
        header.applied == self.applied.position && header.applied_digest == self.applied.digest
    }

    /// The second step of `apply`, once for each command in order: applies it, and adds its outcome to `effects`.
    pub(crate) fn apply_command(
        &mut self,
        sources: &Sources,
        command: &Command,
        branches_are_valid: bool,
        effects: &mut Effects,
    ) -> Result<(), Error> {
        failpoint!(ApplyCommand, Err);
        let revision_before = self.applied.revision;
        let mut reads = Vec::new();
        let outcome = self.command(sources, command, branches_are_valid, &mut effects.leases, &mut reads);
        if let Err(error) = &outcome
            && error.is_final()
        {
            return Err(error.clone());
        }

        if outcome.is_ok()
            && let Some(deferred) = DeferredReads::new(sources, reads)
        {
            effects.deferred.push((effects.outcomes.len(), deferred));
        }
        effects.outcomes.push(outcome);
        if self.applied.revision > revision_before {
            self.mark(sources);
        }
        Ok(())
    }

    /// The last step of `apply`: records that the state includes the frame.
    pub(crate) fn end_frame(&mut self, frame: &Incoming<'_>) {
        self.applied.position = frame.position;
        self.applied.digest = frame.digest;
    }

    /// Applies one command. Adds its changes to leases to `lease_events`, and its deferred reads to `reads`.
    fn command(
        &mut self,
        sources: &Sources,
        command: &Command,
        branches_are_valid: bool,
        lease_events: &mut Vec<LeaseEvent>,
        reads: &mut Vec<DeferredRead>,
    ) -> Outcome {
        self.check_alarms(command)?;

        match command {
            Command::OnBehalf(caller, action) => match permissions::verdict(&self.access, sources, caller, action)? {
                Ok(()) => self.command(sources, action, branches_are_valid, lease_events, reads),
                Err(refusal) => Ok(Reply::Refused(refusal)),
            },
            Command::Undo(inner) => {
                let before = self.applied.revision;
                let outcome = self.command(sources, inner, branches_are_valid, lease_events, reads);
                if self.applied.revision > before {
                    sources.active.write().undos.push(self.applied.revision);
                }
                outcome
            }
            Command::ChangeAccess(change) => Ok(self.change_access(sources, change)),
            Command::Replicate(record) => self.replicate(sources, record, lease_events),
            Command::Put(put) => self.put(sources, put, reads),
            Command::DeleteRange(delete) => self.delete_range(sources, delete, reads),
            Command::Txn(txn, decided) => {
                let branches = if branches_are_valid { decided.as_ref() } else { None };
                self.txn(sources, txn, branches, reads)
            }
            Command::Compact(revision) => self.compact(*revision),
            Command::Forget(range, upto) => self.forget(sources, range, *upto),
            Command::Raise { compacted, to } => Ok(self.raise(sources, *compacted, *to)),
            Command::Bump(to) => {
                self.applied.revision = self.applied.revision.max(Revision(*to));
                Ok(Reply::Done(self.applied.revision, true))
            }
            Command::LeaseGrant(id, ttl) => self.lease_grant(sources, *id, *ttl, lease_events),
            Command::LeaseRevoke(id) => self.lease_revoke(sources, *id, lease_events),
            Command::LeaseRenew(id) => Ok(self.lease_renew(sources, *id, lease_events)),
            Command::LeaseExpire(id, renewed_at) => self.lease_expire(sources, *id, *renewed_at, lease_events),
            Command::LeaseBeginExpiry(id, renewed_at) => {
                Ok(self.lease_begin_expiry(sources, *id, *renewed_at, lease_events))
            }
            Command::LeaseCheckpoint { term } => Ok(self.lease_checkpoint(*term, lease_events)),
            // `take_time` has acted on these before the frame's first command.
            Command::TimeTick | Command::CorrectTime(_) => Ok(Reply::Done(self.applied.revision, false)),
            Command::SetAlarm(member, kind, raised) => Ok(self.set_alarm(sources, *member, *kind, *raised)),
            Command::OutOfSpace(member, raised) => {
                let was_raised = self.set_alarm_row(sources, (*member, AlarmRow::NoSpace), *raised);
                Ok(Reply::Done(self.applied.revision, *raised || was_raised))
            }
        }
    }

    /// Raises the compacted revision. Reads below it fail from now on, but no version is deleted here.
    fn compact(&mut self, revision: i64) -> Outcome {
        let Applied { revision: current, compacted, .. } = self.applied;
        if revision <= compacted.0 {
            return Err(Error::Compacted { asked: revision, compacted: compacted.0 });
        }
        if revision > current.0 {
            return Err(Error::Future { asked: revision, current: current.0 });
        }

        self.applied.compacted = Revision(revision);
        Ok(Reply::Done(current, true))
    }

    /// Compacts up to `upto` if needed, and ends the kept history of `range` at the compacted revision.
    fn forget(&mut self, sources: &Sources, range: &KeyRange, upto: i64) -> Outcome {
        let behind = self.applied.compacted;
        let compacts = upto > behind.0;
        if compacts {
            self.compact(upto)?;
        }
        let begins = self.applied.compacted;
        if *range == KeyRange::all() {
            self.erased = begins;
            sources.active.write().erased = begins;
        } else if !range.is_empty() {
            if compacts {
                self.spared = self.spared.then(SparedSpan { behind, upto: begins });
            }
            sources.active.write().forgotten.push(HistoryGap::excluded(range.clone(), begins));
        }
        Ok(Reply::Done(begins, compacts))
    }

    /// Tells the active memtable that a frame begins: a partial flush may end here, and the frame takes space in the
    /// WAL.
    fn announce_frame(&self, sources: &Sources, frame: &Incoming<'_>) {
        let mut active = sources.active.write();
        active.record_cut(self.applied);
        active.log_bytes += frame.len.next_multiple_of(WAL_SECTOR);
    }

    /// Checks that the frame has the next position. On a single node, also checks that its writer had this very state.
    ///
    /// On a shared log, a different digest means that the writer has diverged. That must not stop the healthy members.
    /// The writer's commands are still valid, so they are applied, and their conditions are evaluated again.
    fn check_continuity(&self, frame: &Incoming<'_>) -> Result<(), Error> {
        let mismatch = |reason: String| Err(Error::WalMismatch { position: frame.position, reason });
        if frame.position != self.applied.position.next() {
            return mismatch(format!("expected the frame that follows position {}", self.applied.position));
        }

        let theirs = frame.header.applied_digest;
        let ours = self.applied.digest;
        if self.term() == 0 && frame.header.applied == self.applied.position && theirs != ours {
            return mismatch(format!(
                "the frame's writer had digest {theirs:?} at position {}, but this store has {ours:?}",
                self.applied.position
            ));
        }
        Ok(())
    }

    /// The generation that has superseded the frame's writer, if any. Such a frame never takes effect.
    ///
    /// A writer is superseded by a later generation of its member, or by another writer that used its generation first.
    pub(crate) fn closer_of(&self, header: &FrameHeader) -> Option<u64> {
        let last = self.writers.get(&header.member)?;
        let is_rival = header.generation == last.generation && header.writer != last.writer;
        (header.generation < last.generation || is_rival).then_some(last.generation)
    }

    /// Returns true if the frame is the next one of its writer, and records its number. Returns false for a frame to
    /// skip: a duplicate, or a frame of a superseded writer.
    ///
    /// A missing number is an error on a single node. On a shared log the frame is skipped: an earlier frame was lost,
    /// or the writer has diverged.
    fn admit(&mut self, sources: &Sources, frame: &Incoming<'_>) -> Result<bool, Error> {
        let header = frame.header;
        if self.closer_of(header).is_some() {
            return Ok(false);
        }

        let last = self.writers.get(&header.member).filter(|last| last.generation == header.generation);
        let expected = last.map_or(1, |last| last.number + 1);
        if header.number > expected && self.term() == 0 {
            let reason =
                format!("found frame {} of writer {}, but expected frame {expected}", header.number, header.writer);
            return Err(Error::WalMismatch { position: frame.position, reason });
        }
        if header.number != expected {
            return Ok(false);
        }

        if expected == 1 && self.term() == 0 {
            self.restart_leases(sources, header.time_ms);
        }
        let row = WriterRow { generation: header.generation, writer: header.writer, number: header.number };
        self.writers.insert(header.member, row);
        sources.active.write().writers.insert(header.member, row);
        Ok(true)
    }

    /// CORRUPT refuses all commands but those about alarms, RBAC, the time, and the renewal and expiry of leases.
    /// NOSPACE refuses the commands that add data.
    pub(crate) fn check_alarms(&self, command: &Command) -> Result<(), Error> {
        let raised = |kind| self.alarms.iter().any(|alarm| alarm.1.kind() == kind);
        let exempt = matches!(
            command.action(),
            Command::ChangeAccess(_)
                | Command::SetAlarm(..)
                | Command::OutOfSpace(..)
                | Command::Raise { .. }
                | Command::LeaseRenew(_)
                | Command::LeaseExpire(..)
                | Command::LeaseBeginExpiry(..)
                | Command::LeaseCheckpoint { .. }
                | Command::TimeTick
                | Command::CorrectTime(_)
        ) || matches!(command, Command::Replicate(record) if matches!(**record, SourceRecord::Access(_)));

        if !exempt && raised(AlarmKind::Corrupt) {
            return Err(Error::CorruptAlarm);
        }
        if command.needs_space() && raised(AlarmKind::NoSpace) {
            return Err(Error::NoSpace);
        }
        Ok(())
    }

    fn change_access(&mut self, sources: &Sources, change: &AccessChange) -> Reply {
        let mut access = Access::clone(&self.access);
        if let Err(refusal) = access.change(change) {
            return Reply::Refused(refusal);
        }
        if access != *self.access {
            self.access = Arc::new(access);
            sources.active.write().access = Some(Arc::clone(&self.access));
        }
        Reply::Done(self.applied.revision, true)
    }

    /// Raises or clears an alarm for an operator. Clearing NOSPACE also clears the store's own NOSPACE alarm.
    fn set_alarm(&mut self, sources: &Sources, member: MemberId, kind: AlarmKind, raised: bool) -> Reply {
        let mut was_raised = self.set_alarm_row(sources, (member, AlarmRow::Asked(kind)), raised);
        if !raised && kind == AlarmKind::NoSpace {
            was_raised |= self.set_alarm_row(sources, (member, AlarmRow::NoSpace), false);
        }
        Reply::Done(self.applied.revision, raised || was_raised)
    }

    /// Returns true if the alarm was raised before.
    fn set_alarm_row(&mut self, sources: &Sources, alarm: (MemberId, AlarmRow), raised: bool) -> bool {
        let was_raised = if raised { !self.alarms.insert(alarm) } else { self.alarms.remove(&alarm) };
        if was_raised != raised {
            sources.active.write().alarms.insert(alarm, raised);
        }
        was_raised
    }

    /// Records which revision the store had at this wall-clock time, at most once a second.
    fn mark(&mut self, sources: &Sources) {
        if let Some(time_ms) = self.due_mark_ms() {
            self.last_mark_ms = time_ms;
            sources.active.write().marks.insert(time_ms, self.applied.revision);
        }
    }

    /// The state that is stored in the database file. A replay of the WAL continues from it.
    pub(crate) fn new(tables: SmallTables) -> State {
        let applied = match tables.applied {
            Applied { position: Position(0), .. } => {
                Applied { revision: Revision::FIRST, compacted: Revision(-1), ..Applied::default() }
            }
            applied => applied,
        };
        State {
            applied,
            leases_sum: tables.leases.iter().map(|(id, row)| lease::checksum(*id, row.ttl)).sum(),
            leases: tables.leases,
            alarms: tables.alarms.into_iter().collect(),
            writers: tables.writers,
            access: Arc::new(tables.access),
            erased: Revision(0),
            spared: SparedSpan::default(),
            last_mark_ms: tables.last_mark_ms,
        }
    }

    /// The last Raft term that began; 0 on a single node.
    pub(crate) fn term(&self) -> u64 {
        self.writers.get(&TERM_WRITER).map_or(0, |row| row.generation)
    }

    /// The alarms raised.
    pub(crate) fn alarms(&self) -> Vec<Alarm> {
        let alarms: BTreeSet<Alarm> =
            self.alarms.iter().map(|(member, alarm)| Alarm { member: *member, kind: alarm.kind() }).collect();
        alarms.into_iter().collect()
    }

    /// The alarms that an operator raised.
    pub(crate) fn alarms_asked_for(&self) -> Vec<Alarm> {
        let asked = |(member, alarm): &(MemberId, AlarmRow)| match alarm {
            AlarmRow::Asked(kind) => Some(Alarm { member: *member, kind: *kind }),
            AlarmRow::NoSpace => None,
        };
        self.alarms.iter().filter_map(asked).collect()
    }

    /// True if this member raised NOSPACE itself.
    pub(crate) fn is_out_of_space(&self, member: MemberId) -> bool {
        self.alarms.contains(&(member, AlarmRow::NoSpace))
    }

    /// Stores the applied state in the active memtable, just before that memtable is frozen.
    pub(crate) fn seal(&self, memtable: &Arc<crate::memtable::Memtable>) {
        memtable.write().applied = self.applied;
    }
}

/// Frames in a WAL on a disk begin at multiples of this, in bytes.
const WAL_SECTOR: usize = 512;
