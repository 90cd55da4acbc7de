//! Counts the keys of a range. A reply has the count of the whole range, even if a limit cuts the reply short.
//!
//! Counting scans the range, so two caches in `range_count.rs` avoid it: the running counts of frequently requested
//! ranges, and the count that one page of a list leaves for the next page.

use bytes::Bytes;

use crate::model::error::Error;
use crate::model::request::KeyRange;
use crate::mvcc::read::FoundVersion;
use crate::mvcc::read::range::{RangeReader, STEP, bounds};

impl RangeReader<'_> {
    /// The number of keys in a range.
    pub(super) fn count(&self, range: &KeyRange) -> Result<i64, Error> {
        let Some((start, end)) = bounds(range) else { return Ok(i64::from(self.single(range)?.is_some())) };
        if let Some(count) = self.recall(&start, end.as_ref()) {
            return Ok(count);
        }

        let count = self.count_from(start.clone(), end.as_ref())?;
        if let Some(counts) = self.counts {
            counts.remember(Bytes::copy_from_slice(&start), end.as_ref(), self.at.main, count);
        }
        Ok(count)
    }

    /// The number of keys in a range whose first `taken` keys are `found`. Caches the count of the rest for the next
    /// page.
    pub(super) fn total(&self, range: &KeyRange, found: &[FoundVersion], taken: i64) -> Result<i64, Error> {
        let Some((start, end)) = bounds(range) else { return Ok(taken) };
        let Some(last) = found.last() else { return Ok(taken) };
        let total = match self.recall(&start, end.as_ref()) {
            Some(total) => total,
            None => taken + self.count_from(following(last.key()), end.as_ref())?,
        };

        // The last key in `found` only shows that there are more. The next page starts right after the key before it.
        if let Some(counts) = self.counts
            && let [.., page_end, _] = found
        {
            counts.remember(following(page_end.key()), end.as_ref(), self.at.main, total - (taken - 1));
        }
        Ok(total)
    }

    /// The cached count of [start, end), if there is one.
    fn recall(&self, start: &Bytes, end: Option<&Bytes>) -> Option<i64> {
        self.known.or_else(|| self.counts.and_then(|counts| counts.recall(start, end, self.at.main)))
    }

    /// Counts the keys in [start, end) by scanning them.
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
}

/// The lowest possible key above `key`.
fn following(key: &Bytes) -> Bytes {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next.into()
}
