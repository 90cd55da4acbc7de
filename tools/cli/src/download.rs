//! Fetches a snapshot from a running server.

use std::io::{IsTerminal, stdout};
use std::path::PathBuf;

use clap::Args;
use futures_util::TryStreamExt;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::status;
use storage::SnapshotInfo;
use tonic::Status;

use crate::client::{self, Client, Connection};
use crate::error::CommandError;
use crate::{console, snapshot_file};

#[derive(Args)]
pub(super) struct SaveArgs {
    /// Snapshot to write; replaces a file of this name once it is complete; - is standard output
    file: PathBuf,
    /// Linearizable, or serializable without a quorum: the file may then lack the newest writes
    #[arg(long, value_name = "LEVEL", value_parser = ["l", "s"], default_value = "l")]
    consistency: String,
}

/// Saves the snapshot of the server that the flags name. `None` for standard output, which cannot be read back.
pub(super) fn snapshot(connection: &Connection, args: &SaveArgs) -> Result<Option<SnapshotInfo>, CommandError> {
    let is_piped = args.file.as_os_str() == "-";
    if is_piped && stdout().is_terminal() {
        return Err(CommandError::Usage("a snapshot is binary: redirect standard output, or name a file".into()));
    }
    let runtime = client::runtime()?;
    let client = runtime.block_on(Client::connect(connection))?;
    if args.consistency == "l" {
        runtime.block_on(await_newest_writes(&client))?;
    }

    let refused = |refusal: Status| client.explain(refusal);
    let fetch = |append: snapshot_file::AppendBytes<'_>| {
        runtime.block_on(async {
            let call = client.etcd_stream("/etcdserverpb.Maintenance/Snapshot", pb::SnapshotRequest {});
            let mut messages = call.await.map_err(refused)?;
            while let Some(chunk) = messages.try_next().await.map_err(refused)? {
                let pb::SnapshotResponse { blob, remaining_bytes, .. } = chunk;
                append(&blob, remaining_bytes)?;
            }
            Ok(())
        })
    };
    if is_piped {
        return fetch(&mut |bytes, _| console::write(bytes)).map(|()| None);
    }
    snapshot_file::write(&args.file, fetch).map(Some)
}

/// A member serves a snapshot of whatever it has, even if it lags or is cut off. After a linearizable call, it has
/// every acknowledged write.
async fn await_newest_writes(client: &Client) -> Result<(), CommandError> {
    match client.ask("/etcdserverpb.Cluster/MemberList", pb::MemberListRequest { linearizable: true }).await {
        Ok(pb::MemberListResponse { .. }) => Ok(()),
        Err(refusal) if status::denial_in(&refusal).is_some() => Err(client.explain(refusal)),
        Err(refusal) => Err(format!(
            "{}; --consistency=s saves this member's data as it is, which may lack the newest writes",
            client.explain(refusal)
        )
        .into()),
    }
}
