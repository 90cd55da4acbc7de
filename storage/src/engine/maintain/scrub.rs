//! The scrub rereads the database file and the WAL from disk to find corruption, one step per request.
//!
//! The maintenance thread scrubs between flushes, so no commit runs meanwhile. The caller sets the pace.
//!
//! A corrupt page ends the writes. Corruption that a reader of the database file would not notice ends the keyspace.
//! Other corruption is only reported:
//!
//! - A row that is altered but in its place: every read of the row fails.
//! - A flushed frame of the WAL: only values that the database file points to are read again, and the database file's
//!   scrub checks those.
//! - An unflushed frame: its changes are still in memory, so the scrub requests a flush. Until the next start
//!   no value is left in the WAL.

use std::time::Duration;

use crate::engine::shared::Shared;
use crate::model::error::Error;
use crate::model::reply::ScrubStep;
use crate::model::types::Position;
use crate::wal::{WalCorruption, WalScrub};

/// The pause between two checks that the database file is in its place.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The maintenance thread's scrub state.
#[derive(Debug, Default)]
pub(crate) struct ScrubRun {
    /// None if the WAL is not on this disk.
    wal: Option<WalScrub>,
    /// The database file is finished; the next step reads the WAL.
    at_wal: bool,
    /// When the database file was last looked at, on the monotonic clock.
    looked: Duration,
}

impl ScrubRun {
    pub(crate) fn new(wal: Option<WalScrub>) -> ScrubRun {
        ScrubRun { wal, ..ScrubRun::default() }
    }

    /// Errors: `Corrupt` if a single node's database file takes no more commits. A member goes on until its next
    /// commit, so that the leader can choose when it steps out for a snapshot.
    pub(crate) fn check_file(&mut self, shared: &Shared) -> Result<(), Error> {
        let db = shared.db();
        let now = shared.clock.monotonic();
        let is_due = now >= self.looked + LOOK_INTERVAL;
        if is_due {
            self.looked = now;
        }

        let writable = if is_due { db.check_writable() } else { db.verdict().check_writable() };
        if shared.sequencer.is_shared() { Ok(()) } else { writable }
    }

    /// Serves the oldest request. Errors, final: `Corrupt` and `Io` of the database file.
    pub(crate) fn step(&mut self, shared: &Shared) -> Result<(), Error> {
        let Some(request) = shared.requests.scrubs.take_first() else { return Ok(()) };
        let bytes_max = request.wanted;
        let done = if self.at_wal { Ok(self.wal_step(shared, bytes_max)) } else { self.db_step(shared, bytes_max) };
        let fatal = done.as_ref().err().cloned();
        request.answer(done);
        fatal.map_or(Ok(()), Err)
    }

    fn db_step(&mut self, shared: &Shared, bytes_max: usize) -> Result<ScrubStep, Error> {
        let did = shared.db().scrub_step(bytes_max)?;
        self.at_wal = did.done && self.wal.is_some();
        Ok(ScrubStep {
            rows: did.rows,
            frames: 0,
            bytes_read: did.bytes_read,
            damage: did.damage,
            done: did.done && !self.at_wal,
        })
    }

    /// Scrubs one step of the WAL. Corruption is not fatal, because this process has already applied those frames.
    fn wal_step(&mut self, shared: &Shared, bytes_max: usize) -> ScrubStep {
        let (published, flushed) = {
            let head = shared.published();
            (head.position, head.sources.db.applied().position)
        };
        let Some(wal) = &mut self.wal else { return ScrubStep { done: true, ..ScrubStep::default() } };
        let did = wal.step(published, bytes_max);
        self.at_wal = !did.done;
        if did.damage.iter().any(|damage| damage.upto > flushed) {
            shared.db().value_files().close();
            shared.request_flush();
        }
        let has_value_files = !shared.db().used_files().is_empty();
        let damage = did.damage.into_iter().map(|damage| explained(damage, flushed, has_value_files)).collect();
        ScrubStep { rows: 0, frames: did.frames, bytes_read: did.bytes_read, damage, done: did.done }
    }
}

/// Adds the corrupt positions to the error, and whether the database file already contains them.
fn explained(damage: WalCorruption, flushed: Position, has_value_files: bool) -> Error {
    let WalCorruption { from, upto, error } = damage;
    let in_db = if has_value_files { "base has all of that, except for large values" } else { "base has all of that" };
    let means = if upto <= flushed { in_db } else { "it is brought to base from memory" };
    match error {
        Error::Corrupt { place, reason } => {
            Error::Corrupt { place, reason: format!("{reason} (positions {from} to {upto}: {means})") }
        }
        other => other,
    }
}
