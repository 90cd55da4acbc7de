//! Quick suites that find a fault anywhere in the product. `tests/simulation/keyspace/faults/run` plants faults in a copy and expects them to fail.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kit::model::check::Run;
use kit::model::coverage::Coverage;
use kit::model::state::Model;
use kit::{Rng, seed, size};
use storage::failpoints::{Action, Point, Scope};

use super::life::Life;
use super::{Checked, crashes, damage, garbage, guarded, leases, strangers};
use crate::harness::crash::images;
use crate::harness::driver::Embedded;
use crate::harness::environment::{always_flushing, never_flushing};
use crate::harness::recordings;

/// A suite for one seed. It fails with an error or a panic.
type Suite = fn(&Arc<Scope>, u64) -> Checked;

/// The cheap ones first.
const ALL: [(&str, Suite); 10] = [
    ("life", life),
    ("histories", recordings),
    ("model", model),
    ("leases", leases::suite),
    ("strangers", strangers::suite),
    ("damage", damage::suite),
    ("flush timing", flush_timing),
    ("crashes", crashes::suite),
    ("images", images),
    ("garbage", garbage::suite),
];

/// Random requests, answered as the model answers them.
fn model(_: &Arc<Scope>, seed: u64) -> Checked {
    for seed in (0..4).map(|index| seed.wrapping_mul(4).wrapping_add(index)) {
        let options = if seed.is_multiple_of(3) { never_flushing() } else { always_flushing() };
        let (mut driver, mut model, mut coverage) = (Embedded::new(options), Model::new(), Coverage::default());
        Run::new(&mut driver, &mut model, &mut coverage, seed).sequence(seed, 120);
        driver.keyspace.verify()?;
    }
    Ok(())
}

/// Every function once, with what was acknowledged looked for after power cuts.
fn life(_: &Arc<Scope>, seed: u64) -> Checked {
    let (mut life, mut rng) = (Life::new(), Rng::new(seed));
    life.live(&mut |life, _| life.cut_power(&mut rng));
    if let Some(error) = life.ended.first() {
        return Err(format!("it ended: {error}").into());
    }
    if let Some((call, error)) = life.errors.first() {
        return Err(format!("{call}: {error}").into());
    }
    life.assert_nothing_is_lost();
    Ok(())
}

/// Many clients and watches, power cuts and failing disks, verified by the checker. With delays where threads hand
/// over, so that those who come in between are met.
fn recordings(scope: &Arc<Scope>, seed: u64) -> Checked {
    if seed.is_multiple_of(2) {
        for (point, micros) in
            [(Point::HubStep, 300), (Point::CaughtUp, 300), (Point::Publish, 50), (Point::FlushPublish, 500)]
        {
            scope.arm_always(point, Action::Sleep(Duration::from_micros(micros)));
        }
    }
    let options = history::Options { session_monotone: true, prev_kv_always: false };
    let (recording, _) = recordings::Run::new(seed, 4 + (seed % 13) as u32).record(4000, 5);
    scope.disarm();
    history::check(&recording, &options).map_err(|violation| violation.to_string())?;
    Ok(())
}

/// Images of power cuts at any moment of a scenario.
fn images(_: &Arc<Scope>, seed: u64) -> Checked {
    let mut tally = images::Tally::default();
    Ok(images::Scenario::new(seed, None, &mut tally).run().map_err(|stop| stop.to_string())?)
}

/// The same scenario, flushed at every position.
fn flush_timing(_: &Arc<Scope>, seed: u64) -> Checked {
    crate::flush_at_every_position(seed, 24);
    Ok(())
}

#[test]
fn the_suites_find_nothing_wrong() {
    let first = seed();
    let rounds = size(4, 8, 32);
    let (begun, next, found) = (Instant::now(), AtomicU64::new(0), Mutex::new(Vec::new()));
    let stopped = AtomicBool::new(false);
    let worker = || {
        while !stopped.load(Ordering::Relaxed) {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let (round, (name, suite)) = (number / ALL.len() as u64, ALL[number as usize % ALL.len()]);
            if round == rounds {
                return;
            }
            // Every second round has small limits.
            let (scope, seed) = (Scope::new(round % 2 == 1), first.wrapping_add(round / 2));
            let inside = scope.clone();
            if let Err(wrong) = guarded(&scope, move || suite(&inside, seed)) {
                found.lock().unwrap().push(format!("{name}, round {round}: {wrong}"));
                stopped.store(true, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(worker);
        }
    });
    println!("seed={first}: {rounds} rounds of {} suites in {:?}", ALL.len(), begun.elapsed());
    assert_eq!(found.into_inner().unwrap(), Vec::<String>::new(), "seed={first}");
}
