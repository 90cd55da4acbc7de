//! One node with many GB goes through fill, list, compaction, snapshot, defrag and a kill, while another client writes.

use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::interval;

use crate::bench::cell::{Cell, Size};
use crate::bench::figures::{Figures, set_figure};
use crate::bench::heap::with_heap_peak;
use crate::bench::rows::members::cpu_micros;
use crate::beside::compact_now;
use crate::connection::Connection;
use crate::drive::{connect, drive, workers};
use crate::keys::value;
use crate::pb::etcdserverpb as pb;
use crate::samples::POD_BYTES;
use crate::worker::{PUT, Work};
use crate::{Common, Failure};

/// Space for old versions, for the copy of a defrag, and for the free space that Sternpost insists on.
pub(super) const DISK_MIB_PER_GB: u64 = 3 * 1024;
pub(super) const TIME_PER_GB: Duration = Duration::from_secs(300);

const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";
/// The ends of the names of Sternpost's database file and value files, and of etcd's file.
const DATABASE_FILES: [&str; 3] = ["base.redb", ".val", "db"];
const KEYS_PER_GB: u64 = 1_000_000_000 / POD_BYTES as u64;
/// The versions that the compaction finds replaced. In its five minutes, 5,000 nodes replace 90,000 beside 150,000 pods.
const UPDATED_PERCENT: u64 = 60;
/// As an apiserver lists.
const PAGE: i64 = 10_000;
const OTHER_PUT_PERIOD: Duration = Duration::from_millis(20);

/// Puts one small key outside the keys of the row.
struct OtherClient {
    connection: Connection,
    puts: JoinSet<OtherPut>,
}

struct OtherPut {
    waited: Duration,
    has_failed: bool,
}

impl OtherClient {
    /// Sends each put on time until `work` ends. Puts that waited for each other would measure this client's backlog.
    async fn put_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        let mut periods = interval(OTHER_PUT_PERIOD);
        loop {
            tokio::select! {
                done = &mut work => return done,
                planned = periods.tick() => self.begin_put(planned.into_std()),
            }
        }
    }

    fn begin_put(&mut self, planned: Instant) {
        let turn = self.puts.len() as u64;
        let put = pb::PutRequest { key: b"/other".into(), value: value(turn, 256), ..Default::default() };
        let mut connection = self.connection.clone();
        self.puts.spawn(async move {
            let has_failed = connection.call::<()>(PUT, &put).await.is_err();
            OtherPut { waited: planned.elapsed(), has_failed }
        });
    }
}

/// The figures of the steps so far.
struct Steps {
    figures: Figures,
    gigabytes: f64,
}

/// Each step has its seconds and CPU seconds per GB, its heap and the other client's longest put. Errors: a list lacks keys.
pub(crate) async fn life(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    cell.pods = true;
    // Beyond the 32 GiB that etcd gets in other rows.
    cell.server.last_flags = vec![format!("--quota-backend-bytes={}", 1_u64 << 40)];
    cell.rest().await?;
    let keys = cell.scaled(u64::from(cell.gigabytes) * KEYS_PER_GB);
    let common = cell.common(Size { clients: 1, connections: 1, keys, value_bytes: POD_BYTES });
    let mut steps = Steps { figures: Figures::new(), gigabytes: keys as f64 / KEYS_PER_GB as f64 };
    set_figure(&mut steps.figures, "values_gb", steps.gigabytes);
    let updates = (keys * UPDATED_PERCENT).div_ceil(100);

    steps.take(cell, "fill", cell.put_all(0, keys, keys, POD_BYTES)).await?;
    steps.take(cell, "list", list(&common)).await?;
    steps.take(cell, "update", cell.put_all(keys, updates, keys, POD_BYTES)).await?;
    steps.take(cell, "compaction", compact_now(&common, true)).await?;
    let snapshot_bytes = steps.take(cell, "snapshot", read_snapshot(&common)).await?;
    set_figure(&mut steps.figures, "snapshot_gb", snapshot_bytes as f64 / 1e9);
    steps.take(cell, "defrag", defragment(&common)).await?;
    set_figure(&mut steps.figures, "file_bytes_per_pod", cell.volume.bytes_of(&DATABASE_FILES)? as f64 / keys as f64);

    // The kill follows writes, so that the start has a log to replay.
    cell.put_all(keys + updates, updates.min(10_000), keys, POD_BYTES).await?;
    cell.server.kill().await?;
    set_figure(&mut steps.figures, "ready_s", cell.server.run().await?.as_secs_f64());
    steps.take(cell, "second_list", list(&common)).await?;
    Ok(steps.figures)
}

impl Steps {
    /// Awaits one step beside the other client. Also adds the step to the figures of the whole row.
    async fn take<T>(
        &mut self,
        cell: &Cell<'_>,
        name: &str,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let connection = Connection::open(&cell.server.endpoint(), None).await?;
        let mut other = OtherClient { connection, puts: JoinSet::new() };
        let cpu_before = cpu_micros(&[&cell.server]);
        let began = Instant::now();
        let (done, heap_mib) = other.put_during(with_heap_peak(cell.server.pid(), work)).await;
        let seconds = began.elapsed().as_secs_f64();
        let cpu_s = cpu_micros(&[&cell.server]).saturating_sub(cpu_before) as f64 / 1e6;
        let puts = other.puts.join_all().await;
        let done = done.map_err(|failure| format!("{name}: {failure}"))?;
        let longest_put_ms = puts.iter().map(|put| put.waited).max().unwrap_or_default().as_secs_f64() * 1000.0;
        println!("  {name}: {seconds:.1} s");

        self.add(name, "s_per_gb", seconds / self.gigabytes, |all, own| all + own);
        self.add(name, "cpu_s_per_gb", cpu_s / self.gigabytes, |all, own| all + own);
        self.add(name, "heap_mib", heap_mib, f64::max);
        self.add(name, "longest_put_ms", longest_put_ms, f64::max);
        *self.figures.entry("failed_puts".to_owned()).or_default() +=
            puts.iter().filter(|put| put.has_failed).count() as f64;
        Ok(done)
    }

    fn add(&mut self, step: &str, figure: &str, own: f64, combine: impl Fn(f64, f64) -> f64) {
        set_figure(&mut self.figures, &format!("{step}_{figure}"), own);
        let all = self.figures.entry(figure.to_owned()).or_default();
        *all = combine(*all, own);
    }
}

/// Lists all keys once. Errors: some are missing.
async fn list(common: &Common) -> Result<(), Failure> {
    let common = Common { count: 1, ..common.clone() };
    let (_, found) = drive(workers(&common, Work::Pages { limit: PAGE }).await?, &common).await?;
    if found != common.keys {
        return Err(format!("{found} of {} keys were found", common.keys).into());
    }
    Ok(())
}

async fn defragment(common: &Common) -> Result<(), Failure> {
    let mut client = pb::maintenance_client::MaintenanceClient::new(connect(common).await?);
    client.defragment(pb::DefragmentRequest {}).await?;
    Ok(())
}

/// Reads a snapshot without storing it, and answers its length.
async fn read_snapshot(common: &Common) -> Result<u64, Failure> {
    let mut replies = Connection::of(common).await?.begin(SNAPSHOT, &pb::SnapshotRequest {}).await?;
    let mut bytes = 0;
    while let Some(chunk) = replies.next().await? {
        bytes += chunk.len() as u64;
    }
    Ok(bytes)
}
