//! The stopped etcd whose directory is adopted: its members, and the end of its log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use cluster::MemberTable;
use storage::fs::RealFs;
use storage::{MemberId, StoppedEtcd};
use tracing::warn;

use super::replay;
use crate::members::migrate::etcd_files::{
    DATABASE_FILE, EntryId, RaftMembers, RaftRequest, WAL_FOLDER, WalEnding, table_of,
};
use crate::members::protocol::EtcdStanding;
use crate::members::start_error::StartError;

/// No etcd can start on the files until this is dropped.
pub(super) struct EtcdMember {
    pub(super) database: PathBuf,
    pub(super) log: WalEnding,
    pub(super) table: MemberTable,
    /// The writes that only the log has, or why they cannot be applied.
    pub(super) requests: Result<Vec<RaftRequest>, String>,
    names: BTreeMap<MemberId, String>,
    stopped: StoppedEtcd,
}

impl EtcdMember {
    /// Reads etcd's folder `member`, but not the keys.
    pub(super) fn read(folder: &Path, wal_dir: Option<&Path>) -> Result<EtcdMember, StartError> {
        let database = folder.join(DATABASE_FILE);
        let stopped = StoppedEtcd::lock(&RealFs, &database)?;
        let applied = EntryId { term: stopped.applied_term.unwrap_or(0), index: stopped.members.applied_index };
        let wal_dir = wal_dir.map_or_else(|| folder.join(WAL_FOLDER), Path::to_owned);
        let without_log = format!("`sternpost import etcd {}` can do without the log", database.display());
        let log = WalEnding::read(&wal_dir, applied).map_err(|error| {
            StartError::Refused(format!("{error}; keep etcd's --wal-dir if it had one; {without_log}"))
        })?;
        let raft = RaftMembers::read(folder, &wal_dir, applied.index);
        let (table, names) = table_of(&stopped, raft.as_ref()).map_err(StartError::Refused)?;
        if !table.members.contains_key(&log.member) {
            return Err(StartError::Refused(format!(
                "etcd's database file does not list this member, {:x}: it was removed, or has never served; start \
                 etcd on the directory first, or empty the directory and add the member again",
                log.member.0
            )));
        }
        let requests = replay::requests(&log, &stopped);
        Ok(EtcdMember { database, log, table, requests, names: names.into_iter().collect(), stopped })
    }

    /// For `--force-new-cluster`.
    pub(super) fn remove_others(&mut self) {
        let others: Vec<_> = self.others().collect();
        for id in others {
            warn!(
                member = self.label(id),
                "--force-new-cluster removes a member of etcd, with writes that only it has"
            );
            self.table.members.remove(&id);
            self.table.removed.insert(id);
        }
        self.table.members.values_mut().for_each(|own| own.is_learner = false);
    }

    /// etcd ignores `--initial-advertise-peer-urls` after its first start, so a difference alone is no fault.
    pub(super) fn warn_of_other_urls(&self, advertised: &[String]) {
        if let Some(own) = self.table.members.get(&self.log.member).filter(|own| own.peer_urls != advertised) {
            warn!(
                stored = own.peer_urls.join(","),
                advertised = advertised.join(","),
                "the others call this member at the peer URLs in etcd's database file; if those are outdated, restore \
                 a snapshot on every member"
            );
        }
    }

    pub(super) fn others(&self) -> impl Iterator<Item = MemberId> {
        self.table.members.keys().copied().filter(|id| *id != self.log.member)
    }

    pub(super) fn standing(&self) -> EtcdStanding {
        let flaw = self.requests.as_ref().err().cloned();
        EtcdStanding {
            last: self.log.last,
            applied_index: self.stopped.members.applied_index,
            flaw,
            reached: BTreeSet::new(),
        }
    }

    /// A member for the log: its id, name and peer URLs.
    pub(super) fn label(&self, id: MemberId) -> String {
        let name = self.names.get(&id).filter(|name| !name.is_empty()).map_or("unnamed", String::as_str);
        let urls = self.table.members.get(&id).map(|row| row.peer_urls.join(",")).unwrap_or_default();
        format!("{:x} ({name} at {urls})", id.0)
    }
}
