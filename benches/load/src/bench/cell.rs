//! One server in one round: what the work of a row has at hand.

use std::time::{Duration, Instant};

use crate::bench::certificates::Certificates;
use crate::bench::data_volume::DataVolume;
use crate::bench::figures::{Figures, Meter, record_latencies, set_figure};
use crate::bench::phases::{Client, Drive, Phase};
use crate::bench::server::{Binaries, Kind, Server};
use crate::beside::Beside;
use crate::drive::{self, workers};
use crate::worker::{Order, Work};
use crate::{Common, Failure};

/// A fill puts values of this size one by one. etcd trims its WAL only every 10,000 entries, however large they are.
const FILL_ALONE_BYTES: usize = 4096;
/// The puts of smaller values in one transaction: etcd takes 128.
const FILL_PUTS: u64 = 100;
/// The request numbers (turns) that each seed gets: runs with different seeds ask for different keys.
const TURNS_OF_SEED: u64 = 1_000_000_007;

/// How long the first answer may take.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A running server over data of its own.
pub(crate) struct Cell<'a> {
    pub(crate) server: Server,
    pub(crate) volume: &'a DataVolume,
    pub(crate) binaries: &'a Binaries,
    /// 1 is the documented size.
    pub(crate) scale: f64,
    pub(crate) seed: u64,
    /// How long is measured.
    pub(crate) measured: Duration,
    /// Keys there are.
    pub(crate) filled: u64,
    /// Values are real pods instead of random bytes.
    pub(crate) pods: bool,
    /// The size of the row `large` at scale 1.
    pub(crate) gigabytes: u32,
    /// The delay of each fsync in the rows `slow-fsync*`.
    pub(crate) fsync_delay: Duration,
}

/// How many there are of each.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    pub(crate) clients: usize,
    pub(crate) connections: usize,
    pub(crate) keys: u64,
    pub(crate) value_bytes: usize,
}

