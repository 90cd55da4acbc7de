//! Decides whether a flush leaves large values in the log, and when they are carried into base.
//!
//! | the values of | are carried when |
//! |---|---|
//! | one segment | more than half of it is unused |
//! | all segments | a rewrite is wanted, or the volume is getting full: base reuses its free pages, a segment cannot |

use std::collections::BTreeMap;
use std::time::Duration;

use crate::api::error::Error;
use crate::api::types::Position;
use crate::engine::shared::{Published, Shared};

/// The pause before a segment is tried again.
const RETRY: Duration = Duration::from_secs(60);

/// The segments that could not be carried, with time and reason. Their values stay where they are.
#[derive(Debug, Default)]
pub(super) struct CarryFailures(BTreeMap<Position, (Duration, Error)>);

impl CarryFailures {
    /// The segment to carry next; any segment if `all` must go.
    pub(super) fn next(&self, shared: &Shared, head: &Published, all: bool) -> Option<Position> {
        // With still less room, only steps that free space are taken.
        let all = all || spare_copies(shared, head) == Some(0);
        let may_try = |segment| self.0.get(&segment).is_none_or(|(at, _)| *at + RETRY <= shared.clock.monotonic());
        let mut segments = head.sources.base.used_files().segments();
        segments.find(|(segment, sparse)| (all || *sparse) && may_try(*segment)).map(|(segment, _)| segment)
    }

    /// Carries one step; false if it could not begin. Errors, final: `Io`, `Corrupt`.
    pub(super) fn step(&mut self, shared: &Shared, segment: Position) -> Result<bool, Error> {
        let base = shared.base();
        self.0.remove(&segment);
        match base.plan_carry(segment) {
            Ok(step) => base.carry(&step).map(|()| true),
            Err(error) => {
                self.0.insert(segment, (shared.clock.monotonic(), error));
                Ok(false)
            }
        }
    }

    /// Why values are still in the log, if any are. All segments may be tried again afterwards.
    pub(super) fn take_reason(&mut self, head: &Published) -> Option<Error> {
        let mut failed = std::mem::take(&mut self.0);
        head.sources.base.used_files().segments().find_map(|(segment, _)| Some(failed.remove(&segment)?.1))
    }
}

/// True if the volume has ample room, and carrying keeps up.
pub(super) fn may_leave_values(shared: &Shared, head: &Published) -> bool {
    let files = head.sources.base.used_files();
    let keeps_up = files.file_bytes() <= (2 * files.value_bytes()).saturating_add(shared.room.limits.log);
    keeps_up && spare_copies(shared, head) >= Some(2)
}

/// How often data and log fit into the space that a rewrite leaves free.
fn spare_copies(shared: &Shared, head: &Published) -> Option<u64> {
    let disk = &head.disk;
    disk.budget.free.checked_sub(disk.budget.rewrite)?.checked_div(disk.in_use.saturating_add(shared.room.limits.log))
}
