//! The writes that a store has acknowledged, and the reads that must show them.

use std::collections::BTreeMap;

use bytes::Bytes;
use kit::Rng;
use storage::{Compare, Error, KeyRange, KeyValue, LeaseId, Put, RangeRequest, Revision, Txn};

use super::store::Store;

const KEYS: usize = 150;
const LEASE: LeaseId = LeaseId(7);

type Keys = BTreeMap<Bytes, KeyValue>;

/// Errors of its methods are wrong answers.
#[derive(Clone)]
pub(super) struct Ledger {
    keys: Keys,
    revision: i64,
    /// A past revision, with its keys.
    past: (i64, Keys),
    /// The key of each revision after that one.
    changed: Vec<Bytes>,
    /// A revision that only kept history can read, with its keys.
    kept: Option<(Revision, Keys)>,
    /// The state if the last write, whose outcome is unknown, has taken effect.
    unsure: Option<Box<Ledger>>,
    pub(super) refusals: usize,
    pub(super) last_refusal: Option<Error>,
}

fn key(number: usize) -> Bytes {
    format!("/registry/things/{number:03}").into()
}

/// Values lie beside their key, in a row of their own, in chunks, or in the WAL.
fn value(rng: &mut Rng) -> Vec<u8> {
    match rng.below(40) {
        0 => rng.bytes(9000),
        1..4 => rng.bytes(8).repeat(300),
        4..16 => rng.bytes(200),
        _ => rng.bytes(20),
    }
}

impl Ledger {
    pub(super) fn new(store: &Store) -> Ledger {
        store.keyspace.compress_values(true).unwrap();
        store.wait(store.keyspace.lease_grant(Some(LEASE), 1_000_000)).unwrap();
        let (keys, past, kept) = Default::default();
        Ledger { keys, revision: 1, past, changed: Vec::new(), kept, unsure: None, refusals: 0, last_refusal: None }
    }

    /// Puts values that stay in their segments, which become value files.
    pub(super) fn write_large(&mut self, store: &Store, rng: &mut Rng, count: usize) {
        for _ in 0..count {
            let key = key(rng.below(KEYS));
            let value = rng.bytes(9000);
            store.wait(store.keyspace.put(Put::new(&key, &value).unwrap())).unwrap();
            self.put(&key, value, 0);
            store.tick();
        }
    }

    pub(super) fn revision(&self) -> Revision {
        Revision(self.revision)
    }

    pub(super) fn remember_revision(&mut self) {
        self.past = (self.revision, self.keys.clone());
        self.changed.clear();
    }

    pub(super) fn remember_kept_revision(&mut self) {
        self.kept = Some((self.revision(), self.keys.clone()));
    }

    /// The answer; `None` if the store refuses as a corrupt store may.
    pub(super) fn accept<T>(&mut self, answer: Result<T, Error>) -> Result<Option<T>, String> {
        match answer {
            Ok(answer) => Ok(Some(answer)),
            Err(error) if is_panic(&error) => Err(error.to_string()),
            Err(error) if error.is_final() || matches!(error, Error::CorruptAlarm | Error::Stopped) => {
                self.refusals += 1;
                self.last_refusal = Some(error);
                Ok(None)
            }
            Err(error) => Err(format!("it refuses with: {error}")),
        }
    }

    fn expect<T: PartialEq>(&mut self, what: &str, answer: Result<T, Error>, right: T) -> Result<(), String> {
        match self.accept(answer)? {
            Some(answer) if answer != right => Err(format!("a wrong answer for {what}")),
            _ => Ok(()),
        }
    }

