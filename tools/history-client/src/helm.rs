//! Keeps the records of a Helm release consistent: an old record is not put back while a newer one stays.
//!
//! Otherwise both would be `deployed`, and the next upgrade would reuse the newer record's values.

use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use objects::ReadableValue;
use rpc_wire::status;

use super::key_action::UndoStep;
use super::left_out::LeftOutReason;
use super::relations::text;
use super::selection::with_prefix;
use super::{ApiClient, PastError, UndoPlan, UndoScope};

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

fn rewritten_record(step: &UndoStep) -> Option<(&str, u64)> {
    if step.guard != 0 && step.value.is_some() { release_of(&step.key) } else { None }
}

pub(super) async fn withhold_superseded(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), PastError> {
    let planned: HashSet<&Bytes> = plan.steps.iter().map(|step| &step.key).collect();
    let releases: BTreeSet<&str> = plan.steps.iter().filter_map(rewritten_record).map(|(release, _)| release).collect();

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

    plan.leave_out(|step| {
        let (release, number) = rewritten_record(step)?;
        if is_unfinished(&step.key, step.value.as_ref()?) {
            return Some(LeftOutReason::UnfinishedRelease);
        }
        newest.get(release).copied().filter(|newest| *newest > number).map(LeftOutReason::NewerRelease)
    });
    Ok(())
}
