//! An environment on the simulated disk in which the same writes give the same bytes.

use std::path::Path;
use std::sync::{Arc, Mutex};

use crate::fs::SimFs;
use crate::fs::sim::Prng;
use crate::locks::lock;
use crate::model::env::Entropy;
use crate::model::manual_clock::ManualClock;
use crate::model::options::Environment;

#[derive(Debug)]
struct SeededEntropy(Mutex<Prng>);

pub(crate) fn environment(disk: &SimFs, dir: &Path) -> Environment {
    let entropy = SeededEntropy(Mutex::new(Prng::new(seed(disk, dir))));
    Environment { fs: Arc::new(disk.clone()), clock: Arc::new(ManualClock::new()), entropy: Arc::new(entropy) }
}

/// A constant seed would give every start the ids of the start before: a new lease would get the id of a revoked one. So
/// the seed is a hash of the files. It skips database files, which are large: every write changes the WAL too.
fn seed(disk: &SimFs, dir: &Path) -> u64 {
    let mut hash = blake3::Hasher::new();
    hash.update(dir.as_os_str().as_encoded_bytes());

    for file in disk.files() {
        if file.extension().is_none_or(|extension| extension != "redb") {
            hash.update(&disk.contents(&file).unwrap_or_default());
        }
    }
    u64::from_le_bytes(*hash.finalize().as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

impl Entropy for SeededEntropy {
    fn next_u64(&self) -> u64 {
        lock(&self.0).next_u64()
    }
}
