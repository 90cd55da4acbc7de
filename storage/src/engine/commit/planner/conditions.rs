//! Evaluates the conditions of transactions before their frame is logged.
//!
//! Usually the frame records the chosen branches, so neither `apply` nor a replay reads the compared keys. Both do
//! evaluate the conditions again in three cases:
//!
//! - An earlier command of the same frame may change a compared key. The planner sees only the state before the frame.
//! - The transaction has more than `BRANCHES_MAX` branches to record.
//! - On a member, another frame was applied between the planning and this frame. `apply` detects that by itself.
//!
//! The result is deterministic in each case, because it depends only on the WAL.

use std::collections::HashSet;

use bytes::Bytes;

use crate::engine::commit::planner::Store;
use crate::engine::queue::Queued;
use crate::model::error::Error;
use crate::model::request::{Compare, KeyRange, Op, RangeEnd, Txn};
use crate::mvcc::apply::branches::{Branches, Taken};
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::txn::Effort;

/// The most branches that are logged for one command. This many fit into a frame even beside the largest command.
const BRANCHES_MAX: usize = 512;

/// The evaluation of one command's conditions.
pub(super) struct Decision {
    /// The branches to log; `None` if `apply` must evaluate the conditions again. An error refuses the command.
    pub(super) branches: Result<Option<Branches>, Error>,
    pub(super) effort: usize,
    /// The effort that `apply` and each replay spend again.
    pub(super) replay_effort: usize,
}

/// The keys that the commands of a frame may change.
#[derive(Default)]
pub(super) struct WrittenKeys {
    /// How many of the frame's commands are included. They are added only when a condition needs them.
    commands: usize,
    keys: HashSet<Bytes>,
    ranges: Vec<KeyRange>,
    /// A lease is revoked or expires, which may delete any key.
    ends_lease: bool,
}

impl WrittenKeys {
    /// Evaluates the conditions of a command, if it has any. `earlier` are the frame's commands so far.
    pub(super) fn decide(&mut self, store: &impl Store, earlier: &[Queued], queued: &Queued) -> Option<Decision> {
        let txn = conditional(&queued.command)?;
        earlier.iter().skip(self.commands).for_each(|queued| self.add(&queued.command));
        self.commands = earlier.len();

        let mut effort = Effort::default();
        let chosen = store.choose(txn, &mut effort);
        let has_too_many_branches = chosen.as_ref().is_ok_and(|branches| branches.len() > BRANCHES_MAX);
        let is_evaluated_again = has_too_many_branches || self.affects(txn);

        let branches = chosen.map(|branches| if is_evaluated_again { None } else { Some(branches) });
        let replay_effort = if is_evaluated_again { effort.spent } else { 0 };
        Some(Decision { branches, effort: effort.spent, replay_effort })
    }

    fn add(&mut self, command: &Command) {
        match command.action() {
            Command::Put(put) => {
                self.keys.insert(put.key.bytes().clone());
            }
            Command::DeleteRange(delete) => self.add_range(&delete.range),
            Command::Txn(txn, Some(branches)) => self.add_branch(txn, &mut branches.taken()),
            Command::Txn(txn, None) => [&txn.success, &txn.failure].into_iter().for_each(|ops| self.add_ops(ops, None)),
            Command::LeaseRevoke(_) | Command::LeaseExpire(..) => self.ends_lease = true,
            _ => {}
        }
    }

    fn add_branch(&mut self, txn: &Txn, taken: &mut Taken<'_>) {
        if let Ok((_, ops)) = taken.branch(txn) {
            self.add_ops(ops, Some(taken));
        }
    }

    fn add_ops(&mut self, ops: &[Op], mut taken: Option<&mut Taken<'_>>) {
        for op in ops {
            match (op, &mut taken) {
                (Op::Put(put), _) => {
                    self.keys.insert(put.key.bytes().clone());
                }
                (Op::DeleteRange(delete), _) => self.add_range(&delete.range),
                (Op::Txn(txn), Some(taken)) => self.add_branch(txn, taken),
                (Op::Txn(txn), None) => {
                    [&txn.success, &txn.failure].into_iter().for_each(|ops| self.add_ops(ops, None));
                }
                (Op::Range(_), _) => {}
            }
        }
    }

    fn add_range(&mut self, range: &KeyRange) {
        if range.end == RangeEnd::SingleKey {
            self.keys.insert(range.start.bytes().clone());
        } else {
            self.ranges.push(range.clone());
        }
    }

    /// True if a condition of `txn` reads a key that may change.
    fn affects(&self, txn: &Txn) -> bool {
        let nothing = self.keys.is_empty() && self.ranges.is_empty();
        self.ends_lease || (!nothing && conditions(txn).any(|compare| self.overlaps(&compare.range)))
    }

    /// True if a written key may lie in `range`. Two ranges of several keys always count as overlapping.
    fn overlaps(&self, range: &KeyRange) -> bool {
        match range.end {
            RangeEnd::SingleKey => {
                let key = range.start.bytes();
                self.keys.contains(key) || self.ranges.iter().any(|written| written.contains(key))
            }
            _ => !self.ranges.is_empty() || self.keys.iter().any(|key| range.contains(key)),
        }
    }
}

/// The command's transaction, if it has conditions.
fn conditional(command: &Command) -> Option<&Txn> {
    match command.action() {
        Command::Txn(txn, _) if conditions(txn).next().is_some() => Some(txn),
        _ => None,
    }
}

/// All conditions of a transaction and of its nested transactions.
fn conditions(txn: &Txn) -> impl Iterator<Item = &Compare> {
    txn.with_nested().flat_map(|txn| &txn.compares)
}
