//! Deletions weigh little, but their previous versions count against the size of every step.

use super::*;

const KEYS: usize = 24;
const VALUE_BYTES: usize = 200_000;

fn name(number: usize) -> String {
    format!("k{number:02}")
}

fn filled() -> Keyspace {
    let options = Options { memtable_bytes: 32 << 20, segment_bytes: 4 << 20, watch_queue_bytes: 64 << 20, ..small() };
    let keyspace = Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap();
    for number in 0..KEYS {
        keyspace.put(put(&name(number), vec![number as u8; VALUE_BYTES])).wait().unwrap();
    }
    keyspace
}

fn with_previous(range: KeyRange, from: Revision) -> WatchSpec {
    WatchSpec { start: StartAt::Revision(from.0), prev_kv: true, ..WatchSpec::new(range) }
}

fn delete_all(keyspace: &Keyspace) -> Revision {
    let revision =
        keyspace.delete_range(DeleteRange { range: KeyRange::all(), prev_kv: false }).wait().unwrap().revision;
    await_hub(keyspace);
    revision
}

fn await_hub(keyspace: &Keyspace) {
    while keyspace.inner.hub.reached() < keyspace.revision() {
        std::thread::yield_now();
    }
}

fn lists(stream: &WatchStream) -> Vec<Vec<Arc<Event>>> {
    let list = |message| if let WatchMessage::Events { events, .. } = message { Some(events.to_vec()) } else { None };
    stream.take().into_iter().filter_map(list).collect()
}

fn chunks(large: &LargeRevision) -> Vec<Vec<Arc<Event>>> {
    let mut reader = large.reader();
    std::iter::from_fn(|| (!reader.is_done()).then(|| reader.next_piece().unwrap())).collect()
}

/// The lists have the deletion of every key with its value, and each has at most `values_max` of them.
fn check(lists: &[Vec<Arc<Event>>], values_max: usize) {
    assert!(lists.iter().all(|list| (1..=values_max).contains(&list.len())));
    assert_eq!(lists.concat().len(), KEYS);
    for (number, event) in lists.concat().iter().enumerate() {
        assert!(event.change.is_tombstone() && event.change.key == name(number));
        assert!(event.prev.as_ref().unwrap().key_value().unwrap().value == vec![number as u8; VALUE_BYTES]);
    }
}

#[test]
fn a_step_of_catching_up_counts_previous_versions() {
    let keyspace = filled();
    let from = keyspace.revision().next();
    (0..KEYS).for_each(|number| drop(keyspace.delete_range(delete(&name(number))).wait().unwrap()));
    await_hub(&keyspace);

    let stream = keyspace.server().watch_stream();
    stream.create(with_previous(KeyRange::all(), from));
    while stream.is_behind() {
        stream.catch_up().unwrap();
    }
    check(&lists(&stream), 3);
}

#[test]
fn a_large_revision_comes_in_chunks_from_memory_and_from_the_file() {
    for is_flushed in [false, true] {
        let keyspace = filled();
        let stream = keyspace.server().watch_stream();
        stream.create(with_previous(KeyRange::all(), keyspace.revision().next()));
        let revision = delete_all(&keyspace);
        if is_flushed {
            keyspace.flush().unwrap();
        }
        assert!(lists(&stream).is_empty() && stream.is_behind(), "the hub does not hold the values");

        stream.create(with_previous(KeyRange::single(key("k07")), revision));
        stream.create(with_previous(KeyRange::single(key("other")), revision));
        let [all, single] = <[LargeRevision; 2]>::try_from(stream.catch_up_in_pieces().unwrap()).unwrap();
        check(&chunks(&all), 3);
        assert_eq!(chunks(&single).concat().iter().map(|event| &event.change.key).collect::<Vec<_>>(), ["k07"]);

        all.finish();
        stream.cancel(single.id());
        assert!(!single.is_awaited());
        assert!(stream.catch_up_in_pieces().unwrap().is_empty());
        assert!(lists(&stream).is_empty() && !stream.is_behind());
    }
}

#[test]
fn a_large_revision_shares_no_message_and_stays_whole_for_the_library() {
    let keyspace = filled();
    let from = keyspace.delete_range(delete(&name(0))).wait().unwrap().revision;
    delete_all(&keyspace);

    let stream = keyspace.server().watch_stream();
    stream.create(with_previous(KeyRange::all(), from));
    while stream.is_behind() {
        stream.catch_up().unwrap();
    }
    let lists = lists(&stream);
    assert_eq!(lists.iter().map(Vec::len).collect::<Vec<_>>(), [1, KEYS - 1]);
    check(&lists, KEYS);
}

#[test]
fn a_revision_of_very_many_keys_comes_in_chunks_too() {
    const MANY: usize = 12_000;
    let options = Options { memtable_bytes: 32 << 20, memtable_changes: 100_000, ..small() };
    let keyspace = Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap();
    for first in (0..MANY).step_by(100) {
        let success = (first..first + 100).map(|number| Op::Put(put(&format!("{number:05}"), ""))).collect();
        keyspace.txn(Txn { success, ..Txn::default() }).wait().unwrap();
    }
    let revision = delete_all(&keyspace);
    keyspace.flush().unwrap();

    let stream = keyspace.server().watch_stream();
    stream.create(WatchSpec { prev_kv: false, ..with_previous(KeyRange::all(), revision) });
    let chunks = chunks(&stream.catch_up_in_pieces().unwrap()[0]);
    assert!(chunks.len() > 5);
    assert!(chunks.concat().iter().map(|event| event.change.at.sub).eq(0..MANY as i64));
}

#[test]
fn a_compaction_ends_a_reader_and_never_changes_its_events() {
    let keyspace = filled();
    let revision = delete_all(&keyspace);
    let stream = keyspace.server().watch_stream();
    stream.create(with_previous(KeyRange::all(), revision));
    let mut reader = stream.catch_up_in_pieces().unwrap()[0].reader();
    reader.next_piece().unwrap();

    keyspace.compact(revision.0).wait().unwrap();
    assert!(matches!(reader.next_piece(), Err(Error::Compacted { .. })));
    assert!(stream.catch_up_in_pieces().unwrap().is_empty());
    let events = lists(&stream).concat();
    assert!(events.len() == KEYS && events.iter().all(|event| event.prev.is_none()));
}
