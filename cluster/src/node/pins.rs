//! Keeps the log for members that fetch the state, until they are within the tail again.
//!
//! Any member may send the state, and any voter may lead when the fetcher returns. So the sender names its holds in the
//! answers to heartbeats, and the leader names all in its heartbeats. A hold that nobody repeats runs out.

use std::collections::BTreeMap;

use raft::prelude::Message;
use storage::MemberId;

use super::{RaftNode, TICKS_PER_HEARTBEAT, piggyback};

/// The election timeouts that a hold lasts after another member named it, or after the fetcher was last heard.
const NAMED_ELECTIONS: usize = 3;
/// Those that a fetcher has to sync the state and start.
const START_ELECTIONS: usize = 120;
/// Those that it has to catch up, 30 minutes by default. A member that is too slow must not fill the volumes.
const CATCH_UP_ELECTIONS: usize = 1800;

/// A step in the transfer of the state from this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransferStep {
    Begun,
    Sent,
    Failed,
}

/// The holds that one member knows, by fetcher.
#[derive(Default)]
pub(super) struct LogHolds {
    by_fetcher: BTreeMap<MemberId, LogHold>,
    /// Counts the ticks with a leader, so that no hold runs out during an election.
    now: usize,
}

#[derive(Default)]
struct LogHold {
    /// The entries after this one stay.
    index: u64,
    /// The transfers from this member that are running.
    transfers: usize,
    /// Until when this member waits for the fetcher to start.
    awaited_until: usize,
    named_until: usize,
    /// The ticks for which the fetcher has followed this leader.
    catch_up_ticks: usize,
}

impl LogHold {
    fn is_own(&self, now: usize) -> bool {
        self.transfers > 0 || now < self.awaited_until
    }
}

impl LogHolds {
    /// The last entry up to `upto` that no fetcher needs.
    pub(super) fn limit(&self, upto: u64) -> u64 {
        self.by_fetcher.values().map(|hold| hold.index).fold(upto, u64::min)
    }

    /// Names one hold in a heartbeat or its answer. A follower names only its own, or they would never run out.
    /// A message has room for one hold, so they take turns by heartbeat.
    pub(super) fn name_one(&self, message: &mut Message, leads: bool, ticks: usize) {
        let turn = ticks / TICKS_PER_HEARTBEAT as usize;
        let named = || self.by_fetcher.iter().filter(|(_, hold)| leads || hold.is_own(self.now));
        if let Some((id, hold)) = turn.checked_rem(named().count()).and_then(|nth| named().nth(nth)) {
            piggyback::set_hold(message, *id, hold.index);
        }
    }

    fn raise(&mut self, id: MemberId, index: u64) -> &mut LogHold {
        let hold = self.by_fetcher.entry(id).or_default();
        hold.index = hold.index.max(index);
        hold
    }
}

impl RaftNode {
    /// Holds the log for a transfer of which nothing more will be heard.
    pub(super) fn hold_for(&mut self, id: MemberId) {
        let until = self.holds.now + CATCH_UP_ELECTIONS * self.settings.election_ticks;
        self.holds.raise(id, self.store.committed().0).awaited_until = until;
    }

    pub(super) fn note_transfer(&mut self, id: MemberId, step: TransferStep) {
        let until = self.holds.now + START_ELECTIONS * self.settings.election_ticks;
        if step == TransferStep::Begun {
            let hold = self.holds.raise(id, self.store.committed().0);
            hold.transfers += 1;
            hold.catch_up_ticks = 0;
        } else if let Some(hold) = self.holds.by_fetcher.get_mut(&id) {
            hold.transfers = hold.transfers.saturating_sub(1);
            hold.awaited_until = if step == TransferStep::Sent { until } else { 0 };
        }
    }

    pub(super) fn note_hold(&mut self, message: &Message) {
        if let Some((id, index)) = piggyback::hold(message).filter(|(id, _)| *id != self.settings.id) {
            let until = self.holds.now + NAMED_ELECTIONS * self.settings.election_ticks;
            self.holds.raise(id, index).named_until = until;
        }
    }

    /// A leader moves each hold along with its fetcher, and keeps it while the fetcher is outside the tail.
    pub(super) fn tick_holds(&mut self) {
        let election_ticks = self.settings.election_ticks;
        let mut holds = std::mem::take(&mut self.holds);
        holds.now += usize::from(self.view.standing.leader.is_some());
        let now = holds.now;
        holds.by_fetcher.retain(|id, hold| {
            if self.leads() && self.is_alive(*id) {
                let matched = self.matched(*id);
                if matched > hold.index {
                    hold.index = matched;
                    hold.awaited_until = 0;
                }
                hold.catch_up_ticks += 1;
                let has_arrived = matched >= hold.index && self.store.is_in_tail(matched, self.settings.tail_bytes);
                if !has_arrived && hold.catch_up_ticks < CATCH_UP_ELECTIONS * election_ticks {
                    hold.named_until = now + NAMED_ELECTIONS * election_ticks;
                }
            }
            self.view.table.members.contains_key(id) && (hold.is_own(now) || now < hold.named_until)
        });
        self.holds = holds;
    }
}
