//! Executes raft's `Ready`: persist, send, apply.
//!
//! Two things need not wait for the fsync of a `Ready`: sending a leader's messages, and giving entries that are
//! already committed and fsynced to the *committer*, the thread that applies them to the keyspace.

use std::sync::Arc;

use raft::Ready;
use raft::prelude::{Entry, Message, MessageType};
use storage::wal::Standing;
use storage::{Error, MemberId};

use super::syncs::is_confirmation;
use super::{Departure, RaftNode, Surroundings, check_table};
use crate::message::PeerMessage;
use crate::reads::PendingReads;
use crate::records::{HardRecord, LogEntry};
use crate::table::MemberTable;

/// How a `Ready` reaches the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SyncMode {
    /// The `Ready` only extends the log, so the log's writer thread fsyncs it; see `syncs.rs`.
    Beside,
    /// The node's own thread fsyncs the `Ready`.
    Here,
    /// One of two voters is being removed, and stops as soon as it learns that. `survivor`, the other voter, must fsync
    /// the commit of the removal first, or after a restart it would need the stopped voter to win an election. So only
    /// `survivor` may campaign, and nothing is sent or applied before the fsync.
    Strict { survivor: MemberId },
}

impl RaftNode {
    pub(super) fn work_off(&mut self, around: &mut impl Surroundings) -> Result<(), Departure> {
        while let Some((mut ready, mode)) = self.next_ready(around)? {
            let mut unreached = self.go_ahead(&mut ready, mode, around);
            let messages = self.persist(&mut ready, mode, around)?;
            unreached.append(&mut self.send(messages, around));
            self.apply(ready)?;

            self.report_unreached(unreached);
            self.show_standing(around);
        }
        Ok(())
    }

    fn next_ready(&mut self, around: &mut impl Surroundings) -> Result<Option<(Ready, SyncMode)>, Departure> {
        loop {
            self.follow_disk(around)?;
            self.reads.question().into_iter().for_each(|name| self.raw.read_index(name));
            self.order_old_entries(around);
            if !self.raw.has_ready() {
                return Ok(None);
            }

            let mode = match self.sole_survivor()? {
                Some(survivor) => SyncMode::Strict { survivor },
                None if self.only_extends_log() => SyncMode::Beside,
                None => SyncMode::Here,
            };
            if mode != SyncMode::Beside && self.store.last_synced() < self.store.last_queued() {
                self.store.sync_queued()?;
                continue;
            }

            self.drop_needless_messages(mode);
            let ready = self.raw.ready();
            self.store.check_reads()?;
            self.report_replaced_entries(ready.entries());
            return Ok(Some((ready, mode)));
        }
    }

    fn drop_needless_messages(&mut self, mode: SyncMode) {
        if matches!(mode, SyncMode::Strict { survivor } if survivor != self.settings.id) {
            let asks_for_votes = [MessageType::MsgRequestPreVote, MessageType::MsgRequestVote];
            self.raw.retain_messages(|message| !asks_for_votes.contains(&message.msg_type));
        }

        if self.lets_others_campaign() || self.abstains() {
            self.raw.retain_messages(|message| message.msg_type != MessageType::MsgRequestPreVote);
        }

        // Raft repeats the same successful `MsgAppendResponse` at each commit, so drop the repeats. In case the first
        // response was lost, each heartbeat allows one repeat.
        self.raw.retain_messages(|message| {
            let term_and_index = (message.term, message.index);
            !is_confirmation(message) || self.confirmed.replace(term_and_index) != Some(term_and_index)
        });
    }

    /// Does the part of `ready` that needs no fsync: sends a leader's messages, answers reads, and gives committed
    /// entries to the committer. Returns the ids of the members to report to raft as unreachable.
    fn go_ahead(&mut self, ready: &mut Ready, mode: SyncMode, around: &mut impl Surroundings) -> Vec<u64> {
        let is_strict = matches!(mode, SyncMode::Strict { .. });
        // Send before the fsync only if the current term is already on the disk. A sole voter elects itself at once, so
        // it can be the leader of a term that it has not stored yet.
        let may_send = !is_strict && self.raw.raft.term == self.store.hard().term;
        let unreached = if may_send { self.send(ready.take_messages(), around) } else { Vec::new() };

        ready.read_states().iter().for_each(|read| self.reads.answered(&read.request_ctx, read.index));
        if !is_strict {
            self.release(ready.committed_entries(), around);
        }
        unreached
    }

    /// Fsyncs the entries and the hard state of `ready`, or queues its entries for the writer thread. Returns the
    /// messages that may be sent now.
    fn persist(
        &mut self,
        ready: &mut Ready,
        mode: SyncMode,
        around: &mut impl Surroundings,
    ) -> Result<Vec<Message>, Error> {
        let entries = ready.take_entries().into_iter().map(LogEntry::from);
        let mut messages = ready.take_messages();
        messages.append(&mut ready.take_persisted_messages());
        if mode == SyncMode::Beside {
            self.store.queue(entries);
            self.defer_confirmations(&mut messages);
            return Ok(messages);
        }

        let raft = &self.raw.raft;
        let stored = self.store.hard();
        let hard = HardRecord { term: raft.term, vote: raft.vote, commit: raft.raft_log.committed, ..stored };
        let is_strict = matches!(mode, SyncMode::Strict { .. });
        if ready.must_sync() || (is_strict && hard.commit > stored.commit) {
            self.store.append(entries.collect(), hard)?;
        }

        // Give the entries to the committer only after the fsync. Once they are applied, a snapshot from this member
        // could tell the other voter of its removal, and so stop it too early (see `SyncMode::Strict`).
        if is_strict {
            self.release(ready.committed_entries(), around);
        }
        Ok(messages)
    }

