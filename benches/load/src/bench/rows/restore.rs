//! From a snapshot to a data directory, with each server's own tool.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::bench::cell::{Cell, Size};
use crate::bench::data_volume::{output, text};
use crate::bench::figures::{Figures, set_figure};
use crate::bench::rows::read::read_all;
use crate::bench::server::Server;
use crate::drive::connect;
use crate::pb::etcdserverpb as pb;
use crate::samples::POD_BYTES;
use crate::worker::Work;
use crate::{Common, Failure};

/// 1 GB of values.
const KEYS: u64 = 100_000;

/// The seconds per GB of values until the tool has ended, and until a server answers on the new directory.
pub(crate) async fn pods(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    cell.pods = true;
    let kind = cell.server.kind;
    let size = Size { clients: 1, connections: 1, keys: cell.scaled(KEYS), value_bytes: POD_BYTES };
    let gigabytes = size.keys as f64 * POD_BYTES as f64 / 1e9;
    let snapshot = cell.volume.path().join("snapshot");
    cell.fill(size.keys, POD_BYTES).await?;
    save_snapshot(&cell.common(size), &snapshot).await?;

    let mut commands = vec![("restore", ["snapshot", "restore"])];
    if kind.is_sternpost() {
        commands.push(("import", ["import", "etcd"]));
    }
    let tool = tool(cell)?;
    let mut figures = Figures::new();
    for (name, [command, subcommand]) in commands {
        cell.server.stop().await?;
        let data = cell.volume.path().join(name);
        let began = Instant::now();
        output(text(&tool)?, &[command, subcommand, text(&snapshot)?, "--data-dir", text(&data)?])?;
        set_figure(&mut figures, &format!("{name}_s_per_gb"), began.elapsed().as_secs_f64() / gigabytes);
        cell.server = Server::new(kind, cell.binaries, &data, &[])?;
        cell.server.run().await?;
        set_figure(&mut figures, &format!("{name}_and_start_s_per_gb"), began.elapsed().as_secs_f64() / gigabytes);
        read_all(cell, size.keys, Work::Counts).await?;
    }
    Ok(figures)
}

async fn save_snapshot(common: &Common, path: &Path) -> Result<(), Failure> {
    let mut client = pb::maintenance_client::MaintenanceClient::new(connect(common).await?);
    let mut chunks = client.snapshot(pb::SnapshotRequest {}).await?.into_inner();
    let mut file = File::create(path)?;
    while let Some(chunk) = chunks.message().await? {
        file.write_all(&chunk.blob)?;
    }
    Ok(file.sync_all()?)
}

fn tool(cell: &Cell<'_>) -> Result<PathBuf, Failure> {
    match cell.server.kind {
        kind if kind.is_sternpost() => cell.binaries.of(kind),
        _ => Ok(std::env::var_os("ETCDUTL_BINARY").ok_or("ETCDUTL_BINARY names no program")?.into()),
    }
}
