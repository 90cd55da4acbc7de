//! Key counts of frequently requested ranges. Each published frame updates them, so they stay exact.
//!
//! Every client restarts its list after its watch breaks, and the first page needs the count of the whole range.
//! Counting a million keys takes a second; the page itself takes 10 ms. The counts share a lock with the views, so a
//! count always matches its view.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::locks::lock;
use crate::model::change::{Change, ChangeKind};
use crate::model::types::Revision;

/// From a key to an end (`None`: open).
pub(crate) type Span = (Bytes, Option<Bytes>);

/// The counts that are kept.
#[derive(Debug, Default)]
pub(crate) struct RangeCountCache {
    spans: BTreeMap<Span, RangeCount>,
    counting: usize,
    /// Incremented by every `ask`. Orders the uses and makes tickets unique.
    clock: u64,
}

#[derive(Debug)]
struct RangeCount {
    /// The number of keys in the span. Until counting finishes, the net change since the ticket was issued.
    keys: i64,
    /// The ticket of the reader that is still counting, if any.
    counting: Option<Ticket>,
    used: u64,
}

/// Held by the reader that must count the span, in the view taken with the ticket, and report the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ticket(u64);

/// The result of looking up a count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The number of keys.
    Known(i64),
    /// Unknown. The caller must count the span and settle the ticket.
    Count(Ticket),
    /// Unknown, and the caller's count will not be cached.
    Unknown,
}

/// The most counts cached. The least recently used is evicted.
const KEPT_MAX: usize = 256;

/// The most tickets outstanding at once.
const COUNTING_MAX: usize = 64;

/// Spans with fewer keys are counted as quickly as they are looked up.
const KEPT_KEYS_MIN: i64 = 256;

/// Spans with longer bounds are not cached: a key can be as large as a request.
const SPAN_BYTES_MAX: usize = 4 << 10;

impl RangeCountCache {
    /// The count of a span at the published revision. A ticket must be settled.
    pub(crate) fn ask(&mut self, start: &Bytes, end: Option<&Bytes>) -> Answer {
        self.clock += 1;
        let span = (start.clone(), end.cloned());
        if let Some(range_count) = self.spans.get_mut(&span) {
            range_count.used = self.clock;
            return if range_count.counting.is_none() { Answer::Known(range_count.keys) } else { Answer::Unknown };
        }
        if self.counting >= COUNTING_MAX || start.len() + end.map_or(0, Bytes::len) > SPAN_BYTES_MAX {
            return Answer::Unknown;
        }
        // Copied, because the key of a request keeps all of the request in memory.
        let span = (Bytes::copy_from_slice(start), end.map(|end| Bytes::copy_from_slice(end)));
        let ticket = Ticket(self.clock);
        self.spans.insert(span, RangeCount { keys: 0, counting: Some(ticket), used: self.clock });
        self.counting += 1;
        Answer::Count(ticket)
    }

    /// Settles a ticket. `counted` is the span's count in the ticket's view, or `None` if counting failed.
    pub(crate) fn settle(&mut self, start: &Bytes, end: Option<&Bytes>, ticket: Ticket, counted: Option<i64>) {
        let span = (start.clone(), end.cloned());
        let Some(range_count) = self.spans.get_mut(&span).filter(|range_count| range_count.counting == Some(ticket))
        else {
            return;
        };
        self.counting -= 1;
        range_count.counting = None;
        match counted {
            Some(keys) if keys >= small!(KEPT_KEYS_MIN, 1) => range_count.keys += keys,
            _ => drop(self.spans.remove(&span)),
        }
        if self.spans.len() - self.counting > KEPT_MAX {
            let settled = self.spans.iter().filter(|(_, range_count)| range_count.counting.is_none());
            let oldest = settled.min_by_key(|(_, range_count)| range_count.used).map(|(span, _)| span.clone());
            oldest.and_then(|oldest| self.spans.remove(&oldest));
        }
    }

    /// Updates the counts for the frame being published. Includes spans still being counted, as their view is older.
    pub(crate) fn learn(&mut self, turnover: &Turnover) {
        if turnover.is_empty() {
            return;
        }
        for ((start, end), range_count) in &mut self.spans {
            range_count.keys += turnover.within(start, end.as_ref());
        }
    }
}

/// The keys that one frame created and deleted, each list sorted.
#[derive(Debug, Default)]
pub(crate) struct Turnover {
    came: Vec<Arc<Change>>,
    went: Vec<Arc<Change>>,
}

impl Turnover {
    /// Collects the created keys (version 1) and the deleted keys (tombstones) of `changes`.
    pub(crate) fn of(changes: &[Arc<Change>]) -> Turnover {
        let mut turnover = Turnover::default();
        for change in changes {
            match change.kind {
                ChangeKind::Put { version: 1, .. } => turnover.came.push(change.clone()),
                ChangeKind::Put { .. } => {}
                ChangeKind::Tombstone => turnover.went.push(change.clone()),
            }
        }
        turnover.came.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        turnover.went.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        turnover
    }

    fn is_empty(&self) -> bool {
        self.came.is_empty() && self.went.is_empty()
    }

    fn within(&self, start: &Bytes, end: Option<&Bytes>) -> i64 {
        let within = |keys: &[Arc<Change>]| {
            let below = keys.partition_point(|change| change.key < start);
            let upto = end.map_or(keys.len(), |end| keys.partition_point(|change| change.key < end));
            i64::try_from(upto.saturating_sub(below)).unwrap_or(i64::MAX)
        };
        within(&self.came) - within(&self.went)
    }
}

