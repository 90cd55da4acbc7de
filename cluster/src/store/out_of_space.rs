//! Handles a full volume: frees the log entries that are flushed, and detects when there is space again.

use std::time::Duration;

use storage::wal::Wal;
use storage::{Error, Position};
use tracing::warn;

use super::RaftStore;
use crate::records::{HardRecord, RaftRecord, Reserve};

/// The pause between two attempts to write, while a starting member waits for space.
const FULL_PAUSE: Duration = Duration::from_millis(100);

impl RaftStore {
    /// True if a log write has failed with `NoSpace` even after old files were freed, and there is still no space for
    /// it.
    pub(crate) fn is_out_of_space(&self) -> bool {
        self.index().is_out_of_space
    }

    /// Writes `frame` and `hard`. If the volume is full, frees the WAL files whose entries are all flushed, and tries
    /// once more. If that also fails with `NoSpace`, `is_out_of_space` becomes true.
    pub(super) fn write_or_shed(&self, frame: Vec<RaftRecord>, hard: HardRecord) -> Result<(), Error> {
        let mut written = self.write(frame.clone(), hard, Reserve::Kept);
        if written == Err(Error::NoSpace) {
            self.shed()?;
            written = self.write(frame, hard, Reserve::Kept);
        }
        self.index().is_out_of_space = written == Err(Error::NoSpace);
        written
    }

    /// Writes `frame` and `hard`, and blocks for as long as the volume is full. Use it only before the member runs.
    pub(super) fn write_when_space(&self, frame: Vec<RaftRecord>, hard: HardRecord) -> Result<(), Error> {
        let mut warned = false;
        loop {
            match self.write_or_shed(frame.clone(), hard) {
                Err(Error::NoSpace) => {}
                written => return written,
            }
            if !std::mem::replace(&mut warned, true) {
                warn!("no space for the log: this member waits until the volume has free space");
            }
            std::thread::sleep(FULL_PAUSE);
        }
    }

    /// Checks whether the write that failed with `NoSpace` would fit now, without repeating that write. If it would,
    /// persists the commit index and returns true; the caller then rebuilds raft's state from this store. False means
    /// still no space.
    pub(crate) fn try_refused_write(&self) -> Result<bool, Error> {
        self.shed()?;
        let space = self.records().make_space_for_refused();
        match space.and_then(|()| self.write_or_shed(Vec::new(), self.hard())) {
            Err(Error::NoSpace) => Ok(false),
            written => written.map(|()| true),
        }
    }

    /// Makes space on the volume for the database file. Frees the WAL files whose entries are all flushed, and also
    /// deletes the spare files that the WAL keeps for reuse.
    pub(crate) fn shed_for_others(&self) -> Result<(), Error> {
        self.shed()?;
        let mut records = self.records();
        records.free_spares()?;
        self.index().disk_bytes = records.log.size_bytes();
        Ok(())
    }

    /// Frees the WAL files whose entries are all flushed. A lagging member that needs those entries has to fetch a
    /// snapshot.
    pub(super) fn shed(&self) -> Result<(), Error> {
        self.finish_order()?;
        self.rewrite_if_cut()?;
        let (last, needed) = {
            let index = self.index();
            let last = index.flushed.min(index.hard.commit);
            (last, index.slot(last + 1).map(|slot| slot.frame_position))
        };
        // On a full disk, only one `Point` record fits (`RESERVE_BYTES`), so write it only if the trim frees a file.
        let frees_a_file = self.records().has_file_before(needed);
        if let Some(point) = self.point_at(Position(last)).filter(|_| frees_a_file) {
            match self.write(vec![RaftRecord::Point(point, true)], self.hard(), Reserve::Used) {
                Err(Error::NoSpace) => {}
                written => written?,
            }
        }
        let needed = self.index().first_needed_frame();
        let mut records = self.records();
        while records.log.trim(needed)? {}
        self.index().disk_bytes = records.log.size_bytes();
        Ok(())
    }
}
