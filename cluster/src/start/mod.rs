//! Decides each step of a server's startup (a *start*), without I/O.
//!
//! The caller inspects the directory, asks [`next_step`], runs the step, and records it in [`StartFacts::last`]. Steps
//! come in the order of their declaration, each at most once, so every start ends.

#[cfg(test)]
mod tests;

use storage::dir::{Contents, DirState, EtcdFolder, Layout};
use storage::{Error, MemberDirectory};

use crate::guards::defect::Defect;
use crate::store::RaftStore;

/// The flags that decide a start.
#[derive(Clone, Copy, Debug, Default)]
pub struct StartFlags {
    /// True to run as a Raft member, false to run as a single node without Raft. With `None`, the contents of the data
    /// directory decide.
    pub replicated: Option<bool>,
    /// `--initial-cluster-state=existing`.
    pub must_exist: bool,
    /// `--initial-cluster` names only other members.
    pub is_unlisted: bool,
    /// True if `--initial-cluster` names several peers, but this server would run without them: the list is malformed,
    /// gives all peers one name, or is overruled by `--replicated=false`.
    pub has_stray_peers: bool,
    /// `--adopt-etcd-data`.
    pub adopts: bool,
    /// `--backup-to`.
    pub has_backup: bool,
    /// `--restore-if-missing`.
    pub restores: bool,
    /// The flags that only a cluster member uses; `None` if they are invalid. A single node starts despite `None`.
    pub member: Option<MemberFlags>,
}

/// The flags that decide the start of a member.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemberFlags {
    /// `--initial-cluster` has several members.
    pub lists_several: bool,
    /// `--initial-cluster` has this member's name.
    pub lists_itself: bool,
    /// `--rejoin`.
    pub rejoins: bool,
    /// `--force-new-cluster`.
    pub forces: bool,
}

impl MemberFlags {
    /// True if the flags let this server discard `dir` and get its data from the other members through `--rejoin`.
    /// False if `dir` has a `member/` folder from etcd: such a directory is migrated or refused instead.
    pub fn can_replace(self, dir: &DirState) -> bool {
        self.rejoins && self.lists_several && self.lists_itself && dir.etcd == EtcdFolder::Missing
    }
}

/// The inputs of `next_step` other than the data directory and the flags, including the results of earlier steps.
#[derive(Clone, Copy, Debug, Default)]
pub struct StartFacts {
    /// The step that has just run; `None` before the first step.
    pub last: Option<StartStep>,
    /// True if `MemberAdd` is turning this single node into a member.
    pub grows: bool,
    /// The fault in its data or Raft log that made the server restart itself; `None` at an ordinary start.
    pub defect: Option<Defect>,
    /// `--wal-dir` contains the WAL of an etcd.
    pub has_etcd_wal: bool,
    /// Set by the step `CheckFormerStore`: the directory has files left over from an earlier store, or the backup
    /// bucket has a backup of one.
    pub has_former_store: bool,
    /// Set by the step `Replace` or `FindMemberEntry`: the other servers have supplied the cluster id, member id and
    /// table of members (together, the *member entry*) with which this directory is to start.
    pub has_member_entry: bool,
    /// Set by the step `CheckForce`: `--force-new-cluster` is given, and no earlier start has already applied it.
    pub may_force: bool,
    /// Set by the step `OpenWal`: what the locked directory contains.
    pub log: Option<LogState>,
}

/// What a locked data directory contains and, for a member, whether its database file can catch up from its Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogState {
    /// The directory has no data.
    New,
    /// The directory has the data of a single node, which runs without Raft.
    Single,
    /// The directory is a member's, and its Raft log has all entries after the position of the database file.
    Whole,
    /// The directory is a member's, and its database file is missing or older than the log's first entry.
    Gap,
    /// The directory is a member's, and its database file differs from the quorum's.
    Outvoted,
}

impl LogState {
    /// Classifies a directory. For a member's, it reads the position of the database file. Errors: `Io`, `Corrupt`.
    pub fn of(directory: &MemberDirectory, store: &RaftStore) -> Result<LogState, Error> {
        if !directory.is_member() {
            return Ok(if directory.is_new() { LogState::New } else { LogState::Single });
        }

        Ok(match directory.flushed()? {
            Some(flushed) if flushed >= store.trimmed() => LogState::Whole,
            Some(_) if store.awaits_state() => LogState::Outvoted,
            _ => LogState::Gap,
        })
    }
}

