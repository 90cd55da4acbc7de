//! A single node, as the calls about members see it: a cluster of one that leads itself.

use std::sync::Arc;

use cluster::{ChangeRefusal, MemberChange, MemberRow, MemberTable};
use storage::log::Standing;
use storage::{Keyspace, MemberId};
use tokio::sync::watch;
use tonic::Status;

use crate::auth::{TokenSettings, Tokens};
use crate::wire::status;

/// The term of a single node.
const TERM: u64 = 2;

/// A running single node.
#[derive(Debug)]
pub(crate) struct SingleNode {
    pub(super) keyspace: Keyspace,
    pub(super) tokens: Arc<Tokens>,
    pub(super) id: MemberId,
    /// From the flags, until `MemberUpdate` replaces the peer URLs.
    row: watch::Sender<MemberRow>,
}

impl SingleNode {
    /// `row` is what `MemberList` shows.
    pub(crate) fn new(keyspace: Keyspace, tokens: TokenSettings, row: MemberRow) -> SingleNode {
        let id = keyspace.status().member;
        SingleNode { keyspace, tokens: Arc::new(Tokens::new(tokens, id)), id, row: watch::Sender::new(row) }
    }

    pub(super) fn standing(&self) -> Standing {
        Standing { term: TERM, leader: Some(self.id) }
    }

    pub(super) fn table(&self) -> MemberTable {
        MemberTable { members: [(self.id, self.row.borrow().clone())].into(), ..MemberTable::default() }
    }

    /// Answers the table after the change.
    pub(super) fn change(&self, id: MemberId, change: MemberChange) -> Result<MemberTable, Status> {
        let is_own = |url: &String| self.row.borrow().peer_urls.contains(url);
        Err(status::refused_change(match change {
            MemberChange::Add(new) if new.peer_urls.iter().any(is_own) => ChangeRefusal::UrlsTaken,
            MemberChange::Add(_) => return Err(status::second_member()),
            _ if id != self.id => ChangeRefusal::NotFound,
            MemberChange::Move(urls) => {
                self.row.send_modify(|row| row.peer_urls = urls);
                return Ok(self.table());
            }
            MemberChange::Promote => ChangeRefusal::NoLearner,
            _ => ChangeRefusal::TooFewStarted,
        }))
    }
}
