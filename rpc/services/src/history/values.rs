//! Reads the values of versions, and marks those that are corrupt or not kept.

use std::collections::BTreeSet;

use bytes::Bytes;
use objects::{StoredValue, escaped_line};
use parking_lot::Mutex;
use rpc_wire::convert;
use rpc_wire::pb::mvccpb::KeyValue;
use storage::{Error, HistoryView, Key, KeyRange, PastVersion, ReadPermit, Revision, RevisionPair};
use tracing::error;

use super::pb;

/// The corrupt versions that are logged, each once: the web UI asks for the same ones every few seconds.
const LOGGED_MAX: usize = 1000;
static LOGGED: Mutex<BTreeSet<RevisionPair>> = Mutex::new(BTreeSet::new());

/// What a version without a readable value does to an answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnUnreadable {
    Fail,
    MarkNotKept,
    Mark,
}

/// A key before or after a change.
#[derive(Default, PartialEq)]
pub(super) struct ChangeSide {
    value: Option<KeyValue>,
    lack: Option<Lack>,
}

/// Why a side has no value.
#[derive(Clone, Copy, PartialEq)]
enum Lack {
    Corrupt,
    NotKept,
}

impl OnUnreadable {
    /// A client that does not know the mark would take the empty value for the real one.
    pub(super) fn asked(marks_corrupt: bool, marks_not_kept: bool) -> OnUnreadable {
        match (marks_corrupt, marks_not_kept) {
            (true, _) => OnUnreadable::Mark,
            (false, true) => OnUnreadable::MarkNotKept,
            (false, false) => OnUnreadable::Fail,
        }
    }

    pub(super) fn fetch(self, view: &HistoryView, version: Option<&PastVersion>) -> Result<ChangeSide, Error> {
        let Some(put) = version.filter(|version| !version.is_deletion()) else { return Ok(ChangeSide::default()) };
        let marked = |lack| Ok(ChangeSide { lack: Some(lack), ..ChangeSide::without_value(version) });
        match view.fetch(put) {
            Ok(found) => Ok(ChangeSide { value: Some(convert::key_value(found)), lack: None }),
            Err(cause @ Error::Corrupt { .. }) => {
                log_once(put, &cause);
                if self == OnUnreadable::Mark { marked(Lack::Corrupt) } else { Err(cause) }
            }
            Err(Error::Compacted { .. }) => marked(Lack::NotKept),
            Err(other) => Err(other),
        }
    }

    /// The change with these sides. `None` if it needs a mark that the client does not know.
    pub(super) fn change(self, key: Bytes, [before, after]: [ChangeSide; 2]) -> Option<pb::Change> {
        if self == OnUnreadable::Fail && (before.lack.is_some() || after.lack.is_some()) {
            return None;
        }
        Some(pb::Change {
            key,
            before: before.value,
            before_is_corrupt: before.lack.is_some(),
            before_is_not_kept: before.lack == Some(Lack::NotKept),
            after: after.value,
            after_is_corrupt: after.lack.is_some(),
            after_is_not_kept: after.lack == Some(Lack::NotKept),
            ..pb::Change::default()
        })
    }
}

impl ChangeSide {
    pub(super) fn without_value(version: Option<&PastVersion>) -> ChangeSide {
        let put = version.filter(|version| !version.is_deletion());
        ChangeSide { value: put.map(|put| convert::key_value(put.without_value())), lack: None }
    }

    /// What an old revision had of a key whose next stored version is `later`, if a read finds no version there.
    ///
    /// A key that was created earlier has lost that version. So may any key that is no Kubernetes object's: it could
    /// have been deleted and created again.
    pub(super) fn unfound(
        view: &HistoryView,
        at: Revision,
        later: &PastVersion,
        permit: &dyn ReadPermit,
    ) -> Result<ChangeSide, Error> {
        let existed = later.without_value().create_revision <= at.0;
        let is_other = || match view.fetch(later) {
            Ok(found) => Ok(StoredValue::of(&found.value) == StoredValue::Other),
            Err(Error::Corrupt { .. } | Error::Compacted { .. }) => Ok(false),
            Err(error) => Err(error),
        };
        let key = KeyRange::single(Key::new(later.key().clone())?);
        if existed || (at < view.dropped_below(&key, permit)? && is_other()?) {
            let value = KeyValue { key: later.key().clone(), ..KeyValue::default() };
            return Ok(ChangeSide { value: Some(value), lack: Some(Lack::NotKept) });
        }
        Ok(ChangeSide::default())
    }
}

/// This version, or the one that it deletes.
pub(super) fn last_put(view: &HistoryView, version: &PastVersion) -> Result<Option<PastVersion>, Error> {
    if !version.is_deletion() {
        return Ok(Some(version.clone()));
    }
    let before = view.get(version.key(), RevisionPair::last_of(Revision(version.place().main.0 - 1)))?;
    Ok(before.filter(|before| !before.is_deletion()))
}

fn log_once(version: &PastVersion, cause: &Error) {
    let mut logged = LOGGED.lock();
    if logged.len() < LOGGED_MAX && logged.insert(version.place()) {
        error!(
            key = escaped_line(version.key()),
            revision = %version.place().main,
            %cause,
            "a version of a key is corrupt; unless it is the current one, `sternpost forget KEY` removes it"
        );
    }
}
