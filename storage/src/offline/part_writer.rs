//! Flushes one part of an import on a thread of its own, while the caller fills the next.
//!
//! Reading, compressing and writing each take about a third of an import's CPU time, so each has a thread.

use std::sync::Arc;
use std::thread::{self, JoinHandle};

use super::part_compressor::PartCompressor;
use crate::db::{Base, Garbage};
use crate::memtable::PartData;
use crate::model::change::Change;
use crate::model::error::Error;

/// A base with at most one flush under way.
#[derive(Debug)]
pub(super) struct PartWriter {
    base: Arc<Base>,
    running: Option<JoinHandle<Result<(), Error>>>,
    /// That of the part which is being filled, from its first change on.
    compressor: Option<PartCompressor>,
}

impl PartWriter {
    pub(super) fn new(base: Base) -> PartWriter {
        PartWriter { base: Arc::new(base), running: None, compressor: None }
    }

    /// Adds a change to the part that is written next, and begins to compress its value. Errors: `Io`.
    pub(super) fn push(&mut self, part: &mut PartData, change: Change) -> Result<(), Error> {
        let compressor = match &mut self.compressor {
            Some(compressor) => compressor,
            none => none.insert(PartCompressor::start()?),
        };
        let change = Arc::new(change);
        compressor.add(Arc::clone(&change));
        part.push_shared(change);
        Ok(())
    }

    /// Begins to flush `part`, after the part before it. Errors: those of that earlier flush; `Io`.
    pub(super) fn write(&mut self, part: PartData) -> Result<(), Error> {
        let base = self.settled()?;
        let compressor = self.compressor.take();
        let flush = move || {
            let values = compressor.map(PartCompressor::finish).unwrap_or_default();
            let garbage = base.reserve(&part, Garbage::Drop)?;
            base.flush_compressed(&part, garbage, values).map(drop)
        };
        let spawned = thread::Builder::new().name("import".to_owned()).spawn(inherit!(flush));
        self.running = Some(spawned.map_err(|error| Error::io("start the import thread", &error))?);
        Ok(())
    }

    /// The base, once it has all parts. Errors: those of the last flush.
    pub(super) fn settled(&mut self) -> Result<Arc<Base>, Error> {
        if let Some(running) = self.running.take() {
            running.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        }
        Ok(Arc::clone(&self.base))
    }

    /// Ends all writes to the file.
    pub(super) fn halt(&mut self) {
        // An import that is given up needs no outcome.
        drop(self.running.take().map(JoinHandle::join));
        drop(self.compressor.take().map(PartCompressor::finish));
        self.base.halt();
    }
}
