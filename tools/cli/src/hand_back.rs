//! `sternpost hand-back`: turns the data directory of a stopped server into one on which etcd starts.
//!
//! [`HandBack`] moves the files. After an interruption, the command can run again.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::Args;
use cluster::{MemberRow, MemberTable, Publication, RaftStore, StoppedLog};
use rpc_members::{MarkerFile, StoredRow};
use rpc_net::edge::member_url::MemberUrl;
use storage::dir::{Entry, HandBack, free_name};
use storage::fs::{FileSystem, RealFs};
use storage::shell::quoted_path;
use storage::{Environment, Error, Options, SnapshotFile, SnapshotInfo, SnapshotStream, StoppedMember};
use tools_migrate::{EtcdBootstrap, WAL_FOLDER, mount_point_obstacle};

use super::{export, import, verify};
use crate::console::conclude_with_figures;
use crate::error::CommandError;
use crate::progress::SnapshotProgress;

/// In etcd's `--wal-dir`: the WAL that was there before.
const KEPT_LOG: &str = "before-hand-back";
/// For etcd's files beside the database file, and for the members in it.
const SPARE_BYTES: u64 = 1 << 20;

const AFTER_HELP: &str = "Keys, revisions, leases, users, roles and members are kept. Sternpost's files move to DIR/sternpost-data.

For a cluster, stop all members, and run `export etcd --report` on each. --compare reads the reports, and names the export to give
all members as --snapshot. All members must print the same cluster=, or etcd will not join them. See docs/migrate/back-to-etcd.md.";

#[derive(Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct HandBackArgs {
    /// Data directory of a single node or a member
    #[arg(long, value_name = "DIR", required_unless_present = "compare")]
    data_dir: Option<PathBuf>,
    /// Only name the member whose data survives, from the files of `export etcd --report`
    #[arg(long, value_name = "REPORT", num_args = 1..)]
    #[arg(conflicts_with_all = ["data_dir", "snapshot", "wal_dir", "name", "initial_advertise_peer_urls"])]
    compare: Vec<PathBuf>,
    /// Take the data from this snapshot, and only the members from DIR
    #[arg(long, value_name = "FILE")]
    snapshot: Option<PathBuf>,
    /// Accept a snapshot that lacks writes which DIR has
    #[arg(long, requires = "snapshot")]
    accept_lost_writes: bool,
    /// etcd's --wal-dir, if it has one; the WAL in that directory is set aside
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// etcd's --name, for a single node [default: the stored one, or default]
    #[arg(long)]
    name: Option<String>,
    /// etcd's peer URLs, for a single node [default: the stored ones, or http://localhost:2380]
    #[arg(long, value_name = "URLS")]
    initial_advertise_peer_urls: Option<String>,
}

pub(super) fn run(args: &HandBackArgs) -> Result<(), CommandError> {
    match &args.data_dir {
        Some(dir) => hand_back(dir, args).map(conclude_with_figures),
        None => export::comparison::compare(&args.compare),
    }
}

/// Writes etcd's folder, and returns the summary line.
fn hand_back(dir: &Path, args: &HandBackArgs) -> Result<String, CommandError> {
    let begun = Instant::now();
    let failure = |error| format!("handing {} back: {error}; run the command again", dir.display());
    let hand_back = HandBack::resume(&RealFs, dir)?;
    if let Some(why) = mount_point_obstacle(dir) {
        return Err(why.into());
    }

    let source = hand_back.source();
    let wal_dir = wal_dir(args, &source)?;
    let with_next_step = |error| verify::with_next_step(&error, &source);
    let own = OwnData::lock(&source, single_row(args, &source)?).map_err(with_next_step)?;
    // No server may start before the files are moved, and `own` releases its lock before then.
    let _locked = RealFs.lock(&Entry::Lock.path(&source), "");

    hand_back.clear().map_err(failure)?;
    let summary = own.write(&hand_back.workshop(), args);
    let summary = summary.inspect_err(|_| drop(hand_back.clear()))?;
    let new_folder = Entry::EtcdMember.path(&hand_back.workshop());
    if let Some(wal_dir) = wal_dir {
        replace_log(wal_dir, &new_folder.join(WAL_FOLDER)).map_err(failure)?;
    }

    // root may run the command for an etcd that is another user.
    if rustix::process::geteuid().is_root() {
        owned_by_etcd(dir, &source).and_then(|owned| chown_tree(&new_folder, &owned)).map_err(failure)?;
    }
    hand_back.install().map_err(failure)?;

    if dir.ends_with(Entry::EtcdMember) || dir.extension().is_some_and(|suffix| suffix == "sternpost") {
        eprintln!("sternpost: start etcd with --data-dir {}; by default it uses another directory", quoted_path(dir));
    }
    Ok(format!("handed back {summary} seconds={:.1}", begun.elapsed().as_secs_f64()))
}

