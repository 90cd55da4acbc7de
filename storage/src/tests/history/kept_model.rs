//! Kept history equals a model at every revision from the oldest retained one on, whatever is compacted, forgotten,
//! compressed, defragmented or cut off.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use super::*;
use crate::fs::sim::{CrashStyle, Prng};
use crate::mvcc::apply::time::BOOT_GRACE_MS;
use crate::tests::compression::object;

const KEYS: [&str; 7] = ["a", "a/1", "a/2", "b", "skip/1", "skip/2", "z"];

/// All changes ever made, and bounds for the oldest retained revisions.
#[derive(Default)]
struct PastModel {
    /// Revision and key to value and time.
    changes: BTreeMap<(i64, &'static str), (Option<Bytes>, u64)>,
    /// The oldest retained revision that was seen last, and the highest that a policy allowed.
    retained: (i64, i64),
    /// The oldest retained revisions of forgotten and skipped keys.
    gaps: BTreeMap<&'static str, i64>,
    /// The time of the last restart, and how long before it the last change was made.
    restarted_ms: u64,
    downtime_ms: u64,
}

impl PastModel {
    /// The revision and value of a key at a revision.
    fn get(&self, name: &str, at: i64) -> Option<(i64, Bytes)> {
        let ((revision, _), (value, _)) = self.changes.iter().rfind(|((rev, key), _)| *key == name && *rev <= at)?;
        Some((*revision, value.clone()?))
    }

    /// True if a change is a deletion, or the last version before one.
    fn belongs_to_deletion(&self, name: &str, revision: i64) -> bool {
        let from_here = self.changes.range((revision, "")..).filter(|((_, key), _)| *key == name);
        from_here.take(2).any(|(_, (value, _))| value.is_none())
    }

    /// The view tells which keys were evicted. What it says must be true.
    fn is_kept(&self, view: &HistoryView, name: &str, revision: i64) -> bool {
        let range = KeyRange::single(key(name));
        let is_spared = self.belongs_to_deletion(name, revision);
        let evicted = view.gaps(&range).filter(|gap| gap.is_evicted() && !(gap.keeps_deletions() && is_spared));
        let oldest_retained = evicted.map(|gap| gap.begins).fold(view.oldest_retained(), Revision::max).0;
        let oldest_retained = oldest_retained.max(self.gaps.get(name).copied().unwrap_or(0));
        revision >= oldest_retained || self.get(name, oldest_retained).is_some_and(|(seen, _)| seen == revision)
    }

    fn kept(&self, view: &HistoryView) -> Vec<(i64, Bytes)> {
        let kept = self.changes.keys().filter(|(revision, name)| self.is_kept(view, name, *revision));
        kept.map(|(revision, name)| (*revision, Bytes::from(*name))).collect()
    }

