//! A long list has the keys of a whole one, in the memory of a window.

use std::sync::atomic::AtomicUsize;

use super::*;

const KEYS: usize = 3600;
const WINDOW_BYTES: usize = 200_000;

/// Adds up the memory that a read asks for.
#[derive(Default)]
struct Asked(AtomicUsize);

impl ReadPermit for Asked {
    fn go_on(&self, bytes: usize) -> Result<(), Error> {
        self.0.fetch_add(bytes, Ordering::SeqCst);
        Ok(())
    }
}

fn name(number: usize) -> String {
    format!("key{number:05}")
}

/// Keys in the database file, of which some are changed or deleted in memory.
fn filled() -> Keyspace {
    let options = Options { memtable_bytes: 64 << 20, memtable_changes: 100_000, segment_bytes: 4 << 20, ..small() };
    let keyspace = Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap();
    for first in (0..KEYS).step_by(100) {
        let pending: Vec<_> = (first..first + 100).map(|n| keyspace.put(put(&name(n), vec![1; n % 900]))).collect();
        pending.into_iter().for_each(|pending| drop(pending.wait().unwrap()));
    }
    keyspace.flush().unwrap();
    for number in (0..KEYS).step_by(50) {
        keyspace.put(put(&name(number), "changed")).wait().unwrap();
        keyspace.delete_range(delete(&name(number + 1))).wait().unwrap();
    }
    keyspace
}

/// Takes all keys of a listing and its rest.
fn taken(keyspace: &Keyspace, first: Listing, mut rest: Option<ListingRest>) -> Result<Vec<KeyValue>, Error> {
    let mut kvs = Vec::new();
    let mut next = Some(first);
    while let Some(mut listing) = next {
        listing.take(keyspace, usize::MAX, &mut |entry, chunks| {
            let Entry { key, create_revision, mod_revision, version, lease, .. } = entry;
            let value = chunks.concat().into();
            kvs.push(KeyValue { key: key.clone(), create_revision, mod_revision, version, value, lease });
        })?;
        next = rest.as_mut().map_or(Ok(None), |rest| rest.next(keyspace))?;
    }
    Ok(kvs)
}

fn all() -> RangeRequest {
    RangeRequest::new(KeyRange::all())
}

#[test]
fn a_long_list_announces_and_gives_the_keys_of_the_whole_range() {
    let keyspace = filled();
    let inner = KeyRange { start: key(&name(7)), end: RangeEnd::Before(name(KEYS - 7).into()) };
    for (request, has_rest) in [
        (all(), true),
        (RangeRequest { content: Content::KeysOnly, ..all() }, true),
        (RangeRequest { at: At::Revision(3000), ..all() }, true),
        (RangeRequest::new(inner), true),
        (RangeRequest { at: At::Revision(10), ..all() }, false),
        (RangeRequest { limit: 3000, ..all() }, false),
        (RangeRequest { order: SortOrder::Descend, ..all() }, false),
        (RangeRequest { content: Content::CountOnly, ..all() }, false),
    ] {
        let whole = keyspace.range(&request).unwrap();
        let asked = Asked::default();
        let mut announced = Vec::new();
        let mut announce = |entry: Entry<'_>| announced.push((entry.key.clone(), entry.value_len));
        let (first, rest) = keyspace.server().list_long(&request, WINDOW_BYTES, &asked, &mut announce).unwrap();
        assert_eq!(rest.is_some(), has_rest);
        assert!(!has_rest || asked.0.into_inner() < WINDOW_BYTES + 2000);
        assert_eq!((first.revision, first.count, first.more), (whole.revision, whole.count, whole.more));
        let later = whole.kvs.iter().skip(first.entries().len()).map(|kv| (kv.key.clone(), kv.value.len()));
        assert!(later.eq(announced));
        assert!(taken(&keyspace, first, rest).unwrap() == whole.kvs);
    }
}

#[test]
fn a_long_list_outlives_changes_and_until_its_release_a_compaction() {
    let keyspace = filled();
    let whole = keyspace.range(&all()).unwrap().kvs;
    let begin = || keyspace.server().list_long(&all(), WINDOW_BYTES, &Asked::default(), &mut |_| {}).unwrap();
    let [pinned, mut released, mut too_late] = [begin(), begin(), begin()];
    released.1.as_mut().unwrap().release();
    too_late.1.as_mut().unwrap().release();

    let everything = DeleteRange { range: KeyRange::all(), prev_kv: false };
    let newest = keyspace.delete_range(everything).wait().unwrap().revision;
    keyspace.flush().unwrap();
    assert!(taken(&keyspace, released.0, released.1).unwrap() == whole);

    keyspace.compact(newest.0).wait().unwrap();
    keyspace.maintenance().wait_swept(newest).unwrap();
    assert!(taken(&keyspace, pinned.0, pinned.1).unwrap() == whole);
    assert!(matches!(taken(&keyspace, too_late.0, too_late.1), Err(Error::Compacted { .. })));
}
