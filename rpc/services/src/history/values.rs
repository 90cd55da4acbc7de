//! Reads the values of versions, and reports the corrupt ones.

use std::collections::BTreeSet;

use objects::escaped_line;
use parking_lot::Mutex;
use rpc_wire::convert;
use rpc_wire::pb::mvccpb::KeyValue;
use storage::{Error, HistoryView, PastVersion, RevisionPair};
use tracing::error;

use super::pb;

/// The corrupt versions that are logged, each once: the web UI asks for the same ones every few seconds.
const LOGGED_MAX: usize = 1000;
static LOGGED: Mutex<BTreeSet<RevisionPair>> = Mutex::new(BTreeSet::new());

/// What a corrupt version does to an answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnCorruption {
    Fail,
    Mark,
}

/// A key before or after a change.
#[derive(Default, PartialEq)]
pub(super) struct ChangeSide {
    value: Option<KeyValue>,
    is_corrupt: bool,
}

impl OnCorruption {
    /// A client that does not know the mark would take the empty value for the real one.
    pub(super) fn asked(marks_corrupt: bool) -> OnCorruption {
        if marks_corrupt { OnCorruption::Mark } else { OnCorruption::Fail }
    }

    pub(super) fn fetch(self, view: &HistoryView, version: Option<&PastVersion>) -> Result<ChangeSide, Error> {
        let Some(put) = version.filter(|version| !version.is_deletion()) else { return Ok(ChangeSide::default()) };
        match view.fetch(put) {
            Ok(found) => Ok(ChangeSide { value: Some(convert::key_value(found)), is_corrupt: false }),
            Err(cause @ Error::Corrupt { .. }) => {
                log_once(put, &cause);
                let marked = ChangeSide { is_corrupt: true, ..ChangeSide::without_value(version) };
                if self == OnCorruption::Mark { Ok(marked) } else { Err(cause) }
            }
            Err(other) => Err(other),
        }
    }
}

impl ChangeSide {
    pub(super) fn without_value(version: Option<&PastVersion>) -> ChangeSide {
        let put = version.filter(|version| !version.is_deletion());
        ChangeSide { value: put.map(|put| convert::key_value(put.without_value())), is_corrupt: false }
    }
}

pub(super) fn change(key: bytes::Bytes, [before, after]: [ChangeSide; 2]) -> pb::Change {
    pb::Change {
        key,
        before: before.value,
        before_is_corrupt: before.is_corrupt,
        after: after.value,
        after_is_corrupt: after.is_corrupt,
        ..pb::Change::default()
    }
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
