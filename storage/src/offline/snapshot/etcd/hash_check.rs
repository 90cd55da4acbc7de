//! Computes the SHA-256 of a snapshot on a thread of its own, and compares it with the one at the file's end.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::JoinHandle;

use sha2::{Digest, Sha256};

use crate::fs::File;
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::snapshot::{HASH_LEN, wrong};

/// Read at once, in bytes.
const STEP: usize = 1 << 20;

type Outcome = Result<[u8; HASH_LEN], Error>;

/// A check that runs or has ended. Dropping it ends its thread.
#[derive(Debug)]
pub(in crate::offline::snapshot) struct HashCheck {
    thread: Mutex<Option<JoinHandle<Outcome>>>,
    outcome: OnceLock<Outcome>,
    is_dropped: Arc<AtomicBool>,
}

impl HashCheck {
    /// Begins to hash the first `len` bytes. `compare` demands that the same hash follows them. Errors: `Io`.
    pub(super) fn start(file: Arc<dyn File>, len: u64, compare: bool) -> Result<HashCheck, Error> {
        let is_dropped = Arc::<AtomicBool>::default();
        let is_unwanted = Arc::clone(&is_dropped);
        let thread = std::thread::Builder::new().name("hash".to_owned());
        let thread = thread.spawn(move || hash(file.as_ref(), len, compare, &is_unwanted));
        let thread = thread.map_err(|error| Error::io("start the hash thread", &error))?;
        Ok(HashCheck { thread: Mutex::new(Some(thread)), outcome: OnceLock::new(), is_dropped })
    }

    /// Waits for the hash. Errors: `Corrupt`, `Io`.
    pub(in crate::offline::snapshot) fn wait(&self) -> Outcome {
        let join = || {
            let thread = lock(&self.thread).take().expect("only the first caller joins");
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        self.outcome.get_or_init(join).clone()
    }
}

impl Drop for HashCheck {
    fn drop(&mut self) {
        self.is_dropped.store(true, Ordering::Relaxed);
        drop(lock(&self.thread).take().map(JoinHandle::join));
    }
}

fn hash(file: &dyn File, len: u64, compare: bool, is_unwanted: &AtomicBool) -> Outcome {
    let read = |at, part: &mut [u8]| file.read_at(at, part).map_err(|error| Error::io("reading a snapshot", &error));
    let mut hasher = Sha256::new();
    let mut buffer = Vec::new();
    for at in (0..len).step_by(STEP) {
        if is_unwanted.load(Ordering::Relaxed) {
            return Err(Error::Stopped);
        }
        buffer.resize(usize::try_from(len - at).unwrap_or(STEP).min(STEP), 0);
        read(at, &mut buffer)?;
        hasher.update(&buffer);
    }

    let found: [u8; HASH_LEN] = hasher.finalize().into();
    let mut stored_hash = [0; HASH_LEN];
    if compare {
        read(len, &mut stored_hash)?;
        if found != stored_hash {
            return Err(wrong("it does not match the SHA-256 at its end"));
        }
    }
    Ok(found)
}
