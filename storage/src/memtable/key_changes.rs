//! The changes of one key in a memtable, without an allocation while there is only one.

use std::ops::Deref;
use std::sync::Arc;

use crate::model::change::Change;

/// The changes of a key, oldest first.
#[derive(Debug)]
pub(crate) enum KeyChanges {
    One(Arc<Change>),
    Many(Vec<Arc<Change>>),
}

impl KeyChanges {
    /// Adds a change, which must be newer than the others.
    pub(crate) fn push(&mut self, change: Arc<Change>) {
        match self {
            KeyChanges::Many(changes) if changes.is_empty() => *self = KeyChanges::One(change),
            KeyChanges::Many(changes) => changes.push(change),
            KeyChanges::One(first) => *self = KeyChanges::Many(vec![Arc::clone(first), change]),
        }
    }
}

impl Default for KeyChanges {
    fn default() -> KeyChanges {
        KeyChanges::Many(Vec::new())
    }
}

impl Deref for KeyChanges {
    type Target = [Arc<Change>];

    fn deref(&self) -> &[Arc<Change>] {
        match self {
            KeyChanges::One(change) => std::slice::from_ref(change),
            KeyChanges::Many(changes) => changes,
        }
    }
}
