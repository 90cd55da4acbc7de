//! Serves the peer URLs of a single node, to detect a cluster that expects one of its members there.
//!
//! A server with a new directory waits for a request from such a cluster for 1.5 election timeouts and two heartbeats.
//! During that wait, a default `--initial-cluster-token` or `--name` matches any value that the cluster expects,
//! because a member may be restarted without its original flags.

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Body;
use cluster::guards::identity::{Kinship, ServerIdentity};
use cluster::{MemberTable, packet};
use rpc_net::edge;
use storage::dir::{Entry, directory_id};
use storage::fs::RealFs;
use storage::{Keyspace, MemberId};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use super::displacement::{self, ServedKeyspace};
use crate::marker_file::MarkerFile;
use crate::protocol::{ClusterReport, PeerAnswer, PeerGreeting, PeerQuestion, PeerRefusal, PeerRequest};
use crate::settings::MemberSettings;
use crate::start_error::StartError;
use crate::transport::listener::{PeerHandler, PeerListener};

/// The longest time that a server with a new directory listens for a call from an existing cluster before it serves.
const CALL_WAIT_MAX: Duration = Duration::from_secs(10);

/// A single node's listener at its peer URLs. Dropping it closes the ports.
#[derive(Debug)]
pub(crate) struct PeerPort {
    state: Arc<PortState>,
    listener: PeerListener,
}

#[derive(Debug)]
struct PortState {
    identity: ServerIdentity,
    /// The member id that this server's peer URLs and token would give it as an initial member, as etcd computes it.
    initial_member: MemberId,
    is_forced: bool,
    /// The open store and its identity, from which peers are answered. Unset while a new directory waits for calls.
    node: OnceLock<ListeningNode>,
    /// The reason to stop serving. Set once a cluster turns out to expect one of its members at these peer URLs.
    displaced: watch::Sender<Option<String>>,
}

#[derive(Debug)]
struct ListeningNode {
    served: ServedKeyspace,
    own: PeerGreeting,
    /// A table with this node as its only member, and with the ids of the removed members.
    table: MemberTable,
    /// True if an older release has converted this directory from a member to a single node without recording the
    /// removed members. A caller from the same cluster may then be one of them.
    has_unknown_past: bool,
}

impl PeerPort {
    /// Binds the peer URLs, and serves them in a background task. Blocks the thread while it binds and loads the TLS
    /// files. The thread must have entered a Tokio runtime. The error is a one-line message.
    pub(crate) fn open(settings: &MemberSettings, certificates: &edge::LoadedCertificates) -> Result<PeerPort, String> {
        if settings.listen.is_empty() {
            return Err("--listen-peer-urls is empty".to_owned());
        }
        let listeners = Handle::current().block_on(edge::bind(&settings.listen))?;
        let state = Arc::new(PortState {
            identity: settings.identity(),
            initial_member: settings.initial_member_id(&settings.peer_urls),
            is_forced: settings.force_new_cluster,
            node: OnceLock::new(),
            displaced: watch::Sender::default(),
        });
        let listener = PeerListener::serve(listeners, &settings.with_followed_tls(certificates)?, Arc::clone(&state));
        Ok(PeerPort { state, listener })
    }

    /// Blocks long enough for a running cluster with a member at these peer URLs to send a request. Errors: `Refused`
    /// if such a cluster has sent one.
    pub(crate) fn await_calls(&self, settings: &MemberSettings) -> Result<(), StartError> {
        let silence = settings.call_wait().min(CALL_WAIT_MAX);
        let called = Handle::current().block_on(timeout(silence, self.displaced()));
        called.map_or(Ok(()), |why| Err(StartError::Refused(why)))
    }

