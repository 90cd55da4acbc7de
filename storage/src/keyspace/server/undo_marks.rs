//! Marks the transactions of an undo, so that a later undo can tell them from other people's writes.

use crate::db::Feature;
use crate::keyspace::handles::ServerHandle;
use crate::wal::LogVersion;

impl ServerHandle<'_> {
    /// True if `OnBehalf::commit_undo` may be used. That is so once all members know its command, and the database file
    /// announces it. The first call blocks for that commit; on a full disk the answer is false.
    pub fn prepare_undo_mark(self) -> bool {
        let shared = &self.0.inner.shared;
        if !shared.sequencer.knows(LogVersion::UNDO_MARKS) {
            return false;
        }

        shared.publish_db(|head| head.undo_marks_asked = !head.sources.db.has_feature(Feature::UndoMarks));
        shared.wait_for_db(|head| {
            let is_announced = head.sources.db.has_feature(Feature::UndoMarks);
            let is_hopeless = shared.over().is_some() || head.disk.is_commit_blocked();
            if is_announced || is_hopeless { Some(is_announced) } else { None }
        })
    }
}
