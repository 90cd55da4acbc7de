//! Evaluates a range request at one revision.
//!
//! `RangeReader::select` scans the range, in which `Sources::scan` finds the newest version at or below the revision of
//! each key. It skips the tombstones, filters and sorts the rest, and applies the limit. `Selected::into_reply` then
//! fetches the values of the remaining keys.
//!
//! A long read works in chunks. Between two chunks it asks its `ReadPermit`, which stops the read if the client is gone
//! or the memory budget is used up.

use std::sync::Arc;

use bytes::Bytes;

use crate::db::DbReader;
use crate::model::error::Error;
use crate::model::permit::ReadPermit;
use crate::model::reply::RangeReply;
use crate::model::request::{Content, Filters, Key, KeyRange, RangeEnd, RangeRequest, SortOrder};
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::read::range_count::RangeCounts;
use crate::mvcc::read::sort::{BestKeys, is_in_key_order};
use crate::mvcc::read::{CachedRead, FoundVersion, KEY_VALUE_BYTES, Sources, fetch_values};

/// The keys in one chunk of a scan: enough to amortise the seek, and few enough to bound the memory and the lock time.
pub(super) const STEP: usize = 1000;

/// The bytes that a scan collects between two checks of the permit.
pub(super) const PERMIT_CHECK_BYTES: usize = 64 << 10;

/// Evaluates ranges at one revision.
pub(crate) struct RangeReader<'a> {
    /// The data to read.
    pub(crate) sources: &'a Sources,
    /// The revision pair to read at. Newer versions are invisible.
    pub(crate) at: RevisionPair,
    /// The store's current revision, for the header of the reply.
    pub(crate) current: Revision,
    /// The cache of counts, which are stored by revision. A read in the middle of a revision must pass `None`.
    pub(crate) counts: Option<&'a RangeCounts>,
    /// The number of keys in the requested range, if the caller knows it.
    pub(crate) known: Option<i64>,
    /// Learns how much memory the read takes, and may stop it between two chunks.
    pub(crate) permit: &'a dyn ReadPermit,
}

impl RangeReader<'_> {
    /// Answers the request.
    pub(crate) fn range(&self, request: &RangeRequest) -> Result<RangeReply, Error> {
        self.select(request)?.into_reply(None, self.permit)
    }

    /// Selects the keys of the request. Fetches values only if the request sorts by value.
    pub(crate) fn select(&self, request: &RangeRequest) -> Result<Selected, Error> {
        let mut selected = Selected {
            revision: self.current,
            more: false,
            count: 0,
            found: Vec::new().into_iter(),
            values: request.content == Content::Full,
            at: self.at.main,
            db: Some(self.sources.db.clone()),
        };
        if request.content == Content::CountOnly {
            selected.count = self.count(&request.range)?;
            return Ok(selected);
        }

        // One key beyond the limit shows whether there are more.
        let limit = usize::try_from(request.limit).unwrap_or(0);
        let kept = if limit > 0 { limit.saturating_add(1) } else { usize::MAX };
        let (mut found, count) = self.collect(request, kept)?;

        selected.count = count;
        selected.more = truncate_to_limit(&mut found, limit);
        selected.found = found.into_iter();
        Ok(selected)
    }

    /// The first `kept` keys in the request's order that pass the filters, and the number of keys in the whole range,
    /// which ignores the filters.
    fn collect(&self, request: &RangeRequest, kept: usize) -> Result<(Vec<FoundVersion>, i64), Error> {
        let range = &request.range;
        let wanted = if limit_comes_first(request) { kept } else { usize::MAX };
        let is_filtered = request.filters != Filters::default();
        let mut best = BestKeys::new(self, request, kept);

        let step = wanted.saturating_add(1).min(small!(STEP, 2));
        let mut visited = 0;
        self.visit_in_chunks(range, step, &mut |mut next| {
            visited += 1;
            if !is_filtered {
                best.push(next)?;
            } else if passes(&request.filters, &next) {
                next.detach();
                best.push(next)?;
            }
            Ok(visited < wanted)
        })?;

        let taken = i64::try_from(visited).unwrap_or(i64::MAX);
        let count = if visited < wanted { taken } else { self.total(range, best.unsorted(), taken)? };
        Ok((best.into_sorted()?, count))
    }

    /// Visits every key that exists in the range, in key order, and fetches no value. `visit` returns false to stop.
    pub(crate) fn visit(
        &self,
        range: &KeyRange,
        visit: &mut dyn FnMut(FoundVersion) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        self.visit_in_chunks(range, small!(STEP, 2), visit)
    }

    /// Like `visit`, with a first chunk of `step` keys. Later chunks grow, because deleted keys may fill many.
    pub(crate) fn visit_in_chunks(
        &self,
        range: &KeyRange,
        mut step: usize,
        visit: &mut dyn FnMut(FoundVersion) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let Some((mut start, end)) = bounds(range) else {
            if let Some(found) = self.single(range)? {
                visit(found)?;
            }
            return Ok(());
        };

        loop {
            let chunk = self.sources.scan(&start, end.as_deref(), self.at, step)?;
            for found in chunk.found.into_iter().filter(|found| !found.is_tombstone()) {
                if !visit(found)? {
                    return Ok(());
                }
            }

            match chunk.next {
                Some(next) => start = next,
                None => return Ok(()),
            }
            if step < small!(STEP, 2) {
                step *= 2;
            }
            self.permit.go_on(0)?;
        }
    }

    /// The first keys of a range that fit in about `max_bytes` of memory, and at least one. If more keys follow, also
    /// returns their range.
    pub(crate) fn portion(
        &self,
        range: &KeyRange,
        max_bytes: usize,
    ) -> Result<(Vec<FoundVersion>, Option<KeyRange>), Error> {
        let mut found = Vec::new();
        let mut rest = None;
        let mut bytes = 0;
        let mut reported = 0;

        self.visit(range, &mut |next| {
            if bytes > max_bytes {
                let start = Key::new(next.key().clone()).expect("a key that follows another is not empty");
                rest = Some(KeyRange { start, end: range.end.clone() });
                return Ok(false);
            }

            bytes += next.weight();
            found.push(next);
            if bytes - reported >= PERMIT_CHECK_BYTES {
                self.permit.go_on(bytes - reported)?;
                reported = bytes;
            }
            Ok(true)
        })?;

        self.permit.go_on(bytes - reported)?;
        Ok((found, rest))
    }

    /// The key, if the range is a single key and that key exists.
    pub(super) fn single(&self, range: &KeyRange) -> Result<Option<FoundVersion>, Error> {
        if range.end != RangeEnd::SingleKey {
            return Ok(None);
        }
        self.sources.get_live(range.start.bytes(), self.at)
    }
}

