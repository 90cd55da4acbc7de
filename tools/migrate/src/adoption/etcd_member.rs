//! The etcd whose directory is adopted: its members, and the end of its log.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cluster::MemberTable;
use storage::fs::RealFs;
use storage::shell::quoted_path;
use storage::{Error, MemberId, StoppedEtcd};

use super::replay::{Replay, ReplayError, Witness};
use crate::etcd_files::{DATABASE_FILE, EntryId, EtcdMemberRow, RaftMembers, V2Store, WAL_FOLDER, WalEnding, table_of};
use rpc_members::protocol::EtcdStanding;
use rpc_members::start_error::StartError;

/// From this release on, etcd has no v2 API, and reads its members from the database file.
const WITHOUT_V2_STORE: (u64, u64) = (3, 6);

/// etcd's folder `member`, without the keys.
pub(super) struct EtcdMember {
    pub(super) database: PathBuf,
    pub(super) log: WalEnding,
    pub(super) table: MemberTable,
    pub(super) rows: Vec<EtcdMemberRow>,
    pub(super) file: StoppedEtcd,
    pub(super) v2_store: Result<V2Store, Error>,
}

impl EtcdMember {
    /// No etcd can start on the files until the result is dropped.
    pub(super) fn read(folder: &Path, wal_dir: Option<&Path>) -> Result<EtcdMember, StartError> {
        EtcdMember::with_file(StoppedEtcd::lock(&RealFs, &folder.join(DATABASE_FILE))?, folder, wal_dir)
    }

    /// Reads the files of an etcd that may be running.
    pub(super) fn peek(folder: &Path, wal_dir: Option<&Path>) -> Result<EtcdMember, StartError> {
        EtcdMember::with_file(StoppedEtcd::peek(&RealFs, &folder.join(DATABASE_FILE))?, folder, wal_dir)
    }

    fn with_file(file: StoppedEtcd, folder: &Path, wal_dir: Option<&Path>) -> Result<EtcdMember, StartError> {
        let database = folder.join(DATABASE_FILE);
        let applied = EntryId { term: file.applied_term.unwrap_or(0), index: file.members.applied_index };
        let wal_dir = wal_dir.map_or_else(|| folder.join(WAL_FOLDER), Path::to_owned);
        let without_log = format!(
            "`sternpost import etcd {} --data-dir NEW --accept-lost-writes` can do without the log",
            quoted_path(&database)
        );
        let log = WalEnding::read(&wal_dir, applied).map_err(|error| {
            StartError::Refused(format!("{error}; keep etcd's --wal-dir if it had one; {without_log}"))
        })?;

        let raft = RaftMembers::read(folder, &wal_dir, applied.index);
        let has_v2_store = file.release < Some(WITHOUT_V2_STORE);
        let v2_store =
            if has_v2_store { V2Store::read(folder, &wal_dir, applied.index) } else { Ok(V2Store::default()) };
        let (table, rows) = table_of(&file, raft.as_ref(), v2_store.as_ref().ok()).map_err(StartError::Refused)?;
        if !table.members.contains_key(&log.member) {
            return Err(StartError::Refused(format!(
                "etcd's database file does not list this member, {:x}: it was removed, or has never served; start \
                 etcd on the directory first, or empty the directory and add the member again",
                log.member.0
            )));
        }
        Ok(EtcdMember { database, log, table, rows, file, v2_store })
    }

    /// The requests that only the log has.
    pub(super) fn plan_replay<'a>(&self, witness: Witness<'a>) -> Result<Replay<'a>, ReplayError> {
        if !self.log.is_whole() {
            return Err(ReplayError::Gap);
        }
        Replay::plan(&self.log.entries, &self.file, witness)
    }

    /// For `--force-new-cluster`.
    pub(super) fn remove_others(&mut self) {
        let others: Vec<_> = self.others().collect();
        for id in others {
            self.table.members.remove(&id);
            self.table.removed.insert(id);
        }
        self.table.members.values_mut().for_each(|own| own.is_learner = false);
    }

    pub(super) fn others(&self) -> impl Iterator<Item = MemberId> {
        self.table.members.keys().copied().filter(|id| *id != self.log.member)
    }

    pub(super) fn standing(&self, flaw: Option<String>) -> EtcdStanding {
        EtcdStanding {
            last: self.log.last,
            applied_index: self.file.members.applied_index,
            flaw,
            reached: BTreeSet::new(),
        }
    }

    /// A member for the log: its id, name and peer URLs.
    pub(super) fn label(&self, id: MemberId) -> String {
        let named = self.rows.iter().find(|row| row.id == id.0 && !row.name.is_empty());
        let name = named.map_or("unnamed", |row| &row.name);
        let urls = self.table.members.get(&id).map(|row| row.peer_urls.join(",")).unwrap_or_default();
        format!("{:x} ({name} at {urls})", id.0)
    }
}
