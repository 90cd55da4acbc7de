//! One seeded fault in any file of a single node or a member, closed or running: every answer is right or refused.
//!
//! `STERNPOST_TEST_FAULT` repeats the fault with that number alone.

mod faults;
mod ledger;
mod mixtures;
mod store;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use kit::Rng;
use storage::fs::SimFs;
use storage::{AlarmKind, Error, HistoryPolicy};

use faults::{Fault, Images};
use ledger::Ledger;
use store::{Role, Store, data_dir};

#[test]
fn after_any_fault_a_single_node_answers_rightly_or_refuses() {
    try_faults(Role::Single);
}

#[test]
fn after_any_fault_a_member_answers_rightly_or_refuses() {
    try_faults(Role::Member);
}

/// A small draw can miss an outcome, and then goes on for this many scenarios at most.
const SCENARIOS_MORE: u64 = 10;

/// What became of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Unnoticed,
    /// A start, a scrub or an alarm has told of it, and every request succeeded.
    Reported,
    RequestRefused,
    StartRefused,
}

fn try_faults(role: Role) {
    let seed = kit::seed();
    let (scenarios, faults_each) = kit::size((2, 30), (10, 250), (40, 250));
    let only: Option<u64> = std::env::var("STERNPOST_TEST_FAULT").ok().map(|number| number.parse().unwrap());

    let mut outcomes = BTreeMap::<Outcome, u64>::new();
    let mut files = BTreeMap::<String, u64>::new();
    let mut failures = Vec::new();
    let is_covered = |outcomes: &BTreeMap<Outcome, u64>| {
        [Outcome::Unnoticed, Outcome::RequestRefused, Outcome::StartRefused]
            .iter()
            .all(|one| outcomes.contains_key(one))
    };
    for scenario in
        (0..scenarios + SCENARIOS_MORE).filter(|scenario| only.is_none_or(|only| only / faults_each == *scenario))
    {
        if scenario >= scenarios && is_covered(&outcomes) {
            break;
        }

        let (images, ledger) = live(role, &mut Rng::new(seed << 32 | scenario), scenario % 2 == 0);
        let numbers = scenario * faults_each..(scenario + 1) * faults_each;

        for number in numbers.filter(|number| only.is_none_or(|only| only == *number)) {
            let mut rng = Rng::new(!(seed << 32 | number));
            let fault = images.fault(&mut rng);
            let is_running = rng.chance(40);
            *files.entry(fault.kind_of_file()).or_default() += 1;

            let trial = Trial { role, disk: images.last().restart(), ledger: ledger.clone(), rng };
            let run = || if is_running { trial.while_running(&fault) } else { trial.while_closed(&fault) };
            match catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| Err("a panic".to_owned())) {
                Ok(outcome) => *outcomes.entry(outcome).or_default() += 1,
                Err(wrong) => failures.push(format!("fault {number}, running: {is_running}, {fault}: {wrong}")),
            }
        }

        println!("{role:?}: {outcomes:?} in {files:?}");
        assert!(failures.is_empty(), "{} faults went wrong:\n{}", failures.len(), failures.join("\n"));
    }

    assert!(only.is_some() || is_covered(&outcomes), "{outcomes:?}");
}

/// Fills a store in rounds, and keeps its disk after each. The last round stays in the WAL if the store is killed.
fn live(role: Role, rng: &mut Rng, is_killed: bool) -> (Images, Ledger) {
    let disk = SimFs::new();
    let store = Store::create(role, &disk);
    let mut ledger = Ledger::new(&store);
    let mut images = Vec::new();

    let keeps_history = rng.chance(60);
    store.keyspace.keep_history(keeps_history.then(|| HistoryPolicy::new(Duration::MAX))).unwrap();

    for round in 0..6 {
        ledger.write(&store, rng, 70).unwrap();
        match round {
            0 if keeps_history => ledger.remember_kept_revision(),
            1 => {
                // With kept history, a later revision leaves enough rows in `kept_index`.
                let revision = if keeps_history { store.keyspace.revision().0 } else { 40 };
                store.keyspace.maintenance().wait_swept(store.wait(store.keyspace.compact(revision)).unwrap()).unwrap();
            }
            2 => ledger.remember_revision(),
            _ => {}
        }
        store.keyspace.flush().unwrap();
        images.push(disk.restart());
    }
    ledger.write(&store, rng, 15).unwrap();

    ledger.read(&store).unwrap();
    assert_eq!(ledger.refusals, 0, "before any fault");
    images.push(if is_killed { store.kill_at_rest() } else { store.close() });
    (Images::new(images), ledger)
}

