//! Transfers the leadership if the followers' disks are much faster than the leader's.
//!
//! A quorum of followers can commit without the leader's disk, but the leader's own clients wait for that disk. So the
//! leader times each sampled entry until its own disk has fsynced it, and until a quorum of followers has acknowledged
//! it. On equal disks, the first time is at most twice the second: the leader's fsync may queue behind a running write.
//! One fast follower is not enough: to be elected, it would need a slow member to fsync its vote, which may take too
//! long every time.
//!
//! Only the waits in which the leader's disk counts as slow (`SLOWER_FACTOR`) matter. The leader transfers the
//! leadership after one such wait of 1.5 election timeouts, or once such waits add up to several seconds.

use std::collections::VecDeque;

use tracing::warn;

use super::{RaftNode, TICKS_PER_HEARTBEAT};

/// The leader's disk counts as slow while an entry has waited for the leader's fsync longer than one heartbeat
/// interval, and more than this many times as long as for a quorum of followers.
const SLOWER_FACTOR: usize = 4;
/// The period, in election timeouts, at which the count of ticks with a slow disk is halved. The leader transfers the
/// leadership when that count reaches the length of one period, which happens if its disk is slow over half the time.
const SPAN_ELECTIONS: usize = 5;
/// If a member gives up the leadership because of a slow disk and is elected again, it does not give it up for that
/// reason within this many election timeouts of the first transfer. Otherwise the leadership could go round in circles.
/// A leader that stops applying entries still steps down (`guards/health.rs`).
const CIRCLE_ELECTIONS: usize = 60;

/// How long this leader's entries wait for the disks, in ticks.
#[derive(Default)]
pub(super) struct Pace {
    /// The waiting times of sampled entries, oldest first. Each tick samples the newest entry if the log has grown. A
    /// sample is removed once the leader has fsynced its entry.
    waits: VecDeque<SyncWait>,
    slow_ticks: usize,
    /// The term and the tick at which this member last began a leadership transfer because of its slow disk.
    handed_over: Option<(u64, usize)>,
}

struct SyncWait {
    index: u64,
    own: usize,
    of_followers: usize,
}

impl RaftNode {
    /// Times the waiting entries, and transfers the leadership if this disk is too slow. Call this on each tick.
    pub(super) fn compare_disks(&mut self) {
        let table = &self.view.table;
        let has = |id, index| id != self.settings.id && self.matched(id) >= index;
        let of_quorum = table.voters().map(|id| self.matched(id)).filter(|index| table.majority(|id| has(id, *index)));
        let (true, Some(confirmed)) = (self.leads(), of_quorum.max()) else {
            self.pace = Pace { handed_over: self.pace.handed_over, ..Pace::default() };
            return;
        };
        let election = self.settings.election_ticks;
        let term = self.raw.raft.term;
        let pace = &mut self.pace;

        for wait in &mut pace.waits {
            wait.own += 1;
            wait.of_followers += usize::from(confirmed < wait.index);
        }
        let index = self.store.last_queued();
        if pace.waits.back().is_none_or(|wait| wait.index < index) {
            pace.waits.push_back(SyncWait { index, own: 0, of_followers: 0 });
        }
        let synced = self.store.last_synced();
        pace.waits.retain(|wait| wait.index > synced);
        if self.ticks.is_multiple_of(SPAN_ELECTIONS * election) {
            pace.slow_ticks /= 2;
        }

        let is_slow =
            |wait: &&SyncWait| wait.own > (TICKS_PER_HEARTBEAT as usize).max(SLOWER_FACTOR * wait.of_followers);
        let Some(oldest) = pace.waits.front().filter(is_slow) else { return };
        pace.slow_ticks += 1;

        let is_due = oldest.own >= election * 3 / 2 || pace.slow_ticks >= SPAN_ELECTIONS * election;
        let is_circle =
            pace.handed_over.is_some_and(|(of, at)| of < term && self.ticks - at < CIRCLE_ELECTIONS * election);
        if is_due && !is_circle {
            self.pace = Pace { handed_over: Some((term, self.ticks)), ..Pace::default() };
            warn!("this member hands the leadership on, because its disk is much slower than the followers'");
            self.hand_over(None);
        }
    }
}
