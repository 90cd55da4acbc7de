//! Raises the alarm NOSPACE when no useful room is left, and clears it when there is some again.
//!
//! | shortage | single node | member of a shared log |
//! |---|---|---|
//! | quota | NOSPACE alarm | NOSPACE alarm, which stops all members |
//! | volume | NOSPACE alarm | no alarm: the member refuses its own clients' puts |
//! | volumes, so that no quorum has room | | NOSPACE alarm |
//!
//! Raising and clearing the alarm are logged, like every state change. A short volume is noted in memory only.

use std::sync::Mutex;
use std::sync::atomic::Ordering;

use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::api::error::Error;
use crate::api::request::AlarmKind;
use crate::apply::command::Command;
use crate::apply::unread::Settled;
use crate::engine::queue::Queued;
use crate::engine::shared::{Published, Shared};
use crate::engine::space::{Admission, Shortage};
use crate::locks::lock;

/// The outcome of the NOSPACE alarm that was queued last.
#[derive(Debug, Default)]
pub(super) struct QueuedAlarm(Mutex<Option<oneshot::Receiver<Settled>>>);

/// Refuses further puts until there is useful room.
pub(crate) fn stop_puts(shared: &Shared, shortage: Shortage) -> Result<(), Error> {
    if shortage == Shortage::Quota || !shared.sequencer.is_shared() {
        return raise(shared);
    }
    let was_short = std::mem::replace(&mut shared.published().disk.volume_short, true);
    if !was_short {
        // Changes may take less space in base than their estimate.
        shared.request_flush();
    }
    Ok(())
}

/// Queues the alarm unless it is raised or queued. If the queue is full, a later call retries.
fn raise(shared: &Shared) -> Result<(), Error> {
    let mut queued = lock(&shared.room.queued_alarm.0);
    if queued.as_mut().is_some_and(|outcome| matches!(outcome.try_recv(), Err(TryRecvError::Empty))) {
        return Ok(());
    }
    // Check this after the outcome: a command is published before its reply is sent.
    if shared.published().alarms.iter().any(|alarm| alarm.kind == AlarmKind::NoSpace) {
        return Ok(());
    }
    let command = Command::OutOfRoom(shared.room.member, true);
    let bytes = command.bytes()?;
    let (reply, outcome) = oneshot::channel();
    let pushed = shared.queue.push(Queued { command, bytes, effort_max: 0, reply: Some(reply), called: None });
    *queued = pushed.is_ok().then_some(outcome);
    Ok(())
}

/// Acts on a new measurement of the volume.
pub(super) fn review(shared: &Shared) -> Result<(), Error> {
    if shared.sequencer.is_shared() {
        review_overrun(&mut shared.published());
        review_own_volume(shared)?;
    }
    if quorum_lacks_room(shared) {
        raise(shared)?;
    }
    review_alarm(shared)
}

/// True if this member's volume is short, and the others are no quorum without it.
fn quorum_lacks_room(shared: &Shared) -> bool {
    let is_needed =
        shared.sequencer.agreement().is_some_and(|agreement| agreement.is_volume_needed.load(Ordering::Relaxed));
    is_needed && shared.published().disk.volume_short
}

/// Notes whether writes have arrived since the last look although no room is left.
fn review_overrun(head: &mut Published) {
    let is_full = head.disk.budget.remaining(head.unflushed_bytes()) == 0;
    head.disk.overrun = is_full && (head.disk.overrun || head.revision > head.disk.reviewed);
    head.disk.reviewed = head.revision;
}

/// Notes whether a member's volume is short. The puts of other members fill it too, so this waits for no refusal.
fn review_own_volume(shared: &Shared) -> Result<(), Error> {
    let mut head = shared.published();
    if !head.disk.volume_short {
        let is_full = head.admit(1, 0) == Admission::Full(Some(Shortage::Volume));
        drop(head);
        return if is_full { stop_puts(shared, Shortage::Volume) } else { Ok(()) };
    }
    let budget = head.disk.budget;
    head.disk.volume_short = !is_settled(&head) || budget.remaining_of_volume(head.unflushed_bytes()) < budget.useful;
    // Other members go on writing, so only a compaction is worth a flush. The sweep visits only flushed changes.
    let wants_flush = head.sources.frozen.is_none() && head.sources.base.applied().compacted < head.compacted;
    drop(head);
    if wants_flush {
        shared.request_flush();
    }
    Ok(())
}

/// While this member's alarm is raised, requests a flush, and clears the alarm if there is useful room.
fn review_alarm(shared: &Shared) -> Result<(), Error> {
    let room = &shared.room;
    let head = shared.published();
    if !head.disk.alarm_raised {
        return Ok(());
    }
    let wants_flush = head.position > head.sources.base.applied().position;
    let budget = head.disk.budget;
    let has_room = if shared.sequencer.is_shared() {
        // A member that cannot flush never settles, and must not stop the others for that.
        let is_final = is_settled(&head) || head.disk.out_of_room;
        is_final && budget.remaining_of_quota(head.unflushed_bytes()) >= budget.useful
    } else {
        is_settled(&head) && budget.remaining(head.unflushed_bytes()) >= budget.useful
    };
    drop(head);
    if wants_flush {
        // Deletions are swept only after they are flushed.
        shared.request_flush();
    }
    if has_room && !room.sticky && !quorum_lacks_room(shared) {
        let command = Command::OutOfRoom(room.member, false);
        let bytes = command.bytes()?;
        // If the queue is full, a later review retries.
        drop(shared.queue.push(Queued { command, bytes, effort_max: 0, reply: None, called: None }));
    }
    Ok(())
}

/// True if no flush or sweep is pending.
fn is_settled(head: &Published) -> bool {
    head.sources.frozen.is_none() && !head.disk.out_of_room && !head.retention.sweep_is_due()
}
