//! Keeps the log entries that a *fetcher*, a member that fetches a snapshot, needs afterwards.
//!
//! A *pin* is an index after which the log must not be trimmed. It lasts until the fetcher needs only the log's *tail*,
//! the newest entries, which are kept anyway.
//!
//! Any member may send the snapshot, and any voter may lead when the fetcher returns, so all members must keep the log.
//! The snapshot's sender announces its pins in its answers to heartbeats, and the leader announces all pins in its
//! heartbeats. A pin that nobody repeats expires.
//!
//! By default, a pin gives the fetcher 2 minutes to start from the received snapshot, and 30 minutes to catch up.

use std::collections::BTreeMap;

use storage::MemberId;

use super::notes::PinNote;
use super::{RaftNode, TICKS_PER_HEARTBEAT};

/// A member keeps log entries for a snapshot's fetcher for this many election timeouts after another member last asked
/// it to. On a leader, the time also restarts while the fetcher is alive and still catching up.
const NAMED_ELECTIONS: usize = 3;
/// How long a member may take to fsync a received snapshot and to start Raft from it, in election timeouts.
const START_ELECTIONS: usize = 120;
/// How long a fetcher may take to catch up, in election timeouts: 30 minutes by default. Its pin then expires, so that
/// the log kept for a member that is too slow does not fill the other members' volumes.
const CATCH_UP_ELECTIONS: usize = 1800;

/// An event in a snapshot transfer from this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransferEvent {
    Begun,
    Sent,
    Failed,
}

/// For each member that fetches a snapshot, its *pin*: the index after which this member keeps the log for it.
#[derive(Default)]
pub(super) struct LogPins {
    by_fetcher: BTreeMap<MemberId, LogPin>,
    /// Counts the ticks with a leader, so that no pin expires during an election.
    now: usize,
}

#[derive(Default)]
struct LogPin {
    /// The log entries after this index must not be trimmed.
    index: u64,
    /// The number of running transfers from this member to the fetcher.
    transfers: usize,
    /// The value of `LogPins::now` until which this member keeps the pin after sending a snapshot, so that the fetcher
    /// has time to start.
    awaited_until: usize,
    named_until: usize,
    /// The ticks that the fetcher has spent catching up, counted while it is alive and this member leads.
    catch_up_ticks: usize,
}

impl LogPin {
    fn is_own(&self, now: usize) -> bool {
        self.transfers > 0 || now < self.awaited_until
    }
}

impl LogPins {
    /// Returns the highest index up to which the log may be trimmed: `upto`, or the lowest pin if that is lower.
    pub(super) fn limit(&self, upto: u64) -> u64 {
        self.by_fetcher.values().map(|pin| pin.index).fold(upto, u64::min)
    }

    /// Returns the pin to announce in a heartbeat or its response; `None` if there is none. A follower announces only
    /// the pins for snapshots that it sends itself. If it repeated the leader's pins, the two would renew them forever.
    /// A message holds one pin, so the pins take turns.
    pub(super) fn name_one(&self, leads: bool, ticks: usize) -> Option<PinNote> {
        let turn = ticks / TICKS_PER_HEARTBEAT as usize;
        let named = || self.by_fetcher.iter().filter(|(_, pin)| leads || pin.is_own(self.now));
        let (id, pin) = named().nth(turn.checked_rem(named().count())?)?;
        Some(PinNote { fetcher: *id, index: pin.index })
    }

    fn raise(&mut self, id: MemberId, index: u64) -> &mut LogPin {
        let pin = self.by_fetcher.entry(id).or_default();
        pin.index = pin.index.max(index);
        pin
    }
}

impl RaftNode {
    pub(super) fn record_transfer(&mut self, id: MemberId, event: TransferEvent) {
        let until = self.pins.now + START_ELECTIONS * self.settings.election_ticks;
        if event == TransferEvent::Begun {
            let pin = self.pins.raise(id, self.store.committed().0);
            pin.transfers += 1;
            pin.catch_up_ticks = 0;
        } else if let Some(pin) = self.pins.by_fetcher.get_mut(&id) {
            pin.transfers = pin.transfers.saturating_sub(1);
            pin.awaited_until = if event == TransferEvent::Sent { until } else { 0 };
        }
    }

    pub(super) fn record_pin(&mut self, pin: Option<PinNote>) {
        if let Some(PinNote { fetcher, index }) = pin
            && fetcher != self.settings.id
        {
            let until = self.pins.now + NAMED_ELECTIONS * self.settings.election_ticks;
            self.pins.raise(fetcher, index).named_until = until;
        }
    }

    /// Removes the expired pins. A leader also advances each pin to the last index that its fetcher has acknowledged.
    /// It renews the pin until the fetcher needs only the newest `tail_bytes` of the log, or `CATCH_UP_ELECTIONS` have
    /// passed.
    pub(super) fn tick_pins(&mut self) {
        let election_ticks = self.settings.election_ticks;
        let mut pins = std::mem::take(&mut self.pins);
        pins.now += usize::from(self.view.standing.leader.is_some());
        let now = pins.now;
        pins.by_fetcher.retain(|id, pin| {
            if self.leads() && self.is_alive(*id) {
                let matched = self.matched(*id);
                if matched > pin.index {
                    pin.index = matched;
                    pin.awaited_until = 0;
                }
                pin.catch_up_ticks += 1;
                let has_arrived = matched >= pin.index && self.store.is_in_tail(matched, self.settings.tail_bytes);
                if !has_arrived && pin.catch_up_ticks < CATCH_UP_ELECTIONS * election_ticks {
                    pin.named_until = now + NAMED_ELECTIONS * election_ticks;
                }
            }
            self.view.table.members.contains_key(id) && (pin.is_own(now) || now < pin.named_until)
        });
        self.pins = pins;
    }
}