/// One fault on a copy of the disk. Errors tell what went wrong.
struct Trial {
    role: Role,
    disk: SimFs,
    ledger: Ledger,
    rng: Rng,
}

impl Trial {
    fn while_closed(mut self, fault: &Fault) -> Result<Outcome, String> {
        fault.strike(&self.disk);
        self.verify_and_start()
    }

    fn while_running(mut self, fault: &Fault) -> Result<Outcome, String> {
        let start = if self.rng.chance(25) { Store::start_with_large_cache } else { Store::start };
        let store = start(self.role, &self.disk).map_err(|error| format!("before the fault: {error}"))?;
        if self.rng.chance(50) {
            self.ledger.read(&store)?;
        }

        fault.strike(&self.disk);
        let outcome = self.work(&store)?;
        self.disk = store.kill();
        Ok(outcome.max(self.verify_and_start().map_err(|wrong| format!("after a restart: {wrong}"))?))
    }

    /// `verify` finds corruption if the store does, and only then.
    fn verify_and_start(&mut self) -> Result<Outcome, String> {
        let environment = storage::Environment { fs: Arc::new(self.disk.clone()), ..storage::Environment::system() };
        let damage =
            cluster::verify(data_dir(), &environment, 1 << 20).map_or_else(Some, |found| found.damage.first().cloned());

        let (outcome, cause) = match Store::start(self.role, &self.disk) {
            Ok(store) => (self.work(&store)?, self.ledger.last_refusal.take()),
            Err(error) => (Outcome::StartRefused, Some(error)),
        };
        match (&damage, outcome) {
            (Some(damage), _) if ledger::is_panic(damage) => Err(format!("a panic: {damage}")),
            (Some(damage), Outcome::Unnoticed) => Err(format!("the store notices nothing, but verify says: {damage}")),
            (None, Outcome::RequestRefused | Outcome::StartRefused) => {
                Err(format!("verify finds nothing, but {outcome:?}: {cause:?}"))
            }
            _ => Ok(outcome),
        }
    }

    /// Reads everything, writes, perhaps flushes and scrubs, and reads again.
    fn work(&mut self, store: &Store) -> Result<Outcome, String> {
        let keyspace = &store.keyspace;
        self.ledger.refusals = 0;
        self.ledger.read(store)?;
        // A flush may write the corrupt row anew, and the scrub then ends the alarm.
        let had_alarm = has_alarm(store);
        self.ledger.write(store, &mut self.rng, 6)?;
        if self.rng.chance(70) {
            self.ledger.accept(keyspace.flush())?;
        }

        let scrubbed = scrub(store);
        self.ledger.write(store, &mut self.rng, 2)?;
        self.ledger.read(store)?;

        Ok(if self.ledger.refusals > 0 {
            Outcome::RequestRefused
        } else if had_alarm || has_alarm(store) || scrubbed.is_err() || !keyspace.status().opened.damage.is_empty() {
            Outcome::Reported
        } else {
            Outcome::Unnoticed
        })
    }
}

fn has_alarm(store: &Store) -> bool {
    store.keyspace.status().alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt)
}

/// Errors: the first corruption.
fn scrub(store: &Store) -> Result<(), Error> {
    loop {
        let step = store.wait(store.keyspace.maintenance().scrub_step(1 << 20))?;
        step.damage.into_iter().next().map_or(Ok(()), Err)?;
        if step.done {
            return Ok(());
        }
    }
}
