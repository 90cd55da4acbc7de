//! Flushes one memtable of an import on a thread of its own, while the caller fills the next.
//!
//! Reading, compressing and writing each take about a third of an import's CPU time, so each has a thread.

use std::sync::Arc;
use std::thread::{self, JoinHandle};

use super::memtable_compressor::MemtableCompressor;
use crate::db::{Db, Garbage};
use crate::memtable::MemtableData;
use crate::model::change::Change;
use crate::model::error::Error;

/// A database file with at most one flush under way.
#[derive(Debug)]
pub(super) struct MemtableWriter {
    db: Arc<Db>,
    running: Option<JoinHandle<Result<(), Error>>>,
    /// That of the memtable which is being filled, from its first change on.
    compressor: Option<MemtableCompressor>,
}

impl MemtableWriter {
    pub(super) fn new(db: Db) -> MemtableWriter {
        MemtableWriter { db: Arc::new(db), running: None, compressor: None }
    }

    /// Adds a change to the memtable that is written next, and begins to compress its value. Errors: `Io`.
    pub(super) fn push(&mut self, memtable: &mut MemtableData, change: Change) -> Result<(), Error> {
        let compressor = match &mut self.compressor {
            Some(compressor) => compressor,
            none => none.insert(MemtableCompressor::start()?),
        };
        let change = Arc::new(change);
        compressor.add(Arc::clone(&change));
        memtable.push_shared(change);
        Ok(())
    }

    /// Begins to flush `memtable`, after the memtable before it. Errors: those of that earlier flush; `Io`.
    pub(super) fn write(&mut self, memtable: MemtableData) -> Result<(), Error> {
        let db = self.settled()?;
        let compressor = self.compressor.take();
        let flush = move || {
            let values = compressor.map(MemtableCompressor::finish).unwrap_or_default();
            let garbage = db.reserve(&memtable, Garbage::Drop)?;
            db.flush_compressed(&memtable, garbage, values).map(drop)
        };
        let spawned = thread::Builder::new().name("import".to_owned()).spawn(inherit!(flush));
        self.running = Some(spawned.map_err(|error| Error::io("start the import thread", &error))?);
        Ok(())
    }

    /// The database file, once it has all memtables. Errors: those of the last flush.
    pub(super) fn settled(&mut self) -> Result<Arc<Db>, Error> {
        if let Some(running) = self.running.take() {
            running.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        }
        Ok(Arc::clone(&self.db))
    }

    /// Ends all writes to the file.
    pub(super) fn halt(&mut self) {
        // An import that is given up needs no outcome.
        drop(self.running.take().map(JoinHandle::join));
        drop(self.compressor.take().map(MemtableCompressor::finish));
        self.db.halt();
    }
}
