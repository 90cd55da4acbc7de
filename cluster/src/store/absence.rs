//! Lets a leader keep more of its log than usual, but only while another member lacks those entries.

use super::RaftStore;

impl RaftStore {
    /// Sets the bytes of log that this member, while it leads, keeps for an absent or slow member. The default is zero.
    pub fn keep_for_absent(&self, bytes: u64) {
        self.index().absence_bytes = bytes;
    }

    /// Returns the highest index up to which the log may be trimmed without cutting off a lagging member. `confirmed`
    /// has each member's matched index. At most `absence_bytes` of the log are kept for such members.
    pub(crate) fn limit_for_absent(&self, confirmed: impl Iterator<Item = u64>) -> u64 {
        let index = self.index();
        // Ignore the members that are behind the trimmed part of the log: they need a snapshot anyway. Do not ignore a
        // matched index of 0, which only means that a new leader has not heard from that member yet.
        let slowest = confirmed.filter(|last| *last == 0 || *last >= index.point.index).min();
        let newest = index.slots.back().map_or(0, |slot| slot.upto);
        let too_old = index.slots.partition_point(|slot| newest - slot.upto >= index.absence_bytes);
        slowest.unwrap_or(u64::MAX).max(index.point.index + too_old as u64)
    }
}

#[cfg(test)]
mod tests {
    use storage::{MemberId, Position};

    use crate::records::LogEntry;
    use crate::store::ENTRY_BYTES;
    use crate::table::MemberTable;
    use crate::tests::simulation::new_store;

    #[test]
    fn the_log_stays_for_the_slowest_member_that_it_can_still_serve() {
        let (_disk, store) = new_store();
        store.found(Position(10), MemberTable::founding([(MemberId(1), Vec::new())])).expect("room");
        let entries = (11..=30).map(|index| LogEntry { index, term: 2, is_table: false, content: Default::default() });
        store.append(entries.collect(), store.hard()).expect("room");
        let limit = |confirmed: &[u64]| store.limit_for_absent(confirmed.iter().copied());

        assert_eq!(limit(&[12, 30]), 30);
        store.keep_for_absent(15 * ENTRY_BYTES);
        assert_eq!([&[20, 30], &[30, 30], &[12, 30], &[0, 30], &[9, 25]].map(|all| limit(all)), [20, 30, 15, 15, 25]);
    }
}
