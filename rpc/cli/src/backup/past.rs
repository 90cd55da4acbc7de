//! `--backup` of `history`, `show`, `diff` and `undo`: takes the past from a backup, restored into a temporary directory.

use archive::{ArchiveError, Catalog, Download, LineId, LinePart, Moment, Reader, RestorePlan, RestoreRequest};
use clap::{Arg, ArgMatches};
use rpc_history_client::when::{self, When};
use rpc_history_client::{KubeRegistry, PastClient, Splice, pb};
use storage::{Environment, Keyspace, Options};

use super::source::{self, BackupSource, ProgressLines, explain};
use super::{check_dating, moment_from, now_ms, owner};

/// The flags of a command that name a moment.
const MOMENTS: [&str; 4] = ["since", "from", "to", "at"];

pub(crate) fn arguments() -> impl Iterator<Item = Arg> {
    let url = Arg::new("backup").long("backup").value_name("URL").help("Take the past from the backup at this URL");
    let flags = [url, source::line_argument().requires("backup")].into_iter().chain(source::arguments());
    flags.map(|flag| flag.help_heading("Backup"))
}

/// The history of the server, after that of a backup if one is named.
pub(crate) struct JoinedPast {
    pub(crate) client: PastClient,
    /// The server's oldest revision, if changes between the backup's end and that revision are in neither.
    pub(crate) hole_end: Option<i64>,
}

/// Without `--backup` it returns the server's client. The error is one line.
pub(crate) async fn join(matches: &ArgMatches, live: PastClient) -> Result<JoinedPast, String> {
    let Some(url) = text(matches, "backup").map(str::to_owned) else {
        return Ok(JoinedPast { client: live, hole_end: None });
    };
    let matches = matches.clone();
    let cluster = owner::cluster_of(&live).await;
    let present = live.resolve(pb::ResolveRequest::default()).await.unwrap_or_default();
    // `3d` must mean the same moment after a long download.
    let present_ms = present.now.map_or_else(now_ms, |now| now.time_ms);

    // On another thread, so that the connection answers pings meanwhile.
    let opened = tokio::task::spawn_blocking(move || {
        open(&BackupSource::open(&url, &matches)?, &matches, cluster.as_deref(), present_ms)
    });
    let RestoredPast { client, end, is_whole } = opened.await.map_err(|error| error.to_string())??;
    let hole_end = present.floor.filter(|floor| is_whole && floor.revision > end.revision + 1);
    if let Some(floor) = hole_end {
        let [end, floor] = [end, floor].map(when::moment);
        eprintln!(
            "sternpost: this timeline of the backup ends at {end}, and the server's history begins only at {floor}; \
             `sternpost backup list` shows later timelines, and --line chooses one"
        );
    }
    let hole_end = hole_end.map(|floor| floor.revision);
    Ok(JoinedPast { client: Splice::client(client, end, live, present_ms), hole_end })
}

/// The history in a backup.
struct RestoredPast {
    client: PastClient,
    /// Its last revision, and the last time at which that was the store's revision.
    end: pb::Moment,
    /// False if the command needs no later changes, although the backup has some.
    is_whole: bool,
}

fn text<'a>(matches: &'a ArgMatches, name: &str) -> Option<&'a str> {
    matches.try_get_one::<String>(name).ok().flatten().map(String::as_str)
}

fn open(
    source: &BackupSource,
    matches: &ArgMatches,
    cluster: Option<&str>,
    present_ms: u64,
) -> Result<RestoredPast, String> {
    let catalog = source.catalog()?;
    let choice = choice(source, &catalog, matches, present_ms)?;
    let plan = RestorePlan::of(&source.bucket, &catalog, &choice).map_err(explain)?;

    let scratch = std::env::temp_dir();
    let reader = Reader { bucket: &source.bucket, identities: &source.identities, scratch: &scratch };
    let mut progress = ProgressLines::default();
    let download =
        reader.download_planned(&catalog, &plan, &|key| is_wanted(matches, key), &mut |step| progress.show(step));
    drop(progress);
    let download = download.map_err(explain)?;
    download.notes.iter().for_each(|note| eprintln!("sternpost: {note}"));
    if let Some(cluster) = cluster {
        check_owner(source, &catalog, download.line, cluster, matches)?;
    }

    // Only the server knows what came after the end of the current timeline.
    let is_whole = !download.has_later;
    let time_ms = match choice.later {
        Some(Moment::Time(time_ms)) if !is_whole || !catalog.ownership.is_current(download.line) => time_ms,
        _ => download.end().time_ms,
    };
    let end = pb::Moment { revision: download.end().revision.0, time_ms };
    Ok(RestoredPast { client: restore(&reader, &download, matches).map_err(explain)?, end, is_whole })
}

