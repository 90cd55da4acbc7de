//! Reads changes in revision order, as a watch does: from the database file, then from the frozen memtable, then from
//! the active one.

use std::sync::Arc;

use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::read::Sources;

impl Sources {
    /// The next changes from the revision `from` up to `upto`: whole revisions, of about `max_bytes`. They all come
    /// from one source, so call again until the result is empty.
    pub(crate) fn changes(&self, from: Revision, upto: Revision, max_bytes: usize) -> Result<Vec<Arc<Change>>, Error> {
        self.changes_cut(RevisionPair { main: from, sub: 0 }, upto, max_bytes, usize::MAX)
    }

    /// Like `changes`, but stops even within a revision once the changes weigh `cut_bytes`, which must be above 0.
    pub(crate) fn changes_cut(
        &self,
        from: RevisionPair,
        upto: Revision,
        max_bytes: usize,
        cut_bytes: usize,
    ) -> Result<Vec<Arc<Change>>, Error> {
        let flushed = self.db.applied().revision;
        if from.main <= flushed {
            let stored = self.db.changes_cut(from, upto.min(flushed), max_bytes, cut_bytes)?;
            if !stored.is_empty() {
                return Ok(stored);
            }
        }

        for memtable in self.frozen.iter().chain(std::iter::once(&self.active)) {
            let changes = memtable.changes(from, upto, max_bytes, cut_bytes);
            if !changes.is_empty() {
                return Ok(changes);
            }
        }
        Ok(Vec::new())
    }
}
