//! Gives each frame its time, and keeps jumps of the clock and pauses of the process from ageing a lease.
//!
//! A single node's start ages a lease by the time between the frames of one generation. So a generation lasts only
//! while the wall clock keeps pace with the running time. Members need none of this: a new leader restarts all leases.

use std::time::Duration;

use crate::engine::commit::Committer;
use crate::engine::commit::own_frame::OwnFrame;
use crate::engine::queue::Queued;
use crate::model::error::Error;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::time::TimeCorrection;

/// Shorter pauses of the process are not worth a new row for each lease.
const LOGGED_PAUSE_MIN: Duration = Duration::from_secs(1);
/// The two clocks are not read at once, so a smaller difference between them is no jump.
const STEP_MS_MIN: u64 = 100;

/// The clocks at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockReadings {
    monotonic: Duration,
    wall_ms: u64,
    paused: Duration,
}

impl Committer {
    /// Returns the time for a frame's header. If the clock is behind the store's time, the frame gets the command that
    /// says so. A member leaves a set-back to its monitor.
    pub(super) fn date(&mut self, frame: &mut OwnFrame) -> Result<u64, Error> {
        let monotonic = self.shared.clock.monotonic();
        let wall_ms = self.shared.clock.wall_ms();
        let correction = if self.shared.sequencer.is_shared() {
            let correction = self.shared.wall_clock.correction(self.state.time(), self.shared.clock.latest_wall_ms());
            correction.filter(|correction| *correction == TimeCorrection::Doubt)
        } else {
            self.spare_leases(ClockReadings { monotonic, wall_ms, paused: self.shared.pauses.total(monotonic) })?;
            self.shared.wall_clock.correction(self.state.time(), wall_ms)
        };

        if let Some(correction) = correction {
            frame.commands.insert(0, Queued::unanswered(Command::CorrectTime(correction))?);
        }
        Ok(wall_ms)
    }

    /// After a jump or a pause, writes as a new process would: `apply` counts no time between the last frame and the
    /// next.
    fn spare_leases(&mut self, now: ClockReadings) -> Result<(), Error> {
        let begun = *self.generation_begun.get_or_insert(now);
        let passed_ms = u64::try_from(now.monotonic.saturating_sub(begun.monotonic).as_millis()).unwrap_or(u64::MAX);
        let steady_ms = begun.wall_ms.saturating_add(passed_ms);
        let has_paused = now.paused >= begun.paused + LOGGED_PAUSE_MIN;
        if !has_paused && steady_ms.abs_diff(now.wall_ms) < STEP_MS_MIN {
            return Ok(());
        }

        // The time since the last frame has passed all the same.
        if !has_paused && !self.state.leases.is_empty() {
            self.encode_and_log(OwnFrame::of_time()?, steady_ms)?;
        }

        self.generation_begun = Some(now);
        self.shared.lease_clock.forget_logged_renewals();
        self.planner.in_flight.begin_generation(0);
        Ok(())
    }
}
