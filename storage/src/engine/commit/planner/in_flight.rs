//! The frames of this process that are on their way through the WAL.
//!
//! With one frame in flight, a member's write waits for the rest of that frame's round trip, and then for its own. So
//! on a slow disk the member proposes further frames meanwhile. `apply` takes a writer's frames only in the order of
//! their numbers, and passes over all others. For example, if frame 7 is lost, frames 8 and 9 come back without effect,
//! and the member proposes all three again. To every other rule, a frame in flight is like another member's unapplied
//! frame.
//!
//! A write must not take effect long after its caller has given up, because the client may have written newer values at
//! another member. If such a write is in flight, the member proposes a *fence* in place of all its frames: an empty
//! frame of the next generation, behind which `apply` passes over every copy of the old ones.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use crate::engine::commit::own_frame::OwnFrame;
use crate::engine::commit::planner::WayToLeader;
use crate::engine::queue::Queued;
use crate::engine::sequencer::LATE;
use crate::engine::space::is_compactor_put;
use crate::memtable::rows::Applied;
use crate::model::types::{MemberId, Position, WalId, WriterId};
use crate::mvcc::apply::State;
use crate::mvcc::apply::command::Command;
use crate::wal::frame::{FrameBuffer, FrameHeader};

/// A frame that has not come back is proposed again after this time, and as long again per `SLOW_LINK_BYTES`.
const PROPOSE_AGAIN: Duration = Duration::from_secs(1);
/// The bytes that a link of 4 Mbit/s transfers to the leader and back in a second. Copies would clog such a link.
const SLOW_LINK_BYTES: usize = 256 << 10;
const PROPOSE_AGAIN_MAX: Duration = Duration::from_secs(30);

/// The most frames in flight.
pub(super) const FRAMES_MAX: usize = 8;
/// Frames overlap only up to so many commands together. A higher load needs large frames more than early ones.
pub(super) const COMMANDS_MAX: usize = 64;
/// They overlap only if even the shortest round trips take so long. Otherwise smaller frames would only cost CPU time.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(3);
/// Frames keep this share of the shortest round trip apart. A usual round trip is up to twice as long.
const SPACING_SHARE: u32 = 4;
/// The shortest round trip rises by this share of its distance to each longer one, so it follows a disk that slows
/// down.
const RISE_SHARE: u32 = 32;

/// Identifies this process in frame headers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Writer {
    pub(crate) member: MemberId,
    pub(crate) generation: u64,
    pub(crate) id: WriterId,
    /// The number of the last frame of this generation that has taken effect.
    pub(crate) number: u64,
}

/// Frames to hand to the leader, in this order.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) frames: Vec<Bytes>,
    /// Earlier proposals that have not left this member are obsolete.
    pub(crate) replaces_earlier: bool,
}

/// The frames in flight. A single node has one at most, and only while it appends.
#[derive(Debug)]
pub(crate) struct InFlight {
    wal: WalId,
    writer: Writer,
    /// Oldest first, with the numbers that follow the writer's.
    slots: VecDeque<Slot>,
    /// While there is one, no frame is proposed or added.
    fence: Option<Bytes>,
    loss: Loss,
    shortest_round_trip: Duration,
}

#[derive(Debug)]
struct Slot {
    frame: OwnFrame,
    /// Empty on a single node.
    bytes: Bytes,
    /// The way and the time at which it was last proposed.
    sent: Option<(WayToLeader, Duration)>,
}

/// What is known about the oldest frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    Unseen,
    /// A later frame has come back first.
    Seen,
    /// All frames were proposed again. Their earlier copies may still come back, and mean nothing.
    Repeated,
}

