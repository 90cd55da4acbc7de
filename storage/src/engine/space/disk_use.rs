//! The limits and the disk space that the store uses. Every figure that follows from them is computed when it is asked.

use compaction::space::CopySpace;

use crate::api::reply::DataLimit;
use crate::api::types::Revision;
use crate::base::{Base, copy_bytes};
use crate::engine::space::limits::{Limits, LogKind};
use crate::engine::space::offer::SpaceOffer;
use crate::fs::Volume;

/// Deletions fill the quota from this share on.
const STUCK_SHARE: u64 = 4;

/// The figures of the disk, in bytes.
#[derive(Debug)]
pub(crate) struct DiskUse {
    pub(crate) limits: Limits,
    /// The volume at the last measurement. Its free space includes the ballast.
    pub(crate) volume: Volume,
    /// The free space plus the store's own files. Only other programs change it, so no flush outdates it.
    pub(crate) available: u64,
    /// The measurements that the committer has asked for, and how many of those requests are met.
    pub(crate) measurements_asked: u64,
    pub(crate) measurements_done: u64,
    pub(crate) base_bytes: u64,
    /// The estimated size of base after a rewrite.
    pub(crate) base_bytes_if_rewritten: u64,
    pub(crate) log_bytes: u64,
    /// Temporary files: a rewrite's copy and the replaced base.
    pub(crate) beside_bytes: u64,
    /// The count of the flushed data.
    pub(crate) in_use: u64,
    /// The growth of `in_use` if every key were deleted.
    pub(crate) deletions: u64,
    /// The part of `in_use` that deletions take.
    deleted: u64,
    /// The store is compacted to its current revision.
    pub(crate) is_fully_compacted: bool,
    /// The bytes of the smallest put that is parked.
    pub(crate) parked_bytes: u64,
    /// The deletion of a range is parked.
    pub(crate) is_deletion_parked: bool,
    /// The bytes of the last put that was refused, until a server logs it.
    pub(crate) refused_bytes: Option<u64>,
    /// No room for the part that waits to be flushed.
    pub(crate) out_of_room: bool,
    /// This member has raised NOSPACE itself.
    pub(crate) alarm_raised: bool,
    /// This member of a shared log refuses its clients' puts for lack of space on its own volume.
    pub(crate) volume_short: bool,
    /// This member has applied writes for which it had no room. Those of other members cannot wait here.
    pub(crate) overrun: bool,
    /// The revision at the last look for that.
    pub(super) reviewed: Revision,
    pub(super) offer: SpaceOffer,
}

impl DiskUse {
    pub(crate) fn new(limits: Limits, base: &Base, log_bytes: u64) -> DiskUse {
        DiskUse {
            limits,
            volume: Volume { total: 0, free: 0 },
            available: 0,
            measurements_asked: 0,
            measurements_done: 0,
            base_bytes: base.size_bytes(),
            base_bytes_if_rewritten: base.bytes_if_rewritten(),
            log_bytes,
            beside_bytes: 0,
            in_use: base.in_use_bytes(),
            deletions: base.deletion_bytes(),
            deleted: base.deleted_bytes(),
            is_fully_compacted: false,
            parked_bytes: 0,
            is_deletion_parked: false,
            refused_bytes: None,
            out_of_room: false,
            alarm_raised: false,
            volume_short: false,
            overrun: false,
            reviewed: Revision::default(),
            offer: SpaceOffer::default(),
        }
    }

    /// Takes the figures of a commit of base.
    pub(crate) fn take_base(&mut self, base: &Base) {
        self.base_bytes = base.size_bytes();
        self.base_bytes_if_rewritten = base.bytes_if_rewritten();
        self.in_use = base.in_use_bytes();
        self.deletions = base.deletion_bytes();
        self.deleted = base.deleted_bytes();
    }

    /// Takes a measurement, during which base has not changed.
    pub(super) fn take_volume(&mut self, volume: Volume) {
        self.volume = volume;
        self.available =
            [self.base_bytes, self.beside_bytes, self.log_bytes].into_iter().fold(volume.free, u64::saturating_add);
    }

    /// The limit for data: the quota, or less if the volume is short.
    pub(crate) fn limit(&self) -> DataLimit {
        let of_volume = self.limit_of_volume();
        DataLimit { bytes: of_volume.min(self.quota()), by_volume: of_volume < self.quota() }
    }

    /// The deletions of the compacted revision stay stored until a later one is compacted. If they fill the quota, they do
    /// not count against the put that makes that revision.
    pub(super) fn quota(&self) -> u64 {
        let is_stuck = self.is_fully_compacted && self.deleted > self.limits.quota / STUCK_SHARE;
        self.limits.quota.saturating_add(if is_stuck { self.deleted } else { 0 })
    }

    pub(super) fn limit_of_volume(&self) -> u64 {
        self.limits.capacity(self.available, self.log_bytes).saturating_sub(self.deletions)
    }

    /// False for a member whose volume sets its limit. It frees no space for the quota, so that must not stop the others.
    pub(super) fn may_raise_for_quota(&self) -> bool {
        self.limits.log_kind == LogKind::Local || !self.limit().by_volume
    }

    /// The data limit if no other program used the volume. It does not follow the free space of the moment.
    pub(crate) fn steady_limit(&self) -> u64 {
        self.limits.quota.min(self.limits.capacity(self.volume.total, 0))
    }

    /// The bytes that must come free before `wanted` more fit.
    pub(crate) fn lacking(&self, wanted: u64) -> u64 {
        self.in_use.saturating_add(wanted).saturating_sub(self.limit().bytes)
    }

    /// The free space that the volume needs before `wanted` more bytes fit.
    pub(crate) fn free_space_for(&self, wanted: u64) -> u64 {
        let needed = self.limits.space_for(self.in_use + self.deletions + wanted, self.log_bytes);
        needed.saturating_sub(self.available - self.volume.free)
    }

    pub(crate) fn useful(&self) -> u64 {
        self.limits.useful(self.available)
    }

    /// True if the store has stopped taking puts, and takes them again by itself once there is useful room.
    pub(crate) fn awaits_useful_room(&self) -> bool {
        self.alarm_raised || self.volume_short
    }

    /// True if puts are refused or wait until there is more space.
    pub(crate) fn puts_lack_space(&self) -> bool {
        self.out_of_room || self.awaits_useful_room() || self.parked_bytes > 0 || self.overrun
    }

    /// True if stored deletions have taken the space that other programs left. Only their sweep lets more follow.
    pub(super) fn deletions_fill_volume(&self) -> bool {
        self.free_without_copies() < self.limits.for_sweep.min(self.deleted)
    }

    /// The free space once a rewrite has given its temporary files up.
    pub(super) fn free_without_copies(&self) -> u64 {
        self.volume.free.saturating_add(self.beside_bytes)
    }

    /// True if the log should give up the files that it keeps for speed.
    pub(crate) fn needs_log_space(&self) -> bool {
        self.out_of_room || self.awaits_useful_room() || self.log_bytes > self.limits.log_share(self.available)
    }

    /// The space for a rewrite.
    pub(crate) fn copy_space(&self) -> CopySpace {
        let flush = self.limits.flush_reserve(self.available);
        CopySpace { file: self.base_bytes, copy: copy_bytes(self.in_use), free: self.volume.free, flush }
    }
}
