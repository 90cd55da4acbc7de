//! Removes the outdated marks that flushes have left, in small commits.
//!
//! A flush removes more marks than it adds, which is enough under a steady load. But one compaction can outdate the
//! marks of months, a file of release 0.7.0 may contain millions, and an idle store does not flush.

use crate::engine::maintain::commit_space;
use crate::engine::shared::{Published, Shared};
use crate::model::error::Error;
use crate::model::types::Revision;

/// The most pages of marks that a step removes.
const STEP_PAGES: usize = 256;

/// The progress of the removal.
#[derive(Debug, Default)]
pub(super) struct OldMarks {
    /// No further step is due for the marks below this revision.
    done_below: Revision,
}

impl OldMarks {
    /// True if more marks may be outdated than a flush removes. A pin keeps them, because a backup reads them.
    pub(super) fn is_due(&self, head: &Published) -> bool {
        let db = &head.sources.db;
        db.may_have_backlog_of_marks() && db.marks_needed_from() > self.done_below && !head.retention.is_pinned()
    }

    /// Removes a batch of marks. Returns true if it has changed the database file. Errors: `Io`, `Corrupt`.
    pub(super) fn step(&mut self, shared: &Shared) -> Result<bool, Error> {
        let reader = shared.view().sources.db;
        let needed_from = reader.marks_needed_from();
        let has_backlog = reader.has_backlog_of_marks()?;
        drop(reader);

        if has_backlog {
            match commit_space::reserve_sweep(shared, STEP_PAGES) {
                Ok(pages) => return shared.db().remove_outdated_marks(pages).map(|()| true),
                // Nobody waits for this task, so it gives way to those that free more space.
                Err(Error::NoSpace) => {}
                Err(error) => return Err(error),
            }
        }
        self.done_below = needed_from;
        Ok(false)
    }
}
