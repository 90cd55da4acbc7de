//! Starts, advances and ends a defragmentation of the database file. `db/copy/defragmentation.rs` does the copying.
//!
//! The maintenance thread copies in steps between flushes, so nothing else changes the database file meanwhile. A
//! waiting memtable is flushed first. Before the next flush, the copy advances by two rows per flushed change. So the
//! copy finishes under any load, and the delay of a flush is bounded. During the last step, memtables wait as they do
//! behind a flush.
//!
//! The WAL is trimmed as usual. A restart opens the old database file until the copy reaches the same position and is
//! renamed over it. A crash leaves:
//!
//! - before the rename: the old database file, and a file that the next start removes;
//! - after it: either the database file under the name, both at the same position, with the WAL above it.
//!
//! An error in the copy, even an I/O error, only abandons the copy: no acknowledged data exists in the copy alone. From
//! the rename on, errors end the keyspace, because it is unknown which file a restart would open.

use std::sync::Arc;
use std::time::Duration;

use compaction::space::CopySpace;

use crate::db::{Db, Defragmentation, DefragmentationStep, Garbage};
use crate::engine::shared::{Published, Shared};
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::reply::Shrunk;

/// The rows to copy per flushed change. More than one, so that the copy catches up.
const ROWS_PER_CHANGE: u64 = 2;

/// How often to check whether the last reader of the old database file has gone.
const OLD_READERS_INTERVAL: Duration = Duration::from_millis(20);
/// A commit that lacks space waits so many of these intervals for that reader: enough for a list, but not a snapshot.
const OLD_READERS_CHECKS_MAX: usize = 50;

/// The maintenance thread's defragmentation state.
#[derive(Debug, Default)]
pub(crate) struct DefragmentationRun {
    running: Option<Running>,
    /// The replaced database file, kept until its last reader is gone. Releasing a large file is slow, and on this
    /// thread it delays no request.
    old: Option<Arc<Db>>,
    /// The least spare space since the last defragmentation failed. Until there is more, defragmentations start only on
    /// request.
    failed_with: Option<u64>,
    /// The size of the database file before values were relocated or recoded for a requested defragmentation.
    bytes_asked: Option<u64>,
}

#[derive(Debug)]
struct Running {
    defragmentation: Defragmentation,
    bytes_before: u64,
    begun: Duration,
    rows_behind: u64,
}

impl DefragmentationRun {
    /// True if a requested defragmentation may begin: the changes published before the request are flushed and swept.
    pub(crate) fn is_due(&self, shared: &Shared, head: &Published) -> bool {
        let flushed = head.sources.db.applied().position;
        self.running.is_none()
            && head.sources.frozen.is_none()
            && !head.retention.sweep_is_due()
            && shared.requests.defragmentations.any(|target| *target <= flushed)
    }

    /// True if the database file should be defragmented without a request: a later defragmentation might lack the
    /// space, or a flush lacks it now.
    pub(crate) fn saves_space(&self, head: &Published, flush_is_stuck: bool) -> bool {
        let space = head.disk.copy_space();
        let space = CopySpace { flush: if flush_is_stuck { u64::MAX } else { space.flush }, ..space };
        let may_succeed =
            self.failed_with.is_none_or(|spare| spare_bytes(head) > spare.saturating_add(head.disk.resume_margin()));
        self.running.is_none() && may_succeed && space.is_last_chance(head.disk.resume_margin())
    }

    /// Takes a new measurement. The one before a failure may not have shown the shortage yet.
    pub(crate) fn record_space(&mut self, shared: &Shared) {
        self.failed_with = self.failed_with.map(|spare| spare.min(spare_bytes(&shared.published())));
    }

    /// The disk bytes of the copy and of the replaced database file.
    pub(crate) fn bytes(&self) -> u64 {
        let copy = self.running.as_ref().map_or(0, |running| running.defragmentation.size_bytes());
        copy + self.old.as_ref().map_or(0, |old| old.size_bytes())
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// True if a defragmentation step must run before the next flush.
    pub(crate) fn comes_first(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.rows_behind > 0)
    }

    /// Whether a flush drops unreadable versions. They are kept during a defragmentation.
    pub(crate) fn garbage(&self) -> Garbage {
        if self.is_running() { Garbage::Leave } else { Garbage::Drop }
    }

    /// Records a flush of `changes` changes: the copy falls behind by `ROWS_PER_CHANGE` rows for each.
    pub(crate) fn flushed(&mut self, changes: usize) {
        if let Some(running) = &mut self.running {
            running.rows_behind += ROWS_PER_CHANGE * changes as u64;
        }
    }

    /// Remembers the size that a waiting request will report as the old one.
    pub(crate) fn record_size(&mut self, shared: &Shared) {
        let bytes = self.bytes_asked.unwrap_or_else(|| shared.db().size_bytes());
        self.bytes_asked = (!shared.requests.defragmentations.is_empty()).then_some(bytes);
    }

