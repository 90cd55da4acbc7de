//! Evaluates conditions before a frame is written. The log records the chosen branches, so a replay need not read the
//! compared keys. A transaction with too costly conditions is refused before it is logged.

use std::collections::HashSet;

use crate::api::error::Error;
use crate::api::permit::ToTheEnd;
use crate::api::request::{Compare, KeyRange, Op, RangeEnd, Txn};
use crate::api::types::{Revision, RevisionPair};
use crate::apply::branches::{Branches, Taken};
use crate::apply::command::Command;
use crate::apply::txn::{Effort, choose};
use crate::engine::queue::Queued;
use crate::read::Sources;
use crate::read::range::RangeReader;

/// The decision on one command of the next frame.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Log the command unchanged. It has no conditions, or apply evaluates them: an earlier command in the frame may
    /// change the compared keys, or there are too many branches to log.
    AsItIs,
    Decided(Branches),
    Refused(Error),
}

/// The `Effort` limit for the conditions of one frame, since every caller waits for the whole frame. Further commands
/// move to the next frame.
const EFFORT_OF_FRAME: usize = 10_000;
/// The `Effort` limit per frame for conditions left to apply, which a replay evaluates again.
const EFFORT_LEFT: usize = 1000;
/// The most branches logged for a command. This many fit in a frame beside the largest command.
const BRANCHES_MAX: usize = 512;

/// Returns a verdict for each command of the next frame, which ends early when an effort limit is passed. Returns no
/// verdicts if no command has conditions. Errors: `Io`.
pub(super) fn decide(sources: &Sources, current: Revision, commands: &[Queued]) -> Result<Vec<Verdict>, Error> {
    if !commands.iter().any(|queued| conditional(&queued.command).is_some()) {
        return Ok(Vec::new());
    }
    let mut verdicts = Vec::with_capacity(commands.len());
    let mut written = WrittenKeys::default();
    let mut spent = 0;
    let mut left = 0;
    for queued in commands {
        let verdict = match conditional(&queued.command) {
            None => Verdict::AsItIs,
            Some(txn) => {
                let reader = RangeReader {
                    sources,
                    at: RevisionPair::MAX,
                    current,
                    counts: None,
                    known: None,
                    permit: &ToTheEnd,
                };
                let mut effort = Effort::within(queued.effort_max);
                let chosen = choose(&reader, txn, &mut effort);
                spent += effort.spent;
                let changing = written.concerns(txn);
                left += if changing { effort.spent } else { 0 };
                if (spent > EFFORT_OF_FRAME || left > EFFORT_LEFT) && !verdicts.is_empty() {
                    break;
                }
                match chosen {
                    Ok(branches) if changing || branches.len() > BRANCHES_MAX => Verdict::AsItIs,
                    Ok(branches) => Verdict::Decided(branches),
                    Err(error @ Error::Io { .. }) => return Err(error),
                    Err(error) => Verdict::Refused(error),
                }
            }
        };
        match &verdict {
            Verdict::AsItIs => written.add(&queued.command, None),
            Verdict::Decided(branches) => written.add(&queued.command, Some(branches)),
            Verdict::Refused(_) => {}
        }
        verdicts.push(verdict);
    }
    Ok(verdicts)
}

/// The transaction, if it has conditions.
fn conditional(command: &Command) -> Option<&Txn> {
    match command.action() {
        Command::Txn(txn, _) => conditions(txn).next().is_some().then_some(txn),
        _ => None,
    }
}

/// All conditions of a transaction, those of the transactions within included.
fn conditions(txn: &Txn) -> impl Iterator<Item = &Compare> {
    txn.with_nested().flat_map(|txn| &txn.compares)
}

/// The keys that the commands of a frame may change.
#[derive(Default)]
struct WrittenKeys<'a> {
    keys: HashSet<&'a [u8]>,
    ranges: Vec<&'a KeyRange>,
    /// A lease is revoked or expires, which may delete any key.
    of_leases: bool,
}

impl<'a> WrittenKeys<'a> {
    fn add(&mut self, command: &'a Command, decided: Option<&Branches>) {
        match command.action() {
            Command::Put(put) => {
                self.keys.insert(put.key.bytes());
            }
            Command::DeleteRange(delete) => self.add_range(&delete.range),
            Command::Txn(txn, _) => match decided {
                Some(branches) => self.add_branch(txn, &mut branches.taken()),
                None => [&txn.success, &txn.failure].into_iter().for_each(|ops| self.add_ops(ops, None)),
            },
            Command::LeaseRevoke(_) | Command::LeaseExpire(..) => self.of_leases = true,
            _ => {}
        }
    }