/// The flag is required if the adopted etcd had it: etcd would apply its old WAL to the new database file.
fn wal_dir<'a>(args: &'a HandBackArgs, source: &Path) -> Result<Option<&'a PathBuf>, CommandError> {
    let recorded = MarkerFile(Entry::EtcdWalDir).read(source)?;
    match (args.wal_dir.as_ref(), recorded) {
        (Some(given), _) if !given.is_dir() => Err(format!("--wal-dir: {} is no folder", given.display()).into()),
        (None, Some(recorded)) => Err(format!(
            "etcd had its log in {}; give that folder as --wal-dir, and start etcd with the same flag",
            recorded.trim_end()
        )
        .into()),
        (given, _) => Ok(given),
    }
}

/// Sets the files of etcd's old WAL aside, and moves those of the new WAL there. The folders may be on different
/// volumes.
fn replace_log(wal_dir: &Path, new_log: &Path) -> io::Result<()> {
    let kept = free_name(&RealFs, wal_dir, KEPT_LOG);
    for entry in fs::read_dir(wal_dir)?.collect::<io::Result<Vec<_>>>()? {
        if entry.path().extension().is_some_and(|kind| kind == "wal") {
            RealFs.create_dir(&kept)?;
            fs::rename(entry.path(), kept.join(entry.file_name()))?;
            RealFs.sync_dir(&kept)?;
        }
    }
    for entry in fs::read_dir(new_log)? {
        let entry = entry?;
        let copy = wal_dir.join(entry.file_name());
        fs::copy(entry.path(), &copy)?;
        if rustix::process::geteuid().is_root() {
            chown_tree(&copy, &fs::metadata(wal_dir)?)?;
        }
        File::open(&copy)?.sync_all()?;
    }
    RealFs.sync_dir(wal_dir)?;
    fs::remove_dir_all(new_log)
}

/// The entry of a single node: from the flags, else as it is stored, else with etcd's defaults.
fn single_row(args: &HandBackArgs, source: &Path) -> Result<MemberRow, CommandError> {
    let stored = StoredRow::read(source)?.unwrap_or_default();
    let name = args.name.clone().unwrap_or(stored.name);
    let peer_urls = match &args.initial_advertise_peer_urls {
        Some(given) => given.split(',').map(|url| url.trim().to_owned()).collect(),
        None => stored.peer_urls,
    };

    if let Some(url) = peer_urls.iter().find(|url| !MemberUrl::is_for_peers(url)) {
        return Err(format!("--initial-advertise-peer-urls: {url:?} is no URL such as https://10.0.0.1:2380").into());
    }
    let published = Some(Publication { name, ..Publication::default() });
    Ok(MemberRow { peer_urls, is_learner: false, published })
}

/// The data and the members of a directory that no server has open.
struct OwnData {
    state: SnapshotStream,
    bootstrap: EtcdBootstrap,
    /// Only a member has one.
    log: Option<StoppedLog>,
}

impl OwnData {
    fn lock(dir: &Path, single_row: MemberRow) -> Result<OwnData, Error> {
        let environment = Environment::system();
        let Some(mut stopped) = StoppedMember::lock(dir, &environment)? else {
            let state = SnapshotStream::of_directory(dir, &environment)?;
            let (cluster, member) = state.ids();
            let table = MemberTable { members: [(member, single_row)].into(), ..MemberTable::default() };
            return Ok(OwnData { state, bootstrap: EtcdBootstrap { cluster, member, table }, log: None });
        };
        let (cluster, member) = stopped.ids();
        let table = RaftStore::open(stopped.records()?)?.newest_table();
        if !table.members.contains_key(&member) {
            let reason = "this member was removed from its cluster";
            return Err(Error::other_io(format!("reading {}", dir.display()), reason));
        }
        let log = Some(StoppedLog::apply_to(&mut stopped)?);
        Ok(OwnData { state: stopped.snapshot(), bootstrap: EtcdBootstrap { cluster, member, table }, log })
    }

