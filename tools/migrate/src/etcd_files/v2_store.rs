//! The store behind etcd's v2 API: that of the newest `.snap` file, with the changes in the log behind it.
//!
//! Up to 3.5, etcd also reads its members from there. 3.5.1 to 3.5.19 never update a member in the database file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use prost::Message;
use serde::Deserialize;
use storage::{Error, MemberId};

use super::EtcdMemberRow;
use super::raft_members::newest_snapshot;
use super::records::{self, ConfChange, RaftEntry, V2Request};
use super::wal::visit_records;

/// The paths of clients' keys begin with this.
const KEYS: &str = "/1/";
const MEMBERS: &str = "/0/members/";

#[derive(Debug, Default)]
pub(crate) struct V2Store {
    /// The keys that may exist, without their first slash. An expiry or a conditional deletion in the log removes none.
    pub(crate) keys: BTreeSet<String>,
    pub(super) members: BTreeMap<MemberId, EtcdMemberRow>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SavedStore {
    root: SavedNode,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct SavedNode {
    path: String,
    value: String,
    /// `None` for a key.
    children: Option<BTreeMap<String, SavedNode>>,
}

enum StoreChange {
    Request(V2Request),
    Member(ConfChange),
}

impl V2Store {
    /// Reads etcd's folder `member` and its log. Changes of members count up to the applied entry, requests to the end.
    pub(crate) fn read(folder: &Path, wal_dir: &Path, applied_index: u64) -> Result<V2Store, Error> {
        let corrupt = |reason: &str| Error::corrupt(format!("the newest .snap file in {}", folder.display()), reason);
        let snapshot = newest_snapshot(folder).ok_or_else(|| corrupt("it is unreadable, or fails its checksum"))?;
        let mut store = V2Store::default();
        if !snapshot.store.is_empty() {
            let saved = serde_json::from_slice::<SavedStore>(&snapshot.store);
            store.load(saved.map_err(|error| corrupt(&error.to_string()))?.root);
        }

        for (index, change) in changes_after(wal_dir, snapshot.metadata.unwrap_or_default().index)? {
            match change {
                StoreChange::Request(request) => store.apply(index, &request),
                StoreChange::Member(change) if index <= applied_index => store.change_member(&change),
                StoreChange::Member(_) => {}
            }
        }
        Ok(store)
    }

    fn load(&mut self, node: SavedNode) {
        match node.children {
            Some(children) => children.into_values().for_each(|child| self.load(child)),
            None => self.set(&node.path, node.value.as_bytes()),
        }
    }

    fn apply(&mut self, index: u64, request: &V2Request) {
        let path = String::from_utf8_lossy(&request.path);
        let is_conditional = request.prev_exists || request.prev_index > 0 || !request.prev_value.is_empty();
        match (request.method.as_str(), path.strip_prefix(KEYS)) {
            _ if is_conditional => {}
            ("PUT", _) if !request.is_dir => self.set(&path, &request.value),
            // etcd numbers such a key by a counter that the log does not have.
            ("POST", _) if !request.is_dir => self.set(&format!("{path}/(entry {index})"), &[]),
            ("DELETE", Some(key)) if request.is_recursive => {
                let folder = format!("{key}/");
                self.keys.retain(|kept| kept != key && !kept.starts_with(&folder));
            }
            ("DELETE", Some(key)) => _ = self.keys.remove(key),
            _ => {}
        }
    }

    fn set(&mut self, path: &str, value: &[u8]) {
        self.keys.extend(path.strip_prefix(KEYS).map(str::to_owned));

        let Some((id, part)) = path.strip_prefix(MEMBERS).and_then(|rest| rest.split_once('/')) else { return };
        let Ok(id) = u64::from_str_radix(id, 16) else { return };
        let Ok(given) = serde_json::from_slice::<EtcdMemberRow>(value) else { return };

        let row = self.members.entry(MemberId(id)).or_default();
        if part == "raftAttributes" {
            row.peer_urls = given.peer_urls;
        } else {
            row.name = given.name;
            row.client_urls = given.client_urls;
        }
    }

    /// etcd logs a change before it checks it, and refuses the URL of another member.
    fn change_member(&mut self, change: &ConfChange) {
        let id = MemberId(change.member);
        let given: EtcdMemberRow = serde_json::from_slice(&change.row).unwrap_or_default();
        let others = self.members.iter().filter(|(other, _)| **other != id);
        if others.flat_map(|(_, row)| &row.peer_urls).any(|url| given.peer_urls.contains(url)) {
            return;
        }

        match (change.kind, self.members.get_mut(&id)) {
            (records::ADD_VOTER | records::ADD_LEARNER, None) => drop(self.members.insert(id, given)),
            (records::UPDATE, Some(row)) => row.peer_urls = given.peer_urls,
            (records::REMOVE, _) => drop(self.members.remove(&id)),
            _ => {}
        }
    }
}

/// Each change with its index. The values of clients' keys are left out.
fn changes_after(wal_dir: &Path, after: u64) -> Result<Vec<(u64, StoreChange)>, Error> {
    let mut changes: Vec<(u64, StoreChange)> = Vec::new();
    visit_records(wal_dir, after, |record| {
        if record.kind != records::ENTRY {
            return Ok(());
        }
        let entry = RaftEntry::decode(record.data).map_err(|error| error.to_string())?;

        let change = match V2Request::of(&entry) {
            Some(request) if request.path.starts_with(MEMBERS.as_bytes()) => Some(StoreChange::Request(request)),
            Some(request) => Some(StoreChange::Request(V2Request { value: Vec::new(), ..request })),
            None if entry.kind == 1 => ConfChange::decode(entry.data).ok().map(StoreChange::Member),
            None => None,
        };
        // A new leader replaces the entries from this index on.
        changes.truncate(changes.partition_point(|(index, _)| *index < entry.index));
        changes.extend(change.filter(|_| entry.index > after).map(|change| (entry.index, change)));
        Ok(())
    })?;
    Ok(changes)
}
