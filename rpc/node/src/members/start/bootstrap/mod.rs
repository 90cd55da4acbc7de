//! Brings a member's directory into the state in which raft can start on it.

mod fetch;
mod first_start;
mod force;
mod inquiry;
mod running_etcd;
mod seat;

use std::path::Path;

use cluster::RaftStore;
use cluster::start::{LogState, LogStep};
use storage::log::Log;
use storage::{Error, MemberDirectory};

pub use fetch::FetchOrder;
pub(super) use first_start::check_alone;
pub(in crate::members) use force::{check_majority_is_lost, is_force_spent};
pub(super) use inquiry::Inquiry;

use super::progress::StartProgress;
use crate::members::notes::DirectoryNote;
use crate::members::protocol::PeerGreeting;
use crate::members::settings::MemberSettings;
use crate::members::start_error::StartError;
use crate::metrics::Metrics;

/// A locked directory with its log.
pub(in crate::members) struct OpenRecords {
    pub(in crate::members) directory: MemberDirectory,
    pub(in crate::members) store: RaftStore,
    /// This member, without a receiver.
    pub(in crate::members) own: PeerGreeting,
}

impl OpenRecords {
    pub(in crate::members) fn open(directory: MemberDirectory) -> Result<OpenRecords, StartError> {
        let advice = |error| match error {
            Error::Corrupt { .. } => {
                StartError::Damaged { error, advice: "remove the member, and add it again with an empty directory" }
            }
            other => other.into(),
        };
        // `open_records` reads the database file too, whose damage needs other advice.
        directory.flushed()?;
        let log = directory.open_records().map_err(advice)?;
        let (cluster, from) = directory.ids();
        let own = PeerGreeting { cluster, from, directory: log.id().0, ..PeerGreeting::default() };
        Ok(OpenRecords { directory, store: RaftStore::open(log).map_err(advice)?, own })
    }

    /// Refuses a database file that lacks a value file, before the start has changed anything.
    fn check_value_files(&self) -> Result<(), StartError> {
        self.directory.check_value_files().map_err(|error| match error {
            Error::Corrupt { .. } if self.store.table().members.len() > 1 => StartError::Damaged {
                error,
                advice: "put it back, or move base.redb away: the next start then copies another member's",
            },
            other => other.into(),
        })
    }

    pub(in crate::members) fn state(&self) -> Result<LogState, Error> {
        LogState::of(&self.directory, &self.store)
    }

    /// True if the log continues the database file.
    fn can_go_on(&self) -> Result<bool, Error> {
        Ok(self.state()? == LogState::Whole)
    }
}

/// The preparation of one start. Its methods block, and need a runtime.
pub(in crate::members) struct Bootstrap<'a> {
    pub(in crate::members) records: &'a mut OpenRecords,
    pub(in crate::members) dir: &'a Path,
    pub(in crate::members) settings: &'a MemberSettings,
    pub(in crate::members) progress: &'a StartProgress,
    pub(in crate::members) metrics: &'a Metrics,
}

impl Bootstrap<'_> {
    pub(in crate::members) fn run(&mut self, step: LogStep) -> Result<(), StartError> {
        match step {
            LogStep::CheckValueFiles => self.records.check_value_files(),
            LogStep::Reclaim => self.reclaim(),
            LogStep::CheckQuorumIsLost => self.check_quorum_is_lost(),
            LogStep::Resync => self.catch_up(&FetchOrder::of_this_process().unwrap_or_default()),
            LogStep::Convert => self.become_member(|bootstrap| bootstrap.convert()),
            LogStep::TakeSeat => self.become_member(Self::take_seat),
            LogStep::Join => self.become_member(Self::join),
            LogStep::Bootstrap => self.become_member(Self::found),
            LogStep::StartLog => {
                Ok(self.records.store.start_at(self.records.directory.flushed()?.unwrap_or_default())?)
            }
            LogStep::Force => self.force(),
            LogStep::RearmForce => Ok(DirectoryNote::Forced.remove(self.dir)?),
            LogStep::CheckForce => unreachable!("the caller learns this fact itself"),
        }
    }

    pub(in crate::members) fn report_identity(&self) {
        let OpenRecords { store, own, .. } = &*self.records;
        self.progress.identify(own.cluster, own.from, store.table().members.len() > 1);
    }

    fn inquiry(&self) -> Inquiry<'_> {
        Inquiry { settings: self.settings, own: &self.records.own }
    }
}
