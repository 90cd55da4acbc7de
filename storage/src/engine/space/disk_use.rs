//! Owns the state of the disk: limits, sizes, conditions and the writes that wait. Only the methods of `DiskUse` change
//! them.
//!
//! Every figure that follows from them is computed when it is asked.

use compaction::space::CopySpace;

use crate::db::{Db, copy_bytes};
use crate::engine::commit::planner::SpaceRequest;
use crate::engine::space::disk_state::{DiskCondition, DiskEvent, DiskState};
use crate::engine::space::limits::{Limits, WalKind};
use crate::fs::Volume;
use crate::model::reply::DataLimit;
use crate::model::types::{MemberId, Revision};
use crate::mvcc::apply::State;

/// Deletions fill the quota from this share on.
const STUCK_SHARE: u64 = 4;

/// The figures of the disk, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskSizes {
    /// The volume at the last measurement. Its free space includes the ballast.
    pub(crate) total: u64,
    pub(crate) free: u64,
    /// The free space plus the store's own files. Only other programs change it, so no flush outdates it.
    pub(crate) available: u64,
    pub(crate) db_bytes: u64,
    /// The estimated size of the database file after a defragmentation.
    pub(crate) db_bytes_if_rewritten: u64,
    pub(crate) log_bytes: u64,
    /// Temporary files: a defragmentation's copy and the replaced database file.
    pub(crate) beside_bytes: u64,
    /// The count of the flushed data.
    pub(crate) in_use: u64,
    /// The growth of `in_use` if every key were deleted.
    pub(crate) deletions: u64,
    /// The part of `in_use` that deletions take.
    deleted: u64,
}

/// What writes wait for.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskWaits {
    /// The measurements that were asked for, and how many of those requests are met.
    pub(crate) measurements_asked: u64,
    pub(crate) measurements_done: u64,
    /// The bytes of the smallest put that is parked.
    pub(crate) parked_bytes: u64,
    /// The deletion of a range is parked.
    pub(super) is_deletion_parked: bool,
    /// The server could delete files; see `offer.rs`.
    pub(super) is_offer_open: bool,
    /// The first measurement after the last withdrawal of that offer.
    pub(super) offer_measurement: u64,
}

#[derive(Debug)]
pub(crate) struct DiskUse {
    limits: Limits,
    sizes: DiskSizes,
    state: DiskState,
    waits: DiskWaits,
    /// The store is compacted to its current revision.
    is_fully_compacted: bool,
    /// The bytes of the last put that was refused, until a server logs it.
    refused_bytes: Option<u64>,
    /// The revision at the last check for an overrun.
    reviewed: Revision,
}

/// The events.
impl DiskUse {
    pub(crate) fn new(limits: Limits, db: &Db, log_bytes: u64) -> DiskUse {
        let mut disk = DiskUse {
            limits,
            sizes: DiskSizes { log_bytes, ..DiskSizes::default() },
            state: DiskState::default(),
            waits: DiskWaits::default(),
            is_fully_compacted: false,
            refused_bytes: None,
            reviewed: Revision::default(),
        };
        disk.record_db(db);
        disk
    }

    pub(crate) fn record(&mut self, event: DiskEvent) {
        self.state = self.state.after(event);
    }

    /// Takes the figures of a commit of the database file.
    pub(crate) fn record_db(&mut self, db: &Db) {
        self.sizes.db_bytes = db.size_bytes();
        self.sizes.db_bytes_if_rewritten = db.bytes_if_defragmented();
        self.sizes.in_use = db.in_use_bytes();
        self.sizes.deletions = db.deletion_bytes();
        self.sizes.deleted = db.deleted_bytes();
    }

    pub(crate) fn on_applied(&mut self, state: &State, member: MemberId) {
        self.record(if state.is_out_of_space(member) { DiskEvent::AlarmRaised } else { DiskEvent::AlarmCleared });
        self.is_fully_compacted = state.applied.compacted == state.applied.revision;
    }

    pub(crate) fn record_wal_size(&mut self, bytes: u64) {
        self.sizes.log_bytes = bytes;
    }

    pub(super) fn record_temporary_files(&mut self, bytes: u64) {
        self.sizes.beside_bytes = bytes;
    }

    /// Takes the measurement that meets the requests up to `asked`. The database file has not changed during it. If it
    /// has failed, the previous one stays valid.
    pub(super) fn record_measurement(&mut self, asked: u64, volume: Option<Volume>) {
        self.waits.measurements_done = asked;
        let Some(Volume { total, free }) = volume else { return };

        let available = [self.sizes.db_bytes, self.sizes.beside_bytes, self.sizes.log_bytes]
            .into_iter()
            .fold(free, u64::saturating_add);
        self.sizes = DiskSizes { total, free, available, ..self.sizes };
    }

    /// Takes a measurement from beside a commit, which can only lower the free space.
    pub(crate) fn record_free_at_most(&mut self, free: u64) {
        self.sizes.free = self.sizes.free.min(free);
    }

    /// Returns the number of the request.
    pub(crate) fn request_measurement(&mut self) -> u64 {
        self.waits.measurements_asked += 1;
        self.waits.measurements_asked
    }

    /// True if the maintenance thread has new work.
    pub(crate) fn record_parked(&mut self, request: SpaceRequest) -> bool {
        let waits = &mut self.waits;
        let is_news = waits.parked_bytes != request.bytes || waits.measurements_asked < request.measurement;
        waits.is_deletion_parked = request.has_deletion;
        waits.parked_bytes = request.bytes;
        waits.measurements_asked = waits.measurements_asked.max(request.measurement);
        is_news
    }

    pub(crate) fn on_refused(&mut self, bytes: u64) {
        self.refused_bytes = Some(bytes);
    }

