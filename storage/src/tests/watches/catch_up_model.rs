//! Watches of every width share streams, fall behind and catch up, and get exactly the events of a model.
//!
//! Most changes concern a few busy keys. So narrow watches are served from the index, and wide ones by a scan.

use std::collections::BTreeMap;

use super::*;
use crate::fs::sim::Prng;

/// A change, and the version that it replaces.
struct Written {
    change: Change,
    previous: Option<Change>,
}

struct ModelWatch {
    spec: WatchSpec,
    /// The watch has had its events below this index of `Run::written`.
    position: usize,
    /// The revision that the last message has promised to be complete.
    complete_upto: Revision,
    is_ended: bool,
}

struct Run {
    random: Prng,
    keyspace: Keyspace,
    streams: Vec<(WatchStream, Vec<ModelWatch>)>,
    live: BTreeMap<Bytes, Change>,
    written: Vec<Written>,
    compacted: Revision,
    events: usize,
}

impl Run {
    fn new(seed: u64) -> Run {
        let options = Options { memtable_bytes: 512 << 10, memtable_changes: 600, ..small() };
        let keyspace = Keyspace::open(&dir(), options, Machine::new(seed).environment()).unwrap();
        keyspace.compress_values(seed.is_multiple_of(2)).unwrap();
        if seed % 4 < 2 {
            let policy = HistoryPolicy { bytes_max: Some(u64::MAX), ..HistoryPolicy::new(Duration::from_secs(3600)) };
            keyspace.keep_history(Some(policy)).unwrap();
        }

        let streams = (0..6).map(|_| (keyspace.server().watch_stream(), Vec::new())).collect();
        let (live, written) = Default::default();
        Run { random: Prng::new(seed), keyspace, streams, live, written, compacted: Revision(0), events: 0 }
    }

    /// Some keys are prefixes of others, and some have the zero byte that the index escapes.
    fn name(&mut self) -> String {
        let folder = ["a/", "a/\0", "b/", "c/"][self.random.below(4) as usize];
        let keys = if self.random.chance(30) { 2 } else { 60 };
        format!("{folder}{}", self.random.below(keys))
    }

    fn range(&mut self) -> KeyRange {
        let name = self.name();
        match self.random.below(10) {
            0..5 => KeyRange::single(key(&name)),
            5..8 => KeyRange::prefix(key(&name)),
            8 => KeyRange::prefix(key(&name[..2])),
            _ => KeyRange { start: key(&name), end: RangeEnd::Open },
        }
    }

    fn put_some(&mut self) {
        let mut names: Vec<String> = (0..=self.random.below(5)).map(|_| self.name()).collect();
        names.extend((0..self.random.below(30)).map(|number| format!("/busy/{number}")));
        names.sort();
        names.dedup();
        let first = self.random.below(names.len() as u64) as usize;
        names.rotate_left(first);
        self.put_all(names);
    }

    fn put_all(&mut self, names: Vec<String>) {
        let mut puts = Vec::new();
        for name in names {
            let large = if name.starts_with('/') { 100 } else { 30_000 };
            let len = [0, 20, 20, 20, 64, 65, 3000, large][self.random.below(8) as usize];
            puts.push((name, Bytes::from(vec![self.random.next_u64() as u8; len])));
        }
        let success = puts.iter().map(|(name, value)| Op::Put(put(name, value.clone()))).collect();
        let main = self.keyspace.txn(Txn { success, ..Txn::default() }).wait().unwrap().revision;

        for (sub, (name, value)) in (0..).zip(puts) {
            let key = Bytes::from(name);
            let (create, version) = match self.live.get(&key).map(|change| &change.kind) {
                Some(ChangeKind::Put { create, version, .. }) => (*create, version + 1),
                _ => (main, 1),
            };
            let kind = ChangeKind::Put { create, version, lease: 0, value };
            let change = Change { key: key.clone(), at: RevisionPair { main, sub }, kind };
            self.written.push(Written { previous: self.live.insert(key, change.clone()), change });
        }
    }

    fn delete_some(&mut self) {
        let range = self.range();
        self.delete(range);
    }

    fn delete(&mut self, range: KeyRange) {
        let keys: Vec<Bytes> = self.live.keys().filter(|key| range.contains(key)).cloned().collect();
        let main = self.keyspace.delete_range(DeleteRange { range, prev_kv: false }).wait().unwrap().revision;
        for (sub, key) in (0..).zip(keys) {
            let previous = self.live.remove(&key);
            let change = Change { key, at: RevisionPair { main, sub }, kind: ChangeKind::Tombstone };
            self.written.push(Written { change, previous });
        }
    }

    /// A revision that is not compacted, and often the oldest one.
    fn past_revision(&mut self) -> Revision {
        let oldest = self.compacted.0.max(1);
        let ahead = self.random.below((self.keyspace.revision().0 - oldest + 1) as u64) as i64;
        Revision(if self.random.chance(30) { oldest } else { oldest + ahead })
    }

    fn compact(&mut self) {
        let revision = self.past_revision();
        if revision > self.compacted {
            self.keyspace.compact(revision).wait().unwrap();
            self.compacted = revision;
            if self.random.chance(70) {
                self.keyspace.flush().unwrap();
                self.keyspace.maintenance().wait_swept(revision).unwrap();
            }
        }
    }

    fn watch(&mut self, stream: usize) {
        let range = self.range();
        self.watch_range(stream, range);
    }

