//! Decides from the members' health when a member stops serving, raises NOSPACE or transfers the leadership.
//!
//! Raft does not notice a member that has stopped applying entries: it still answers heartbeats, and can lead.
//!
//! A member leaves service only if another member would serve its clients better: a quorum is ahead of it, or its own
//! WAL cannot be written. A slow disk call alone is no reason, because shared storage can pause for all members at
//! once.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storage::wal::Standing;
use storage::{AlarmKind, Keyspace, MemberId, Position};

use super::reluctant::ReluctantMembers;
use crate::handle::ClusterHandle;
use crate::table::MemberTable;

/// A member is stalled if it needs this many election timeouts to apply what a quorum has already applied. One timeout
/// would be too short: the cause of the lag is unknown, and a slow flush delays a healthy member too.
const CATCH_UP_ELECTIONS: u32 = 5;
/// The election timeouts between two attempts to transfer the leadership away from a leader to which a quorum cannot
/// connect. Each attempt delays writes.
const TRANSFER_ELECTIONS: u32 = 30;
/// The election timeouts between two attempts of a reluctant leader to transfer the leadership. A reluctant member is
/// one that has `--avoid-leadership` or is stopping.
const GIVE_WAY_ELECTIONS: u32 = 5;

/// Why a member is *stalled*: it takes itself out of service, so that its clients use another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Stall {
    /// The member's volume has no space for the Raft log, or for a flush.
    #[error("the volume of this member is full; free space on it or enlarge it")]
    VolumeFull,
    /// The member does not apply what the others have committed, or has lost its data directory. Both causes share this
    /// variant, because members of older releases could not decode a new variant.
    #[error("this member does not keep up with the others; check its disk, CPU and link")]
    NoProgress,
}

/// The free space of a member's volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FreeSpace {
    /// The member accepts puts.
    Enough,
    /// The member refuses the puts of its own clients.
    Short,
    /// The member cannot log or apply writes.
    None,
}

/// The health that a member reports. Its encoding is part of the peer protocol, so it cannot get new fields.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct MemberHealth {
    /// The last Raft index that the member has applied.
    pub applied: Position,
    /// Whether the member's volume has enough free space.
    pub free_space: FreeSpace,
    /// Why the member is out of service; `None` if it is not stalled.
    pub stall: Option<Stall>,
    /// True if the member knows a leader.
    pub has_leader: bool,
    /// True if a quorum of the members can open connections to this member.
    pub is_callable: bool,
}

impl MemberHealth {
    /// Reads the health of a running member, without waiting for the Raft thread or the committer.
    pub fn of(keyspace: &Keyspace, handle: &ClusterHandle, stall: Option<Stall>, is_callable: bool) -> MemberHealth {
        let free_space = if handle.is_out_of_room() || keyspace.replica().lacks_room_to_follow() {
            FreeSpace::None
        } else if keyspace.maintenance().is_volume_short() {
            FreeSpace::Short
        } else {
            FreeSpace::Enough
        };

        let has_leader = handle.view().borrow().standing.leader.is_some();
        MemberHealth { applied: keyspace.status().applied, free_space, stall, has_leader, is_callable }
    }

    /// True if the member can serve its clients' reads: it knows a leader and is not stalled.
    pub fn serves(&self) -> bool {
        self.has_leader && self.stall.is_none()
    }
}

/// The outcome of the last probe of another member.
#[derive(Clone, Copy, Debug)]
pub enum PeerHealth {
    /// The member's health is unknown: it has not answered a probe yet, or it cannot be probed because it takes part
    /// only over connections that it opens itself.
    Unknown,
    /// The member has not answered for a while.
    Absent,
    /// The member has reported this health.
    Reported(MemberHealth),
}

/// Everything that one member knows when it decides on a `HealthAction`.
#[derive(Debug)]
pub struct HealthTable<'a> {
    /// The id of the member that decides.
    pub id: MemberId,
    /// This member's Raft term, and the leader that it knows.
    pub standing: Standing,
    /// The cluster's membership, as this member knows it.
    pub members: &'a MemberTable,
    /// This member's own health.
    pub own: MemberHealth,
    /// The health of the other members.
    pub peers: BTreeMap<MemberId, PeerHealth>,
    /// The members that have a NOSPACE alarm. The value is true if only an operator may clear the alarm.
    pub alarms: BTreeMap<MemberId, bool>,
    /// The members that avoid the leadership.
    pub reluctant: &'a ReluctantMembers,
}

