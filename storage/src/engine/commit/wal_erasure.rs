//! The committer's part in an erasure: only this thread may touch the WAL.

use crate::engine::commit::Committer;
use crate::model::types::Position;

impl Committer {
    /// Answers the requests to erase the WAL. If the WAL has failed, the next trim ends the keyspace.
    pub(super) fn erase_wal(&mut self) {
        while let Some(request) = self.shared.requests.erasures.take_first() {
            let is_erased = self.wal.erase(request.wanted, self.state.applied.digest);
            // The segment that was written to may be flushed already.
            self.trimmed = Position(0);
            request.answer(is_erased);
        }
    }
}
