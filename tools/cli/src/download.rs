//! Fetches a snapshot from a running server.

use std::path::Path;

use rpc_wire::pb::etcdserverpb as pb;
use storage::SnapshotInfo;
use tonic::Status;

use crate::client::{self, Client, Connection};
use crate::error::CommandError;
use crate::snapshot_file;

/// Saves the snapshot of the server that the flags name as `file`.
pub(super) fn snapshot(connection: &Connection, file: &Path) -> Result<SnapshotInfo, CommandError> {
    let runtime = client::runtime()?;
    let client = runtime.block_on(Client::connect(connection))?;
    let refused = |refusal: Status| client.explain(refusal);
    let saved = snapshot_file::write(file, |append| {
        runtime.block_on(async {
            let mut messages =
                client.stream("/etcdserverpb.Maintenance/Snapshot", pb::SnapshotRequest {}).await.map_err(refused)?;
            while let Some(chunk) = messages.message().await.map_err(refused)? {
                let pb::SnapshotResponse { blob, remaining_bytes, .. } = chunk;
                append(&blob, remaining_bytes)?;
            }
            Ok(())
        })
    })?;
    if let Some(warning) = client.staleness() {
        eprintln!("sternpost: warning: {warning}");
    }
    Ok(saved)
}
