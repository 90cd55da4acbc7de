//! Counts the pages that each kind of call reads, in an aged store and in a new store with the same live data.
//!
//! Pages stand for rows: without a page cache, a call reads a page from the disk whenever it moves to one. Both stores
//! are defragmented first, so that their pages are equally full. Each call gets a fresh start, because a store caches
//! the key counts of ranges, and because some calls delete.

use storage::{
    Compare, CompareResult, CompareTarget, DeleteRange, Filters, Key, KeyRange, KeyValue, Keyspace, LeaseId, Put,
    RangeRequest, SortOrder, SortTarget, Txn,
};

use crate::report::{Baseline, Count};
use crate::store::Store;

const PAGE_BYTES: u64 = 4096;
/// A range may begin and end in the middle of a page, and a larger table has a deeper tree.
const PAGES_SLACK: u64 = 4;
/// A row packs up to 1 KiB of a key's versions. So a page may have the newest rows of only so many rewritten keys.
const REWRITTEN_KEYS_PER_PAGE: u64 = 4;
/// A longer value has a row of its own, in the order of revisions.
const INLINE_BYTES_MAX: usize = 64;
/// The pages of one seek for such a value. A new store needs few seeks, because its values are adjacent.
const SEEK_PAGES: u64 = 3;

#[derive(Clone, Copy, Debug)]
enum YearCall {
    List,
    ListKeys,
    ListWithLimit,
    Count,
    GetPresent,
    GetAbsent,
    CompareKey,
    CompareRange,
    DeletePrefix,
    /// The read of a lock or an election for the contender that leads.
    FindLeader,
    /// The read of a lock or an election for the contender to wait for.
    FindPredecessor,
}

impl YearCall {
    const ALL: [YearCall; 11] = [
        YearCall::List,
        YearCall::ListKeys,
        YearCall::ListWithLimit,
        YearCall::Count,
        YearCall::GetPresent,
        YearCall::GetAbsent,
        YearCall::CompareKey,
        YearCall::CompareRange,
        YearCall::DeletePrefix,
        YearCall::FindLeader,
        YearCall::FindPredecessor,
    ];

    fn run(self, keyspace: &Keyspace, target: &Target) {
        let list = RangeRequest::new(target.range.clone());
        let read = |request| drop(keyspace.range(&request).unwrap());
        let put_if = |condition| {
            let txn = Txn::new().when(condition).then(Put::new(&target.absent, "").unwrap());
            assert!(keyspace.txn(txn).wait().unwrap().succeeded);
        };
        let by_creation = RangeRequest { limit: 1, target: SortTarget::Create, ..list.clone() };

        match self {
            YearCall::List => read(list),
            YearCall::ListKeys => read(list.keys_only()),
            YearCall::ListWithLimit => read(list.with_limit(1)),
            YearCall::Count => read(list.count_only()),
            YearCall::GetPresent => assert!(keyspace.get(&target.live[0].key).unwrap().is_some()),
            YearCall::GetAbsent => assert!(keyspace.get(&target.absent).unwrap().is_none()),
            YearCall::CompareKey => put_if(Compare::missing(&target.absent).unwrap()),
            YearCall::CompareRange => {
                put_if(Compare { range: list.range, result: CompareResult::Less, target: CompareTarget::Mod(i64::MAX) })
            }
            YearCall::DeletePrefix => drop(keyspace.delete_range(DeleteRange::new(list.range)).wait().unwrap()),
            YearCall::FindLeader => read(RangeRequest { order: SortOrder::Ascend, ..by_creation }),
            YearCall::FindPredecessor => {
                let filters = Filters { max_create_revision: keyspace.revision().0, ..Filters::default() };
                read(RangeRequest { order: SortOrder::Descend, filters, ..by_creation });
            }
        }
    }

    fn pages(self, store: &Store, target: &Target) -> u64 {
        let copy = store.uncached_copy();
        copy.disk.reset_counts();
        self.run(&copy.keyspace, target);
        copy.disk.total().bytes_read.div_ceil(PAGE_BYTES)
    }

    /// The pages that an aged store may read beyond its share, although it visits no more rows than a new one.
    fn slack(self, target: &Target) -> u64 {
        let rewritten = target.live.iter().filter(|live| live.version > 1).count() as u64;
        let of_scan = PAGES_SLACK + rewritten.div_ceil(REWRITTEN_KEYS_PER_PAGE);
        let apart = target.live.iter().filter(|live| live.value.len() > INLINE_BYTES_MAX).count() as u64;

        match self {
            YearCall::List => of_scan + apart * SEEK_PAGES,
            YearCall::GetPresent | YearCall::GetAbsent | YearCall::CompareKey => PAGES_SLACK,
            _ => of_scan,
        }
    }
}

/// The keys below one prefix.
struct Target {
    range: KeyRange,
    live: Vec<KeyValue>,
    absent: String,
}

impl Target {
    fn of(keyspace: &Keyspace, prefix: &str) -> Target {
        let range = KeyRange::prefix(Key::copy_of(prefix).unwrap());
        let live = keyspace.range(&RangeRequest::new(range.clone())).unwrap().kvs;
        Target { range, live, absent: format!("{prefix}0") }
    }
}

/// Measures copies of `store`, which must be compacted at its current revision.
pub(crate) fn measure(store: &Store, prefixes: &[&str]) -> Vec<Count> {
    let aged = store.uncached_copy();
    aged.defragment();
    let new = with_live_data_of(store);

    let mut counts = Vec::new();
    for prefix in prefixes {
        let target = Target::of(&store.keyspace, prefix);
        for call in YearCall::ALL {
            if matches!(call, YearCall::GetPresent) && target.live.is_empty() {
                continue;
            }

            let baseline = Baseline { value: call.pages(&new, &target), slack: call.slack(&target) };
            assert!(baseline.value > 0, "{call:?} reads nothing from the disk, so pages say nothing about its rows");
            let count = Count::new(format!("pages of {prefix} {call:?}"), call.pages(&aged, &target), PAGES_SLACK);
            counts.push(Count { baseline: Some(baseline), ..count });
        }
    }
    counts
}

fn with_live_data_of(store: &Store) -> Store {
    let new = Store::create(store.role);
    for lease in store.keyspace.leases() {
        let ttl = store.keyspace.lease_time_to_live(lease, false).unwrap().unwrap().granted_ttl;
        new.keyspace.lease_grant(Some(lease), ttl).wait().unwrap();
    }
    for live in store.keyspace.range(&RangeRequest::new(KeyRange::all())).unwrap().kvs {
        let put = Put::new(live.key, live.value).unwrap().with_lease(LeaseId(live.lease));
        new.keyspace.put(put).wait().unwrap();
    }

    new.compact_all();
    new.defragment();
    new
}
