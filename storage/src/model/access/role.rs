//! A role: its permissions, and the keys that they cover together.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The right to read or write some keys, as the etcd API spells it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permission {
    /// `READ`, `WRITE` or `READ_WRITE`. Another number is stored and allows nothing.
    pub kind: i32,
    /// The first key.
    pub key: Bytes,
    /// The key after the last one. Empty means `key` alone, a single zero byte no end.
    pub range_end: Bytes,
}

/// A list of permissions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    permissions: Vec<Permission>,
    pub(super) readable: KeySpans,
    pub(super) writable: KeySpans,
}

/// Intervals of keys, in order, with gaps between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KeySpans(Vec<(Bytes, SpanEnd)>);

/// The end of an interval; `Open` is the greatest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SpanEnd {
    Before(Bytes),
    Open,
}

impl Permission {
    /// Allows reading.
    pub const READ: i32 = 0;
    /// Allows writing, and no reading.
    pub const WRITE: i32 = 1;
    /// Allows both.
    pub const READ_WRITE: i32 = 2;

    pub(super) fn covers_a_key(&self) -> bool {
        !self.key.is_empty() && self.end().is_above(&self.key)
    }

    fn end(&self) -> SpanEnd {
        match self.range_end.as_ref() {
            [] => SpanEnd::Before([self.key.as_ref(), &[0]].concat().into()),
            [0] => SpanEnd::Open,
            _ => SpanEnd::Before(self.range_end.clone()),
        }
    }
}

impl Role {
    /// A role with these permissions.
    pub fn new(mut permissions: Vec<Permission>) -> Role {
        permissions.sort_by(|one, other| one.key.cmp(&other.key));
        let [readable, writable] = [Permission::READ, Permission::WRITE].map(|kind| KeySpans::of(&permissions, kind));
        Role { permissions, readable, writable }
    }

    /// The permissions, in the order of their first keys.
    pub fn permissions(&self) -> &[Permission] {
        &self.permissions
    }
}

impl KeySpans {
    fn of(sorted: &[Permission], kind: i32) -> KeySpans {
        let mut spans: Vec<(Bytes, SpanEnd)> = Vec::new();
        for permission in sorted.iter().filter(|permission| [kind, Permission::READ_WRITE].contains(&permission.kind)) {
            match spans.last_mut() {
                Some((_, end)) if *end >= SpanEnd::Before(permission.key.clone()) => {
                    *end = permission.end().max(end.clone());
                }
                _ => spans.push((permission.key.clone(), permission.end())),
            }
        }
        KeySpans(spans)
    }

    /// The end of the interval that contains `key`.
    pub(super) fn reach(&self, key: &[u8]) -> Option<&SpanEnd> {
        let above = self.0.partition_point(|(start, _)| start.as_ref() <= key);
        self.0.get(above.checked_sub(1)?).map(|(_, end)| end).filter(|end| end.is_above(key))
    }
}

impl SpanEnd {
    fn is_above(&self, key: &[u8]) -> bool {
        match self {
            SpanEnd::Before(end) => end.as_ref() > key,
            SpanEnd::Open => true,
        }
    }
}