    /// Begins a copy, unless `obstacle` kept values compressed. On failure, all defragmentation requests get the error.
    pub(crate) fn begin(&mut self, shared: &Shared, obstacle: Option<Error>) {
        let db = shared.db();
        let bytes_before = self.bytes_asked.take().unwrap_or_else(|| db.size_bytes());
        match obstacle.map_or_else(|| Defragmentation::begin(&db), |error| Err(db.defragmentation_error(error))) {
            Ok(defragmentation) => {
                self.running =
                    Some(Running { defragmentation, bytes_before, begun: shared.clock.monotonic(), rows_behind: 0 });
            }
            Err(error) => {
                self.failed_with = Some(spare_bytes(&shared.published()));
                shared.requests.defragmentations.answer_all(&Err(error));
            }
        }
    }

    /// Copies one step, then rests. Errors, final: `Io` from the rename.
    pub(crate) fn step(&mut self, shared: &Shared) -> Result<(), Error> {
        let begun = shared.clock.monotonic();
        let Some(running) = &mut self.running else { return Ok(()) };
        match running.defragmentation.step() {
            Ok(DefragmentationStep::Went(rows)) => running.rows_behind = running.rows_behind.saturating_sub(rows),
            Ok(DefragmentationStep::CaughtUp) => return self.switch_to_copy(shared),
            Err(error) => self.abandon(shared, error),
        }
        if !self.comes_first() {
            super::rest_after_step(shared, begun);
        }
        Ok(())
    }

    /// Abandons the running copy, if any, and replies to its requests with `error`.
    pub(crate) fn abandon(&mut self, shared: &Shared, error: Error) {
        if let Some(running) = self.running.take() {
            running.defragmentation.abandon();
            self.failed_with = Some(spare_bytes(&shared.published()));
            shared.requests.defragmentations.answer_all(&Err(error));
        }
    }

    /// Replaces the database file with the copy, first on disk, then for readers. No flush runs in between, so both
    /// files hold the same data.
    fn switch_to_copy(&mut self, shared: &Shared) -> Result<(), Error> {
        let Some(Running { defragmentation, bytes_before, begun, .. }) = self.running.take() else { return Ok(()) };
        let old = shared.db();
        let taken = defragmentation.finish().map(|mut copy| {
            let reader = copy.reader()?;
            old.value_files().open_files().replace_database(|| copy.take_name_of(&old))?;
            failpoint!(Replace, Err);
            let bytes_after = copy.size_bytes();
            shared.replace_db(copy, reader);
            Ok(Shrunk { bytes_before, bytes_after })
        });
        match taken {
            Ok(Ok(shrunk)) => {
                self.failed_with = None;
                self.old = Some(old);
                if shared.requests.defragmentations.is_empty() {
                    *lock(&shared.reports.unasked_defragmentation) =
                        Some((shrunk, shared.clock.monotonic().saturating_sub(begun)));
                }
                shared.requests.defragmentations.answer_all(&Ok(shrunk));
                Ok(())
            }
            Ok(Err(fatal)) => Err(fatal),
            Err(error) => {
                self.failed_with = Some(spare_bytes(&shared.published()));
                shared.requests.defragmentations.answer_all(&Err(error));
                Ok(())
            }
        }
    }

    /// Drops the old database file if it has no readers. Otherwise waits briefly, or until a memtable needs flushing.
    /// Returns true if no old database file remains.
    pub(crate) fn let_go(&mut self, shared: &Shared) -> bool {
        if self.old.as_ref().is_some_and(|old| !old.is_unused()) {
            shared.rest(OLD_READERS_INTERVAL);
            return false;
        }
        self.old = None;
        true
    }

    /// Abandons the running copy and refuses all defragmentation requests, because a flush or sweep needs the disk
    /// space. Drops the replaced database file too, if its readers finish soon.
    pub(crate) fn abandon_for_space(&mut self, shared: &Shared) {
        let db = shared.db();
        let needed = db.space_to_defragment();
        let free = db.free_bytes().unwrap_or_default();
        if let Some(running) = self.running.take() {
            running.defragmentation.abandon();
        }
        shared.requests.defragmentations.answer_all(&Err(Error::NoRoomToShrink { needed, free }));

        for _ in 0..OLD_READERS_CHECKS_MAX {
            self.old.take_if(|old| old.is_unused());
            if self.old.is_none() {
                return;
            }
            std::thread::sleep(shared.test_turns.sleep_time(OLD_READERS_INTERVAL));
        }
    }
}

/// The free space that a copy of the database file would leave.
fn spare_bytes(head: &Published) -> u64 {
    let space = head.disk.copy_space();
    space.free.saturating_add(head.disk.sizes().beside_bytes).saturating_sub(space.copy)
}