    fn watch_range(&mut self, stream: usize, range: KeyRange) {
        let start = self.past_revision();
        let spec = WatchSpec {
            start: StartAt::Revision(start.0),
            prev_kv: self.random.chance(40),
            no_put: self.random.chance(10),
            no_delete: self.random.chance(10),
            ..WatchSpec::new(range)
        };
        let position = self.written.partition_point(|written| written.change.at.main < start);
        let (stream, watches) = &mut self.streams[stream];
        stream.create(spec.clone());
        watches.push(ModelWatch { spec, position, complete_upto: Revision(start.0 - 1), is_ended: false });
    }

    /// Takes one step of the catch-up, and compares the stream's messages with the model.
    fn step(&mut self, stream: usize) {
        let (stream, watches) = &mut self.streams[stream];
        // The hub has made the waiting events. It may have seen an older compacted revision than the step will.
        let waiting = stream.take();
        stream.catch_up().unwrap();

        for message in waiting.into_iter().chain(stream.take()) {
            match message {
                WatchMessage::Events { id, revision, events } => {
                    let watch = &mut watches[id.0 as usize];
                    assert!(!watch.is_ended && revision > watch.complete_upto);
                    let expected = watch.advance(&self.written, revision);
                    assert!(events.iter().map(|event| event.change.at).eq(expected.iter().map(|one| one.change.at)));

                    for (event, Written { change, previous }) in events.iter().zip(expected) {
                        assert_eq!(*event.change, *change);
                        let may_lack_previous = change.at.main <= self.compacted && event.prev.is_none();
                        let previous = if watch.spec.prev_kv && !may_lack_previous { previous.as_ref() } else { None };
                        assert_eq!(event.prev.as_deref(), previous);
                    }
                    self.events += events.len();
                }
                WatchMessage::Compacted { id, compacted } => {
                    let watch = &mut watches[id.0 as usize];
                    assert!(watch.complete_upto.next() < compacted && compacted <= self.compacted);
                    watch.is_ended = true;
                }
                WatchMessage::Created { .. } => {}
                other => panic!("{other:?}"),
            }
        }
    }

    /// Lets a stream catch up fully, checks that none of its watches lacks an event, and replaces it.
    fn finish(&mut self, stream: usize) {
        let revision = self.keyspace.revision();
        block_on(self.keyspace.inner.hub.wait_for(revision));
        self.step(stream);
        while self.streams[stream].0.is_behind() {
            self.step(stream);
        }

        let fresh = (self.keyspace.server().watch_stream(), Vec::new());
        for mut watch in std::mem::replace(&mut self.streams[stream], fresh).1 {
            assert!(watch.is_ended || watch.advance(&self.written, revision).is_empty(), "{:?}", watch.spec);
        }
    }
}

impl ModelWatch {
    /// Returns the watch's further events up to `revision`.
    fn advance<'a>(&mut self, written: &'a [Written], revision: Revision) -> Vec<&'a Written> {
        let end = written.partition_point(|written| written.change.at.main <= revision);
        let passed = &written[std::mem::replace(&mut self.position, end)..end];
        self.complete_upto = revision;

        let is_event = |Written { change, .. }: &&Written| {
            let is_filtered = if change.is_tombstone() { self.spec.no_delete } else { self.spec.no_put };
            self.spec.range.contains(&change.key) && !is_filtered
        };
        passed.iter().filter(is_event).collect()
    }
}

#[test]
fn watches_by_index_and_by_scan_get_the_events_of_the_model() {
    for seed in seeds(4) {
        let mut run = Run::new(seed);
        for _ in 0..1500 {
            let stream = run.random.below(run.streams.len() as u64) as usize;
            match run.random.below(200) {
                0..110 => run.put_some(),
                110..120 => run.delete_some(),
                120..150 => run.watch(stream),
                150..180 => run.step(stream),
                180..196 => run.finish(stream),
                196..198 => run.keyspace.flush().unwrap(),
                _ => run.compact(),
            }
        }

        (0..run.streams.len()).for_each(|stream| run.finish(stream));
        assert!(run.events > 1000, "only {} events were compared", run.events);
    }
}

#[test]
fn watches_that_share_their_searches_get_the_events_of_the_model() {
    let numbered = |prefix: &str, count: usize| (0..count).map(|number| format!("{prefix}{number}")).collect();
    for seed in seeds(4) {
        let mut run = Run::new(seed);
        // So many quiet keys make the index too slow for these ranges. Two of them begin with the same key.
        for folder in ["a/", "b/"] {
            (0..6).for_each(|part| run.put_all(numbered(&format!("{folder}quiet/{part}/"), 100)));
        }
        let both = KeyRange { start: key("a/"), end: RangeEnd::Open };
        let ranges = [KeyRange::prefix(key("a/")), KeyRange::prefix(key("b/")), both];

        for _ in 0..1500 {
            let stream = run.random.below(run.streams.len() as u64) as usize;
            let name = run.name();
            match run.random.below(200) {
                0..40 => run.put_all(numbered("/busy/", 50)),
                40..50 => run.put_all(vec!["/busy/before".to_owned(), name, "/busy/after".to_owned()]),
                50..60 => run.delete(KeyRange::single(key(&name))),
                60..115 => {
                    let range = ranges[run.random.below(3) as usize].clone();
                    run.watch_range(stream, range);
                }
                115..145 => run.step(stream),
                145..196 => run.finish(stream),
                196..198 => run.keyspace.flush().unwrap(),
                _ => run.compact(),
            }
        }

        (0..run.streams.len()).for_each(|stream| run.finish(stream));
        assert!(run.events > 1000, "only {} events were compared", run.events);
    }
}
