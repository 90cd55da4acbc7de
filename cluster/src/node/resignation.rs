//! Makes a leader *resign* if the network keeps writes from committing, although its heartbeats pass.
//!
//! Raft deposes only a leader that no quorum answers. Behind a wrong MTU, the answers arrive and the entries do not. So
//! each answer to a heartbeat tells whether the follower is waiting for its disk, and whether its proposals get lost.
//! The leader resigns in two cases:
//!
//! - The leader's entries stay uncommitted, although a quorum answers heartbeats and has no fsync pending. A quorum
//!   that waits for its disks does not count, because every other leader would need those disks too.
//! - The proposals of a quorum get lost, although the leader commits all entries that it has.
//!
//! A leadership transfer would fail, because no successor can catch up. So the leader becomes a follower, and the
//! others elect a new one. The old leader has the longest log, and would win again. So it *abstains* meanwhile: it
//! neither asks for votes nor refuses them. It abstains only for a limited time, since the others may be no quorum.
//!
//! With the default election timeout, the first case takes 5 s, and the second 6.5 s. Large entries get 1 s more per
//! 256 KiB and follower.
//!
//! A useless resignation stops reads: the next leader serves none until it has committed an entry. The leader cannot
//! tell whether a silent member is down, or only cut off from it. So each follower also reports whether it reaches a
//! quorum without the leader, and the leader stays unless one does. If a resignation still does not help, the member
//! waits twice as long before its next one.

use std::collections::BTreeMap;

use raft::prelude::Message;
use storage::MemberId;
use tracing::warn;

use super::RaftNode;
use super::adapter::APPEND_BYTES_MAX;
use super::blockage::BLOCKED_ELECTIONS;
use super::notes::FollowerReport;

/// The longest time, in election timeouts, for which a resigned leader abstains from elections. Even a member that
/// avoids the leadership campaigns within this time.
const ABSTAIN_ELECTIONS: usize = 6;
/// For this many election timeouts after its resignation, a member is the last choice for a leadership transfer.
const RELUCTANT_ELECTIONS: usize = 60;
/// The wait before a resignation doubles after each resignation that has not helped, at most this many times. The
/// longer wait also gives large entries the time to pass a very slow link.
const DOUBLINGS_MAX: u32 = 5;

/// The evidence, collected in the leader's current term, that its network link keeps writes from committing.
#[derive(Default)]
pub(super) struct LeaderTrouble {
    /// The report in each follower's last answer to a heartbeat.
    reports: BTreeMap<MemberId, FollowerReport>,
    /// The index of the entry whose commit the leader is timing.
    awaited: u64,
    /// The sum of the voters' matched indexes, each capped at `awaited`. A change of the sum means that entries arrive.
    progress: u64,
    /// The ticks, since `progress` last changed, in which `awaited` stayed uncommitted although no slow disk kept a
    /// quorum from acknowledging it.
    undelivered_ticks: usize,
    /// The ticks in a row in which a quorum has reported lost proposals.
    complaint_ticks: usize,
}

/// A member's last resignation.
#[derive(Default)]
pub(super) struct Resignation {
    /// The tick until which this member neither campaigns nor refuses other candidates' pre-votes; 0 once there is a
    /// leader.
    abstains_until: usize,
    reluctant_until: usize,
    committed: u64,
    /// The number of this member's resignations in a row after which writes did not recover. Each doubles the wait
    /// before the next one.
    count: u32,
}

impl RaftNode {
    pub(super) fn record_report(&mut self, from: MemberId, report: FollowerReport) {
        self.trouble.reports.insert(from, report);
    }

    pub(super) fn report_to(&self, leader: MemberId) -> FollowerReport {
        let absent = self.absent.lock();
        FollowerReport {
            is_synced: self.store.last_synced() >= self.raw.raft.raft_log.last_index(),
            has_lost_proposals: self.has_lost_proposals(),
            needs_leader: !self.view.table.majority(|id| id != leader && !absent.contains(&id)),
        }
    }

    /// Makes this leader step down if the network has blocked writes for too long. Call this on each tick.
    pub(super) fn resign_if_blocked(&mut self) {
        if self.raw.raft.leader_id != raft::INVALID_ID {
            self.resignation.abstains_until = 0;
        }
        if self.has_resignation_helped() {
            self.resignation.count = 0;
        }
        if !self.leads() {
            self.trouble = LeaderTrouble::default();
            return;
        }

        // A leader that cannot commit still serves reads and lease renewals, so it stays if nobody can replace it. The
        // timers restart, because an unreachable member that comes back may have a good link to this leader.
        if !self.can_be_replaced() {
            self.trouble.undelivered_ticks = 0;
            self.trouble.complaint_ticks = 0;
            return;
        }

        self.time_delivery();
        self.time_complaints();

        // Proposals that are only queued behind a large entry are also reported as lost. `time_complaints` discards
        // such reports once a commit has waited for one election timeout, so this limit must be longer than that.
        let complaint_ticks_max = self.settings.election_ticks * 3 / 2;
        if self.is_delivery_overdue() {
            self.resign("its entries do not reach a quorum");
        } else if self.trouble.complaint_ticks >= complaint_ticks_max << self.doublings() {
            self.resign("the writes of a quorum do not reach it");
        }
    }

    /// True while this member, having stepped down as leader, must not campaign. That lasts until there is a new
    /// leader, or for `ABSTAIN_ELECTIONS`.
    pub(super) fn abstains(&self) -> bool {
        self.ticks < self.resignation.abstains_until
    }

