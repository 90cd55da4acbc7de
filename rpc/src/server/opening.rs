//! Opens the data directory, as a single node or as a member of a cluster.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;

use cluster::Departure;
use storage::{Keyspace, MemberDirectory, ToTheEnd};

use crate::flags::Settings;
use crate::members::{self, FETCH_STATE, KeysHash, Membership};
use crate::metrics::Metrics;
use crate::services::hash_kv;

/// Why `--initial-cluster-state=existing` does not start.
const NOTHING_EXISTS: &str = "it holds no keyspace, and --initial-cluster-state=existing says that there is one; \
                              is its volume mounted? With --initial-cluster-state=new an empty one is created";

/// The keyspace, and the member if it is one.
pub(super) type OpenStore = (Keyspace, Option<Arc<Membership>>);

/// A member returns once it has caught up with a majority, so that no client sees it go back in time.
pub(super) async fn open(settings: &Settings, metrics: &Arc<Metrics>) -> Result<OpenStore, Departure> {
    let own = settings.clone();
    let metrics = Arc::clone(metrics);
    let opening = tokio::task::spawn_blocking(move || {
        let policy = own.history.clone();
        let store = open_directory(own, metrics)?;
        match store.0.keep_history(policy) {
            // A full disk must not stop the start: the policy follows when there is room.
            Ok(()) | Err(storage::Error::NoSpace) => Ok(store),
            Err(error) => Err(Departure::from(error)),
        }
    });
    let (keyspace, member) = opening.await.map_err(|panic| Departure::Failed(panic.to_string()))??;
    if let Some(member) = &member {
        tokio::select! {
            departure = member.handle.departed() => return Err(departure),
            arrived = member.arrive(settings.advertise_client_urls.clone()) => arrived.map_err(Departure::Failed)?,
        }
    }
    Ok((keyspace, member))
}

fn open_directory(settings: Settings, metrics: Arc<Metrics>) -> Result<OpenStore, Departure> {
    let environment = crate::commands::environment();
    let dir = settings.data_dir.as_path();
    let options = settings.storage;
    let is_member = MemberDirectory::exists(dir, &environment)?;
    if settings.replicated.unwrap_or(is_member) {
        metrics.peers.begin_as_member();
        let own = settings.member.map_err(Departure::Failed)?;
        let member = members::start((dir, options, &environment), own, settings.tokens, metrics, hash)?;
        return Ok((member.keyspace.clone(), Some(member)));
    }
    if is_member {
        members::leave_cluster(
            dir,
            options.clone(),
            &environment,
            settings.member.is_ok_and(|own| own.force_new_cluster),
        )?;
    } else if settings.must_exist && Keyspace::is_new(dir, &environment)? {
        return Err(Departure::Failed(NOTHING_EXISTS.to_owned()));
    }
    Ok((Keyspace::open(dir, options, environment)?, None))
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
