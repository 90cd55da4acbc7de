//! When space is short, the keys that change most lose their kept history first, and no reader is misled by that.

use super::*;
use crate::model::history::OldVersions;
use crate::tests::compression::object;

const QUIET: &str = "/registry/configmaps/shop/conf";
const LIMIT: u64 = 40_000;

/// A keyspace in which `QUIET` was `red` at revision 2 and is `blue` since 3.
fn with_quiet_key(machine: &Machine, options: Options, bytes_max: u64) -> Keyspace {
    let keyspace = Keyspace::open(&dir(), options, machine.environment()).unwrap();
    let policy = HistoryPolicy { bytes_max: Some(bytes_max), ..HistoryPolicy::new(Duration::from_secs(3600)) };
    keyspace.keep_history(Some(policy)).unwrap();
    for colour in ["red", "blue"] {
        keyspace.put(put(QUIET, colour)).wait().unwrap();
    }
    keyspace
}

/// Puts so many versions to the keys that `name` gives, and compacts.
fn churn(keyspace: &Keyspace, versions: u64, name: impl Fn(u64) -> String) {
    for _ in 0..versions {
        let revision = keyspace.revision().0 as u64;
        keyspace.put(put(&name(revision), object(&name(revision), revision))).wait().unwrap();
    }
    let compacted = keyspace.compact(keyspace.revision().0).wait().unwrap();
    keyspace.maintenance().wait_swept(compacted).unwrap();
}

#[track_caller]
fn check_quiet_key(keyspace: &Keyspace) {
    let view = keyspace.server().uneven_history();
    let old = view.get(QUIET.as_bytes(), RevisionPair::last_of(Revision(2))).unwrap().expect("it is kept");
    assert_eq!(view.fetch(&old).unwrap().value, "red");
    assert!(view.oldest_retained_of_all() > Revision(3) && view.oldest_retained_of(QUIET.as_bytes()) == Revision(1));
}

#[test]
fn a_quiet_key_outlasts_busy_ones_wherever_they_are() {
    let names: [fn(u64) -> String; 3] = [
        |_| "/registry/configmaps/shop/leader".to_owned(),
        |nth| format!("/registry/pods/{}/web", nth % 40),
        |nth| format!("/registry/configmaps/shop/lock-{}", nth % 40),
    ];
    for (name, compresses) in names.into_iter().flat_map(|name| [(name, false), (name, true)]) {
        let machine = Machine::new(1);
        let keyspace =
            with_quiet_key(&machine, Options { memtable_bytes: 8 << 20, memtable_changes: 1000, ..small() }, LIMIT / 4);
        keyspace.compress_values(compresses).unwrap();
        (0..2).for_each(|_| churn(&keyspace, 120, name));
        check_quiet_key(&keyspace);
        let (bytes, _) = keyspace.history().bytes();
        assert!(bytes <= LIMIT / 4, "{bytes}");
        keyspace.defragment().wait().unwrap();
        keyspace.close().unwrap();
        let keyspace = machine.open().unwrap();
        check_quiet_key(&keyspace);
        keyspace.verify().unwrap();
    }
}

#[test]
fn a_view_is_refused_below_its_oldest_retained_revision_or_names_the_keys_that_it_lacks() {
    let keyspace = with_quiet_key(&Machine::new(2), small(), LIMIT);
    churn(&keyspace, 50, |_| "/busy".to_owned());
    let even = keyspace.history();
    assert_eq!(
        even.scan(&KeyRange::all(), Revision(9), 10).unwrap_err(),
        Error::Compacted { asked: 9, compacted: even.oldest_retained().0 }
    );
    assert_eq!(even.scan(&KeyRange::all(), even.oldest_retained(), 10).unwrap().0.len(), 2);
    let uneven = keyspace.server().uneven_history();
    assert_eq!(uneven.scan(&KeyRange::all(), Revision(9), 10).unwrap().0.len(), 1);
    let gap = HistoryGap::evicted(KeyRange::single(key("/busy")), even.oldest_retained(), OldVersions::Replaced);
    assert_eq!(uneven.gaps(&KeyRange::all()).collect::<Vec<_>>(), [&gap]);
}

#[test]
fn the_gap_of_a_busy_key_stays_named_among_any_number_of_forgotten_keys() {
    let keyspace = with_quiet_key(&Machine::new(3), small(), LIMIT);
    churn(&keyspace, 50, |_| "/busy".to_owned());
    let begins = keyspace.history().oldest_retained();
    for round in 0..3 {
        for nth in 0..150 {
            keyspace.forget(KeyRange::single(key(&format!("{round} {nth}"))), Revision(0)).wait().unwrap();
        }
        keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
    }
    assert_eq!(keyspace.server().uneven_history().oldest_retained_of(b"/busy"), begins);

    let view = keyspace.server().uneven_history();
    let compacted = keyspace.status().compacted;
    assert!(view.gaps(&KeyRange::all()).count() <= 256 && view.oldest_retained() < begins);
    assert!(
        (0..450).all(|nth| view.oldest_retained_of(format!("{} {}", nth / 150, nth % 150).as_bytes()) == compacted)
    );
}

#[test]
fn revisions_that_fill_the_limit_by_themselves_do_not_push_a_quiet_key_out() {
    let keyspace = with_quiet_key(&Machine::new(4), small(), LIMIT);
    for _ in 0..3 {
        let behind = keyspace.revision();
        (0..30).for_each(|nth| drop(keyspace.put(put("/busy", object("", nth))).wait().unwrap()));
        keyspace.compact(behind.0).wait().unwrap();
        keyspace.maintenance().wait_swept(behind).unwrap();
    }
    check_quiet_key(&keyspace);
}

#[test]
fn puts_that_need_space_take_it_from_the_busy_keys() {
    let keyspace = with_quiet_key(&Machine::new(5), Options { quota_bytes: Some(2 << 20), ..small() }, u64::MAX);
    (0..12).for_each(|_| churn(&keyspace, 50, |nth| format!("/registry/pods/{}/web", nth % 20)));
    check_quiet_key(&keyspace);
}

#[test]
fn with_compression_history_may_fill_three_quarters_of_the_limit() {
    let keyspace =
        Keyspace::open(&dir(), Options { quota_bytes: Some(8 << 20), ..small() }, Machine::new(6).environment())
            .unwrap();
    keyspace.keep_history(Some(HistoryPolicy::new(Duration::MAX))).unwrap();
    assert_eq!(keyspace.history().bytes().1, 1 << 20);
    keyspace.compress_values(true).unwrap();
    assert_eq!(keyspace.history().bytes().1, 6 << 20);
    keyspace.put(put("k", kit::Rng::new(1).bytes((1 << 20) - 1))).wait().unwrap();
    keyspace.flush().unwrap();
    assert_eq!(keyspace.history().bytes().1, 5 << 20);
}
