//! What a backup costs. The figures are printed, and only the restored data is judged.

use std::time::{Duration, Instant};

use kit::support::page::Metrics;
use kit::support::program::number;
use kit::support::server::Server;
use kit::{Rng, Size};

use super::place::{Place, client, noise, upload};

const WRITERS: usize = 16;

/// Puts values of one size at a steady rate. Returns the p99 of their latency, and the time that they took.
async fn load(server: &Server, value_bytes: usize, puts_per_second: u32, seconds: u32) -> (Duration, Duration) {
    let begun = Instant::now();
    let pause = Duration::from_secs(WRITERS as u64) / puts_per_second;
    let mut writers = Vec::new();
    for writer in 0..WRITERS {
        let mut client = client(server).await;
        let value = noise(&mut Rng::new(writer as u64), value_bytes);
        writers.push(tokio::spawn(async move {
            let mut ticks = tokio::time::interval(pause);
            let mut latencies = Vec::new();
            for nth in 0..(puts_per_second * seconds) as usize / WRITERS {
                ticks.tick().await;
                let sent = Instant::now();
                client.put(format!("{writer}/{}", nth % 10), value.clone(), None).await.unwrap();
                latencies.push(sent.elapsed());
            }
            latencies
        }));
    }
    let mut latencies = Vec::new();
    for writer in writers {
        latencies.extend(writer.await.unwrap());
    }
    latencies.sort_unstable();
    (latencies[latencies.len() * 99 / 100], begun.elapsed())
}

#[tokio::test]
async fn a_backup_under_load_loses_nothing() {
    if Size::chosen() == Size::Small {
        return kit::skip("it measures for a minute");
    }
    let place = Place::directory();
    let (without, _) = load(&Server::start(&[]).await, 1024, 2000, 20).await;
    let server = place.start(&["--backup-interval=10s"]).await;
    let (with, _) = load(&server, 1024, 2000, 20).await;
    println!("p99 of 2,000 puts/s of 1 KiB: {without:?} without a backup, {with:?} with one");
    let (_, took) = load(&server, 100_000, 300, 10).await;
    let lag = Metrics::of(&server.url()).await.value("sternpost_backup_lag_seconds");
    println!(
        "{:.1} MB/s of changes that do not compress: the lag is {lag:.1} s at the end",
        300.0 / took.as_secs_f64()
    );
    let revision = upload(&server, "");
    let (_, output) = place.restore(&[]).unwrap();
    println!("{}", output.lines().last().unwrap());
    assert_eq!((number(&output, "backup_revision"), number(&output, "keys")), (revision, 10 * WRITERS as i64));
}