    /// True if this member has stepped down within the last `RELUCTANT_ELECTIONS`. It then asks not to be given the
    /// leadership, because its link may still be bad.
    pub(super) fn has_resigned_lately(&self) -> bool {
        self.ticks < self.resignation.reluctant_until
    }

    /// True if the pre-vote `request` is to be ignored instead of refused, although the candidate's log is behind this
    /// member's. That applies while this member abstains, if the candidate lacks none of its committed entries.
    pub(super) fn lets_pass(&self, request: &Message) -> bool {
        let (committed, committed_term) = self.raw.raft.raft_log.commit_info();
        self.abstains() && (request.log_term, request.index) >= (committed_term, committed)
    }

    /// True if the other voters could elect one of them, and commit without this member.
    fn can_be_replaced(&self) -> bool {
        let table = &self.view.table;
        let is_other = |id| id != self.settings.id;
        let could_lead = |id| is_other(id) && self.is_alive(id) && !self.live_report(id).needs_leader;
        table.majority(is_other) && table.voters().any(could_lead)
    }

    /// True if this member's last resignation is at least `RELUCTANT_ELECTIONS` old, entries were committed since, and
    /// it is not timing undelivered entries or lost proposals now. A commit alone proves nothing: if all links are bad,
    /// each new leader still commits its first entry.
    fn has_resignation_helped(&self) -> bool {
        let is_in_trouble = self.trouble.undelivered_ticks > 0 || self.trouble.complaint_ticks > 0;
        self.raw.raft.raft_log.committed > self.resignation.committed && !self.has_resigned_lately() && !is_in_trouble
    }

    fn doublings(&self) -> u32 {
        self.resignation.count.min(DOUBLINGS_MAX)
    }

    fn time_delivery(&mut self) {
        let log = &self.raw.raft.raft_log;
        if log.committed >= self.trouble.awaited {
            self.trouble.awaited = log.last_index();
            self.trouble.undelivered_ticks = 0;
        }

        let awaited = self.trouble.awaited;
        let progress = self.view.table.voters().map(|id| self.matched(id).min(awaited)).fold(0, u64::wrapping_add);
        let could_confirm = |id| self.matched(id) >= awaited || self.waits_for_no_disk(id);
        let is_undelivered = log.committed < awaited && self.view.table.majority(could_confirm);

        if std::mem::replace(&mut self.trouble.progress, progress) != progress {
            self.trouble.undelivered_ticks = 0;
        } else if is_undelivered {
            self.trouble.undelivered_ticks += 1;
        }
    }

    /// Counts the consecutive ticks in which a quorum reports lost proposals. The count restarts if a commit has waited
    /// for an election timeout too, because the proposals may then only be queued behind a large entry.
    fn time_complaints(&mut self) {
        let has_quorum = self.view.table.majority(|id| self.live_report(id).has_lost_proposals);
        let counts = has_quorum && !self.has_commit_waited(1);
        self.trouble.complaint_ticks = if counts { self.trouble.complaint_ticks + 1 } else { 0 };
    }

    fn is_delivery_overdue(&self) -> bool {
        let election = self.settings.election_ticks;
        let ticks_min = (BLOCKED_ELECTIONS * election) << self.doublings();
        let Some(extra_ticks) = self.trouble.undelivered_ticks.checked_sub(ticks_min) else {
            return false;
        };
        // Call `bytes_on_their_way` only four times per election timeout, because it may read the disk.
        if !extra_ticks.is_multiple_of(election.div_ceil(4)) {
            return false;
        }

        extra_ticks >= self.travel_ticks(self.bytes_on_their_way()) << self.doublings()
    }

    /// Returns the total bytes of the next append to each follower that lacks the entry `awaited` and waits for no
    /// disk. The sizes add up because all appends share the leader's link.
    fn bytes_on_their_way(&self) -> usize {
        let log = &self.raw.raft.raft_log;
        let lacking = self.view.table.members.keys().copied().filter(|id| self.waits_for_no_disk(*id));
        let appends = lacking.filter_map(|id| {
            let progress = self.raw.raft.prs().get(id.0).filter(|progress| progress.matched < self.trouble.awaited)?;
            // `matched` is 0 until the follower first acknowledges an append in this term, so use `next_idx` till then.
            let first = if progress.matched > 0 { progress.matched + 1 } else { progress.next_idx };
            log.entries(first, APPEND_BYTES_MAX, raft::GetEntriesContext::empty(false)).ok()
        });
        appends.flatten().map(|entry| entry.data.len()).sum()
    }

    fn resign(&mut self, reason: &str) {
        warn!("this member gives up the leadership, because {reason}; check its link, and the MTU");
        self.resignation = Resignation {
            abstains_until: self.ticks + ABSTAIN_ELECTIONS * self.settings.election_ticks,
            reluctant_until: self.ticks + RELUCTANT_ELECTIONS * self.settings.election_ticks,
            committed: self.raw.raft.raft_log.committed,
            count: self.resignation.count.saturating_add(1),
        };
        self.raw.become_follower();
    }

    /// True if follower `id` is alive, has reported all its entries as fsynced, and does not wait for the leader to
    /// read old entries from the disk.
    fn waits_for_no_disk(&self, id: MemberId) -> bool {
        self.live_report(id).is_synced && !self.next_old_entry(id).is_some_and(|next| self.store.is_ordered(next))
    }

    /// Returns the report in the last heartbeat response of follower `id`. All its flags are false if that member has
    /// been silent for an election timeout, or is the leader itself.
    fn live_report(&self, id: MemberId) -> FollowerReport {
        if self.is_alive(id) { self.trouble.reports.get(&id).copied().unwrap_or_default() } else { Default::default() }
    }
}
