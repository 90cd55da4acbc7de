//! The keys and leases that commands concern. Commands with separate footprints have the same effect in either order.

use std::collections::{BTreeSet, HashSet};
use std::ops::Bound;

use bytes::Bytes;

use crate::model::request::{At, KeyRange, Op, Put, PutLease, RangeEnd, Txn};
use crate::model::types::LeaseId;
use crate::mvcc::apply::command::Command;

/// Ranges are compared one by one. More ranges than this count as all keys.
const RANGES_MAX: usize = 256;
/// So does a lease with more keys than this.
const LEASED_KEYS_MAX: usize = 10_000;

/// Everything that some commands may read or change, in any branch.
#[derive(Debug, Default)]
pub(super) struct Footprint {
    keys: BTreeSet<Bytes>,
    ranges: Vec<KeyRange>,
    /// The leases that keys are attached to.
    leases_used: HashSet<LeaseId>,
    /// The leases that are granted or revoked.
    leases_changed: HashSet<LeaseId>,
    /// A range is read at a given revision, which a compaction may hide.
    reads_past: bool,
    compacts: bool,
}

impl Footprint {
    /// The footprint that the command itself names. A revocation also concerns the keys of its lease.
    ///
    /// Alarms, users and roles have none: they apply to each write at its position in the WAL, however long it has
    /// waited.
    pub(super) fn of(command: &Command) -> Footprint {
        let mut footprint = Footprint::default();
        match command.action() {
            Command::Put(put) => footprint.add_put(put),
            Command::DeleteRange(delete) => footprint.add_range(&delete.range),
            Command::Txn(txn, _) => txn.with_nested().for_each(|txn| footprint.add_txn(txn)),
            Command::Replicate(_) => footprint.add_range(&KeyRange::all()),
            Command::LeaseGrant(id, _) | Command::LeaseRevoke(id) => footprint.leases_changed.extend([*id]),
            Command::Compact(_) | Command::Forget(..) | Command::Raise { .. } | Command::Bump(_) => {
                footprint.compacts = true;
            }
            Command::LeaseRenew(_)
            | Command::LeaseExpire(..)
            | Command::LeaseBeginExpiry(..)
            | Command::LeaseCheckpoint { .. }
            | Command::TimeTick
            | Command::CorrectTime(_)
            | Command::SetAlarm(..)
            | Command::OutOfSpace(..)
            | Command::ChangeAccess(_)
            | Command::OnBehalf(..)
            | Command::Undo(_) => {}
        }
        footprint
    }

    pub(super) fn add_keys(&mut self, keys: impl IntoIterator<Item = Bytes>) {
        self.keys.extend(keys);
    }

    /// Adds a key of a lease that is revoked. Returns false once the footprint covers all keys.
    pub(super) fn add_leased_key(&mut self, key: Bytes) -> bool {
        self.keys.insert(key);
        if self.keys.len() > LEASED_KEYS_MAX {
            self.ranges = vec![KeyRange::all()];
        }
        self.keys.len() <= LEASED_KEYS_MAX
    }

    pub(super) fn absorb(&mut self, other: Footprint) {
        self.keys.extend(other.keys);
        other.ranges.iter().for_each(|range| self.add_range(range));
        self.leases_used.extend(other.leases_used);
        self.leases_changed.extend(other.leases_changed);
        self.reads_past |= other.reads_past;
        self.compacts |= other.compacts;
    }

    /// The keys, if a key is attached to `lease`; otherwise none.
    pub(super) fn keys_that_may_join(&self, lease: LeaseId) -> impl Iterator<Item = Bytes> {
        self.leases_used.contains(&lease).then_some(&self.keys).into_iter().flatten().cloned()
    }

    /// True if the order of the two matters. The cost grows with the size of `later`.
    ///
    /// A compaction passes an earlier read of the past, which may be waiting for the very space that it frees.
    pub(super) fn meets(&self, later: &Footprint) -> bool {
        let is_changed = |lease| self.leases_changed.contains(lease);
        later.keys.iter().any(|key| self.has_key(key))
            || later.ranges.iter().any(|range| self.meets_range(range))
            || later.leases_used.iter().any(is_changed)
            || later.leases_changed.iter().any(|lease| is_changed(lease) || self.leases_used.contains(lease))
            || (self.compacts && (later.reads_past || later.compacts))
    }

