//! A range request evaluated at one revision: which keys, in which order, how many.

use std::sync::Arc;

use bytes::Bytes;

use crate::api::change::{Change, ChangeKind};
use crate::api::error::Error;
use crate::api::permit::ReadPermit;
use crate::api::reply::{KeyValue, RangeReply};
use crate::api::request::{Content, Filters, Key, KeyRange, RangeEnd, RangeRequest, SortOrder, SortTarget};
use crate::api::types::{Revision, RevisionPair};
use crate::base::BaseReader;
use crate::read::tally::RangeCounts;
use crate::read::{FoundVersion, KEY_VALUE_BYTES, Sources, fetched_in_steps};

/// Keys looked at in one step of a scan: enough to amortise the seek, few enough to bound memory and lock time.
const STEP: usize = 1000;

/// The most keys that a result list preallocates.
const PREALLOCATED_KEYS_MAX: usize = 1 << 16;

/// The bytes that a scan collects between two permit checks.
const ASK_BYTES: usize = 64 << 10;

/// Evaluates ranges at one revision.
pub(crate) struct RangeReader<'a> {
    /// The data to read.
    pub(crate) sources: &'a Sources,
    /// Changes above this place are invisible.
    pub(crate) at: RevisionPair,
    /// The store's revision, for the reply.
    pub(crate) current: Revision,
    /// Cached counts; `None` when reading the state between two revisions.
    pub(crate) counts: Option<&'a RangeCounts>,
    /// The number of keys in the requested range, if known.
    pub(crate) known: Option<i64>,
    /// Asked between two steps.
    pub(crate) permit: &'a dyn ReadPermit,
}

/// The keys that a request selects. Their values are not fetched yet.
pub(crate) struct Selected {
    pub(crate) revision: Revision,
    pub(crate) more: bool,
    pub(crate) count: i64,
    pub(crate) found: std::vec::IntoIter<FoundVersion>,
    pub(crate) values: bool,
    /// The revision that it was read at.
    pub(crate) at: Revision,
    pub(crate) base: Option<Arc<BaseReader>>,
}

impl Selected {
    /// Builds the whole reply. Fetches the values in steps and checks `permit` between them.
    pub(crate) fn into_reply(self, permit: &dyn ReadPermit) -> Result<RangeReply, Error> {
        let Selected { revision, more, count, values, base, found, .. } = self;
        let kvs = match base {
            Some(base) if values => fetched_in_steps(&base, found.as_slice(), permit)?,
            _ => {
                permit.go_on(found.len() * KEY_VALUE_BYTES)?;
                found.as_slice().iter().map(FoundVersion::without_value).collect()
            }
        };
        Ok(RangeReply { revision, more, count, kvs })
    }
}

