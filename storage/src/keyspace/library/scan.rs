//! Iterates over a range in both directions, at one revision and in bounded memory.

use std::collections::VecDeque;
use std::fmt;
use std::iter::FusedIterator;
use std::ops::{Bound, RangeBounds};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;

use crate::engine::pins::RevisionPin;
use crate::keyspace::Keyspace;
use crate::keyspace::library::scan_pages::{ScanSide, UnreadKeys};
use crate::model::error::Error;
use crate::model::reply::KeyValue;
use crate::model::request::{At, KeyRange, RangeEnd};
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::apply::txn::{check_at, resolve_at};
use crate::mvcc::read::Sources;

/// The keys of a range at one revision, in key order; see [`Keyspace::scan`].
///
/// It reads pages of about 1 MiB at most, and may block on the disk for each. It does not keep the keyspace open.
/// A key or a small value shares up to 4 kB of memory with its neighbours, so copy it if you keep few of many.
///
/// A scan outlives a compaction of its revision, unless puts lack space or no key is taken for 30 seconds. An error is
/// its last item: `Compacted`, `Future`, `Stopped`, `Io` or `Corrupt`.
#[must_use = "a scan reads nothing until it is iterated"]
pub struct Scan {
    keyspace: Keyspace,
    revision: Revision,
    /// Keeps the revision stored. The error is that of the next page.
    pin: Result<Arc<RevisionPin>, Error>,
    unread: UnreadKeys,
    /// The rest of the page at each side, outermost key first.
    front: VecDeque<KeyValue>,
    back: VecDeque<KeyValue>,
    has_begun: bool,
}

/// A [`Scan`] for async code. It reads each page on the polling thread, and then lets other tasks run.
#[derive(Debug)]
#[must_use = "a stream reads nothing until it is polled"]
pub struct ScanStream {
    scan: Scan,
    side: ScanSide,
}

impl Keyspace {
    /// Iterates over a range of keys as they are now. Later writes do not show. An inverted range is empty.
    ///
    /// ```
    /// # use storage::{Keyspace, Put};
    /// # let keyspace = Keyspace::builder("/data").file_system(storage::fs::SimFs::new()).open()?;
    /// for day in ["log/01", "log/02", "log/03"] {
    ///     keyspace.put(Put::new(day, "calm")?).wait()?;
    /// }
    ///
    /// for kv in keyspace.scan("log/01".."log/03").rev() {
    ///     println!("{:?}", kv?.key); // log/02, log/01
    /// }
    /// assert_eq!(keyspace.scan_prefix("log/").next_back().unwrap()?.key, "log/03");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn scan<K: AsRef<[u8]>>(&self, range: impl RangeBounds<K>) -> Scan {
        Scan::new(self, UnreadKeys::new(range.start_bound().map(K::as_ref), range.end_bound().map(K::as_ref)))
    }

    /// Like [`scan`](Keyspace::scan), for the keys with a prefix. The empty prefix means all keys.
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Scan {
        let range = KeyRange::prefix_or_all(prefix.as_ref());
        let end = if let RangeEnd::Before(end) = &range.end { Bound::Excluded(end.as_ref()) } else { Bound::Unbounded };
        Scan::new(self, UnreadKeys::new(Bound::Included(range.start.as_ref()), end))
    }
}

impl Scan {
    fn new(keyspace: &Keyspace, unread: UnreadKeys) -> Scan {
        let shared = &keyspace.inner.shared;
        let now = shared.clock.monotonic();
        let pin = shared.published().pin(now);
        Scan {
            keyspace: keyspace.unowned(),
            revision: pin.revision(),
            pin: Ok(pin),
            unread,
            front: VecDeque::new(),
            back: VecDeque::new(),
            has_begun: false,
        }
    }

    /// Reads the keys as they were at a revision.
    ///
    /// # Panics
    ///
    /// If the scan has begun.
    pub fn at_revision(mut self, revision: impl Into<Revision>) -> Scan {
        assert!(!self.has_begun, "choose the revision before the scan begins");
        let at = At::Revision(revision.into().0);

        let shared = &self.keyspace.inner.shared;
        let now = shared.clock.monotonic();
        let mut head = shared.published();
        self.revision = resolve_at(at, RevisionPair::last_of(head.revision)).main;
        let readable = check_at(at, head.compacted, head.revision);
        self.pin = readable.map(|()| head.pin_at(self.revision, now));
        drop(head);
        self
    }

