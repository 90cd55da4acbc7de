//! Lets Raft go on while the log's writer thread fsyncs.
//!
//! The writer thread fsyncs new entries at the end of the log, as long as term and vote are unchanged. Only their
//! *confirmations*, the successful `MsgAppendResponse`s, wait for that fsync. Until then, raft does not count the
//! entries as stored on this member, and the keyspace does not apply them.
//!
//! A new term, a vote, a replaced entry or a membership change is different. The thread that runs `RaftNode` then
//! fsyncs the queued entries first and the change second, before it sends any message that depends on either.

use std::collections::BTreeMap;

use raft::prelude::{EntryType, Message, MessageType};
use storage::Error;

use super::{RaftNode, Surroundings};

/// A follower stops sending Raft messages once a write to its disk has run for this many election timeouts and a quorum
/// has committed entries without it. The leader then treats the follower as down, and sends no more entries that would
/// pile up in the follower's queue.
const STALL_ELECTIONS: usize = 5;

/// The `Ready`s and confirmations that wait for an fsync.
#[derive(Default)]
pub(super) struct Unsynced {
    /// Maps a log index to the number of the newest `Ready` that is durable once that index is fsynced.
    readies: BTreeMap<u64, u64>,
    confirmations: Vec<Message>,
    /// The tick at which the latest WAL write was scheduled for the writer thread.
    ordered_at: usize,
}

pub(super) fn is_confirmation(message: &Message) -> bool {
    message.msg_type == MessageType::MsgAppendResponse && !message.reject
}

impl RaftNode {
    /// True if the next `Ready` at most appends normal entries: it changes no term or vote, replaces no entry, and has
    /// no membership change. The writer thread may then fsync it.
    pub(super) fn only_extends_log(&self) -> bool {
        let raft = &self.raw.raft;
        let stored = self.store.hard();
        let entries = raft.raft_log.unstable_entries();

        (raft.term, raft.vote) == (stored.term, stored.vote)
            && entries.first().is_none_or(|first| first.index == self.store.last_queued() + 1)
            && entries.iter().all(|entry| entry.entry_type == EntryType::EntryNormal)
    }

    /// Takes the successful `MsgAppendResponse`s out of `messages`, and defers them until their entries are fsynced.
    /// They keep their order, because a leader takes responses that are out of order as a sign of lost entries.
    pub(super) fn defer_confirmations(&mut self, messages: &mut Vec<Message>) {
        self.unsynced.confirmations.extend(messages.extract_if(.., |message| is_confirmation(message)));
        // Drop duplicates: while the disk hangs, each heartbeat leads to the same `MsgAppendResponse` again.
        self.unsynced.confirmations.dedup();
    }

    /// Records that the `Ready` with the number `ready` is durable once all entries that are queued by now are fsynced.
    pub(super) fn await_sync(&mut self, ready: u64) {
        self.unsynced.readies.insert(self.store.last_queued(), ready);
    }

    /// True if the writer's current write has run for more than `elections` election timeouts.
    pub(super) fn has_write_older_than(&self, elections: usize) -> bool {
        self.ticks - self.unsynced.ordered_at > elections * self.settings.election_ticks && self.store.has_order()
    }

    pub(super) fn is_stalled_follower(&self) -> bool {
        self.has_write_older_than(STALL_ELECTIONS)
            && !self.leads()
            && self.raw.raft.raft_log.committed > self.store.last_synced()
    }

    /// Schedules the writer thread's next WAL write, tells raft which entries are fsynced by now, and sends the
    /// deferred `MsgAppendResponse`s for those entries.
    pub(super) fn follow_disk(&mut self, around: &mut impl Surroundings) -> Result<(), Error> {
        if self.store.was_refused() {
            self.store.sync_queued()?;
        }

        if self.store.order_write() {
            self.unsynced.ordered_at = self.ticks;
            around.write_beside();
        }

        let synced = self.store.last_synced();
        while let Some(oldest) = self.unsynced.readies.first_entry().filter(|oldest| *oldest.key() <= synced) {
            self.raw.on_persist_ready(oldest.remove());
        }

        let due = self.unsynced.confirmations.iter().take_while(|message| message.index <= synced).count();
        let due = self.unsynced.confirmations.drain(..due).collect();
        let unreached = self.send(due, around);
        self.report_unreached(unreached);
        Ok(())
    }
}
