//! Three members on a slow disk, with requests at random times.
//!
//! A longer delay than `USUAL_FSYNC` stretches the whole row: the gaps between requests, the measured time, and the servers'
//! timers. Latencies in fsyncs then stay comparable, and depend less on the machine's speed.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::sleep_until;

use crate::bench::cell::{Cell, Size};
use crate::bench::figures::{Figures, set_figure};
use crate::bench::late_syncs::with_late_syncs;
use crate::bench::rows::members::{bootstrap, cpu_micros, status, take_leader};
use crate::bench::server::Server;
use crate::connection::Connection;
use crate::gaps::random_gap;
use crate::report::{Latencies, latencies, quantile_ms, record};
use crate::worker::{Order, Work, Worker};
use crate::{Common, Failure};

/// The fsync of a slow cloud disk. Rates and times in this file are those at this delay.
const USUAL_FSYNC: Duration = Duration::from_millis(10);
/// For each member. An apiserver reads the revision so often.
const GETS_PER_SECOND: f64 = 50.0;
const SAMPLED_FSYNCS: usize = 9;

const PUT: Work = Work::Put { batch: 1, order: Order::Ascending };
const GET: Work = Work::Get { serializable: false };

/// The writes of a cluster.
#[derive(Clone, Copy)]
pub(crate) struct WriteLoad {
    /// For each member.
    puts_per_second: f64,
    keys: u64,
    value_bytes: usize,
}

pub(crate) const NODES_1000: WriteLoad = WriteLoad { puts_per_second: 73.0, keys: 50_000, value_bytes: 256 };
/// 7.8 MB of WAL a second.
pub(crate) const NODES_5000: WriteLoad = WriteLoad { puts_per_second: 372.0, keys: 2000, value_bytes: 7000 };

/// The requests of one kind to one member.
struct Arrivals {
    connection: Connection,
    common: Common,
    work: Work,
    mean_gap: Duration,
    warm_up: Duration,
    measured: Duration,
}

/// The latencies through the leader and through the followers, while all take puts and gets. Errors: there was an election.
pub(crate) async fn latency(cell: &mut Cell<'_>, load: WriteLoad) -> Result<Figures, Failure> {
    let delay = cell.fsync_delay;
    let stretch = delay.div_duration_f64(USUAL_FSYNC);
    let slow_down = |member: &mut Server| {
        member.sync_delay = Some(delay);
        member.last_flags = timer_flags(stretch);
    };
    let mut followers = bootstrap(cell, &cell.volume.path(), slow_down).await?;
    let size = Size { clients: 1, connections: 1, keys: cell.scaled(load.keys), value_bytes: load.value_bytes };
    take_leader(cell, &mut followers).await?;
    let term = status(cell, &cell.server).await?.raft_term;
    cell.fill(size.keys, size.value_bytes).await?;

    let cell = &*cell;
    let [second, third] = &followers;
    let members = [&cell.server, second, third];
    let send = async |member: &Server, work, per_second: f64, number: u64| {
        // Far apart, so that no two draw the same times or values.
        let first = cell.first_turn() + number * 1_000_000_007;
        let common = Common { endpoint: member.endpoint(), first, ..cell.common(size) };
        let arrivals = Arrivals {
            connection: Connection::of(&common).await?,
            common,
            work,
            mean_gap: Duration::from_secs_f64(stretch / per_second),
            warm_up: cell.warm_up().mul_f64(stretch),
            measured: cell.measured.mul_f64(stretch),
        };
        arrivals.send().await
    };

    let cpu_before = cpu_micros(&members);
    let (leader_puts, mut follower_puts, third_puts, leader_gets, mut follower_gets, third_gets) = tokio::try_join!(
        send(&cell.server, PUT, load.puts_per_second, 0),
        send(second, PUT, load.puts_per_second, 1),
        send(third, PUT, load.puts_per_second, 2),
        send(&cell.server, GET, GETS_PER_SECOND, 3),
        send(second, GET, GETS_PER_SECOND, 4),
        send(third, GET, GETS_PER_SECOND, 5),
    )?;
    let cpu_used = cpu_micros(&members).saturating_sub(cpu_before);
    follower_puts.add(third_puts)?;
    follower_gets.add(third_gets)?;
    if status(cell, &cell.server).await?.raft_term != term {
        return Err("the members held an election; a slow machine needs a larger --fsync-ms".into());
    }

    let mut figures = Figures::new();
    record_role(&mut figures, "leader", &leader_puts, &leader_gets, delay);
    record_role(&mut figures, "follower", &follower_puts, &follower_gets, delay);
    let puts = (leader_puts.len() + follower_puts.len()) as f64;
    let measured_share = cell.measured.div_duration_f64(cell.warm_up() + cell.measured);
    set_figure(&mut figures, "puts", puts);
    set_figure(&mut figures, "cpu_us", cpu_used as f64 * measured_share / puts);
    set_figure(&mut figures, "delay_ms", delay.as_secs_f64() * 1000.0);
    set_figure(&mut figures, "fsync_ms", median_fsync(cell)?.as_secs_f64() * 1000.0);
    Ok(figures)
}