    /// Writes etcd's folder into the staging directory, and returns the figures for the summary.
    fn write(self, staging_dir: &Path, args: &HandBackArgs) -> Result<String, CommandError> {
        let OwnData { state: own_state, bootstrap, log } = self;
        let state = match &args.snapshot {
            Some(path) => {
                let file = SnapshotFile::open(&RealFs, path, false)?;
                if !args.accept_lost_writes {
                    check_covers(&file, &own_state)?;
                }
                state_of_snapshot(&file, &staging_dir.join("snapshot"))?
            }
            None => own_state,
        };
        check_space(staging_dir, state.remaining_bytes())?;

        let mut progress = SnapshotProgress::new();
        let show = move |chunk_bytes, remaining_bytes| progress.add(chunk_bytes, remaining_bytes);
        let (info, cluster) = bootstrap.write(&Entry::EtcdMember.path(staging_dir), state, show)?;
        export::name_quota_for(&info);
        let members = bootstrap.table.members.len();
        if members > 1 && args.snapshot.is_none() {
            eprintln!(
                "sternpost: before etcd starts, make sure that all {members} members have printed the same cluster="
            );
        }
        if let Some(own) = bootstrap.table.members.get(&bootstrap.member).filter(|_| log.is_none()) {
            let urls = own.peer_urls.join(",");
            eprintln!("sternpost: etcd will list this node at {urls}; --initial-advertise-peer-urls sets that");
        }
        let end_of_log = log.map(|log| format!(" raft_term={} raft_index={}", log.term, log.index)).unwrap_or_default();
        Ok(format!("revision={} keys={} members={members} cluster={cluster:x}{end_of_log}", info.revision, info.keys))
    }
}

/// Refuses to begin a database file that would not fit on the volume of `target`, which need not exist.
fn check_space(target: &Path, file_bytes: u64) -> Result<(), Error> {
    let needed = file_bytes + SPARE_BYTES;
    match target.ancestors().find_map(|folder| RealFs.volume(folder).ok()) {
        Some(volume) if volume.free < needed => Err(Error::other_io(
            "writing etcd's folder",
            format!(
                "it needs {}, because etcd does not compress, and the volume has {} free; enlarge it, or write \
                 to another one with `sternpost export etcd`",
                text::size::text(needed),
                text::size::text(volume.free)
            ),
        )),
        _ => Ok(()),
    }
}

/// Refuses a snapshot that lacks a write of the directory. That includes the writes that a member does not know to be
/// committed: it does not record each commit, so they may have been acknowledged.
fn check_covers(file: &SnapshotFile, own: &SnapshotStream) -> Result<(), CommandError> {
    let SnapshotInfo { revision, cluster, .. } = *file.info();
    let lack = if revision < own.stored_revision() {
        format!("has revision {revision}, and this directory has {}", own.stored_revision())
    } else if cluster != own.ids().0 {
        "is not of this directory's cluster".to_owned()
    } else if file.access().revision() < own.access_revision() {
        "lacks changes of users or roles".to_owned()
    } else {
        return Ok(());
    };
    Err(format!(
        "the snapshot {lack}, so etcd would lack writes; give the export that `hand-back --compare` names; \
         --accept-lost-writes takes the file as it is"
    )
    .into())
}

/// Restores a snapshot into a scratch directory, from which etcd's file is written.
fn state_of_snapshot(file: &SnapshotFile, scratch: &Path) -> Result<SnapshotStream, CommandError> {
    check_space(scratch, file.info().size_bytes)?;
    import::restore(file, scratch, 0, &Options::for_directory(&RealFs, scratch))?;
    Ok(SnapshotStream::of_directory(scratch, &Environment::system())?)
}

/// The metadata of a file that belongs to the user as whom etcd will run: etcd's kept folder, or else the file
/// `identity`. The image that stands in for etcd's runs as root, so if root owns `identity`, the data directory counts
/// instead.
fn owned_by_etcd(dir: &Path, source: &Path) -> io::Result<fs::Metadata> {
    let identity = fs::metadata(Entry::Identity.path(source))?;
    match fs::metadata(Entry::EtcdKept.path(dir)) {
        Ok(adopted) => Ok(adopted),
        Err(_) if identity.uid() == 0 => fs::metadata(dir),
        Err(_) => Ok(identity),
    }
}

/// Changes the owner of a directory tree to that of another file.
fn chown_tree(path: &Path, owned: &fs::Metadata) -> io::Result<()> {
    lchown(path, Some(owned.uid()), Some(owned.gid()))?;
    if path.is_dir() { fs::read_dir(path)?.try_for_each(|entry| chown_tree(&entry?.path(), owned)) } else { Ok(()) }
}
