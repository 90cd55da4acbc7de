//! Tracks the processes that call in a member's name, and whether each is the one at the member's peer URLs.

use std::time::{Duration, Instant};

use cluster::guards::identity::Reception;
use storage::MemberId;

use super::Peers;
use crate::protocol::{PeerGreeting, PeerRefusal};

const CALLERS_MAX: usize = 4;

impl Peers {
    /// Records a call whose greeting was accepted. Returns the refusal `Duplicate` if a probe shows that a process
    /// other than the caller answers at the peer URLs of the caller's member. `None` means that the call may proceed.
    pub(crate) fn admit(&self, caller: &PeerGreeting) -> Option<PeerRefusal> {
        self.note_reached();
        let mut known = self.known();
        let known = known.entry(caller.from).or_default();
        let Some((_, first_call)) = known.callers.iter().find(|(incarnation, _)| *incarnation == caller.incarnation)
        else {
            known.callers.insert(0, (caller.incarnation, Instant::now()));
            known.callers.truncate(CALLERS_MAX);
            // This is a new process. Probe it now, because it waits for the voters' calls before it becomes ready.
            known.wake.notify_one();
            return None;
        };

        // Only a probe after the caller's first call counts: an earlier one may have reached the member's last process.
        let is_fresh = known.probed.is_some_and(|begun| begun > *first_call);
        let is_other = known.answer.incarnation.is_some_and(|at_url| Some(at_url) != caller.incarnation)
            || known.answer.reception == Reception::Refuses(PeerRefusal::Vacant);
        (is_fresh && is_other && caller.incarnation.is_some()).then_some(PeerRefusal::Duplicate)
    }

    /// The time that the member `id`, as a new leader, adds to every lease. `None` unless the process that announced it
    /// has also answered the last probe: a member that restarts may have other flags.
    pub(crate) fn lease_grace_of(&self, id: MemberId) -> Option<Duration> {
        let known = self.known();
        let known = known.get(&id)?;
        let greeting = known.greeting.as_ref()?;
        if greeting.incarnation == known.answer.incarnation { greeting.lease_grace } else { None }
    }

    /// True if the member `id` accepted the last probe, but has never called this process.
    pub(crate) fn is_one_way(&self, id: MemberId) -> bool {
        self.known()
            .get(&id)
            .is_some_and(|known| known.answer.reception == Reception::Accepts && known.callers.is_empty())
    }
}
