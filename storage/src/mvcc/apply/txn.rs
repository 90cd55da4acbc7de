//! Applies a transaction in three steps: chooses its branches, checks their operations, and executes them.
//!
//! The *conditions* are etcd's compares. They choose a *branch*: the operations of `success` or those of `failure`. An
//! operation may be a nested transaction, so a request has a list of branches. One thread applies all requests in
//! order, so nothing can come between a comparison and its swap, and no key is locked.
//!
//! All conditions, those of nested transactions too, see the state before the transaction. Every check precedes the
//! first write, so a transaction takes effect completely or not at all. Only an I/O error or corruption can interrupt
//! the execution. That stops the store before the revision is published, so no reader sees half a transaction. All
//! writes of a transaction share one revision.
//!
//! The *planner*, which groups requests for the WAL, calls `choose` beforehand, and usually logs the branches with the
//! request. A replay then need not evaluate the conditions (`engine/commit/planner/conditions.rs`).

use std::cmp::Ordering;

use crate::model::error::Error;
use crate::model::reply::{KeyValue, OpReply, TxnReply};
use crate::model::request::{At, Compare, CompareResult, CompareTarget, Op, RangeRequest, Txn};
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::apply::branches::{Branches, Taken};
use crate::mvcc::apply::deferred_reads::DeferredRead;
use crate::mvcc::apply::write::RequestWriter;
use crate::mvcc::apply::{Outcome, Reply, State};
use crate::mvcc::read::range::RangeReader;
use crate::mvcc::read::{FoundVersion, Sources};

impl State {
    /// Applies a transaction. `decided` has the branches that the planner chose and logged. Without them, the
    /// conditions are evaluated here, in a replay too.
    pub(super) fn txn(
        &mut self,
        sources: &Sources,
        txn: &Txn,
        decided: Option<&Branches>,
        reads: &mut Vec<DeferredRead>,
    ) -> Outcome {
        let mut writer = RequestWriter::new(sources, self.applied.revision, reads);
        let chosen;
        let branches = match decided {
            Some(branches) => branches,
            None => {
                // The request is logged, so it cannot be refused for its effort.
                chosen = choose(&writer.reader(RevisionPair::MAX), txn, &mut Effort::default())?;
                &chosen
            }
        };

        self.check_txn(&writer, txn, &mut branches.taken())?;
        let mut reply = execute(&mut writer, txn, &mut branches.taken())?;

        self.applied.revision = writer.revision();
        reply.revision = writer.revision();
        Ok(Reply::Txn(reply))
    }

    /// Checks all operations of the chosen branches against the state before the transaction.
    fn check_txn(&self, writer: &RequestWriter<'_>, txn: &Txn, taken: &mut Taken<'_>) -> Result<(), Error> {
        let (_, ops) = taken.branch(txn)?;
        for op in ops {
            match op {
                Op::Range(request) => check_at(request.at, self.applied.compacted, self.applied.revision)?,
                Op::Put(put) => self.check_put(writer, put)?,
                Op::DeleteRange(_) => {}
                Op::Txn(txn) => self.check_txn(writer, txn, taken)?,
            }
        }
        Ok(())
    }
}

/// Executes the operations of the chosen branch in order, nested transactions included.
fn execute(writer: &mut RequestWriter<'_>, txn: &Txn, taken: &mut Taken<'_>) -> Result<TxnReply, Error> {
    let (succeeded, ops) = taken.branch(txn)?;
    let mut responses = Vec::with_capacity(ops.len());
    for op in ops {
        responses.push(match op {
            Op::Range(request) => OpReply::Range(writer.range(request)),
            Op::Put(put) => OpReply::Put(writer.put(put)?),
            Op::DeleteRange(delete) => OpReply::DeleteRange(writer.delete_range(delete)?),
            Op::Txn(txn) => OpReply::Txn(execute(writer, txn, taken)?),
        });
    }
    Ok(TxnReply { revision: writer.revision(), succeeded, responses })
}