/// An action that the health rules ask a member to take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthAction {
    /// Take this member out of service for the given reason, or with `None` put it back into service.
    SetStall(Option<Stall>),
    /// Set whether the quorum needs this member's volume, which is nearly full. True means that the other voters with
    /// free space are no quorum. The member then raises NOSPACE, which stops the puts of all members.
    SetVolumeNeeded(bool),
    /// Drop the part of the log that is kept only for lagging members.
    ShedLog,
    /// Transfer the leadership, because this member is stalled.
    StepDown,
    /// Transfer the leadership from this stalled leader to the given member. That member avoids the leadership, but no
    /// other is fit to lead.
    StepDownTo(MemberId),
    /// Transfer the leadership to the given member, because a quorum cannot open connections to the current leader.
    /// Members need such a connection to renew leases.
    TransferTo(MemberId),
    /// Transfer the leadership to the given member, because the current leader avoids the leadership.
    GiveWayTo(MemberId),
    /// Clear the NOSPACE alarm of a removed member.
    ClearAlarm(MemberId),
    /// Clear the NOSPACE alarm that the given member raised by itself, now that it no longer answers. An operator's
    /// alarm stays. If the cause was the quota, the next put raises the alarm again.
    ClearShortage(MemberId),
}

/// The state that the health rules keep between two ticks. Times are on a monotonic clock.
#[derive(Debug, Default)]
pub struct HealthRules {
    standing: Standing,
    full_since: Option<Duration>,
    /// A Raft index that this member has not applied, and the time since which a quorum is known to have applied it.
    behind: Option<(Position, Duration)>,
    is_volume_needed: bool,
    /// The Raft index that a successor must have applied before this reluctant leader transfers the leadership to it.
    /// After the deadline beside it, `give_way` picks a newer index.
    give_way_at: Option<(Position, Duration)>,
    /// The earliest time at which `tick` may again shed the log, step down, clear alarms or transfer the leadership.
    /// `next_transfer` is a further limit for the transfers of a leader that is not stalled.
    next_repeat: Duration,
    next_transfer: Duration,
}

impl HealthRules {
    /// Returns the actions that are due. Call this once per heartbeat, or four times per election timeout while nothing
    /// changes. `election` is the election timeout.
    pub fn tick(&mut self, now: Duration, election: Duration, table: &HealthTable<'_>) -> Vec<HealthAction> {
        let mut actions = Vec::new();
        let stall = self.stall(now, election, table);
        actions.extend((stall != table.own.stall).then_some(HealthAction::SetStall(stall)));

        let is_needed = table.own.free_space != FreeSpace::Enough && table.is_volume_needed(table.id);
        if std::mem::replace(&mut self.is_volume_needed, is_needed) != is_needed {
            actions.push(HealthAction::SetVolumeNeeded(is_needed));
        }
        if now < self.next_repeat {
            return actions;
        }

        self.next_repeat = now + election / 2;
        let leads = table.standing.leader == Some(table.id);
        if stall.is_some() {
            actions.extend((table.own.free_space == FreeSpace::None).then_some(HealthAction::ShedLog));
            if leads && table.does_another_serve() {
                let last_resort = table.callable_successor().filter(|id| table.reluctant.contains(*id));
                actions.push(last_resort.map_or(HealthAction::StepDown, HealthAction::StepDownTo));
            }
        } else if leads {
            actions.extend(table.needless_alarms());
            actions.extend(self.transfer(now, election, table));
        }
        actions
    }

    /// Returns the leadership transfer that this leader, which is not stalled, should begin because a quorum cannot
    /// connect to it or because it is reluctant. Returns `None` if no transfer is due.
    fn transfer(&mut self, now: Duration, election: Duration, table: &HealthTable<'_>) -> Option<HealthAction> {
        if now < self.next_transfer {
            return None;
        }

        let successor = table.callable_successor()?;
        if !table.own.is_callable {
            self.next_transfer = now + TRANSFER_ELECTIONS * election;
            Some(HealthAction::TransferTo(successor))
        } else if table.reluctant.contains(table.id) && !table.reluctant.contains(successor) {
            self.give_way(now, election, table, successor)
        } else {
            None
        }
    }

    /// Returns the action that transfers the leadership from a reluctant leader to `successor`, once `successor` has
    /// applied what this leader had applied at an earlier call. Returns `None` until then. Good health alone does not
    /// show that `successor` has caught up, because a lagging member keeps serving for a while.
    fn give_way(
        &mut self,
        now: Duration,
        election: Duration,
        table: &HealthTable<'_>,
        successor: MemberId,
    ) -> Option<HealthAction> {
        let Some((needed, _)) = self.give_way_at.filter(|(_, deadline)| now <= *deadline) else {
            self.give_way_at = Some((table.own.applied, now + 2 * election));
            return None;
        };
        if table.health_of(successor)?.applied < needed {
            return None;
        }

        self.give_way_at = None;
        self.next_transfer = now + GIVE_WAY_ELECTIONS * election;
        Some(HealthAction::GiveWayTo(successor))
    }