    /// From now on, answers peers as the single node that owns `keyspace`. `table` lists this node as its only member.
    /// Fails if it cannot read the directory's id, or the file with the ids of removed members.
    pub(crate) fn answer_for(&self, keyspace: &Keyspace, dir: &Path, table: MemberTable) -> Result<(), StartError> {
        let removed = MarkerFile(Entry::RemovedMembers).read_ids(dir)?;
        let status = keyspace.status();
        let directory = directory_id(&RealFs, dir)?.unwrap_or_default();
        let node = ListeningNode {
            served: ServedKeyspace::new(keyspace, dir, self.state.identity.clone()),
            own: PeerGreeting { cluster: status.cluster, from: status.member, directory, ..PeerGreeting::default() },
            table: MemberTable { removed, ..table },
            // Converting a member to a single node leaves an empty Raft folder, so that folder shows a former member.
            has_unknown_past: Entry::Raft.path(dir).exists() && MarkerFile(Entry::RemovedMembers).read(dir)?.is_none(),
        };
        self.state.node.get_or_init(|| node);
        Ok(())
    }

    /// Resolves with a one-line reason when this node must stop serving.
    pub(super) async fn displaced(&self) -> String {
        let mut displaced = self.state.displaced.subscribe();
        let why = displaced.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
        why.expect("`self` has the sender")
    }

    /// Frees the ports.
    pub(crate) async fn close(&self) {
        self.listener.close().await;
    }
}

impl PeerHandler for PortState {
    async fn handle(self: Arc<Self>, PeerRequest { greeting, question, .. }: PeerRequest) -> Body {
        // Use a blocking thread, because `answer` may fsync a marker file.
        let answer = tokio::task::spawn_blocking(move || self.answer(&greeting, &question)).await;
        packet(&answer.unwrap_or(PeerAnswer::NotNow)).into()
    }

    fn hear_etcd(&self, caller: &PeerGreeting) {
        let why = match self.node.get() {
            None => Some(displacement::reason(caller)),
            Some(node) => node.served.hear_etcd(caller, self.initial_member),
        };
        if why.is_some() {
            self.displaced.send_replace(why);
        }
    }
}

impl PortState {
    fn answer(&self, greeting: &PeerGreeting, question: &PeerQuestion) -> PeerAnswer {
        let node = self.node.get();
        if matches!(question, PeerQuestion::IsFounding) {
            // A node without any key so far, and without authentication, answers that it is still bootstrapping,
            // because it may be an initial member of the asker's cluster whose `--initial-cluster` lists only itself.
            return PeerAnswer::IsFounding(node.is_some_and(|node| node.served.is_blank()));
        }
        if greeting.cluster == 0 {
            // The caller has no cluster yet. If it was started before its `MemberAdd`, this table tells it so.
            let Some(ListeningNode { own, table, .. }) = node else { return PeerAnswer::NotNow };
            let leader = table.voters().next();
            return PeerAnswer::Members(ClusterReport { id: own.cluster, leader, table: table.clone() });
        }
        let of_own_cluster = node.filter(|node| node.own.cluster == greeting.cluster);
        if let Some(node) = of_own_cluster.filter(|node| node.table.removed.contains(&greeting.from)) {
            let refusal = node.own.refusal_of(greeting, &node.table, None);
            return PeerAnswer::Refused(refusal.unwrap_or(PeerRefusal::Stranger));
        }
        // Initial members ask for `Members` before their cluster exists, so that request never stops this node.
        if !matches!(question, PeerQuestion::Members) {
            self.hear(greeting);
        }
        PeerAnswer::Refused(if of_own_cluster.is_some() { PeerRefusal::Stranger } else { PeerRefusal::OtherCluster })
    }

    /// Handles a call from a running cluster: either logs a warning, or sets `displaced`, which stops this node.
    fn hear(&self, greeting: &PeerGreeting) {
        let why = match self.node.get() {
            None if self.identity.kinship(greeting) == Kinship::Foreign => {
                displacement::warn_of_stray_call(greeting);
                None
            }
            None => Some(displacement::reason(greeting)),
            Some(node) if greeting.cluster == node.own.cluster => {
                // The caller has this node's cluster id and is not recorded as removed, so this directory is an old
                // copy from before the cluster grew. Only warn if the caller may be a removed member after all, if this
                // node has `--force-new-cluster`, or if the caller is a test cluster on a copy of the data.
                if node.has_unknown_past || self.is_forced || self.identity.is_drill(greeting) {
                    return displacement::warn_of_stray_call(greeting);
                }
                Some(node.served.give_way(greeting))
            }
            Some(node) => node.served.hear_other_cluster(greeting),
        };
        if why.is_some() {
            self.displaced.send_replace(why);
        }
    }
}
