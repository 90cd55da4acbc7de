//! Brings a member's directory into the state in which raft can start on it.

mod fetch;
mod first_start;
mod force;
mod inquiry;
mod running_etcd;
mod seat;

use std::path::Path;

use cluster::RaftStore;
use storage::log::Log;
use storage::{Error, MemberDirectory};

pub use fetch::FetchOrder;
pub(super) use first_start::check_alone;
pub(super) use force::{check_majority_is_lost, is_force_spent};
pub(super) use inquiry::Inquiry;

use super::notes::DirectoryNote;
use super::protocol::PeerGreeting;
use super::settings::MemberSettings;
use super::start_error::StartError;
use super::start_progress::StartProgress;
use crate::metrics::Metrics;

/// A locked directory with its log.
pub(super) struct OpenRecords {
    pub(super) directory: MemberDirectory,
    pub(super) store: RaftStore,
    /// This member, without a receiver.
    pub(super) own: PeerGreeting,
}

impl OpenRecords {
    pub(super) fn open(directory: MemberDirectory) -> Result<OpenRecords, StartError> {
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

    /// True if the log continues the database file.
    fn can_go_on(&self) -> Result<bool, Error> {
        Ok(self.directory.flushed()?.is_some_and(|flushed| flushed >= self.store.trimmed()))
    }
}

/// The preparation of one start. Its methods block, and need a runtime.
pub(super) struct Bootstrap<'a> {
    pub(super) records: OpenRecords,
    pub(super) dir: &'a Path,
    pub(super) settings: &'a MemberSettings,
    pub(super) progress: &'a StartProgress,
    pub(super) metrics: &'a Metrics,
}

impl Bootstrap<'_> {
    /// Founds a cluster, joins one, converts a single node, cuts a cluster down, fetches the state, or does nothing.
    pub(super) fn prepare(mut self) -> Result<OpenRecords, StartError> {
        let order = FetchOrder::of_this_process();
        let mut forces = false;
        if self.records.directory.is_member() {
            self.report_identity();
            if order.is_none() && self.records.can_go_on()? {
                self.records.check_value_files()?;
            }
            forces = order.is_none() && self.must_force()?;
            if order.is_some() || !self.records.can_go_on()? {
                self.catch_up(&order.unwrap_or_default())?;
            }
        } else {
            self.become_member()?;
            self.report_identity();
        }
        self.records.store.start_at(self.records.directory.flushed()?.unwrap_or_default())?;
        if forces {
            self.force()?;
        } else if !self.settings.force_new_cluster {
            DirectoryNote::Forced.remove(self.dir)?;
        }
        Ok(self.records)
    }

    fn report_identity(&self) {
        let OpenRecords { store, own, .. } = &self.records;
        self.progress.identify(own.cluster, own.from, store.table().members.len() > 1);
    }

    fn inquiry(&self) -> Inquiry<'_> {
        Inquiry { settings: self.settings, own: &self.records.own }
    }
}
