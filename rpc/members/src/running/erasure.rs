//! Erases the bytes of key versions that `forget` or a compaction has dropped, from the files of this server or of
//! every member.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use rpc_net::threads::on_own_thread;
use storage::{Keyspace, MemberId};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::{info, warn};

use super::membership::Membership;
use super::set_aside;
use crate::protocol::{PeerAnswer, PeerQuestion};
use rpc_state::state::ServerState;

static ERASING: Semaphore = Semaphore::const_new(1);
/// How long to wait for one member's erasure. Most of that time is the defragmentation of its database file.
const ERASURE_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Erases the key versions that `forget` or a compaction has dropped from this server's files. Returns the files that
/// may still have the bytes, each with the reason. Dropping the future does not cancel an erasure that has begun.
pub(crate) async fn erase_here(keyspace: &Keyspace, state: &Arc<ServerState>) -> Vec<String> {
    state.backup.release_below(keyspace.status().compacted).await;
    let keyspace = keyspace.clone();
    let state = Arc::clone(state);
    let erase = move || {
        let begun = Instant::now();
        state.metrics.maintenance.defrag_begins();
        let erasure = keyspace.erase_forgotten();
        state.metrics.maintenance.defrag_ended(&erasure.rewritten, begun.elapsed());
        let remains: Vec<_> = erasure.remains.iter().map(ToString::to_string).collect();
        if remains.is_empty() {
            info!(seconds = begun.elapsed().as_secs_f64(), "erased forgotten versions from the files");
        } else {
            warn!(files = remains.join(", "), "forgotten versions may still be in files");
        }
        remains
    };
    on_own_thread(&ERASING, erase).await.unwrap_or_else(|error| all_files(&error.to_string()))
}

/// Lists the folders in `dir` with the files of earlier stores, such as a migrated etcd's, as lines for the operator.
/// They are never erased, because they may have the only copy of some writes.
pub(super) fn kept_folders(dir: &Path) -> Vec<String> {
    match set_aside::list(dir) {
        Ok(folders) => folders.iter().map(|folder| format!("{} (delete it by hand)", folder.path.display())).collect(),
        Err(error) => vec![format!("the set-aside folders of {} ({error})", dir.display())],
    }
}

fn all_files(why: &str) -> Vec<String> {
    vec![format!("base.redb and the log ({why})")]
}

impl Membership {
    /// Runs the erasure on all members at once. Returns a text for each member that may still have the bytes.
    pub(crate) async fn erase_everywhere(&self) -> Vec<String> {
        let table = &self.handle.store().table();
        let erased = table.members.keys().map(|id| async move {
            let remains = timeout(ERASURE_TIMEOUT, self.erase_at(*id)).await;
            let remains = remains.unwrap_or_else(|_| all_files("it has not finished in time"));
            let name = table.published(*id).map(|own| format!(" ({})", own.name)).unwrap_or_default();
            (!remains.is_empty()).then(|| format!("member {:x}{name}: {}", id.0, remains.join(", ")))
        });
        join_all(erased).await.into_iter().flatten().collect()
    }

    async fn erase_at(&self, id: MemberId) -> Vec<String> {
        match self.ask(id, PeerQuestion::Erase).await {
            PeerAnswer::Erased(remains) => remains,
            _ => all_files("it does not answer"),
        }
    }

    /// Catches up with the leader, to learn which key versions were dropped, and erases them from this member's files.
    /// Returns the files and folders that may still have the bytes.
    pub(super) async fn erase(&self) -> Vec<String> {
        match self.in_time(self.keyspace.replica().caught_up()).await {
            Ok(Ok(())) => [erase_here(&self.keyspace, &self.server).await, kept_folders(&self.dir)].concat(),
            Ok(Err(error)) => all_files(&error.to_string()),
            Err(_) => all_files("it has not caught up with the leader"),
        }
    }
}
