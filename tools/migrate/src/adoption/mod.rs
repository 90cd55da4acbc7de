//! `--adopt-etcd-data`: takes over the data directory of an etcd in place, before the ordinary start.
//!
//! Our directory is built in a folder beside etcd's files ([`Migration`]), and one rename puts it in their place. Until
//! then etcd can start again, and each start of ours begins anew. Several members first meet (`meeting.rs`), and
//! `rule.rs` says which of them supplies the state.

mod check;
mod etcd_member;
mod finding;
mod meeting;
mod mount_point;
mod pause;
mod peer_check;
mod replay;
mod rule;
mod waiting_port;

use std::path::{Path, PathBuf};

use cluster::start::LogStep;
use cluster::{MemberTable, RaftStore};
use storage::dir::{Entry, Migration};
use storage::fs::{FileSystem, RealFs};
use storage::migration::{DataSize, estimate_import};
use storage::{Environment, Error, MemberDirectory, Options, Position, SnapshotFile};
use tokio::runtime::Handle;
use tracing::{info, warn};

pub use check::MigrationCheck;
use etcd_member::EtcdMember;
pub use finding::{Finding, Severity, Topic};
use meeting::{Meeting, Turn};
pub use mount_point::mount_point_obstacle;
use peer_check::check_others_are_gone;
use replay::{Doubt, Evidence, Replay, Witness};

use super::etcd_files::{DATABASE_FILE, EntryId, WAL_FOLDER};
use rpc_members::adoption_marker::AdoptionMarker;
use rpc_members::marker_file::MarkerFile;
use rpc_members::settings::{MemberEntry, MemberSettings, NodeFlags};
use rpc_members::start::bootstrap::{Bootstrap, OpenRecords};
use rpc_members::start::opening::Opening;
use rpc_members::start::progress::StartStage;
use rpc_members::start::restored::successor_id;
use rpc_members::start::steps::EtcdSource;
use rpc_members::start_error::StartError;
use rpc_members::stored_row::StoredRow;
use rpc_state::metrics::Role;

/// The flags about etcd's files.
#[derive(Clone, Debug, Default)]
pub struct AdoptionFlags {
    /// False if only the variable, which an image sets, gives `is_wanted`.
    pub is_typed: bool,
    pub is_wanted: bool,
    /// etcd's write-ahead log, unless it is in `member/wal`.
    pub wal_dir: Option<PathBuf>,
    /// `--v2-deprecation` gives up the keys of the v2 API.
    pub drops_v2_keys: bool,
}

impl EtcdSource for AdoptionFlags {
    fn is_wanted(&self) -> bool {
        self.is_wanted
    }

    fn expects_data(&self) -> bool {
        self.is_wanted && self.is_typed
    }

    fn has_separate_wal(&self, fs: &dyn FileSystem) -> bool {
        self.wal_dir.as_ref().is_some_and(|dir| contains_wal(fs, dir))
    }

    fn adopt(&self, opening: &Opening, flags: &NodeFlags) -> Result<(), StartError> {
        Adoption::begin(opening, flags, self).map_err(not_adopted)?.execute()
    }

    fn database_missing(&self, dir: &Path) -> StartError {
        let database = Entry::EtcdMember.path(dir).join(DATABASE_FILE);
        not_adopted(StartError::Refused(format!(
            "{} is missing; put it back, or restore a snapshot",
            database.display()
        )))
    }
}

fn contains_wal(fs: &dyn FileSystem, dir: &Path) -> bool {
    fs.list(dir).is_ok_and(|names| names.iter().any(|name| name.ends_with(".wal")))
}

/// Logs the warnings, and refuses at the first obstacle.
fn enforce(findings: impl IntoIterator<Item = Finding>) -> Result<(), StartError> {
    for Finding { severity, text, .. } in findings {
        match severity {
            Severity::Fine => {}
            Severity::Warning => warn!("{text}"),
            Severity::Obstacle => return Err(StartError::Refused(text)),
        }
    }
    Ok(())
}

