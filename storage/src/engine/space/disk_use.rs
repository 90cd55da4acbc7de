//! The disk space that the store uses, and the one decision whether quota and disk allow more data.

use crate::api::reply::DataLimit;
use crate::api::types::Revision;
use crate::base::Base;
use crate::engine::history_rule::Shortfall;
use crate::engine::space::budget::{Budget, Limits, Measured};
use crate::fs::Volume;

/// Changes in memory are worth a flush for room from this share of the useful room on.
const WORTH_SHARE: u64 = 4;

/// The figures of the disk, in bytes, and the shortages that follow from them.
#[derive(Debug, Default)]
pub(crate) struct DiskUse {
    /// The growth that quota and volume allow, as of the last look at the volume.
    pub(crate) budget: Budget,
    pub(crate) base_bytes: u64,
    /// The estimated size of base after a rewrite.
    pub(crate) base_bytes_if_rewritten: u64,
    pub(crate) log_bytes: u64,
    /// Temporary files: a rewrite's copy and the replaced base.
    pub(crate) beside_bytes: u64,
    /// An upper bound for the pages that base has in use.
    pub(crate) in_use: u64,
    /// Base has changed since its pages were counted.
    pub(crate) uncounted: bool,
    /// The bytes of the smallest put that is parked until history has made room.
    pub(crate) parked_bytes: u64,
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
}

/// Data that asks for room.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpaceRequest {
    /// The page bytes that the data will take.
    pub(crate) bytes: u64,
    /// The page bytes of the changes in memory.
    pub(crate) unflushed: u64,
    /// The bytes of the commands that come first.
    pub(crate) ahead: u64,
}

/// The answer to a [`SpaceRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Fits,
    /// The data may fit once kept history has gone, or the changes in memory are compressed.
    AfterHistory,
    /// The data is refused. With a shortage, all further puts are to be refused too; without one, smaller puts may fit.
    Full(Option<Shortage>),
}

/// The limit that leaves no useful room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// The quota, and perhaps the volume too.
    Quota,
    Volume,
}

impl DiskUse {
    pub(crate) fn new(base: &Base, log_bytes: u64) -> DiskUse {
        let mut disk = DiskUse { log_bytes, ..DiskUse::default() };
        disk.take_base(base);
        disk
    }

    /// Takes the figures of a commit of base.
    pub(crate) fn take_base(&mut self, base: &Base) {
        self.base_bytes = base.size_bytes();
        self.base_bytes_if_rewritten = base.bytes_if_rewritten();
        self.in_use = base.in_use_bytes();
        self.uncounted = true;
    }

    /// Takes a fresh count of the pages in use.
    pub(super) fn take_count(&mut self, base: &Base) {
        self.in_use = base.in_use_bytes();
        self.uncounted = false;
    }

    /// Computes the budget from a look at the volume. `deletions` is the growth of base if every key were deleted.
    pub(super) fn take_volume(&mut self, limits: &Limits, volume: Volume, deletions: u64) {
        let measured = Measured {
            total: volume.total,
            free: volume.free,
            base: self.base_bytes.saturating_add(self.beside_bytes),
            log: self.log_bytes,
            in_use: self.in_use,
            deletions,
        };
        self.budget = Budget::new(limits, &measured);
    }

    /// Decides whether data may be added. `may_yield` says whether so many lacking bytes may still come free.
    pub(crate) fn admit(&self, request: SpaceRequest, may_yield: impl FnOnce(u64) -> bool) -> Admission {
        let pending = request.unflushed.saturating_add(request.ahead);
        let remaining = self.budget.remaining(pending);
        let is_stopped = self.out_of_room || self.volume_short;
        if !is_stopped && request.bytes <= remaining {
            return Admission::Fits;
        }
        if !is_stopped && may_yield(self.budget.lacking(pending.saturating_add(request.bytes))) {
            // No history goes for data that would not fit an empty store.
            let could_fit = request.bytes <= self.data_limit(request.unflushed).bytes;
            return if could_fit { Admission::AfterHistory } else { Admission::Full(None) };
        }
        if self.budget.remaining_of_quota(pending) < self.budget.useful {
            return Admission::Full(Some(Shortage::Quota));
        }
        Admission::Full((is_stopped || remaining < self.budget.useful).then_some(Shortage::Volume))
    }

    /// True if so many page bytes in memory are worth a flush for the room that compression may give back.
    pub(crate) fn is_worth_compressing(&self, unflushed: u64) -> bool {
        unflushed > self.budget.useful / WORTH_SHARE
    }

    /// The limit for data, given the page bytes of the changes in memory.
    pub(crate) fn data_limit(&self, unflushed: u64) -> DataLimit {
        let bytes = (self.budget.in_use + unflushed).saturating_add(self.budget.remaining(unflushed));
        DataLimit { bytes, by_volume: self.budget.is_limited_by_volume() }
    }

    /// The room that waiting writes lack. It is none if no write waits, however full the store is.
    pub(crate) fn shortfall(&self, unflushed: u64) -> Shortfall {
        let useful = self.budget.useful;
        let wanted = if self.awaits_useful_room() { useful } else { self.parked_bytes.max(self.overrun.into()) };
        let lacking = match wanted {
            _ if self.uncounted => 0,
            // Only a rewrite gives the space of dropped versions back to a full volume.
            _ if self.out_of_room => self.budget.lacking_for_copy(self.in_use),
            0 => 0,
            wanted => self.budget.lacking(unflushed.saturating_add(wanted)),
        };
        Shortfall { lacking, slack: useful }
    }

    /// True if the store has stopped taking puts, and takes them again by itself once there is useful room.
    pub(crate) fn awaits_useful_room(&self) -> bool {
        self.alarm_raised || self.volume_short
    }

    /// True if puts are refused or wait until there is more space.
    pub(crate) fn puts_lack_space(&self) -> bool {
        self.out_of_room || self.awaits_useful_room() || self.parked_bytes > 0 || self.overrun
    }

    /// True if space is tight and `in_use` may be an overestimate.
    pub(super) fn wants_count(&self, unflushed: u64) -> bool {
        self.uncounted
            && (self.awaits_useful_room()
                || self.parked_bytes > 0
                || self.budget.remaining(unflushed) < 2 * self.budget.useful
                || self.budget.free < self.budget.rewrite)
    }

    /// True if base should be rewritten now, while there is still space for the copy.
    pub(crate) fn wants_rewrite(&self) -> bool {
        !self.uncounted && self.budget.wants_rewrite(self.base_bytes, self.in_use)
    }
}
