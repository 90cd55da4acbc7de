//! Runs a start: it inspects the directory, asks [`next_step`], runs that step, and begins again.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster::MemberRow;
use cluster::start::{LogStep, StartFacts, StartFlags, StartRefusal, StartStep, next_step};
use storage::dir::{
    Contents, DirState, Entry, Layout, Migration, Nesting, NestingOutcome, StartBan, former_member_folder, inspect,
    inspect_for, locate, remains_of_store,
};
use storage::fs::FileSystem;
use tokio::runtime::Handle;
use tracing::warn;

use super::bootstrap::{Bootstrap, is_force_spent};
use super::member::{self, LockedMember};
use super::new_entries::NewEntries;
use super::opening::Opening;
use super::restart_order::RestartOrder;
use super::{own_certificate, rejoin};
use crate::marker_file::MarkerFile;
use crate::running::node::Node;
use crate::running::peer_port::PeerPort;
use crate::settings::{MemberEntry, MemberSettings, NodeFlags};
use crate::start_error::StartError;
use crate::stored_row::StoredRow;

/// The error message for a directory without data under `--initial-cluster-state=existing`.
const NOTHING_EXISTS: &str = "it holds no keyspace, and --initial-cluster-state=existing says that there is one; \
                              is its volume mounted, and is --data-dir right? With --initial-cluster-state=new an \
                              empty one is created";
const NOTHING_TO_ADOPT: &str = "it holds no data for --adopt-etcd-data; is its volume mounted, and is --data-dir right? \
                                To begin an empty store, leave the flag out, or set ETCD_ADOPT_ETCD_DATA=true instead";
const MIXED_FOLDER: &str = "its folder member holds both our data and etcd's; move snap/ and wal/ out of it to keep our \
                            data, or all other files to adopt etcd's";
const BESIDE_ETCD_WAL: &str = "it holds no data, and --wal-dir holds the WAL of an etcd; is its volume mounted? To begin \
                               an empty store, move that WAL away, or leave the flag out";
const RESTORE_OF_MEMBER: &str =
    "--restore-if-missing: a member gets its data from the others; restore a cluster with `sternpost backup restore`";
const FORCE_WITHOUT_STATE: &str = "--force-new-cluster needs this member's state, and base.redb is missing, corrupt \
                                   or older than the log; use another survivor or a folder in diverged/, or start \
                                   without the flag to fetch the state";

/// The operations on the backup bucket that a start needs. The methods block.
pub trait BackupSource {
    /// True if `--restore-if-missing` is set.
    fn restores(&self) -> bool;

    /// Fills the directory from the backup, if there is one.
    fn restore(&self, opening: &Opening) -> Result<(), StartError>;

    /// Returns an error message if the bucket has the backup of a store, in which case no empty store may begin in
    /// `dir`.
    fn bootstrap_refusal(&self, dir: &Path) -> Option<String>;
}

/// The operations on etcd's data directory that a start needs for an in-place migration. The methods block.
pub trait EtcdSource {
    /// True if `--adopt-etcd-data` is set, on the command line or in the environment.
    fn is_wanted(&self) -> bool;

    /// True if the user has given `--adopt-etcd-data` on the command line, and so says that there is data. The
    /// environment variable does not count, because container images set it for new stores too.
    fn expects_data(&self) -> bool;

    /// True if `--wal-dir` contains a file of etcd's WAL.
    fn has_separate_wal(&self, fs: &dyn FileSystem) -> bool;

    /// Migrates etcd's data in place. Call it within a Tokio runtime's context, but not from an async task.
    fn adopt(&self, opening: &Opening, flags: &NodeFlags) -> Result<(), StartError>;

    /// Builds the error for an etcd directory that has a WAL but no database file.
    fn database_missing(&self, dir: &Path) -> StartError;
}

/// The state of one server start, from the first inspection of the data directory until a single node or a member
/// serves.
pub struct Start<'a> {
    /// The value of `--data-dir`. Our files are in it or in its `member/`; `opening.dir` is set to the right folder
    /// before each step.
    data_dir: PathBuf,
    opening: Opening,
    flags: NodeFlags,
    adoption: &'a dyn EtcdSource,
    backup: Option<&'a dyn BackupSource>,
    facts: StartFacts,
    /// The message with which the start refuses to begin an empty store. `None` unless the step `CheckFormerStore` has
    /// found a backup or leftover files of an earlier store.
    former_store_refusal: Option<String>,
    /// The locked directory and its Raft log, once the step `OpenWal` has run.
    locked: Option<LockedMember>,
}

impl<'a> Start<'a> {
    pub fn new(
        opening: Opening,
        mut flags: NodeFlags,
        adoption: &'a dyn EtcdSource,
        backup: Option<&'a dyn BackupSource>,
    ) -> Start<'a> {
        if let (Some(inheritance), Ok(settings)) = (&opening.inheritance, &mut flags.member) {
            settings.peer_urls.clone_from(&inheritance.peer_urls);
        }
        let facts = StartFacts {
            grows: opening.inheritance.is_some(),
            defect: RestartOrder::of_this_process().map(|order| order.defect),
            has_etcd_wal: adoption.has_separate_wal(opening.environment.fs.as_ref()),
            ..StartFacts::default()
        };