/// One step of a start. A step that fails ends the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StartStep {
    /// Complete an interrupted migration from etcd that was replacing the folder `member/`, or moving files into it.
    FinishMigration,
    /// Convert etcd's data in this directory to Sternpost's format, for `--adopt-etcd-data`.
    Adopt,
    /// Warn that the data directory has etcd's database as well as Sternpost's data.
    WarnOfEtcdFolder,
    /// Restore the backup into this directory without data, for `--restore-if-missing`, if a backup exists.
    Restore,
    /// Search the directory for files left over from an earlier store, and the backup bucket for a backup of one. The
    /// result goes into `StartFacts::has_former_store`.
    CheckFormerStore,
    /// Ask the cluster for a new member id in place of this server's old one, then set the unusable files aside.
    Replace,
    /// Ask the other servers for the cluster id, member id and table of members that this empty directory is to use.
    FindMemberEntry,
    /// Move a store's files from the top level of the data directory into its subfolder `member/`.
    Nest,
    /// Turn a member's directory into a single node's.
    LeaveCluster,
    /// Serve as a single node, without Raft. No step follows.
    ServeAlone,
    /// Before bootstrapping a cluster of one, listen briefly on the peer URLs. Refuse to start if a running cluster
    /// connects there, because it has a member at those URLs.
    AwaitCallers,
    /// Lock the directory, and open Raft's log.
    OpenWal,
    /// Run one step that prepares the locked directory for Raft.
    Prepare(LogStep),
    /// Serve as a cluster member. No step follows.
    Serve,
}

/// A step that prepares a locked directory for Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogStep {
    /// Refuse to start if a *value file* is missing: an old WAL segment with large values that the database points to.
    CheckValueFiles,
    /// Check whether an earlier start has already applied `--force-new-cluster`.
    CheckForce,
    /// Refuse `--force-new-cluster` while a quorum answers. Otherwise, keep the database file even if it is marked to
    /// be replaced by a snapshot.
    CheckQuorumIsLost,
    /// Copy the files of a member whose state differs from the quorum's to `diverged/`, and delete its database file.
    KeepOutvoted,
    /// Fetch a snapshot from another member.
    Resync,
    /// Convert a single node's data directory into that of a cluster with one member.
    Convert,
    /// Become a member with the cluster id, member id and table of members that `--rejoin` has found.
    TakeMemberEntry,
    /// Join a running cluster.
    Join,
    /// Bootstrap a cluster.
    Bootstrap,
    /// Record this start in Raft's log, and count the entries in the database file as committed.
    StartLog,
    /// Apply `--force-new-cluster`: remove all other members.
    Force,
    /// At a start without `--force-new-cluster`, forget that the flag was applied, so that it can take effect again.
    RearmForce,
}

/// Why the directory and the flags do not allow a start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartRefusal {
    /// The data directory, or the file that identifies its store, cannot be read.
    Unreadable(Error),
    /// etcd's `member/` folder has a write-ahead log, but no database file.
    EtcdDatabaseMissing,
    /// The directory is empty, and `--wal-dir` contains the WAL of an etcd.
    BesideEtcdWal,
    /// `--adopt-etcd-data` is given, but the directory has Sternpost's data as well as etcd's database.
    TwoStores,
    /// `--restore-if-missing` is given to a member.
    RestoreOfMember,
    /// The flags of a member are invalid.
    InvalidMemberFlags,
    /// The directory is empty, and `--initial-cluster-state=existing` forbids a single node to create a new store.
    NothingExists,
    /// The directory is empty, and `--initial-cluster` names only other members.
    Unlisted,
    /// The directory is empty, and the server would create a store without the peers in `--initial-cluster`.
    StrayPeers,
    /// The directory has no data, but files of an earlier store are left in it, or the backup bucket has a backup.
    BesideFormerStore,
    /// `--force-new-cluster` is given to a member whose database file is missing or older than its log.
    ForceWithoutState,
    /// The directory has a [`StartBan`](storage::dir::StartBan): its Raft log is lost or has diverged, so the member
    /// must not vote again.
    Banned,
}

/// Chooses the step after `facts.last`. From `OpenWal` on, `facts.log` replaces `dir` as the description of the data.
///
/// # Panics
/// If the start has had its last step, or if `OpenWal` has not set `facts.log`.
pub fn next_step(dir: &DirState, flags: &StartFlags, facts: &StartFacts) -> Result<StartStep, StartRefusal> {
    assert!(!matches!(facts.last, Some(StartStep::ServeAlone | StartStep::Serve)), "the start has ended");

    let start = Start { dir, flags, facts };
    let step = if start.is_ahead(StartStep::OpenWal) { start.before_lock()? } else { start.under_lock()? };

    assert!(start.is_ahead(step), "{step:?} cannot follow {:?}", facts.last);
    Ok(step)
}

