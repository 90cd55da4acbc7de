//! Takes the past for `history`, `show`, `diff`, `undo` and `dump` from a backup or a snapshot, in a temporary store.

use std::path::{Path, PathBuf};

use backup::{
    BackupError, Catalog, Download, Moment, Reader, RestorePlan, RestoreRequest, TemporaryStore, TimelineId,
    TimelinePart,
};
use clap::Args;
use storage::fs::RealFs;
use storage::{Environment, Import, Keyspace, Options, SnapshotFile};
use tools_undo::when::{self, When};
use tools_undo::{ApiClient, KubeRegistry, Splice, pb};

use super::source::{BackupSource, ProgressLines, SourceFlags, TIMELINE_HELP, explain};
use super::{check_dating, moment_from, now_ms, owner};
use crate::error::CommandError;

#[derive(Args, Clone)]
#[command(next_help_heading = "Backup")]
pub(crate) struct PastFlags {
    /// Take the past from this snapshot of Sternpost or etcd; its end is the default moment
    #[arg(long, value_name = "FILE", conflicts_with = "backup")]
    pub(crate) snapshot: Option<PathBuf>,
    /// Take the past from the backup at this URL
    #[arg(long, value_name = "URL")]
    pub(crate) backup: Option<String>,
    #[arg(long, value_name = "TIMELINE", value_parser = str::parse::<TimelineId>, requires = "backup", help = TIMELINE_HELP)]
    line: Option<TimelineId>,
    #[command(flatten)]
    source: SourceFlags,
}

/// The keys and the moments that a command will ask about, as the user has named them.
#[derive(Clone)]
pub(crate) struct PastNeed {
    pub(crate) key: Option<String>,
    pub(crate) prefix: Option<String>,
    pub(crate) namespace: Option<String>,
    pub(crate) etcd_prefix: String,
    pub(crate) since: Option<When>,
    /// The moments beside `since`.
    pub(crate) moments: Vec<When>,
    pub(crate) is_undo: bool,
}

/// The server's old versions, preceded by those of a backup if one is named.
pub(crate) struct JoinedPast {
    pub(crate) client: ApiClient,
    /// The server's oldest revision, if changes between the backup's end and that revision are in neither.
    pub(crate) hole_end: Option<i64>,
}

/// Without `--backup` it returns the server's client.
pub(crate) async fn join(flags: &PastFlags, need: PastNeed, live: ApiClient) -> Result<JoinedPast, CommandError> {
    let Some(url) = flags.backup.clone() else {
        return Ok(JoinedPast { client: live, hole_end: None });
    };
    let flags = flags.clone();
    let cluster = owner::cluster_of(&live).await;
    let present = live.resolve(pb::ResolveRequest::default()).await.unwrap_or_default();
    // `3d` must mean the same moment after a long download.
    let present_ms = present.now.map_or_else(now_ms, |now| now.time_ms);

    // On another thread, so that the connection answers pings meanwhile.
    let opened = tokio::task::spawn_blocking(move || {
        open(&BackupSource::open(&url, &flags.source)?, &need, flags.line, cluster.as_deref(), present_ms)
    });
    let RestoredPast { client, end, is_whole } = opened.await.map_err(|error| error.to_string())??;
    let hole_end = present.floor.filter(|oldest_retained| is_whole && oldest_retained.revision > end.revision + 1);
    if let Some(oldest_retained) = hole_end {
        let [end, oldest_retained] = [end, oldest_retained].map(when::moment);
        eprintln!(
            "sternpost: this timeline of the backup ends at {end}, and the server's history begins only at {oldest_retained}; \
             `sternpost backup list` shows later timelines, and --line chooses one"
        );
    }
    let hole_end = hole_end.map(|oldest_retained| oldest_retained.revision);
    Ok(JoinedPast { client: Splice::client(client, end, live, present_ms), hole_end })
}

/// The keys of a prefix in a backup, without a server. Also returns their last revision, and `at` as a fixed moment.
pub(crate) fn of_backup(
    url: &str,
    flags: &PastFlags,
    prefix: &str,
    at: Option<When>,
) -> Result<(ApiClient, i64, Option<When>), CommandError> {
    let present_ms = now_ms();
    let at =
        at.map(|at| if let When::AgoMs(ago_ms) = at { When::TimeMs(present_ms.saturating_sub(ago_ms)) } else { at });
    let need = PastNeed {
        key: None,
        prefix: Some(prefix.to_owned()),
        namespace: None,
        etcd_prefix: KubeRegistry::STANDARD.to_owned(),
        since: None,
        moments: vec![at.unwrap_or(When::AgoMs(0))],
        is_undo: false,
    };
    let restored = open(&BackupSource::open(url, &flags.source)?, &need, flags.line, None, present_ms)?;
    Ok((restored.client, restored.end.revision, at))
}

