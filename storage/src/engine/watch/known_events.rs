//! Remembers where the events of a watch lie, if a catch-up had to skip many changes to find them.
//!
//! After a restart, many clients resume watches of the same range. If that range has many keys and few changes, both
//! the scan and the index are slow (`search.rs`). So the first stream searches, and the others use its result.
//!
//! A result never becomes wrong. The changes of a published revision are fixed, and only a compaction deletes them,
//! below the revisions that any watch still reads.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;

use crate::engine::watch::{Event, WatchSpec};
use crate::locks::lock;
use crate::model::change_selection::ChangeList;
use crate::model::request::{Key, KeyRange, RangeEnd};
use crate::model::types::{Revision, RevisionPair};

/// The memory of all spans. The oldest go first.
const BYTES_MAX: usize = 2 << 20;
/// A span counts as at least this, which keeps the list short enough to search it from end to end.
const SPAN_BYTES_MIN: usize = 2 << 10;
/// The ranges share this many locks.
const TURNS: usize = 32;

/// The results of the latest long searches of a keyspace.
#[derive(Debug, Default)]
pub(super) struct KnownEvents {
    spans: Mutex<VecDeque<Span>>,
    turns: [Mutex<()>; TURNS],
    hasher: RandomState,
}

/// All events that a watch with this range and these filters gets in the revisions from `from` up to `upto`.
#[derive(Debug)]
struct Span {
    range: KeyRange,
    filters: (bool, bool),
    from: Revision,
    upto: Revision,
    /// The place and the weight of each event's change.
    events: Vec<(RevisionPair, usize)>,
    bytes: usize,
}

impl KnownEvents {
    /// Waits until no other stream searches this range. Streams that resume together would otherwise all search before
    /// the first has a result.
    pub(super) fn await_turn(&self, range: &KeyRange) -> MutexGuard<'_, ()> {
        let [hash, ..] = self.hasher.hash_one(range).to_le_bytes();
        lock(self.turns.get(usize::from(hash) % TURNS).expect("the index is below TURNS"))
    }

    /// Records that these are all events of the watch in the revisions from `from` up to `upto`.
    pub(super) fn record(&self, spec: &WatchSpec, from: Revision, upto: Revision, events: &[Arc<Event>]) {
        let events: Vec<_> = events.iter().map(|event| (event.change.at, event.change.weight())).collect();
        let (range, range_bytes) = copy_of(&spec.range);
        let bytes = SPAN_BYTES_MIN.max(range_bytes + size_of_val(events.as_slice()));
        let mut spans = lock(&self.spans);
        spans.push_back(Span { range, filters: filters_of(spec), from, upto, events, bytes });

        let mut total_bytes: usize = spans.iter().map(|span| span.bytes).sum();
        while total_bytes > BYTES_MAX
            && let Some(oldest) = spans.pop_front()
        {
            total_bytes -= oldest.bytes;
        }
    }

    /// Adds the watch's events from `from` on to `list`, and ends the list where the spans end. Returns false, and
    /// changes nothing, if no span has that revision.
    pub(super) fn list(&self, spec: &WatchSpec, from: RevisionPair, list: &mut ChangeList) -> bool {
        let spans = lock(&self.spans);
        let span_with = |revision: Revision| {
            let has_revision = |span: &&Span| span.from <= revision && revision <= span.upto;
            spans.iter().filter(has_revision).find(|span| span.filters == filters_of(spec) && span.range == spec.range)
        };

        let mut next = from;
        while next.main <= list.upto
            && let Some(span) = span_with(next.main)
        {
            span.events.iter().filter(|(at, _)| *at >= next).for_each(|(at, weight)| list.add(*at, *weight));
            next = RevisionPair { main: span.upto.next(), sub: 0 };
        }

        let is_known = next > from;
        if is_known {
            list.end_before(next.main);
        }
        is_known
    }
}

fn filters_of(spec: &WatchSpec) -> (bool, bool) {
    (spec.no_put, spec.no_delete)
}

/// A copy of the range, and its bytes. A clone would keep the whole buffer of its request in memory.
fn copy_of(range: &KeyRange) -> (KeyRange, usize) {
    let start = Key::copy_of(range.start.bytes()).expect("a key is not empty");
    let (end, end_bytes) = match &range.end {
        RangeEnd::Before(end) => (RangeEnd::Before(Bytes::copy_from_slice(end)), end.len()),
        other => (other.clone(), 0),
    };
    (KeyRange { start, end }, range.start.bytes().len() + end_bytes)
}
