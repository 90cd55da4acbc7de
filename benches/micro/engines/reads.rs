//! Times the reads of one engine, in nanoseconds for each key.

use std::hint::black_box;
use std::thread;
use std::time::{Duration, Instant};

use crate::data::{DataSet, KeyShape, Values};
use crate::{Engine, Failure};

/// The least time for which a read is repeated.
const MEASURED: Duration = Duration::from_millis(200);
/// The keys that are drawn for random gets, and how many are read between two looks at the clock.
const RANDOM_KEYS: u64 = 200_000;
const BATCH_KEYS: usize = 1000;

/// A row's heading, and its figure.
pub(crate) type Timing = (&'static str, f64);

/// A stored data set.
pub(crate) struct Stored<'a> {
    pub(crate) data: DataSet,
    /// The bytes of all keys and values.
    pub(crate) bytes: usize,
    pub(crate) cache_bytes: usize,
    /// Opens the engine with an empty cache of the given size.
    pub(crate) open: &'a (dyn Fn(usize) -> Result<Box<dyn Engine>, Failure> + Sync),
}

impl Stored<'_> {
    pub(crate) fn time_reads(&self) -> Result<Vec<Timing>, Failure> {
        let keys = self.data.random_keys(RANDOM_KEYS);
        let each_key = self.data.shuffled_keys();
        let first_get = self.first(|engine| gets(engine, &each_key))?;
        let first_scan = self.first(|engine| self.scan(engine))?;

        let engine = (self.open)(self.cache_bytes)?;
        let engine = &*engine;
        for _ in 0..2 {
            self.scan(engine)?;
        }
        let get = || cpu_time_of(|| repeat_gets(&keys, |batch| gets(engine, batch)));
        get()?;
        let mut timings = vec![("get", get()?), ("scan", cpu_time_of(|| repeat(|| self.scan(engine)))?)];

        let (first, second) = keys.split_at(keys.len() / 2);
        let gets_of = |keys| move || repeat_gets(keys, |batch| gets(engine, batch));
        timings.push(("get, two threads", side_by_side(gets_of(first), gets_of(second))?));
        let scans = || repeat(|| self.scan(engine));
        timings.push(("scan, two threads", side_by_side(scans, scans)?));

        if self.data.values == Values::Pods && matches!(self.data.shape, KeyShape::Paths) {
            let pods = |batch: &[Vec<u8>]| batch.iter().try_for_each(|key| engine.get_pod(key)).map(|()| batch.len());
            timings.push(("typed get", cpu_time_of(|| repeat_gets(&keys, pods))?));
            timings.push(("typed list", cpu_time_of(|| repeat(|| engine.list_pods()))?));
        }
        timings.extend([("first get", first_get), ("first scan", first_scan)]);
        Ok(timings)
    }

    /// The same data are ten times as large as a smaller cache.
    pub(crate) fn time_reads_beyond_the_cache(&self) -> Result<Vec<Timing>, Failure> {
        let keys = self.data.random_keys(RANDOM_KEYS);
        let engine = (self.open)(self.bytes / 10)?;
        let random_gets = || repeat_gets(&keys, |batch| gets(&*engine, batch));
        random_gets()?;

        let get = cpu_time_of(random_gets)?;
        let scan = cpu_time_of(|| repeat(|| self.scan(&*engine)))?;
        Ok(vec![("get, 10 times the cache", get), ("scan, 10 times the cache", scan)])
    }

    fn first(&self, read: impl Fn(&dyn Engine) -> Result<usize, Failure>) -> Result<f64, Failure> {
        let engine = (self.open)(self.cache_bytes)?;
        cpu_time_of(|| read(&*engine))
    }

    fn scan(&self, engine: &dyn Engine) -> Result<usize, Failure> {
        let mut keys = 0;
        let mut bytes = 0;
        engine.scan(&mut |key, value| {
            keys += 1;
            bytes += key.len() + value.len();
            Ok(())
        })?;
        if bytes != self.bytes {
            return Err(format!("a scan found {bytes} of {} bytes", self.bytes).into());
        }
        Ok(keys)
    }
}

fn gets(engine: &dyn Engine, keys: &[Vec<u8>]) -> Result<usize, Failure> {
    for key in keys {
        engine.get(key, &mut |_, value| {
            black_box(value.len());
            Ok(())
        })?;
    }
    Ok(keys.len())
}

fn repeat_gets(keys: &[Vec<u8>], get: impl Fn(&[Vec<u8>]) -> Result<usize, Failure>) -> Result<usize, Failure> {
    let mut batches = keys.chunks(BATCH_KEYS).cycle();
    repeat(|| get(batches.next().ok_or("there are no keys")?))
}

/// Repeats `read` for a while. Both return the number of keys that were read.
fn repeat(mut read: impl FnMut() -> Result<usize, Failure>) -> Result<usize, Failure> {
    let began = Instant::now();
    let mut keys = 0;
    while began.elapsed() < MEASURED {
        keys += read()?;
    }
    Ok(keys)
}

/// The CPU time for each key. Where the system does not tell it, the elapsed time.
fn cpu_time_of(read: impl FnOnce() -> Result<usize, Failure>) -> Result<f64, Failure> {
    let (began, before) = (Instant::now(), thread_time());
    let keys = read()?;
    let time = thread_time().zip(before).map_or(began.elapsed(), |(after, before)| after - before);
    Ok(time.as_secs_f64() * 1e9 / keys as f64)
}

fn thread_time() -> Option<Duration> {
    // Linux brings the figure up to date only when the scheduler runs.
    thread::yield_now();
    let statistics = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    statistics.split(' ').next()?.parse().ok().map(Duration::from_nanos)
}

/// The elapsed time for each key of two threads together, which includes their waits for each other.
fn side_by_side<F>(first: F, second: F) -> Result<f64, Failure>
where
    F: FnOnce() -> Result<usize, Failure> + Send,
{
    let began = Instant::now();
    let keys = thread::scope(|scope| {
        let other = scope.spawn(second);
        Ok::<_, Failure>(first()? + other.join().map_err(|_| "a thread panicked")??)
    })?;
    Ok(began.elapsed().as_secs_f64() * 1e9 / keys as f64)
}