/// The wanted keys of a snapshot, and its end. Fails if the snapshot cannot know one of the moments.
pub(crate) fn of_snapshot(
    file: &Path,
    is_wanted: impl Fn(&[u8]) -> bool,
    moments: impl IntoIterator<Item = When>,
) -> Result<(ApiClient, pb::Moment), CommandError> {
    let snapshot = SnapshotFile::open_database(&RealFs, file, false)?;
    let info = snapshot.info();
    let end = pb::Moment { revision: info.revision.0, time_ms: info.created_ms };
    for at in moments {
        let is_later = match super::moment(at)? {
            Moment::Revision(revision) => revision > info.revision,
            Moment::Time(_) if info.created_ms == 0 => return Err(CommandError::UndatedSnapshot),
            Moment::Time(time_ms) => time_ms > info.created_ms,
            Moment::Newest => false,
        };
        if is_later {
            return Err(CommandError::AfterSnapshot(when::moment(end)));
        }
    }

    let scratch = std::env::temp_dir();
    let client = open_temporary(&scratch, |dir, options, environment| {
        let mut import = Import::begin(dir, info.compacted, options, environment)?;
        snapshot.each_change(|change| if is_wanted(&change.key) { import.add(change) } else { Ok(()) })?;
        snapshot.each_mark(|(time_ms, revision)| import.add_mark(time_ms, revision))?;
        // An import dates its own revision with the present time.
        import.finish(info.revision.next(), &[]).map(drop)
    });
    let client = client.map_err(|error| match error {
        storage::Error::Io { .. } | storage::Error::NoSpace => {
            CommandError::from(format!("{error}; temporary files lie in {}, or in TMPDIR", scratch.display()))
        }
        other => other.into(),
    })?;
    Ok((client, end))
}

/// The old versions in a backup.
struct RestoredPast {
    client: ApiClient,
    /// Its last revision, and the last time at which that was the store's revision.
    end: pb::Moment,
    /// False if the command needs no later changes, although the backup has some.
    is_whole: bool,
}

fn open(
    source: &BackupSource,
    need: &PastNeed,
    timeline: Option<TimelineId>,
    cluster: Option<&str>,
    present_ms: u64,
) -> Result<RestoredPast, CommandError> {
    let catalog = source.catalog()?;
    let choice = choice(source, &catalog, need, timeline, present_ms)?;
    let plan = RestorePlan::of(&source.bucket, &catalog, &choice).map_err(explain)?;

    let scratch = std::env::temp_dir();
    let reader = Reader { bucket: &source.bucket, identities: &source.identities, scratch: &scratch };
    let mut progress = ProgressLines::default();
    let download =
        reader.download_planned(&catalog, &plan, &|key| is_wanted(need, key), &mut |event| progress.show(event));
    drop(progress);
    let download = download.map_err(explain)?;
    download.notes.iter().for_each(|remark| eprintln!("sternpost: {remark}"));
    if let Some(cluster) = cluster {
        check_owner(source, &catalog, download.timeline, cluster, need.is_undo && timeline.is_none())?;
    }

    // Only the server knows what came after the end of the current timeline.
    let is_whole = !download.has_later;
    let time_ms = match choice.later {
        Some(Moment::Time(time_ms)) if !is_whole || !catalog.ownership.is_current(download.timeline) => time_ms,
        _ => download.end().time_ms,
    };
    let end = pb::Moment { revision: download.end().revision.0, time_ms };
    Ok(RestoredPast { client: restore(&reader, &download, need).map_err(explain)?, end, is_whole })
}

/// Warns if the backup is of another store. An undo accepts such a backup only if the user names its timeline.
fn check_owner(
    source: &BackupSource,
    catalog: &Catalog,
    timeline: TimelineId,
    cluster: &str,
    must_be_own: bool,
) -> Result<(), CommandError> {
    let Some(owner) = owner::foreign_cluster(&source.bucket, catalog, timeline, cluster).map_err(explain)? else {
        return Ok(());
    };
    let owner = objects::escaped_line(owner);
    let warning = format!("the backup is of another store: of cluster {owner}, and the server is of cluster {cluster}");
    if must_be_own {
        return Err(format!("{warning}; check the URL, or give --line {timeline} to write its keys here").into());
    }
    eprintln!("sternpost: {warning}");
    Ok(())
}

