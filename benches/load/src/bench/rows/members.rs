//! Three members: writes and reads, the loss of the leader, and the disk's work for a lone put.

use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio::time::{sleep, timeout};

use crate::bench::cell::{Cell, Size};
use crate::bench::figures::{Figures, set_figure};
use crate::bench::server::Server;
use crate::drive::{connect, workers};
use crate::pb::etcdserverpb as pb;
use crate::process::{self, Usage};
use crate::samples::POD_BYTES;
use crate::worker::{Order, Work, Worker};
use crate::{Common, Failure};

const PUT: Work = Work::Put { batch: 1, order: Order::Ascending };
const GET: Work = Work::Get { serializable: false };
const SIZE: Size = Size { clients: 1, connections: 1, keys: 50_000, value_bytes: 256 };
/// How long a put may take while the leader is lost, before the next one is tried.
const TRY: Duration = Duration::from_millis(100);
/// How long a cluster may stay unavailable.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// After so many puts of pods a member reuses its WAL files: its log has outgrown the tail that it keeps.
const WARM_UP_PODS: u64 = 80_000;
const LONE_PODS: u64 = 4000;

/// Three light loads, 1000 clients, and three ways to lose the leader. The usual figures are the leader's under the 1000 clients.
pub(crate) async fn speed(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let mut followers = bootstrap(cell, &cell.volume.path(), |_| {}).await?;
    take_leader(cell, &mut followers).await?;
    cell.fill(cell.scaled(SIZE.keys), SIZE.value_bytes).await?;
    let [second, third] = &followers;
    let all = [&cell.server, second, third];
    let put_rate = rate(cell, &[&cell.server], PUT).await?;
    let get_rate = rate(cell, &[second], GET).await?;
    let three_rate = rate(cell, &all, PUT).await?;
    let cpu_before = cpu_micros(&all);
    let (mut figures, puts) = cell.steady_with(spread(cell, &all, 1000, PUT).await?, 0).await?;
    set_figure(&mut figures, "members_cpu_us", cpu_micros(&all).saturating_sub(cpu_before) as f64 / puts as f64);
    set_figure(&mut figures, "leader_put_us", 1e6 / put_rate);
    set_figure(&mut figures, "follower_get_us", 1e6 / get_rate);
    set_figure(&mut figures, "three_clients_rate", three_rate);
    set_figure(
        &mut figures,
        "after_mib",
        cell.server.pid().map(Usage::of).unwrap_or_default().resident_kib as f64 / 1024.0,
    );
    for (name, signal) in [("killed_ms", Signal::KILL), ("frozen_ms", Signal::STOP), ("stopped_ms", Signal::TERM)] {
        set_figure(&mut figures, name, silence(cell, &mut followers, signal).await?.as_secs_f64() * 1000.0);
    }
    Ok(figures)
}

/// The flushes and bytes of one member's disk for each put of a lone client. Errors: it has no disk of its own.
pub(crate) async fn lone_puts(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let disk = cell.volume.own_disk()?;
    let _others = bootstrap(cell, &cell.volume.make_elsewhere()?, |_| {}).await?;
    cell.pods = true;
    let size = Size { keys: cell.scaled(LONE_PODS), value_bytes: POD_BYTES, ..SIZE };
    cell.put_all(0, cell.scaled(WARM_UP_PODS), size.keys, POD_BYTES).await?;

    // Lone puts first, so that the flush of the warm-up is over.
    let common = Common { count: size.keys, ..cell.common(size) };
    cell.counted(&common, PUT).await?;

    let (written, flushes) = (cell.volume.written(None)?, process::flushes(disk)?);
    let mut figures = cell.counted(&common, PUT).await?;
    set_figure(&mut figures, "flushes", (process::flushes(disk)? - flushes) as f64 / size.keys as f64);
    set_figure(&mut figures, "written_bytes", (cell.volume.written(None)? - written) as f64 / size.keys as f64);
    Ok(figures)
}

