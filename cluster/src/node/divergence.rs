//! Detects that this member's committed entries contradict another member's, which raft would miss or panic on.
//!
//! Logs diverge like that when a quorum loses entries: a disk lied about an fsync, or a machine was rolled back. The
//! elected leader's log wins. The diverged member keeps its files and never votes again.
//!
//! A member persists its commit index with the next write, or after two election timeouts. Doing so at once would cost
//! a second fsync per write. So after a crash, a member may mistake its last committed entries for uncommitted ones.

use raft::prelude::{Entry, Message, MessageType};
use storage::dir::StartBan;
use tracing::{error, warn};

use super::notes::MessageNotes;
use super::{Departure, RaftNode};

impl Departure {
    /// Builds the error that stops a member which has committed entries that its cluster lacks.
    pub fn diverged(reason: &str) -> Departure {
        Departure::Diverged(format!(
            "{}{reason}, so a quorum has lost writes that this member has; save them with `sternpost export etcd`, \
             from a folder in diverged/ if there is one; then remove the member, and add it again with an empty \
             directory and --initial-cluster-state=existing",
            StartBan::DIVERGED
        ))
    }

    pub(crate) fn is_divergence(&self) -> bool {
        matches!(self, Departure::Diverged(_))
    }
}

impl RaftNode {
    /// Returns an error that stops this member if `message`, from the leader of this or a later term, contradicts this
    /// member's committed entries, or shows that this member has lost acknowledged entries.
    pub(super) fn check_leader(&self, message: &Message, notes: MessageNotes) -> Result<(), Departure> {
        let log = &self.raw.raft.raft_log;
        if let MessageNotes::Heartbeat { committed_term, .. } = notes {
            let own = log.term(message.commit).ok().filter(|term| *term > 0);
            let is_other = own.zip(committed_term).is_some_and(|(own, told)| own != told);
            // A heartbeat commits only entries that this member has acknowledged. So if the entry at its commit index
            // is missing or has another term, this member has lost data.
            return if message.commit > log.last_index() || is_other { Err(Departure::Forgetful) } else { Ok(()) };
        }

        let contradiction = match message.msg_type {
            // The index in a ReadIndex response is always that of an entry of the leader's own term. So the message's
            // term is that entry's term, and can be compared with this log.
            MessageType::MsgReadIndexResp => Some(message.index).filter(|index| self.contradicts(*index, message.term)),
            MessageType::MsgAppend | MessageType::MsgSnapshot => {
                let entries = message.entries.iter().map(|entry| (entry.index, entry.term));
                let mut indexes_and_terms = std::iter::once((message.index, message.log_term)).chain(entries);
                indexes_and_terms.find(|(index, term)| self.contradicts(*index, *term)).map(|(index, _)| index)
            }
            _ => None,
        };
        let Some(index) = contradiction else { return Ok(()) };
        Err(Departure::diverged(&format!("the leader {:x} has another entry at position {index}", message.from)))
    }

    /// Persists the commit index once it has not moved for an election timeout. Otherwise the last write would look
    /// uncommitted after a crash, and a leader that lacks it could overwrite it without an error.
    pub(super) fn store_commit_at_rest(&mut self) {
        if !self.ticks.is_multiple_of(self.settings.election_ticks) {
            return;
        }

        let commit = self.store.hard().commit;
        if std::mem::replace(&mut self.resting_commit, commit) == commit {
            self.store.store_commit();
        }
    }

    /// Logs a warning if the entries in `new` overwrite entries on this member's disk. Raft overwrites uncommitted
    /// entries in healthy clusters too. But if they were committed and a quorum has lost them, this warning is the only
    /// trace.
    pub(super) fn report_replaced_entries(&self, new: &[Entry]) {
        let last = self.store.last_synced();
        if let Some(first) = new.first().filter(|first| first.index <= last) {
            warn!(
                first = first.index,
                last,
                term = raft::Storage::term(&self.store, last).ok(),
                "the leader replaces entries that this member did not know to be committed"
            );
        }
    }

    /// True if raft would vote for the sender of `request`, although that candidate's log contradicts entries that are
    /// committed here. The request must then be ignored.
    pub(super) fn is_odd_candidate(&self, request: &Message) -> bool {
        let has_other_commit = request.commit_term > 0 && self.contradicts(request.commit, request.commit_term);
        self.raw.raft.raft_log.is_up_to_date(request.index, request.log_term)
            && (has_other_commit || self.contradicts(request.index, request.log_term))
    }

    /// Passes `append` to raft. If `append` ends below this member's commit index, raft acknowledges the commit index
    /// without comparing the logs. That is safe only if the entry at the commit index came from the same leader. If it
    /// is of an earlier term, this function lowers the acknowledged index to the last index of `append`.
    pub(super) fn take_append(&mut self, append: Message) {
        let (committed, committed_term) = self.raw.raft.raft_log.commit_info();
        let end = append.index + append.entries.len() as u64;
        if end < committed && committed_term < append.term {
            self.raw.step_confirming_at_most(append, end);
        } else {
            self.raw.step(append);
        }
    }

    /// Begins a resync: records that the database file must be replaced, and returns `Departure::Behind`, which makes
    /// the member fetch a snapshot. Returns `Departure::Failed` if there is no other voter, or if the record cannot be
    /// written.
    pub(super) fn start_over(&self, reason: &str) -> Departure {
        if self.view.table.voters().all(|id| id == self.settings.id) {
            return Departure::Failed(format!("{reason}; no other voter has the state, so restore a snapshot"));
        }
        if let Err(error) = self.store.mark_outvoted() {
            let advice =
                "remove the member, and add it again with an empty directory and --initial-cluster-state=existing";
            return Departure::Failed(format!("{reason}; {advice} ({error})"));
        }
        error!("{reason}; this member resyncs: it replaces its data by a snapshot transfer");
        Departure::Behind
    }

    /// True if a log that has an entry of `term` at `index` cannot contain all entries that are committed on this
    /// member.
    fn contradicts(&self, index: u64, term: u64) -> bool {
        let log = &self.raw.raft.raft_log;
        let trimmed = log.first_index() - 1;
        match index {
            _ if index > log.committed => false,
            // The entry at `index` is trimmed here. Terms never decrease along a log, so its term cannot exceed the
            // term at the trim point.
            _ if index < trimmed => log.term(trimmed).is_ok_and(|later| later < term),
            _ => !log.match_term(index, term),
        }
    }
}
