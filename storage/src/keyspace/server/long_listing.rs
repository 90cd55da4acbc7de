//! Reads a list of any length in bounded memory.
//!
//! A gRPC message begins with its length, so the server must see all keys before it sends the first. A list without a
//! limit therefore keeps only a portion of its first keys, and scans the others twice: once for the length of the reply,
//! and again, portion by portion, while the reply is sent. Both scans read at the same revision.

use std::fmt;

use crate::keyspace::Keyspace;
use crate::keyspace::handles::ServerHandle;
use crate::keyspace::server::listing::{Entry, Listing};
use crate::model::error::Error;
use crate::model::permit::{ReadPermit, ToTheEnd};
use crate::model::request::{At, Content, KeyRange, RangeRequest};
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::read::range::{RangeReader, Selected, lists_whole_range};
use crate::mvcc::read::{FoundVersion, Sources};

/// The most memory for the keys of each portion after the first, in bytes. Only a larger first portion saves work.
const LATER_BYTES_MAX: usize = 4 << 20;

/// The keys of a range that follow its first [`Listing`]. They are not in memory: `next` reads a few MiB of them at a
/// time.
///
/// It keeps old pages of the database file and the memtables of its view in use until `release`. Call that before a
/// long pause.
pub struct ListingRest {
    /// The keys that are not read yet; `None` after the last.
    range: Option<KeyRange>,
    /// The data as the first listing saw it, until `release`.
    sources: Option<Sources>,
    portion_bytes: usize,
    whole: WholeList,
}

/// What all listings of one list have in common.
#[derive(Clone, Copy)]
struct WholeList {
    /// The store's revision when the list began.
    revision: Revision,
    at: RevisionPair,
    count: i64,
    values: bool,
}

impl ServerHandle<'_> {
    /// Reads a range like `list_with`, with about `portion_bytes` of memory for its keys. The returned listing has the
    /// first keys. If more follow, `announce` is called with each of them in order, and the [`ListingRest`] reads them
    /// again.
    ///
    /// A request with a limit, a filter, or an order other than ascending keys gets all its keys in the listing.
    /// Errors: `Compacted`, `Future`, those of `permit`.
    pub fn list_long(
        self,
        request: &RangeRequest,
        portion_bytes: usize,
        permit: &dyn ReadPermit,
        announce: &mut dyn FnMut(Entry<'_>),
    ) -> Result<(Listing, Option<ListingRest>), Error> {
        if !lists_whole_range(request) {
            return Ok((self.list_with(request, permit)?, None));
        }

        self.0.check_open()?;
        failpoint!(Read, Err);
        self.0.inner.shared.meters.ranges.add(1);

        let view = self.0.inner.shared.view_at(request.at)?;
        let reader = self.0.reader(&view, request.at, permit);
        let (first, rest) = reader.portion(&request.range, portion_bytes)?;
        let mut whole = WholeList {
            revision: view.current,
            at: reader.at,
            count: i64::try_from(first.len()).unwrap_or(i64::MAX),
            values: request.content == Content::Full,
        };

        if let Some(rest) = &rest {
            reader.visit(rest, &mut |found| {
                whole.count += 1;
                announce(Entry::of(&found, whole.values));
                Ok(true)
            })?;
        }

        let listing = whole.listing(first, Some(&view.sources));
        let portion_bytes = portion_bytes.min(LATER_BYTES_MAX);
        let rest =
            rest.map(|range| ListingRest { range: Some(range), sources: Some(view.sources), portion_bytes, whole });
        Ok((listing, rest))
    }
}

impl ListingRest {
    /// The next keys; `None` after the last. Blocks on the disk. Errors: `Io`, `Corrupt`; `Compacted` after `release`.
    pub fn next(&mut self, keyspace: &Keyspace) -> Result<Option<Listing>, Error> {
        let Some(range) = &self.range else { return Ok(None) };
        let sources = match &self.sources {
            Some(sources) => sources.clone(),
            None => keyspace.inner.shared.view_at(At::Revision(self.whole.at.main.0))?.sources,
        };

        let WholeList { at, revision, .. } = self.whole;
        // No permit is needed: the first listing has already reserved the memory of one portion.
        let reader =
            RangeReader { sources: &sources, at, current: revision, counts: None, known: None, permit: &ToTheEnd };
        let (found, rest) = reader.portion(range, self.portion_bytes)?;
        self.range = rest;
        Ok(Some(self.whole.listing(found, self.sources.as_ref())))
    }

    /// Unpins the old data. Later keys are read from the current data, at the same revision, and pin nothing.
    pub fn release(&mut self) {
        self.sources = None;
    }
}

impl WholeList {
    /// One portion of the list. Without `pinned`, its values are read from the current database file.
    fn listing(self, found: Vec<FoundVersion>, pinned: Option<&Sources>) -> Listing {
        Listing::new(Selected {
            revision: self.revision,
            more: false,
            count: self.count,
            found: found.into_iter(),
            values: self.values,
            at: self.at.main,
            db: pinned.map(|sources| sources.db.clone()),
        })
    }
}

impl fmt::Debug for ListingRest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ListingRest").field("revision", &self.whole.revision).finish_non_exhaustive()
    }
}
