//! What a service knows about a call: its keys, its revision and its details, but never a value.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::Value;
use storage::{Committed, KeyRange, LeaseId, Op, OpReply, Put, PutLease, RangeEnd, Revision, Txn, TxnReply};

use super::AuditLevel;

/// The facts of one call, which its service shares with the edge. Without an audit log there are none.
#[derive(Clone, Debug, Default)]
pub struct AuditRecorder(Option<Arc<Mutex<CallFacts>>>);

impl AuditRecorder {
    pub(super) fn new(level: AuditLevel) -> AuditRecorder {
        AuditRecorder(Some(Arc::new(Mutex::new(CallFacts { level, ..CallFacts::default() }))))
    }

    pub fn of<T>(request: &tonic::Request<T>) -> AuditRecorder {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// Runs `record` only if the facts are wanted.
    pub fn add<T>(&self, record: impl FnOnce(&mut CallFacts) -> T) -> Option<T> {
        self.0.as_ref().map(|facts| record(&mut facts.lock()))
    }

    /// Records the keys of all conditions and branches, until it is known which are written.
    pub fn txn(&self, txn: &Txn) -> AuditedTxn<'_> {
        self.add(|facts| facts.txn(txn));
        AuditedTxn(self, self.0.is_some().then(|| Box::new(txn.clone())))
    }

    pub(super) fn take(&self) -> CallFacts {
        self.add(std::mem::take).unwrap_or_default()
    }
}

/// A transaction that is being committed.
#[derive(Debug)]
pub struct AuditedTxn<'a>(&'a AuditRecorder, Option<Box<Txn>>);

impl AuditedTxn<'_> {
    pub fn committed(self, committed: &Committed<TxnReply>) {
        if let Some((txn, reply)) = self.1.zip(committed.outline()) {
            self.0.add(|facts| facts.committed_txn(&txn, reply));
        }
    }
}

#[derive(Debug, Default)]
pub struct CallFacts {
    pub level: AuditLevel,
    /// The name in a login, if that user exists. Any other may be a mistyped password.
    pub claimed_user: Option<Arc<str>>,
    /// The store's revision after the call's write.
    pub revision: Option<Revision>,
    pub(super) keys: Vec<KeyUse>,
    pub(super) details: Vec<(&'static str, Value)>,
}

#[derive(Debug)]
pub(super) struct KeyUse {
    pub(super) op: &'static str,
    pub(super) range: KeyRange,
    pub(super) lease: Option<LeaseId>,
}

impl CallFacts {
    pub fn detail(&mut self, name: &'static str, value: impl Into<Value>) {
        self.details.push((name, value.into()));
    }

    pub fn member(&mut self, id: u64) {
        self.detail("member", format!("{id:x}"));
    }

    pub fn lease(&mut self, id: i64) {
        self.detail("lease", format!("{id:016x}"));
    }

    pub fn range(&mut self, op: &'static str, range: &KeyRange) {
        self.keys.push(KeyUse { op, range: range.clone(), lease: None });
    }

    pub fn put(&mut self, put: &Put) {
        let lease = if let PutLease::Attach(lease) = put.lease { Some(lease) } else { None };
        self.keys.push(KeyUse { op: "put", range: KeyRange::single(put.key.clone()), lease });
    }

    pub fn txn(&mut self, txn: &Txn) {
        self.keys.clear();
        self.revision = None;

        let mut open = Vec::from(self.enter(txn));
        while let Some(branch) = open.last_mut() {
            match branch.next() {
                Some(Op::Txn(nested)) => open.extend(self.enter(nested)),
                Some(Op::Range(read)) => self.range("read", &read.range),
                Some(op) => self.write(op),
                None => drop(open.pop()),
            }
        }
    }

    /// Records the conditions. Returns the branches, the last one first.
    fn enter<'a>(&mut self, txn: &'a Txn) -> [std::slice::Iter<'a, Op>; 2] {
        txn.compares.iter().for_each(|compare| self.range("read", &compare.range));
        [txn.failure.iter(), txn.success.iter()]
    }

    fn committed_txn(&mut self, txn: &Txn, reply: &TxnReply) {
        self.keys.clear();
        self.revision = Some(reply.revision);

        let mut open = vec![taken(txn, reply)];
        while let Some(branch) = open.last_mut() {
            match branch.next() {
                Some((Op::Txn(nested), OpReply::Txn(reply))) => open.push(taken(nested, reply)),
                Some((op, _)) => self.write(op),
                None => drop(open.pop()),
            }
        }
    }

    fn write(&mut self, op: &Op) {
        match op {
            Op::Put(put) => self.put(put),
            Op::DeleteRange(delete) => {
                // An apiserver deletes one key at a time.
                if delete.range.end != RangeEnd::SingleKey {
                    self.level = AuditLevel::Administration;
                }
                self.range("delete", &delete.range);
            }
            Op::Range(_) | Op::Txn(_) => {}
        }
    }
}

fn taken<'a>(txn: &'a Txn, reply: &'a TxnReply) -> impl Iterator<Item = (&'a Op, &'a OpReply)> {
    let branch = if reply.succeeded { &txn.success } else { &txn.failure };
    branch.iter().zip(&reply.responses)
}
