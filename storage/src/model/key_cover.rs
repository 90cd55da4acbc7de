//! A bounded summary of some keys, with the last revision that has concerned each.
//!
//! Beyond its limit, the two most similar entries become their common prefix. So it may include other keys, and never
//! lacks one.
//!
//! ```text
//! per entry: revision i64 · is a prefix u8 · length u64 · bytes
//! ```

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::request::{Key, KeyRange};
use crate::model::types::Revision;

/// Of a longer key, only a prefix is kept.
const STEM_BYTES_MAX: usize = 256;

/// At most `MAX` keys and prefixes. No prefix covers another entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyCover<const MAX: usize>(BTreeMap<Vec<u8>, Entry>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    revision: Revision,
    is_prefix: bool,
}

impl<const MAX: usize> KeyCover<MAX> {
    pub(crate) fn add(&mut self, key: &[u8], revision: Revision) {
        let stem = key.get(..STEM_BYTES_MAX).unwrap_or(key);
        self.insert(stem, Entry { revision, is_prefix: stem.len() < key.len() });
    }

    pub(crate) fn add_all(&mut self, other: &KeyCover<MAX>) {
        other.0.iter().for_each(|(stem, entry)| self.insert(stem, *entry));
    }

    fn insert(&mut self, stem: &[u8], mut new: Entry) {
        if let Some((known, entry)) = self.0.range_mut::<[u8], _>((Unbounded, Included(stem))).next_back()
            && if entry.is_prefix { stem.starts_with(known) } else { stem == known && !new.is_prefix }
        {
            entry.revision = entry.revision.max(new.revision);
            return;
        }
        if new.is_prefix {
            let covered = self.0.extract_if(.., |known, _| known.starts_with(stem));
            new.revision = covered.map(|(_, entry)| entry.revision).fold(new.revision, Revision::max);
        }
        self.0.insert(stem.to_vec(), new);

        if self.0.len() > MAX {
            let shared =
                self.0.keys().zip(self.0.keys().skip(1)).map(|(one, next)| {
                    one.split_at(one.iter().zip(next).take_while(|(one, next)| one == next).count()).0
                });
            let joined = shared.max_by_key(|prefix| prefix.len()).unwrap_or_default().to_vec();
            self.insert(&joined, Entry { revision: Revision(0), is_prefix: true });
        }
    }

    /// Removes the entries whose revision is not above this one.
    pub(crate) fn expire(&mut self, upto: Revision) {
        self.0.retain(|_, entry| entry.revision > upto);
    }

    pub(crate) fn ranges(&self) -> impl Iterator<Item = (KeyRange, Revision)> {
        self.0.iter().map(|(stem, entry)| {
            let range_of = if entry.is_prefix { KeyRange::prefix } else { KeyRange::single };
            (Key::copy_of(stem).map_or_else(|_| KeyRange::all(), range_of), entry.revision)
        })
    }

    /// The last revision of the entries that meet a range; 0 if there is none.
    pub(crate) fn last_in(&self, range: &KeyRange) -> Revision {
        let meeting = self
            .0
            .iter()
            .filter(|(stem, entry)| range.contains(stem) || (entry.is_prefix && range.start.bytes().starts_with(stem)));
        meeting.map(|(_, entry)| entry.revision).max().unwrap_or_default()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for (stem, entry) in &self.0 {
            out.extend(entry.revision.0.to_be_bytes());
            out.push(entry.is_prefix.into());
            out.extend((stem.len() as u64).to_be_bytes());
            out.extend(stem);
        }
    }

    /// Takes all that is left in `fields`. Errors: `Corrupt`.
    pub(crate) fn decode(fields: &mut Fields<'_>) -> Result<KeyCover<MAX>, Error> {
        let mut cover = KeyCover::default();
        while !fields.is_empty() {
            let entry = Entry { revision: Revision(fields.i64()?), is_prefix: fields.u8()? != 0 };
            cover.insert(fields.u64().and_then(|len| fields.take(len))?, entry);
        }
        Ok(cover)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use super::*;

    fn single(key: &[u8]) -> KeyRange {
        KeyRange::single(Key::copy_of(key).unwrap())
    }

    #[test]
    fn a_cover_lacks_no_key_and_survives_its_encoding() {
        let mut rng = kit::Rng::new(1);
        for _ in 0..200 {
            let mut cover = KeyCover::<5>::default();
            let mut added = Vec::new();
            for revision in (1..30).map(Revision) {
                let key = Vec::from_iter((0..=rng.below(4)).map(|_| *rng.pick(b"\0/a\xff")));
                cover.add(&key, revision);
                added.push((key, revision));
                assert!(cover.0.len() <= 5);
                for (key, revision) in &added {
                    assert!(cover.last_in(&single(key)) >= *revision, "{key:?} in {cover:?}");
                    assert!(cover.ranges().any(|(range, last)| range.contains(key) && last >= *revision));
                }
            }

            let mut bytes = Vec::new();
            cover.encode(&mut bytes);
            assert_eq!(KeyCover::decode(&mut Fields::new("test", &bytes)), Ok(cover));
        }
    }

    #[test]
    fn the_most_similar_keys_are_joined_and_others_stay_exact() {
        let mut cover = KeyCover::<3>::default();
        for (revision, key) in (1..).zip(["/r", "/app/jobs/1", "/b", "/app/jobs/2", "/app/jobs/3"]) {
            cover.add(key.as_bytes(), Revision(revision));
        }
        let last = |key: &str| cover.last_in(&single(key.as_bytes())).0;
        assert_eq!(["/r", "/registry/a", "/app/jobs/9", "/app/conf"].map(last), [1, 0, 5, 0]);
        assert_eq!(cover.last_in(&KeyRange::prefix(Key::new("/app/").unwrap())), Revision(5));
    }
}
