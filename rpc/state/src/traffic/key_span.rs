//! The keys of a request in short: one key, or a prefix that covers them.

use serde::{Deserialize, Serialize};
use storage::{KeyRange, RangeEnd};

/// One key, or all keys with a prefix. It covers at least the keys that it was made from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeySpan {
    /// A copy: a part of the request would keep its whole buffer alive.
    pub bytes: Vec<u8>,
    pub is_prefix: bool,
}

impl KeySpan {
    /// A longer key is kept as a prefix of this length.
    pub const BYTES_MAX: usize = 256;

    pub fn key(key: &[u8]) -> KeySpan {
        KeySpan { is_prefix: key.len() > KeySpan::BYTES_MAX, ..KeySpan::prefix(key) }
    }

    pub fn prefix(prefix: &[u8]) -> KeySpan {
        KeySpan { bytes: KeySpan::cut(prefix).to_vec(), is_prefix: true }
    }

    /// The part of a key that a span keeps.
    pub fn cut(key: &[u8]) -> &[u8] {
        key.get(..KeySpan::BYTES_MAX).unwrap_or(key)
    }

    /// A range as the API spells it.
    pub fn from_wire(key: &[u8], range_end: &[u8]) -> KeySpan {
        match range_end {
            [] => KeySpan::key(key),
            [0] => KeySpan::prefix(&[]),
            end => KeySpan::between(key, end),
        }
    }

    pub fn of(range: &KeyRange) -> KeySpan {
        match &range.end {
            RangeEnd::SingleKey => KeySpan::key(range.start.bytes()),
            RangeEnd::Open => KeySpan::prefix(&[]),
            RangeEnd::Before(end) => KeySpan::between(range.start.bytes(), end),
        }
    }

    /// Every page of a list has the same span, since only its start moves.
    fn between(start: &[u8], end: &[u8]) -> KeySpan {
        let common = start.iter().zip(end).take_while(|(one, other)| one == other).count();
        let ends_a_prefix = match (start.get(common), end.get(common..)) {
            (Some(byte), Some([last])) => byte.checked_add(1) == Some(*last),
            _ => false,
        };
        KeySpan::prefix(start.get(..common + usize::from(ends_a_prefix)).unwrap_or(start))
    }

    /// The prefix up to the last slash.
    pub(super) fn folder(&self) -> KeySpan {
        let end = self.bytes.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
        KeySpan::prefix(self.bytes.get(..end).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_becomes_the_longest_prefix_that_covers_it() {
        for (key, end, prefix) in [
            ("/pods/", "/pods0", "/pods/"),
            ("/pods/shop/web\0", "/pods0", "/pods/"),
            ("/a/1", "/a/5", "/a/"),
            ("/a/1", "/a/2x", "/a/"),
            ("/a", "\0", ""),
            ("b", "a", ""),
        ] {
            assert_eq!(KeySpan::from_wire(key.as_bytes(), end.as_bytes()), KeySpan::prefix(prefix.as_bytes()), "{key}");
        }
        assert_eq!(KeySpan::from_wire(b"/a", b""), KeySpan { bytes: b"/a".to_vec(), is_prefix: false });
        assert_eq!(KeySpan::key(&[7; 1000]), KeySpan::prefix(&[7; 256]));
    }

    #[test]
    fn every_key_of_a_range_has_its_prefix() {
        let mut rng = kit::Rng::new(kit::seed());
        let mut word = || (0..=rng.below(3)).map(|_| *rng.pick(&[0, 1, 2, 255])).collect::<Vec<u8>>();
        for _ in 0..20_000 {
            let [start, key, end] = [word(), word(), word()];
            if start <= key && key < end {
                assert!(key.starts_with(&KeySpan::between(&start, &end).bytes), "{start:?} {key:?} {end:?}");
            }
        }
    }
}
