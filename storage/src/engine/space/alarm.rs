//! Raises the alarm NOSPACE when no useful space is left, and clears it when there is some again.
//!
//! | shortage | single node | member of a shared log |
//! |---|---|---|
//! | quota | NOSPACE alarm | NOSPACE alarm, which stops all members |
//! | volume | NOSPACE alarm | no alarm: the member refuses its own clients' puts |
//! | volumes, so that no quorum has space | | NOSPACE alarm |
//!
//! Raising and clearing the alarm are logged, like every state change. A short volume is recorded in memory only.

use std::sync::Mutex;
use std::sync::atomic::Ordering;

use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::engine::queue::Queued;
use crate::engine::shared::Shared;
use crate::engine::space::{Admission, DiskCondition, DiskEvent, Shortage};
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::request::AlarmKind;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::deferred_reads::Settled;

/// The outcome of the NOSPACE alarm that was queued last.
#[derive(Debug, Default)]
pub(super) struct QueuedAlarm(Mutex<Option<oneshot::Receiver<Settled>>>);

/// Refuses further puts until there is useful space.
pub(crate) fn stop_puts(shared: &Shared, shortage: Shortage) -> Result<(), Error> {
    if shortage == Shortage::Quota || !shared.sequencer.is_shared() {
        return raise(shared);
    }
    shared.published().disk.record(DiskEvent::VolumeFilled);
    Ok(())
}

/// Queues the alarm unless it is raised or queued. If the queue is full, a later call retries.
fn raise(shared: &Shared) -> Result<(), Error> {
    let mut queued = lock(&shared.volume.queued_alarm.0);
    if queued.as_mut().is_some_and(|outcome| matches!(outcome.try_recv(), Err(TryRecvError::Empty))) {
        return Ok(());
    }
    // Check this after the outcome: a command is published before its reply is sent.
    if shared.published().alarms.iter().any(|alarm| alarm.kind == AlarmKind::NoSpace) {
        return Ok(());
    }
    let command = Command::OutOfSpace(shared.volume.member, true);
    let bytes = command.bytes()?;
    let (reply, outcome) = oneshot::channel();
    let pushed = shared.queue.push(Queued { command, bytes, reply: Some(reply), called: None });
    *queued = pushed.is_ok().then_some(outcome);
    Ok(())
}

/// Acts on a new measurement of the volume.
pub(super) fn review(shared: &Shared) -> Result<(), Error> {
    if shared.sequencer.is_shared() {
        review_own_volume(shared);
    }
    if quorum_lacks_space(shared) {
        raise(shared)?;
    }
    review_alarm(shared)
}

/// True if this member's volume is short, and the others are no quorum without it.
fn quorum_lacks_space(shared: &Shared) -> bool {
    let is_needed =
        shared.sequencer.agreement().is_some_and(|agreement| agreement.is_volume_needed.load(Ordering::Relaxed));
    is_needed && shared.published().disk.has(DiskCondition::VolumeShort)
}

/// Records whether a member's volume is short. The puts of other members fill it too, so this waits for no refusal.
fn review_own_volume(shared: &Shared) {
    let mut head = shared.published();
    let used_bytes = head.used_bytes();
    let revision = head.revision;
    head.disk.record_use(used_bytes, revision);

    let is_short = if head.disk.has(DiskCondition::VolumeShort) && !head.has_space_offer() {
        head.disk.is_commit_blocked() || head.used_bytes() + head.disk.resume_margin() > head.disk.limit_of_volume()
    } else {
        head.admit(1, 0) == Admission::Full(Some(Shortage::Volume))
    };
    head.disk.record(if is_short { DiskEvent::VolumeFilled } else { DiskEvent::VolumeFreed });
}

/// Clears this member's alarm if there is useful space.
fn review_alarm(shared: &Shared) -> Result<(), Error> {
    let head = shared.published();
    let disk = &head.disk;
    if !disk.has(DiskCondition::Alarm) || disk.limits().is_sticky {
        return Ok(());
    }

    let wanted = head.used_bytes() + head.disk.resume_margin();
    // A member whose own volume is short must not stop the others for that.
    let fits_volume = shared.sequencer.is_shared() || (!disk.is_commit_blocked() && wanted <= disk.limit_of_volume());
    let has_space = fits_volume && (wanted <= disk.quota() || !disk.may_raise_for_quota());
    drop(head);

    if has_space && !quorum_lacks_space(shared) {
        // If the queue is full, a later review retries.
        drop(shared.queue.push(Queued::unanswered(Command::OutOfSpace(shared.volume.member, false))?));
    }
    Ok(())
}
