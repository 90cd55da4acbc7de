//! Keeps a server running whose data directory is gone, because its open files may be the last copy of the data.

use std::future::pending;
use std::time::Duration;

use rpc_members::Node;
use rpc_state::errors::RequestErrors;
use storage::Error;
use storage::wal::DirectoryLoss;
use tracing::{error, warn};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Why a keyspace serves no longer.
pub(crate) enum KeyspaceEnd {
    Failed(Error),
    /// Its directory was gone, and is back.
    DirectoryBack(Error),
}

/// Resolves as `reason_to_end` does, or never if the directory is gone by then.
pub(crate) async fn unless_directory_is_lost<T>(node: &Node, reason_to_end: impl Future<Output = T>) -> T {
    let reason = reason_to_end.await;
    if !node.keyspace().server().has_lost_directory() {
        return reason;
    }

    drop(reason);
    pending().await
}

/// Resolves when the keyspace has ended. After the loss of the directory, it names the rescue, and waits for its return.
pub(crate) async fn end_of_keyspace(node: &Node, errors: &RequestErrors) -> KeyspaceEnd {
    let store = node.keyspace().server();
    let error = store.failed_to_serve().await;
    if store.directory_loss().is_none() {
        return KeyspaceEnd::Failed(error);
    }

    errors.record_lost_directory();
    node.withdraw(&error);
    let mut logged = None;
    loop {
        let loss = store.kind_of_directory_loss();
        if loss == Some(DirectoryLoss::Back) {
            warn!("the data directory is back with all its files; the server ends, so that it can be opened again");
            return KeyspaceEnd::DirectoryBack(store.directory_loss().unwrap_or(error));
        }
        if std::mem::replace(&mut logged, loss) != loss {
            log_loss(node, loss, store.directory_loss().as_ref().unwrap_or(&error));
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn log_loss(node: &Node, loss: Option<DirectoryLoss>, error: &Error) {
    if loss == Some(DirectoryLoss::Moved) {
        error!(%error, "the data directory is gone from its path; this server refuses writes until it is back");
        return;
    }

    let cluster = match node {
        Node::Single(_) => "",
        Node::Member(_) => ". If a quorum of the other members is healthy, replace this member instead",
    };
    error!(
        %error,
        "the data directory is gone; this server refuses writes and stays readable. Do not stop it before \
         `sternpost snapshot save FILE --consistency=s --endpoints URL` has saved its data; then restore that snapshot{cluster}"
    );
}
