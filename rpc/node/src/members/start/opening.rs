//! What each step of a start works with, and the last step of a single node.

use std::path::PathBuf;
use std::sync::Arc;

use cluster::MemberRow;
use storage::data_dir::Entry;
use storage::fs::RealFs;
use storage::{Environment, Keyspace, Options};
use tracing::warn;

use super::progress::{StartProgress, StartStage};
use super::remains::report_diverged;
use crate::auth::TokenSettings;
use crate::members::protocol::KeysHash;
use crate::members::running::growth::Inheritance;
use crate::members::running::node::Node;
use crate::members::running::peer_port::PeerPort;
use crate::members::running::single::SingleNode;
use crate::members::settings::{MemberSettings, NodeFlags};
use crate::members::start_error::StartError;
use crate::metrics::Role;
use crate::state::ServerState;

/// What a start needs beside the flags about members.
pub struct Opening {
    pub dir: PathBuf,
    pub options: Options,
    pub environment: Environment,
    pub tokens: TokenSettings,
    pub state: Arc<ServerState>,
    pub progress: StartProgress,
    /// Hashes the keys at a revision. Blocks.
    pub hash: fn(&Keyspace, i64) -> Option<KeysHash>,
    /// Set if a single node becomes a member within this process.
    pub inheritance: Option<Inheritance>,
}

impl Opening {
    pub(super) fn open_single(self, flags: &NodeFlags, row: MemberRow, is_new: bool) -> Result<Node, StartError> {
        let open_port = || flags.member.as_ref().map_err(String::clone).and_then(PeerPort::open);
        // The port may create a certificate in the directory, so one with data is locked first.
        let early_port = (flags.listens_alone() && is_new).then(open_port);
        if let (Some(Ok(port)), Ok(settings)) = (&early_port, &flags.member) {
            self.await_calls(port, settings)?;
        }
        let keyspace = Keyspace::open(&self.dir, self.options, self.environment)?;
        let mut node = SingleNode::new(keyspace, self.tokens, row);
        node.dir = Some(self.dir.clone());
        if Entry::Diverged.path(&self.dir).exists() {
            tokio::spawn(report_diverged(Arc::new(RealFs), self.dir.clone(), Arc::clone(&self.state.metrics)));
        }

        match early_port.or_else(|| flags.listens_alone().then(open_port)) {
            Some(Ok(port)) => {
                port.answer_for(&node.keyspace, &self.dir, node.table())?;
                node.port = Ok(port);
            }
            Some(Err(why)) => {
                warn!("the peer URLs are not served, so no member can be added and no cluster is heard: {why}");
                node.port = Err(why);
            }
            None if flags.replicated == Some(false) => node.port = Err("restart it without --replicated=false".into()),
            None => {}
        }
        Ok(Node::Single(Arc::new(node)))
    }

    pub(super) fn await_calls(&self, port: &PeerPort, settings: &MemberSettings) -> Result<(), StartError> {
        self.progress.enter(StartStage::AwaitingCallers);
        self.state.metrics.peers.set_role(Role::Starting);
        port.await_calls(settings)?;
        self.state.metrics.peers.set_role(Role::Leader);
        self.progress.enter(StartStage::Replaying);
        Ok(())
    }
}