    fn add_branch(&mut self, txn: &'a Txn, taken: &mut Taken<'_>) {
        if let Ok((_, ops)) = taken.branch(txn) {
            self.add_ops(ops, Some(taken));
        }
    }

    fn add_ops(&mut self, ops: &'a [Op], mut taken: Option<&mut Taken<'_>>) {
        for op in ops {
            match (op, &mut taken) {
                (Op::Put(put), _) => {
                    self.keys.insert(put.key.bytes());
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

    fn add_range(&mut self, range: &'a KeyRange) {
        if range.end == RangeEnd::SingleKey {
            self.keys.insert(range.start.bytes());
        } else {
            self.ranges.push(range);
        }
    }

    /// True if a condition of `txn` reads a key that may change.
    fn concerns(&self, txn: &Txn) -> bool {
        let nothing = self.keys.is_empty() && self.ranges.is_empty();
        self.of_leases || (!nothing && conditions(txn).any(|compare| self.meets(&compare.range)))
    }

    fn meets(&self, range: &KeyRange) -> bool {
        match range.end {
            RangeEnd::SingleKey => {
                let key = range.start.bytes();
                self.keys.contains(key.as_ref()) || self.ranges.iter().any(|written| written.contains(key))
            }
            _ => !self.ranges.is_empty() || self.keys.iter().any(|key| range.contains(key)),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use super::*;
    use crate::api::request::{CompareResult, CompareTarget, Key, Put, PutLease, PutValue};
    use crate::base::Base;
    use crate::fs::FileSystem;
    use crate::fs::sim::SimFs;

    fn put(key: &str) -> Op {
        let key = Key::new(key.to_owned()).unwrap();
        let value = PutValue::Set("value".into());
        Op::Put(Put { key, value, lease: PutLease::Detach, prev_kv: false })
    }

    /// If nothing lies in `range`, puts `key`.
    fn create(range: KeyRange, key: &str) -> Txn {
        let absent = Compare { range, result: CompareResult::Equal, target: CompareTarget::Version(0) };
        Txn { compares: vec![absent], success: vec![put(key)], failure: Vec::new() }
    }

    fn single(key: &str) -> KeyRange {
        KeyRange::single(Key::new(key.to_owned()).unwrap())
    }

    fn queued(txn: Txn) -> Queued {
        Queued { command: Command::Txn(txn, None), bytes: 1, effort_max: 100, reply: None, called: None }
    }

    /// The verdicts on an empty keyspace: `d` decided, `-` unchanged, `x` refused.
    fn decided(txns: Vec<Txn>) -> String {
        let fs: Arc<dyn FileSystem> = Arc::new(SimFs::new());
        let base = Base::create(&fs, Path::new("/base.redb"), 1 << 20).unwrap();
        let commands: Vec<Queued> = txns.into_iter().map(queued).collect();
        let verdicts = decide(&Sources::of_base(base.snapshot().unwrap()), Revision(1), &commands).unwrap();
        let letter = |verdict: &Verdict| match verdict {
            Verdict::AsItIs => '-',
            Verdict::Decided(_) => 'd',
            Verdict::Refused(_) => 'x',
        };
        verdicts.iter().map(letter).collect()
    }

    #[test]
    fn a_condition_is_decided_unless_a_command_before_it_may_change_what_it_looks_at() {
        assert_eq!(decided(vec![create(single("a"), "a"), create(single("b"), "b")]), "dd");
        assert_eq!(decided(vec![create(single("a"), "a"), create(single("a"), "a")]), "d-");
        assert_eq!(decided(vec![create(single("a"), "b"), create(KeyRange::all(), "c")]), "d-");
        let unconditional = Txn { success: vec![put("a")], ..Txn::default() };
        assert_eq!(decided(vec![unconditional.clone()]), "", "nothing is to be decided");
        assert_eq!(decided(vec![unconditional, create(single("a"), "a"), create(single("b"), "a")]), "--d");
    }

    #[test]
    fn a_branch_that_is_not_taken_changes_nothing() {
        let mut idle = create(single("a"), "b");
        idle.compares.first_mut().unwrap().result = CompareResult::NotEqual;
        assert_eq!(decided(vec![idle, create(single("b"), "c")]), "dd");
    }
}