    /// Leaves out the values, and does not read them.
    pub fn keys_only(mut self) -> Scan {
        self.unread.with_values = false;
        self.front.iter_mut().chain(&mut self.back).for_each(|kv| kv.value.clear());
        self
    }

    /// Skips `key` and all lower keys. With [`at_revision`](Scan::at_revision), this resumes an earlier scan.
    ///
    /// # Panics
    ///
    /// If the scan has begun.
    pub fn after(mut self, key: impl AsRef<[u8]>) -> Scan {
        assert!(!self.has_begun, "choose the start before the scan begins");
        self.unread.skip_through(key.as_ref());
        self
    }

    /// The revision that the scan shows. A watch that starts at the [next](Revision::next) one misses no change.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Counts the keys that the scan has yet to return, without taking them. It reads no values.
    pub fn remaining(&self) -> Result<usize, Error> {
        let unread = Scan {
            keyspace: self.keyspace.unowned(),
            revision: self.revision,
            pin: self.pin.clone(),
            unread: self.unread.clone(),
            front: VecDeque::new(),
            back: VecDeque::new(),
            has_begun: true,
        };
        unread.keys_only().try_fold(self.front.len() + self.back.len(), |count, kv| kv.map(|_| count + 1))
    }

    /// The same items as a [`Stream`].
    pub fn into_stream(self) -> ScanStream {
        ScanStream { scan: self, side: ScanSide::Front }
    }

    fn next_at(&mut self, side: ScanSide) -> Option<Result<KeyValue, Error>> {
        loop {
            if let Poll::Ready(item) = self.step(side) {
                return item;
            }
        }
    }

    /// Gives an item, or reads one page and is pending.
    fn step(&mut self, side: ScanSide) -> Poll<Option<Result<KeyValue, Error>>> {
        self.has_begun = true;
        if let Some(kv) = self.page(side).pop_front() {
            if let Ok(pin) = &self.pin {
                pin.record_use();
            }
            return Poll::Ready(Some(Ok(kv)));
        }
        if self.unread.is_empty() {
            // No page follows, so the revision may go.
            self.pin = Err(Error::Stopped);
            return Poll::Ready(self.page(side.opposite()).pop_back().map(Ok));
        }

        match self.read_page(side) {
            Ok(page) => {
                *self.page(side) = page.into();
                Poll::Pending
            }
            Err(error) => {
                self.unread.clear();
                self.page(side.opposite()).clear();
                Poll::Ready(Some(Err(error)))
            }
        }
    }

    fn page(&mut self, side: ScanSide) -> &mut VecDeque<KeyValue> {
        match side {
            ScanSide::Front => &mut self.front,
            ScanSide::Back => &mut self.back,
        }
    }

    fn read_page(&mut self, side: ScanSide) -> Result<Vec<KeyValue>, Error> {
        let sources = self.sources();
        let cache = &self.keyspace.inner.shared.values;
        self.keyspace.while_open(|| self.unread.take_page(side, &sources?, cache, RevisionPair::last_of(self.revision)))
    }

    /// The current data, if it still has the scan's revision.
    fn sources(&self) -> Result<Sources, Error> {
        let pin = self.pin.as_ref().map_err(Error::clone)?;
        let shared = &self.keyspace.inner.shared;
        let now = shared.clock.monotonic();

        let head = shared.published();
        if !head.renew(pin, now) {
            return Err(Error::Compacted { asked: self.revision.0, compacted: head.compacted.0 });
        }
        Ok(head.sources.clone())
    }
}

impl Iterator for Scan {
    type Item = Result<KeyValue, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_at(ScanSide::Front)
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl DoubleEndedIterator for Scan {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.next_at(ScanSide::Back)
    }
}

impl FusedIterator for Scan {}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").field("revision", &self.revision).finish_non_exhaustive()
    }
}

impl ScanStream {
    /// Reverses the direction.
    pub fn rev(self) -> ScanStream {
        ScanStream { side: self.side.opposite(), ..self }
    }
}

impl Stream for ScanStream {
    type Item = Result<KeyValue, Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let ScanStream { scan, side } = self.get_mut();
        let step = scan.step(*side);
        if step.is_pending() {
            context.waker().wake_by_ref();
        }
        step
    }
}