/// A count lookup, to be settled after the range is read.
#[derive(Debug)]
pub(crate) struct Question {
    pub(crate) start: Bytes,
    pub(crate) end: Option<Bytes>,
    pub(crate) answer: Answer,
}

impl Question {
    /// The count, if it is known.
    pub(crate) fn known(&self) -> Option<i64> {
        if let Answer::Known(keys) = self.answer { Some(keys) } else { None }
    }
}

/// A range at a revision: from a key to an end (`None`: open).
type CountKey = (Bytes, Option<Bytes>, Revision);

/// Cached counts of ranges at fixed revisions. At the limit the oldest is evicted.
#[derive(Debug, Default)]
pub(crate) struct RangeCounts {
    inner: Mutex<RangeCountsInner>,
}

#[derive(Debug, Default)]
struct RangeCountsInner {
    known: HashMap<CountKey, i64>,
    order: VecDeque<CountKey>,
}

/// The most counts cached, and so the most lists that can page at once without recounting.
const LIMIT: usize = 1024;

/// Ranges with longer bounds are not cached: a key can be as large as a request.
const BOUNDS_BYTES_MAX: usize = 4 << 10;

impl RangeCounts {
    /// Remembers that [start, end) contains `count` keys at `revision`.
    pub(crate) fn remember(&self, start: Bytes, end: Option<&Bytes>, revision: Revision, count: i64) {
        if start.len() + end.map_or(0, Bytes::len) > BOUNDS_BYTES_MAX {
            return;
        }
        // Copied, because the key of a request keeps all of the request in memory.
        let start = Bytes::copy_from_slice(&start);
        let end = end.map(|end| Bytes::copy_from_slice(end));
        let mut inner = lock(&self.inner);
        let cache_key = (start, end, revision);
        if inner.known.insert(cache_key.clone(), count).is_none() {
            inner.order.push_back(cache_key);
        }
        if inner.order.len() > LIMIT
            && let Some(oldest) = inner.order.pop_front()
        {
            inner.known.remove(&oldest);
        }
    }

    /// The count, if it is remembered.
    pub(crate) fn recall(&self, start: &Bytes, end: Option<&Bytes>, revision: Revision) -> Option<i64> {
        let inner = lock(&self.inner);
        inner.known.get(&(start.clone(), end.cloned(), revision)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::types::{Revision, RevisionPair};

    fn change(name: &str, version: i64) -> Arc<Change> {
        let kind = match version {
            0 => ChangeKind::Tombstone,
            version => ChangeKind::Put { create: Revision(1), version, lease: 0, value: Bytes::new() },
        };
        Arc::new(Change { key: Bytes::from(name.to_owned()), at: RevisionPair::last_of(Revision(2)), kind })
    }

    fn span(name: &str) -> (Bytes, Option<Bytes>) {
        (Bytes::from(name.to_owned()), Some(Bytes::from(format!("{name}~"))))
    }

    fn ask(range_counts: &mut RangeCountCache, name: &str) -> Answer {
        let (start, end) = span(name);
        range_counts.ask(&start, end.as_ref())
    }

    fn settle(range_counts: &mut RangeCountCache, name: &str, answer: Answer, counted: Option<i64>) {
        let (start, end) = span(name);
        let Answer::Count(ticket) = answer else { panic!("no ticket: {answer:?}") };
        range_counts.settle(&start, end.as_ref(), ticket, counted);
    }

    #[test]
    fn what_is_published_while_somebody_counts_is_not_lost() {
        let mut range_counts = RangeCountCache::default();
        let ticket = ask(&mut range_counts, "a");
        assert_eq!(ask(&mut range_counts, "a"), Answer::Unknown);
        let frame =
            [change("a1", 1), change("a2", 1), change("a2", 0), change("a3", 2), change("b", 1), change("a4", 0)];
        range_counts.learn(&Turnover::of(&frame));
        settle(&mut range_counts, "a", ticket, Some(1000));
        assert_eq!(ask(&mut range_counts, "a"), Answer::Known(1000));
        range_counts.learn(&Turnover::of(&[change("a5", 1)]));
        assert_eq!(ask(&mut range_counts, "a"), Answer::Known(1001));
    }

    #[test]
    fn small_and_failed_counts_leave_nothing() {
        let mut range_counts = RangeCountCache::default();
        for counted in [None, Some(KEPT_KEYS_MIN - 1)] {
            let ticket = ask(&mut range_counts, "a");
            settle(&mut range_counts, "a", ticket, counted);
            assert!(range_counts.spans.is_empty() && range_counts.counting == 0);
        }
    }

    #[test]
    fn the_table_is_bounded() {
        let mut range_counts = RangeCountCache::default();
        for number in 0..2 * KEPT_MAX {
            let name = format!("{number:04}");
            let ticket = ask(&mut range_counts, &name);
            settle(&mut range_counts, &name, ticket, Some(1000));
            assert_eq!(ask(&mut range_counts, "0000"), Answer::Known(1000), "what is used stays");
        }
        assert_eq!(range_counts.spans.len(), KEPT_MAX);
        for number in 0..2 * COUNTING_MAX {
            let expected = number < COUNTING_MAX;
            assert_eq!(matches!(ask(&mut range_counts, &format!("x{number}")), Answer::Count(_)), expected);
        }
        let large = Bytes::from(vec![1; SPAN_BYTES_MAX + 1]);
        assert_eq!(RangeCountCache::default().ask(&large, None), Answer::Unknown);
    }
}
