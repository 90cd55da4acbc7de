//! Runs a start: it inspects the directory, asks [`next_step`], runs that step, and begins again.

use std::path::Path;

use cluster::start::{LogStep, StartFacts, StartFlags, StartRefusal, StartStep, next_step};
use cluster::{Departure, MemberRow};
use storage::data_dir::{DirState, Entry, Migration, inspect};
use storage::fs::FileSystem;
use tokio::runtime::Handle;
use tracing::warn;

use super::bootstrap::{Bootstrap, is_force_spent};
use super::member::{self, LockedMember};
use super::opening::Opening;
use super::rejoin;
use super::restart_order::RestartOrder;
use crate::members::migrate::adoption::{self, AdoptionFlags};
use crate::members::running::displacement::check_not_displaced;
use crate::members::running::node::Node;
use crate::members::running::peer_port::PeerPort;
use crate::members::settings::{MemberSettings, NodeFlags};
use crate::members::start_error::StartError;

/// Why `--initial-cluster-state=existing` does not start.
const NOTHING_EXISTS: &str = "it holds no keyspace, and --initial-cluster-state=existing says that there is one; \
                              is its volume mounted? With --initial-cluster-state=new an empty one is created";
const RESTORE_OF_MEMBER: &str =
    "--restore-if-missing: a member gets its data from the others; restore a cluster with `sternpost backup restore`";
const FORCE_WITHOUT_STATE: &str = "--force-new-cluster needs this member's state, and base.redb is missing, corrupt \
                                   or older than the log; use another survivor, or start without the flag to fetch the state";

/// The backup, as a start uses it. The methods block.
pub trait BackupSource {
    /// `--restore-if-missing`.
    fn restores(&self) -> bool;

    /// Fills the directory from the backup, if there is one.
    fn restore(&self, opening: &Opening) -> Result<(), StartError>;

    /// Why no empty store may begin in `dir`, if the bucket has the backup of a store.
    fn bootstrap_refusal(&self, dir: &Path) -> Option<String>;
}

/// One start of a single node or a member.
pub struct Start<'a> {
    opening: Opening,
    flags: NodeFlags,
    adoption: &'a AdoptionFlags,
    backup: Option<&'a dyn BackupSource>,
    facts: StartFacts,
    /// From `CheckBackup`.
    beside_backup: Option<BesideBackup>,
    /// From `OpenLog`.
    locked: Option<LockedMember>,
}

/// An empty directory whose bucket has the backup of a store.
struct BesideBackup {
    refusal: String,
    /// The entries that the directory had at that time.
    entries: Vec<String>,
}

impl<'a> Start<'a> {
    pub fn new(
        opening: Opening,
        mut flags: NodeFlags,
        adoption: &'a AdoptionFlags,
        backup: Option<&'a dyn BackupSource>,
    ) -> Start<'a> {
        if let (Some(inheritance), Ok(settings)) = (&opening.inheritance, &mut flags.member) {
            settings.peer_urls.clone_from(&inheritance.peer_urls);
        }
        let facts = StartFacts {
            grows: opening.inheritance.is_some(),
            defect: RestartOrder::of_this_process().map(|order| order.defect),
            ..StartFacts::default()
        };

