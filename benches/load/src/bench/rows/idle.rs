//! The cost of idling: watch streams without events, an apiserver without users, and members without clients.

use std::time::{Duration, Instant};

use tokio::time::{interval, sleep, timeout};

use crate::Failure;
use crate::bench::apiserver::Apiserver;
use crate::bench::cell::{Cell, Size};
use crate::bench::certificates::Certificates;
use crate::bench::figures::{Figures, set_figure};
use crate::bench::rows::members::{bootstrap, cpu_micros};
use crate::bench::server::Server;
use crate::connection::{Connection, Replies, Requests};
use crate::drive::workers;
use crate::keys::key;
use crate::pb::etcdserverpb as pb;
use crate::process::{Usage, WakeUps};
use crate::watch::create;
use crate::worker::{Order, WATCH, Work, Worker};

const PUT: Work = Work::Put { batch: 1, order: Order::Ascending };

const STREAMS: u64 = 10_000;
const STREAMS_PER_CONNECTION: usize = 100;
/// The streams watch the keys behind these.
const WRITER: Size = Size { clients: 1, connections: 1, keys: 1000, value_bytes: 256 };
/// So few that each put arrives alone.
const PUTS_PER_SECOND: u64 = 200;
const EVENT_TIMEOUT: Duration = Duration::from_secs(60);

/// The leases of the scheduler and the controller manager, which each renews every 2 s.
const LEASES: Size = Size { clients: 1, connections: 1, keys: 2, value_bytes: 500 };
const RENEWAL_PERIOD: Duration = Duration::from_secs(1);
const SETTLING: Duration = Duration::from_secs(30);
const OBSERVED: Duration = Duration::from_secs(180);
const HOUR: Duration = Duration::from_secs(3600);
/// Between two readings of the threads of idle members.
const SAMPLE_PERIOD: Duration = Duration::from_millis(250);

/// Two servers take lone puts at the same time, so that noise hits both: one beside many idle streams, the other beside one.
/// The usual figures are those of the first. Errors: a stream was not open to the end.
pub(crate) async fn streams(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let server = Server::start(cell.server.kind, cell.binaries, &cell.volume.path().join("control"), &[]).await?;
    let control = Cell { server, ..*cell };
    let count = cell.scaled(STREAMS);
    let many = open_streams(cell, count).await?;
    let one = open_streams(&control, 1).await?;

    let ((mut figures, _), (alone, _)) =
        tokio::try_join!(cell.steady(WRITER, PUT, PUTS_PER_SECOND), control.steady(WRITER, PUT, PUTS_PER_SECOND))?;
    let (with_many, with_one) = figures.get("cpu_us").copied().zip(alone.get("cpu_us")).ok_or("no CPU time")?;
    set_figure(&mut figures, "one_stream_cpu_us", *with_one);
    // A very short run may stay below one tick of the CPU clock.
    if *with_one > 0.0 {
        set_figure(&mut figures, "cpu_ratio", with_many / with_one);
    }
    let [heap, control_heap] = [&*cell, &control].map(|side| usage(side).heap_kib as f64);
    set_figure(&mut figures, "stream_kib", (heap - control_heap) / count as f64);

    check_streams(cell, many).await?;
    check_streams(&control, one).await?;
    Ok(figures)
}

/// Each stream has one watch, of a key of its own.
async fn open_streams(cell: &Cell<'_>, count: u64) -> Result<Vec<(Requests, Replies)>, Failure> {
    let numbers = Vec::from_iter(WRITER.keys..WRITER.keys + count);
    let mut streams = Vec::new();
    for numbers in numbers.chunks(STREAMS_PER_CONNECTION) {
        let mut connection = Connection::of(&cell.common(WRITER)).await?;
        for &number in numbers {
            let (requests, mut replies) = connection.converse(WATCH, &create(key(number), Vec::new())).await?;
            let (reply, _) = replies.message::<pb::WatchResponse>().await?;
            if !reply.created || reply.canceled {
                return Err(format!("a watch was refused: {}", reply.cancel_reason).into());
            }
            streams.push((requests, replies));
        }
    }
    Ok(streams)
}

