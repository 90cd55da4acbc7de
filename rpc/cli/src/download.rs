//! Fetches a snapshot from a running server.

use std::path::Path;

use clap::ArgMatches;
use rpc_wire::pb::etcdserverpb as pb;
use storage::SnapshotInfo;
use tonic::Status;

use crate::{connection, dial, snapshot_file};

/// Saves the snapshot of the server that the flags name as `file`.
pub(super) fn snapshot(matches: &ArgMatches, file: &Path) -> Result<SnapshotInfo, String> {
    let runtime = dial::runtime()?;
    let (client, endpoint) = runtime.block_on(connection::connect(matches))?;
    let refused = |refusal: Status| endpoint.explain(refusal);
    let saved = snapshot_file::write(file, |append| {
        runtime.block_on(async {
            let mut messages =
                client.stream("/etcdserverpb.Maintenance/Snapshot", pb::SnapshotRequest {}).await.map_err(refused)?;
            while let Some(pb::SnapshotResponse { blob, .. }) = messages.message().await.map_err(refused)? {
                append(&blob)?;
            }
            Ok(())
        })
    })?;
    if let Some(warning) = endpoint.staleness() {
        eprintln!("sternpost: warning: {warning}");
    }
    Ok(saved)
}
