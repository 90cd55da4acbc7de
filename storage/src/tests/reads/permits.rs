//! Reads ask whether they may go on: often enough, and with about the memory that they take.

use std::sync::atomic::AtomicUsize;

use super::*;

/// Lets a read go on so many times, and adds up what it takes.
struct Sparing {
    left: AtomicUsize,
    bytes: AtomicUsize,
}

impl Sparing {
    fn new(times: usize) -> Sparing {
        Sparing { left: AtomicUsize::new(times), bytes: AtomicUsize::new(0) }
    }

    fn bytes(&self) -> usize {
        self.bytes.load(Ordering::SeqCst)
    }
}

const REFUSAL: Error = Error::TooManyRequests { queued: 0 };

impl ReadPermit for Sparing {
    fn go_on(&self, bytes: usize) -> Result<(), Error> {
        self.bytes.fetch_add(bytes, Ordering::SeqCst);
        let one_less = |left: usize| left.checked_sub(1);
        self.left.try_update(Ordering::SeqCst, Ordering::SeqCst, one_less).map(drop).map_err(|_| REFUSAL)
    }
}

/// A read that asks a permit.
trait Read: Fn(&Sparing) -> Result<(), Error> {}

impl<F: Fn(&Sparing) -> Result<(), Error>> Read for F {}

/// Keys of 20 bytes with values of 1000, in the database file.
fn filled(keys: usize) -> Keyspace {
    let keyspace = Machine::new(1).open().unwrap();
    for first in (0..keys).step_by(500) {
        let one = |n: usize| keyspace.put(put(&format!("key{n:017}"), vec![7; 1000]));
        let pending: Vec<_> = (first..keys.min(first + 500)).map(one).collect();
        pending.into_iter().for_each(|pending| drop(pending.wait().unwrap()));
    }
    keyspace.flush().unwrap();
    keyspace
}

fn all() -> RangeRequest {
    RangeRequest::new(KeyRange::all())
}

#[test]
fn every_long_read_ends_at_the_step_where_it_may_not_go_on() {
    const KEYS: usize = 10_000;
    let keyspace = filled(KEYS);
    let txn = |request: RangeRequest| Txn { success: vec![Op::Range(request); 20], ..Txn::default() };
    let sorted = RangeRequest { target: SortTarget::Value, order: SortOrder::Ascend, ..all() };
    let rare = Filters { min_mod_revision: i64::MAX, ..Filters::default() };
    // What was counted once is known, so each count begins elsewhere.
    let counts = AtomicUsize::new(0);
    let count = || {
        let start = key(&format!("!{}", counts.fetch_add(1, Ordering::SeqCst)));
        let range = KeyRange { start, end: RangeEnd::Open };
        RangeRequest { content: Content::CountOnly, ..RangeRequest::new(range) }
    };
    let compare = Compare {
        range: KeyRange::all(),
        result: CompareResult::Greater,
        target: CompareTarget::Value(Bytes::from_static(&[0])),
    };
    let reads: &[(&str, &dyn Read)] = &[
        ("a range", &|permit| keyspace.server().range_with(&all(), permit).map(drop)),
        ("a list", &|permit| keyspace.server().list_with(&all(), permit).map(drop)),
        ("by value", &|permit| keyspace.server().list_with(&sorted, permit).map(drop)),
        ("filtered", &|permit| keyspace.server().list_with(&RangeRequest { filters: rare, ..all() }, permit).map(drop)),
        ("a count", &|permit| keyspace.server().list_with(&count(), permit).map(drop)),
        ("a transaction", &|permit| keyspace.server().list_txn(&txn(all()), permit, &mut |_| Ok(())).map(drop)),
        ("a condition", &|permit| {
            let txn = Txn { compares: vec![compare.clone()], ..Txn::default() };
            keyspace.server().list_txn(&txn, permit, &mut |_| Ok(())).map(drop)
        }),
    ];
    for (name, read) in reads {
        let whole = Sparing::new(usize::MAX);
        read(&whole).unwrap();
        let asked = usize::MAX - whole.left.load(Ordering::SeqCst);
        assert!(asked >= KEYS / 1000 - 1, "{name} asks {asked} times");
        for times in [0, 1, asked / 2, asked - 1] {
            assert_eq!(read(&Sparing::new(times)), Err(REFUSAL), "{name} may go on {times} times of {asked}");
        }
        assert_eq!(read(&Sparing::new(asked)), Ok(()), "{name}");
    }
}

