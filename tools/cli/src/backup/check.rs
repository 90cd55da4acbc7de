//! `sternpost backup check`: reads every object, restores into a temporary store, and compares.

use std::time::Duration;

use backup::{Catalog, Moment, Reader, TimelineCheck, TimelineId, TimelineObjects};
use clap::Args;
use serde_json::json;
use text::duration;
use tools_undo::when::{self, When};

use super::source::{BackupSource, ProgressLines, TIMELINE_HELP, explain};
use super::{BucketArgs, age, moment, now_ms, size, with_forms};
use crate::console::conclude;
use crate::error::CommandError;

const SINCE: &str = "Check only what a restore of this time or a later one needs";
/// A check begins again if the server has pruned all that it had listed.
const ATTEMPTS_MAX: usize = 3;

#[derive(Args)]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    bucket: BucketArgs,
    #[arg(long, value_name = "TIMELINE", value_parser = str::parse::<TimelineId>, help = TIMELINE_HELP)]
    line: Option<TimelineId>,
    #[arg(long, value_name = "WHEN", value_parser = when::parse, help = SINCE, long_help = with_forms(SINCE))]
    since: Option<When>,
    /// Fail if the current timeline has no newer object; 0 allows any age
    // Even an idle store takes a full snapshot each day, by default.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "2d")]
    max_age: Duration,
}

pub(super) fn run(args: &CheckArgs) -> Result<(), CommandError> {
    let source = args.bucket.open()?;
    let since_ms = match args.since.map(moment).transpose()? {
        None => 0,
        Some(Moment::Newest) => u64::MAX,
        Some(Moment::Time(time_ms)) => time_ms,
        Some(Moment::Revision(_)) => return Err("--since takes a time, such as 3d or now, and no revision".into()),
    };

    for _ in 0..ATTEMPTS_MAX {
        if let Some(verdict) = attempt(&source, args.line, since_ms, args.max_age)? {
            conclude(verdict, &json!({"result": "sound"}));
            return Ok(());
        }
    }
    Err("the server prunes the backup faster than it can be checked; raise its --backup-keep".into())
}

/// `None` if the listing was outdated before the end.
fn attempt(
    source: &BackupSource,
    chosen: Option<TimelineId>,
    since_ms: u64,
    max_age: Duration,
) -> Result<Option<String>, CommandError> {
    let catalog = source.bucket.complete(source.catalog()?, since_ms).map_err(explain)?;
    let owner_fault =
        if chosen.is_none() { super::owner::lasting_fault(&source.bucket, &catalog).map_err(explain)? } else { None };
    let mut faults = Vec::from_iter(owner_fault.map(|fault| fault.to_string()));
    let is_checked = |timeline: &&TimelineObjects| {
        catalog.ownership.is_current(timeline.id) && chosen.is_none_or(|id| id == timeline.id)
    };
    faults.extend(catalog.timelines().filter(is_checked).filter_map(|timeline| staleness(timeline, max_age)));
    print_faults(&faults);

    let is_needed = |timeline: &&TimelineObjects| match chosen {
        Some(chosen) => chosen == timeline.id,
        None => {
            catalog.ownership.is_current(timeline.id) || timeline.newest().is_some_and(|end| end.time_ms >= since_ms)
        }
    };
    let mut restores = 0;
    for timeline in catalog.timelines().filter(is_needed) {
        let TimelineCheck { report, is_outdated, .. } = check_timeline(source, &catalog, timeline)?;
        if is_outdated && report.faults.is_empty() && catalog.ownership.is_current(timeline.id) {
            return Ok(None);
        }
        restores += usize::from(report.restored.is_some());
        faults.extend(report.faults);
    }

    match faults.as_slice() {
        [] if restores == 0 => Err("there is no full snapshot to restore; see `sternpost backup list`".into()),
        [] => Ok(Some("the backup is sound".to_owned())),
        [first, ..] => Err(format!("the backup has faults, {} in all; the first: {first}", faults.len()).into()),
    }
}

/// The fault of a timeline that nobody writes any more.
fn staleness(timeline: &TimelineObjects, max_age: Duration) -> Option<String> {
    let end = timeline.newest().filter(|_| !max_age.is_zero())?;
    (Duration::from_millis(now_ms().saturating_sub(end.time_ms)) > max_age).then(|| {
        format!(
            "the backup has stopped: its newest object is {} old, of {end}; check the server's --backup-to and its log, \
             or raise --max-age",
            age(end.time_ms)
        )
    })
}

fn check_timeline(
    source: &BackupSource,
    catalog: &Catalog,
    timeline: &TimelineObjects,
) -> Result<TimelineCheck, CommandError> {
    let scratch = std::env::temp_dir();
    let reader = Reader { bucket: &source.bucket, identities: &source.identities, scratch: &scratch };
    let mut progress = ProgressLines::expecting(timeline.objects.iter().map(|object| object.bytes).sum());
    let checked = backup::check_timeline(&reader, catalog, timeline, &mut |event| progress.show(event));
    drop(progress);
    let mut checked = checked.map_err(explain)?;
    let report = &mut checked.report;
    let misdating =
        catalog.misdating(timeline, now_ms()).filter(|misdating| !misdating.is_corrected_at(backup::Moment::Newest));
    report.faults.extend(misdating.map(|misdating| misdating.to_string()));
    // The server writes the description before a timeline's first full snapshot, so one that restores has had it.
    if report.restored.is_some() && source.bucket.origin_of(timeline.id).map_err(explain)?.is_none() {
        report.faults.push(format!(
            "line.json of the timeline {} is missing, corrupt or not readable, so its cluster and parent are unknown; \
             if a server still writes that timeline, delete the file and run `sternpost backup now --full`; \
             otherwise check only later moments with --since",
            timeline.id
        ));
    }

    let restored = report.restored.map(|(end, keys)| format!("restored and compared {keys} keys of {end}"));
    let summary = format!(
        "timeline {}: read {} objects; compared {} full snapshots with their incremental backups; {}",
        timeline.id,
        timeline.objects.len(),
        report.compared_fulls,
        restored.as_deref().unwrap_or("restored nothing")
    );
    let (temporary, data) = checked.restore_bytes;
    let need = restored
        .map(|_| format!("  a restore needs {} for the data, and about {} meanwhile", size(data), size(temporary)));
    print_faults(&report.faults);
    let json = json!({
    "timeline": timeline.id.to_string(),
    "objects": timeline.objects.len(),
    "compared_full_snapshots": report.compared_fulls,
    "restored_keys": report.restored.map(|(_, keys)| keys),
    "data_bytes": data,
    "temporary_bytes": temporary,
    });
    conclude(Vec::from_iter([summary].into_iter().chain(need)).join("\n"), &json);
    Ok(checked)
}

/// A closed pipe must not hide the verdict, which is the exit code.
fn print_faults(faults: &[String]) {
    for fault in faults {
        conclude(format!("FAULT {fault}"), &json!({"fault": fault}));
    }
}