/// The take-over of one directory.
struct Adoption<'a> {
    opening: &'a Opening,
    flags: &'a NodeFlags,
    check: MigrationCheck<'a>,
    etcd: EtcdMember,
    staging: Migration,
    /// etcd's log, unless it is in `member/wal`.
    wal_dir: Option<PathBuf>,
    /// `--force-new-cluster` has removed members, with the writes that only they had.
    has_lost_members: bool,
}

impl<'a> Adoption<'a> {
    fn begin(
        opening: &'a Opening,
        flags: &'a NodeFlags,
        adoption: &'a AdoptionFlags,
    ) -> Result<Adoption<'a>, StartError> {
        let check = MigrationCheck { dir: &opening.dir, flags, adoption, options: &opening.options };
        let wal_dir = adoption.wal_dir.as_deref();

        let staging = Migration::lock(&opening.environment.fs, &opening.dir)?;
        if let Some(path) = staging.obstacle() {
            return Err(StartError::Refused(format!("the server needs the name {}; move that away", path.display())));
        }
        enforce(check.second_wal())?;

        let folder = Entry::EtcdMember.path(&opening.dir);
        let mut etcd = EtcdMember::read(&folder, wal_dir)?;
        let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let wal_dir = wal_dir.map(absolute).filter(|path| *path != absolute(&folder.join(WAL_FOLDER)));
        let mut has_lost_members = false;
        if let Some(settings) = flags.member.as_ref().ok().filter(|settings| settings.force_new_cluster) {
            enforce(Handle::current().block_on(check_others_are_gone(&etcd, settings)))?;
            has_lost_members = etcd.table.members.len() > 1;
            etcd.remove_others();
        }
        opening.progress.set_has_peers(etcd.table.members.len() > 1);
        Ok(Adoption { opening, flags, check, etcd, staging, wal_dir, has_lost_members })
    }

    fn execute(self) -> Result<(), StartError> {
        self.opening.state.metrics.peers.set_role(Role::Starting);
        let filled = self.fill_staging_dir().and_then(|()| self.record_wal_dir());
        if let Err(error) = filled.and_then(|()| self.mark_lost_writes()) {
            // The first error says more than a second one.
            drop(self.staging.clear());
            return Err(not_adopted(error));
        }
        let kept = self.staging.take_over()?;
        info!(kept = %kept.display(), "migrated the data directory of etcd; delete etcd's files when all is well");
        self.opening.state.metrics.peers.set_role(Role::Leader);
        self.opening.progress.enter(StartStage::Replaying);
        Ok(())
    }

    fn fill_staging_dir(&self) -> Result<(), StartError> {
        let flaw = self.check_first()?;

        let is_forced = self.flags.member.as_ref().is_ok_and(|settings| settings.force_new_cluster);
        let alone =
            |_, doubt| if is_forced && doubt == Doubt::Members { Evidence::Unwanted } else { Evidence::MayBeCommitted };
        match (self.etcd.table.members.len(), self.flags.replicated) {
            (1, Some(true)) => self.supply(&alone),
            (1, _) => self.adopt_as_single_node(&alone),
            _ if self.etcd.log.is_as_restored() => self.adopt_restored(),
            _ => self.adopt_together(self.flags.member.as_ref().map_err(StartError::refused)?, flaw),
        }
    }

    /// Refuses the start at an obstacle. A lack of space or unreadable keys are only returned, as this member's flaw:
    /// the others can go on if it stays to answer them.
    fn check_first(&self) -> Result<Option<String>, StartError> {
        let data = estimate_import(&RealFs, &self.etcd.database);
        let unreadable = data.as_ref().err().map(Error::to_string);

        let mut findings = self.check.of_files(&self.etcd, data.unwrap_or_default())?;
        let is_lack = |finding: &mut Finding| finding.topic == Topic::Space && finding.severity == Severity::Obstacle;
        let lack = findings.extract_if(.., is_lack).last();
        enforce(findings)?;

        let flaw = lack.map(|finding| finding.text).or(unreadable);
        Ok(flaw.inspect(|text| warn!("{text}")))
    }

    /// `hand-back` must know of the old log: etcd would apply it to the new database file.
    fn record_wal_dir(&self) -> Result<(), StartError> {
        let Some(path) = &self.wal_dir else { return Ok(()) };
        Ok(MarkerFile(Entry::EtcdWalDir).write(self.staging.path(), &format!("{}\n", path.display()))?)
    }

    /// The first start then raises the revision above those of the lost writes.
    fn mark_lost_writes(&self) -> Result<(), StartError> {
        if self.has_lost_members {
            let directory = MemberDirectory::lock(self.staging.path(), self.options(), self.environment())?;
            directory.mark_for_raise(None, Position(0))?;
        }
        Ok(())
    }

    /// A single node has a fixed term. Its cluster gets a new id, because the term of one cluster must never fall.
    fn adopt_as_single_node(&self, witness: Witness) -> Result<(), StartError> {
        let replay = self.etcd.plan_replay(witness)?;
        self.import()?;
        let (directory, state) = MemberDirectory::lock_filled(self.staging.path(), self.options(), self.environment())?;
        directory.stay_single(successor_id(self.etcd.log.cluster, state), self.etcd.log.member)?;
        self.table().members.values().try_for_each(|own| StoredRow::of(own).write_if_chosen(self.staging.path()))?;
        self.replay(replay)
    }

    /// The others have restored a snapshot too, and no etcd has written since. So nobody waits or copies.
    fn adopt_restored(&self) -> Result<(), StartError> {
        // Refuses a database file that does not fit the log.
        self.etcd.plan_replay(&|_, _| Evidence::MayBeCommitted)?;
        self.import()?;
        if let Ok(settings) = &self.flags.member {
            let meeting = Meeting::open(&self.etcd, settings, &self.opening.progress, None)?;
            meeting.check_none_is_further()?;
            meeting.close();
        }
        let member = MemberEntry { cluster: self.etcd.log.cluster, id: self.etcd.log.member, table: self.table() };
        Ok(member.take(self.staging.path(), self.options(), self.environment()).map(drop)?)
    }

    fn adopt_together(&self, settings: &MemberSettings, flaw: Option<String>) -> Result<(), StartError> {
        // A memory limit or a probe may kill this member in every import, so an equal member goes first.
        let flaw = flaw.or_else(|| self.staging.path().exists().then(|| "its last try was interrupted".to_owned()));
        let mut meeting = Meeting::open(&self.etcd, settings, &self.opening.progress, flaw)?;

        let last = self.supply_or_copy(&mut meeting)?;
        meeting.close();

        let note = AdoptionMarker { last, members: self.etcd.rows.clone() };
        Ok(MarkerFile(Entry::Adopted).write(self.staging.path(), &note.text())?)
    }

    /// Returns the last entry of etcd that the state has.
    fn supply_or_copy(&self, meeting: &mut Meeting) -> Result<EntryId, StartError> {
        let EtcdMember { log, table, .. } = &self.etcd;
        let mut is_filled = false;
        loop {
            match meeting.await_turn()? {
                Turn::Copy(last) => return self.copy(&meeting.settings).map(|()| last),
                Turn::Supply(_) if is_filled => {
                    if meeting.claim_turn()? {
                        return Ok(log.last);
                    }
                }
                Turn::Supply(states) => {
                    let witness = |entry, _| match rule::lacks_quorum(entry, table, &states) {
                        // The leader or another member could have lost the end of its log, so both must agree.
                        true if log.has_left_uncommitted(entry) => Evidence::Unwanted,
                        true => Evidence::LacksQuorum,
                        false => Evidence::MayBeCommitted,
                    };
                    match self.supply(&witness) {
                        Ok(()) => is_filled = true,
                        Err(error) => {
                            // The next try reports what stays.
                            drop(self.staging.clear());
                            meeting.yield_turn(cause_of(error));
                        }
                    }
                }
            }
        }
    }

    /// Fills the staging directory from etcd's database file, unless the store would then lack the space to take puts.
    fn import(&self) -> Result<(), StartError> {
        self.opening.progress.enter(StartStage::Importing);
        self.staging.clear()?;
        let mut file = SnapshotFile::open_database(&RealFs, &self.etcd.database, false)?;
        file.take_alarms();
        let report = file.restore(self.staging.path(), 0, &self.options(), self.environment())?;
        info!(revision = %file.info().revision, keys = report.keys, "imported the database file of etcd");

        let data = DataSize { used_bytes: report.used_bytes, versions: report.versions };
        let space = self.check.space(&self.etcd, data, report.size_bytes)?;
        if space.severity == Severity::Obstacle { Err(StartError::Refused(space.text)) } else { Ok(()) }
    }

    fn replay(&self, replay: Replay) -> Result<(), StartError> {
        let requests = replay.count();
        if requests > 0 {
            let revision = replay.apply(self.staging.path(), self.options(), self.environment())?;
            info!(requests, %revision, "applied the requests that only etcd's write-ahead log had");
        }
        Ok(())
    }

    /// Fills the staging directory with the first state of the cluster.
    fn supply(&self, witness: Witness) -> Result<(), StartError> {
        let mut replay = self.etcd.plan_replay(witness)?;
        let table = replay.change_members(self.table(), self.etcd.log.member)?;
        self.import()?;
        self.replay(replay)?;

        let mut directory = MemberDirectory::lock(self.staging.path(), self.options(), self.environment())?;
        let flushed = directory.flushed()?.unwrap_or_default();
        Ok(self.become_member(&mut directory, flushed, table)?)
    }

    /// Fills the staging directory with the state of a member that has taken over.
    fn copy(&self, settings: &MemberSettings) -> Result<(), StartError> {
        self.staging.clear()?;
        let dir = self.staging.path();
        let mut directory = MemberDirectory::lock(dir, self.options(), self.environment())?;
        // The log begins behind the empty database file, as that of a member which is too far behind.
        self.become_member(&mut directory, Position(1), self.table())?;
        let progress = &self.opening.progress;
        let metrics = &self.opening.state.metrics;
        let records = &mut OpenRecords::open(directory)?;
        let mut bootstrap = Bootstrap { records, dir, settings, progress, metrics };

        bootstrap.report_peers();
        [LogStep::Resync, LogStep::StartLog].into_iter().try_for_each(|step| bootstrap.run(step))
    }

    /// Begins raft's log behind a position, with etcd's ids and term.
    fn become_member(
        &self,
        directory: &mut MemberDirectory,
        position: Position,
        table: MemberTable,
    ) -> Result<(), Error> {
        let store = RaftStore::open(directory.open_records()?)?;
        store.found(position, table)?;
        store.raise_first_term(self.etcd.log.term)?;
        directory.become_member(self.etcd.log.cluster, self.etcd.log.member)
    }

    fn table(&self) -> MemberTable {
        self.etcd.table.clone()
    }

    /// etcd has accepted this data, so no quota refuses it.
    fn options(&self) -> Options {
        Options { quota_bytes: None, ballast_bytes: 0, ..self.opening.options.clone() }
    }

    fn environment(&self) -> &Environment {
        &self.opening.environment
    }
}

fn not_adopted(error: StartError) -> StartError {
    StartError::Refused(format!("etcd's data is unchanged, and not adopted: {}", cause_of(error)))
}

/// The usual advice after corruption or the removal of a member concerns a Sternpost directory, so it does not apply.
fn cause_of(error: StartError) -> String {
    match error {
        StartError::Storage(Error::NoSpace) => "the volume has no space for a second copy; enlarge it".to_owned(),
        StartError::Storage(error) => error.to_string(),
        other => other.to_string(),
    }
}