/// Runs a read-only transaction at the reader's revision, on the caller's thread and without the WAL. Calls `read` for
/// each range of the chosen branch, with a reader for that range. Returns whether the conditions held.
pub(crate) fn read_only(
    reader: &RangeReader<'_>,
    compacted: Revision,
    txn: &Txn,
    read: &mut dyn FnMut(&RangeReader<'_>, &RangeRequest) -> Result<(), Error>,
) -> Result<bool, Error> {
    debug_assert!(txn.is_read_only(), "a write or a nested transaction would be skipped");
    let branches = choose(reader, txn, &mut Effort::default())?;
    let (succeeded, ops) = branches.taken().branch(txn)?;

    // `read` may send its keys at once, so every revision is checked before the first read.
    let reads = || ops.iter().filter_map(|op| if let Op::Range(read) = op { Some(read) } else { None });
    for request in reads() {
        check_at(request.at, compacted, reader.current)?;
    }
    for request in reads() {
        read(&RangeReader { at: resolve_at(request.at, reader.at), ..*reader }, request)?;
    }
    Ok(succeeded)
}

/// Checks that a revision is neither compacted nor in the future. The compacted revision itself is readable.
///
/// This check alone refuses an old revision. The versions below it may still be stored: the sweep deletes them later,
/// and spares those of kept history (`db/write/sweep.rs`).
///
/// A revision of 0 or below is refused like any other if it is below `compacted`. If not, `resolve_at` reads it as
/// the newest.
pub(crate) fn check_at(at: At, compacted: Revision, current: Revision) -> Result<(), Error> {
    match at {
        At::Latest => Ok(()),
        At::Revision(asked) if asked > current.0 => Err(Error::Future { asked, current: current.0 }),
        At::Revision(asked) if asked < compacted.0 => Err(Error::Compacted { asked, compacted: compacted.0 }),
        At::Revision(_) => Ok(()),
    }
}

/// The revision pair that a read at `at` sees: the last change of that revision. A revision of 0 or below means
/// `newest`.
pub(crate) fn resolve_at(at: At, newest: RevisionPair) -> RevisionPair {
    match at {
        At::Revision(revision) if revision > 0 => RevisionPair::last_of(Revision(revision)),
        _ => newest,
    }
}

/// The cost of evaluating conditions: one unit per key, plus one per 4096 bytes of a compared value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Effort {
    pub(crate) spent: usize,
}

/// How many keys a condition on a range reads at a time. The number is small, because the first key decides most
/// conditions.
pub(crate) const KEYS_PER_STEP: usize = 32;

/// Chooses a transaction's branches from the state before it. Adds the cost to `effort`.
pub(crate) fn choose(reader: &RangeReader<'_>, txn: &Txn, effort: &mut Effort) -> Result<Branches, Error> {
    let mut branches = Branches::default();
    choose_into(reader, txn, effort, &mut branches)?;
    Ok(branches)
}

/// Appends the branch of `txn`, and then those of its nested transactions: the order in which `execute` takes them.
fn choose_into(reader: &RangeReader<'_>, txn: &Txn, effort: &mut Effort, branches: &mut Branches) -> Result<(), Error> {
    let mut succeeded = true;
    for compare in &txn.compares {
        if !holds(reader, compare, effort)? {
            succeeded = false;
            break;
        }
    }

    // A nested transaction counts only if it lies in the chosen branch.
    for op in branches.take(txn, succeeded) {
        if let Op::Txn(txn) = op {
            choose_into(reader, txn, effort, branches)?;
        }
    }
    Ok(())
}

/// True if every key of the range meets the condition. As in etcd, a range without keys counts as one missing key.
fn holds(reader: &RangeReader<'_>, compare: &Compare, effort: &mut Effort) -> Result<bool, Error> {
    let mut holds = missing_key_meets(compare);
    reader.visit_in_chunks(&compare.range, small!(KEYS_PER_STEP, 2), &mut |found| {
        let value_bytes = if compares_value(compare) { found.numbers().value_len } else { 0 };
        effort.spent += 1 + value_bytes / 4096;
        holds = version_meets(reader.sources, &found, compare)?;
        // The first key that fails ends the visit.
        Ok(holds)
    })?;
    Ok(holds)
}

/// True if the version of an existing key meets the condition. Its value is read only if it is compared.
pub(crate) fn version_meets(sources: &Sources, found: &FoundVersion, compare: &Compare) -> Result<bool, Error> {
    let kv = if compares_value(compare) { sources.key_value(found)? } else { found.without_value() };
    Ok(fulfils(compare, &kv))
}

/// True if a missing key meets the condition. All its numbers are 0, and any comparison of its value fails.
pub(crate) fn missing_key_meets(compare: &Compare) -> bool {
    !compares_value(compare) && fulfils(compare, &KeyValue::default())
}

fn compares_value(compare: &Compare) -> bool {
    matches!(compare.target, CompareTarget::Value(_))
}

/// Compares one field of a key. `Unknown` stands for a number that etcd's protocol does not define; etcd accepts those.
fn fulfils(compare: &Compare, kv: &KeyValue) -> bool {
    let ordering = match &compare.target {
        CompareTarget::Version(version) => kv.version.cmp(version),
        CompareTarget::Create(revision) => kv.create_revision.cmp(revision),
        CompareTarget::Mod(revision) => kv.mod_revision.cmp(revision),
        CompareTarget::Lease(lease) => kv.lease.cmp(lease),
        CompareTarget::Value(value) => kv.value.cmp(value),
        CompareTarget::Unknown => Ordering::Equal,
    };
    match compare.result {
        CompareResult::Equal => ordering.is_eq(),
        CompareResult::Greater => ordering.is_gt(),
        CompareResult::Less => ordering.is_lt(),
        CompareResult::NotEqual => ordering.is_ne(),
        CompareResult::Unknown => true,
    }
}