impl RangeReader<'_> {
    /// Evaluates the request.
    pub(crate) fn range(&self, request: &RangeRequest) -> Result<RangeReply, Error> {
        self.select(request)?.into_reply(self.permit)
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
            base: Some(self.sources.base.clone()),
        };
        if request.content == Content::CountOnly {
            selected.count = self.count(&request.range)?;
            return Ok(selected);
        }
        let limit = usize::try_from(request.limit).unwrap_or(0);
        let wanted = if limit > 0 && limit_comes_first(request) { limit.saturating_add(1) } else { usize::MAX };
        let (mut found, count) = self.collect(request, wanted)?;
        if by_value(request) {
            let kvs = fetched_in_steps(&self.sources.base, &found, self.permit)?;
            self.permit.go_on(found.len() * std::mem::size_of::<Change>())?;
            found = found.iter().zip(kvs).map(|(found, kv)| loaded(found, kv)).collect();
        }
        sort(&mut found, request);
        selected.count = count;
        selected.more = cut(&mut found, limit);
        selected.found = found.into_iter();
        Ok(selected)
    }

    /// Visits every key in the range, without values, for conditions and deletions. `visit` returns false to stop.
    pub(crate) fn visit(
        &self,
        range: &KeyRange,
        visit: &mut dyn FnMut(FoundVersion) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        self.visit_in_steps(range, small!(STEP, 2), visit)
    }

    /// Like `visit`, scanning `step` keys at a time.
    pub(crate) fn visit_in_steps(
        &self,
        range: &KeyRange,
        step: usize,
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
            self.permit.go_on(0)?;
        }
    }

    /// The first keys of a range, about `max_bytes` of memory and one at least, and the range of the others if there
    /// are any.
    pub(crate) fn window(
        &self,
        range: &KeyRange,
        max_bytes: usize,
    ) -> Result<(Vec<FoundVersion>, Option<KeyRange>), Error> {
        let mut found = Vec::new();
        let mut rest = None;
        let mut bytes = 0;
        let mut asked = 0;
        self.visit(range, &mut |next| {
            if bytes > max_bytes {
                let start = Key::new(next.key().clone()).expect("a key that follows another is not empty");
                rest = Some(KeyRange { start, end: range.end.clone() });
                return Ok(false);
            }
            bytes += next.weight();
            found.push(next);
            if bytes - asked >= ASK_BYTES {
                self.permit.go_on(bytes - asked)?;
                asked = bytes;
            }
            Ok(true)
        })?;
        self.permit.go_on(bytes - asked)?;
        Ok((found, rest))
    }

    /// Returns at most `wanted` keys that pass the filters, and the total number of keys in the range.
    fn collect(&self, request: &RangeRequest, wanted: usize) -> Result<(Vec<FoundVersion>, i64), Error> {
        let range = &request.range;
        // Preallocate if the count is known: a growing list is copied repeatedly.
        let known = self.known.and_then(|known| usize::try_from(known).ok()).unwrap_or(0);
        let mut found = Vec::with_capacity(wanted.min(known).min(PREALLOCATED_KEYS_MAX));
        let step = wanted.saturating_add(1).min(small!(STEP, 2));
        let mut visited = 0;
        let mut bytes = 0;
        self.visit_in_steps(range, step, &mut |next| {
            visited += 1;
            if passes(&request.filters, &next) {
                bytes += next.weight();
                found.push(next);
            }
            if bytes >= ASK_BYTES {
                self.permit.go_on(std::mem::take(&mut bytes))?;
            }
            Ok(visited < wanted)
        })?;
        self.permit.go_on(bytes)?;
        let taken = i64::try_from(visited).unwrap_or(i64::MAX);
        if visited < wanted {
            return Ok((found, taken));
        }
        let total = self.total(range, &found, taken)?;
        Ok((found, total))
    }

    /// Counts the keys of a range that begins with `found`. Caches the count of the remainder for the next page.
    fn total(&self, range: &KeyRange, found: &[FoundVersion], taken: i64) -> Result<i64, Error> {
        let Some((start, end)) = bounds(range) else { return Ok(taken) };
        let Some(last) = found.last() else { return Ok(taken) };
        let total = match self.recall(&start, end.as_ref()) {
            Some(total) => total,
            None => taken + self.count_from(following(last.key()), end.as_ref())?,
        };
        if let (Some(counts), Some(page_end)) = (self.counts, found.len().checked_sub(2).and_then(|i| found.get(i))) {
            // The page ends one key before the last found; the next one starts right behind it.
            counts.remember(following(page_end.key()), end.as_ref(), self.at.main, total - (taken - 1));
        }
        Ok(total)
    }

    fn count(&self, range: &KeyRange) -> Result<i64, Error> {
        match bounds(range) {
            None => Ok(i64::from(self.single(range)?.is_some())),
            Some((start, end)) => match self.recall(&start, end.as_ref()) {
                Some(count) => Ok(count),
                None => {
                    let count = self.count_from(start.clone(), end.as_ref())?;
                    if let Some(counts) = self.counts {
                        counts.remember(Bytes::copy_from_slice(&start), end.as_ref(), self.at.main, count);
                    }
                    Ok(count)
                }
            },
        }
    }

    fn recall(&self, start: &Bytes, end: Option<&Bytes>) -> Option<i64> {
        self.known.or_else(|| self.counts.and_then(|counts| counts.recall(start, end, self.at.main)))
    }

    fn count_from(&self, mut start: Bytes, end: Option<&Bytes>) -> Result<i64, Error> {
        let mut count = 0;
        loop {
            let chunk = self.sources.scan(&start, end.map(Bytes::as_ref), self.at, small!(STEP, 2))?;
            let living = chunk.found.iter().filter(|found| !found.is_tombstone()).count();
            count += i64::try_from(living).unwrap_or(i64::MAX);
            match chunk.next {
                Some(next) => start = next,
                None => return Ok(count),
            }
            self.permit.go_on(0)?;
        }
    }

    fn single(&self, range: &KeyRange) -> Result<Option<FoundVersion>, Error> {
        if range.end != RangeEnd::SingleKey {
            return Ok(None);
        }
        self.sources.get_live(range.start.bytes(), self.at)
    }
}