/// Replaces the cell's server by one of three new members, and answers the others, whose data lies below `elsewhere`.
/// `prepare` gets each member before its start.
pub(super) async fn bootstrap(
    cell: &mut Cell<'_>,
    elsewhere: &Path,
    prepare: impl Fn(&mut Server),
) -> Result<[Server; 2], Failure> {
    let new = |data: &Path| {
        let mut member = Server::new(cell.server.kind, cell.binaries, data, &[])?;
        prepare(&mut member);
        Ok::<Server, Failure>(member)
    };
    let members = [new(&cell.volume.path().join("a"))?, new(&elsewhere.join("b"))?, new(&elsewhere.join("c"))?];

    let [first, others @ ..] = Server::bootstrap(members).await?;
    cell.server = first;
    Ok(others)
}

/// Rotates the members until the cell's server is the leader.
pub(super) async fn take_leader(cell: &mut Cell<'_>, [second, third]: &mut [Server; 2]) -> Result<(), Failure> {
    let began = Instant::now();
    while began.elapsed() < TIMEOUT {
        let status = status(cell, &cell.server).await?;
        if status.header.is_some_and(|header| header.member_id == status.leader) {
            return Ok(());
        }
        std::mem::swap(&mut cell.server, second);
        std::mem::swap(second, third);
        sleep(POLL_INTERVAL).await;
    }
    Err(format!("no leader after {TIMEOUT:?}").into())
}

/// Signals the leader, and answers the longest time between two puts through a follower. The leader is restarted afterwards.
async fn silence(cell: &mut Cell<'_>, followers: &mut [Server; 2], signal: Signal) -> Result<Duration, Failure> {
    take_leader(cell, followers).await?;
    let mut client = client(cell, &followers[0], PUT).await?;
    cell.server.signal(signal)?;
    let mut longest = Duration::ZERO;
    for turn in 0..cell.scaled(500) {
        let began = Instant::now();
        while !matches!(timeout(TRY, client.once(turn)).await, Ok(Ok(_))) {
            if began.elapsed() > TIMEOUT {
                return Err(format!("no put was answered within {TIMEOUT:?}").into());
            }
        }
        longest = longest.max(began.elapsed());
    }
    cell.server.kill().await?;
    cell.server.run().await?;
    Ok(longest)
}

/// The CPU time of all `members` so far.
pub(super) fn cpu_micros(members: &[&Server]) -> u64 {
    members.iter().filter_map(|member| member.pid()).map(|pid| Usage::of(pid).cpu_micros).sum()
}

/// Requests a second of one client at each of `members`.
async fn rate(cell: &Cell<'_>, members: &[&Server], work: Work) -> Result<f64, Failure> {
    let (figures, _) = cell.steady_with(spread(cell, members, members.len(), work).await?, 0).await?;
    Ok(*figures.get("rate").ok_or("no rate was measured")?)
}

/// `clients` spread over `members`, with one connection to each.
async fn spread(cell: &Cell<'_>, members: &[&Server], clients: usize, work: Work) -> Result<Vec<Worker>, Failure> {
    let mut all = Vec::new();
    for (number, member) in members.iter().enumerate() {
        let common = Common { clients: (clients + number) / members.len(), ..common(cell, member) };
        all.extend(workers(&common, work).await?);
    }
    Ok(all)
}

async fn client(cell: &Cell<'_>, member: &Server, work: Work) -> Result<Worker, Failure> {
    Ok(spread(cell, &[member], 1, work).await?.pop().ok_or("no client")?)
}

pub(super) async fn status(cell: &Cell<'_>, member: &Server) -> Result<pb::StatusResponse, Failure> {
    let mut client = pb::maintenance_client::MaintenanceClient::new(connect(&common(cell, member)).await?);
    Ok(client.status(pb::StatusRequest {}).await?.into_inner())
}

fn common(cell: &Cell<'_>, member: &Server) -> Common {
    Common { endpoint: member.endpoint(), keys: cell.scaled(SIZE.keys), ..cell.common(SIZE) }
}
