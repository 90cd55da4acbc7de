//! `sternpost backup restore`: makes a data directory of any moment of a backup.

use std::path::{Path, PathBuf};
use std::time::Instant;

use backup::{
    BackupError, Bucket, Catalog, Download, Identities, Moment, Point, Progress, Reader, RestorePlan, RestoreReport,
    RestoreRequest, TimelineId, TimelineParent,
};
use clap::{Args, value_parser};
use rpc_state::backup::timeline_file::{self, TimelineRecord};
use storage::dir::{Contents, blocks_restore, inspect};
use storage::fs::RealFs;
use storage::{Environment, RecoveredState};
use tools_undo::when::{self, When};

use super::bump::{Bump, Raise};
use super::source::{ProgressLines, TIMELINE_HELP, explain};
use super::{BucketArgs, age, check_dating, moment, scratch, with_forms};
use crate::arguments::unambiguous_moment;
use crate::error::CommandError;
use crate::member_flags::{self, MemberFlags};
use crate::new_directory;

/// Follows every restore of a whole store.
pub const RESTART_CONTROLLERS: &str = "under Kubernetes, restart every kube-controller-manager, best before the store \
    serves: its garbage collector remembers deleted owners, and would delete restored objects";

const HAND_OVER_FIRST: &str = "if this store is to continue the backup, run `sternpost backup hand-over` with \
    --new-store before you start it; start a drill with --no-backup";

const AT: &str = "The moment to restore";

#[derive(Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    bucket: BucketArgs,
    /// Data directory to make: missing or empty
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    #[arg(long, value_name = "WHEN", value_parser = unambiguous_moment, help = AT, long_help = with_forms(AT))]
    #[arg(default_value = "now")]
    at: When,
    #[arg(long, value_name = "TIMELINE", value_parser = str::parse::<TimelineId>, help = TIMELINE_HELP)]
    line: Option<TimelineId>,
    /// Directory for temporary files [default: the volume of DIR, or $TMPDIR if that is tight]
    #[arg(long, value_name = "DIR")]
    temp_dir: Option<PathBuf>,
    /// If a hole or a damaged object lies before that moment, restore up to there
    #[arg(long)]
    until_damage: bool,
    /// Raise the revision by so much, and compact all below [default: up to a number from the clock]
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(1..))]
    bump_revision: Option<i64>,
    /// Keep revision and history as they are: only if no client knows the lost server
    #[arg(long, conflicts_with = "bump_revision")]
    no_bump: bool,
    #[command(flatten)]
    member: MemberFlags,
}

pub(super) fn run(args: &RestoreArgs) -> Result<String, CommandError> {
    let source = args.bucket.open()?;
    let begun = Instant::now();
    let member = args.member.member_entry()?;
    let RestoreArgs { at, line: timeline, until_damage, .. } = *args;
    if member.is_some() && matches!(at, When::AgoMs(1..)) {
        return Err("all members must restore the same state: give --at a revision, or a date and a time".into());
    }
    let choice = RestoreRequest { at: moment(at)?, timeline, until_damage, later: None };
    let dir = &new_directory::target_dir(&args.data_dir);
    let bump = Bump::of_flags(args.bump_revision, args.no_bump, member.is_some());
    let scratch = args.temp_dir.as_deref();
    let restore = DirectoryRestore { bucket: &source.bucket, identities: &source.identities, dir, bump, scratch };
    eprintln!("restoring {}", describe(choice.at));
    let catalog = source.catalog()?;
    if let (Err(_), backup::Moment::Time(time_ms)) = (check_dating(&catalog, timeline, choice.at), choice.at) {
        // An outline lacks the incrementals between two full snapshots, which tell when the clock jumped.
        let complete = source.bucket.complete(catalog.clone(), time_ms).map_err(|error| error.to_string())?;
        check_dating(&complete, timeline, choice.at)?;
    }
    let mut progress = ProgressLines::default();
    let restored = restore.run(&catalog, &choice, &mut |event| progress.show(event));
    drop(progress);
    let (download, report, raise) = restored.map_err(|error| match error {
        BackupError::Damaged { .. } if !choice.until_damage => {
            format!("{error}; --until-damage restores what comes before").into()
        }
        BackupError::Storage(storage::Error::NoSpace) => {
            format!("{error} in {}; remove that directory, and restore to a larger volume", dir.display()).into()
        }
        other => explain(other),
    })?;
    eprintln!("the restored state is that of {}, {} ago", download.end(), age(download.end().time_ms));
    eprintln!("sternpost: {RESTART_CONTROLLERS}");
    eprintln!("sternpost: {HAND_OVER_FIRST}");
    download.notes.iter().chain(&raise.notes).for_each(|remark| eprintln!("sternpost: {remark}"));
    if member.is_some() && matches!(at, When::AgoMs(0)) {
        let bump_flag = match bump {
            Bump::Exact(0) => " --no-bump".to_owned(),
            Bump::Exact(amount) => format!(" --bump-revision {amount}"),
            Bump::AboveAll | Bump::AtFirstStart => String::new(),
        };
        eprintln!(
            "sternpost: the newest state changes as soon as a store writes to the backup; \
             the other members get this state with: --at {} --line {}{bump_flag}",
            download.end().exact_time(),
            download.timeline
        );
    }
    let ids = member.map(|member| member_flags::finish(&member, dir, &raise)).transpose()?.unwrap_or_default();
    let RestoreReport { revision, compacted, leases, import } = report;
    Ok(format!(
        "restored revision={revision} compacted={compacted} keys={} leases={leases} size_bytes={} line={} \
         backup_revision={} backup_time_ms={} bump={}{ids} seconds={:.1}",
        import.keys,
        import.size_bytes,
        download.timeline,
        download.end().revision,
        download.end().time_ms,
        raise.amount,
        begun.elapsed().as_secs_f64()
    ))
}

