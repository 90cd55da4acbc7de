//! The committer on a log of its own: appends frames, and logs the time for the sake of leases.

use std::sync::Arc;
use std::time::Duration;

use crate::api::error::Error;
use crate::api::types::{LeaseId, Position};
use crate::apply::Incoming;
use crate::apply::command::Command;
use crate::engine::commit::{Batch, Committer, Refused};
use crate::engine::queue::Queued;
use crate::log::frame::{FrameBuffer, FrameHeader, MAX_FRAME_LEN};
use crate::log::{AppendError, Log, READ_BYTES};

/// The most attempts to append a frame while the log reports an unknown outcome. Then the keyspace fails.
const ATTEMPTS: usize = 20;
/// How long to wait for room in the log for a frame that may be in it already.
const AGAIN: Duration = Duration::from_millis(10);
/// The shortest interval between two frames that only record the time.
const TIME_KEPT_MIN: Duration = Duration::from_secs(1);

impl Committer {
    /// Appends the frame and applies it, after any earlier unapplied frames in the log. A crash during the append may
    /// lose the frame, but no caller has a reply yet. After the append, the next start replays the frame.
    pub(super) fn append(
        &mut self,
        header: &FrameHeader,
        frame: &mut FrameBuffer,
        batch: &mut Batch,
    ) -> Result<(), Refused> {
        let mut begun = false;
        failpoint!(Append, |_| Err(Refused::Full));
        for _ in 0..ATTEMPTS {
            let append = if frame.len() > MAX_FRAME_LEN { Log::append_large } else { Log::append };
            match append(self.log.as_mut(), frame, self.state.applied.digest) {
                Ok(position) if position == self.state.applied.position.next() => {
                    let digest = self.state.applied.digest.chain(frame.bytes());
                    let commands: Vec<Command> = batch.take_commands();
                    let len = self.log.frame_bytes(frame.len());
                    let effects = self.apply(&Incoming { header, position, digest, commands: &commands, len })?;
                    self.keep_outcomes(header, effects, batch);
                    return batch.settled(position);
                }
                Ok(position) => {
                    self.catch_up(batch)?;
                    return batch.settled(position);
                }
                Err(AppendError::Unknown) => {
                    begun = true;
                    self.catch_up(batch)?;
                }
                // Never refuse a frame that may be in the log: it could reappear with the same number as the next
                // frame.
                Err(AppendError::Full) if begun => {
                    self.shared.queue.pause(AGAIN);
                    self.catch_up(batch)?;
                }
                Err(AppendError::Full) if self.replace_cut_log()? => {}
                Err(AppendError::Full) => return Err(Refused::Full),
                Err(AppendError::TooLarge { size, limit }) if size > MAX_FRAME_LEN && !begun => {
                    return Err(Refused::Alone(Error::RequestTooLarge { size, limit }));
                }
                Err(AppendError::TooLarge { size, limit }) => {
                    let reason = format!("a frame of {size} bytes, {limit} allowed");
                    return Err(Refused::Final(Error::Io { doing: "append to the log".into(), reason }));
                }
                Err(AppendError::Final(error)) => return Err(Refused::Final(error)),
            }
            if batch.outcomes.is_some() {
                return Ok(());
            }
        }
        Err(Refused::Final(Error::OutcomeUnknown))
    }

    /// Flushes all changes if the log has lost frames, so that it can begin anew. True if it has done so.
    fn replace_cut_log(&mut self) -> Result<bool, Error> {
        let files = Arc::clone(self.shared.base().value_files().open_files());
        if !files.is_cut() {
            return Ok(false);
        }

        self.finish()?;
        self.shared.write_failure().map_or(Ok(()), Err)?;

        let flushed = self.shared.published().sources.base.applied().position;
        self.log.release(flushed.next(), self.state.applied.digest)?;
        self.trimmed = Position(0);
        while self.trim()? {}
        Ok(!files.is_cut())
    }

    /// Applies the log's frames after the applied position.
    fn catch_up(&mut self, batch: &mut Batch) -> Result<(), Error> {
        loop {
            let frames = self.log.read(self.state.applied.position.next(), small!(READ_BYTES, 1))?;
            if frames.is_empty() {
                return Ok(());
            }
            for stored in frames {
                self.apply_stored(&stored, batch)?;
            }
        }
    }

    /// When an idle committer must next log the time. A restart treats the last frame's time as the end of the previous
    /// process. So a crash extends a lease by at most 12.5 % of the time to the next expiry, or one second.
    pub(super) fn time_kept_until(&self, deadline: Duration) -> Duration {
        self.time_kept + (deadline.saturating_sub(self.time_kept) / 8).max(TIME_KEPT_MIN)
    }

    /// Logs the time if there are leases, and no frame has done so lately. An idle log also needs a frame to repair itself.
    pub(super) fn log_time_if_due(&mut self) -> Result<(), Error> {
        if self.shared.base().value_files().open_files().is_suspect() {
            return self.log_time(self.shared.clock.monotonic());
        }
        let Some(deadline) = self.shared.lease_clock.next_deadline() else { return Ok(()) };
        let now = self.shared.clock.monotonic();
        if now >= self.time_kept_until(deadline) { self.log_time(now) } else { Ok(()) }
    }

    /// Logs the time of an orderly stop, if there are leases.
    pub(super) fn log_last_time(&mut self) -> Result<(), Error> {
        // The next start needs the files, even if they hold nothing that the database file lacks.
        let files = Arc::clone(self.shared.base().value_files().open_files());
        if !files.are_in_place() || files.is_cut() {
            std::thread::sleep(crate::log::SETTLE_INTERVAL);
            files.suspect();
            return self.log_time(self.shared.clock.monotonic());
        }

        let has_leases = self.shared.lease_clock.next_deadline().is_some();
        let now = self.shared.clock.monotonic();
        if has_leases && now > self.time_kept { self.log_time(now) } else { Ok(()) }
    }

    /// Writes a frame that changes nothing but the time.
    fn log_time(&mut self, now: Duration) -> Result<(), Error> {
        // Tests that schedule by turns expect no spontaneous writes.
        if self.shared.pace.is_by_turns() {
            return Ok(());
        }
        // No lease has this id.
        let command = Command::LeaseExpire(LeaseId(0), Position(0));
        let bytes = command.bytes()?;
        self.time_kept = now;
        self.batch(vec![Queued { command, bytes, effort_max: 0, reply: None, called: None }], &[]).map(drop)
    }
}