/// The keys that a request selects. Their values are not fetched yet.
pub(crate) struct Selected {
    /// The store's current revision.
    pub(crate) revision: Revision,
    /// True if the limit has cut keys off.
    pub(crate) more: bool,
    /// The number of keys in the whole range.
    pub(crate) count: i64,
    pub(crate) found: std::vec::IntoIter<FoundVersion>,
    /// True if the request asks for values.
    pub(crate) values: bool,
    /// The revision at which the keys were read.
    pub(crate) at: Revision,
    /// The read transaction from which the values are fetched.
    pub(crate) db: Option<Arc<DbReader>>,
}

impl Selected {
    /// Builds the whole reply. Fetches the values in batches, and checks `permit` after each.
    pub(crate) fn into_reply(
        self,
        cache: Option<CachedRead<'_>>,
        permit: &dyn ReadPermit,
    ) -> Result<RangeReply, Error> {
        let Selected { revision, more, count, values, db, found, .. } = self;
        let kvs = match db {
            Some(db) if values => fetch_values(&db, cache, found, permit)?,
            _ => {
                permit.go_on(found.len() * KEY_VALUE_BYTES)?;
                found.map(FoundVersion::into_key).collect()
            }
        };
        Ok(RangeReply { revision, more, count, kvs })
    }
}

/// The start and the exclusive end of a range; an open range has no end. `None` for a single key or an empty range.
pub(crate) fn bounds(range: &KeyRange) -> Option<(Bytes, Option<Bytes>)> {
    match &range.end {
        RangeEnd::SingleKey => None,
        RangeEnd::Before(_) if range.is_empty() => None,
        RangeEnd::Before(end) => Some((range.start.bytes().clone(), Some(end.clone()))),
        RangeEnd::Open => Some((range.start.bytes().clone(), None)),
    }
}

/// True if the scan may stop at the limit, before the keys are sorted. That requires a request without filters. It must
/// also ask for ascending key order, or name no order: etcd then applies the limit first, whatever the sort target.
pub(crate) fn limit_comes_first(request: &RangeRequest) -> bool {
    request.filters == Filters::default() && (request.order == SortOrder::None || is_in_key_order(request))
}

/// True if the request asks for every key of its range, in key order.
pub(crate) fn lists_whole_range(request: &RangeRequest) -> bool {
    request.limit <= 0
        && request.content != Content::CountOnly
        && request.filters == Filters::default()
        && is_in_key_order(request)
}

/// True if the version's revisions are within the filters. A bound of 0 is no bound.
fn passes(filters: &Filters, found: &FoundVersion) -> bool {
    let within = |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    let numbers = found.numbers();
    within(found.revision_pair().main.0, filters.min_mod_revision, filters.max_mod_revision)
        && within(numbers.create.0, filters.min_create_revision, filters.max_create_revision)
}

/// Truncates to `limit` items, unless that is 0. True if any were removed.
fn truncate_to_limit<T>(items: &mut Vec<T>, limit: usize) -> bool {
    let more = limit > 0 && items.len() > limit;
    if more {
        items.truncate(limit);
    }
    more
}