    /// Returns the oldest retained revision.
    fn check(&self, keyspace: &Keyspace) -> i64 {
        let (view, compacted) = (keyspace.server().uneven_history(), keyspace.status().compacted.0);
        assert!(
            view.oldest_retained_of_all().0 <= compacted.max(1)
                && keyspace.history().oldest_retained() == view.oldest_retained_of_all()
        );
        let oldest_retained = view.oldest_retained().0;
        assert!(
            (self.retained.0..=self.retained.1.max(1)).contains(&oldest_retained),
            "{oldest_retained} is not within {:?}",
            self.retained
        );
        assert_eq!(
            view.check(Revision(oldest_retained - 1)),
            Err(Error::Compacted { asked: oldest_retained - 1, compacted: oldest_retained })
        );
        for at in oldest_retained..=view.current().0 {
            let kept = |name: &&str| self.get(name, at).filter(|(revision, _)| self.is_kept(&view, name, *revision));
            let mut found = view.scan(&KeyRange::all(), Revision(at), 100).unwrap().0;
            for deletion in found.extract_if(.., |version| version.is_deletion()) {
                assert_eq!(self.get(str::from_utf8(deletion.key()).unwrap(), at), None, "at {at}: {deletion:?}");
            }
            let found: Vec<KeyValue> = found.iter().map(|version| view.fetch(version).unwrap()).collect();
            let brief: Vec<_> = found.iter().map(|kv| (kv.mod_revision, kv.value.clone())).collect();
            assert_eq!(
                brief,
                KEYS.iter().filter_map(kept).collect::<Vec<_>>(),
                "at {at}, oldest retained {oldest_retained}"
            );
            let ordinary = keyspace.range(&RangeRequest { at: At::Revision(at), ..RangeRequest::new(KeyRange::all()) });
            let expected = if at < compacted { Err(Error::Compacted { asked: at, compacted }) } else { Ok(found) };
            assert_eq!(ordinary.map(|reply| reply.kvs), expected);
        }
        let (mut listed, mut below) = (Vec::new(), Unbounded);
        loop {
            let places = view.places(&KeyRange::all(), &|_| true, (Unbounded, below), true, 9, &ToTheEnd).unwrap();
            let Some((last, _)) = places.last() else { break };
            below = Excluded(*last);
            let readable = places.into_iter().filter(|(at, key)| view.get(key, *at).unwrap().is_some());
            listed.extend(readable.map(|(at, key)| (at.main.0, key)));
        }
        listed.reverse();
        for newest_first in [false, true] {
            let mut in_order = Vec::new();
            let mut window = Some((Unbounded, Unbounded));
            while let Some((low, high)) = window {
                let mut visit = |at, key: &[u8]| in_order.push((at, Bytes::copy_from_slice(key)));
                let last = view.changes_in_order((low, high), newest_first, 9, &mut visit).unwrap().map(Excluded);
                window = last.map(|last| if newest_first { (low, last) } else { (last, high) });
            }
            if newest_first {
                in_order.reverse();
            }
            in_order.retain(|(at, key)| view.get(key, *at).unwrap().is_some());
            assert!(in_order.iter().all(|(at, key)| view.key_at(*at).unwrap().as_ref() == Some(key)));
            assert_eq!(in_order.into_iter().map(|(at, key)| (at.main.0, key)).collect::<Vec<_>>(), listed);
        }
        assert_eq!(listed, self.kept(&view));
        for ((revision, _), (_, time_ms)) in self.changes.range((oldest_retained, "")..) {
            assert!(time_ms - view.time_of(Revision(*revision)).unwrap().unwrap() < 1000);
            assert!(view.revision_at(time_ms + 1000).unwrap() >= Some(Revision(*revision)));
            assert!(view.revision_at(time_ms - 1).unwrap() < Some(Revision(*revision)));
        }
        oldest_retained
    }
}

/// How much the lives have exercised.
#[derive(Debug, Default)]
struct Coverage {
    /// The compacted revisions that were kept at their ends.
    kept_revisions: i64,
    /// The steps after which the database file had such things.
    deltas: u64,
    kept_rows: u64,
    evicted_gaps: u64,
    gaps_without_deletions: u64,
    /// The stretches of the count that a start has taken from the file.
    stored_counts: u64,
}

struct KeptLife<'a> {
    seen: &'a mut Coverage,
    machine: Machine,
    keyspace: Keyspace,
    policy: HistoryPolicy,
    model: PastModel,
    rng: Prng,
}

fn open(machine: &Machine) -> Keyspace {
    let tuning = Tuning { sweep_rows: 3..=3, by_turns: true };
    let options = Options { memtable_bytes: 64 << 20, memtable_changes: 100_000, tuning, ..small() };
    Keyspace::open(&dir(), options, machine.environment()).unwrap()
}

/// Each stretch of the count equals a walk over its revisions, after every commit. Returns their number.
fn check_stretches(keyspace: &Keyspace) -> u64 {
    keyspace.inner.shared.db().check_kept_size()
}

