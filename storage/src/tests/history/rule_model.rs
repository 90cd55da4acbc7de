//! Under a server's rule, reads of kept history equal a model before, during and after the sweep. What the rule does
//! not keep is in no file after a defragmentation also after power cuts.

use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;

use crate::model::history::{Fate, VersionRule};

use super::*;
use crate::db::Feature;
use crate::fs::sim::{CrashStyle, Prng};
use crate::tests::compression::object;

/// The first byte of a value is its class: object, Secret, encrypted, a Lease in plaintext (`l`) or encrypted (`E`), or
/// anything else.
#[derive(Debug)]
struct FirstByteRule {
    keeps_others: bool,
}

impl VersionRule for FirstByteRule {
    fn id(&self) -> u64 {
        1 + u64::from(self.keeps_others)
    }

    fn earlier(&self, id: u64) -> Arc<dyn VersionRule> {
        Arc::new(FirstByteRule { keeps_others: id == 2 })
    }

    fn fate(&self, _: &[u8], value: &[u8], is_encrypted_later: bool) -> Fate {
        match value[0] {
            b'x' if !self.keeps_others && !is_encrypted_later => Fate::Dropped,
            b'l' | b'E' => Fate::Dropped,
            b'e' => Fate::Kept,
            class if class == b's' || is_encrypted_later => Fate::KeptWithoutValue,
            _ => Fate::Kept,
        }
    }

    fn is_encrypted(&self, value: &[u8]) -> bool {
        value[0].eq_ignore_ascii_case(&b'e')
    }

    fn is_foreign(&self, value: &[u8]) -> bool {
        value[0] == b'x'
    }
}

/// Each key, with the classes of its values.
const KEYS: [(&str, &[u8]); 7] =
    [("a", b"o"), ("a/1", b"s"), ("a/2", b"x"), ("b", b"ooooe"), ("b/1", b"oooxs"), ("c", b"xxxo"), ("d", b"osxe")];

#[derive(Debug, PartialEq)]
enum Read {
    Absent,
    NotKept,
    Value(Bytes),
}

