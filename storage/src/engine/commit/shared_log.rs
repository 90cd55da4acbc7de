//! The committer on a shared log: applies the frames of all members, and waits for its own to come back.

use std::time::Duration;

use bytes::Bytes;

use crate::api::error::Error;
use crate::api::types::Position;
use crate::engine::commit::{Batch, Committer, Refused};
use crate::engine::queue::QueueEnd;
use crate::log::frame::FrameBuffer;
use crate::log::{Colleagues, READ_BYTES};

/// A frame that has not come back is proposed again after this time, and as long again per `AGAIN_BYTES`.
const PROPOSE_AGAIN: Duration = Duration::from_secs(1);
const AGAIN_BYTES: usize = 8 << 20;
/// The pause of a member that has no room for more frames.
const LAGGING: Duration = Duration::from_millis(100);

impl Committer {
    /// Applies a bounded number of committed frames. A frame cannot be refused: without room, the member lags.
    pub(super) fn follow(&mut self, batch: &mut Batch) -> Result<(), Error> {
        for stored in self.log.read(self.state.applied.position.next(), small!(READ_BYTES, 1))? {
            if !self.wait_for_flushes()? {
                self.shared.queue.pause(LAGGING);
                break;
            }
            self.apply_stored(&stored, batch)?;
            self.freeze_if(None);
        }
        // A pause above may have used up the log's wake-up.
        if self.log.end() > self.state.applied.position.next() {
            self.shared.queue.poke();
        }
        Ok(())
    }

    /// Proposes a frame until it is applied. A copy has no effect, because it has the same writer and number.
    pub(super) fn propose(
        &mut self,
        colleagues: &dyn Colleagues,
        frame: &mut FrameBuffer,
        batch: &mut Batch,
    ) -> Result<(), Refused> {
        let bytes = Bytes::copy_from_slice(frame.stamp(self.log.id(), Position(0)));
        let again = PROPOSE_AGAIN.saturating_mul(u32::try_from(1 + bytes.len() / AGAIN_BYTES).unwrap_or(u32::MAX));
        let begun = self.shared.clock.monotonic();
        let mut proposed = None;
        while !self.shared.queue.is_cut_off() {
            let standing = colleagues.standing();
            let now = self.shared.clock.monotonic();
            if proposed.is_none_or(|(then, at)| then != standing || now >= at + again) {
                colleagues.propose(bytes.clone());
                proposed = Some((standing, now));
            }
            self.follow(batch)?;
            if batch.outcomes.is_some() {
                return Ok(());
            }
            // A member that joins needs a flush here, and the majority may need that member.
            self.freeze_if(self.shared.queue.take_flush_request());
            if now >= begun + again && self.shared.queue.is_ending() {
                // The frame may still be committed, so no other frame may follow under its number.
                self.shared.queue.end(QueueEnd::Abrupt);
            }
            self.shared.queue.await_poke(PROPOSE_AGAIN / 4);
        }
        Err(Refused::Alone(Error::OutcomeUnknown))
    }
}
