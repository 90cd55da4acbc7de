//! The suite: each test goes on until it has its size and has met every case, and prints what it did.

use std::time::Instant;

use kit::{seed, size};

use super::run::until_enough;

/// A test that has not met every case after so many images, errors or damages never will.
const TRIES_MAX: u64 = 10_000;

#[test]
fn after_a_power_cut_at_any_moment_everything_acknowledged_is_there() {
    use super::images::{Scenario, Tally};
    let first = seed();
    let images = size(600, 10_000, 200_000);
    let in_recovery = size(120, 2000, 40_000);
    let begun = Instant::now();
    let missed = |tally: &Tally| {
        let mut missed =
            vec!["append", "creation", "recovery", "segment", "trim", "flush", "sweep", "rewrite", "restore"];
        missed.extend((images >= 5000).then_some("carry"));
        missed.retain(|activity| !tally.activities.contains_key(activity));
        missed.extend((!tally.sectors.keys().eq(&[512, 4096])).then_some("both kinds of disks"));
        missed.extend(tally.recoveries.contains(&0).then_some("recoveries of every depth"));
        missed.extend((tally.survived == 0).then_some("a step that survived"));
        missed
    };
    let enough = |tally: &Tally| {
        let is_sized = tally.images >= images && tally.in_recovery() >= in_recovery;
        is_sized && (missed(tally).is_empty() || tally.images >= TRIES_MAX + images)
    };
    let scenario = |seed, only, tally: &mut Tally| Scenario::new(seed, only, tally).run();
    let Some(tally) = until_enough(first, scenario, Tally::add, enough) else { return };
    println!("seed={first}: {:?}: {tally:#?}", begun.elapsed());
    assert!(missed(&tally).is_empty(), "never met: {:?}", missed(&tally));
}

#[test]
fn what_happens_on_the_disk_follows_from_the_seed_and_not_from_the_threads() {
    let first = seed();
    let mut all = 0;
    for seed in (0..8).map(|nth| first.wrapping_add(nth)) {
        let record = || {
            let tape = super::images::record(seed).unwrap_or_else(|wrong| panic!("seed {seed}: {wrong}"));
            tape.steps().iter().map(|step| (step.path.clone(), step.deed.clone())).collect::<Vec<_>>()
        };
        let (one, other) = (record(), record());
        let same = one.iter().zip(&other).take_while(|(one, other)| one == other).count();
        assert!(same == one.len() && one.len() == other.len(), "seed {seed}: {same} of {}", one.len());
        all += same;
    }
    // Each has 270 to 2,400.
    assert!(all > 1000, "{all}");
}

#[test]
fn an_error_of_any_operation_of_the_disk_tells_nobody_a_lie() {
    use super::errors::{Tally, every, script};
    let first = seed();
    let errors = size(300, 2000, 20_000);
    let every = every(errors);
    let begun = Instant::now();
    let is_covered = |tally: &Tally| {
        tally.told.get("outcome unknown").is_some_and(|count| *count > 0) && tally.happened > 0 && tally.had_not > 0
    };
    let enough = |tally: &Tally| tally.errors >= errors && (is_covered(tally) || tally.errors >= TRIES_MAX);
    let script = |seed, only, tally: &mut Tally| script(seed, every, only, tally);
    let Some(tally) = until_enough(first, script, Tally::add, enough) else { return };
    println!("seed={first}: {:?}: {tally:#?}", begun.elapsed());
    assert!(is_covered(&tally));
}

#[test]
fn rot_is_found_and_never_served() {
    use super::rot::{Tally, scenario};
    let first = seed();
    let flips = size(300, 1000, 12_000);
    let begun = Instant::now();
    let is_covered = |tally: &Tally| ["Refused", "Read", "Harmless"].into_iter().all(|end| tally.ended(end) > 0);
    let enough = |tally: &Tally| tally.damages >= flips && (is_covered(tally) || tally.damages >= TRIES_MAX);
    let Some(tally) = until_enough(first, scenario, Tally::add, enough) else { return };
    println!("seed={first}: {:?}: {tally:#?}", begun.elapsed());
    assert!(is_covered(&tally));
}