/// The versions of each key, oldest first.
#[derive(Default)]
struct Versions(BTreeMap<&'static str, Vec<(i64, Option<Bytes>)>>);

impl Versions {
    /// What a read at `at` gives, if the rule has applied up to `compacted`.
    fn expected(&self, name: &str, at: i64, compacted: i64) -> Read {
        let versions = self.0.get(name).map_or(&[][..], Vec::as_slice);
        let versions = &versions[..versions.partition_point(|(revision, _)| *revision <= at.max(compacted))];
        let Some(nth) = versions.iter().rposition(|(revision, _)| *revision <= at) else { return Read::Absent };
        let Some(value) = &versions[nth].1 else { return Read::Absent };
        if nth + 1 == versions.len() {
            return Read::Value(value.clone());
        }

        let has_class = |versions: &[(i64, Option<Bytes>)], is_class: fn(u8) -> bool| {
            versions.iter().flat_map(|(_, value)| value).any(|value| is_class(value[0]))
        };
        let is_encrypted_later = has_class(&versions[nth..], |class| class == b'e');
        match (FirstByteRule { keeps_others: false }).fate(b"", value, is_encrypted_later) {
            Fate::Kept => Read::Value(value.clone()),
            _ if !has_class(&versions[..=nth], |class| class != b'x') => Read::Absent,
            Fate::Dropped | Fate::KeptWithoutValue => Read::NotKept,
        }
    }

    fn check(&self, keyspace: &Keyspace) {
        let view = keyspace.server().uneven_history();
        let compacted = keyspace.status().compacted.0;
        for at in view.oldest_retained().0..=view.current().0 {
            let scanned = view.scan(&KeyRange::all(), Revision(at), 100).unwrap().0;
            for (name, _) in KEYS {
                let found = view.get(name.as_bytes(), RevisionPair::last_of(Revision(at))).unwrap();
                let in_scan = scanned.iter().find(|version| version.key() == name);
                assert_eq!(found.as_ref().map(PastVersion::place), in_scan.map(PastVersion::place), "{name} at {at}");
                assert_eq!(read(&view, name, at), self.expected(name, at, compacted), "{name} at {at} of {compacted}");
            }
        }

        for (name, versions) in &self.0 {
            let is_foreign = |value: &Option<Bytes>| value.as_ref().is_some_and(|value| value[0] == b'x');
            let ends = versions.windows(2).filter(|pair| is_foreign(&pair[0].1)).map(|pair| pair[1].0);
            let last = ends.filter(|end| *end <= compacted).max().unwrap_or(0);
            assert_eq!(view.dropped_below(&KeyRange::single(key(name)), &ToTheEnd), Ok(Revision(last)), "{name}");
        }
    }

    /// No file has a value that a read does not give, and nothing is stored that a read does not find.
    fn check_files(&self, machine: &Machine, keyspace: &Keyspace) -> usize {
        let compacted = keyspace.status().compacted.0;
        let file = machine.disk.contents(dir().join("base.redb")).unwrap();
        let mut gone = 0;
        for (name, versions) in &self.0 {
            for (revision, _) in versions.iter().filter(|(_, value)| value.is_some()) {
                if !matches!(self.expected(name, *revision, compacted), Read::Value(_)) {
                    let mark = mark(*revision);
                    assert!(!file.windows(12).any(|bytes| *bytes == mark[2..14]), "{name} at {revision}");
                    gone += 1;
                }
            }
        }

        let view = keyspace.server().uneven_history();
        let mut visit = |at, key: &[u8]| assert!(view.get(key, at).unwrap().is_some(), "{key:?} at {at:?}");
        view.changes_in_order((Unbounded, Unbounded), false, usize::MAX, &mut visit).unwrap();
        gone
    }
}

fn read(view: &HistoryView, name: &str, at: i64) -> Read {
    let found = view.get(name.as_bytes(), RevisionPair::last_of(Revision(at))).unwrap();
    match found.filter(|version| !version.is_deletion()).map(|put| view.fetch(&put)) {
        None => Read::Absent,
        Some(Err(Error::Compacted { .. })) => Read::NotKept,
        Some(found) => Read::Value(found.unwrap().value),
    }
}

fn dropped_below(keyspace: &Keyspace) -> i64 {
    keyspace.history().dropped_below(&KeyRange::all(), &ToTheEnd).unwrap().0
}

/// Bytes that only the version of this revision has, and that do not compress.
fn mark(revision: i64) -> Vec<u8> {
    kit::Rng::new(revision as u64).bytes(16)
}

fn open_with(machine: &Machine, rule: Option<FirstByteRule>) -> Keyspace {
    let tuning = Tuning { sweep_rows: 3..=3, by_turns: true };
    let options = Options { memtable_bytes: 64 << 20, memtable_changes: 100_000, tuning, ..small() };
    let keyspace = Keyspace::open(&dir(), options, machine.environment()).unwrap();
    rule.into_iter().for_each(|rule| keyspace.server().set_version_rule(Arc::new(rule)));
    keyspace.keep_history(Some(HistoryPolicy::new(Duration::from_hours(24)))).unwrap();
    keyspace.hooks().give_turn();
    keyspace
}

fn open(machine: &Machine) -> Keyspace {
    open_with(machine, Some(FirstByteRule { keeps_others: false }))
}

fn settle(keyspace: &Keyspace) {
    for _ in 0..3 {
        keyspace.hooks().rest();
        keyspace.hooks().freeze();
        while keyspace.hooks().give_turn().is_some() {}
    }
}

/// Returns how many values the rule has removed.
fn check_life(seed: u64) -> usize {
    let mut rng = Prng::new(seed);
    let mut machine = Machine::new(seed);
    // Half of the lives begin as a store of an earlier release, which keeps everything.
    let mut has_rule = seed.is_multiple_of(2);
    let mut keyspace = if has_rule { open(&machine) } else { open_with(&machine, None) };
    keyspace.compress_values(!seed.is_multiple_of(3)).unwrap();
    let mut versions = Versions::default();

    for step in 0..160 {
        let (name, classes) = KEYS[rng.below(7) as usize];
        let next = keyspace.revision().0 + 1;
        match rng.below(100) {
            _ if step == 80 && !has_rule => {
                settle(&keyspace);
                machine = machine.after_power_cut(CrashStyle::Sectors);
                keyspace = open(&machine);
                keyspace.put(put("other", "o")).wait().unwrap();
                keyspace.compact(next).wait().unwrap();
                has_rule = true;
            }
            0..45 => {
                let class = classes[rng.below(classes.len() as u64) as usize];
                let body = if rng.chance(70) { object(name, 0) } else { Bytes::new() };
                let value = Bytes::from([&[class], &body[..], &mark(next)].concat());
                keyspace.put(put(name, value.clone())).wait().unwrap();
                versions.0.entry(name).or_default().push((next, Some(value)));
            }
            45..55 => {
                keyspace
                    .delete_range(DeleteRange { range: KeyRange::prefix(key(name)), prev_kv: false })
                    .wait()
                    .unwrap();
                for (_, own) in versions.0.iter_mut().filter(|(other, _)| other.starts_with(name)) {
                    if own.last().is_some_and(|(_, value)| value.is_some()) {
                        own.push((next, None));
                    }
                }
            }
            55..67 => drop(keyspace.compact(next - 1 - rng.below(3) as i64).wait()),
            67..70 if has_rule => {
                keyspace.hooks().rest();
                machine = machine.after_power_cut(CrashStyle::Sectors);
                keyspace = open(&machine);
            }
            70..78 => keyspace.hooks().freeze(),
            _ => drop(keyspace.hooks().give_turn()),
        }
        keyspace.inner.shared.db().check_kept_size();
        if has_rule && (step % 4 == 0) {
            versions.check(&keyspace);
        }
    }

    settle(&keyspace);
    let defragmented = keyspace.defragment();
    settle(&keyspace);
    defragmented.wait().unwrap();
    keyspace.verify().unwrap();
    keyspace.inner.shared.db().check_kept_size();
    versions.check(&keyspace);
    versions.check_files(&machine, &keyspace)
}

mod slow {
    use super::*;

    #[test]
    fn history_under_a_rule_equals_the_model() {
        let gone: usize = seeds(size(12, 120, 1000)).map(check_life).sum();
        assert!(gone > 100, "{gone}");
    }
}

#[test]
fn history_under_a_rule_equals_the_model_in_a_few_lives() {
    assert!((0..4).map(check_life).sum::<usize>() > 40);
}

fn replace(keyspace: &Keyspace, name: &str, old: &'static str) -> i64 {
    let revision = keyspace.put(put(name, old)).wait().unwrap().revision;
    keyspace.put(put(name, "o")).wait().unwrap();
    keyspace.compact(revision.next()).wait().unwrap();
    revision.0
}

#[test]
fn a_new_rule_waits_for_the_next_compaction_and_the_earlier_one_holds_until_then() {
    let mut machine = Machine::new(1);
    let mut keyspace = open_with(&machine, Some(FirstByteRule { keeps_others: true }));
    let other = replace(&keyspace, "other", "x");
    let secret = replace(&keyspace, "secret", "s");
    for _ in 0..2 {
        keyspace.hooks().rest();
        machine = machine.after_power_cut(CrashStyle::Sectors);
        keyspace = open(&machine);
        assert_eq!(read(&keyspace.history(), "other", other), Read::Value("x".into()));
        assert_eq!(read(&keyspace.history(), "secret", secret), Read::NotKept);
        assert_eq!(dropped_below(&keyspace), 0);
        settle(&keyspace);
    }

    replace(&keyspace, "object", "o");
    assert_eq!(read(&keyspace.history(), "other", other), Read::Absent);
    settle(&keyspace);

    // What is gone stays announced under a rule that would have kept it.
    machine = machine.after_power_cut(CrashStyle::Sectors);
    keyspace = open_with(&machine, Some(FirstByteRule { keeps_others: true }));
    replace(&keyspace, "object", "o");
    assert_eq!(dropped_below(&keyspace), other + 1);
}

#[test]
fn a_put_that_its_own_revision_deletes_stays_for_a_watch_from_there() {
    let keyspace = open(&Machine::new(1));
    let open_end = KeyRange { start: key("a"), end: RangeEnd::Open };
    let ops = vec![Op::Put(put("s", "s1")), Op::Put(put("x", "x1")), Op::DeleteRange(DeleteRange::new(open_end))];
    let revision = keyspace.txn(Txn { success: ops, ..Txn::default() }).wait().unwrap().revision;
    keyspace.compact(revision).wait().unwrap();
    settle(&keyspace);
    let stored = || keyspace.inner.shared.view().sources.db.changes(revision, revision, usize::MAX).unwrap().len();
    assert_eq!(stored(), 4);

    replace(&keyspace, "0", "o");
    settle(&keyspace);
    assert_eq!(stored(), 1, "only the deletion of the Secret has no value to lose");
    keyspace.inner.shared.db().check_kept_size();
}

#[test]
fn the_feature_precedes_the_first_compaction_that_keeps_history() {
    let machine = Machine::new(1);
    let keyspace = Keyspace::open(&dir(), small(), machine.environment()).unwrap();
    keyspace.server().set_version_rule(Arc::new(FirstByteRule { keeps_others: false }));
    keyspace.keep_history(Some(HistoryPolicy::new(Duration::from_hours(24)))).unwrap();
    let has_feature = || keyspace.inner.shared.view().sources.db.has_feature(Feature::VersionRule);
    let written = keyspace.put(put("secret", "s")).wait().unwrap().revision;
    keyspace.server().prepare_compaction(written.next(), &ToTheEnd).unwrap();
    assert!(!has_feature(), "that compaction will fail");

    keyspace.server().prepare_compaction(written, &ToTheEnd).unwrap();
    assert!(has_feature());
}

#[test]
fn leases_that_become_encrypted_before_a_forget_are_still_dropped() {
    let keyspace = open(&Machine::new(1));
    let first = keyspace.put(put("lease", "l")).wait().unwrap().revision;
    let encrypted = keyspace.put(put("lease", "E")).wait().unwrap().revision;
    keyspace.forget(KeyRange::single(key("leak")), encrypted).wait().unwrap();
    settle(&keyspace);

    replace(&keyspace, "lease", "E");
    settle(&keyspace);
    for at in first.0..keyspace.revision().0 {
        assert_eq!(read(&keyspace.history(), "lease", at), Read::Absent);
    }
    assert_eq!(dropped_below(&keyspace), 0, "nobody misses a Lease");
}

#[test]
fn an_erasure_of_kept_history_is_reported() {
    let keyspace = open(&Machine::new(1));
    replace(&keyspace, "secret", "s");
    settle(&keyspace);
    assert!(keyspace.maintenance().history_erasure().is_none());

    let erased = keyspace.forget(KeyRange::all(), keyspace.revision()).wait().unwrap();
    settle(&keyspace);
    assert_eq!(keyspace.maintenance().history_erasure().map(|erasure| erasure.below), Some(erased));
    assert_eq!(keyspace.maintenance().take_history_losses()[0].cause, LossCause::Compaction);
}

#[test]
fn a_join_of_gaps_is_reported() {
    let keyspace = open(&Machine::new(1));
    replace(&keyspace, "object", "o");
    for nth in 0..=256 {
        keyspace.forget(KeyRange::single(key(&format!("/keys/{nth:03}"))), Revision(0)).wait().unwrap();
    }
    settle(&keyspace);

    let losses = keyspace.maintenance().take_history_losses();
    assert!(matches!(&losses[..], [loss] if loss.cause == LossCause::Join && loss.range.start.bytes().len() == 8));
}

#[test]
fn a_forget_costs_no_other_key_its_history_until_the_next_compaction() {
    let mut machine = Machine::new(1);
    let mut keyspace = open(&machine);
    let compacted = replace(&keyspace, "compacted", "x");
    let mut old = Vec::new();
    for (name, value) in [("other", "x"), ("secret", "s"), ("later", "x")] {
        old.push(keyspace.put(put(name, value)).wait().unwrap().revision.0);
        let replaced = keyspace.put(put(name, "o")).wait().unwrap().revision;
        keyspace.forget(KeyRange::single(key("leak")), replaced).wait().unwrap();
    }

    let reads = |keyspace: &Keyspace| {
        let names = [("compacted", compacted), ("other", old[0]), ("secret", old[1]), ("later", old[2])];
        names.map(|(name, at)| read(&keyspace.history(), name, at))
    };
    for _ in 0..2 {
        let spared = || Read::Value("x".into());
        assert_eq!(reads(&keyspace), [Read::Absent, spared(), Read::NotKept, spared()]);
        assert_eq!(dropped_below(&keyspace), compacted + 1);
        settle(&keyspace);
        machine = machine.after_power_cut(CrashStyle::Sectors);
        keyspace = open(&machine);
    }

    replace(&keyspace, "object", "o");
    for _ in 0..2 {
        assert_eq!(reads(&keyspace), [Read::Absent, Read::Absent, Read::NotKept, Read::Absent]);
        settle(&keyspace);
    }
    assert_eq!(keyspace.history().key_at(RevisionPair { main: Revision(old[0]), sub: 0 }), Ok(None));
}
