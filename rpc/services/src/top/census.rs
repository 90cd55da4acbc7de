//! One count of the sizes of a scope, in all groupings at once.

use std::cmp::Reverse;
use std::time::Instant;

use bytes::Bytes;
use rpc_state::traffic::KeySpan;
use storage::{KeySize, Revision};

use super::pb::{self, GroupSizes};
use super::scope::{KeyGrouping, TopScope};
use super::size_table::SizeTable;
use super::viewer::Viewer;

/// The largest keys that are named.
const LARGEST_KEYS: usize = 10;

/// The sizes of the keys that one viewer sees in one scope.
#[derive(Debug)]
pub(super) struct Census {
    begun: Instant,
    revision: Revision,
    resources: SizeTable,
    namespaces: SizeTable,
    prefixes: SizeTable,
    /// Largest first.
    pub(super) largest: Vec<pb::LargeKey>,
    /// The versions that were read, also of keys that do not count.
    pub(super) versions: u64,
}

impl Census {
    /// An empty count that begins now, at this revision.
    pub(super) fn new(revision: Revision) -> Census {
        Census {
            begun: Instant::now(),
            revision,
            resources: SizeTable::default(),
            namespaces: SizeTable::default(),
            prefixes: SizeTable::default(),
            largest: Vec::new(),
            versions: 0,
        }
    }

    pub(super) fn table(&self, by: KeyGrouping) -> &SizeTable {
        match by {
            KeyGrouping::Resource => &self.resources,
            KeyGrouping::Namespace => &self.namespaces,
            KeyGrouping::Prefix => &self.prefixes,
        }
    }

    pub(super) fn age(&self, now: Revision) -> pb::SizeCount {
        let age_ms = u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        pb::SizeCount { revision: self.revision.0, age_ms: if self.revision >= now { 0 } else { age_ms } }
    }

    /// Adds the next keys, which are in key order.
    pub(super) fn add(&mut self, scope: &TopScope, viewer: &Viewer, mut keys: Vec<(Bytes, KeySize)>) {
        self.versions += keys.iter().map(|(_, size)| size.versions).sum::<u64>();
        keys.retain(|(key, _)| scope.has(key) && viewer.sees_key(key));
        add_by_group(&mut self.resources, scope, KeyGrouping::Resource, &keys);
        add_by_group(&mut self.namespaces, scope, KeyGrouping::Namespace, &keys);
        add_by_group(&mut self.prefixes, scope, KeyGrouping::Prefix, &keys);
        for (key, bytes) in keys.iter().filter_map(|(key, size)| Some((key, size.live_bytes?))) {
            if self.largest.get(LARGEST_KEYS - 1).is_none_or(|smallest| bytes > smallest.bytes) {
                let span = KeySpan::key(key);
                self.largest.push(pb::LargeKey { key: span.bytes.into(), is_prefix: span.is_prefix, bytes });
                self.largest.sort_by_key(|large| Reverse(large.bytes));
                self.largest.truncate(LARGEST_KEYS);
            }
        }
    }
}

/// Neighbours mostly share their group, so each run of them costs one lookup.
fn add_by_group(table: &mut SizeTable, scope: &TopScope, by: KeyGrouping, keys: &[(Bytes, KeySize)]) {
    let mut grouped = keys.iter().map(|(key, size)| (scope.group(by, key, false), group_sizes(size))).peekable();
    while let Some((group, mut sum)) = grouped.next() {
        while let Some((_, more)) = grouped.next_if(|(next, _)| *next == group) {
            sum += more;
        }
        table.add(group.name(), sum);
    }
}

fn group_sizes(size: &KeySize) -> GroupSizes {
    GroupSizes {
        keys: u64::from(size.live_bytes.is_some()),
        bytes: size.live_bytes.unwrap_or(0),
        old_bytes: size.old_bytes,
    }
}