impl KeptLife<'_> {
    fn step(&mut self) {
        let (name, current) = (KEYS[self.rng.below(7) as usize], self.keyspace.revision().0);
        let now = self.machine.clock.wall_ms();
        match self.rng.below(100) {
            0..35 => {
                let value = match self.rng.below(6) as usize {
                    kind @ 0..3 => Bytes::from(current.to_string().repeat([1, 100, 2000][kind])),
                    _ => object(name, current as u64),
                };
                self.keyspace.put(put(name, value.clone())).wait().unwrap();
                self.model.changes.insert((current + 1, name), (Some(value), now));
            }
            35..43 => {
                let range = KeyRange::prefix(key(name));
                self.keyspace.delete_range(DeleteRange { range, prev_kv: false }).wait().unwrap();
                for gone in KEYS {
                    if gone.starts_with(name) && self.model.get(gone, current).is_some() {
                        self.model.changes.insert((current + 1, gone), (None, now));
                    }
                }
            }
            43..53 => drop(self.keyspace.compact(current - self.rng.below(4) as i64).wait()),
            53..66 => self.machine.clock.advance(self.rng.below(2000)),
            66..68 => {
                let range = KeyRange::single(key(name));
                let upto = self.keyspace.history().last_replaced(&range, &ToTheEnd).unwrap().unwrap_or_default();
                self.model.gaps.insert(name, self.keyspace.forget(range.clone(), upto).wait().unwrap().0);
                assert_eq!(self.keyspace.history().last_replaced(&range, &ToTheEnd), Ok(None));
            }
            68..70 => self.change_policy(),
            70..71 if !self.keyspace.hooks().memtable_awaits_flush() => {
                drop(self.keyspace.defragment());
                self.keyspace.hooks().rest();
            }
            71..73 => {
                self.keyspace.hooks().rest();
                self.machine = self.machine.after_power_cut(CrashStyle::Sectors);
                self.keyspace = open(&self.machine);
                self.model.restarted_ms = now;
                // A jump may lie within the last minutes before the restart too.
                let mut times_ms = self.model.changes.values().rev().map(|(_, at_ms)| *at_ms).peekable();
                let last_ms = times_ms.peek().copied().unwrap_or(now);
                self.model.downtime_ms = now - times_ms.find(|at_ms| at_ms + BOOT_GRACE_MS <= last_ms).unwrap_or(0);
                // Nothing ages before a start has its policy.
                self.keyspace.keep_history(Some(self.policy.clone())).unwrap();
                self.keyspace.hooks().give_turn();
            }
            73..80 => self.keyspace.hooks().freeze(),
            _ => self.turn_with_power_cuts(),
        }
        self.look();
    }

    fn change_policy(&mut self) {
        self.settle();
        self.policy = HistoryPolicy::new(Duration::from_secs(2 + self.rng.below(12)));
        self.policy.skip.extend(self.rng.chance(60).then(|| key("skip/")));
        self.policy.bytes_max = self.rng.chance(40).then(|| 1000 + self.rng.below(10_000));
        self.keyspace.keep_history(Some(self.policy.clone())).unwrap();
        self.keyspace.hooks().give_turn();
        self.keyspace.compress_values(self.rng.chance(75)).unwrap();
    }

    fn turn_with_power_cuts(&mut self) {
        self.machine.disk.record();
        self.keyspace.hooks().give_turn();
        let tape = self.machine.disk.take_tape().unwrap();
        if !tape.steps().is_empty() {
            let mut player = tape.play();
            player.advance_to(1 + self.rng.below(tape.steps().len() as u64) as usize);
            let disk = player.crash(CrashStyle::Sectors, self.rng.next_u64());
            let keyspace = open(&Machine { disk, ..self.machine.clone() });
            self.seen.stored_counts += check_stretches(&keyspace);
            self.model.check(&keyspace);
            keyspace.verify().unwrap();
        }
    }

    /// Returns the oldest retained revision that the policy asks for, were the clock `late_ms` late.
    fn aged(&self, late_ms: u64) -> i64 {
        let then = self.machine.clock.wall_ms().saturating_sub(self.policy.retention.as_millis() as u64 + late_ms);
        let aged = self.model.changes.iter().rfind(|(_, (_, time_ms))| *time_ms <= then);
        aged.map_or(1, |((revision, _), _)| *revision).min(self.keyspace.status().compacted.0)
    }

    fn look(&mut self) {
        if !self.policy.skip.is_empty() {
            self.model.gaps.extend(["skip/1", "skip/2"].map(|name| (name, self.keyspace.status().compacted.0)));
        }
        let allowed = if self.policy.bytes_max.is_some() { self.keyspace.status().compacted.0 } else { self.aged(0) };
        self.model.retained.1 = self.model.retained.1.max(allowed);
        let db = self.keyspace.inner.shared.view().sources.db;
        self.seen.deltas += u64::from(db.compression().bytes.deltas.decoded > 0);
        self.seen.kept_rows += u64::from(db.partition_rows().1 > 0);
        self.seen.evicted_gaps += u64::from(db.kept().is_some_and(|kept| kept.evicted_gaps() > 0));
        let gaps = db.kept().map(|kept| kept.gaps()).unwrap_or_default();
        self.seen.gaps_without_deletions +=
            u64::from(gaps.iter().any(|gap| gap.is_evicted() && !gap.keeps_deletions()));
        check_stretches(&self.keyspace);
        self.model.retained.0 = self.model.check(&self.keyspace);
    }

    /// The count that was kept up to date equals a fresh one.
    fn check_count(&self) {
        let view = self.keyspace.inner.shared.view();
        let Some(retained) = view.sources.db.kept().map(|kept| kept.oldest_retained_by_key(view.compacted)) else {
            return;
        };
        let behind = retained.of_all_keys.max(Revision::FIRST);
        let fresh =
            (behind < view.compacted).then(|| view.sources.db.count_kept_history(&retained, behind, view.compacted));
        let counts = fresh.transpose().unwrap().into_iter().flat_map(|stretch| stretch.counts);
        assert_eq!(
            self.keyspace.maintenance().space_use().history_bytes,
            counts.map(|count| count.bytes.total()).sum::<u64>()
        );
    }

    /// At rest the oldest retained revision has followed the clock, and only readable versions are stored.
    fn settle(&mut self) {
        for _ in 0..3 {
            self.keyspace.hooks().rest();
            self.keyspace.hooks().freeze();
            while self.keyspace.hooks().give_turn().is_some() {}
        }
        self.look();
        // Downtime counts only after a retention, which the next check of the ages finds within a second.
        let running = Duration::from_millis(self.machine.clock.wall_ms() - self.model.restarted_ms);
        let doubted_ms =
            if running < self.policy.retention + Duration::from_secs(1) { self.model.downtime_ms } else { 0 };
        assert!(self.model.retained.0 >= self.aged(2000 + doubted_ms));
        let view = self.keyspace.server().uneven_history();
        let mut stored = Vec::new();
        let mut visit = |at: RevisionPair, key: &[u8]| stored.push((at.main.0, Bytes::copy_from_slice(key)));
        view.changes_in_order((Unbounded, Unbounded), false, usize::MAX, &mut visit).unwrap();
        assert_eq!(stored, self.model.kept(&view));
        self.keyspace.verify().unwrap();
        self.check_count();
    }
}

