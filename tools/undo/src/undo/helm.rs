//! Keeps a Helm release consistent. Helm stores one *record*, usually a Secret, for each revision of a release.
//!
//! The undo does not revert an old record while a newer one stays. Otherwise both would have the status `deployed`, and
//! the next upgrade would reuse the newer record's values.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;

use super::key_action::KeyAction;
use super::left_out::LeftOutReason;
use crate::client::{detached, if_permitted};
use crate::history::helm_records::release_of;
use crate::history::selection::with_prefix;
use crate::{ApiClient, ClientError, UndoScope};

fn rewritten_record(action: &KeyAction) -> Option<(&str, u64)> {
    if action.guard != 0 && !action.deletes() { release_of(&action.key) } else { None }
}

/// Returns the keys of the existing Helm release records that were written after the revision `scope.to`. Reads only
/// the releases in which one of `actions` overwrites a record.
pub(super) async fn recent_records(
    client: &ApiClient,
    scope: &UndoScope,
    actions: &[KeyAction],
) -> Result<Vec<Bytes>, ClientError> {
    let releases: BTreeSet<&str> = actions.iter().filter_map(rewritten_record).map(|(release, _)| release).collect();

    let mut recent = Vec::new();
    for release in releases {
        let keys = with_prefix(format!("{release}.v").into());
        let Some(mut records) = if_permitted(client.living(keys, scope.now).await)? else { continue };
        while let Some(record) = records.next().await? {
            if record.after.is_some_and(|version| version.mod_revision > scope.to) {
                recent.push(detached(&record.key));
            }
        }
    }
    Ok(recent)
}

pub(super) fn objection(action: &KeyAction, recent: &[Bytes], planned: &HashSet<Bytes>) -> Option<LeftOutReason> {
    let (release, number) = rewritten_record(action)?;
    if action.planned.as_ref().is_some_and(|record| record.is_unfinished) {
        return Some(LeftOutReason::UnfinishedRelease);
    }

    let staying = recent.iter().filter(|key| !planned.contains(*key)).filter_map(|key| release_of(key));
    let newer = staying.filter(|(other, newer)| *other == release && *newer > number);
    newer.map(|(_, newer)| newer).max().map(LeftOutReason::NewerRelease)
}