impl Cell<'_> {
    /// `number` times the scale.
    pub(crate) fn scaled(&self, number: u64) -> u64 {
        let scaled = (number as f64 * self.scale).round().clamp(1.0, 1e12);
        // A float of this size is an exact integer.
        format!("{scaled:.0}").parse().unwrap_or(1)
    }

    /// How long is left for warming up.
    pub(crate) fn warm_up(&self) -> Duration {
        self.measured / 5
    }

    /// The first turn of this seed.
    pub(crate) fn first_turn(&self) -> u64 {
        self.seed.wrapping_mul(TURNS_OF_SEED) % (u64::MAX / 4)
    }

    /// What clients need to know.
    pub(crate) fn common(&self, size: Size) -> Common {
        Common {
            endpoint: self.server.endpoint(),
            clients: size.clients,
            connections: size.connections,
            keys: size.keys,
            value_bytes: size.value_bytes,
            pods: self.pods,
            count: 0,
            first: 0,
            rate: 0,
            compact_every: 0,
            tls: self.server.tls.as_ref().map(|tls| tls.client.clone()),
        }
    }

    /// Puts each of the keys once, in an order without neighbours, unless they are there.
    pub(crate) async fn fill(&mut self, keys: u64, value_bytes: usize) -> Result<(), Failure> {
        if self.filled >= keys {
            return Ok(());
        }
        if self.server.kind == Kind::Floor {
            // The server `floor` answers with the last value, and forgets it at a restart.
            return self.put_all(0, 1, 1, value_bytes).await;
        }
        self.put_all(0, keys, keys, value_bytes).await?;
        self.filled = keys;
        Ok(())
    }

    /// Makes about `puts` puts of the first `keys` keys: in an order without neighbours, from the `first`th on.
    pub(crate) async fn put_all(&self, first: u64, puts: u64, keys: u64, value_bytes: usize) -> Result<(), Failure> {
        // kine has no transactions of several puts.
        let (batch, clients) = match self.server.kind {
            Kind::Kine => (1, 16),
            _ if value_bytes >= FILL_ALONE_BYTES => (1, 128),
            _ => (keys.clamp(1, FILL_PUTS), 16),
        };
        let size = Size { clients, connections: 4, keys, value_bytes };
        let common = Common { first: first / batch, count: puts.div_ceil(batch), ..self.common(size) };
        let work = Work::Put { batch, order: Order::Scattered };
        drive::drive(workers(&common, work).await?, &common).await?;
        Ok(())
    }

    /// Stops the server in order and starts it again, so that nothing from before is still on its way to the disk.
    pub(crate) async fn rest(&mut self) -> Result<(), Failure> {
        self.server.stop().await?;
        self.server.run().await?;
        Ok(())
    }

    /// Restarts the server with mutual TLS, unless it has that.
    pub(crate) async fn demand_tls(&mut self) -> Result<(), Failure> {
        if self.server.tls.is_some() {
            return Ok(());
        }
        self.server.tls = Some(Certificates::make(&self.volume.path())?);
        self.rest().await
    }

    /// Has clients make `common.count` requests, beside the compactions and readers that `common` asks for.
    pub(crate) async fn counted(&self, common: &Common, work: Work) -> Result<Figures, Failure> {
        let workers = workers(common, work).await?;
        let beside = Beside::begin(common).await?;
        let meter = Meter::begin(self.server.pid());
        drive::drive(workers, common).await?;
        let figures = meter.end().figures(common.count);
        beside.end()?;
        Ok(figures)
    }

    /// Has clients work for the warm-up and the measured time, at `rate` a second or without limit. Answers the figures and the requests
    /// made in all.
    pub(crate) async fn steady(&self, size: Size, work: Work, rate: u64) -> Result<(Figures, u64), Failure> {
        self.steady_with(workers(&self.common(size), work).await?, rate).await
    }

    /// The same with any clients.
    pub(crate) async fn steady_with<C: Client>(&self, clients: Vec<C>, rate: u64) -> Result<(Figures, u64), Failure> {
        self.steady_after(self.warm_up(), clients, rate).await
    }

    /// The same after any warm-up.
    pub(crate) async fn steady_after<C: Client>(
        &self,
        warm_up: Duration,
        clients: Vec<C>,
        rate: u64,
    ) -> Result<(Figures, u64), Failure> {
        let drive = Drive::begin(clients, rate, self.first_turn(), 3)?;
        tokio::time::sleep(warm_up).await;
        let meter = Meter::begin(self.server.pid());
        drive.enter(1);
        let (answered, began) = (drive.answered(), Instant::now());
        // A slow machine may need longer for one answer.
        while began.elapsed() < self.measured || (drive.answered() == answered && began.elapsed() < TIMEOUT) {
            tokio::time::sleep(self.measured.saturating_sub(began.elapsed()).max(POLL_INTERVAL)).await;
        }
        let used = meter.end();
        drive.enter(2);
        let (phases, error) = drive.end().await?;
        if let Some(error) = error {
            return Err(error.into());
        }
        let all = phases.iter().map(Phase::requests).sum();
        let phase = phases.get(1).ok_or("no phase was measured")?;
        if phase.requests() == 0 {
            return Err(format!("no request was answered within {TIMEOUT:?}").into());
        }
        let mut figures = used.figures(phase.requests());
        if phase.items != phase.requests() {
            set_figure(&mut figures, "items_rate", phase.items as f64 / used.seconds());
        }
        record_latencies(&mut figures, "", &phase.latencies);
        Ok((figures, all))
    }

    /// The same for requests that change something, with the bytes from rest to rest: what a stop in order writes is
    /// part of what they cost.
    pub(crate) async fn steady_writes(&mut self, size: Size, work: Work, rate: u64) -> Result<Figures, Failure> {
        self.rest().await?;
        let before = self.volume.written(self.server.pid())?;
        let (mut figures, requests) = self.steady(size, work, rate).await?;
        let after = self.written_at_rest().await?;
        set_figure(&mut figures, "written_bytes", (after - before) as f64 / requests as f64);
        Ok(figures)
    }

    /// Bytes written so far, with what a stop in order writes; the server runs again afterwards.
    pub(crate) async fn written_at_rest(&mut self) -> Result<u64, Failure> {
        // Of a process that has ended, /proc says nothing.
        let running = self.volume.written(self.server.pid())?;
        self.server.stop().await?;
        let stopped = self.volume.written(None)?;
        self.server.run().await?;
        Ok(stopped.max(running))
    }
}
