//! Short ways to describe a watch, and to read its events.

use bytes::Bytes;

use crate::engine::watch::{Event, StartAt, WatchSpec};
use crate::model::change::ChangeKind;
use crate::model::error::Error;
use crate::model::reply::KeyValue;
use crate::model::request::{Key, KeyRange};
use crate::model::types::Revision;

impl WatchSpec {
    /// Every change of one key from now on. Errors: `KeyNotProvided` if it is empty.
    pub fn key(key: impl AsRef<[u8]>) -> Result<WatchSpec, Error> {
        Key::copy_of(key).map(KeyRange::single).map(WatchSpec::new)
    }

    /// Every change of the keys with a prefix from now on. Errors: `KeyNotProvided` if it is empty; [`KeyRange::all`]
    /// means every key.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Result<WatchSpec, Error> {
        Key::copy_of(prefix).map(KeyRange::prefix).map(WatchSpec::new)
    }

    /// Begins with the changes of this revision. To continue a read or an earlier watch, give the [next](Revision::next)
    /// revision after theirs.
    #[must_use]
    pub fn starting_at(self, revision: impl Into<Revision>) -> WatchSpec {
        WatchSpec { start: StartAt::Revision(revision.into().0), ..self }
    }

    /// Asks for the previous version of each changed key: [`Event::prev_kv`].
    #[must_use]
    pub fn with_prev_kv(self) -> WatchSpec {
        WatchSpec { prev_kv: true, ..self }
    }
}

impl Event {
    /// The key that changed.
    pub fn key(&self) -> &Bytes {
        &self.change.key
    }

    /// The revision of the change.
    pub fn revision(&self) -> Revision {
        self.change.at.main
    }

    /// The new value; `None` for a deletion.
    pub fn value(&self) -> Option<&Bytes> {
        match &self.change.kind {
            ChangeKind::Put { value, .. } => Some(value),
            ChangeKind::Tombstone => None,
        }
    }

    /// The key with its value and revisions after the change; `None` for a deletion.
    pub fn kv(&self) -> Option<KeyValue> {
        self.change.key_value()
    }

    /// The key before the change. `None` if the watch did not ask for it, if the change created the key, or if the
    /// revision before the change is compacted.
    pub fn prev_kv(&self) -> Option<KeyValue> {
        self.prev.as_ref()?.key_value()
    }
}
