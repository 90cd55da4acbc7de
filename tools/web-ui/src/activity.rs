//! Counts the changes and deletions between two revisions, for the marks on the slider. It reads no value.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tools_undo::{ApiClient, ClientError, KeySelection, pb};

/// An answer has the newest changes of its window, at most this many.
const CHANGES_MAX: usize = 20_000;
/// The most marks of an answer.
const MARKS_MAX: i64 = 2000;
/// Up to this many revisions, reading all their changes is taken to be cheaper than reading all versions of the keys.
const IN_ORDER_REVISIONS_MAX: i64 = 1000;

/// Both revisions are included.
#[derive(Clone, Copy, Deserialize)]
pub(super) struct ActivityWindow {
    from: i64,
    upto: i64,
    /// The revisions that share a mark.
    step: i64,
}

#[derive(Default, Serialize)]
struct ActivityMark {
    /// The first revision with a change.
    first: i64,
    changes: u64,
    deletions: u64,
}

/// The marks, and the revision from which on they are complete. Events and leases would cover all others, and are left out.
pub(super) async fn marks(
    client: &ApiClient,
    parts: &[KeySelection],
    window: ActivityWindow,
) -> Result<Value, ClientError> {
    let ActivityWindow { mut from, upto, step } = window;
    if from < 1 || upto < from {
        return Err(format!("the revisions {from} to {upto} are no window").into());
    }
    let limit = (CHANGES_MAX / parts.len().max(1)) as u64;
    // The revision of each change, and true for a deletion.
    let mut found = Vec::new();
    for part in parts {
        let in_order = !part.is_one_key() && upto - from < IN_ORDER_REVISIONS_MAX;
        let keys = Some(part.keys.clone());
        let request = pb::VersionsRequest {
            keys,
            from,
            upto,
            limit,
            newest_first: true,
            keys_only: true,
            in_order,
            ..Default::default()
        };
        let mut versions = client.versions(request).await?;
        let mut read = 0;
        while let Some(change) = versions.next().await? {
            let revision = change.moment.unwrap_or_default().revision;
            if part.has(&change.key) && !part.is_ephemeral(&change.key) {
                found.push((revision, change.after.is_none()));
            }
            read += 1;
            if read == limit {
                from = revision;
            }
        }
    }
    found.retain(|(revision, _)| *revision >= from);
    Ok(json!({"from": from, "marks": grouped(found, step.max(1 + (upto - from) / MARKS_MAX))}))
}

fn grouped(mut found: Vec<(i64, bool)>, interval: i64) -> Vec<ActivityMark> {
    found.sort_unstable();
    let mut marks = BTreeMap::new();
    for (revision, is_deletion) in found {
        let mark =
            marks.entry(revision / interval).or_insert(ActivityMark { first: revision, ..ActivityMark::default() });
        *if is_deletion { &mut mark.deletions } else { &mut mark.changes } += 1;
    }
    marks.into_values().collect()
}
