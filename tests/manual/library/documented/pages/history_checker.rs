//! docs/develop/test-tools.md, "History checker".

use history::*;

/// The store is a log of puts. A crash loses the unsynced end.
#[derive(Default)]
struct ToyStore {
    log: Vec<Event>,
    synced: usize,
    faulty: bool,
}

impl ToyStore {
    fn put(&mut self, Put { key, value, lease, .. }: Put) -> i64 {
        let revision = self.log.len() as i64 + 2;
        let old = self.log.iter().rfind(|event| event.key == key).and_then(|event| event.kv.as_ref());
        let (create_revision, version) = old.map_or((revision, 1), |old| (old.create_revision, old.version + 1));
        let kv = KeyValue { key: key.clone(), value, create_revision, mod_revision: revision, version, lease };
        self.log.push(Event { revision, key, kv: Some(kv), prev: None });
        // The fault: the first put of a key is answered without a sync.
        if !self.faulty || version > 1 {
            self.synced = self.log.len();
        }
        revision
    }

    fn crash(&mut self) {
        self.log.truncate(self.synced);
    }
}

fn run(mut seed: u64, faulty: bool) -> Result<Report, Violation> {
    let (mut store, mut operations) = (ToyStore { faulty, ..ToyStore::default() }, Vec::new());
    for step in 0..20_u64 {
        seed = seed.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        let put = Put { key: vec![b'a' + (seed >> 62) as u8], value: step.to_string().into(), lease: 0, prev_kv: false };
        let outcome = Outcome::Ok(store.put(put.clone()), Body::Put(None));
        let [call, back] = [1, 2].map(|n| Moment { order: 2 * step + n, ms: step });
        operations.push(Operation { client: 0, call, back, request: Request::Put(put), outcome });
        if (seed >> 32) % 20 == 0 {
            store.crash();
        }
    }
    let history = History { journal: store.log, operations, watches: Vec::new() };
    check(&history, &Options { session_monotone: true, prev_kv_always: false })
}

fn main() {
    let (seed, violation) = (0..100).find_map(|seed| Some((seed, run(seed, true).err()?))).expect("the fault is found");
    println!("seed {seed}: {violation}");
    assert!((0..100).all(|seed| run(seed, false).is_ok()));
}

// The page's program ends here.

#[test]
fn the_program_runs() {
    main();
}