impl InFlight {
    pub(super) fn new(wal: WalId, writer: Writer) -> InFlight {
        let slots = VecDeque::new();
        InFlight { wal, writer, slots, fence: None, loss: Loss::Unseen, shortest_round_trip: Duration::ZERO }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// True if every frame in flight has been proposed at least once.
    pub(super) fn is_all_proposed(&self) -> bool {
        self.slots.iter().all(|slot| slot.sent.is_some())
    }

    /// Oldest first.
    pub(crate) fn frames(&self) -> impl Iterator<Item = &OwnFrame> {
        self.slots.iter().map(|slot| &slot.frame)
    }

    pub(super) fn commands(&self) -> impl Iterator<Item = &Queued> {
        self.frames().flat_map(|frame| &frame.commands)
    }

    /// True if the oldest frame's commands have waited so long that their callers may have gone elsewhere.
    pub(super) fn is_late(&self, now: Duration) -> bool {
        self.frames().next().is_some_and(|oldest| now >= oldest.dequeued + LATE)
    }

    /// The header of the frame that is added next.
    pub(crate) fn next_header(&self, applied: &Applied, time_ms: u64) -> FrameHeader {
        FrameHeader {
            member: self.writer.member,
            generation: self.writer.generation,
            writer: self.writer.id,
            number: self.writer.number + 1 + self.slots.len() as u64,
            applied: applied.position,
            applied_digest: applied.digest,
            time_ms,
        }
    }

    /// Adds the frame that a single node is about to append.
    pub(crate) fn add(&mut self, frame: OwnFrame) {
        assert!(self.is_empty(), "a single node has one frame at a time");
        self.slots.push_back(Slot { frame, bytes: Bytes::new(), sent: None });
    }

    /// Adds a member's frame, which has the `next_header`.
    pub(crate) fn add_proposal(&mut self, frame: OwnFrame, buffer: FrameBuffer) {
        assert!(self.fence.is_none() && self.slots.len() < FRAMES_MAX, "a frame needs a slot in flight");
        let bytes = self.stamp(buffer);
        self.slots.push_back(Slot { frame, bytes, sent: None });
    }

    /// Begins a generation above all that this process has used, and not below `least`.
    pub(crate) fn begin_generation(&mut self, least: u64) {
        assert!(self.is_empty(), "the frames in flight have one generation");
        let used = self.writer.generation + u64::from(self.fence.take().is_some());
        self.writer.generation = least.max(used + 1);
        self.writer.number = 0;
        self.loss = Loss::Unseen;
    }

    /// How long a frame with these commands must wait beside those in flight; `None` if one of those must come back
    /// first.
    pub(super) fn delay_for(&self, commands: &VecDeque<Queued>, now: Duration) -> Option<Duration> {
        let Some(newest) = self.slots.back() else { return Some(Duration::ZERO) };
        let is_open = self.shortest_round_trip >= SLOW_ROUND_TRIP && self.fence.is_none() && !self.is_late(now);
        if !is_open || self.slots.len() == FRAMES_MAX {
            return None;
        }

        let count = self.commands().count() + commands.len();
        let len = self.len() + commands.iter().map(|queued| queued.bytes).sum::<usize>();
        if count > COMMANDS_MAX || len > SLOW_LINK_BYTES || !commands.iter().all(|queued| may_overlap(&queued.command))
        {
            return None;
        }
        Some((newest.frame.times.decided + self.shortest_round_trip / SPACING_SHARE).saturating_sub(now))
    }

    /// The frames that are new, or may be lost; or the fence in their place.
    pub(super) fn next_proposal(&mut self, applied: &Applied, way: WayToLeader, now: Duration) -> Option<Proposal> {
        let first_sent = self.slots.front()?.sent;
        let has_new_way = first_sent.is_some_and(|(then, _)| then != way);
        let mut repeats_all = has_new_way || (self.loss == Loss::Seen && self.fence.is_none());
        if self.fence.is_none() && self.is_late(now) && self.commands().any(Queued::is_abandoned) {
            let next = self.next_header(applied, 0);
            let fence = FrameHeader { generation: next.generation + 1, number: 1, ..next };
            self.fence = Some(self.stamp(FrameBuffer::new(&fence)));
            repeats_all = true;
        }

        // A timeout may only mean a slow commit. The leader drops the copies of one frame, but not those of several.
        let len = self.fence.as_ref().map_or(self.len(), Bytes::len);
        let factor = u32::try_from(1 + len / SLOW_LINK_BYTES).unwrap_or(u32::MAX);
        let timeout = PROPOSE_AGAIN.saturating_mul(factor).min(PROPOSE_AGAIN_MAX);
        let repeats_oldest = first_sent.is_some_and(|(_, at)| now >= at + timeout);

        let mut frames = Vec::new();
        for (nth, slot) in self.slots.iter_mut().enumerate() {
            if repeats_all || (repeats_oldest && nth == 0) || slot.sent.is_none() {
                slot.sent = Some((way, now));
                frames.push(slot.bytes.clone());
            }
        }
        if frames.is_empty() {
            return None;
        }

        if repeats_all {
            self.loss = Loss::Repeated;
        }
        if let Some(fence) = &self.fence {
            frames = vec![fence.clone()];
        }
        Some(Proposal { frames, replaces_earlier: repeats_all || repeats_oldest })
    }

    /// Records that `apply` has seen a frame of any writer. Returns the oldest frame, if that has taken effect.
    pub(super) fn on_applied(&mut self, header: &FrameHeader, has_effect: bool, now: Duration) -> Option<OwnFrame> {
        let writer = self.writer;
        if (header.member, header.generation, header.writer) != (writer.member, writer.generation, writer.id) {
            return None;
        }
        if !has_effect {
            if header.number > writer.number + 1 && self.loss == Loss::Unseen {
                self.loss = Loss::Seen;
            }
            return None;
        }

        assert_eq!(header.number, writer.number + 1, "a writer's frames take effect in order");
        let frame = self.slots.pop_front()?.frame;
        self.writer.number += 1;
        if self.loss == Loss::Repeated || self.is_empty() {
            self.loss = Loss::Unseen;
        }

        let round_trip = now.saturating_sub(frame.times.decided);
        let rise = round_trip.saturating_sub(self.shortest_round_trip) / RISE_SHARE;
        self.shortest_round_trip = round_trip.min(self.shortest_round_trip + rise);

        // The fence may still follow, and would void the next frames of this generation.
        if self.is_empty() && self.fence.is_some() {
            self.begin_generation(0);
        }
        Some(frame)
    }

    /// Takes the frame that a single node's WAL has refused. The next frame gets its number.
    pub(super) fn take_refused(&mut self) -> OwnFrame {
        self.slots.pop_front().expect("the log refuses only a frame that it was given").frame
    }

    /// Takes the frames that will never take effect. The fence causes that, or a frame that the member wrote before its
    /// directory went back to a copy.
    pub(super) fn take_void(&mut self, state: &State) -> Vec<OwnFrame> {
        let closer = state.closer_of(&self.next_header(&state.applied, 0));
        let Some(generation) = closer else { return Vec::new() };

        let void = self.slots.drain(..).map(|slot| slot.frame).collect();
        self.begin_generation(generation + 1);
        void
    }

    /// The encoded size of the frames.
    fn len(&self) -> usize {
        self.slots.iter().map(|slot| slot.bytes.len()).sum()
    }

    fn stamp(&self, mut buffer: FrameBuffer) -> Bytes {
        Bytes::copy_from_slice(buffer.stamp(self.wal, Position(0)))
    }
}

/// True if the command names all keys that it changes. The plan for any other needs the effects of the earlier frames.
fn may_overlap(command: &Command) -> bool {
    match command.action() {
        Command::Put(_) | Command::Txn(..) | Command::DeleteRange(_) => {
            !command.deletes_many() && !is_compactor_put(command)
        }
        Command::LeaseGrant(..) | Command::LeaseRenew(_) => true,
        _ => false,
    }
}
