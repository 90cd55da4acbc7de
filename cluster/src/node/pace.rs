//! Hands the leadership on if the followers' disks are much faster than the leader's.
//!
//! Followers commit without the leader's disk, but lease renewals and the leader's own clients wait for it. The leader
//! times each entry twice: until its own sync, and until a quorum without it has confirmed. On equal disks the first takes
//! at most twice as long, because an entry may find a write running. One fast follower is not enough: its election
//! would need the vote of a slow disk, which may come too late again and again.

use std::collections::VecDeque;

use tracing::warn;

use super::{RaftNode, TICKS_PER_HEARTBEAT};

/// The leader is slow while an entry waits for its disk longer than a heartbeat, and so many times the followers' peak.
const SLOWER_FACTOR: usize = 4;
/// The figures halve after so many election timeouts. A leader that is slow for over half of the time counts up to that
/// span, and hands over.
const SPAN_ELECTIONS: usize = 5;

/// The ends that are timed at once.
const ENDS_MAX: usize = 4096;

/// The waits of one leader, in ticks.
#[derive(Default)]
pub(super) struct Pace {
    /// The end of the log at each tick that found it longer, until leader and followers have synced it.
    ends: VecDeque<(u64, usize)>,
    /// The longest recent wait for the followers.
    follower_peak: usize,
    slow_ticks: usize,
}

impl Pace {
    /// How long the oldest entry behind `synced` has waited.
    fn wait_behind(&self, synced: u64, now: usize) -> usize {
        self.ends.iter().find(|(end, _)| *end > synced).map_or(0, |(_, since)| now - since)
    }
}

impl RaftNode {
    /// Call this on each tick.
    pub(super) fn compare_disks(&mut self) {
        let table = &self.view.table;
        let has = |id, index| id != self.settings.id && self.matched(id) >= index;
        let of_quorum = table.voters().map(|id| self.matched(id)).filter(|index| table.majority(|id| has(id, *index)));
        let (true, Some(confirmed)) = (self.leads(), of_quorum.max()) else {
            self.pace = Pace::default();
            return;
        };
        let last = self.store.last_queued();
        let synced = self.store.last_synced();
        let span = SPAN_ELECTIONS * self.settings.election_ticks;

        let pace = &mut self.pace;
        if pace.ends.len() < ENDS_MAX && pace.ends.back().is_none_or(|(end, _)| *end < last) {
            pace.ends.push_back((last, self.ticks));
        }
        pace.ends.drain(..pace.ends.partition_point(|(end, _)| *end <= synced.min(confirmed)));
        if self.ticks.is_multiple_of(span) {
            pace.follower_peak /= 2;
            pace.slow_ticks /= 2;
        }

        pace.follower_peak = pace.follower_peak.max(pace.wait_behind(confirmed, self.ticks));
        let own_wait = pace.wait_behind(synced, self.ticks);
        if own_wait <= (TICKS_PER_HEARTBEAT as usize).max(SLOWER_FACTOR * pace.follower_peak) {
            return;
        }

        pace.slow_ticks += 1;
        if own_wait >= self.settings.election_ticks || pace.slow_ticks >= span {
            self.pace = Pace::default();
            warn!("this member hands the leadership on, because its disk is much slower than the followers'");
            self.hand_over(None);
        }
    }
}
