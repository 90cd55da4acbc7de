//! The raise of the revision after a recovery, so that no revision of a lost write is given out again.
//!
//! The members of a cluster have different clocks, and a survivor has frames that it has not applied yet. So a recovery
//! only *marks* the database file. A start that finds the mark logs a raise before it serves, and applying that removes
//! the mark. Mark and revision change in the same flush, so no crash loses the raise.
//!
//! Each member of a restored cluster may log a raise. A raise names the compacted revision that its writer saw, and
//! changes it, so only the first takes effect.
//!
//! A marked file has the feature `pending-raise`.

use crate::db::{Db, Garbage};
use crate::memtable::MemtableData;
use crate::memtable::rows::{RAISE_WRITER, RAISED, WriterRow};
use crate::model::error::Error;
use crate::model::types::{Position, Revision, WriterId};
use crate::mvcc::apply::recovery::RecoveredState;
use crate::mvcc::apply::{Reply, State};
use crate::mvcc::read::Sources;

/// Marks the database file of a closed store. `state` is what the store was recovered from, if the file does not show
/// it.
///
/// `last` ends the recovered frames. A raise among them belongs to an earlier recovery, and leaves this mark.
pub(crate) fn mark(db: &Db, state: Option<RecoveredState>, last: Position) -> Result<(), Error> {
    let applied = db.reader()?.applied();
    let state = state.unwrap_or(RecoveredState { revision: applied.revision, time_ms: applied.time_ms });
    let generation = state.revision.max(Revision::FIRST).0.cast_unsigned();

    let mut memtable = MemtableData { applied, ..MemtableData::default() };
    memtable.writers.insert(RAISE_WRITER, WriterRow { generation, writer: WriterId(state.time_ms), number: last.0 });
    db.reserve(&memtable, Garbage::Leave)?;
    db.flush(&memtable, Garbage::Leave).map(drop)
}

impl State {
    /// What the store was recovered from, while its revision is yet to be raised.
    pub(crate) fn pending_raise(&self) -> Option<RecoveredState> {
        let row = self.writers.get(&RAISE_WRITER).filter(|row| **row != RAISED)?;
        Some(RecoveredState { revision: Revision(row.generation.cast_signed()), time_ms: row.writer.0 })
    }

    /// Raises the revision to `to` and compacts all below, if the compacted revision is still `compacted`.
    pub(crate) fn raise(&mut self, sources: &Sources, compacted: i64, to: i64) -> Reply {
        if self.applied.compacted.0 != compacted {
            return Reply::Done(self.applied.revision, false);
        }

        self.applied.revision = Revision(to).max(self.applied.revision.next());
        self.applied.compacted = self.applied.revision;

        let follows_recovery = |row: &WriterRow| self.applied.position.0 >= row.number;
        if self.writers.get(&RAISE_WRITER).is_some_and(follows_recovery) {
            self.writers.insert(RAISE_WRITER, RAISED);
            sources.active.write().writers.insert(RAISE_WRITER, RAISED);
        }
        Reply::Done(self.applied.revision, true)
    }
}
