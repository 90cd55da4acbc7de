//! Finds the revision that was current at a time of day.

use crate::keyspace::Keyspace;
use crate::keyspace::handles::ServerHandle;
use crate::model::error::Error;
use crate::model::types::Revision;

impl Keyspace {
    /// The revision that the store had reached at a wall-clock time, in milliseconds since 1970; `None` before the
    /// first change. Exact to a second: one mark a second at most is kept. Blocks on the disk.
    /// Errors: `Io`, `Corrupt`, `Stopped`.
    pub fn revision_at(&self, time_ms: u64) -> Result<Option<Revision>, Error> {
        if self.history().undated_at(time_ms)?.is_some() {
            return Ok(None);
        }
        Ok(self.while_open(|| self.inner.shared.view().sources.mark_at(time_ms))?.map(|(_, revision)| revision))
    }
}

impl ServerHandle<'_> {
    /// The time of day by which the kept history is dated, in milliseconds since 1970.
    pub fn wall_ms(self) -> u64 {
        self.0.inner.shared.clock.wall_ms()
    }
}
