//! What the cache of values admits, evicts and removes.

use std::collections::BTreeSet;

use super::*;

/// About 550 of these fit the cache of `small()`.
const VALUE_BYTES: usize = 1000;

/// A value that begins with its label.
fn value(label: &str) -> Vec<u8> {
    format!("{label:VALUE_BYTES$}").into_bytes()
}

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}/{number:04}")).collect()
}

/// Each key has its name as the label of its value, in the database file.
fn filled(names: &[String], options: Options) -> Keyspace {
    let keyspace = Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap();
    for names in names.chunks(500) {
        let pending = Vec::from_iter(names.iter().map(|name| keyspace.put(put(name, value(name)))));
        pending.into_iter().for_each(|pending| drop(pending.wait().unwrap()));
    }
    keyspace.flush().unwrap();
    keyspace
}

/// The labels of the cached values.
fn cached(keyspace: &Keyspace) -> BTreeSet<String> {
    let values = keyspace.inner.shared.values.values();
    values.iter().map(|value| str::from_utf8(value).unwrap().trim_end().to_owned()).collect()
}

fn get_each(keyspace: &Keyspace, names: &[String]) {
    for name in names {
        assert_eq!(keyspace.get(name).unwrap().unwrap().value, value(name));
    }
}

fn scan(keyspace: &Keyspace, prefix: &str) {
    for kv in keyspace.scan_prefix(prefix).map(Result::unwrap) {
        assert_eq!(kv.value, value(str::from_utf8(&kv.key).unwrap()));
    }
}

#[test]
fn every_kind_of_read_admits_a_value_the_second_time_and_then_shares_it() {
    let all = RangeRequest::new(KeyRange::all());
    let reads: [&dyn Fn(&Keyspace) -> KeyValue; 4] = [
        &|keyspace| keyspace.get("a").unwrap().unwrap(),
        &|keyspace| keyspace.scan_prefix("").next().unwrap().unwrap(),
        &|keyspace| keyspace.scan_prefix("").next_back().unwrap().unwrap(),
        &|keyspace| keyspace.range(&all).unwrap().kvs.remove(0),
    ];
    for read in reads {
        let keyspace = filled(&["a".to_owned()], small());
        let first = read(&keyspace);
        assert!(cached(&keyspace).is_empty());

        let [second, third] = [read(&keyspace), read(&keyspace)];
        assert_eq!(third, first);
        assert_eq!(third.value.as_ptr(), second.value.as_ptr());
    }
}

#[test]
fn without_the_option_nothing_is_cached() {
    let keyspace = filled(&names("a", 10), Options { caches_values: false, ..small() });
    (0..3).for_each(|_| scan(&keyspace, ""));
    assert!(cached(&keyspace).is_empty());
}

#[test]
fn scans_fill_the_cache_to_its_limit_and_never_evict() {
    let [hot, cold] = [names("hot", 100), names("cold", 900)];
    let keyspace = filled(&[&hot[..], &cold].concat(), small());
    (0..2).for_each(|_| get_each(&keyspace, &hot));

    for _ in 0..10 {
        scan(&keyspace, "cold");
        keyspace.range(&RangeRequest::new(KeyRange::prefix_or_all(b"cold"))).unwrap();
    }
    let cached = cached(&keyspace);
    assert!(hot.iter().all(|name| cached.contains(name)));
    let limit = small().value_cache_bytes() / VALUE_BYTES;
    assert!((limit * 3 / 4..limit).contains(&cached.len()), "{} of {limit}", cached.len());
}

#[test]
fn a_flush_takes_back_the_borrowed_memory_until_it_ends() {
    let options = Options { memtable_bytes: 1 << 20, ..small() };
    let memory = options.page_cache_bytes() + options.value_cache_bytes() + options.memtable_bytes / 2;
    assert_eq!(memory, options.cache_bytes + options.memtable_bytes);

    let keyspace = filled(&names("a", 900), options);
    (0..3).for_each(|_| scan(&keyspace, "a"));
    let full = cached(&keyspace).len();
    keyspace.put(put("b", vec![0; 200 * VALUE_BYTES])).wait().unwrap();
    keyspace.flush().unwrap();
    assert!((full - 200..full - 150).contains(&cached(&keyspace).len()));

    (0..3).for_each(|_| scan(&keyspace, "a"));
    assert_eq!(cached(&keyspace).len(), full);
}

#[test]
fn a_flush_evicts_the_values_of_scans_before_those_of_gets() {
    let [hot, cold] = [names("hot", 400), names("cold", 900)];
    let keyspace = filled(&[&hot[..], &cold].concat(), Options { memtable_bytes: 1 << 20, ..small() });
    // Gets admit one part, and find the other one cached.
    (0..2).for_each(|_| get_each(&keyspace, &hot[..200]));
    (0..2).for_each(|_| scan(&keyspace, "hot"));
    get_each(&keyspace, &hot[200..]);
    (0..3).for_each(|_| scan(&keyspace, "cold"));
    let cached_after_flush_of = |values: usize| {
        keyspace.put(put("b", vec![0; values * VALUE_BYTES])).wait().unwrap();
        keyspace.flush().unwrap();
        cached(&keyspace)
    };

    let kept = cached_after_flush_of(150);
    assert!(hot.iter().all(|name| kept.contains(name)));
    let kept = cached_after_flush_of(250);
    assert!(kept.len() < hot.len() && kept.iter().all(|name| hot.contains(name)));
}

