//! Among the changes without a known author, finds the series that one script wrote. A series may form one batch. The
//! other changes without an author are listed, and undone, one revision at a time.
//!
//! Times are exact only to a second, so a few similar writes in one folder may come from two people. Many similar
//! writes are taken for a script's. If most of them share a pattern in the key or the value, a write that breaks the
//! pattern is somebody else's, like `timeout=30` in `k1=0 k2=0 timeout=30 k3=0`.

use rustc_hash::FxHashMap;

use super::batch_entry::{BatchEntry, hash};
use super::batches::PAUSE_MS;

/// The fewest revisions that count as a series.
const REVISIONS_MIN: usize = 10;
/// This many writes of one kind to one key are heartbeats, whatever the values. They share no series with other writes.
const HEARTBEATS_MIN: usize = 3;
const PATTERN_BYTES_MAX: usize = 64;

/// Three hashes by which the writes of one script are recognized: of the key without digits, of the new value's first
/// bytes without digits, and of those bytes unchanged.
pub(super) type WritePatterns = [u64; 3];

pub(super) fn patterns(key: &[u8], value: &[u8]) -> WritePatterns {
    let letters = |text: &[u8]| {
        let mut letters = text.to_vec();
        letters.retain(|byte| !byte.is_ascii_digit());
        hash(letters)
    };
    let value = value.get(..PATTERN_BYTES_MAX).unwrap_or(value);
    [letters(key), letters(value), hash(value)]
}

/// An entry's `author` is a hash that stands in for the unknown author: entries with equal hashes may share a batch.
/// This sets it to `None` in each entry that seems to belong to no script's series. Only entries that have `patterns`
/// and no lease are examined. `entries` must be in revision order.
pub(super) fn find_authors(entries: &mut [BatchEntry]) {
    let unknown = Vec::from_iter(entries.iter_mut().filter(|entry| entry.patterns.is_some() && !entry.is_leased));
    let mut writes = FxHashMap::<_, usize>::default();
    unknown.iter().for_each(|entry| *writes.entry((entry.shape, entry.key_hash)).or_default() += 1);

    let mut places = FxHashMap::<u64, Vec<&mut BatchEntry>>::default();
    for entry in unknown {
        let is_heartbeat = writes.get(&(entry.shape, entry.key_hash)).is_some_and(|count| *count >= HEARTBEATS_MIN);
        entry.author = entry.author.map(|author| hash((author, is_heartbeat)));
        places.entry(hash((entry.author, entry.place()))).or_default().push(entry);
    }

    for place in places.values_mut() {
        for run in place.chunk_by_mut(|one, next| next.moment.time_ms <= one.moment.time_ms + PAUSE_MS) {
            let revisions = run.chunk_by(|one, next| one.moment.revision == next.moment.revision).count();
            let mut usual = FxHashMap::<(usize, u64), usize>::default();
            for pattern in run.iter().flat_map(|entry| entry.patterns.into_iter().flatten().enumerate()) {
                *usual.entry(pattern).or_default() += 1;
            }
            usual.retain(|_, count| *count * 3 >= run.len() * 2);
            usual.shrink_to_fit();

            for entry in run {
                let own = entry.patterns.unwrap_or_default();
                if revisions < REVISIONS_MIN || usual.keys().any(|(nth, pattern)| own.get(*nth) != Some(pattern)) {
                    entry.author = None;
                }
            }
        }
    }
}