fn restore(reader: &Reader<'_>, download: &Download, need: &PastNeed) -> Result<ApiClient, BackupError> {
    open_temporary(reader.scratch, |dir, options, environment| {
        download.restore_history(dir, &|key| is_wanted(need, key), options, environment)
    })
    .map_err(|error| reader.blame_scratch(error))
}

/// Lets `fill` make a data directory on the volume of `scratch`, and opens it.
fn open_temporary<E: From<storage::Error>>(
    scratch: &Path,
    fill: impl FnOnce(&Path, &Options, &Environment) -> Result<(), E>,
) -> Result<ApiClient, E> {
    let TemporaryStore { dir, environment } = TemporaryStore::on(scratch);
    let mut options = Options::for_directory(environment.fs.as_ref(), &dir);
    options.ballast_bytes = 0;
    options.quota_bytes = None;
    options.caches_values = false;
    fill(&dir, &options, &environment)?;

    // The store is only read, so its maintenance thread gets a single turn, which shows that it has started.
    options.tuning.by_turns = true;
    let keyspace = Keyspace::open(&dir, options.clone(), environment)?;
    keyspace.hooks().give_turn();
    Ok(ApiClient::of_keyspace(keyspace, &options))
}

/// True for the keys that the command may ask about: the selected ones, and the objects that those may depend on.
pub(crate) fn is_wanted(need: &PastNeed, key: &[u8]) -> bool {
    let root = need.etcd_prefix.as_str();
    let literal = need.prefix.as_deref().or(need.key.as_deref().filter(|key| key.starts_with('/')));
    match (literal, need.namespace.as_deref()) {
        (Some(start), _) if !start.starts_with(root) => key.starts_with(start.as_bytes()),
        (None, Some(namespace)) if need.key.is_none() => KubeRegistry::new(root).concerns_namespace(key, namespace),
        _ => true,
    }
}

/// The moments between which the command needs the changes of the backup.
fn choice(
    source: &BackupSource,
    catalog: &Catalog,
    need: &PastNeed,
    timeline: Option<TimelineId>,
    present_ms: u64,
) -> Result<RestoreRequest, CommandError> {
    let given = need.since.iter().chain(&need.moments).map(|when| moment_from(*when, present_ms));
    let mut moments = given.collect::<Result<Vec<_>, _>>()?;
    moments.iter().try_for_each(|at| check_dating(catalog, timeline, *at))?;

    let of_timeline = RestoreRequest { timeline, ..RestoreRequest::default() };
    let full_snapshots = || of_timeline.timelines(catalog).flat_map(|timeline| timeline.fulls());
    let full_snapshots_before =
        |moment: &Moment| full_snapshots().filter(|full_snapshot| moment.includes(full_snapshot.name.end)).count();
    let earliest = moments.iter().copied().min_by_key(full_snapshots_before);
    let lists_changes = need.since.is_some() || earliest.is_none();
    let at = match earliest.filter(|earliest| need.since.is_none() || full_snapshots_before(earliest) > 0) {
        Some(earliest) => earliest,
        None => beginning(source, catalog, &of_timeline).map_err(explain)?,
    };

    // The server has the present.
    moments.retain(|moment| *moment != Moment::Newest);
    let last = match moments[..] {
        _ if lists_changes => Moment::Newest,
        [only] => only,
        [Moment::Time(one), Moment::Time(other)] => Moment::Time(one.max(other)),
        [Moment::Revision(one), Moment::Revision(other)] => Moment::Revision(one.max(other)),
        _ => Moment::Newest,
    };
    Ok(RestoreRequest { at, later: Some(last), ..of_timeline })
}

/// The oldest full snapshot after the last hole of the last timeline.
fn beginning(source: &BackupSource, catalog: &Catalog, of_timeline: &RestoreRequest) -> Result<Moment, BackupError> {
    let mut timelines = of_timeline.timelines(catalog).filter(|timeline| timeline.fulls().next().is_some());
    let Some(last) = timelines.next_back() else { return Ok(Moment::Newest) };
    let mut spans = source.bucket.objects_of(last, TimelinePart::default())?.spans();

    let first = spans.pop().map(|span| span.first.time_ms);
    if !spans.is_empty() || timelines.next().is_some() {
        eprintln!(
            "sternpost: earlier timelines and what lies before a hole are left out; \
             `sternpost backup list` shows them, and --line or an earlier moment chooses one"
        );
    }
    Ok(first.map_or(Moment::Newest, Moment::Time))
}
