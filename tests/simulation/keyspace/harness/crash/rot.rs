//! Bits that flip, sectors that vanish or change places behind everyone's back: found by the read that meets them or by verify, and never served.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use kit::Rng;
use kit::model::state::{Change as Known, Record};
use kit::wire::KeyValue;
use storage::fs::sim::{CrashStyle, SimFs};
use storage::{At, Change, ChangeKind, Error, KeyRange, Keyspace, RangeRequest, Revision};

use super::super::convert;
use super::super::environment::HandClock;
use super::damage::{Files, kind_of};
use super::life::{Life, new_disk, open, options};
use super::run::Stop;
use super::world::{World, Wrong, stored_changes};

/// Steps of the scenario whose files are damaged.
const STEPS: usize = 80;
/// Damages of one scenario.
const DAMAGES: u64 = 150;
/// Steps that go on where damage was not noticed.
const STEPS_AFTER: usize = 8;

/// What was damaged, and how it ended.
#[derive(Debug, Default)]
pub struct Tally {
    pub scenarios: u64,
    pub damages: u64,
    /// By file and kind of damage.
    pub kinds: BTreeMap<String, u64>,
    /// By file and what became of it.
    pub ends: BTreeMap<String, u64>,
}

impl Tally {
    pub fn add(&mut self, other: &Tally) {
        self.scenarios += other.scenarios;
        self.damages += other.damages;
        other.kinds.iter().for_each(|(name, count)| *self.kinds.entry(name.clone()).or_default() += count);
        other.ends.iter().for_each(|(name, count)| *self.ends.entry(name.clone()).or_default() += count);
    }

    fn take(&mut self, file: &str, damage: &str, end: End) {
        *self.kinds.entry(format!("{file} {damage}")).or_default() += 1;
        *self.ends.entry(format!("{file} {end:?}")).or_default() += 1;
        self.damages += 1;
    }

    /// How many ended so.
    pub fn ended(&self, end: &str) -> u64 {
        self.ends.iter().filter(|(name, _)| name.ends_with(end)).map(|(_, count)| count).sum()
    }
}

/// How it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// It does not open, and says why.
    Refused,
    /// A read says so.
    Read,
    /// Reads see nothing of it, verify does.
    Verify,
    /// Nothing that contains data was damaged.
    Harmless,
    /// As before, and then a write met it, which ended the keyspace.
    Later,
    /// The last frame lacks a sector, as after a power cut that came before its fsync returned. Nothing tells the one
    /// from the other.
    Torn,
}

/// Damages of one scenario, or the one that is asked for.
pub fn scenario(seed: u64, only: Option<u64>, tally: &mut Tally) -> Result<(), Stop> {
    damages(seed, only.map_or(0..DAMAGES, |only| only..only + 1), tally)?;
    tally.scenarios += 1;
    Ok(())
}

/// Tries damages of one scenario.
fn damages(seed: u64, numbers: Range<u64>, tally: &mut Tally) -> Result<(), Stop> {
    let (disk, clock, mut rng) = (new_disk(seed), Arc::new(HandClock::default()), Rng::new(seed));
    let flushed = rng.chance(50);
    let lead = || {
        let mut life = Life::begin(&disk, &clock, &[Arc::new(World::new())], seed)?;
        life.steps(STEPS)?;
        life.keyspace.hooks().freeze();
        while flushed && life.turn()?.is_some() {}
        Ok(life.world().clone())
    };
    let world = Arc::new(lead().map_err(|wrong| Stop::new(seed, 0, "before any damage".into(), wrong))?);
    let image = disk.crash(CrashStyle::KeepAll, 0);
    let files = Files::of(&image);
    for number in 0..numbers.end {
        let (path, damage) = files.damage(&mut rng);
        let seed_of_case = rng.number();
        if number < numbers.start {
            continue;
        }
        let case = Case { clock: &clock, world: &world, torn: files.in_last_frame(&path, damage) };
        let disk = image.restart();
        files.apply(&disk, &path, damage);
        let end = case.examine(&disk, &mut Rng::new(seed_of_case));
        let end = end.map_err(|wrong| Stop::new(seed, number, format!("{damage:?} in {}", path.display()), wrong))?;
        let name = format!("{damage:?}");
        tally.take(kind_of(&path), name.split('(').next().unwrap_or_default(), end);
    }
    Ok(())
}

fn same_change(known: &Known, change: &Change) -> bool {
    let same = match (&known.version.record, &change.kind) {
        (None, ChangeKind::Tombstone) => true,
        (Some(record), ChangeKind::Put { create, version, lease, value }) => {
            (record.create, record.version, record.lease) == (create.0, *version, *lease) && record.value == *value
        }
        _ => false,
    };
    same && known.key == change.key
}

/// What reads showed.
enum Seen {
    /// Everything as it was.
    All,
    /// Nothing that never was, but not everything.
    Missing,
    /// This never was.
    Wrong(String),
}

impl Seen {
    fn is_right(&self) -> Result<(), Wrong> {
        match self {
            Seen::All => Ok(()),
            Seen::Missing => Err(Wrong::Answer("not all is there, and no read fails".into())),
            Seen::Wrong(what) => Err(Wrong::Answer(format!("it shows what never was, {what}"))),
        }
    }