#[test]
fn a_read_says_what_it_holds() {
    const KEYS: usize = 5000;
    let keyspace = filled(KEYS);
    let check = |request: &RangeRequest, least: usize| {
        let permit = Sparing::new(usize::MAX);
        keyspace.server().range_with(request, &permit).unwrap();
        assert!((least..=2 * least + (16 << 10)).contains(&permit.bytes()), "{} of {least} bytes", permit.bytes());
    };
    let found = 20 + std::mem::size_of::<Entry<'_>>() + std::mem::size_of::<KeyValue>();
    check(&all(), KEYS * (found + 1000));
    check(&RangeRequest { content: Content::KeysOnly, ..all() }, KEYS * found);
    check(&RangeRequest { limit: 100, ..all() }, 100 * (found + 1000));
    check(&RangeRequest { content: Content::CountOnly, ..all() }, 0);
    // What the filters leave out is not kept.
    check(
        &RangeRequest { filters: Filters { max_mod_revision: 101, ..Filters::default() }, ..all() },
        100 * (found + 1000),
    );
    // Values that a list does not fetch yet are not held.
    let permit = Sparing::new(usize::MAX);
    let listing = keyspace.server().list_with(&all(), &permit).unwrap();
    assert!(permit.bytes() < KEYS * 500 && listing.entries().len() == KEYS, "{} bytes", permit.bytes());
}

#[test]
fn a_sort_with_a_limit_holds_only_its_best_keys() {
    const KEYS: usize = 40_000;
    const VALUE_BYTES: usize = 200;
    let options = Options { memtable_bytes: 64 << 20, memtable_changes: 400_000, cache_bytes: 64 << 20, ..small() };
    let keyspace = Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap();
    // Values and revisions repeat, so ties must stay in key order. The last keys stay in the memtable.
    let put_hundred = |first: usize| {
        let one = |n: usize| Op::Put(put(&format!("{:05}", n * 7919 % KEYS), vec![(n % 251) as u8; VALUE_BYTES]));
        keyspace.txn(Txn { success: (first..first + 100).map(one).collect(), ..Txn::default() }).wait().unwrap();
    };
    (0..KEYS).step_by(100).for_each(put_hundred);
    keyspace.flush().unwrap();
    put_hundred(200);
    let in_key_order = keyspace.range(&all()).unwrap().kvs;

    for target in [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod, SortTarget::Value] {
        let ascending = |a: &KeyValue, b: &KeyValue| match target {
            SortTarget::Key => a.key.cmp(&b.key),
            SortTarget::Version => a.version.cmp(&b.version),
            SortTarget::Create => a.create_revision.cmp(&b.create_revision),
            SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::Value => a.value.cmp(&b.value),
        };
        for order in [SortOrder::Ascend, SortOrder::Descend] {
            let mut expected = in_key_order.clone();
            expected.sort_by(|a, b| if order == SortOrder::Ascend { ascending(a, b) } else { ascending(b, a) });

            let permit = Sparing::new(usize::MAX);
            let request = RangeRequest { target, order, limit: 200, ..all() };
            let reply = keyspace.server().range_with(&request, &permit).unwrap();
            assert!(reply.kvs == expected[..200], "{target:?}, {order:?}");
            assert_eq!((reply.count, reply.more), (KEYS as i64, true));

            // All keys take 6 MB, and with their values 16 MB.
            let bytes_max = if target == SortTarget::Value { 4 << 20 } else { 300 << 10 };
            assert!(permit.bytes() < bytes_max, "{target:?}, {order:?}: {} bytes", permit.bytes());
        }
    }
}

#[test]
fn the_few_keys_that_remain_of_many_share_no_memory() {
    let keyspace = filled(500);
    let check = |request: RangeRequest| {
        let kvs = keyspace.range(&request.keys_only()).unwrap().kvs;
        assert!(kvs.len() == 50 && kvs.iter().all(|kv| kv.key.is_unique()));
    };
    check(RangeRequest { filters: Filters { max_mod_revision: 51, ..Filters::default() }, ..all() });

    for number in (0..500).filter(|number| number % 10 != 0) {
        keyspace.delete_range(delete(&format!("key{number:017}"))).wait().unwrap();
    }
    check(all());
    keyspace.flush().unwrap();
    check(all());
}
