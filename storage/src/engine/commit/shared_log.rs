//! The committer on a shared log: applies the frames of all members, and waits for its own to come back.
//!
//! A write must not take effect long after its caller has given up, because the client may have written newer values at
//! another member. A late command is therefore dropped from the queue. If it is in a frame already, the committer
//! proposes a *fence* in place of that frame: an empty frame of the next generation, behind which `apply` passes over
//! every copy of the old one.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use crate::api::error::Error;
use crate::api::types::Position;
use crate::engine::commit::{Batch, Committer, Refused};
use crate::engine::queue::{QueueEnd, Queued};
use crate::engine::sequencer::Agreement;
use crate::locks::lock;
use crate::log::frame::{FrameBuffer, FrameHeader};
use crate::log::{Colleagues, READ_BYTES, Standing};

/// A frame that has not come back is proposed again after this time, and as long again per `SLOW_LINK_BYTES`.
const PROPOSE_AGAIN: Duration = Duration::from_secs(1);
/// The bytes that a link of 4 Mbit/s carries to the leader and back in a second. Copies would clog such a link.
const SLOW_LINK_BYTES: usize = 256 << 10;
const PROPOSE_AGAIN_MAX: Duration = Duration::from_secs(30);
/// How long an orderly stop waits for a frame.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the committer looks at its callers while it waits for a frame.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// The pause of a member that has no room for more frames.
const NO_ROOM_PAUSE: Duration = Duration::from_millis(100);
/// The generations that one process may use up by fences. The next process begins above them.
const GENERATIONS_PER_START: u64 = 1 << 20;

/// A frame on its way to the leader.
struct Proposal {
    bytes: Bytes,
    /// The way and the time at which it was last proposed.
    sent: Option<(WayToLeader, Duration)>,
}

/// A frame may be lost whenever this changes.
#[derive(Clone, Copy, PartialEq, Eq)]
struct WayToLeader {
    standing: Standing,
    broken_links: u64,
}

impl Proposal {
    /// Proposes the frame if its way has changed, or the last copy may be lost.
    fn send_if_due(&mut self, colleagues: &dyn Colleagues, now: Duration) {
        let factor = u32::try_from(1 + self.bytes.len() / SLOW_LINK_BYTES).unwrap_or(u32::MAX);
        let again = PROPOSE_AGAIN.saturating_mul(factor).min(PROPOSE_AGAIN_MAX);
        let way = WayToLeader { standing: colleagues.standing(), broken_links: colleagues.broken_links() };
        if self.sent.is_none_or(|(then, at)| then != way || now >= at + again) {
            colleagues.propose(self.bytes.clone());
            self.sent = Some((way, now));
        }
    }
}

impl Committer {
    /// Prepares the committer of a member, before its thread starts.
    pub(crate) fn join(&mut self, agreement: &Agreement) {
        // A frame of the previous process may still be committed, so the state alone does not tell its generation.
        let first = agreement.colleagues.starts().saturating_mul(GENERATIONS_PER_START);
        self.writer.generation = self.writer.generation.max(first);
        self.shared.lease_clock.share();
        lock(&agreement.fingerprints).record(&self.state, &[]);
        agreement.note_taken(self.shared.clock.monotonic());
        let shared = Arc::downgrade(&self.shared);
        agreement
            .colleagues
            .on_change(Box::new(move || shared.upgrade().iter().for_each(|shared| shared.queue.poke())));
    }

    /// Follows the others while this member has no frame on its way.
    pub(super) fn follow_between_frames(&mut self, agreement: &Agreement) -> Result<(), Error> {
        let lacked_room = agreement.lacks_room.load(Ordering::Relaxed);
        self.follow(agreement, &mut Batch::default())?;
        if lacked_room {
            // No renewal was answered meanwhile.
            self.shared.lease_clock.renew_all(self.shared.clock.monotonic());
        }
        self.drop_late(agreement, &mut Vec::new());
        Ok(())
    }

    /// Drops the commands whose callers are gone, from `taken` and from the queue, if they have waited long.
    pub(super) fn drop_late(&self, agreement: &Agreement, taken: &mut Vec<Queued>) {
        if agreement.is_late(self.shared.clock.monotonic()) {
            taken.retain(|queued| !queued.is_abandoned());
            self.shared.queue.drop_commands(Queued::is_abandoned);
        }
    }

    /// Applies a bounded number of committed frames. A frame cannot be refused: without room, the member lags.
    fn follow(&mut self, agreement: &Agreement, batch: &mut Batch) -> Result<(), Error> {
        for stored in self.log.read(self.state.applied.position.next(), small!(READ_BYTES, 1))? {
            let has_room = self.wait_for_flushes()? && self.flush_before_following(&stored)?;
            agreement.lacks_room.store(!has_room, Ordering::Relaxed);
            if !has_room {
                self.shared.queue.pause(NO_ROOM_PAUSE);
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

    /// Proposes a frame until it is applied or void. A copy has no effect, because it has the same writer and number.
    pub(super) fn propose(
        &mut self,
        agreement: &Agreement,
        header: &FrameHeader,
        frame: &mut FrameBuffer,
        batch: &mut Batch,
    ) -> Result<(), Refused> {
        let begun = self.shared.clock.monotonic();
        let fence = FrameHeader { generation: header.generation + 1, number: 1, ..*header };
        let mut proposal = self.proposal(frame);
        let mut is_fenced = false;
        while !self.shared.queue.is_cut_off() {
            let now = self.shared.clock.monotonic();
            self.drop_late(agreement, &mut Vec::new());
            if !is_fenced && agreement.is_late(now) && batch.commands.iter().any(Queued::is_abandoned) {
                proposal = self.proposal(&mut FrameBuffer::new(&fence));
                is_fenced = true;
            }
            proposal.send_if_due(agreement.colleagues.as_ref(), now);
            self.follow(agreement, batch)?;
            if batch.outcomes.is_some() {
                if is_fenced {
                    self.begin_generation_after(fence.generation);
                }
                return Ok(());
            }
            // The fence does this, or a frame that the member wrote before its directory went back to a copy.
            if let Some(generation) = self.state.closer_of(header) {
                self.begin_generation_after(generation.max(fence.generation));
                return Err(Refused::Void);
            }
            // A member that joins needs a flush here, and the majority may need that member.
            self.freeze_if(self.shared.queue.take_flush_request());
            if now >= begun + STOP_TIMEOUT && self.shared.queue.is_ending() {
                // The frame may still be committed, so no other frame may follow under its number.
                self.shared.queue.end(QueueEnd::Abrupt);
            }
            self.shared.queue.await_poke(LOOK_INTERVAL);
        }
        Err(Refused::Alone(Error::OutcomeUnknown))
    }

    fn proposal(&self, frame: &mut FrameBuffer) -> Proposal {
        Proposal { bytes: Bytes::copy_from_slice(frame.stamp(self.log.id(), Position(0))), sent: None }
    }

    pub(super) fn begin_generation_after(&mut self, generation: u64) {
        self.writer.generation = generation + 1;
        self.writer.number = 0;
    }
}