    fn complete(&mut self, complete: bool) {
        if !complete && matches!(self, Seen::All) {
            *self = Seen::Missing;
        }
    }

    fn genuine(&mut self, genuine: bool, what: impl FnOnce() -> String) {
        if !genuine && !matches!(self, Seen::Wrong(_)) {
            *self = Seen::Wrong(what());
        }
    }
}

/// One damage.
struct Case<'a> {
    clock: &'a Arc<HandClock>,
    world: &'a Arc<World>,
    torn: bool,
}

impl Case<'_> {
    fn examine(&self, disk: &SimFs, rng: &mut Rng) -> Result<End, Wrong> {
        let before = disk.restart();
        let keyspace = match open(disk, self.clock, rng.number(), options()) {
            // A flipped bit in a format number looks like a newer format.
            Err(Error::Corrupt { .. } | Error::WalMismatch { .. } | Error::Io { .. } | Error::NewerFormat { .. }) => {
                return Ok(End::Refused);
            }
            opened => opened?,
        };
        keyspace.hooks().rest();
        let applied = keyspace.status().applied.0;
        if self.torn && applied + 1 == self.world.applied {
            return Ok(End::Torn);
        }
        if applied != self.world.applied {
            return Err(Wrong::Answer(format!("it is at position {applied} of {}", self.world.applied)));
        }
        match (self.read(&keyspace), keyspace.verify()) {
            (Err(_), _) => return Ok(End::Read),
            (Ok(seen), Err(_)) => return seen.is_right().map(|()| End::Verify),
            (Ok(seen), Ok(())) => seen.is_right()?,
        }
        drop(keyspace);
        self.go_on(&before, rng)
    }

    /// Reads everything. Errors: what a read says.
    fn read(&self, keyspace: &Keyspace) -> Result<Seen, Error> {
        let model = &self.world.model;
        let current = keyspace.revision().0;
        let mut seen = if current == model.revision { Seen::All } else { Seen::Wrong(format!("revision {current}")) };
        for revision in model.compacted.max(1)..=current.min(model.revision) {
            let range = RangeRequest { at: At::Revision(revision), ..RangeRequest::new(KeyRange::all()) };
            let found = keyspace.range(&range)?.kvs;
            seen.complete(found.len() == model.scan(&[0], &[0], revision).len());
            for kv in found.iter().map(convert::key_value) {
                seen.complete(model.get(&kv.key, revision).as_ref() == Some(&kv));
                seen.genuine(self.existed(&kv), || {
                    let numbers = (kv.create_revision, kv.mod_revision, kv.version, kv.lease);
                    format!("at revision {revision}: {:?}, {numbers:?}, {} bytes", kv.key, kv.value.len())
                });
            }
        }
        let mut found = 0;
        for change in stored_changes(keyspace, Revision(model.revision))? {
            let all = model.revisions.get(&change.at.main.0);
            let known = usize::try_from(change.at.sub).ok().and_then(|sub| all?.get(sub));
            let same = known.is_some_and(|known| same_change(known, &change));
            seen.genuine(same, || format!("change {:?} of {:?}", change.at, change.key));
            found += usize::from(change.at.main.0 > model.compacted.max(1));
        }
        let above = model.revisions.range(model.compacted.max(1) + 1..);
        seen.complete(found == above.map(|(_, changes)| changes.len()).sum::<usize>());
        match self.world.check_leases(keyspace) {
            Err(Wrong::Error(error)) => return Err(error),
            answer => seen.complete(answer.is_ok()),
        }
        Ok(seen)
    }

    /// True for what a key once was.
    fn existed(&self, kv: &KeyValue) -> bool {
        let versions = self.world.model.keys.get(&kv.key).into_iter().flatten();
        let same = |record: &Record| {
            (record.create, record.version, record.lease) == (kv.create_revision, kv.version, kv.lease)
                && record.value == kv.value
        };
        versions.filter(|version| version.at == kv.mod_revision).filter_map(|version| version.record.as_ref()).any(same)
    }

    /// What no read sees may still be met by a write: it may end the keyspace, but never make it serve anything wrong.
    fn go_on(&self, disk: &SimFs, rng: &mut Rng) -> Result<End, Wrong> {
        let seed = rng.number();
        let worlds = std::slice::from_ref(self.world);
        let go_on = || {
            let mut life = Life::begin(disk, self.clock, worlds, seed)?;
            life.clear_alarm()?;
            life.steps(STEPS_AFTER)?;
            life.settle()?;
            life.keyspace.server().barrier()?;
            let world = life.world().clone();
            let case = Case { clock: self.clock, world: &Arc::new(world), torn: false };
            case.read(&life.keyspace)?.is_right()?;
            Ok::<_, Wrong>(life.keyspace.verify()?)
        };
        match go_on() {
            Ok(()) => Ok(End::Harmless),
            Err(Wrong::Error(_)) => Ok(End::Later),
            Err(wrong) => Err(wrong.within("when it went on")),
        }
    }
}
