//! Opens the data directory on a blocking thread, and keeps log and supervisor informed while a start takes long.

use std::convert::Infallible;
use std::sync::{Arc, Once};
use std::time::Duration;

use cluster::{MemberRow, Publication};
use rpc_members::{BackupSource, Inheritance, KeysHash, Node, Opening, Start, StartError, StartProgress, StartStage};
use rpc_services::hash_kv;
use rpc_state::state::ServerState;
use rpc_upkeep::backup::StartCheck;
use storage::{Environment, Keyspace, ToTheEnd};
use tracing::info;

use super::restoring::BucketBackup;
use super::{announce, ready};
use crate::flags::Settings;

/// How long a start may take before the log says that it is under way.
const QUIET_START: Duration = Duration::from_secs(1);
/// How often systemd is asked for more time, and for how much.
const EXTENSION_INTERVAL: Duration = Duration::from_secs(2);
const EXTENSION: Duration = Duration::from_secs(90);

/// The keyspace of a member may still be behind.
pub(crate) async fn open(
    settings: &Settings,
    environment: Environment,
    state: &Arc<ServerState>,
    progress: &StartProgress,
    inheritance: Option<Inheritance>,
) -> Result<Node, StartError> {
    match &settings.replica {
        Some(replica) => {
            progress.enter(StartStage::Importing);
            tools_replica::prepare_directory(replica, &settings.data_dir, &settings.storage).await
        }
        None => tools_replica::check_no_replica(&settings.store_dir()),
    }
    .map_err(StartError::Refused)?;

    let opening = Opening {
        dir: settings.data_dir.clone(),
        options: settings.storage.clone(),
        environment,
        tokens: settings.tokens.clone(),
        state: Arc::clone(state),
        progress: progress.clone(),
        hash,
        inheritance,
    };
    let settings = settings.clone();
    // Before a member answers the others, which compare their settings with its own.
    settings.backup.iter().for_each(|backup| state.backup.turn_on(backup));
    state.shared_flags.get_or_init(|| settings.shared_flags.clone());
    let opened = tokio::task::spawn_blocking(move || {
        let row = own_row(&settings);
        let backup = settings.backup.map(BucketBackup);
        let backup = backup.as_ref().map(|backup| backup as &dyn BackupSource);
        let node = Start::new(opening, settings.node, &settings.adoption, backup).run(row)?;
        node.keyspace().server().set_version_rule(Arc::new(settings.version_rule));
        if settings.memtable_follows_data {
            node.keyspace().maintenance().size_memtable_by_data();
        }
        let keyspace = node.keyspace();
        for stored in [keyspace.compress_values(settings.compresses_values), keyspace.keep_history(settings.history)] {
            match stored {
                // A full disk must not stop the start: the setting follows when there is space.
                Ok(()) | Err(storage::Error::NoSpace) => {}
                // A keyspace that is read-only serves with the stored setting.
                Err(storage::Error::CorruptAlarm) => {}
                Err(error) => return Err(StartError::from(error)),
            }
        }
        Ok(node)
    });
    opened.await.map_err(|panic| StartError::Refused(format!("a fault, or damage to the database file: {panic}")))?
}

/// Runs `arrival`, in which the node catches up and ends a recovery, between the two comparisons with its backup.
pub(crate) async fn check_backup_around(
    arrival: impl Future<Output = Result<(), StartError>>,
    node: &Node,
    settings: &Settings,
    state: &ServerState,
) -> Result<(), StartError> {
    let Some(backup) = &settings.backup else { return arrival.await };
    let check = StartCheck::of_owner(node, backup, &settings.store_dir(), &state.backup).await?;
    arrival.await?;
    check.of_revisions().await
}

fn own_row(settings: &Settings) -> MemberRow {
    let name = settings.name.clone();
    let own = Publication { name, client_urls: settings.advertise_client_urls.clone(), ..Publication::default() };
    MemberRow { peer_urls: settings.advertise_peer_urls.clone(), is_learner: false, published: Some(own) }
}

fn hash(keyspace: &Keyspace, revision: i64) -> Option<KeysHash> {
    let hashed = hash_kv::hash(keyspace, revision, &ToTheEnd).ok()??;
    Some(KeysHash { compacted: hashed.compacted.0, hash: hashed.hash })
}

/// Runs beside a start. A replay, a copy or the wait for a quorum may outlast any timeout of a unit.
pub(crate) async fn report_while_slow(settings: &Settings, progress: &StartProgress, announced: &Once) -> Infallible {
    tokio::time::sleep(QUIET_START).await;
    // The wait of a new directory for callers is short, and may end in a refusal, which is to be one line.
    progress.left(StartStage::AwaitingCallers).await;
    announced.call_once(|| announce::starting(settings));
    info!(path = %settings.data_dir.display(), "opening the data directory; clients wait");
    loop {
        // Without this message the supervisor keeps its own timeout.
        drop(ready::notify(&format!("EXTEND_TIMEOUT_USEC={}", EXTENSION.as_micros())));
        tokio::time::sleep(EXTENSION_INTERVAL).await;
    }
}
