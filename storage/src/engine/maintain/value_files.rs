//! Decides whether a flush leaves large values in the WAL, and when they are relocated into the database file.
//!
//! A value stays in its segment, which becomes a *value file*, only if all of these hold:
//!
//! | condition | decided in |
//! |---|---|
//! | it has 4 KiB or more, and its write to the WAL had 64 KiB or more | `commit/value_spans.rs` |
//! | no defragmentation is running or pending, and the volume has ample space | `mod.rs`; `may_leave_values` here |
//! | such values fill 25 % of their part of the segment | `db/schema/value_files.rs` |
//! | compression is off, or does not shrink the value | `db/write/value_form.rs` |
//!
//! | the values of | are relocated when |
//! |---|---|
//! | one segment | more than half of it is unused |
//! | the last segment of a load | more than 8 MiB of it are unused: it may have been grown for more |
//! | all segments | the volume is getting full: the database file reuses its free pages, a segment cannot |
//!
//! A defragmentation copies the values itself, so with space to spare none is relocated before it.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use crate::engine::shared::{Published, Shared};
use crate::model::error::Error;
use crate::model::types::Position;

/// The pause before a segment is tried again.
const RETRY: Duration = Duration::from_secs(60);

/// Chooses the value files to relocate, and relocates them in steps.
#[derive(Debug, Default)]
pub(super) struct Relocator {
    /// The segments whose relocation has failed, with the time of the attempt.
    attempts: BTreeMap<Position, Duration>,
    /// The newest segment that was ever a value file. The table's rule for the last segment applies to this one alone,
    /// so once it is relocated, the rule does not move on to the segment before it.
    last_of_load: Cell<Position>,
}

impl Relocator {
    /// The segment whose values are relocated next.
    pub(super) fn next(&self, shared: &Shared, head: &Published, defragmentation_begins: bool) -> Option<Position> {
        let all = match spare_copies(head) {
            Some(0) => true,
            Some(_) if defragmentation_begins => return None,
            Some(_) => false,
            // With so little space, only steps that free space are taken, or that a defragmentation may depend on.
            None => defragmentation_begins,
        };
        let may_try = |segment| self.attempts.get(&segment).is_none_or(|at| *at + RETRY <= shared.clock.monotonic());
        let files = head.sources.db.used_files();
        let last = files.newest().filter(|(segment, _)| *segment >= self.last_of_load.get());
        if let Some((segment, _)) = last {
            self.last_of_load.set(segment);
        }

        let mut segments = files.segments().chain(last);
        segments.find(|(segment, sparse)| (all || *sparse) && may_try(*segment)).map(|(segment, _)| segment)
    }

    /// Relocates one batch of values; false if it could not begin. Errors, final: `Io`, `Corrupt`.
    pub(super) fn step(&mut self, shared: &Shared, segment: Position) -> Result<bool, Error> {
        let db = shared.db();
        self.attempts.remove(&segment);
        match db.plan_relocation(segment) {
            Ok(step) => db.relocate(&step).map(|()| true),
            // The scrub reports a corrupt value, and so does a defragmentation.
            Err(_) => {
                self.attempts.insert(segment, shared.clock.monotonic());
                Ok(false)
            }
        }
    }
}

/// True if the volume has ample space, and relocation keeps up. A member also needs compression to be on.
pub(super) fn may_leave_values(shared: &Shared, head: &Published) -> bool {
    let files = head.sources.db.used_files();
    let keeps_up = files.file_bytes() <= (2 * files.value_bytes()).saturating_add(head.disk.limits().wal);
    let format_allows = !shared.sequencer.is_shared() || head.sources.db.compression().is_on;
    format_allows && keeps_up && spare_copies(head) >= Some(2)
}

/// How often the data and the WAL fit into the space that a defragmentation leaves free.
fn spare_copies(head: &Published) -> Option<u64> {
    let disk = &head.disk;
    let space = disk.copy_space();
    let spare = space.free.checked_sub(space.copy.saturating_add(space.flush))?;
    spare.checked_div(disk.sizes().in_use.saturating_add(disk.limits().wal))
}
