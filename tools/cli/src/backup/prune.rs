//! `sternpost backup prune`: deletes what only earlier moments need, and says what the bucket keeps of it.

use backup::{BackupError, Bucket, Catalog, DeletionRemains, Moment, Pruning, PruningOutcome, TimelineId};
use clap::Args;
use serde_json::json;
use tools_undo::when::{self, When};

use super::{BucketArgs, moment, now_ms, source, with_forms};
use crate::console::{conclude, conclude_with_figures};
use crate::error::CommandError;

const MANUAL: &str = "see docs/operate/backup.md#versioning-and-locks";
const BEFORE: &str = "The earliest time that can be restored afterwards";

#[derive(Args)]
pub(crate) struct PruneArgs {
    #[command(flatten)]
    bucket: BucketArgs,
    #[arg(long, value_name = "WHEN", value_parser = when::parse, help = BEFORE, long_help = with_forms(BEFORE))]
    before: When,
    /// The timeline whose newest full snapshot stays, if two stores contest the prefix
    #[arg(long, value_name = "TIMELINE", value_parser = str::parse::<TimelineId>)]
    line: Option<TimelineId>,
    /// Only print what would be removed
    #[arg(long)]
    dry_run: bool,
}

pub(super) fn run(args: &PruneArgs) -> Result<(), CommandError> {
    let source = args.bucket.open()?;
    let before_ms = match moment(args.before)? {
        Moment::Newest => u64::MAX,
        Moment::Time(time_ms) => time_ms,
        Moment::Revision(_) => return Err("--before takes a time, such as 3d or now, and no revision".into()),
    };
    let catalog = source.catalog()?;
    let pruning = Pruning::before(&catalog, args.line, before_ms).map_err(source::explain)?;
    if args.dry_run {
        let needless = pruning.needless(&source.bucket.complete(catalog, 0).map_err(source::explain)?);
        let paths = needless.iter().map(|object| object.name.path() + "\n").collect::<String>();
        let json = json!({"result": "dry run", "objects": needless.len(), "paths": Vec::from_iter(paths.lines())});
        conclude(format!("{paths}dry run: would remove {} objects", needless.len()), &json);
        return Ok(());
    }

    let retention = retention(&source.bucket, &catalog, &pruning).map_err(source::explain)?;
    let PruningOutcome { report, refusal, .. } =
        pruning.carry_out_past_locks(&source.bucket, &catalog, now_ms()).map_err(source::explain)?;
    let pruned = format!("pruned objects={} bytes={}", report.objects, report.bytes);
    let outcome = match (refusal, retention) {
        (Some(refusal), _) => Err(format!("{pruned}, but other objects are locked or may not be deleted: {refusal}").into()),
        (None, DeletionRemains::None) => Ok(pruned),
        (None, DeletionRemains::LockedVersion(until_ms)) if until_ms > now_ms() => Err(format!(
            "{pruned}, but they are locked until {}: delete markers hide them from a restore, and their bytes stay; {MANUAL}",
            when::full(until_ms)
        ).into()),
        (None, _) => {
            eprintln!(
                "sternpost: the bucket has versioning, so the bytes stay until a lifecycle rule expires them; {MANUAL}"
            );
            Ok(pruned)
        }
    };
    outcome.map(conclude_with_figures)
}

/// The retention of the newest object that will be deleted, whose lock ends last.
fn retention(bucket: &Bucket, outline: &Catalog, pruning: &Pruning) -> Result<DeletionRemains, BackupError> {
    let of_newest = |catalog: &Catalog| {
        let newest = pruning.needless(catalog).into_iter().max_by_key(|object| object.name.end.time_ms);
        newest.map_or(Ok(DeletionRemains::None), |object| bucket.retention(&object.name))
    };

    // An outline lacks the older incrementals. They are listed only if the bucket keeps anything.
    match of_newest(outline)? {
        DeletionRemains::None => Ok(DeletionRemains::None),
        _ => of_newest(&bucket.complete(outline.clone(), 0)?),
    }
}
