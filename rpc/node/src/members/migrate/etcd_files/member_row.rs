//! A member in the JSON of etcd's database file.

use std::collections::BTreeMap;

use cluster::{MemberRow, MemberTable};
use serde::{Deserialize, Serialize};
use storage::{MemberId, StoppedEtcd};

use super::raft_members::RaftMembers;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct EtcdMemberRow {
    pub(super) id: u64,
    #[serde(rename = "peerURLs")]
    pub(super) peer_urls: Vec<String>,
    #[serde(rename = "isLearner")]
    pub(super) is_learner: bool,
    pub(super) name: String,
}

#[derive(Debug, Default, Deserialize)]
struct StoredConfState {
    voters: Vec<u64>,
}

impl EtcdMemberRow {
    pub(super) fn of(id: MemberId, row: &MemberRow) -> EtcdMemberRow {
        let name = row.published.as_ref().map(|own| own.name.clone()).unwrap_or_default();
        EtcdMemberRow { id: id.0, peer_urls: row.peer_urls.clone(), is_learner: row.is_learner, name }
    }
}

/// etcd's members as a first table, and the name of each. The error is one line.
pub(in crate::members) fn table_of(
    etcd: &StoppedEtcd,
    members: Option<&RaftMembers>,
) -> Result<(MemberTable, Vec<(MemberId, String)>), String> {
    let raft: StoredConfState = serde_json::from_slice(&etcd.conf_state).unwrap_or_default();
    let mut table = MemberTable { removed: etcd.removed.clone(), ..MemberTable::founding([]) };
    let mut names = Vec::new();
    for (id, json) in current_rows(etcd, members)?.iter().filter(|(id, _)| !etcd.removed.contains(id)) {
        let row = serde_json::from_slice(json).map_err(|error| format!("etcd's member {:x}: {error}", id.0));
        let EtcdMemberRow { mut peer_urls, is_learner, name, .. } = row?;
        peer_urls.sort();
        // Some releases of etcd 3.5 promote a learner without changing its row.
        let is_learner = is_learner && !raft.voters.contains(&id.0);
        table.members.insert(*id, MemberRow { peer_urls, is_learner, published: None });
        names.push((*id, name));
    }
    Ok((table, names))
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