        Start {
            data_dir: opening.dir.clone(),
            opening,
            flags,
            adoption,
            backup,
            facts,
            former_store_refusal: None,
            locked: None,
        }
    }

    /// Runs the steps of the start, and returns the single node or member that they have started. `row` is what
    /// `MemberList` shows for a single node. It blocks the thread, so call it within a Tokio runtime's context, but not
    /// from an async task.
    pub fn run(self, row: MemberRow) -> Result<Node, StartError> {
        let fs = Arc::clone(&self.opening.environment.fs);
        let dir = self.data_dir.clone();
        let before = inspect(fs.as_ref(), &dir);
        let was_old = storage::upgrade::is_due(fs.as_ref(), &dir);
        let new_entries = NewEntries::missing_in(fs.as_ref(), &dir);

        self.take_steps(row, &before.contents).inspect_err(|error| {
            if matches!(error, StartError::CannotJoin(_)) {
                new_entries.remove(fs.as_ref());
            }
            // The failed start has upgraded the files' format. Warn here, because only a successful open logs that.
            if was_old && !storage::upgrade::is_due(fs.as_ref(), &dir) {
                warn!("the start has failed after it began to upgrade the files; 0.9.0 opens them, and 0.5.0 does not");
            }
        })
    }

    fn take_steps(mut self, row: MemberRow, found: &Contents) -> Result<Node, StartError> {
        let flags = self.start_flags();
        let layout = if flags.adopts { Layout::Nested } else { Layout::Flat };

        loop {
            let state = inspect_for(self.fs(), &self.data_dir, layout);
            let step = next_step(&state, &flags, &self.facts).map_err(|refusal| self.explain(refusal))?;
            self.opening.dir = match step {
                StartStep::FinishMigration | StartStep::Adopt | StartStep::Nest => self.data_dir.clone(),
                _ => layout.place(self.fs(), &self.data_dir),
            };

            match step {
                StartStep::ServeAlone => {
                    if let Some(why) = &self.flags.stray_peers {
                        warn!("this directory is served as a single node, although {why}");
                    }
                    if state.is_new() {
                        self.check_may_begin_empty()?;
                        self.warn_of_former_data();
                    }
                    return self.opening.open_single(&self.flags, row, found, state.is_new().then_some(layout));
                }
                StartStep::Serve => {
                    let settings = self.flags.member.map_err(StartError::Refused)?;
                    let locked = self.locked.expect("OpenWal has run");
                    // Delete the file with the single node's peer URLs, because Raft's log has them from here on.
                    MarkerFile(Entry::OwnMember).remove(&self.opening.dir)?;
                    return member::serve(self.opening, settings, locked).map(Node::Member);
                }
                StartStep::OpenWal if *found == Contents::Member => {
                    self.take(step, &state)?;
                    let records = &self.locked.as_ref().expect("OpenWal has run").records;
                    own_certificate::check_once(member_settings(&mut self.flags)?, records, &self.opening.dir)?;
                }
                _ => self.take(step, &state)?,
            }
            self.facts.last = Some(step);
        }
    }

    fn start_flags(&self) -> StartFlags {
        StartFlags {
            replicated: self.flags.replicated,
            must_exist: self.flags.must_exist,
            is_unlisted: self.flags.unlisted.is_some(),
            has_stray_peers: self.flags.stray_peers.is_some(),
            adopts: self.adoption.is_wanted(),
            has_backup: self.backup.is_some(),
            restores: self.backup.is_some_and(BackupSource::restores),
            member: self.flags.member.as_ref().ok().map(MemberSettings::start_flags),
        }
    }

    fn take(&mut self, step: StartStep, state: &DirState) -> Result<(), StartError> {
        let opening = &self.opening;
        let dir = opening.dir.as_path();

        match step {
            StartStep::FinishMigration => {
                if let Some(outcome) = Migration::finish_interrupted(&opening.environment.fs, dir)? {
                    self.report_move(outcome);
                } else if let Some(line) = storage::upgrade::finish_flat_migration(self.fs(), dir)? {
                    warn!("{line}");
                }
            }
            StartStep::Nest => self.report_move(Nesting::of(self.fs(), dir).run()?),
            StartStep::Adopt => self.adoption.adopt(opening, &self.flags)?,
            StartStep::WarnOfEtcdFolder => {
                let folder = Entry::EtcdMember.path(&self.data_dir);
                warn!(folder = %folder.display(), "etcd would start on this folder, which is not served; move it away");
            }
            StartStep::Restore => self.backup.expect("the flags have a backup").restore(opening)?,
            StartStep::CheckFormerStore => self.check_former_store(),
            StartStep::Replace | StartStep::FindMemberEntry => {
                let settings = member_settings(&mut self.flags)?;
                settings.member_entry = Some(match step {
                    StartStep::Replace => rejoin::replace(opening, settings, state)?,
                    _ => rejoin::find_member_entry(opening, settings)?,
                });
                self.facts.has_member_entry = true;
            }
            StartStep::LeaveCluster => member::leave_cluster(opening, self.flags.member.as_ref().ok())?,
            StartStep::AwaitCallers => {
                let settings = member_settings(&mut self.flags)?;
                // Ignore a peer port that cannot be opened, because the step `OpenWal` reports that error.
                if let Ok(port) = PeerPort::open(settings, &opening.state.metrics.certificates) {
                    opening.await_calls(&port, settings)?;
                    Handle::current().block_on(port.close());
                }
            }
            StartStep::OpenWal => {
                let settings = member_settings(&mut self.flags)?;
                if state.contents == Contents::Single
                    && let Some(stored) = StoredRow::read(dir)?
                {
                    settings.peer_urls = stored.peer_urls;
                }
                let locked = member::lock(opening, settings, state, self.facts.defect)?;
                self.facts.log = Some(locked.records.state()?);
                self.locked = Some(locked);
            }
            StartStep::Prepare(LogStep::CheckForce) => self.facts.may_force = !is_force_spent(dir)?,
            StartStep::Prepare(step) => {
                // `Bootstrap`, and `TakeMemberEntry` in a new cluster, begin an empty store. Check first whether etcd
                // data was expected here. If the others have migrated from etcd, they may refuse this member during the
                // step, and the check's warning then explains why.
                let member_entry = self.flags.member.as_ref().ok().and_then(|settings| settings.member_entry.as_ref());
                if step == LogStep::Bootstrap
                    || (step == LogStep::TakeMemberEntry && member_entry.is_some_and(MemberEntry::is_in_new_cluster))
                {
                    self.check_may_begin_empty()?;
                }

                let progress = &opening.progress;
                let metrics = &opening.state.metrics;
                let settings = member_settings(&mut self.flags)?;
                let records = &mut self.locked.as_mut().expect("OpenWal has run").records;
                Bootstrap { records, dir, settings, progress, metrics }.run(step)?;
            }
            StartStep::ServeAlone | StartStep::Serve => unreachable!("`run` takes the last step"),
        }
        Ok(())
    }

    fn report_move(&self, outcome: NestingOutcome) {
        let folder = Entry::EtcdMember.path(&self.data_dir);
        match outcome {
            NestingOutcome::Moved => warn!(folder = %folder.display(), "moved the data into this folder"),
            NestingOutcome::StaysFlat(error) => warn!(
                folder = %folder.display(),
                %error,
                "the data cannot move into this folder, and stays beside it; back up the whole data directory"
            ),
        }
    }

    fn warn_of_former_data(&self) {
        if let Some(former) = former_member_folder(self.fs(), &self.data_dir) {
            warn!(not_served = %former.display(), "the folder member has no data, so an empty store begins");
        }
    }

    fn check_may_begin_empty(&self) -> Result<(), StartError> {
        if self.adoption.expects_data() {
            return Err(StartError::CannotJoin(NOTHING_TO_ADOPT.to_owned()));
        }
        if self.adoption.is_wanted() {
            warn!(
                data_dir = %self.data_dir.display(),
                "found no data of etcd to adopt; unless this store is meant to be new, check --data-dir"
            );
        }
        Ok(())
    }

    fn check_former_store(&mut self) {
        let dir = &self.opening.dir;
        let of_backup = self.backup.and_then(|backup| backup.bootstrap_refusal(dir));
        let Some(refusal) = of_backup.or_else(|| remains_of_store(self.fs(), dir)) else { return };

        if let Ok(settings) = &mut self.flags.member {
            settings.bootstrap_refusal = Some(refusal.clone());
        }
        self.facts.has_former_store = true;
        self.former_store_refusal = Some(refusal);
    }

    fn explain(&self, refusal: StartRefusal) -> StartError {
        let dir = &self.data_dir;
        let line = match refusal {
            StartRefusal::Unreadable(error) => return error.into(),
            StartRefusal::Banned => match StartBan::read(self.fs(), &locate(self.fs(), dir)) {
                Some(ban) => return StartError::Banned(ban),
                None => "the file never-vote was deleted during this start; start again",
            },
            StartRefusal::EtcdDatabaseMissing => return self.adoption.database_missing(dir),
            StartRefusal::TwoStores if *dir != locate(self.fs(), dir) => MIXED_FOLDER,
            StartRefusal::TwoStores => &format!(
                "it holds both our data and etcd's folder {}; move that folder away to keep our data, or all other \
                 files to adopt etcd's",
                Entry::EtcdMember.path(dir).display()
            ),
            StartRefusal::BesideEtcdWal => BESIDE_ETCD_WAL,
            StartRefusal::RestoreOfMember => RESTORE_OF_MEMBER,
            StartRefusal::InvalidMemberFlags => self.flags.member.as_ref().expect_err("the flags are invalid"),
            StartRefusal::NothingExists => NOTHING_EXISTS,
            StartRefusal::Unlisted => self.flags.unlisted.as_ref().expect("the flags have the reason"),
            StartRefusal::StrayPeers => self.flags.stray_peers.as_ref().expect("the flags have the reason"),
            StartRefusal::BesideFormerStore => {
                self.former_store_refusal.as_ref().expect("CheckFormerStore has found it")
            }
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