/// Warns of the backup of another store. An undo takes it only if the user names its line.
fn check_owner(
    source: &BackupSource,
    catalog: &Catalog,
    line: LineId,
    cluster: &str,
    matches: &ArgMatches,
) -> Result<(), String> {
    let Some(owner) = owner::foreign_cluster(&source.bucket, catalog, line, cluster).map_err(explain)? else {
        return Ok(());
    };
    let owner = objects::escaped_line(owner);
    let warning = format!("the backup is of another store: of cluster {owner}, and the server is of cluster {cluster}");
    let is_undo = matches!(matches.try_get_one::<bool>("yes"), Ok(Some(_)));
    if is_undo && !matches.contains_id("line") {
        return Err(format!("{warning}; check the URL, or give --line {line} to write its keys here"));
    }
    eprintln!("sternpost: {warning}");
    Ok(())
}

fn restore(reader: &Reader<'_>, download: &Download, matches: &ArgMatches) -> Result<PastClient, ArchiveError> {
    let place = reader.temporary_directory()?;
    let dir = place.path().join("data");
    let environment = Environment::system();
    let mut options = Options::for_directory(environment.fs.as_ref(), &dir);
    options.ballast_bytes = 0;
    options.quota_bytes = None;
    download.restore_history(&dir, &|key| is_wanted(matches, key), &options, &environment)?;

    // The directory is removed once its files are open, so it does not outlive a command that is interrupted later.
    // Maintenance would fail without it, so its thread gets a single turn, which shows that it has started.
    options.tuning.by_turns = true;
    let keyspace = Keyspace::open(&dir, options.clone(), environment)?;
    keyspace.give_turn();
    Ok(PastClient::of_keyspace(keyspace, &options))
}

/// True for the keys that the command may ask about: the selected ones, and the objects that those may depend on.
fn is_wanted(matches: &ArgMatches, key: &[u8]) -> bool {
    let root = text(matches, "etcd-prefix").unwrap_or_default();
    let literal = text(matches, "prefix").or(text(matches, "KEY").filter(|key| key.starts_with('/')));
    match (literal, text(matches, "namespace")) {
        (Some(start), _) if !start.starts_with(root) => key.starts_with(start.as_bytes()),
        (None, Some(namespace)) if text(matches, "KEY").is_none() => {
            KubeRegistry::new(root).concerns_namespace(key, namespace)
        }
        _ => true,
    }
}

/// The moments between which the command needs the changes of the backup.
fn choice(
    source: &BackupSource,
    catalog: &Catalog,
    matches: &ArgMatches,
    present_ms: u64,
) -> Result<RestoreRequest, String> {
    let when = |name: &str| matches.try_get_one::<When>(name).ok().flatten();
    let given = MOMENTS.into_iter().filter_map(when).map(|when| moment_from(*when, present_ms));
    let mut moments = given.collect::<Result<Vec<_>, _>>()?;
    let line = matches.get_one("line").copied();
    moments.iter().try_for_each(|at| check_dating(catalog, line, *at))?;

    let of_line = RestoreRequest { line, ..RestoreRequest::default() };
    let fulls = || of_line.lines(catalog).flat_map(|line| line.fulls());
    let fulls_before = |moment: &Moment| fulls().filter(|full| moment.includes(full.name.end)).count();
    let earliest = moments.iter().copied().min_by_key(fulls_before);
    let lists_changes = when("since").is_some() || earliest.is_none();
    let at = match earliest.filter(|earliest| when("since").is_none() || fulls_before(earliest) > 0) {
        Some(earliest) => earliest,
        None => beginning(source, catalog, &of_line).map_err(explain)?,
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
    Ok(RestoreRequest { at, later: Some(last), ..of_line })
}

/// The oldest full after the last hole of the last timeline.
fn beginning(source: &BackupSource, catalog: &Catalog, of_line: &RestoreRequest) -> Result<Moment, ArchiveError> {
    let mut lines = of_line.lines(catalog).filter(|line| line.fulls().next().is_some());
    let Some(last) = lines.next_back() else { return Ok(Moment::Newest) };
    let mut spans = source.bucket.objects_of(last, LinePart::default())?.spans();

    let first = spans.pop().map(|span| span.first.time_ms);
    if !spans.is_empty() || lines.next().is_some() {
        eprintln!(
            "sternpost: earlier timelines and what lies before a hole are left out; \
             `sternpost backup list` shows them, and --line and --since choose one"
        );
    }
    Ok(first.map_or(Moment::Newest, Moment::Time))
}
