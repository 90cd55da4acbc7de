//! Estimates the size of a transaction's reply in advance, because an executed transaction cannot be refused.

use crate::engine::shared::View;
use crate::keyspace::handles::ServerHandle;
use crate::model::error::Error;
use crate::model::permit::ReadPermit;
use crate::model::request::{At, Content, KeyRange, Op, RangeRequest, Txn};
use crate::model::types::RevisionPair;
use crate::mvcc::apply::txn::resolve_at;
use crate::mvcc::read::KEY_VALUE_BYTES;
use crate::mvcc::read::range::{RangeReader, limit_comes_first};

impl ServerHandle<'_> {
    /// Estimates an upper bound for the bytes of a transaction's reply, over all branches, at the current revision.
    /// Stops soon after passing `limit`. Blocks on the disk. Errors: the permit's, `Io`, `Corrupt`.
    pub fn answer_bytes(self, txn: &Txn, limit: usize, permit: &dyn ReadPermit) -> Result<usize, Error> {
        let mut size = AnswerSize { view: self.0.inner.shared.view(), permit, limit, bytes: 0 };
        let mut open = vec![txn];
        while let Some(txn) = open.pop() {
            for op in txn.success.iter().chain(&txn.failure) {
                match op {
                    Op::Range(request) => size.range(request)?,
                    Op::Put(put) if put.prev_kv => size.before(&KeyRange::single(put.key.clone()))?,
                    Op::DeleteRange(delete) if delete.prev_kv => size.before(&delete.range)?,
                    Op::Put(_) | Op::DeleteRange(_) => {}
                    Op::Txn(within) => open.push(within),
                }
                if size.bytes > limit {
                    return Ok(size.bytes);
                }
            }
        }
        Ok(size.bytes)
    }
}

struct AnswerSize<'a> {
    view: View,
    permit: &'a dyn ReadPermit,
    limit: usize,
    bytes: usize,
}

impl AnswerSize<'_> {
    fn range(&mut self, request: &RangeRequest) -> Result<(), Error> {
        let wanted = match usize::try_from(request.limit) {
            Ok(limit) if limit > 0 && limit_comes_first(request) => limit,
            _ => usize::MAX,
        };
        match request.content {
            Content::CountOnly => Ok(()),
            content => self.add(&request.range, request.at, content == Content::Full, wanted),
        }
    }

    /// Adds the previous versions that a write to `range` returns.
    fn before(&mut self, range: &KeyRange) -> Result<(), Error> {
        self.add(range, At::Latest, true, usize::MAX)
    }

    fn add(&mut self, range: &KeyRange, at: At, values: bool, mut wanted: usize) -> Result<(), Error> {
        let AnswerSize { view, permit, limit, bytes } = self;
        let at = resolve_at(at, RevisionPair::last_of(view.current));
        let sources = &view.sources;
        let current = view.current;
        let reader = RangeReader { sources, at, current, counts: None, known: None, permit: *permit };
        reader.visit(range, &mut |found| {
            let value_len = if values { found.numbers().value_len } else { 0 };
            *bytes += KEY_VALUE_BYTES + found.key().len() + value_len;
            wanted -= 1;
            Ok(wanted > 0 && *bytes <= *limit)
        })
    }
}
