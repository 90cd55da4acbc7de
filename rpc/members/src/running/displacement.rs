//! Decides whether a lone server *gives way* (stops serving) to a cluster that expects a member at its peer URLs.
//!
//! The first member of a cluster often keeps flags that list only itself. If it comes back with an empty volume, the
//! peer requests (*calls*) of the other members are the only sign that its empty keyspace must not be served.
//!
//! Once this server serves, another cluster's call stops it only if the call has this server's
//! `--initial-cluster-token` and `--name`. A call for a member that was added and never started has no name, so it only
//! causes a warning. An etcd sends neither token nor name. Its call stops this server only if it is addressed to the id
//! that the server would have as an initial member, which is derived from its token and peer URLs.
//!
//! A server with a new directory waits for such calls before it serves (`peer_port.rs`), for at most 10 s.
//!
//! | a cluster calls | the node |
//! |---|---|
//! | during the wait | refuses to start, unless both sides set a token or name, and these differ |
//! | later, with this node's token and name | exits and writes `never-vote`, if its store is new and was always alone |
//! | in any other case | warns and keeps serving |
//!
//! A store is *new* while it is empty. A store that was empty when this process started also counts as new for an hour.
//! The file `never-vote` forbids later starts. A single node also exits if it runs on an old copy of its directory, and
//! the cluster that has since grown from that directory calls.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use cluster::guards::identity::{Kinship, ServerIdentity};
use rpc_net::meters::RareLine;
use storage::dir::{Entry, StartBan};
use storage::fs::RealFs;
use storage::{Keyspace, MemberId, Revision};
use tracing::{error, warn};

use crate::protocol::PeerGreeting;

/// The revision of a keyspace to which no key was ever written.
const UNWRITTEN: Revision = Revision(1);
/// For this long after it was opened empty, a keyspace stops serving if a cluster expects a member at its peer URLs.
/// Later it stops only if it is still empty, so that a misdirected call cannot stop a store in use.
const NEW_FOR: Duration = Duration::from_secs(3600);

static STRAY_CALL: RareLine = RareLine::new();

/// The served keyspace, with the facts that decide whether it must stop serving because a cluster expects a member at
/// its peer URLs. Its methods may fsync.
#[derive(Debug)]
pub(crate) struct ServedKeyspace {
    keyspace: Keyspace,
    dir: PathBuf,
    identity: ServerIdentity,
    /// When the keyspace was opened empty; `None` if it had keys at the start.
    began_empty: Option<Instant>,
    /// The message that says why this keyspace must not be served. Set by `give_way`.
    displaced: OnceLock<String>,
}

impl ServedKeyspace {
    pub(crate) fn new(keyspace: &Keyspace, dir: &Path, identity: ServerIdentity) -> ServedKeyspace {
        ServedKeyspace {
            keyspace: keyspace.clone(),
            dir: dir.to_owned(),
            identity,
            began_empty: (keyspace.revision() <= UNWRITTEN).then(Instant::now),
            displaced: OnceLock::new(),
        }
    }

    /// True if the keyspace has never had a key, and has no authentication.
    pub(super) fn is_blank(&self) -> bool {
        self.keyspace.revision() <= UNWRITTEN && !self.keyspace.server().access().is_enabled()
    }

    /// Handles a request from another cluster. If `greeting` has this server's token and name, and the keyspace is
    /// empty or was opened empty within `NEW_FOR`, forbids later starts on this directory and returns the reason to
    /// stop serving. Otherwise only warns, and returns `None`.
    pub(super) fn hear_other_cluster(&self, greeting: &PeerGreeting) -> Option<String> {
        self.hear(greeting, self.identity.kinship(greeting))
    }

    /// Like `hear_other_cluster`, for a call from an etcd, which sends no token or name. The call counts as meant for
    /// this server only if it is addressed to the member id `initial_member`.
    pub(super) fn hear_etcd(&self, caller: &PeerGreeting, initial_member: MemberId) -> Option<String> {
        self.hear(caller, if caller.to == initial_member { Kinship::Own } else { Kinship::Unsure })
    }

    fn hear(&self, greeting: &PeerGreeting, kinship: Kinship) -> Option<String> {
        let is_new = self.began_empty.is_some_and(|began| began.elapsed() < NEW_FOR);
        if kinship == Kinship::Own && (is_new || self.keyspace.revision() <= UNWRITTEN) {
            return Some(self.give_way(greeting));
        }
        warn_of_stray_call(greeting);
        None
    }

    /// Writes the marker file that forbids later starts on this directory, and returns the reason to stop serving.
    pub(super) fn give_way(&self, greeting: &PeerGreeting) -> String {
        let write_marker = || {
            let path = Entry::LostLog.path(&self.dir);
            let advice = format!("to serve this directory anyway, delete {}", path.display());
            let why = format!("{}{}; {advice}", StartBan::DIVERGED, reason(greeting));
            if let Err(error) = StartBan::impose(&RealFs, &self.dir, &why) {
                error!(%error, "the next start may serve this directory again");
            }
            why
        };
        self.displaced.get_or_init(write_marker).clone()
    }
}

/// Builds the one-line error for a server at whose peer URLs the sender of `greeting` expects one of its members.
pub(crate) fn reason(greeting: &PeerGreeting) -> String {
    format!(
        "{}, and this directory lacks that member's data; mount its volume, or remove the member, add it again, and \
         start it with an empty directory and --initial-cluster-state=existing",
        call(greeting)
    )
}

pub(super) fn warn_of_stray_call(greeting: &PeerGreeting) {
    if STRAY_CALL.is_due().is_some() {
        warn!("{}; this node has a keyspace of its own and serves on", call(greeting));
    }
}

fn call(greeting: &PeerGreeting) -> String {
    let urls = greeting.peer_urls.join(",");
    let place = if urls.is_empty() { urls } else { format!(" at {}", urls.escape_debug()) };
    format!(
        "member {:x}{place} of cluster {:x} expects its member {:x} at this node's peer URLs",
        greeting.from.0, greeting.cluster, greeting.to.0
    )
}
