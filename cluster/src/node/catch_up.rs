//! Sends a lagging follower the log entries that are no longer in memory. A separate thread reads them from the disk.

use storage::MemberId;

use super::{RaftNode, Surroundings};
use crate::store::OldEntryReader;

impl RaftNode {
    /// Starts a background read of the entries that raft has asked for and not found in memory.
    pub(super) fn order_old_entries(&mut self, around: &mut impl Surroundings) {
        while let Some(first) = self.store.next_order() {
            if !around.read_ahead(first) {
                OldEntryReader::new(self.store.clone()).read(first);
                self.send_read_entries();
            }
        }
    }

    /// Sends each lagging follower the old entries that have been read from the disk, as far as its in-flight window
    /// allows. When raft asks for an entry that has not been read yet, the store records a request to read it.
    pub(super) fn send_read_entries(&mut self) {
        for id in self.followers_behind_cache() {
            while let Some(next) = self.next_old_entry(id) {
                self.raw.send_append(id.0);
                if self.next_old_entry(id) == Some(next) {
                    break;
                }
            }
        }
    }

    /// Frees the old entries that were read from the disk, unless a live follower still needs entries that the log no
    /// longer keeps in memory.
    pub(super) fn drop_unneeded_entries(&self) {
        if !self.followers_behind_cache().into_iter().any(|id| self.is_alive(id)) {
            self.store.drop_read_entries();
        }
    }

    fn followers_behind_cache(&self) -> Vec<MemberId> {
        let others = self.view.table.members.keys().copied().filter(|id| *id != self.settings.id);
        others.filter(|id| self.next_old_entry(*id).is_some()).collect()
    }

    /// Returns the index of the next entry to send to follower `id`, if that entry is only on the disk. Returns `None`
    /// otherwise, and always on a member that does not lead.
    pub(super) fn next_old_entry(&self, id: MemberId) -> Option<u64> {
        let next = self.raw.raft.prs().get(id.0).filter(|_| self.leads())?.next_idx;
        self.store.is_only_on_disk(next).then_some(next)
    }
}
