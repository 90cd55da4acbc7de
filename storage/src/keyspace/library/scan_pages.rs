//! Cuts pages of bounded size off both ends of a range.

use std::ops::Bound;

use bytes::Bytes;

use crate::model::error::Error;
use crate::model::permit::ToTheEnd;
use crate::model::reply::KeyValue;
use crate::model::types::RevisionPair;
use crate::mvcc::read::{CacheAccess, FoundVersion, Sources, ValueCache, fetch_values};

/// The keys of each source that a page visits. Pages start small, because many scans want only their first key.
const PAGE_KEYS_MIN: usize = 8;
const PAGE_KEYS_MAX: usize = 512;
/// A page ends with the key that brings it to this size.
const PAGE_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanSide {
    Front,
    Back,
}

impl ScanSide {
    pub(crate) fn opposite(self) -> ScanSide {
        if self == ScanSide::Front { ScanSide::Back } else { ScanSide::Front }
    }
}

/// The keys in [start, end) that a scan has not read yet.
#[derive(Clone, Debug)]
pub(crate) struct UnreadKeys {
    start: Bytes,
    end: Option<Bytes>,
    page_keys: usize,
    pub(crate) with_values: bool,
}

impl UnreadKeys {
    pub(crate) fn new(start: Bound<&[u8]>, end: Bound<&[u8]>) -> UnreadKeys {
        let start = match start {
            Bound::Included(key) => Bytes::copy_from_slice(key),
            Bound::Excluded(key) => following(key),
            Bound::Unbounded => Bytes::new(),
        };
        let end = match end {
            Bound::Included(key) => Some(following(key)),
            Bound::Excluded(key) => Some(Bytes::copy_from_slice(key)),
            Bound::Unbounded => None,
        };
        UnreadKeys { start, end, page_keys: PAGE_KEYS_MIN, with_values: true }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }

    pub(crate) fn clear(&mut self) {
        self.end = Some(Bytes::new());
    }

    pub(crate) fn skip_through(&mut self, key: &[u8]) {
        self.start = following(key).max(self.start.clone());
    }

    /// Reads the page at one side, outermost key first. It is empty if none of its keys exists at `at`.
    pub(crate) fn take_page(
        &mut self,
        side: ScanSide,
        sources: &Sources,
        cache: &ValueCache,
        at: RevisionPair,
    ) -> Result<Vec<KeyValue>, Error> {
        assert!(!self.is_empty(), "a page needs a range");
        let mut found = match side {
            ScanSide::Front => self.take_first(sources, at)?,
            ScanSide::Back => self.take_last(sources, at)?,
        };

        found.retain(|found| !found.is_tombstone());
        if self.with_values {
            fetch_values(&sources.db, cache.for_read(at.main, CacheAccess::Scan), found.into_iter(), &ToTheEnd)
        } else {
            Ok(found.into_iter().map(FoundVersion::into_key).collect())
        }
    }

    fn take_first(&mut self, sources: &Sources, at: RevisionPair) -> Result<Vec<FoundVersion>, Error> {
        let mut chunk = sources.scan(&self.start, self.end.as_deref(), at, self.page_keys)?;

        match self.cut_to_size(&mut chunk.found).or(chunk.next) {
            Some(next) => self.start = next,
            None => self.clear(),
        }
        Ok(chunk.found)
    }

    /// Steps back in each source, and then reads forwards from the highest of those keys.
    fn take_last(&mut self, sources: &Sources, at: RevisionPair) -> Result<Vec<FoundVersion>, Error> {
        let end = self.end.as_deref();
        let bounds = (Bound::Included(self.start.as_ref()), end.map_or(Bound::Unbounded, Bound::Excluded));
        let in_parts = sources.memtables().filter_map(|memtable| {
            memtable.read().keys.range::<[u8], _>(bounds).nth_back(self.page_keys).map(|(key, _)| key.clone())
        });
        let from = in_parts.chain(sources.db.key_from_end(end, self.page_keys)?).fold(self.start.clone(), Bytes::max);

        let mut found = sources.scan(&from, end, at, usize::MAX)?.found;
        found.reverse();
        self.end = Some(self.cut_to_size(&mut found).map_or(from, |next| following(&next)));
        Ok(found)
    }

    /// Shortens a page to `PAGE_BYTES`, and sizes the next one. Returns the first key that was cut off.
    fn cut_to_size(&mut self, found: &mut Vec<FoundVersion>) -> Option<Bytes> {
        let mut bytes = 0;
        let cut = found.iter().position(|found| {
            let is_full = bytes >= PAGE_BYTES;
            bytes += found.key().len() + if self.with_values { found.numbers().value_len } else { 0 };
            is_full
        });

        self.page_keys = cut.unwrap_or(2 * self.page_keys).clamp(PAGE_KEYS_MIN, PAGE_KEYS_MAX);
        found.drain(cut?..).next().map(|next| next.key().clone())
    }
}

/// The first key after `key`.
fn following(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}
