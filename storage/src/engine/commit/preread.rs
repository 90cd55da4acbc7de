//! Reads the rows that `apply` will need, before their frame is logged.
//!
//! A logged frame cannot be refused. If `apply` met a corrupt row, the keyspace would end, and so would every later
//! start that replays the frame. So a write to such a row is refused here, alone, and a lease with such a key does not
//! expire. `apply` gets the versions that were found, so a put still costs one lookup in the database file.

use bytes::Bytes;

use crate::engine::commit::Committer;
use crate::engine::commit::frames::refuse;
use crate::engine::commit::own_frame::{OwnFrame, Preread};
use crate::engine::queue::Queued;
use crate::model::error::Error;
use crate::model::request::{CompareTarget, KeyRange, Op, Put, PutValue, RangeEnd, Txn};
use crate::model::types::{LeaseId, RevisionPair};
use crate::mvcc::apply::branches::Taken;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::{State, permissions};
use crate::mvcc::read::{FoundVersion, PrereadVersions, Sources};

/// The most versions that are kept for `apply`. It looks further ones up again.
const KNOWN_MAX: usize = 16_384;
/// The keys that a range reads at a time. Few, because a key can be as large as a request.
const RANGE_STEP: usize = 64;

impl Committer {
    /// Refuses the frame's commands that would meet corruption, and sets such expiries aside. Errors: `Io`; `Corrupt`
    /// if a single node's database file takes no more commits.
    pub(super) fn refuse_corrupt(&self, frame: &mut OwnFrame) -> Result<(), Error> {
        let shared = &self.shared;
        let commands = &mut frame.commands;
        if !shared.sequencer.is_shared()
            && let Err(error) = shared.db().verdict().check_writable()
        {
            commands.drain(..).for_each(|queued| refuse(shared, queued, Error::CorruptAlarm));
            return Err(error);
        }

        let sources = shared.published().sources.clone();
        let mut reader = RowReader {
            sources: &sources,
            state: &self.state,
            known: PrereadVersions::new(),
            keys_hint: commands.len(),
        };
        let mut next = 0;
        while let Some(queued) = commands.get(next) {
            match reader.command(queued) {
                Ok(()) => next += 1,
                Err(error @ Error::Corrupt { .. }) => refuse(shared, commands.remove(next), error),
                Err(error) => return Err(error),
            }
        }

        for expiry in std::mem::take(&mut frame.expiries) {
            let expires = self.state.would_expire(expiry.id, expiry.renewed_at);
            match if expires { reader.lease(expiry.id) } else { Ok(()) } {
                Ok(()) => frame.expiries.push(expiry),
                Err(error @ Error::Corrupt { .. }) => {
                    shared.lease_clock.set_aside(expiry, &error, shared.clock.monotonic());
                }
                Err(error) => return Err(error),
            }
        }

        let known = reader.known;
        if !known.is_empty() {
            frame.preread = Preread::new(&sources.db, known);
        }
        Ok(())
    }
}

/// Makes the reads of `apply`, and changes nothing.
struct RowReader<'a> {
    sources: &'a Sources,
    state: &'a State,
    known: PrereadVersions,
    /// About the number of keys in the frame.
    keys_hint: usize,
}

impl RowReader<'_> {
    fn command(&mut self, queued: &Queued) -> Result<(), Error> {
        if let Some(caller) = queued.command.caller()
            && self.state.access.is_enabled()
        {
            for lease in permissions::leases(queued.command.action()) {
                // `apply` gives the verdict.
                let _ = permissions::lease_writable(&self.state.access, self.sources, caller, lease)?;
            }
        }

        match queued.command.action() {
            Command::Put(put) => self.put(put),
            Command::DeleteRange(delete) => self.deletion(&delete.range),
            Command::Txn(txn, Some(branches)) => self.decided(txn, &mut branches.taken()),
            Command::Txn(txn, None) => self.undecided(txn),
            Command::LeaseRevoke(lease) => self.lease(*lease),
            Command::Replicate(record) => record.changes().iter().try_for_each(|change| self.key(&change.key)),
            _ => Ok(()),
        }
    }

    fn decided(&mut self, txn: &Txn, taken: &mut Taken<'_>) -> Result<(), Error> {
        for op in taken.branch(txn)?.1 {
            match op {
                Op::Txn(nested) => self.decided(nested, taken)?,
                op => self.write(op)?,
            }
        }
        Ok(())
    }

    /// `apply` may take any branch. After earlier commands of the frame, any condition may hold up to its last key.
    fn undecided(&mut self, txn: &Txn) -> Result<(), Error> {
        for compare in txn.with_nested().flat_map(|txn| &txn.compares) {
            self.visit(&compare.range, &mut |found| {
                if matches!(compare.target, CompareTarget::Value(_)) {
                    self.sources.key_value(&found)?;
                }
                Ok(true)
            })?;
        }

        txn.with_nested().flat_map(|txn| txn.success.iter().chain(&txn.failure)).try_for_each(|op| self.write(op))
    }

    /// The caller runs a transaction's reads, after `apply`.
    fn write(&mut self, op: &Op) -> Result<(), Error> {
        match op {
            Op::Put(put) => self.put(put),
            Op::DeleteRange(delete) => self.deletion(&delete.range),
            Op::Range(_) | Op::Txn(_) => Ok(()),
        }
    }

    fn put(&mut self, put: &Put) -> Result<(), Error> {
        if put.value == PutValue::Keep
            && let Some(found) = self.sources.get_live(put.key.bytes(), RevisionPair::MAX)?
        {
            self.sources.key_value(&found)?;
        }
        self.key(put.key.bytes())
    }

    fn deletion(&mut self, range: &KeyRange) -> Result<(), Error> {
        if range.end == RangeEnd::SingleKey {
            return self.key(range.start.bytes());
        }
        self.visit(range, &mut |_| Ok(true))
    }

    fn lease(&self, lease: LeaseId) -> Result<(), Error> {
        self.sources.visit_lease_versions(lease, &mut drop)
    }

    fn key(&mut self, key: &Bytes) -> Result<(), Error> {
        if self.sources.memtables().any(|memtable| memtable.read().keys.contains_key(key)) {
            return Ok(());
        }

        let stored = self.sources.db.get_live(key, RevisionPair::MAX)?;
        if self.known.is_empty() {
            self.known.reserve(self.keys_hint);
        }
        if self.known.len() < KNOWN_MAX {
            self.known.insert(key.clone(), stored);
        }
        Ok(())
    }

    fn visit(&self, range: &KeyRange, visit: &mut dyn FnMut(FoundVersion) -> Result<bool, Error>) -> Result<(), Error> {
        let reader = self.state.newest_reader(self.sources);
        reader.visit_in_chunks(range, RANGE_STEP, visit)
    }
}