    /// Asserts that the vote or the entries that `message` relies on are fsynced before it is sent. Messages of an
    /// earlier term are exempt.
    fn assert_durable(&self, message: &Message) {
        let vote = match message.msg_type {
            MessageType::MsgRequestVote => Some(self.settings.id.0),
            MessageType::MsgRequestVoteResponse if !message.reject => Some(message.to),
            _ if is_confirmation(message) => None,
            _ => return,
        };

        let stored = self.store.hard();
        assert!(message.term <= stored.term, "a term is synced before a message relies on it");
        if message.term == stored.term {
            match vote {
                Some(vote) => assert_eq!(vote, stored.vote, "a vote is synced before it leaves"),
                None => assert!(message.index <= self.store.last_synced(), "an entry is synced before it is confirmed"),
            }
        }
    }

    fn apply(&mut self, mut ready: Ready) -> Result<(), Departure> {
        let committed = ready.take_committed_entries();
        self.await_sync(ready.number());
        self.raw.advance_append_async(ready);

        committed.into_iter().try_for_each(|entry| self.apply_entry(&entry.into()))?;
        self.raw.advance_apply();
        Ok(())
    }

    fn show_standing(&mut self, around: &mut impl Surroundings) {
        let leader = Some(MemberId(self.raw.raft.leader_id)).filter(|id| id.0 != raft::INVALID_ID);
        let standing = Standing { term: self.raw.raft.term, leader };
        if std::mem::replace(&mut self.view.standing, standing) != standing {
            self.reads.ask_again();
        }
        around.changed(&self.view);
    }

    pub(super) fn report_unreached(&mut self, unreached: Vec<u64>) {
        if !unreached.is_empty() && !self.leads() {
            self.proposals.forget(self.settings.id);
        }
        for id in unreached {
            self.raw.report_unreachable(id);
        }
    }

    /// Returns the remaining voter if the cluster has two voters and an entry that is not applied yet removes one of
    /// them. Returns `None` in every other case.
    fn sole_survivor(&self) -> Result<Option<MemberId>, Departure> {
        let log = &self.raw.raft.raft_log;
        if self.view.table.voters().count() == 2 {
            for entry in log.entries(log.applied + 1, None, raft::GetEntriesContext::empty(false))? {
                if let Some(next) = LogEntry::from(entry).table()?.filter(|next| next.voters().count() == 1) {
                    return Ok(next.voters().next());
                }
            }
        }
        Ok(None)
    }

    /// Raises the store's commit index to the last entry in `committed`, so that the committer can apply the entries.
    /// They must already be fsynced on this member.
    fn release(&self, committed: &[Entry], around: &mut impl Surroundings) {
        if let Some(last) = committed.last() {
            self.store.set_committed(last.index);
            around.changed(&self.view);
        }
    }

    fn apply_entry(&mut self, entry: &LogEntry) -> Result<(), Departure> {
        if let Some(table) = entry.table()? {
            // Fsync the commit index first, so that a restart cannot return to the previous voters.
            self.store.append(Vec::new(), self.store.hard())?;
            check_table(&table, self.settings.id)?;
            self.view.table.conf_changes_to(&table).iter().try_for_each(|step| self.raw.apply_conf_change(step))?;
            self.view.table = Arc::new(table);
        } else if entry.content.is_empty() {
            // An empty entry is a new leader's first one. The leader answers ReadIndex requests only once that entry is
            // committed, so repeat the pending request now.
            self.reads.ask_again();
        }
        if let Some(reply) = self.changes.remove(&(entry.index, entry.term)) {
            drop(reply.send(Ok(MemberTable::clone(&self.view.table))));
        }
        // Drop the pending changes whose entries another leader has replaced.
        self.changes.retain(|(index, term), _| *index > entry.index && *term >= entry.term);
        Ok(())
    }

    /// Sends the messages, or drops them all on a follower whose disk hangs (`is_stalled_follower`). Returns the
    /// members to report to raft as unreachable: those whose messages were dropped, and those that need a snapshot.
    pub(super) fn send(&self, mut messages: Vec<Message>, around: &mut impl Surroundings) -> Vec<u64> {
        let mut unreached = Vec::new();
        for message in &mut messages {
            self.assert_durable(message);
            self.notes_for(message).write(message);
            if message.msg_type == MessageType::MsgReadIndexResp {
                message.entries.iter_mut().for_each(|name| PendingReads::untag(&mut name.data));
            }
        }

        while let Some(to) = messages.first().map(|message| message.to) {
            let has_notice =
                messages.iter().any(|message| (message.to, message.msg_type) == (to, MessageType::MsgSnapshot));
            let together = messages.extract_if(.., |message| message.to == to).filter_map(PeerMessage::from_raft);
            let together = together.collect();
            if self.is_stalled_follower() || !around.send(MemberId(to), together) || has_notice {
                unreached.push(to);
            }
        }
        unreached
    }
}
