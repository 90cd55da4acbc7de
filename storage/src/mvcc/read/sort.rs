//! Sorts the result of a range request as etcd does, and holds little more of it than its limit keeps.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;

use crate::model::change::{Change, ChangeKind};
use crate::model::error::Error;
use crate::model::request::{RangeRequest, SortOrder, SortTarget};
use crate::mvcc::read::FoundVersion;
use crate::mvcc::read::range::{PERMIT_CHECK_BYTES, RangeReader};

/// The most keys that a list preallocates.
const PREALLOCATED_KEYS_MAX: usize = 1 << 14;
/// The keys that are collected beyond twice the limit before the worst are dropped. A sort by value collects more,
/// because it reads their values in disk order.
const SPARE_KEYS: usize = 256;
const SPARE_KEYS_BY_VALUE: usize = 16 << 10;
/// The bytes of values that a sort reads between two checks of the permit.
const LOADED_BYTES: usize = 256 << 10;

/// The first keys of a range in the order of a request.
pub(super) struct BestKeys<'a> {
    reader: &'a RangeReader<'a>,
    request: &'a RangeRequest,
    kept: usize,
    /// The worst keys are dropped when `found` has so many.
    found_max: usize,
    /// Keys that the request orders alike are in key order.
    found: Vec<FoundVersion>,
    /// The memory in use, and the most that the permit was told of.
    bytes: usize,
    reported_bytes: usize,
}

impl<'a> BestKeys<'a> {
    /// Keeps the first `kept` keys.
    pub(super) fn new(reader: &'a RangeReader<'a>, request: &'a RangeRequest, kept: usize) -> BestKeys<'a> {
        // Preallocate if the count is known: a growing list is copied repeatedly.
        let known = reader.known.and_then(|known| usize::try_from(known).ok()).unwrap_or(0);
        let found = Vec::with_capacity(kept.min(known).min(PREALLOCATED_KEYS_MAX));
        let spare = if request.target == SortTarget::Value { SPARE_KEYS_BY_VALUE } else { SPARE_KEYS };
        let found_max = kept.saturating_mul(2).saturating_add(small!(spare, 0));
        BestKeys { reader, request, kept, found_max, found, bytes: 0, reported_bytes: 0 }
    }

    /// Adds the next key in key order.
    #[inline]
    pub(super) fn push(&mut self, found: FoundVersion) -> Result<(), Error> {
        self.bytes += found.weight();
        self.found.push(found);
        if self.bytes >= self.reported_bytes + PERMIT_CHECK_BYTES {
            self.report()?;
        }

        if self.found.len() >= self.found_max {
            self.sort()?;
            self.found.iter_mut().for_each(FoundVersion::detach);
        }
        Ok(())
    }

    /// The keys as they were added, if no more than `kept` were.
    pub(super) fn unsorted(&self) -> &[FoundVersion] {
        &self.found
    }

    pub(super) fn into_sorted(mut self) -> Result<Vec<FoundVersion>, Error> {
        self.report()?;
        if !is_in_key_order(self.request) {
            self.sort()?;
        }
        Ok(self.found)
    }

    /// Sorts the keys, and drops all but the first `kept`.
    fn sort(&mut self) -> Result<(), Error> {
        let order = self.request.order;
        match self.request.target {
            SortTarget::Key if order == SortOrder::Descend => self.found.sort_by(|a, b| b.key().cmp(a.key())),
            SortTarget::Key => {}
            SortTarget::Value => return self.sort_by_value(),
            SortTarget::Version => sort_by_number(&mut self.found, order, |found| found.numbers().version),
            SortTarget::Create => sort_by_number(&mut self.found, order, |found| found.numbers().create.0),
            SortTarget::Mod => sort_by_number(&mut self.found, order, |found| found.revision_pair().main.0),
        }
        self.found.truncate(self.kept);
        self.bytes = self.found.iter().map(FoundVersion::weight).sum();
        Ok(())
    }

    /// Reads the values in disk order, and drops the worst keys as it goes.
    fn sort_by_value(&mut self) -> Result<(), Error> {
        let mut unread: Vec<_> = self.found.extract_if(.., |found| found.value_in_changes().is_some()).collect();
        unread.sort_unstable_by_key(FoundVersion::revision_pair);

        let mut unread = unread.iter();
        while unread.len() > 0 {
            let batch = unread.as_slice();
            let mut wanted = Vec::new();
            let mut bytes = 0;
            while bytes < small!(LOADED_BYTES, 1)
                && let Some(found) = unread.next()
            {
                wanted.push((wanted.len(), found.revision_pair()));
                bytes += loaded_bytes(found);
            }

            self.bytes += bytes;
            self.report()?;
            self.reader.sources.db.each_value(&mut wanted, |position, value| {
                self.found.extend(batch.get(position).map(|found| loaded(found, value)));
            })?;
            if self.found.len() / 2 >= self.kept {
                self.keep_best_values();
                self.bytes += unread.len() * size_of::<FoundVersion>();
            }
        }
        self.keep_best_values();
        Ok(())
    }

    fn keep_best_values(&mut self) {
        let is_descending = self.request.order == SortOrder::Descend;
        let compare = |a: &FoundVersion, b: &FoundVersion| match a.value_in_memory().cmp(&b.value_in_memory()) {
            Ordering::Equal => a.key().cmp(b.key()),
            order if is_descending => order.reverse(),
            order => order,
        };
        if self.found.len() > self.kept {
            self.found.select_nth_unstable_by(self.kept, compare);
            self.found.truncate(self.kept);
        }
        self.found.sort_unstable_by(compare);
        self.bytes = self.found.iter().map(loaded_bytes).sum();
    }

    /// Tells the permit by how much the memory has exceeded its earlier peak.
    fn report(&mut self) -> Result<(), Error> {
        let more = self.bytes.saturating_sub(self.reported_bytes);
        self.reported_bytes += more;
        self.reader.permit.go_on(more)
    }
}

/// True if the request asks for ascending key order.
pub(super) fn is_in_key_order(request: &RangeRequest) -> bool {
    request.target == SortTarget::Key && request.order != SortOrder::Descend
}

/// A stable sort, so ties stay in key order in both directions, as in etcd.
fn sort_by_number(found: &mut [FoundVersion], order: SortOrder, number: impl Fn(&FoundVersion) -> i64) {
    found.sort_by_cached_key(|found| if order == SortOrder::Descend { !number(found) } else { number(found) });
}

/// Attaches the fetched value to a version by converting the version to an in-memory change.
fn loaded(found: &FoundVersion, value: Bytes) -> FoundVersion {
    let numbers = found.numbers();
    let kind = ChangeKind::Put { create: numbers.create, version: numbers.version, lease: numbers.lease, value };
    FoundVersion::Memtables(Arc::new(Change {
        key: Bytes::copy_from_slice(found.key()),
        at: found.revision_pair(),
        kind,
    }))
}

/// The memory of a version once it is `loaded`.
fn loaded_bytes(found: &FoundVersion) -> usize {
    size_of::<FoundVersion>() + size_of::<Change>() + found.key().len() + found.numbers().value_len
}