/// The moment as the command has understood it.
fn describe(at: Moment) -> String {
    match at {
        Moment::Newest => "the newest state".to_owned(),
        Moment::Revision(revision) => format!("revision {revision}"),
        Moment::Time(time_ms) => format!("the state as of {}, {} ago", when::full(time_ms), age(time_ms)),
    }
}

/// A restore into one directory.
pub struct DirectoryRestore<'a> {
    pub bucket: &'a Bucket,
    pub identities: &'a Identities,
    pub dir: &'a Path,
    pub bump: Bump,
    /// The directory for temporary files, if the user has named one.
    pub scratch: Option<&'a Path>,
}

impl DirectoryRestore<'_> {
    /// The directory stays untouched until all objects are downloaded and checked.
    pub fn run(
        &self,
        catalog: &Catalog,
        choice: &RestoreRequest,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<(Download, RestoreReport, Raise), BackupError> {
        self.check_directory()?;
        let plan = RestorePlan::of(self.bucket, catalog, choice)?;
        let scratch = scratch::choose_directory(self.dir, self.scratch, &plan)?;
        let reader = Reader { bucket: self.bucket, identities: self.identities, scratch: &scratch };
        let download = reader.download_planned(catalog, &plan, &|_| true, progress)?;

        let state = |Point { revision, time_ms }| RecoveredState { revision, time_ms };
        let highest = catalog.timelines().filter_map(|timeline| timeline.newest()).max().unwrap_or_default();
        let raise = self.bump.plan(state(download.end()), state(highest))?;
        let report = download.restore(self.dir, raise.amount, &Environment::system(), progress)?;
        // The timeline that the store begins names this one as its parent.
        let parent = TimelineParent { timeline: download.timeline, revision: download.end().revision };
        timeline_file::write(self.dir, &TimelineRecord::Restored(parent)).map_err(|error| {
            BackupError::Refused(format!(
                "cannot write into {}: {error}; remove it, and restore again",
                self.dir.display()
            ))
        })?;
        Ok((download, report, raise))
    }

    /// Spares the user a download that the import would refuse.
    fn check_directory(&self) -> Result<(), BackupError> {
        let dir = self.dir;
        let state = inspect(&RealFs, dir).readable()?;
        if state.contents == Contents::Creating {
            return Err(BackupError::Refused(format!(
                "{} has the files of a first start that did not end; stop that server, and move them away",
                dir.display()
            )));
        }

        if state.is_store() || (!state.has_identity() && blocks_restore(&RealFs, dir)) {
            return Err(BackupError::Refused(format!(
                "{} is not empty; choose a missing or empty directory",
                dir.display()
            )));
        }
        Ok(())
    }
}
