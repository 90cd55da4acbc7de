//! One member, in the JSON form in which etcd stores members in its database file.

use cluster::MemberRow;
use serde::{Deserialize, Serialize};
use storage::MemberId;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EtcdMemberRow {
    pub id: u64,
    #[serde(rename = "peerURLs")]
    pub peer_urls: Vec<String>,
    #[serde(rename = "isLearner")]
    pub is_learner: bool,
    pub name: String,
    #[serde(rename = "clientURLs", skip_serializing_if = "Vec::is_empty")]
    pub client_urls: Vec<String>,
}

impl EtcdMemberRow {
    pub fn of(id: MemberId, row: &MemberRow) -> EtcdMemberRow {
        let name = row.published.as_ref().map(|own| own.name.clone()).unwrap_or_default();
        EtcdMemberRow {
            id: id.0,
            peer_urls: row.peer_urls.clone(),
            is_learner: row.is_learner,
            name,
            client_urls: Vec::new(),
        }
    }
}
