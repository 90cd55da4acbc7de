//! `Opening`, the inputs that all steps of a start share, and the last step of a single node, which opens its keyspace.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster::MemberRow;
use storage::dir::{Contents, Entry, Layout};
use storage::fs::RealFs;
use storage::{Environment, Keyspace, Options};
use tracing::warn;

use super::bootstrap::{force_once, rearm_force};
use super::progress::{StartProgress, StartStage};
use super::remains::report_diverged;
use crate::protocol::KeysHash;
use crate::running::growth::Inheritance;
use crate::running::node::Node;
use crate::running::peer_port::PeerPort;
use crate::running::single::SingleNode;
use crate::settings::{MemberSettings, NodeFlags};
use crate::start_error::StartError;
use crate::stored_row::StoredRow;
use rpc_auth::TokenSettings;
use rpc_state::metrics::Role;
use rpc_state::state::ServerState;

/// The inputs of a start other than the membership flags, which are in `NodeFlags`.
pub struct Opening {
    pub dir: PathBuf,
    pub options: Options,
    pub environment: Environment,
    pub tokens: TokenSettings,
    pub state: Arc<ServerState>,
    pub progress: StartProgress,
    /// Computes the `HashKV` hash of a keyspace at a revision, when another member asks for it. Blocks the thread.
    pub hash: fn(&Keyspace, i64) -> Option<KeysHash>,
    /// The peer URLs and auth tokens that the new member takes over when a running single node becomes a member within
    /// this process. `None` for any other start.
    pub inheritance: Option<Inheritance>,
}

impl Opening {
    /// Opens the keyspace of a single node, and its peer port if the flags ask for one. `found` is what the directory
    /// contained before this start. `new` is the directory layout if this start creates the store, else `None`.
    pub(super) fn open_single(
        self,
        flags: &NodeFlags,
        row: MemberRow,
        found: &Contents,
        new: Option<Layout>,
    ) -> Result<Node, StartError> {
        self.progress.set_has_peers(false);
        let certificates = Arc::clone(&self.state.metrics.certificates);
        let open_port = || PeerPort::open(flags.member.as_ref().map_err(String::clone)?, &certificates);
        // Opening the peer port may write a certificate into the directory, which is not locked yet. So only a new
        // store opens the port here. Any other opens it below, once the keyspace holds the lock.
        let early_port = (flags.listens_alone() && new.is_some()).then(open_port);
        if let (Some(Ok(port)), Ok(settings)) = (&early_port, &flags.member) {
            self.await_calls(port, settings)?;
        }
        let stored = StoredRow::read(&self.dir)?;
        let builder = Keyspace::builder(&self.dir).deletion_bytes(rpc_net::memory::deletion_bytes(&self.options));
        let builder = builder.options(self.options).environment(self.environment).defer_raise();
        let keyspace = builder.open().map_err(storage::Error::from)?;
        report_upgrades(&keyspace.status().opened.upgrades);
        keyspace.server().time_out_as_server();
        if flags.forces {
            force_once(&self.dir, found)?;
        } else {
            rearm_force(&self.dir)?;
        }
        if new == Some(Layout::Nested) {
            // The nested layout (files in `member/`) means that this server stands in for an etcd. Some installers of
            // etcd pass the `--initial-` flags only while the directory is empty, so store the name and peer URLs.
            StoredRow::of(&row).write_if_chosen(&self.dir)?;
        }
        let row = match stored {
            Some(stored) => with_stored_urls(row, &stored, &self.dir),
            None => row,
        };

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

/// Logs the upgrades that opening the directory has applied to the files of an earlier release.
pub(super) fn report_upgrades(lines: &[String]) {
    for line in lines {
        warn!("{line}");
    }
}

/// Returns `row`, which comes from the flags, with its peer URLs replaced by the `stored` ones. If the name has
/// changed, writes the new name to `dir`, which must be locked.
fn with_stored_urls(row: MemberRow, stored: &StoredRow, dir: &Path) -> MemberRow {
    let given = StoredRow::of(&row);
    if given.is_chosen() && given.peer_urls.iter().any(|url| !stored.peer_urls.contains(url)) {
        warn!(
            stored = stored.peer_urls.join(","),
            "--initial-advertise-peer-urls differs from the stored peer URLs, which stay; `sternpost member update` changes them"
        );
    }

    let row = MemberRow { peer_urls: stored.peer_urls.clone(), ..row };
    if given.name != stored.name
        && let Err(error) = StoredRow::of(&row).write(dir)
    {
        warn!(%error, "the name of this node is not stored, so `hand-back` needs --name");
    }
    row
}
