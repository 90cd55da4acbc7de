//! Counts the memory that the deletions of a command will take until they are flushed.
//!
//! Only ranges and leases count. A single key is part of its command, so the size limit of commands covers it.

use crate::memtable::lease_key_weight;
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::request::{DeleteRange, KeyRange, Op, RangeEnd};
use crate::model::types::{LeaseId, Position};
use crate::mvcc::apply::State;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::write::DELETION_STEP;
use crate::mvcc::read::Sources;

/// The result of a count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeletionCost {
    /// The deletions take so many bytes.
    Fits(usize),
    /// Only the first `keys` fit. The count stopped there.
    Exceeds { keys: usize },
}

/// Counts deletions in the state after the last applied frame.
pub(crate) struct DeletionCounter<'a> {
    pub(crate) sources: &'a Sources,
    pub(crate) state: &'a State,
}

/// The keys and bytes that were counted so far.
struct Count {
    keys: usize,
    bytes: usize,
    bytes_max: usize,
}

impl Command {
    /// True if the command may delete keys that it does not name, or begins an expiry that does.
    pub(crate) fn deletes_many(&self) -> bool {
        match self.action() {
            Command::LeaseRevoke(_) | Command::LeaseExpire(..) | Command::LeaseBeginExpiry(..) => true,
            _ => !self.range_deletions().is_empty(),
        }
    }

    /// The deletions of more than a single key, in all branches: the branch taken may change until the command applies.
    fn range_deletions(&self) -> Vec<&DeleteRange> {
        let is_range = |delete: &&DeleteRange| delete.range.end != RangeEnd::SingleKey && !delete.range.is_empty();
        match self.action() {
            Command::DeleteRange(delete) => [delete].into_iter().filter(is_range).collect(),
            Command::Txn(txn, _) => {
                let ops = txn.with_nested().flat_map(|txn| txn.success.iter().chain(&txn.failure));
                let deletions = ops.filter_map(|op| if let Op::DeleteRange(delete) = op { Some(delete) } else { None });
                deletions.filter(is_range).collect()
            }
            _ => Vec::new(),
        }
    }
}

impl DeletionCounter<'_> {
    /// An upper bound for the cost of all `commands` and any expiries together. Reads no key.
    pub(crate) fn bound<'c>(&self, mut commands: impl Iterator<Item = &'c Command>) -> usize {
        let db = &self.sources.db;
        let live_bytes = db.data_bytes() - db.old_data_bytes();
        let stored = db.changes_stored().saturating_mul(Change::OVERHEAD as u64).saturating_add(live_bytes);
        let every_key = usize::try_from(stored).unwrap_or(usize::MAX).saturating_add(self.sources.memtable_weight());

        // Neither a lease's row nor a previous version weighs more than the put itself.
        let has_previous = commands.any(|command| command.range_deletions().iter().any(|delete| delete.prev_kv));
        every_key.saturating_mul(1 + usize::from(!self.state.leases.is_empty()) + usize::from(has_previous))
    }

    /// Counts the deletions of a command, up to `bytes_max`. Errors: `Io`, `Corrupt`.
    pub(crate) fn of_command(&self, command: &Command, bytes_max: usize) -> Result<DeletionCost, Error> {
        match command.action() {
            Command::LeaseRevoke(lease) => self.of_lease(*lease, bytes_max),
            Command::LeaseExpire(lease, renewed_at) if self.state.would_expire(*lease, *renewed_at) => {
                self.of_lease(*lease, bytes_max)
            }
            _ => self.of_ranges(&command.range_deletions(), bytes_max),
        }
    }

    /// True if the commands of a logged frame take at most `bytes_max` together. Errors: `Io`, `Corrupt`.
    pub(crate) fn frame_fits(&self, commands: &[Command], mut bytes_max: usize) -> Result<bool, Error> {
        for command in commands {
            match self.of_command(command, bytes_max)? {
                DeletionCost::Fits(bytes) => bytes_max -= bytes,
                DeletionCost::Exceeds { .. } => return Ok(false),
            }
        }
        Ok(true)
    }

    fn of_lease(&self, lease: LeaseId, bytes_max: usize) -> Result<DeletionCost, Error> {
        let mut count = Count { keys: 0, bytes: 0, bytes_max };
        self.sources.visit_lease_keys(lease, &[], &mut |key| Ok(count.add(leased_key_cost(&key))))?;
        Ok(count.cost())
    }

    fn of_ranges(&self, deletions: &[&DeleteRange], bytes_max: usize) -> Result<DeletionCost, Error> {
        let has_previous = deletions.iter().any(|delete| delete.prev_kv);
        let reader = self.state.newest_reader(self.sources);

        let mut count = Count { keys: 0, bytes: 0, bytes_max };
        for range in union(deletions) {
            reader.visit_in_chunks(&range, small!(DELETION_STEP, 2), &mut |found| {
                let lease_row = if found.numbers().lease == 0 { 0 } else { lease_key_weight(found.key()) };
                let previous = if has_previous { found.weight() } else { 0 };
                Ok(count.add(Change::OVERHEAD + found.key().len() + lease_row + previous))
            })?;
            if count.bytes > bytes_max {
                break;
            }
        }
        Ok(count.cost())
    }
}

impl State {
    /// True if the lease exists, and was not renewed after `renewed_at`.
    pub(crate) fn would_expire(&self, lease: LeaseId, renewed_at: Position) -> bool {
        self.leases.get(&lease).is_some_and(|row| row.renewed_at == renewed_at)
    }
}

impl Count {
    /// Adds a key. Returns false if it does not fit.
    fn add(&mut self, bytes: usize) -> bool {
        self.bytes = self.bytes.saturating_add(bytes);
        let fits = self.bytes <= self.bytes_max;
        self.keys += usize::from(fits);
        fits
    }

    fn cost(&self) -> DeletionCost {
        if self.bytes <= self.bytes_max {
            DeletionCost::Fits(self.bytes)
        } else {
            DeletionCost::Exceeds { keys: self.keys }
        }
    }
}

/// The memory that the deletion of a key with a lease takes, in bytes.
pub(crate) fn leased_key_cost(key: &[u8]) -> usize {
    Change::OVERHEAD + key.len() + lease_key_weight(key)
}

/// The same keys as disjoint ranges, in key order. A key is deleted once, however many ranges contain it.
fn union(deletions: &[&DeleteRange]) -> Vec<KeyRange> {
    let mut ranges: Vec<&KeyRange> = deletions.iter().map(|delete| &delete.range).collect();
    ranges.sort_unstable_by_key(|range| range.start.bytes());

    let mut union: Vec<KeyRange> = Vec::new();
    for range in ranges {
        match union.last_mut().filter(|last| last.contains(range.start.bytes())) {
            None => union.push(range.clone()),
            Some(last) => match (&last.end, &range.end) {
                (RangeEnd::Open, _) => {}
                (RangeEnd::Before(end), RangeEnd::Before(other)) if other <= end => {}
                _ => last.end = range.end.clone(),
            },
        }
    }
    union
}
