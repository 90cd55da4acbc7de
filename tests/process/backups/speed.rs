//! A backup keeps up with steady writes.

use std::time::Duration;

use kit::support::program::number;
use kit::support::server::Server;
use kit::{Rng, Size};

use super::destination::{Contents, Destination, client, noise, upload};

const WRITERS: usize = 16;

/// Puts values of one size at a steady rate.
async fn load(server: &Server, value_bytes: usize, puts_per_second: u32, seconds: u32) {
    let pause = Duration::from_secs(WRITERS as u64) / puts_per_second;
    let mut writers = Vec::new();
    for writer in 0..WRITERS {
        let mut client = client(server).await;
        let mut value = noise(&mut Rng::new(writer as u64), value_bytes);
        writers.push(tokio::spawn(async move {
            let mut ticks = tokio::time::interval(pause);
            for nth in 0..(puts_per_second * seconds) as usize / WRITERS {
                ticks.tick().await;
                // Each version differs, so that a restore of an older one shows.
                value[..8].copy_from_slice(&(nth as u64).to_le_bytes());
                client.put(format!("{writer}/{}", nth % 10), value.clone(), None).await.unwrap();
            }
        }));
    }
    for writer in writers {
        writer.await.unwrap();
    }
}

#[tokio::test]
async fn a_backup_under_load_loses_nothing() {
    if Size::chosen() == Size::Small {
        return kit::skip("it writes for half a minute");
    }
    let destination = Destination::directory();
    let server = destination.start(&["--backup-interval=10s"]).await;
    load(&server, 1024, 2000, 20).await;
    load(&server, 100_000, 300, 10).await;

    let revision = upload(&server, "");
    let (mut restored, output) = destination.restore(&[]).unwrap();
    assert_eq!((number(&output, "backup_revision"), number(&output, "keys")), (revision, 10 * WRITERS as i64));
    restored.start_again().await;
    assert!(Contents::of(&restored).await == Contents::of(&server).await, "the restored keys differ");
}
