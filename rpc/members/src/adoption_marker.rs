//! The marker file that each member writes when several members of an etcd cluster migrate their directories in place.
//!
//! Line 1 has the term and index of etcd's last entry. Line 2 has etcd's members in JSON; release 0.3.0 omitted it.

use std::path::Path;

use cluster::{MemberTable, Publication};
use storage::MemberId;
use storage::dir::Entry;

use crate::etcd_member_row::EtcdMemberRow;
use crate::marker_file::MarkerFile;
use crate::protocol::{AdoptionState, EntryId, PeerAnswer};
use crate::running::node::Node;

pub struct AdoptionMarker {
    pub last: EntryId,
    pub members: Vec<EtcdMemberRow>,
}

impl AdoptionMarker {
    /// Reads the marker; `None` unless the directory was migrated together with other members.
    async fn read(dir: &Path) -> Option<AdoptionMarker> {
        let dir = dir.to_owned();
        let text = tokio::task::spawn_blocking(move || MarkerFile(Entry::Adopted).read(&dir)).await.ok()?;
        AdoptionMarker::parse(&text.ok()??)
    }

    pub fn text(&self) -> String {
        format!("{} {}\n{}\n", self.last.term, self.last.index, serde_json::json!(self.members))
    }

    fn parse(text: &str) -> Option<AdoptionMarker> {
        let mut lines = text.lines();
        let (term, index) = lines.next()?.split_once(' ')?;
        let members = lines.next().and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default();
        Some(AdoptionMarker { last: EntryId { term: term.parse().ok()?, index: index.parse().ok()? }, members })
    }
}

/// Builds this member's answer to a peer that is about to migrate its etcd directory. The answer has the term and index
/// of etcd's last entry from the marker file, or is `NotNow` without that file.
pub(crate) async fn answer_of_member(dir: &Path) -> PeerAnswer {
    let marker = AdoptionMarker::read(dir).await;
    marker.map_or(PeerAnswer::NotNow, |marker| PeerAnswer::Adoption(AdoptionState::TakenOver(marker.last)))
}

impl Node {
    /// Returns the members for `MemberList`. A member that has not started since the migration is listed with the name
    /// and client URLs that it had in etcd, which the marker file keeps.
    ///
    /// The replicated table of members cannot store that name and those URLs. It stores them only in a `Publication`,
    /// which also binds the member to the id of one data directory.
    pub async fn listed_table(&self) -> MemberTable {
        let mut table = self.table();
        if let Node::Member(member) = self
            && table.members.values().any(|row| row.published.is_none())
            && let Some(marker) = AdoptionMarker::read(&member.dir).await
        {
            for EtcdMemberRow { id, name, client_urls, .. } in marker.members {
                if let Some(row) = table.members.get_mut(&MemberId(id)) {
                    row.published.get_or_insert(Publication { name, client_urls, ..Publication::default() });
                }
            }
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_markers_of_all_releases_are_read() {
        let members = r#"[{"id":7,"name":"a","clientURLs":["http://a:2379"]}]"#;
        for (text, urls) in [("3 20\n".to_owned(), ""), (format!("3 20\n{members}\n"), "http://a:2379")] {
            let marker =
                AdoptionMarker::parse(&text).and_then(|marker| AdoptionMarker::parse(&marker.text())).expect("a note");

            assert_eq!(marker.last, EntryId { term: 3, index: 20 });
            assert_eq!(marker.members.into_iter().flat_map(|row| row.client_urls).collect::<String>(), urls);
        }
    }
}