/// The decision of one phase of the start; `None` if that phase has no further step.
type Decision = Result<Option<StartStep>, StartRefusal>;

struct Start<'a> {
    dir: &'a DirState,
    flags: &'a StartFlags,
    facts: &'a StartFacts,
}

impl Start<'_> {
    /// True if neither `step` nor a later step has run.
    fn is_ahead(&self, step: StartStep) -> bool {
        self.facts.last < Some(step)
    }

    fn check_readable(&self) -> Result<(), StartRefusal> {
        self.dir.clone().readable().map(drop).map_err(StartRefusal::Unreadable)
    }

    fn is_member(&self) -> bool {
        self.flags.replicated.unwrap_or(self.dir.contents == Contents::Member)
    }

    fn before_lock(&self) -> Result<StartStep, StartRefusal> {
        for part in [Start::migration, Start::member_list, Start::restore, Start::former_store, Start::rejoin] {
            if let Some(step) = part(self)? {
                return Ok(step);
            }
        }

        self.check_readable()?;
        let forces = self.dir.contents == Contents::Member && self.flags.member.is_some_and(|member| member.forces);
        if self.dir.has_lost_log && !forces {
            return Err(StartRefusal::Banned);
        }

        // Check the flags before `Nest`, so that a refused start moves no files.
        let step = if self.facts.grows || self.is_member() { self.member()? } else { self.single_node()? };
        Ok(if self.is_ahead(StartStep::Nest) && self.nests() { StartStep::Nest } else { step })
    }

    fn nests(&self) -> bool {
        let is_flat_store = self.dir.is_store() && self.dir.layout == Layout::Flat;
        let is_hindered = self.dir.etcd == EtcdFolder::WalOnly || self.dir.has_lost_log || self.facts.grows;
        self.flags.adopts && is_flat_store && !is_hindered
    }

    fn migration(&self) -> Decision {
        if self.is_ahead(StartStep::FinishMigration) {
            return Ok(Some(StartStep::FinishMigration));
        }
        if !self.is_ahead(StartStep::Adopt) {
            return Ok(None);
        }

        let lacks_identity = matches!(self.dir.contents, Contents::Empty | Contents::Foreign { .. });
        match self.dir.etcd {
            EtcdFolder::Database => self.beside_etcd_database(),
            EtcdFolder::WalOnly if self.flags.adopts && lacks_identity => Err(StartRefusal::EtcdDatabaseMissing),
            _ if self.facts.has_etcd_wal && self.begins_empty() => Err(StartRefusal::BesideEtcdWal),
            EtcdFolder::Missing | EtcdFolder::WalOnly | EtcdFolder::Bare => Ok(None),
        }
    }

    /// True if the server would create an empty store: the directory has no data, and no flag tells the server to join
    /// a cluster, to rejoin one or to restore a backup.
    fn begins_empty(&self) -> bool {
        let rejoins = self.flags.member.is_some_and(|member| member.rejoins && member.lists_several);
        self.dir.is_new() && !self.flags.must_exist && !self.flags.restores && !rejoins
    }

    fn beside_etcd_database(&self) -> Decision {
        self.check_readable()?;

        match (self.flags.adopts, self.dir.is_store()) {
            (true, false) => Ok(Some(StartStep::Adopt)),
            (true, true) => Err(StartRefusal::TwoStores),
            (false, true) => Ok(Some(StartStep::WarnOfEtcdFolder)),
            // Only etcd's data is here. Opening the store will fail, with a message that names `--adopt-etcd-data`.
            (false, false) => Ok(None),
        }
    }

    /// Refuses a directory without data if `--initial-cluster` names several peers that this server would run without.
    /// Otherwise, each listed server would create a separate store, empty or restored, instead of one cluster.
    fn member_list(&self) -> Decision {
        let lacks_data = self.dir.is_new() || self.dir.contents == Contents::Filling;
        let joins = self.is_member() && self.flags.must_exist;
        if self.flags.has_stray_peers && lacks_data && !joins { Err(StartRefusal::StrayPeers) } else { Ok(None) }
    }

    fn restore(&self) -> Decision {
        if !self.flags.restores || !self.is_ahead(StartStep::Restore) {
            return Ok(None);
        }

        self.check_readable()?;
        if self.is_member() {
            return Err(StartRefusal::RestoreOfMember);
        }

        Ok((self.dir.is_new() || self.dir.contents == Contents::Filling).then_some(StartStep::Restore))
    }

    fn former_store(&self) -> Decision {
        let may_find_one = self.flags.has_backup || self.dir.has_remains;
        if !may_find_one || self.flags.must_exist || !self.is_ahead(StartStep::CheckFormerStore) {
            return Ok(None);
        }

        Ok(self.dir.is_new().then_some(StartStep::CheckFormerStore))
    }

    fn rejoin(&self) -> Decision {
        let rejoining = self.flags.member.filter(|member| member.rejoins && self.is_ahead(StartStep::Replace));
        let Some(member) = rejoining else { return Ok(None) };

        let is_corrupt = matches!(self.dir.contents, Contents::Corrupt(_) | Contents::Foreign { has_raft_log: true });
        if (is_corrupt || self.facts.defect.is_some_and(Defect::needs_new_id)) && member.can_replace(self.dir) {
            return Ok(Some(StartStep::Replace));
        }

        Ok(self.dir.is_new().then_some(StartStep::FindMemberEntry))
    }

    fn single_node(&self) -> Result<StartStep, StartRefusal> {
        if self.dir.contents == Contents::Member && self.is_ahead(StartStep::LeaveCluster) {
            return Ok(StartStep::LeaveCluster);
        }

        match self.dir.is_new() {
            true if self.flags.must_exist => Err(StartRefusal::NothingExists),
            true if self.flags.is_unlisted => Err(StartRefusal::Unlisted),
            true if self.facts.has_former_store => Err(StartRefusal::BesideFormerStore),
            _ => Ok(StartStep::ServeAlone),
        }
    }

    fn member(&self) -> Result<StartStep, StartRefusal> {
        let member = self.flags.member.ok_or(StartRefusal::InvalidMemberFlags)?;

        // Only a server that would bootstrap a cluster of one waits for an existing cluster to connect. If
        // `--initial-cluster` lists other members, the server asks them instead.
        let bootstraps_alone = self.dir.is_new() && !self.flags.must_exist && !member.rejoins && !member.lists_several;
        let awaits_callers = bootstraps_alone && self.is_ahead(StartStep::AwaitCallers);
        Ok(if awaits_callers { StartStep::AwaitCallers } else { StartStep::OpenWal })
    }

    fn under_lock(&self) -> Result<StartStep, StartRefusal> {
        let member = self.flags.member.ok_or(StartRefusal::InvalidMemberFlags)?;
        let log = self.facts.log.expect("OpenWal has run");
        let is_ahead = |step| self.is_ahead(StartStep::Prepare(step));
        let may_force = self.facts.may_force;
        let wants_snapshot = self.facts.defect.is_some_and(|defect| !defect.needs_new_id());
        let resync = if log == LogState::Outvoted { LogStep::KeepOutvoted } else { LogStep::Resync };

        let step = match log {
            _ if !is_ahead(LogStep::Force) => return Ok(StartStep::Serve),
            _ if !is_ahead(LogStep::StartLog) && may_force => LogStep::Force,
            _ if !is_ahead(LogStep::StartLog) && member.forces => return Ok(StartStep::Serve),
            _ if !is_ahead(LogStep::StartLog) => LogStep::RearmForce,
            _ if self.facts.last == Some(StartStep::Prepare(LogStep::KeepOutvoted)) => LogStep::Resync,
            _ if !is_ahead(LogStep::CheckQuorumIsLost) => LogStep::StartLog,

            LogState::Single => LogStep::Convert,
            LogState::New if self.facts.has_member_entry => LogStep::TakeMemberEntry,
            LogState::New if self.flags.must_exist => LogStep::Join,
            LogState::New => LogStep::Bootstrap,

            _ if wants_snapshot && !self.dir.has_lost_log => resync,
            LogState::Whole if is_ahead(LogStep::CheckValueFiles) => LogStep::CheckValueFiles,
            _ if member.forces && is_ahead(LogStep::CheckForce) => LogStep::CheckForce,
            _ if self.dir.has_lost_log && !may_force => return Err(StartRefusal::Banned),

            LogState::Gap if may_force => return Err(StartRefusal::ForceWithoutState),
            _ if may_force => LogStep::CheckQuorumIsLost,
            LogState::Outvoted | LogState::Gap => resync,
            LogState::Whole => LogStep::StartLog,
        };
        Ok(StartStep::Prepare(step))
    }
}