#[test]
fn a_memtable_takes_back_its_memory_while_its_flush_waits() {
    let tuning = Tuning { by_turns: true, ..Tuning::STANDARD };
    let options = Options {
        memtable_bytes: 4 << 20,
        memtable_changes: 10_000,
        cache_bytes: 1 << 20,
        tuning,
        ..Options::for_volume(0)
    };
    let keyspace = Keyspace::builder(dir()).options(options).simulated_disk(&SimFs::new()).open().unwrap();
    let hooks = keyspace.hooks();
    let pending = Vec::from_iter(names("a", 900).iter().map(|name| keyspace.put(put(name, value(name)))));
    pending.into_iter().for_each(|pending| drop(pending.wait().unwrap()));

    // After a flush, a running defragmentation goes before the next one.
    let _defragmented = keyspace.defragment();
    hooks.rest();
    assert_eq!([hooks.give_turn(), hooks.give_turn()], [Some("flush"), Some("rewrite")]);
    keyspace.put(put("b", value("b"))).wait().unwrap();
    hooks.freeze();
    assert_eq!(hooks.give_turn(), Some("flush"));

    (0..3).for_each(|_| scan(&keyspace, "a"));
    let full = cached(&keyspace).len();
    keyspace.put(put("c", vec![0; 200 * VALUE_BYTES])).wait().unwrap();
    hooks.freeze();
    assert_eq!(hooks.give_turn(), Some("rewrite"));
    assert!(hooks.memtable_awaits_flush());

    (0..3).for_each(|_| scan(&keyspace, "a"));
    assert!((full - 200..full - 150).contains(&cached(&keyspace).len()));
}

#[test]
fn gets_evict_the_values_that_nobody_reads() {
    let [early, late, steady] = [names("early", 900), names("late", 200), names("steady", 20)];
    let keyspace = filled(&[&early[..], &late, &steady].concat(), small());
    (0..2).for_each(|_| get_each(&keyspace, &steady));
    let shared = keyspace.get(&steady[0]).unwrap().unwrap().value;
    (0..3).for_each(|_| scan(&keyspace, "early"));

    for _ in 0..10 {
        get_each(&keyspace, &steady);
        get_each(&keyspace, &late);
    }
    assert_eq!(cached(&keyspace), late.into_iter().chain(steady.clone()).collect());
    assert_eq!(keyspace.get(&steady[0]).unwrap().unwrap().value.as_ptr(), shared.as_ptr());
}

#[test]
fn a_cached_value_answers_for_its_own_revision_only() {
    let keyspace = filled(&["a".to_owned()], small());
    let old = keyspace.revision();
    keyspace.put(put("a", value("new"))).wait().unwrap();
    keyspace.flush().unwrap();

    for _ in 0..3 {
        assert_eq!(keyspace.get("a").unwrap().unwrap().value, value("new"));
        assert_eq!(keyspace.get_at("a", old).unwrap().unwrap().value, value("a"));
    }
    assert_eq!(cached(&keyspace), ["new".to_owned()].into());
}

#[test]
fn forgotten_values_leave_the_cache_and_an_earlier_read_cannot_add_them() {
    let names = ["deleted", "kept", "replaced"].map(str::to_owned);
    let keyspace = filled(&names, small());
    keyspace.keep_history(Some(HistoryPolicy::new(Duration::MAX))).unwrap();
    (0..2).for_each(|_| get_each(&keyspace, &names));
    assert_eq!(cached(&keyspace).len(), 3);
    let shared = &keyspace.inner.shared;
    let early = shared.view();

    keyspace.put(put("replaced", "small")).wait().unwrap();
    let upto = keyspace.delete_range(delete("deleted")).wait().unwrap().revision;
    let compacted = keyspace.forget(KeyRange::all(), upto).wait().unwrap();
    keyspace.maintenance().wait_swept(compacted).unwrap();
    assert_eq!(cached(&keyspace), ["kept".to_owned()].into());

    for name in names.iter().cycle().take(9) {
        let found = early.sources.get_live(name.as_bytes(), RevisionPair::last_of(early.current)).unwrap().unwrap();
        let cache = shared.values.for_read(early.current, crate::mvcc::read::CacheAccess::Get);
        assert_eq!(early.sources.cached_key_value(found, cache).unwrap().value, value(name));
    }
    assert_eq!(cached(&keyspace), ["kept".to_owned()].into());
}