/// The range as bounds; `None` if it is a single key or holds none.
pub(crate) fn bounds(range: &KeyRange) -> Option<(Bytes, Option<Bytes>)> {
    match &range.end {
        RangeEnd::SingleKey => None,
        RangeEnd::Before(_) if range.is_empty() => None,
        RangeEnd::Before(end) => Some((range.start.bytes().clone(), Some(end.clone()))),
        RangeEnd::Open => Some((range.start.bytes().clone(), None)),
    }
}

/// The first key after `key`.
fn following(key: &Bytes) -> Bytes {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next.into()
}

/// True if the limit can be applied before sorting. etcd does so for any sort target if no order is given. Ascending
/// key order needs no sorting.
pub(crate) fn limit_comes_first(request: &RangeRequest) -> bool {
    request.filters == Filters::default() && (request.order == SortOrder::None || natural(request))
}

/// True if the request asks for every key of its range, in key order.
pub(crate) fn lists_whole_range(request: &RangeRequest) -> bool {
    request.limit <= 0
        && request.content != Content::CountOnly
        && request.filters == Filters::default()
        && natural(request)
}

fn natural(request: &RangeRequest) -> bool {
    request.target == SortTarget::Key && request.order != SortOrder::Descend
}

fn by_value(request: &RangeRequest) -> bool {
    request.target == SortTarget::Value
}

fn passes(filters: &Filters, found: &FoundVersion) -> bool {
    let within = |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    let numbers = found.numbers();
    within(found.revision_pair().main.0, filters.min_mod_revision, filters.max_mod_revision)
        && within(numbers.create.0, filters.min_create_revision, filters.max_create_revision)
}

fn sort(found: &mut [FoundVersion], request: &RangeRequest) {
    if natural(request) {
        return;
    }
    ordered(found, request.order, |found| match request.target {
        SortTarget::Key => found.sort_by(|a, b| a.key().cmp(b.key())),
        SortTarget::Value => found.sort_by(|a, b| a.value_at_hand().cmp(&b.value_at_hand())),
        SortTarget::Version => found.sort_by_cached_key(|found| found.numbers().version),
        SortTarget::Create => found.sort_by_cached_key(|found| found.numbers().create.0),
        SortTarget::Mod => found.sort_by_key(|found| found.revision_pair().main),
    });
}

/// Sorts in `order`, using the stable ascending `sort`. A descending sort reverses before and after, so ties stay in
/// key order, as in etcd.
fn ordered<T>(items: &mut [T], order: SortOrder, sort: impl FnOnce(&mut [T])) {
    let descending = order == SortOrder::Descend;
    if descending {
        items.reverse();
    }
    sort(items);
    if descending {
        items.reverse();
    }
}

/// Cuts to the limit; true if something was cut off.
fn cut<T>(items: &mut Vec<T>, limit: usize) -> bool {
    let more = limit > 0 && items.len() > limit;
    if more {
        items.truncate(limit);
    }
    more
}

/// Attaches the fetched value to a version by converting the version to an in-memory change.
fn loaded(found: &FoundVersion, kv: KeyValue) -> FoundVersion {
    let KeyValue { key, create_revision, version, value, lease, .. } = kv;
    let kind = ChangeKind::Put { create: Revision(create_revision), version, lease, value };
    FoundVersion::Recent(Arc::new(Change { key, at: found.revision_pair(), kind }))
}