    fn has_key(&self, key: &Bytes) -> bool {
        self.keys.contains(key) || self.ranges.iter().any(|range| range.contains(key))
    }

    fn meets_range(&self, range: &KeyRange) -> bool {
        let start = range.start.bytes();
        let next_key = self.keys.range::<Bytes, _>((Bound::Included(start), Bound::Unbounded)).next();
        next_key.is_some_and(|key| range.contains(key))
            || self.ranges.iter().any(|own| own.contains(start) || range.contains(own.start.bytes()))
    }

    fn add_put(&mut self, put: &Put) {
        self.keys.insert(put.key.bytes().clone());
        if let PutLease::Attach(id) = put.lease {
            self.leases_used.insert(id);
        }
    }

    fn add_range(&mut self, range: &KeyRange) {
        if range.end == RangeEnd::SingleKey {
            self.keys.insert(range.start.bytes().clone());
        } else if self.ranges.len() < RANGES_MAX {
            self.ranges.push(range.clone());
        } else {
            self.ranges = vec![KeyRange::all()];
        }
    }

    /// Adds a transaction without those that are nested in it.
    fn add_txn(&mut self, txn: &Txn) {
        txn.compares.iter().for_each(|compare| self.add_range(&compare.range));
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Put(put) => self.add_put(put),
                Op::DeleteRange(delete) => self.add_range(&delete.range),
                Op::Range(read) => {
                    self.add_range(&read.range);
                    self.reads_past |= read.at != At::Latest;
                }
                Op::Txn(_) => {}
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::model::request::{DeleteRange, Key, PutValue, RangeRequest};

    fn range(start: &'static str, end: &'static str) -> KeyRange {
        KeyRange::from_wire(Key::new(start).unwrap(), end.into())
    }

    fn put(key: &'static str, lease: PutLease) -> Command {
        Command::Put(Put { key: Key::new(key).unwrap(), value: PutValue::Keep, lease, prev_kv: false })
    }

    fn delete(start: &'static str, end: &'static str) -> Command {
        Command::DeleteRange(DeleteRange { range: range(start, end), prev_kv: false })
    }

    fn nested_read(key: &'static str, at: At) -> Command {
        let read = Op::Range(RangeRequest { at, ..RangeRequest::new(range(key, "")) });
        let nested = Txn { failure: vec![read], ..Txn::default() };
        Command::Txn(Txn { success: vec![Op::Txn(nested)], ..Txn::default() }, None)
    }

    #[test]
    fn commands_meet_where_their_order_matters() {
        let leased = PutLease::Attach(LeaseId(1));
        for (one, other, meet) in [
            (put("b", leased), put("b", PutLease::Keep), true),
            (put("b", leased), put("c", leased), false),
            (put("b", leased), delete("a", "c"), true),
            (put("b", leased), delete("a", "b"), false),
            (delete("a", "c"), delete("b", "d"), true),
            (delete("a", "c"), delete("c", "\0"), false),
            (put("b", leased), Command::LeaseGrant(LeaseId(1), 5), true),
            (put("b", leased), Command::LeaseRevoke(LeaseId(2)), false),
            (Command::LeaseGrant(LeaseId(1), 5), Command::LeaseRevoke(LeaseId(1)), true),
            (put("b", leased), nested_read("b", At::Latest), true),
            (Command::Compact(3), nested_read("b", At::Latest), false),
        ] {
            assert_eq!(Footprint::of(&one).meets(&Footprint::of(&other)), meet, "{one:?}, then {other:?}");
            assert_eq!(Footprint::of(&other).meets(&Footprint::of(&one)), meet, "{other:?}, then {one:?}");
        }
    }

    #[test]
    fn a_compaction_passes_a_read_of_the_past_and_is_not_passed_by_one() {
        let [compaction, read] =
            [Command::Compact(3), nested_read("b", At::Revision(2))].map(|one| Footprint::of(&one));
        assert!(!read.meets(&compaction) && compaction.meets(&read));
    }
}
