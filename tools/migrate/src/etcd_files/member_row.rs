//! The members that etcd's database file lists.

use std::collections::BTreeMap;

use cluster::{MemberRow, MemberTable};
use serde::Deserialize;
use storage::{MemberId, StoppedEtcd};

use super::EtcdMemberRow;
use super::raft_members::RaftMembers;
use super::v2_store::V2Store;

#[derive(Debug, Default, Deserialize)]
struct StoredConfState {
    voters: Vec<u64>,
}

/// etcd's members as a first table, and etcd's row of each. The error is one line.
pub(crate) fn table_of(
    etcd: &StoppedEtcd,
    members: Option<&RaftMembers>,
    v2_store: Option<&V2Store>,
) -> Result<(MemberTable, Vec<EtcdMemberRow>), String> {
    let raft: StoredConfState = serde_json::from_slice(&etcd.conf_state).unwrap_or_default();
    let mut table = MemberTable { removed: etcd.removed.clone(), ..MemberTable::founding([]) };
    // etcd 3.4 keeps its rows up to date, but not its applied index.
    let v2_store = v2_store.filter(|_| etcd.applied_term.is_some());

    let mut rows = Vec::new();
    for (id, json) in current_rows(etcd, members)?.iter().filter(|(id, _)| !etcd.removed.contains(id)) {
        let row = serde_json::from_slice(json).map_err(|error| format!("etcd's member {:x}: {error}", id.0));
        let stored: EtcdMemberRow = row?;
        // Some releases of etcd 3.5 promote a learner without changing its row.
        let is_learner = stored.is_learner && !raft.voters.contains(&id.0);
        let updated = v2_store.and_then(|store| store.members.get(id)).filter(|row| !row.peer_urls.is_empty());

        let mut row = EtcdMemberRow { id: id.0, is_learner, ..updated.cloned().unwrap_or(stored) };
        row.peer_urls.sort();
        table.members.insert(*id, MemberRow { peer_urls: row.peer_urls.clone(), is_learner, published: None });
        rows.push(row);
    }
    Ok((table, rows))
}

/// The rows of the database file, corrected by what raft knows.
fn current_rows(etcd: &StoppedEtcd, members: Option<&RaftMembers>) -> Result<BTreeMap<MemberId, Vec<u8>>, String> {
    let mut rows = etcd.members.rows.clone();
    let Some(members) = members else { return Ok(rows) };
    rows.retain(|id, _| members.may_have(*id));
    for id in members.certain.iter().filter(|id| !etcd.members.rows.contains_key(id) && !etcd.removed.contains(id)) {
        let lack = || format!("etcd's database file lacks its member {:x}; restore a snapshot on every member", id.0);
        rows.insert(*id, members.first_rows.get(id).ok_or_else(lack)?.clone());
    }
    Ok(rows)
}