    /// Returns the bytes of the last refused put, once.
    pub(crate) fn record_refusal_logged(&mut self) -> Option<u64> {
        self.refused_bytes.take()
    }

    /// True if this withdraws the server's offer.
    pub(super) fn record_offer(&mut self, is_open: bool) -> bool {
        let is_withdrawn = std::mem::replace(&mut self.waits.is_offer_open, is_open) && !is_open;
        if is_withdrawn {
            self.waits.offer_measurement = self.request_measurement();
        }
        is_withdrawn
    }

    /// A member is overrun if writes have arrived since the last call although no space is left.
    pub(super) fn record_use(&mut self, used_bytes: u64, revision: Revision) {
        if used_bytes < self.limit().bytes {
            self.record(DiskEvent::BelowLimit);
        } else if revision > self.reviewed {
            self.record(DiskEvent::AppliedBeyondLimit);
        }
        self.reviewed = revision;
    }
}

/// The questions.
impl DiskUse {
    pub(crate) fn has(&self, condition: DiskCondition) -> bool {
        self.state.has(condition)
    }

    /// True if there is no space for the memtable that waits to be flushed.
    pub(crate) fn is_commit_blocked(&self) -> bool {
        self.has(DiskCondition::CommitBlocked)
    }

    pub(crate) fn limits(&self) -> Limits {
        self.limits
    }

    pub(crate) fn sizes(&self) -> DiskSizes {
        self.sizes
    }

    pub(crate) fn waits(&self) -> DiskWaits {
        self.waits
    }

    pub(super) fn is_fully_compacted(&self) -> bool {
        self.is_fully_compacted
    }

    /// The limit for data: the quota, or less if the volume is short.
    pub(crate) fn limit(&self) -> DataLimit {
        let of_volume = self.limit_of_volume();
        DataLimit { bytes: of_volume.min(self.quota()), by_volume: of_volume < self.quota() }
    }

    /// The deletions of the compacted revision stay stored until a later one is compacted. If they fill the quota, they
    /// do not count against the put that makes that revision.
    pub(super) fn quota(&self) -> u64 {
        let is_stuck = self.is_fully_compacted && self.sizes.deleted > self.limits.quota / STUCK_SHARE;
        self.limits.quota.saturating_add(if is_stuck { self.sizes.deleted } else { 0 })
    }

    pub(super) fn limit_of_volume(&self) -> u64 {
        self.limits.capacity(self.sizes.available, self.sizes.log_bytes).saturating_sub(self.sizes.deletions)
    }

    /// The growth of the limit if so many bytes are no longer reserved for deletions.
    pub(super) fn limit_gain(&self, released: u64) -> u64 {
        let capacity = self.limits.capacity(self.sizes.available, self.sizes.log_bytes);
        let of_volume = capacity.saturating_sub(self.sizes.deletions.saturating_sub(released));
        of_volume.min(self.quota()) - self.limit().bytes
    }

    /// False for a member whose volume sets its limit. It frees no space for the quota, so that must not stop the
    /// others.
    pub(super) fn may_raise_for_quota(&self) -> bool {
        self.limits.wal_kind == WalKind::Local || !self.limit().by_volume
    }

    /// The data limit if no other program used the volume. It does not follow the free space of the moment.
    pub(crate) fn steady_limit(&self) -> u64 {
        self.limits.quota.min(self.limits.capacity(self.sizes.total, 0))
    }

    /// The bytes that must come free before `wanted` more fit.
    pub(crate) fn lacking(&self, wanted: u64) -> u64 {
        self.sizes.in_use.saturating_add(wanted).saturating_sub(self.limit().bytes)
    }

    /// The free space that the volume needs before `wanted` more bytes fit.
    pub(crate) fn free_space_for(&self, wanted: u64) -> u64 {
        let needed = self.limits.space_for(self.sizes.in_use + self.sizes.deletions + wanted, self.sizes.log_bytes);
        needed.saturating_sub(self.sizes.available - self.sizes.free)
    }

    pub(crate) fn resume_margin(&self) -> u64 {
        self.limits.resume_margin(self.sizes.available)
    }

    /// True if the store has stopped taking puts, and takes them again by itself once there is useful space.
    pub(crate) fn awaits_useful_space(&self) -> bool {
        self.has(DiskCondition::Alarm) || self.has(DiskCondition::VolumeShort)
    }

    /// True if puts are refused or wait until there is more space.
    pub(crate) fn puts_lack_space(&self) -> bool {
        self.is_commit_blocked()
            || self.awaits_useful_space()
            || self.waits.parked_bytes > 0
            || self.has(DiskCondition::Overrun)
    }

    /// True if stored deletions have taken the space that other programs left. Only their sweep lets more follow.
    pub(super) fn deletions_fill_volume(&self) -> bool {
        self.free_without_copies() < self.limits.for_sweep.min(self.sizes.deleted)
    }

    /// The free space once a defragmentation has given its temporary files up.
    pub(super) fn free_without_copies(&self) -> u64 {
        self.sizes.free.saturating_add(self.sizes.beside_bytes)
    }

    /// True if the WAL should give up the files that it keeps for speed.
    pub(crate) fn needs_wal_space(&self) -> bool {
        self.is_commit_blocked()
            || self.awaits_useful_space()
            || self.sizes.log_bytes > self.limits.wal_share(self.sizes.available)
    }

    /// The space for a defragmentation.
    pub(crate) fn copy_space(&self) -> CopySpace {
        let flush = self.limits.flush_reserve(self.sizes.available);
        CopySpace { file: self.sizes.db_bytes, copy: copy_bytes(self.sizes.in_use), free: self.sizes.free, flush }
    }
}
