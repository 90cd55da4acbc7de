//! Opens a data directory as a single node or as a member, as the flags and the directory say.

use std::path::PathBuf;
use std::sync::Arc;

use cluster::MemberRow;
use storage::{Environment, Keyspace, MemberDirectory, Options};
use tokio::runtime::Handle;
use tracing::warn;

use super::displacement::check_not_displaced;
use super::growth::Inheritance;
use super::node::Node;
use super::peer_port::PeerPort;
use super::protocol::KeysHash;
use super::rejoin::find_seat;
use super::settings::{MemberSettings, NodeFlags};
use super::single::SingleNode;
use super::start_error::StartError;
use super::start_progress::{StartProgress, StartStage};
use super::startup;
use crate::auth::TokenSettings;
use crate::metrics::Metrics;

/// Why `--initial-cluster-state=existing` does not start.
const NOTHING_EXISTS: &str = "it holds no keyspace, and --initial-cluster-state=existing says that there is one; \
                              is its volume mounted? With --initial-cluster-state=new an empty one is created";

/// What a start needs beside the flags about members.
pub struct Opening {
    pub dir: PathBuf,
    pub options: Options,
    pub environment: Environment,
    pub tokens: TokenSettings,
    pub metrics: Arc<Metrics>,
    pub progress: StartProgress,
    /// Hashes the keys at a revision. Blocks.
    pub hash: fn(&Keyspace, i64) -> Option<KeysHash>,
    /// Set if a single node becomes a member within this process.
    pub inheritance: Option<Inheritance>,
}

impl Opening {
    /// `row` is what `MemberList` shows of a single node. Blocks; needs a runtime.
    pub fn open(self, mut flags: NodeFlags, row: MemberRow) -> Result<Node, StartError> {
        if let Some(settings) = flags.member.as_mut().ok().filter(|settings| settings.rejoins) {
            settings.seat = find_seat(&self, settings)?;
        }
        let is_member = MemberDirectory::exists(&self.dir, &self.environment)?;
        let is_new = Keyspace::is_new(&self.dir, &self.environment)?;
        check_not_displaced(&self.dir)?;
        if self.inheritance.is_some() || flags.replicated.unwrap_or(is_member) {
            return self.open_member(flags.member.map_err(StartError::Refused)?, is_new);
        }
        if is_member {
            startup::leave_cluster(&self, flags.member.as_ref().ok())?;
        } else if is_new && flags.must_exist {
            return Err(StartError::refused(NOTHING_EXISTS));
        } else if is_new && let Some(why) = &flags.unlisted {
            return Err(StartError::refused(why));
        }
        self.open_single(&flags, row, is_new)
    }

    fn open_member(self, mut settings: MemberSettings, is_new: bool) -> Result<Node, StartError> {
        if let Some(inheritance) = &self.inheritance {
            settings.peer_urls.clone_from(&inheritance.peer_urls);
        }
        // A founder with others asks them instead. The start reports a port that cannot be opened.
        let founds_alone = is_new && !settings.joins && !settings.rejoins && settings.initial_cluster.len() == 1;
        if founds_alone && let Ok(port) = PeerPort::open(&settings) {
            self.await_calls(&port, &settings)?;
            Handle::current().block_on(port.close());
        }
        startup::start(self, settings).map(Node::Member)
    }

    fn open_single(self, flags: &NodeFlags, row: MemberRow, is_new: bool) -> Result<Node, StartError> {
        let open_port = || flags.member.as_ref().map_err(String::clone).and_then(PeerPort::open);
        // The port may create a certificate in the directory, so one with data is locked first.
        let early_port = (flags.listens_alone() && is_new).then(open_port);
        if let (Some(Ok(port)), Ok(settings)) = (&early_port, &flags.member) {
            self.await_calls(port, settings)?;
        }
        let keyspace = Keyspace::open(&self.dir, self.options, self.environment)?;
        let mut node = SingleNode::new(keyspace, self.tokens, row);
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

    fn await_calls(&self, port: &PeerPort, settings: &MemberSettings) -> Result<(), StartError> {
        self.progress.enter(StartStage::AwaitingCallers);
        self.metrics.peers.stand(false, false, false, false);
        port.await_calls(settings)?;
        self.metrics.peers.stand(true, true, false, false);
        self.progress.enter(StartStage::Replaying);
        Ok(())
    }
}