/// The defaults of etcd's timers, stretched. Sternpost ignores the last.
fn timer_flags(stretch: f64) -> Vec<String> {
    vec![
        format!("--heartbeat-interval={:.0}", 100.0 * stretch),
        format!("--election-timeout={:.0}", 1000.0 * stretch),
        format!("--backend-batch-interval={:.0}ms", 100.0 * stretch),
    ]
}

fn record_role(figures: &mut Figures, role: &str, puts: &Latencies, gets: &Latencies, delay: Duration) {
    for (name, quantile) in [("put", 0.5), ("put_p90", 0.9), ("put_p99", 0.99)] {
        let millis = quantile_ms(puts, quantile);
        set_figure(figures, &format!("{role}_{name}_ms"), millis);
        set_figure(figures, &format!("{role}_{name}_fsyncs"), millis / 1000.0 / delay.as_secs_f64());
    }
    set_figure(figures, &format!("{role}_get_ms"), quantile_ms(gets, 0.5));
}

/// The real time of a delayed fsync, after one block was overwritten.
fn median_fsync(cell: &Cell<'_>) -> Result<Duration, Failure> {
    let file = File::create(cell.volume.path().join("sample"))?;
    let sample = |_| {
        file.write_all_at(&[1; 4096], 0)?;
        let began = Instant::now();
        file.sync_data().map(|()| began.elapsed())
    };
    let mut times =
        with_late_syncs(cell.fsync_delay, || (0..SAMPLED_FSYNCS).map(sample).collect::<Result<Vec<_>, _>>())??;
    Ok(*times.select_nth_unstable(SAMPLED_FSYNCS / 2).1)
}

impl Arrivals {
    /// Begins each request at its planned time, whatever the others take. Answers the latencies after the warm-up, one at least.
    async fn send(self) -> Result<Latencies, Failure> {
        let epoch = Instant::now();
        let mut planned = Duration::ZERO;
        let mut requests = JoinSet::new();
        for turn in self.common.first.. {
            planned += random_gap(turn, self.mean_gap);
            let due = epoch + planned;
            sleep_until(due.into()).await;

            let is_measured = planned >= self.warm_up;
            let mut client = Worker::new(self.connection.clone(), self.work, &self.common, 0);
            requests.spawn(async move { client.once(turn).await.map(|_| is_measured.then(|| due.elapsed())) });
            if planned >= self.warm_up + self.measured {
                break;
            }
        }

        let mut all = latencies()?;
        while let Some(answered) = requests.join_next().await {
            if let Some(latency) = answered?? {
                record(&mut all, latency);
            }
        }
        Ok(all)
    }
}
