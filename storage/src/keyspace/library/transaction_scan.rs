//! Reads a prefix within a transaction, and makes the commit fail if the part that was read has changed.
//!
//! Comparing only the keys that a scan returned would miss a key that another write creates among them: a phantom. So
//! each scan adds one comparison of its whole range, which holds if no key there is newer than the transaction's
//! revision. That comparison cannot see a deleted key, so each returned key must also still exist.
//!
//! A scan that stops early guards the range up to its last key. A worker that takes the head of a queue therefore does
//! not conflict with writes at the tail.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::{FusedIterator, Peekable};
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::keyspace::library::scan::Scan;
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::reply::KeyValue;
use crate::model::request::{Compare, CompareResult, CompareTarget, Key, KeyRange, RangeEnd};
use crate::model::types::Revision;

/// The least bytes that the comparison of a key adds to a write, besides the key.
const COMPARE_BYTES_MIN: usize = 4;

/// The keys with a prefix as a transaction sees them, in key order; see
/// [`Transaction::scan_prefix`](crate::Transaction::scan_prefix). An error is its last item.
#[derive(Debug)]
#[must_use = "a scan reads and guards nothing until it is iterated"]
pub struct TransactionScan {
    stored: Peekable<Scan>,
    /// Where the part begins that the scan has not reached.
    rest: Bound<Key>,
    reads: Arc<Mutex<RangeReads>>,
    /// The index of this scan in `RangeReads::scans`.
    index: usize,
    has_ended: bool,
}

/// What the scans of one attempt have read, and the writes that they show.
#[derive(Debug, Default)]
pub(crate) struct RangeReads {
    scans: Vec<ScannedRange>,
    /// The stored keys that were returned. It stops growing once no write could compare them all.
    keys: BTreeSet<Key>,
    compare_bytes: usize,
    command_bytes_max: usize,
    /// The keys that the attempt has written; `None` for a deleted key.
    pub(crate) written: BTreeMap<Key, Option<KeyValue>>,
    /// The first error of a scan.
    pub(crate) failure: Option<Error>,
}

#[derive(Debug)]
struct ScannedRange {
    whole: KeyRange,
    /// The end of the part that was read; `None` before the first step.
    read_until: Option<RangeEnd>,
}

impl TransactionScan {
    pub(crate) fn new(stored: Scan, range: KeyRange, reads: &Arc<Mutex<RangeReads>>) -> TransactionScan {
        let rest = Bound::Included(range.start.clone());
        let scans = &mut lock(reads).scans;
        let index = scans.len();
        scans.push(ScannedRange { whole: range, read_until: None });

        TransactionScan { stored: stored.peekable(), rest, reads: Arc::clone(reads), index, has_ended: false }
    }

    /// The next key of the stored and the written ones.
    fn merge_next(&mut self) -> Result<Option<KeyValue>, Error> {
        loop {
            let next_written = lock(&self.reads).first_written(self.index, self.rest.as_ref());
            let is_before_written = |kv: &KeyValue| next_written.as_ref().is_none_or(|(key, _)| kv.key < *key.bytes());
            if let Some(stored) = self.stored.next_if(|stored| stored.as_ref().map_or(true, is_before_written)) {
                let stored = stored?;
                let key = Key::copy_of(&stored.key)?;
                lock(&self.reads).add_key(&key);
                self.rest = Bound::Excluded(key);
                return Ok(Some(stored));
            }

            // The transaction compares a written key already.
            let Some((key, written)) = next_written else { return Ok(None) };
            self.stored.next_if(|stored| stored.as_ref().is_ok_and(|kv| kv.key == *key.bytes()));
            self.rest = Bound::Excluded(key);
            if written.is_some() {
                return Ok(written);
            }
        }
    }
}

impl Iterator for TransactionScan {
    type Item = Result<KeyValue, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_ended {
            return None;
        }

        let next = self.merge_next();
        self.has_ended = !matches!(next, Ok(Some(_)));

        let mut reads = lock(&self.reads);
        match &next {
            Ok(last) => reads.advance(self.index, last.as_ref()),
            Err(error) => _ = reads.failure.get_or_insert_with(|| error.clone()),
        }
        next.transpose()
    }
}

impl FusedIterator for TransactionScan {}

impl RangeReads {
    pub(crate) fn new(command_bytes_max: usize) -> RangeReads {
        RangeReads { command_bytes_max, ..RangeReads::default() }
    }

    /// The first key of each range. Transactions that scan one prefix take turns at that key.
    pub(crate) fn starts(&self) -> impl Iterator<Item = Key> {
        self.scans.iter().map(|scan| scan.whole.start.clone())
    }

    /// The stored keys that the scans have returned. A retry takes turns at them, so that no update of one comes between.
    pub(crate) fn returned(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter()
    }

    /// The conditions that hold while all that was read is as at `revision`. It leaves out the keys that the caller
    /// compares. Errors: `RequestTooLarge`.
    pub(crate) fn compares(
        &self,
        revision: Revision,
        is_compared: impl Fn(&Key) -> bool,
    ) -> Result<Vec<Compare>, Error> {
        if self.compare_bytes > self.command_bytes_max {
            return Err(Error::RequestTooLarge { size: self.compare_bytes, limit: self.command_bytes_max });
        }

        let mut compares = Vec::new();
        for scan in &self.scans {
            let Some(end) = scan.read_until.clone() else { continue };
            let range = KeyRange { start: scan.whole.start.clone(), end };
            compares.push(Compare {
                range,
                result: CompareResult::Less,
                target: CompareTarget::Mod(revision.next().0),
            });
        }
        for key in self.keys.iter().filter(|key| !is_compared(key)) {
            compares.push(Compare::exists(key)?);
        }
        Ok(compares)
    }

    /// The first written key in the range of a scan, from `rest` on.
    fn first_written(&self, index: usize, rest: Bound<&Key>) -> Option<(Key, Option<KeyValue>)> {
        let scan = self.scans.get(index).expect("a scan is listed from its start");
        let (key, written) = self.written.range::<Key, _>((rest, Bound::Unbounded)).next()?;
        if !scan.whole.contains(key.as_ref()) {
            return None;
        }
        Some((key.clone(), written.clone()))
    }

    fn add_key(&mut self, key: &Key) {
        let is_full = self.compare_bytes > self.command_bytes_max;
        if is_full || self.keys.insert(key.clone()) {
            self.compare_bytes = self.compare_bytes.saturating_add(key.bytes().len() + COMPARE_BYTES_MIN);
        }
    }

    /// Notes that a scan has returned `last`, or has reached its end.
    fn advance(&mut self, index: usize, last: Option<&KeyValue>) {
        let scan = self.scans.get_mut(index).expect("a scan is listed from its start");
        scan.read_until = Some(match last {
            Some(last) => RangeEnd::Before(Bytes::from([last.key.as_ref(), &[0]].concat())),
            None => scan.whole.end.clone(),
        });
    }
}
