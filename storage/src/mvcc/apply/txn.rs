//! Applies a transaction in three steps: chooses its branches, checks their operations, and executes them.
//!
//! All conditions, those of nested transactions too, see the state before the transaction. Every check precedes the
//! first write, so a transaction takes effect completely or not at all. Only an I/O error or corruption can interrupt
//! the execution, and that ends the keyspace. All writes of a transaction share one revision.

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
                chosen = choose(&writer.reader(RevisionPair::MAX), txn, &mut Effort::unbounded())?;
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

/// Runs a read-only transaction at the reader's revision. Calls `read` for each range of the chosen branch, with a
/// reader for that range. Returns whether the conditions held.
pub(crate) fn read_only(
    reader: &RangeReader<'_>,
    compacted: Revision,
    txn: &Txn,
    read: &mut dyn FnMut(&RangeReader<'_>, &RangeRequest) -> Result<(), Error>,
) -> Result<bool, Error> {
    let branches = choose(reader, txn, &mut Effort::unbounded())?;
    let (succeeded, ops) = branches.taken().branch(txn)?;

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
/// A negative revision gets no special treatment here, so after any compaction it counts as compacted.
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
#[derive(Clone, Copy, Debug)]
pub(crate) struct Effort {
    pub(crate) spent: usize,
    pub(crate) limit: usize,
}

impl Effort {
    pub(crate) fn within(limit: usize) -> Effort {
        Effort { spent: 0, limit }
    }

    fn unbounded() -> Effort {
        Effort::within(usize::MAX)
    }

    fn spend(&mut self, value_bytes: usize) -> Result<(), Error> {
        self.spent += 1 + value_bytes / 4096;
        if self.spent > self.limit {
            return Err(Error::TooManyOps { found: self.spent, limit: self.limit });
        }
        Ok(())
    }
}

/// How many keys a condition on a range reads at a time. The number is small, because the first key decides most
/// conditions.
const KEYS_PER_STEP: usize = 32;

/// Chooses a transaction's branches from the state before it. Errors: `TooManyOps` if `effort` exceeds its limit.
pub(crate) fn choose(reader: &RangeReader<'_>, txn: &Txn, effort: &mut Effort) -> Result<Branches, Error> {
    let mut branches = Branches::default();
    choose_into(reader, txn, effort, &mut branches)?;
    Ok(branches)
}

fn choose_into(reader: &RangeReader<'_>, txn: &Txn, effort: &mut Effort, branches: &mut Branches) -> Result<(), Error> {
    let mut succeeded = true;
    // Stays `None` outside a salvage.
    let mut undecidable = None;
    for compare in &txn.compares {
        if !holds(reader, compare, effort, &mut undecidable)? {
            succeeded = false;
            break;
        }
    }
    if succeeded && let Some(found) = undecidable {
        refuse_hollow(reader, &found)?;
    }

    for op in branches.take(txn, succeeded) {
        if let Op::Txn(txn) = op {
            choose_into(reader, txn, effort, branches)?;
        }
    }
    Ok(())
}

/// True if every key of the range meets the condition. An empty range counts as one missing key.
///
/// In a salvage, a key may have lost the compared field. It then counts as meeting the condition, and the first such
/// key is stored in `undecidable`.
fn holds(
    reader: &RangeReader<'_>,
    compare: &Compare,
    effort: &mut Effort,
    undecidable: &mut Option<FoundVersion>,
) -> Result<bool, Error> {
    let mut any = false;
    let mut all = true;
    let needs_value = matches!(compare.target, CompareTarget::Value(_));
    reader.visit_in_chunks(&compare.range, small!(KEYS_PER_STEP, 2), &mut |found| {
        any = true;
        effort.spend(if needs_value { found.numbers().value_len } else { 0 })?;
        if is_undecidable(reader, &found, compare) {
            undecidable.get_or_insert(found);
            return Ok(true);
        }

        let kv = if needs_value { reader.sources.key_value(&found)? } else { found.without_value() };
        all = fulfils(compare, &kv);
        Ok(all)
    })?;

    if any {
        return Ok(all);
    }
    // A missing key has no value to compare, and all its numbers are 0.
    Ok(!needs_value && fulfils(compare, &KeyValue::default()))
}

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

/// False outside a salvage. There, true if the version is *hollow*, and has lost the field that the condition compares.
fn is_undecidable(reader: &RangeReader<'_>, found: &FoundVersion, compare: &Compare) -> bool {
    reader.sources.hollow.as_ref().is_some_and(|hollow| hollow.leaves_open(found.revision_pair(), &compare.target))
}

/// Ends a salvage's replay at this transaction: its branch depends on a field that the version has lost.
fn refuse_hollow(reader: &RangeReader<'_>, found: &FoundVersion) -> Result<(), Error> {
    match &reader.sources.hollow {
        Some(hollow) => Err(hollow.need(found.key(), found.revision_pair())),
        None => Ok(()),
    }
}
