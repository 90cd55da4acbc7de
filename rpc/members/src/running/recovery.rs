//! Raises the revision of a *recovered* store, one after a restore, a salvage or `--force-new-cluster`, before it
//! serves. So it reuses no revision that clients have seen.

use storage::{Error, Keyspace, RecoveredState, Revision};
use tracing::info;

use super::node::Node;
use super::single::SingleNode;
use crate::start::bootstrap::{begin_force, is_force_begun, spend_force};
use crate::start_error::StartError;

/// Raises the revision of a recovered store, unless another member has done so.
pub(super) async fn finish_recovery(keyspace: &Keyspace) -> Result<(), StartError> {
    while let Some(raise) = blocking(keyspace, |keyspace| keyspace.server().raise_revision()).await? {
        match raise.await {
            Ok(revision) => report(revision),
            // Catch up and retry. That is safe, because only the first raise takes effect.
            Err(Error::OutcomeUnknown) => keyspace.replica().caught_up().await?,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Like `finish_recovery`, for a single node. It also raises the revision for a pending `--force-new-cluster`. After a
/// crash, the next start may raise it a second time.
pub(super) async fn finish_single_recovery(node: &SingleNode) -> Result<(), StartError> {
    let keyspace = &node.keyspace;
    match &node.dir {
        // A read-only store, or a replica that follows an etcd, assigns no revisions. A raise would compact its data.
        _ if !assigns_revisions(keyspace) => Ok(()),
        Some(dir) if is_force_begun(dir)? => {
            report(blocking(keyspace, |keyspace| keyspace.server().force_raise()).await?.await?);
            // Flush the raise. If the disk is too full for that, start anyway.
            match blocking(keyspace, Keyspace::flush).await? {
                Ok(()) | Err(Error::NoSpace) => spend_force(dir),
                Err(error) => Err(error.into()),
            }
        }
        _ => finish_recovery(keyspace).await,
    }
}

impl Node {
    /// Raises the revision above `seen.revision`, which clients may have read although this store may lack its writes.
    pub async fn raise_above(&self, seen: RecoveredState) -> Result<(), StartError> {
        let keyspace = self.keyspace();
        while keyspace.revision() <= seen.revision && assigns_revisions(keyspace) {
            match blocking(keyspace, move |keyspace| keyspace.server().raise_above(seen)).await?.await {
                Ok(revision) => report(revision),
                Err(Error::OutcomeUnknown) => keyspace.replica().caught_up().await?,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Makes a single node raise its revision before it serves next, whatever its flags are then.
    pub fn raise_at_next_start(&self) -> Result<(), StartError> {
        let Node::Single(single) = self else { return Ok(()) };
        single.dir.as_deref().map_or(Ok(()), begin_force)
    }
}

fn assigns_revisions(keyspace: &Keyspace) -> bool {
    !keyspace.server().is_read_only() && !keyspace.server().is_replica()
}

async fn blocking<T: Send + 'static>(
    keyspace: &Keyspace,
    work: impl FnOnce(&Keyspace) -> T + Send + 'static,
) -> Result<T, StartError> {
    let keyspace = keyspace.clone();
    let done = tokio::task::spawn_blocking(move || work(&keyspace)).await;
    done.map_err(|panic| StartError::Refused(format!("a fault, or damage to the database file: {panic}")))
}

fn report(revision: Revision) {
    info!(%revision, "raised the revision after a recovery; all lower ones are compacted");
}
