//! Replaces a version that has become kept history by its delta from the next version of its key.
//!
//! A delta copies from a newer version only. Old versions go oldest first, so each readable delta has the version that
//! it needs, and the bytes of a forgotten version are in no other row. etcd's calls read no deltas: the next version is
//! at or below the compacted revision.

use super::change_rows::{self, Page};
use super::encoded_value::EncodedValue;
use super::review::Review;
use crate::db::read::decoding::CHAIN_MAX;
use crate::db::read::history_count::Replaced;
use crate::db::read::successions::Succession;
use crate::db::{IndexValue, Version};

impl Review<'_> {
    /// Plans the delta of the version that a change has replaced, if it is worth one. The returned length is that of
    /// its value from this step on.
    pub(super) fn plan_delta(&mut self, key: &[u8], ((next, change), previous): &Succession) -> Replaced {
        let (at, version, replaced) = match (change, previous) {
            (Version::Put { version: 1, .. }, _) => return Replaced::Nothing,
            (_, Some((at, Version::Put { version, value, .. }))) if at.main < next.main => (*at, *version, value),
            _ => return Replaced::Unknown,
        };
        let (len, encoding) = match (replaced, change) {
            (IndexValue::Inline(value), Version::Tombstone) => return Replaced::Deleted(value.len() as u64),
            (IndexValue::Inline(value), Version::Put { .. }) => return Replaced::Value(value.len() as u64),
            (IndexValue::InChanges(len), _) => (*len, self.encoding(at)),
        };
        // A value that cannot be read stays as it is: the scrub reports it.
        let Ok(encoding) = encoding else { return Replaced::Unknown };

        let stored_len = encoding.map_or(len, |encoding| encoding.steps_len);
        let next_stored = match change {
            Version::Tombstone => return Replaced::Deleted(stored_len),
            Version::Put { version: next, value: value @ IndexValue::InChanges(_), .. } if next - 1 == version => value,
            Version::Put { .. } => return Replaced::Value(stored_len),
        };

        // A version that stays whole ends the chain of the versions before it.
        let stays_whole = version.cast_unsigned().is_multiple_of(small!(CHAIN_MAX as u64 + 1, 4));
        let is_delta = encoding.is_some_and(|encoding| encoding.next.is_some());
        if stays_whole || is_delta || replaced.is_not_kept() || next_stored.is_not_kept() {
            return Replaced::Value(stored_len);
        }

        let (Ok(value), Ok(next_value)) = (self.value(at, replaced), self.value(*next, next_stored)) else {
            return Replaced::Unknown;
        };
        let replaced_len = usize::try_from(stored_len).unwrap_or(value.len());
        let Some(delta) = EncodedValue::delta(&value, replaced_len, *next, &next_value) else {
            return Replaced::Value(stored_len);
        };
        let mut rows = Vec::new();
        let mut page = Page::EMPTY;
        change_rows::push_encoded(at, key, &delta, &mut page, &mut rows);
        self.step.deltas.insert(at, rows);
        Replaced::Value(delta.encoding.steps_len)
    }
}
