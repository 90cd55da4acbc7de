//! Keeps a server running whose data directory is gone, because its open files may be the last copy of the data.

use std::future::pending;

use rpc_members::Node;
use storage::Error;
use tracing::error;

/// Resolves as `reason_to_end` does, or never if the directory is gone by then.
pub(super) async fn unless_directory_is_lost<T>(node: &Node, reason_to_end: impl Future<Output = T>) -> T {
    let reason = reason_to_end.await;
    if !node.keyspace().server().has_lost_directory() {
        return reason;
    }

    drop(reason);
    pending().await
}

/// Resolves with the error that has ended the keyspace. If that is the loss of the directory, it names the rescue
/// instead, and never resolves.
pub(super) async fn failure(node: &Node) -> Error {
    let error = node.keyspace().server().failed_to_serve().await;
    if node.keyspace().server().directory_loss().is_none() {
        return error;
    }

    rpc_wire::notice::note_lost_directory();
    node.withdraw(&error);
    let cluster = match node {
        Node::Single(_) => "",
        Node::Member(_) => ". If a quorum of the other members is healthy, replace this member instead",
    };
    error!(
        %error,
        "the data directory is gone; this server refuses writes and stays readable. Do not stop it before \
         `sternpost snapshot save FILE --endpoints URL` has saved its data; then restore that snapshot{cluster}"
    );
    pending().await
}
