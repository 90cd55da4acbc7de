//! Times the durable puts of one engine, in elapsed nanoseconds for each.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::data::{DataSet, mix};
use crate::reads::Timing;
use crate::{Engine, Failure};

/// Of one kind of work, after a fifth of that to warm up.
const MEASURED: Duration = Duration::from_secs(1);

pub(crate) fn time_puts(engine: &dyn Engine, data: DataSet) -> Result<Vec<Timing>, Failure> {
    let turns = AtomicU64::new(0);
    let run = |threads: usize, time: Duration| {
        let began = Instant::now();
        let put_until_end = || {
            let mut puts = 0_u32;
            while began.elapsed() < time {
                let turn = turns.fetch_add(1, Ordering::Relaxed);
                engine.put(data.key(mix(turn) % data.keys), data.value(data.keys + turn)?)?;
                puts += 1;
            }
            Ok::<u32, Failure>(puts)
        };
        let puts: Result<u32, Failure> = thread::scope(|scope| {
            let threads = Vec::from_iter((0..threads).map(|_| scope.spawn(put_until_end)));
            threads.into_iter().map(|thread| thread.join().map_err(|_| "a thread panicked")?).sum()
        });
        puts.map(|puts| began.elapsed().as_secs_f64() * 1e9 / f64::from(puts))
    };

    let warm = |threads| run(threads, MEASURED / 5).and_then(|_| run(threads, MEASURED));
    Ok(vec![("durable put", warm(1)?), ("durable put, 32 threads", warm(32)?)])
}