mod slow {
    use super::*;

    fn check_life(seed: u64, seen: &mut Coverage) {
        let machine = Machine::new(seed);
        let keyspace = open(&machine);
        let policy = HistoryPolicy::new(Duration::ZERO);
        let mut life = KeptLife { seen, machine, keyspace, policy, model: PastModel::default(), rng: Prng::new(seed) };
        life.change_policy();
        (0..300).for_each(|_| life.step());
        life.settle();
        life.seen.kept_revisions += life.keyspace.status().compacted.0 - life.model.retained.0;
    }

    /// The seeds are fixed, because others may keep too few revisions.
    #[test]
    fn kept_history_equals_the_model() {
        let mut seen = Coverage::default();
        for seed in 0..12 {
            println!("seed {seed}");
            check_life(seed, &mut seen);
        }
        println!("{seen:?}");
        assert!(seen.kept_revisions > 100 && seen.deltas > 300 && seen.evicted_gaps > 100);
        assert!(seen.gaps_without_deletions > 20 && seen.stored_counts > 100 && seen.kept_rows > 300);
    }

    #[test]
    fn a_new_gap_is_counted_without_a_new_compaction() {
        check_life(4_457_016_649_848_422, &mut Coverage::default());
    }

    #[test]
    fn history_from_the_seed_of_the_run_equals_the_model() {
        for seed in seeds(size(3, 28, 200)) {
            check_life(seed, &mut Coverage::default());
        }
    }
}
