//! The result of a range whose values are read on demand.
//!
//! A listing has the keys and their version triples. The server takes its values a chunk at a time, so a large reply
//! never has all of them in memory.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::db::DbReader;
use crate::keyspace::Keyspace;
use crate::model::error::Error;
use crate::model::request::At;
use crate::model::types::Revision;
use crate::mvcc::read::FoundVersion;
use crate::mvcc::read::range::Selected;

/// The keys of a range. `take` reads their values.
///
/// It keeps old pages of the database file in use until `release`. Call that before a long pause.
pub struct Listing {
    /// The store's revision at the time of the read.
    pub revision: Revision,
    /// True if the request's limit left keys out.
    pub more: bool,
    /// The number of keys in the range, regardless of limit and filters.
    pub count: i64,
    /// The versions that are not taken yet.
    found: std::vec::IntoIter<FoundVersion>,
    /// False if the request asked for keys only.
    values: bool,
    /// The revision at which the keys were selected.
    at: Revision,
    /// The read transaction in which the keys were selected; `None` after `release`.
    db: Option<Arc<DbReader>>,
}

/// A key of a listing, with its version triple and its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The key.
    pub key: &'a Bytes,
    /// The revision of the put that created it.
    pub create_revision: i64,
    /// The revision of its last put.
    pub mod_revision: i64,
    /// 1 when created, one more per put.
    pub version: i64,
    /// The length of its value, in bytes; 0 if the request asked for keys only.
    pub value_len: usize,
    /// The lease it is attached to; 0 if none.
    pub lease: i64,
}

impl Listing {
    pub(crate) fn new(selected: Selected) -> Listing {
        let Selected { revision, more, count, found, values, at, db } = selected;
        Listing { revision, more, count, found, values, at, db }
    }

    /// The entries that are not taken yet.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = Entry<'_>> + DoubleEndedIterator {
        self.found.as_slice().iter().map(|found| Entry::of(found, self.values))
    }

    /// True if `take` needs no disk for the remaining entries.
    pub fn is_in_memory(&self) -> bool {
        !self.values || self.found.as_slice().iter().all(|found| found.value_in_changes().is_none())
    }

    /// Takes the next entries: about `max_bytes` of keys and values, and at least one entry if any remain. Calls `each`
    /// for every entry in order, with the stored chunks of its value. Blocks on the disk, unless `is_in_memory`.
    ///
    /// Errors, with nothing taken: `Io`, `Corrupt`; `Compacted` after `release`.
    pub fn take(
        &mut self,
        keyspace: &Keyspace,
        max_bytes: usize,
        each: &mut dyn FnMut(Entry<'_>, &[&[u8]]),
    ) -> Result<(), Error> {
        let db = match &self.db {
            Some(db) => Arc::clone(db),
            None => keyspace.inner.shared.view_at(At::Revision(self.at.0))?.sources.db,
        };
        let next = self.next(max_bytes);
        let taken = next.len();

        // All reads and checks come before the first call of `each`, so that an error takes nothing.
        let mut on_disk = Vec::new();
        if self.values {
            on_disk.extend(next.iter().filter_map(FoundVersion::value_in_changes));
        }
        let pages = db.on_pages(&on_disk)?;
        for (found, page) in next.iter().filter(|found| found.value_in_changes().is_some()).zip(&pages) {
            if page.value_len() != found.numbers().value_len {
                let reason =
                    format!("index and history disagree about a length at revision {}", found.revision_pair().main.0);
                return Err(Error::corrupt("history", reason));
            }
        }

        let mut pages = pages.iter();
        let mut chunks = Vec::new();
        for found in next {
            chunks.clear();
            if found.value_in_changes().is_some()
                && let Some(page) = pages.next()
            {
                chunks.extend(page.chunks());
            } else if self.values {
                chunks.extend(found.value_in_memory().map(AsRef::as_ref));
            }
            each(Entry::of(found, self.values), &chunks);
        }

        self.found.by_ref().take(taken).for_each(drop);
        Ok(())
    }

    /// The next versions that fit into `max_bytes`, and at least one.
    fn next(&self, max_bytes: usize) -> &[FoundVersion] {
        let mut bytes = 0_usize;
        let fits = |entry: &Entry<'_>| {
            bytes = bytes.saturating_add(entry.key.len()).saturating_add(entry.value_len);
            bytes <= max_bytes
        };
        let fitting = self.entries().take_while(fits).count().max(1);
        let all = self.found.as_slice();
        all.get(..fitting).unwrap_or(all)
    }

    /// Unpins the old pages. Later values are read from the current database file, at the same revision.
    pub fn release(&mut self) {
        self.db = None;
    }
}

impl<'a> Entry<'a> {
    pub(crate) fn of(found: &'a FoundVersion, with_value: bool) -> Entry<'a> {
        let numbers = found.numbers();
        Entry {
            key: found.key(),
            create_revision: numbers.create.0,
            mod_revision: found.revision_pair().main.0,
            version: numbers.version,
            value_len: if with_value { numbers.value_len } else { 0 },
            lease: numbers.lease,
        }
    }
}

impl fmt::Debug for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let left = self.found.len();
        f.debug_struct("Listing").field("revision", &self.revision).field("left", &left).finish_non_exhaustive()
    }
}
