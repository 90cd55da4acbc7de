//! Sums sizes by group, and keeps the largest groups if there are too many.

use std::cmp::Reverse;
use std::collections::HashMap;

use super::pb::GroupSizes;

/// At this much memory, the smaller half of the groups moves into the rest.
const TABLE_BYTES_MAX: usize = 1 << 20;
/// The memory of a group beside its name.
const GROUP_BYTES: usize = 64;
/// What a key weighs beside its bytes, so that a group of many empty keys stays too.
const KEY_WEIGHT: u64 = 64;

/// The sizes of the groups of one grouping.
#[derive(Debug, Default)]
pub(super) struct SizeTable {
    pub(super) groups: HashMap<Vec<u8>, GroupSizes>,
    /// The sum of the groups that were dropped, if any were.
    pub(super) rest: Option<GroupSizes>,
    table_bytes: usize,
    /// The group that was added to last. It is never dropped, because its next keys may follow.
    latest: Vec<u8>,
}

impl SizeTable {
    pub(super) fn add(&mut self, name: Vec<u8>, sizes: GroupSizes) {
        self.latest.clone_from(&name);
        let entry = self.groups.entry(name).or_insert_with_key(|name| {
            self.table_bytes += name.len() + GROUP_BYTES;
            GroupSizes::default()
        });
        *entry += sizes;
        if self.table_bytes > TABLE_BYTES_MAX {
            self.drop_smaller_half();
        }
    }

    fn drop_smaller_half(&mut self) {
        let mut groups: Vec<_> = self.groups.drain().collect();
        groups.sort_unstable_by_key(|(_, sizes)| Reverse(sizes.bytes + sizes.old_bytes + sizes.keys * KEY_WEIGHT));
        self.table_bytes = 0;
        for (name, sizes) in groups {
            if self.table_bytes < TABLE_BYTES_MAX / 2 || name == self.latest {
                self.table_bytes += name.len() + GROUP_BYTES;
                self.groups.insert(name, sizes);
            } else {
                *self.rest.get_or_insert_default() += sizes;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_million_groups_leave_the_largest_and_the_right_sum() {
        let mut table = SizeTable::default();
        for nth in 0..1_000_000 {
            let bytes = if nth % 100_000 == 7 { 5000 } else { 10 };
            table.add(format!("/{nth}/").into_bytes(), GroupSizes { keys: 1, bytes, old_bytes: 0 });
            assert!(table.groups.len() <= TABLE_BYTES_MAX / GROUP_BYTES);
        }
        assert_eq!(table.groups.values().filter(|sizes| sizes.bytes == 5000).count(), 10);
        let named: u64 = table.groups.values().map(|sizes| sizes.keys).sum();
        assert_eq!(named + table.rest.expect("groups were dropped").keys, 1_000_000);
    }
}