        Start { opening, flags, adoption, backup, facts, beside_backup: None, locked: None }
    }

    /// `row` is what `MemberList` shows of a single node. Blocks; needs a runtime.
    pub fn run(mut self, row: MemberRow) -> Result<Node, StartError> {
        let flags = self.start_flags();
        loop {
            let state = inspect(self.fs(), &self.opening.dir);
            let step = next_step(&state, &flags, &self.facts).map_err(|refusal| self.explain(refusal))?;

            match step {
                StartStep::ServeAlone => return self.opening.open_single(&self.flags, row, state.is_new()),
                StartStep::Serve => {
                    let settings = self.flags.member.map_err(StartError::Refused)?;
                    let locked = self.locked.expect("OpenLog has run");
                    return member::serve(self.opening, settings, locked).map(Node::Member);
                }
                _ => self.take(step, &state).inspect_err(|error| self.undo_preparation(error))?,
            }
            self.facts.last = Some(step);
        }
    }

    fn start_flags(&self) -> StartFlags {
        StartFlags {
            replicated: self.flags.replicated,
            must_exist: self.flags.must_exist,
            is_unlisted: self.flags.unlisted.is_some(),
            adopts: self.adoption.is_wanted,
            has_backup: self.backup.is_some(),
            restores: self.backup.is_some_and(BackupSource::restores),
            member: self.flags.member.as_ref().ok().map(MemberSettings::start_flags),
        }
    }

    fn take(&mut self, step: StartStep, state: &DirState) -> Result<(), StartError> {
        let opening = &self.opening;
        let dir = opening.dir.as_path();

        match step {
            StartStep::FinishMigration => Migration::finish_interrupted(&opening.environment.fs, dir)?,
            StartStep::ClearEtcdFolder => Migration::remove_empty_etcd_folder(self.fs(), dir),
            StartStep::Adopt => adoption::adopt(opening, &self.flags, self.adoption)?,
            StartStep::WarnOfEtcdFolder => {
                let folder = Entry::EtcdMember.path(dir);
                warn!(folder = %folder.display(), "etcd would start on this folder, which is not served; move it away");
            }
            StartStep::Restore => self.backup.expect("the flags have a backup").restore(opening)?,
            StartStep::CheckBackup => self.check_backup(),
            StartStep::Replace | StartStep::FindSeat => {
                let settings = member_settings(&mut self.flags)?;
                settings.seat = Some(match step {
                    StartStep::Replace => rejoin::replace(opening, settings, state)?,
                    _ => rejoin::find_seat(opening, settings)?,
                });
                self.facts.has_seat = true;
            }
            StartStep::CheckNotDisplaced => check_not_displaced(dir)?,
            StartStep::LeaveCluster => member::leave_cluster(opening, self.flags.member.as_ref().ok())?,
            StartStep::AwaitCallers => {
                let settings = member_settings(&mut self.flags)?;
                // `OpenLog` reports a port that cannot be opened.
                if let Ok(port) = PeerPort::open(settings) {
                    opening.await_calls(&port, settings)?;
                    Handle::current().block_on(port.close());
                }
            }
            StartStep::OpenLog => {
                let locked = member::lock(opening, member_settings(&mut self.flags)?, state, self.facts.defect)?;
                self.facts.log = Some(locked.records.state()?);
                self.locked = Some(locked);
            }
            StartStep::Prepare(LogStep::CheckForce) => self.facts.may_force = !is_force_spent(dir)?,
            StartStep::Prepare(step) => {
                let progress = &opening.progress;
                let metrics = &opening.state.metrics;
                let settings = member_settings(&mut self.flags)?;
                let records = &mut self.locked.as_mut().expect("OpenLog has run").records;
                Bootstrap { records, dir, settings, progress, metrics }.run(step)?;
                if step == LogStep::Reclaim {
                    self.facts.log = Some(records.state()?);
                }
            }
            StartStep::ServeAlone | StartStep::Serve => unreachable!("`run` takes the last step"),
        }
        Ok(())
    }

    fn check_backup(&mut self) {
        let dir = &self.opening.dir;
        let Some(refusal) = self.backup.and_then(|backup| backup.bootstrap_refusal(dir)) else { return };

        if let Ok(settings) = &mut self.flags.member {
            settings.bootstrap_refusal = Some(refusal.clone());
        }
        self.facts.has_backup_of_store = true;
        self.beside_backup = Some(BesideBackup { refusal, entries: self.fs().list(dir).unwrap_or_default() });
    }

    /// A member prepares its directory before it learns that no cluster runs. That must not hinder the restore.
    fn undo_preparation(&mut self, error: &StartError) {
        let (StartError::BesideBackup(_), Some(earlier)) = (error, self.beside_backup.take()) else { return };
        self.locked = None;

        let fs = self.fs();
        let dir = &self.opening.dir;
        for name in fs.list(dir).unwrap_or_default().iter().filter(|name| !earlier.entries.contains(name)) {
            let path = dir.join(name);
            drop(fs.remove(&path).or_else(|_| fs.remove_tree(&path)));
        }
    }

    fn explain(&self, refusal: StartRefusal) -> StartError {
        let dir = &self.opening.dir;
        let line = match refusal {
            StartRefusal::Unreadable(error) => return error.into(),
            StartRefusal::LostLog => return Departure::Forgetful.into(),
            StartRefusal::EtcdDatabaseMissing => return adoption::database_missing(dir),
            StartRefusal::TwoStores => &format!(
                "it holds both our data and etcd's folder {}; move that folder away to keep our data, or all other \
                 files to adopt etcd's",
                Entry::EtcdMember.path(dir).display()
            ),
            StartRefusal::RestoreOfMember => RESTORE_OF_MEMBER,
            StartRefusal::InvalidMemberFlags => self.flags.member.as_ref().expect_err("the flags are invalid"),
            StartRefusal::NothingExists => NOTHING_EXISTS,
            StartRefusal::Unlisted => self.flags.unlisted.as_ref().expect("the flags have the reason"),
            StartRefusal::BesideBackup => &self.beside_backup.as_ref().expect("CheckBackup has found it").refusal,
            StartRefusal::ForceWithoutState => FORCE_WITHOUT_STATE,
        };
        StartError::refused(line)
    }

    fn fs(&self) -> &dyn FileSystem {
        self.opening.environment.fs.as_ref()
    }
}

fn member_settings(flags: &mut NodeFlags) -> Result<&mut MemberSettings, StartError> {
    flags.member.as_mut().map_err(|why| StartError::refused(why.as_str()))
}