    fn stall(&mut self, now: Duration, election: Duration, table: &HealthTable<'_>) -> Option<Stall> {
        let own = table.own;
        self.full_since = (own.free_space == FreeSpace::None).then(|| self.full_since.unwrap_or(now));
        if self.full_since.is_some_and(|since| now - since >= election / 2) {
            return Some(Stall::VolumeFull);
        }

        // Lag counts as a stall only while this member knows a leader. Without a leader, its clients already get the
        // error "no leader". Each change of term or leader restarts the timer.
        let is_new_standing = std::mem::replace(&mut self.standing, table.standing) != table.standing;
        let is_lacked = |theirs: &Position| table.standing.leader.is_some() && *theirs > own.applied;
        let pending = self.behind.take().filter(|(theirs, _)| is_lacked(theirs));

        // Only lag behind a quorum counts. A large deletion, or equally slow disks, delay all members alike.
        let ahead = table.applied_by_others().filter(is_lacked);
        self.behind = pending.filter(|_| !is_new_standing).or(ahead.map(|theirs| (theirs, now)));

        let is_overdue = self.behind.is_some_and(|(_, since)| now - since >= CATCH_UP_ELECTIONS * election);
        let stays = pending.is_some() && own.stall == Some(Stall::NoProgress);
        (is_overdue || stays).then_some(Stall::NoProgress)
    }
}

impl HealthTable<'_> {
    /// Builds `HealthTable::alarms` from a keyspace. If `are_sticky` is true, only an operator may clear an alarm.
    pub fn alarms_of(keyspace: &Keyspace, are_sticky: bool) -> BTreeMap<MemberId, bool> {
        let alarms = keyspace.status().alarms.into_iter().filter(|alarm| alarm.kind == AlarmKind::NoSpace);
        alarms.map(|alarm| (alarm.member, are_sticky || keyspace.replica().is_alarm_asked_for(alarm))).collect()
    }

    /// True if every other voter serves clients, and this member knows a leader or has a full volume. Only then may the
    /// caller delete the old files that this member has kept since it rejoined. A full member need not know a leader,
    /// because those files may be what fills its volume.
    pub fn do_others_serve(&self) -> bool {
        let serves = |id| id == self.id || self.health_of(id).is_some_and(|health| health.serves());
        (self.own.has_leader || self.own.free_space == FreeSpace::None) && self.members.voters().all(serves)
    }

    /// True if another voter serves, so that clients can use it instead.
    pub fn does_another_serve(&self) -> bool {
        self.members.voters().any(|id| id != self.id && self.health_of(id).is_some_and(|health| health.serves()))
    }

    /// True if a member is known to serve and to accept puts.
    pub fn is_healthy(&self, id: MemberId) -> bool {
        self.health_of(id).is_some_and(|health| health.serves() && health.free_space == FreeSpace::Enough)
    }

    fn health_of(&self, id: MemberId) -> Option<MemberHealth> {
        match self.peers.get(&id) {
            _ if id == self.id => Some(self.own),
            Some(PeerHealth::Reported(health)) => Some(*health),
            _ => None,
        }
    }

    /// Returns the highest Raft index that a quorum without this member is known to have applied; `None` if too few
    /// other voters have reported their health.
    pub fn applied_by_others(&self) -> Option<Position> {
        let of_other = |id| self.health_of(id).filter(|_| id != self.id).map(|health| health.applied);
        let is_of_quorum = |position: &Position| self.members.majority(|id| of_other(id) >= Some(*position));
        self.members.voters().filter_map(of_other).filter(is_of_quorum).max()
    }

    /// True if `voter` is a voter, and the other voters that have enough free space are no quorum without it. A member
    /// whose health is unknown counts as having no space.
    fn is_volume_needed(&self, voter: MemberId) -> bool {
        let has_space = |id| self.health_of(id).is_some_and(|health| health.free_space == FreeSpace::Enough);
        self.members.voters().any(|id| id == voter) && !self.members.majority(|id| id != voter && has_space(id))
    }

    /// Returns the actions that clear the NOSPACE alarms of removed members and of absent ones. An absent member's
    /// alarm stays if only an operator may clear it, or if the quorum needs that member's volume. Any other member
    /// clears its own alarm when it has space again.
    fn needless_alarms(&self) -> impl Iterator<Item = HealthAction> {
        self.alarms.iter().filter_map(|(&id, &needs_operator)| match self.peers.get(&id) {
            _ if self.members.removed.contains(&id) => Some(HealthAction::ClearAlarm(id)),
            Some(PeerHealth::Absent) if !needs_operator && !self.is_volume_needed(id) => {
                Some(HealthAction::ClearShortage(id))
            }
            _ => None,
        })
    }

    /// Chooses the next leader among the other voters that serve clients and accept connections from a quorum. It
    /// prefers a voter that does not avoid the leadership, and then the one that has applied the most. Returns `None`
    /// if no voter qualifies.
    fn callable_successor(&self) -> Option<MemberId> {
        let candidates = self.members.voters().filter(|id| *id != self.id);
        let fit =
            candidates.filter_map(|id| Some((id, self.health_of(id).filter(|it| it.is_callable && it.serves())?)));
        fit.max_by_key(|(id, health)| (!self.reluctant.contains(*id), health.applied)).map(|(id, _)| id)
    }
}
