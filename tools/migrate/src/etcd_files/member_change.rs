//! A change of members in etcd's log.

use cluster::{MemberRow, MemberTable};
use prost::Message;
use serde::Deserialize;
use storage::MemberId;

use super::records::{self, ConfChange, RaftEntry};

/// etcd logs this before it checks it, so etcd may have refused it.
#[derive(Debug)]
pub(crate) struct EtcdMemberChange {
    member: MemberId,
    kind: ChangeKind,
}

#[derive(Debug)]
enum ChangeKind {
    Add(MemberRow),
    Promote,
    Move(Vec<String>),
    Remove,
}

/// The JSON of an addition, a promotion or an update.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ChangedRow {
    /// `null` in a promotion.
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    #[serde(rename = "isLearner")]
    is_learner: bool,
    #[serde(rename = "isPromote")]
    is_promotion: bool,
}

impl EtcdMemberChange {
    /// `None` for any other entry, and for a change that is not understood.
    pub(crate) fn of(entry: &RaftEntry) -> Option<EtcdMemberChange> {
        let change =
            ConfChange::decode(entry.data.clone()).ok().filter(|change| entry.kind == 1 && change.member != 0)?;
        let member = MemberId(change.member);
        if change.kind == records::REMOVE {
            return Some(EtcdMemberChange { member, kind: ChangeKind::Remove });
        }

        let ChangedRow { peer_urls, is_learner, is_promotion } = serde_json::from_slice(&change.row).ok()?;
        let mut peer_urls = peer_urls.unwrap_or_default();
        peer_urls.sort();
        let kind = match change.kind {
            records::ADD_VOTER if is_promotion => ChangeKind::Promote,
            _ if peer_urls.is_empty() => return None,
            records::ADD_VOTER | records::ADD_LEARNER => {
                ChangeKind::Add(MemberRow { peer_urls, is_learner, published: None })
            }
            records::UPDATE => ChangeKind::Move(peer_urls),
            _ => return None,
        };
        Some(EtcdMemberChange { member, kind })
    }

    /// Leaves the table as it is if etcd refuses the change.
    pub(crate) fn apply_to(self, table: &mut MemberTable) {
        let EtcdMemberChange { member, kind } = self;
        let are_free =
            |urls: &[String]| !table.members.values().flat_map(|row| &row.peer_urls).any(|url| urls.contains(url));

        match (table.members.get(&member).cloned(), kind) {
            (None, ChangeKind::Add(row)) if are_free(&row.peer_urls) && !table.removed.contains(&member) => {
                table.members.insert(member, row);
            }
            (Some(row), ChangeKind::Promote) => {
                table.members.insert(member, MemberRow { is_learner: false, ..row });
            }
            (Some(row), ChangeKind::Move(peer_urls)) if are_free(&peer_urls) => {
                table.members.insert(member, MemberRow { peer_urls, ..row });
            }
            (Some(_), ChangeKind::Remove) => {
                table.members.remove(&member);
                table.removed.insert(member);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The members after a change of a table with the voter 1 at `a`, the learner 2 at `b`, and the removed member 3.
    fn members_after(kind: i32, member: u64, json: &str) -> Option<String> {
        let data = ConfChange { kind, member, row: json.into() }.encode_to_vec().into();
        let change = EtcdMemberChange::of(&RaftEntry { kind: 1, data, ..RaftEntry::default() })?;
        let mut table = MemberTable::founding([(MemberId(1), vec!["a".to_owned()])]);
        table
            .members
            .insert(MemberId(2), MemberRow { peer_urls: vec!["b".to_owned()], is_learner: true, published: None });
        table.removed.insert(MemberId(3));

        change.apply_to(&mut table);
        let text = |(id, row): (&MemberId, &MemberRow)| {
            format!("{}{}{}", id.0, row.peer_urls.concat(), if row.is_learner { "?" } else { "" })
        };
        Some(table.members.iter().map(text).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn a_change_is_applied_or_refused_as_in_etcd() {
        use records::{ADD_LEARNER, ADD_VOTER, REMOVE, UPDATE};

        for (kind, member, json, expected) in [
            (ADD_VOTER, 4, r#"{"id":4,"peerURLs":["d"]}"#, Some("1a 2b? 4d")),
            (ADD_LEARNER, 4, r#"{"id":4,"peerURLs":["d"],"isLearner":true}"#, Some("1a 2b? 4d?")),
            (ADD_VOTER, 4, r#"{"id":4,"peerURLs":["a"]}"#, Some("1a 2b?")),
            (ADD_VOTER, 3, r#"{"id":3,"peerURLs":["d"]}"#, Some("1a 2b?")),
            (ADD_VOTER, 2, r#"{"id":2,"peerURLs":["d"]}"#, Some("1a 2b?")),
            (ADD_VOTER, 2, r#"{"id":2,"peerURLs":null,"isPromote":true}"#, Some("1a 2b")),
            (UPDATE, 2, r#"{"id":2,"peerURLs":["d"]}"#, Some("1a 2d?")),
            (UPDATE, 2, r#"{"id":2,"peerURLs":["a"]}"#, Some("1a 2b?")),
            (REMOVE, 2, "", Some("1a")),
            (REMOVE, 4, "", Some("1a 2b?")),
            (UPDATE, 2, "noise", None),
            (9, 2, r#"{"id":2,"peerURLs":["d"]}"#, None),
        ] {
            assert_eq!(members_after(kind, member, json).as_deref(), expected, "{kind} {member} {json}");
        }
    }
}