/// Writes every watched key, and awaits its event.
async fn check_streams(cell: &Cell<'_>, streams: Vec<(Requests, Replies)>) -> Result<(), Failure> {
    let keys = WRITER.keys + u64::try_from(streams.len())?;
    cell.put_all(0, keys, keys, 1).await?;

    for (_requests, mut replies) in streams {
        let reply = timeout(EVENT_TIMEOUT, replies.message::<pb::WatchResponse>()).await;
        let (reply, _) = reply.map_err(|_| format!("an idle stream has no event after {EVENT_TIMEOUT:?}"))??;
        if reply.events.is_empty() {
            return Err(format!("an idle stream got no event, but {reply:?}").into());
        }
    }
    Ok(())
}

/// The server's use in an hour, extrapolated from `observed_s`. Errors: the apiserver is not ready at the end.
pub(crate) async fn hour_under_apiserver(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    // The first start creates the cluster's objects. A restart keeps their flush out of the observed time.
    let directory = cell.volume.make_elsewhere()?;
    drop(Apiserver::start(&cell.server.endpoint(), &directory).await?);
    cell.rest().await?;
    let apiserver = Apiserver::start(&cell.server.endpoint(), &directory).await?;

    let pid = cell.server.pid().ok_or("the server does not run")?;
    let mut client = workers(&cell.common(LEASES), PUT).await?.pop().ok_or("no client")?;
    renew_leases(&mut client, SETTLING.mul_f64(cell.scale), || {}).await?;

    let written_before = cell.volume.written(Some(pid))?;
    let before = usage(cell);
    let mut wake_ups = WakeUps::from_now(pid);
    let began = Instant::now();
    renew_leases(&mut client, OBSERVED.mul_f64(cell.scale), || wake_ups.sample()).await?;
    let observed = began.elapsed();
    let after = usage(cell);
    let written = cell.volume.written(Some(pid))? - written_before;
    apiserver.check_ready().await?;

    let per_hour = HOUR.div_duration_f64(observed);
    let mut figures = Figures::new();
    set_figure(&mut figures, "observed_s", observed.as_secs_f64());
    set_figure(&mut figures, "cpu_s_per_hour", (after.cpu_micros - before.cpu_micros) as f64 / 1e6 * per_hour);
    set_figure(&mut figures, "wake_ups_per_s", wake_ups.count() as f64 / observed.as_secs_f64());
    set_figure(&mut figures, "written_mb_per_hour", written as f64 / 1e6 * per_hour);
    set_figure(&mut figures, "resident_mib", after.resident_kib as f64 / 1024.0);
    set_figure(&mut figures, "heap_mib", after.heap_kib as f64 / 1024.0);
    Ok(figures)
}

/// The use of three members together, with mutual TLS and without a client.
pub(crate) async fn members(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let tls = Certificates::make(&cell.volume.path())?;
    let prepare = |member: &mut Server| {
        member.tls = Some(tls.clone());
        member.disable_scrub();
    };
    let [second, third] = bootstrap(cell, &cell.volume.path(), prepare).await?;
    let members = [&cell.server, &second, &third];
    sleep(cell.warm_up()).await;

    let mut wake_ups = Vec::from_iter(members.iter().filter_map(|member| member.pid()).map(WakeUps::from_now));
    let cpu_before = cpu_micros(&members);
    let began = Instant::now();
    while began.elapsed() < cell.measured {
        sleep(SAMPLE_PERIOD).await;
        wake_ups.iter_mut().for_each(WakeUps::sample);
    }
    let observed = began.elapsed();
    let cpu_s = cpu_micros(&members).saturating_sub(cpu_before) as f64 / 1e6;
    let count: u64 = wake_ups.iter().map(WakeUps::count).sum();

    let mut figures = Figures::new();
    set_figure(&mut figures, "observed_s", observed.as_secs_f64());
    set_figure(&mut figures, "cpu_s_per_hour", cpu_s * HOUR.div_duration_f64(observed));
    set_figure(&mut figures, "wake_ups_per_s", count as f64 / observed.as_secs_f64());
    Ok(figures)
}

/// Puts one lease in each period, for at least `time`, and calls `after_period` at the end of each.
async fn renew_leases(client: &mut Worker, time: Duration, mut after_period: impl FnMut()) -> Result<(), Failure> {
    let mut periods = interval(RENEWAL_PERIOD);
    let began = periods.tick().await;
    for turn in 0.. {
        client.once(turn).await?;
        let now = periods.tick().await;
        after_period();
        if now - began >= time {
            break;
        }
    }
    Ok(())
}

fn usage(cell: &Cell<'_>) -> Usage {
    cell.server.pid().map(Usage::of).unwrap_or_default()
}