    /// Puts, deletes, and creates keys if they are missing, as a lock does.
    pub(super) fn write(&mut self, store: &Store, rng: &mut Rng, count: usize) -> Result<(), String> {
        let keyspace = &store.keyspace;
        for _ in 0..count {
            if self.unsure.is_some() {
                break;
            }

            let key = key(rng.below(KEYS));
            let value = value(rng);
            let exists = self.keys.contains_key(&key);
            let put = Put::new(&key, &value).unwrap();
            let mut after = self.clone();
            let revision = match rng.below(10) {
                0 => {
                    after.delete(&key);
                    store.wait(keyspace.delete(&key)).map(|reply| reply.revision)
                }
                1..4 => {
                    if !exists {
                        after.put(&key, value, LEASE.0);
                    }
                    let create = Txn::new().when(Compare::missing(&key).unwrap()).then(put.with_lease(LEASE));
                    store.wait(keyspace.txn(create)).map(|reply| reply.revision)
                }
                _ => {
                    after.put(&key, value, 0);
                    store.wait(keyspace.put(put)).map(|reply| reply.revision)
                }
            };

            let is_unknown = revision == Err(Error::OutcomeUnknown);
            match self.accept(revision)? {
                Some(revision) if revision.0 == after.revision => *self = after,
                Some(revision) => return Err(format!("a write of {key:?} has revision {revision}")),
                None if is_unknown => self.unsure = Some(Box::new(after)),
                None => {}
            }
        }
        Ok(())
    }

    fn put(&mut self, key: &Bytes, value: Vec<u8>, lease: i64) {
        self.revision += 1;
        let (create_revision, version) =
            self.keys.get(key).map_or((self.revision, 1), |old| (old.create_revision, old.version + 1));
        let value = value.into();
        let new = KeyValue { key: key.clone(), create_revision, mod_revision: self.revision, version, value, lease };
        self.keys.insert(key.clone(), new);
        self.changed.push(key.clone());
    }

    fn delete(&mut self, key: &Bytes) {
        if self.keys.remove(key).is_some() {
            self.revision += 1;
            self.changed.push(key.clone());
        }
    }

    /// Reads every key, present or not, the lists, the lease and the changes that a watch would get.
    pub(super) fn read(&mut self, store: &Store) -> Result<(), String> {
        let keyspace = &store.keyspace;
        let revision = keyspace.revision().0;
        if let Some(after) = self.unsure.take_if(|after| after.revision == revision) {
            *self = Ledger { refusals: self.refusals, ..*after };
        }
        if revision != self.revision {
            return Err(format!("it is at revision {revision}, and has acknowledged {}", self.revision));
        }

        for key in (0..KEYS).map(key) {
            self.expect("a get", keyspace.get(&key), self.keys.get(&key).cloned())?;
        }

        let all = || RangeRequest::new(KeyRange::all());
        let list = |request| keyspace.range(&request).map(|reply| reply.kvs);
        self.expect("a list", list(all()), self.keys.values().cloned().collect())?;
        self.expect("a count", keyspace.range(&all().count_only()).map(|reply| reply.count), self.keys.len() as i64)?;
        self.expect(
            "the past",
            list(all().at_revision(Revision(self.past.0))),
            self.past.1.values().cloned().collect(),
        )?;

        if let Some((revision, keys)) = self.kept.clone() {
            self.expect("the kept history", kept_at(store, revision), keys.into_values().collect())?;
        }

        let attached = keyspace.lease_time_to_live(LEASE, true).map(|lease| lease.map(|lease| lease.keys));
        let leased = self.keys.values().filter(|kv| kv.lease == LEASE.0).map(|kv| kv.key.clone());
        self.expect("the keys of a lease", attached, Some(leased.collect()))?;
        self.expect("the changes", self.changed_keys(store), self.changed.clone())
    }

    fn changed_keys(&self, store: &Store) -> Result<Vec<Bytes>, Error> {
        let mut keys = Vec::new();
        let mut from = Revision(self.past.0 + 1);
        loop {
            let changes = store.keyspace.server().stored_changes(from, Revision(self.revision), 16 << 10)?;
            let Some(last) = changes.last() else { return Ok(keys) };
            from = last.at.main.next();
            keys.extend(changes.iter().map(|change| change.key.clone()));
        }
    }
}

fn kept_at(store: &Store, revision: Revision) -> Result<Vec<KeyValue>, Error> {
    let view = store.keyspace.history();
    let (found, _) = view.scan(&KeyRange::all(), revision, usize::MAX)?;
    found.iter().filter(|version| !version.is_deletion()).map(|version| view.fetch(version)).collect()
}

/// True for a contained panic: one of the store, or one of redb, whose text no user sees.
pub(super) fn is_panic(error: &Error) -> bool {
    ["panicked", "a page cannot be decoded"].iter().any(|sign| error.to_string().contains(sign))
}
