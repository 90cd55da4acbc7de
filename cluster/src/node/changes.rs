//! Membership changes. If a change could leave the cluster without a quorum, the leader first holds a *roll call*:
//! enough voters must answer a new heartbeat, and fsync what was committed when the change was requested. An answer
//! alone is not enough, because a member whose disk hangs still answers.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft::prelude::Message;
use storage::MemberId;
use tokio::sync::oneshot;

use super::{ChangeOutcome, RaftNode};
use crate::encoding::encode;
use crate::table::{ChangeRefusal, MemberChange, MemberTable};

/// A membership change is refused if the needed voters have not answered and caught up within this many election
/// timeouts.
const ROLL_CALL_ELECTIONS: usize = 2;

/// A requested membership change. It is proposed as one log entry with the whole new table of members.
pub(crate) struct AskedChange {
    pub(crate) id: MemberId,
    pub(crate) change: MemberChange,
    /// For a removal: the learner that replaces the removed member and takes over its peer URLs, if any.
    pub(crate) successor: Option<MemberId>,
}

/// A pending change, and the members that have answered a heartbeat since it was requested.
pub(super) struct RollCall {
    asked: AskedChange,
    reply: oneshot::Sender<ChangeOutcome>,
    /// The context of the roll call's heartbeats, which the responses echo. It is shorter than any ReadIndex context,
    /// so raft cannot mistake it for one.
    name: Bytes,
    /// The tick at which the change is refused if a needed member has not answered or caught up.
    deadline: usize,
    /// The commit index when the change was requested. A follower counts only once it has acknowledged this index.
    commit: u64,
    present: BTreeSet<MemberId>,
}

impl RaftNode {
    pub(super) fn ask_for_change(&mut self, asked: AskedChange, reply: oneshot::Sender<ChangeOutcome>) {
        // Refuse at once only a change that would fail even if all members answered. Silence proves nothing yet: a new
        // leader may not have heard from a healthy follower.
        if let Err(refusal) = self.next_table(&asked, |_| true) {
            return drop(reply.send(Err(refusal)));
        }
        if let Ok(next) = self.next_table(&asked, |id| id == self.settings.id) {
            return self.propose_table(&next, reply);
        }
        if self.roll_call.is_some() {
            return drop(reply.send(Err(ChangeRefusal::NotNow)));
        }
        self.roll_calls += 1;
        let name = [self.raw.raft.term, self.roll_calls].map(u64::to_be_bytes).concat().into();
        let deadline = self.ticks + ROLL_CALL_ELECTIONS * self.settings.election_ticks;
        let commit = self.raw.raft.raft_log.committed;
        self.roll_call = Some(RollCall { asked, reply, name, deadline, commit, present: BTreeSet::new() });
        self.call_the_roll();
    }

    /// Proposes the pending membership change if enough members have answered. Refuses it if its deadline has passed,
    /// or if this member can propose no change now (`NotNow`). Otherwise sends another round of heartbeats for it.
    pub(super) fn call_the_roll(&mut self) {
        self.conclude_roll_call();
        let Some(call) = &self.roll_call else { return };
        self.raw.ping_with(&call.name);
    }

    pub(super) fn record_presence(&mut self, message: &Message) {
        if let Some(call) = &mut self.roll_call
            && message.context == call.name
        {
            call.present.insert(MemberId(message.from));
            self.conclude_roll_call();
        }
    }

    fn conclude_roll_call(&mut self) {
        let Some(call) = self.roll_call.take() else { return };
        let keeps_up = |id| id == self.settings.id || (call.present.contains(&id) && self.matched(id) >= call.commit);
        match self.next_table(&call.asked, keeps_up) {
            Ok(next) => self.propose_table(&next, call.reply),
            Err(refusal) if refusal == ChangeRefusal::NotNow || self.ticks >= call.deadline => {
                drop(call.reply.send(Err(refusal)));
            }
            Err(_) => self.roll_call = Some(call),
        }
    }

    fn propose_table(&mut self, next: &MemberTable, reply: oneshot::Sender<ChangeOutcome>) {
        if next.removed.contains(&self.settings.id) {
            // A leader does not remove itself: it transfers the leadership, and refuses the change for now. Otherwise
            // it could stop before the others learn of the commit.
            self.hand_over(None);
            return drop(reply.send(Err(ChangeRefusal::NotNow)));
        }
        let mut content = Vec::new();
        encode(next, &mut content);
        match self.raw.propose_table(content) {
            Ok(()) => drop(self.changes.insert((self.raw.raft.raft_log.last_index(), self.raw.raft.term), reply)),
            Err(_) => drop(reply.send(Err(ChangeRefusal::NotNow))),
        }
    }

    /// Builds the table of members that results from the change. Refuses the change if the cluster could then lack a
    /// quorum; `answers` tells which members count as reachable. After an addition or removal, a quorum must consist of
    /// voters that have started at least once. Adding a second voter is exempt, because it cannot start before it is
    /// added.
    fn next_table(
        &self,
        &AskedChange { id, ref change, successor }: &AskedChange,
        answers: impl Fn(MemberId) -> bool,
    ) -> Result<MemberTable, ChangeRefusal> {
        let raft = &self.raw.raft;
        if !self.leads() || raft.has_pending_conf() || !raft.apply_to_current_term() {
            return Err(ChangeRefusal::NotNow);
        }
        let table = &self.view.table;
        let next = match successor {
            Some(_) if self.is_alive(id) => return Err(ChangeRefusal::UrlsTaken),
            Some(successor) => table.swapped(id, successor)?,
            None => table.changed(id, change)?,
        };
        let has_started = |id| next.published(id).is_some() || self.is_alive(id);
        let started = next.majority(has_started);
        Err(match change {
            MemberChange::Add(_) if !started && table.voters().count() > 1 => ChangeRefusal::TooFewStarted,
            MemberChange::Add(_) if !table.voters().all(|voter| voter == id || answers(voter)) => {
                ChangeRefusal::Unhealthy
            }
            MemberChange::Remove if !started => ChangeRefusal::TooFewStarted,
            MemberChange::Promote if !has_started(id) || !answers(id) => ChangeRefusal::LearnerBehind,
            MemberChange::Remove | MemberChange::Promote if !next.majority(&answers) => ChangeRefusal::Unhealthy,
            _ => return Ok(next),
        })
    }
}
