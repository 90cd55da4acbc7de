//! Opens the data directory, as a single node or as a member of a cluster.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;

use cluster::{Departure, MemberRow, Publication};
use storage::{Keyspace, MemberDirectory, ToTheEnd};

use crate::flags::Settings;
use crate::members::{self, FETCH_STATE, KeysHash, Node, Opening, SingleNode, StartError};
use crate::metrics::Metrics;
use crate::services::hash_kv;

/// Why `--initial-cluster-state=existing` does not start.
const NOTHING_EXISTS: &str = "it holds no keyspace, and --initial-cluster-state=existing says that there is one; \
                              is its volume mounted? With --initial-cluster-state=new an empty one is created";

/// A member returns once it has caught up with a majority, so that no client sees it go back in time.
pub(super) async fn open(settings: &Settings, metrics: &Arc<Metrics>) -> Result<Node, StartError> {
    let own = settings.clone();
    let metrics = Arc::clone(metrics);
    let opening = tokio::task::spawn_blocking(move || {
        let policy = own.history.clone();
        let node = open_directory(own, metrics)?;
        match node.keyspace().keep_history(policy) {
            // A full disk must not stop the start: the policy follows when there is room.
            Ok(()) | Err(storage::Error::NoSpace) => Ok(node),
            Err(error) => Err(StartError::from(error)),
        }
    });
    let node = opening.await.map_err(|panic| StartError::Refused(panic.to_string()))??;
    if let Node::Member(member) = &node {
        tokio::select! {
            departure = member.handle.departed() => return Err(departure.into()),
            arrived = member.arrive(settings.advertise_client_urls.clone()) => arrived.map_err(StartError::Refused)?,
        }
    }
    Ok(node)
}

fn open_directory(settings: Settings, metrics: Arc<Metrics>) -> Result<Node, StartError> {
    let environment = &crate::commands::environment();
    let dir = settings.data_dir.as_path();
    let opening = Opening { dir, options: settings.storage, environment, tokens: settings.tokens, metrics, hash };
    let is_member = MemberDirectory::exists(dir, environment)?;
    if settings.replicated.unwrap_or(is_member) {
        opening.metrics.peers.begin_as_member();
        return members::start(opening, settings.member.map_err(StartError::Refused)?).map(Node::Member);
    }
    if is_member {
        members::leave_cluster(&opening, settings.member.is_ok_and(|own| own.force_new_cluster))?;
    } else if settings.must_exist && Keyspace::is_new(dir, environment)? {
        return Err(StartError::refused(NOTHING_EXISTS));
    }
    let keyspace = Keyspace::open(dir, opening.options, environment.clone())?;
    let own = Publication { name: settings.name, client_urls: settings.advertise_client_urls, ..Default::default() };
    let row = MemberRow { peer_urls: settings.advertise_peer_urls, is_learner: false, published: Some(own) };
    Ok(Node::Single(Arc::new(SingleNode::new(keyspace, opening.tokens, row))))
}

fn hash(keyspace: &Keyspace, revision: i64) -> Option<KeysHash> {
    let hashed = hash_kv::hash(keyspace, revision, &ToTheEnd).ok()??;
    Some(KeysHash { compacted: hashed.compacted.0, hash: hashed.hash })
}

/// Starts the program again in this process, to fetch the state. For the files that is a crash, which they survive.
/// Returns only with an error.
pub(super) fn start_again_behind() -> std::io::Error {
    tracing::warn!("{}", Departure::Behind);
    super::logging::finish();
    // The file may have been replaced by an upgrade.
    let program = std::env::current_exe().ok().filter(|path| path.exists()).unwrap_or_else(|| "/proc/self/exe".into());
    let mut arguments = std::env::args_os();
    Command::new(program).arg0(arguments.next().unwrap_or_default()).args(arguments).env(FETCH_STATE, "1").exec()
}
