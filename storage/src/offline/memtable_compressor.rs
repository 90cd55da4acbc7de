//! Compresses the values of an import's memtable on a thread of its own, while the memtable is being filled.

use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};

use crate::db::CompressedValues;
use crate::model::change::Change;
use crate::model::error::Error;

/// Changes go to the thread in batches of this weight, so that it wakes seldom.
const BATCH_BYTES: usize = 256 << 10;

/// The compression of one memtable. The size of the memtable limits its queue and its result.
#[derive(Debug)]
pub(super) struct MemtableCompressor {
    batch: Vec<Arc<Change>>,
    batch_bytes: usize,
    batches: mpsc::Sender<Vec<Arc<Change>>>,
    thread: JoinHandle<CompressedValues>,
}

impl MemtableCompressor {
    /// Errors: `Io`.
    pub(super) fn start() -> Result<MemtableCompressor, Error> {
        let (batches, received) = mpsc::channel::<Vec<Arc<Change>>>();
        let compress = move || {
            let mut values = CompressedValues::default();
            received.iter().flatten().for_each(|change| values.push(&change));
            values
        };
        let thread = thread::Builder::new().name("compress".to_owned()).spawn(inherit!(compress));
        let thread = thread.map_err(|error| Error::io("start the compression thread", &error))?;
        Ok(MemtableCompressor { batch: Vec::new(), batch_bytes: 0, batches, thread })
    }

    /// Takes the next change of the memtable.
    pub(super) fn add(&mut self, change: Arc<Change>) {
        self.batch_bytes += change.weight();
        self.batch.push(change);
        if self.batch_bytes >= BATCH_BYTES {
            self.send_batch();
        }
    }

    /// Waits for the values of all changes.
    pub(super) fn finish(mut self) -> CompressedValues {
        self.send_batch();
        drop(self.batches);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    fn send_batch(&mut self) {
        self.batch_bytes = 0;
        // Only a panic ends the thread early, and `finish` passes that on.
        drop(self.batches.send(std::mem::take(&mut self.batch)));
    }
}
