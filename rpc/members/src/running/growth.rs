//! Turns a single node into a cluster, which `MemberAdd` does within the running process.

use std::sync::Arc;

use cluster::{MemberChange, MemberTable};
use rpc_state::state::ServerState;
use rpc_wire::status;
use storage::MemberId;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use super::node::Node;
use rpc_auth::Tokens;

/// A `MemberAdd` call that arrived while this server ran without Raft. It waits until the server reopens as a member.
#[derive(Debug)]
pub(super) struct Addition {
    pub(crate) id: MemberId,
    pub(crate) change: MemberChange,
    pub(crate) reply: oneshot::Sender<Result<MemberTable, Status>>,
}

/// The state that a single node keeps when it is reopened as a Raft member: its peer URLs and auth tokens.
#[derive(Clone, Debug)]
pub struct Inheritance {
    /// The node's peer URLs, as `MemberList` showed them.
    pub(crate) peer_urls: Vec<String>,
    pub(crate) tokens: Arc<Tokens>,
}

/// The pending `MemberAdd` calls for which a single node is reopened as a Raft member, and the state that it keeps.
#[derive(Debug)]
pub struct Growth {
    pub inheritance: Inheritance,
    pub(super) first: Addition,
    /// Further `MemberAdd` calls, which reach the single node before its connections are closed.
    pub(super) later: mpsc::Receiver<Addition>,
}

impl Growth {
    /// Executes the pending `MemberAdd` calls on `member`, which is the reopened node, and sends their replies.
    pub async fn complete(mut self, member: Node, state: Arc<ServerState>) {
        let mut next = Some(self.first);
        while let Some(Addition { id, change, reply }) = next {
            // Skip a call whose client is gone: nobody would start the new voter, and the quorum would need it.
            if !reply.is_closed() {
                drop(reply.send(member.change(id, change, &state.errors).await));
            }
            next = self.later.recv().await;
        }
    }

    /// Tells the first caller why the node stays single. Later callers only learn that the server has stopped.
    pub fn fail(self, why: &str) {
        drop(self.first.reply.send(Err(status::not_grown(why))));
    }
}
