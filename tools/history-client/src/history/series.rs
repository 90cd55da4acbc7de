//! Finds the changes of plain keys that are no part of a script's series, and so share a batch with no other revision.
//!
//! A plain key names no author, and times are exact only to a second. So a few like writes in one folder may be those of
//! two people, and each gets its own undo. Many are a script's. If most of them have a name or a value of one pattern,
//! a write that breaks the pattern is somebody else's: `k1=0 k2=0 timeout=30 k3=0`.

use std::collections::HashMap;

use super::batch_entry::{BatchEntry, folder, hash};
use super::batches::PAUSE_MS;

/// Fewer revisions are no series.
const REVISIONS_MIN: usize = 10;

/// Hashes of a key without its digits, of the new value without its digits, and of that value.
pub(super) type WritePatterns = [u64; 3];

pub(super) fn patterns(key: &[u8], value: &[u8]) -> WritePatterns {
    let letters = |text: &[u8]| hash(Vec::from_iter(text.iter().copied().filter(|byte| !byte.is_ascii_digit())));
    [letters(key), letters(value), hash(value)]
}

/// Sets `is_alone` of entries that are in the order of their revisions.
pub(super) fn mark(entries: &mut [BatchEntry]) {
    let mut places = HashMap::<u64, Vec<&mut BatchEntry>>::new();
    for entry in entries.iter_mut().filter(|entry| entry.cluster.is_none() && !entry.is_leased) {
        places.entry(hash((entry.kind, entry.recurs, folder(&entry.key)))).or_default().push(entry);
    }

    for place in places.values_mut() {
        for run in place.chunk_by_mut(|one, next| next.moment.time_ms <= one.moment.time_ms + PAUSE_MS) {
            let revisions = run.chunk_by(|one, next| one.moment.revision == next.moment.revision).count();
            let mut counts = HashMap::<(usize, u64), usize>::new();
            for pattern in run.iter().flat_map(|entry| entry.patterns.into_iter().enumerate()) {
                *counts.entry(pattern).or_default() += 1;
            }
            counts.retain(|_, count| *count * 3 >= run.len() * 2);

            for entry in run {
                let is_unusual = counts.keys().any(|(nth, usual)| entry.patterns.get(*nth) != Some(usual));
                entry.is_alone = revisions < REVISIONS_MIN || is_unusual;
            }
        }
    }
}
