//! Keeps the records of a Helm release consistent: an old record is not put back while a newer one stays.
//!
//! Otherwise both would be `deployed`, and the next upgrade would reuse the newer record's values.

use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use objects::ReadableValue;
use rpc_wire::status;

use super::key_action::KeyAction;
use super::left_out::LeftOutReason;
use super::relations::text;
use super::selection::with_prefix;
use super::{ApiClient, ClientError, UndoPlan, UndoScope};

/// The key of a record up to its number, and that number. Keys are readable also if Secrets are encrypted.
pub(super) fn release_of(key: &[u8]) -> Option<(&str, u64)> {
    let key = str::from_utf8(key).ok().filter(|key| key.contains("/sh.helm.release.v1."))?;
    let (release, number) = key.rsplit_once(".v")?;
    Some((release, number.parse().ok()?))
}

/// True for a readable record that Helm has written in the middle of a run. Such a record blocks the next upgrade.
pub(super) fn is_unfinished(key: &[u8], value: &[u8]) -> bool {
    release_of(key).is_some()
        && ReadableValue::of(value).object().is_some_and(|record| {
            let status = text(record, "/metadata/labels/status");
            status.starts_with("pending-") || status == "uninstalling"
        })
}

fn rewritten_record(action: &KeyAction) -> Option<(&str, u64)> {
    if action.guard != 0 && action.value.is_some() { release_of(&action.key) } else { None }
}

pub(super) async fn withhold_superseded(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), ClientError> {
    let planned: HashSet<&Bytes> = plan.actions.iter().map(|action| &action.key).collect();
    let releases: BTreeSet<&str> =
        plan.actions.iter().filter_map(rewritten_record).map(|(release, _)| release).collect();

    let mut newest = HashMap::<String, u64>::new();
    for release in releases {
        let mut records = match client.living(with_prefix(format!("{release}.v").into()), scope.now).await {
            Err(refusal) if status::denies_permission(&refusal) => continue,
            records => records?,
        };
        while let Some(record) = records.next().await? {
            if let Some((release, number)) = release_of(&record.key)
                && !planned.contains(&record.key)
                && record.after.as_ref().is_some_and(|version| version.mod_revision > scope.to)
            {
                let known = newest.entry(release.to_owned()).or_default();
                *known = number.max(*known);
            }
        }
    }

    plan.leave_out(|action| {
        let (release, number) = rewritten_record(action)?;
        if is_unfinished(&action.key, action.value.as_ref()?) {
            return Some(LeftOutReason::UnfinishedRelease);
        }
        newest.get(release).copied().filter(|newest| *newest > number).map(LeftOutReason::NewerRelease)
    });
    Ok(())
}
