//! Brings a member's directory into the state in which raft can start on it.

mod fetch;
mod first_start;
mod force;
mod inquiry;

use std::path::Path;

use cluster::RaftStore;
use cluster::guards::defect::{Defect, keep_outvoted, open_log};
use cluster::start::{LogState, LogStep};
use storage::fs::RealFs;
use storage::wal::{LocalWal, Wal};
use storage::{Error, MemberDirectory};
use tracing::warn;

pub(super) use first_start::check_alone;
pub(crate) use force::{
    begin_force, end_force, force_once, is_force_begun, is_force_spent, rearm_force, refuse_if_quorum_answers,
    spend_force,
};
pub(super) use inquiry::Inquiry;

use super::progress::StartProgress;
use super::restart_order::RestartOrder;
use crate::protocol::PeerGreeting;
use crate::settings::MemberSettings;
use crate::start_error::StartError;
use rpc_state::metrics::Metrics;

/// A member's locked data directory with its open Raft log.
pub struct OpenRecords {
    pub(crate) directory: MemberDirectory,
    pub(crate) store: RaftStore,
    /// This member's greeting (the ids with which it opens each call to a peer), without the receiver filled in.
    pub(crate) own: PeerGreeting,
    /// The corruption that opening the database file has found; the file then counts as missing. `None` if none was
    /// found.
    corrupt_file: Option<Error>,
}

impl OpenRecords {
    pub fn open(directory: MemberDirectory) -> Result<OpenRecords, StartError> {
        // Read the database file first. If it is corrupt, `open_records` fails too, but with advice for a corrupt log.
        directory.flushed()?;
        let log = directory.open_records().map_err(error_of_log)?;
        OpenRecords::on(directory, log, None)
    }

    /// Like `open`, but treats a corrupt database file as missing, so that a snapshot can replace it. Still fails if
    /// this is the cluster's only member.
    pub(crate) fn open_beside_corruption(
        mut directory: MemberDirectory,
        defect: Option<Defect>,
    ) -> Result<OpenRecords, StartError> {
        let (log, corrupt_file) = open_log(&mut directory, defect).map_err(error_of_log)?;
        let records = OpenRecords::on(directory, log, corrupt_file)?;

        match records.corrupt_file {
            Some(error) if records.store.table().members.len() == 1 => Err(error.into()),
            _ => Ok(records),
        }
    }

    fn on(directory: MemberDirectory, log: LocalWal, corrupt_file: Option<Error>) -> Result<OpenRecords, StartError> {
        let (cluster, from) = directory.ids();
        let own = PeerGreeting { cluster, from, directory: log.id().0, ..PeerGreeting::default() };
        Ok(OpenRecords { directory, store: RaftStore::open(log).map_err(error_of_log)?, own, corrupt_file })
    }

    /// Fails if a value file is missing: an old log segment with large values that the database file points to. This
    /// runs before the start has changed anything.
    fn check_value_files(&self) -> Result<(), StartError> {
        let has_others = self.store.table().members.len() > 1;
        self.directory
            .check_value_files()
            .map_err(|error| if has_others { StartError::of_database_file(error) } else { error.into() })
    }

    pub(crate) fn state(&self) -> Result<LogState, Error> {
        LogState::of(&self.directory, &self.store)
    }

    /// True if the Raft log has all entries that the database file lacks, so that the member needs no snapshot.
    fn can_go_on(&self) -> Result<bool, Error> {
        Ok(self.state()? == LogState::Whole)
    }
}

fn error_of_log(error: Error) -> StartError {
    let advice = "if a quorum of the other members is healthy, remove the member, and add it again with an empty \
                  directory and --initial-cluster-state=existing; if not, keep this directory, and save its data with \
                  `sternpost verify --salvage NEW DIR`";
    match error {
        Error::Corrupt { .. } => StartError::Defective { defect: Defect::Unusable, error, advice },
        other => other.into(),
    }
}

/// Runs the steps that prepare a member's locked directory for Raft. The steps block the thread, which must have
/// entered a Tokio runtime.
pub struct Bootstrap<'a> {
    pub records: &'a mut OpenRecords,
    pub dir: &'a Path,
    pub settings: &'a MemberSettings,
    pub progress: &'a StartProgress,
    pub metrics: &'a Metrics,
}

impl Bootstrap<'_> {
    pub fn run(&mut self, step: LogStep) -> Result<(), StartError> {
        match step {
            LogStep::CheckValueFiles => self.records.check_value_files(),
            LogStep::CheckQuorumIsLost => self.check_quorum_is_lost(),
            LogStep::KeepOutvoted => self.keep_outvoted(),
            LogStep::Resync => self.catch_up(&self.reason_to_resync()),
            LogStep::Convert => self.become_member(|bootstrap| bootstrap.convert()),
            LogStep::TakeMemberEntry => self.become_member(Self::take_member_entry),
            LogStep::Join => self.become_member(Self::join),
            LogStep::Bootstrap => self.become_member(Self::bootstrap_cluster),
            LogStep::StartLog => {
                let OpenRecords { directory, store, .. } = &*self.records;
                store.start_at(directory.flushed()?.unwrap_or_default())?;
                end_force(directory, store, self.dir)
            }
            LogStep::Force => self.force(),
            LogStep::RearmForce => rearm_force(self.dir),
            LogStep::CheckForce => unreachable!("the caller learns this fact itself"),
        }
    }

    /// Records in `progress` whether this member has peers. An empty table of members counts as yes, because the table
    /// is yet to be fetched from a peer.
    pub fn report_peers(&self) {
        self.progress.set_has_peers(self.records.store.table().members.len() != 1);
    }

    fn keep_outvoted(&self) -> Result<(), StartError> {
        let OpenRecords { directory, store, .. } = &*self.records;
        let folder = keep_outvoted(directory, store, &RealFs, self.dir).map_err(|error| {
            StartError::Refused(format!(
                "its files may have writes that the cluster lacks, and cannot be copied to diverged/: {error}; \
                 enlarge the volume, or save the directory elsewhere and replace the member"
            ))
        })?;
        warn!(path = %folder.display(), "the files of this member are copied before a snapshot replaces them");
        Ok(())
    }

    fn reason_to_resync(&self) -> RestartOrder {
        let order = RestartOrder::of_this_process().unwrap_or_else(|| RestartOrder::new(Defect::Behind, ""));
        match &self.records.corrupt_file {
            Some(error) => RestartOrder { defect: Defect::CorruptFile, reason: error.to_string(), ..order },
            None => order,
        }
    }

    fn inquiry(&self) -> Inquiry<'_> {
        Inquiry { settings: self.settings, own: &self.records.own, dir: self.dir }
    }
}
