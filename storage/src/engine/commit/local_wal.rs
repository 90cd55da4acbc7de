//! The committer of a single node: appends each frame to its own WAL, and lets it take effect.
//!
//! Usually the first attempt succeeds. If the WAL has no space and nothing was written, the frame's commands are
//! refused and the keyspace goes on. If the outcome is unknown, the committer reads the WAL back, and appends again
//! unless the frame is there. That is safe, because `apply` skips a second copy.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::commit::Committer;
use crate::engine::commit::frames::refuse;
use crate::engine::commit::own_frame::OwnFrame;
use crate::engine::commit::value_spans::FrameValues;
use crate::model::error::Error;
use crate::model::types::Position;
use crate::mvcc::apply::Incoming;
use crate::mvcc::apply::command::Command;
use crate::wal::frame::{FrameBuffer, FrameHeader, MAX_FRAME_LEN};
use crate::wal::{AppendError, READ_BYTES, Wal};

/// The most attempts to append a frame while the WAL reports an unknown outcome. Then the keyspace fails.
const APPEND_ATTEMPTS_MAX: usize = 20;
/// The delay before another attempt, if the WAL is full and the frame may already be in it.
const APPEND_RETRY_DELAY: Duration = Duration::from_millis(10);

impl Committer {
    /// Appends the frame in flight, and then applies, publishes and answers it. Earlier frames of the WAL are applied
    /// first.
    pub(super) fn append(
        &mut self,
        header: &FrameHeader,
        frame: &mut FrameBuffer,
        commands: &[Command],
        values: FrameValues,
    ) -> Result<(), Error> {
        let mut may_be_logged = false;
        failpoint!(Append, |_| self.refuse_frame(commands, &Error::NoSpace));
        for _ in 0..APPEND_ATTEMPTS_MAX {
            let append = if frame.len() > MAX_FRAME_LEN { Wal::append_large } else { Wal::append };
            match append(self.wal.as_mut(), frame, self.state.applied.digest) {
                Ok(position) if position == self.state.applied.position.next() => {
                    self.apply_appended(header, frame, position, commands, values)?;
                    return self.check_effect(position);
                }

                // The remaining cases are rare. Here, the WAL has earlier frames that are not applied yet.
                Ok(position) => {
                    self.catch_up()?;
                    return self.check_effect(position);
                }
                Err(AppendError::Unknown) => {
                    may_be_logged = true;
                    self.catch_up()?;
                }
                // Never refuse a frame that may be in the WAL: it could reappear with the same number as the next
                // frame.
                Err(AppendError::Full) if may_be_logged => {
                    std::thread::sleep(APPEND_RETRY_DELAY);
                    self.catch_up()?;
                }
                Err(AppendError::Full) if self.replace_cut_wal()? => {}
                Err(AppendError::Full) => return self.refuse_frame(commands, &Error::NoSpace),
                Err(AppendError::TooLarge { size, limit }) if size > MAX_FRAME_LEN && !may_be_logged => {
                    return self.refuse_frame(commands, &Error::RequestTooLarge { size, limit });
                }
                Err(AppendError::TooLarge { size, limit }) => {
                    let reason = format!("the frame has {size} bytes, but the limit is {limit}");
                    return Err(Error::other_io("append to the log", reason));
                }
                Err(AppendError::Final(error)) => return Err(error),
            }

            // No frame is in flight if `catch_up` has found the frame in the WAL, and applied it.
            if self.planner.in_flight.is_empty() {
                return Ok(());
            }
        }
        Err(Error::OutcomeUnknown)
    }

    /// Lets the frame that was just appended take effect, without reading it back.
    fn apply_appended(
        &mut self,
        header: &FrameHeader,
        frame: &FrameBuffer,
        position: Position,
        commands: &[Command],
        values: FrameValues,
    ) -> Result<(), Error> {
        let digest = self.state.applied.digest.chain(frame.bytes());
        let len = self.wal.frame_bytes(frame.len());
        let incoming = Incoming { header, position, digest, commands, len };
        let location = self.value_limits.lasting(self.wal.last_appended());
        self.take_effect(&incoming, values, location)
    }

    /// Checks that the applied frame is no longer in flight, which means that it took effect. Otherwise `apply` has
    /// skipped it, because a later process writes as the same member.
    fn check_effect(&self, position: Position) -> Result<(), Error> {
        if self.planner.in_flight.is_empty() {
            return Ok(());
        }
        Err(Error::WalMismatch { position, reason: "another process writes as this member".to_owned() })
    }

    /// Refuses all commands of the frame in flight. No part of the frame may be in the WAL. The keyspace goes on.
    #[expect(clippy::unnecessary_wraps, reason = "it ends `append`")]
    fn refuse_frame(&mut self, commands: &[Command], error: &Error) -> Result<(), Error> {
        let frame = self.planner.on_refused();
        self.shared.lease_clock.put_back(&frame.expiries, error);

        // Restore the commands that were moved out of the frame: `refuse` counts refusals by the kind of command.
        for (mut queued, command) in frame.commands.into_iter().zip(commands) {
            queued.command = command.clone();
            refuse(&self.shared, queued, error.clone());
        }
        Ok(())
    }

    /// Recovers a WAL that is *cut*: it has lost frames, for example because a segment was truncated. Flushes all
    /// changes from memory, so that the WAL can begin anew. Returns true if the WAL was cut and works again.
    fn replace_cut_wal(&mut self) -> Result<bool, Error> {
        let files = Arc::clone(self.shared.db().value_files().open_files());
        if !files.is_cut() {
            return Ok(false);
        }

        self.finish()?;
        if let Some(error) = self.shared.write_failure() {
            return Err(error);
        }

        let flushed = self.shared.published().sources.db.applied().position;
        self.wal.release(flushed.next(), self.state.applied.digest)?;
        self.trimmed = Position(0);
        while self.trim()? {}
        Ok(!files.is_cut())
    }

    /// Applies the WAL's frames after the applied position.
    fn catch_up(&mut self) -> Result<(), Error> {
        loop {
            let frames = self.wal.read(self.state.applied.position.next(), small!(READ_BYTES, 1))?;
            if frames.is_empty() {
                return Ok(());
            }
            for stored in frames {
                self.apply_stored(&stored)?;
            }
        }
    }

    /// Logs one more frame at an orderly stop. Its time tells the next start how far the leases have aged. Appending it
    /// also repairs a WAL whose files are missing.
    pub(super) fn log_last_time(&mut self) -> Result<(), Error> {
        // The next start needs the WAL's files, even if the database file contains all their changes.
        let files = Arc::clone(self.shared.db().value_files().open_files());
        let needs_repair = !files.are_in_place() || files.is_cut();
        if needs_repair {
            std::thread::sleep(crate::wal::SETTLE_INTERVAL);
            files.suspect();
        }

        let has_leases = self.shared.lease_clock.next_deadline().is_some();
        if needs_repair || (has_leases && self.shared.clock.monotonic() > self.planner.time_logged()) {
            self.commit(OwnFrame::of_time()?)?;
        }
        Ok(())
    }
}
