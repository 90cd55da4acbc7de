//! What a transaction reads is read for its caller alone: writers do not wait for it, and no start reads it again.

use super::*;
use crate::fs::sim::CrashStyle;

/// Keys with a value of 4 KiB each, in the database file.
const KEYS: usize = 200;
const VALUE: usize = 4096;

/// With these limits no flush begins by itself, and a flush copies all values to the database file.
fn opened(machine: &Machine) -> Keyspace {
    let options = Options { memtable_bytes: 8 << 20, memtable_changes: 10_000, segment_bytes: 4 << 20, ..small() };
    Keyspace::open(&dir(), options, machine.environment()).unwrap()
}

fn filled(machine: &Machine) -> Keyspace {
    let keyspace = opened(machine);
    for n in 0..KEYS {
        keyspace.put(put(&format!("key {n:03}"), vec![b'v'; VALUE])).wait().unwrap();
    }
    keyspace.flush().unwrap();
    keyspace
}

fn everything() -> Op {
    Op::Range(RangeRequest::new(KeyRange::all()))
}

fn compare(range: KeyRange, result: CompareResult, target: CompareTarget) -> Compare {
    Compare { range, result, target }
}

/// The values are not the one that is asked for.
fn looks_at_all_values() -> Compare {
    compare(KeyRange::all(), CompareResult::NotEqual, CompareTarget::Value("another".into()))
}

fn txn(compares: Vec<Compare>, success: Vec<Op>) -> Txn {
    Txn { compares, success, failure: Vec::new() }
}

/// The bytes that a start after a power cut reads to replay `frames`.
fn read_by_the_next_start(machine: &Machine, frames: u64) -> u64 {
    let keyspace = opened(&machine.after_power_cut(CrashStyle::KeepNone));
    let report = keyspace.status().opened;
    assert_eq!(report.frames_replayed, frames);
    // The count would show a read of the values.
    let counted = || keyspace.inner.shared.db().bytes_read();
    let before = counted();
    keyspace.range(&RangeRequest { at: At::Revision(KEYS as i64), ..RangeRequest::new(KeyRange::all()) }).unwrap();
    assert!(counted() - before > (KEYS * VALUE / 2) as u64, "{} bytes", counted() - before);
    report.bytes_read
}

#[test]
fn a_start_reads_no_range_no_key_before_and_no_condition_again() {
    let machine = Machine::new(1);
    let keyspace = filled(&machine);
    keyspace.put(put("a", "1")).wait().unwrap();
    let least = read_by_the_next_start(&machine, 1);
    let reply = keyspace.txn(txn(vec![looks_at_all_values()], vec![everything(), Op::Put(put("a", "2"))]));
    assert!(reply.wait().unwrap().succeeded);
    let before = DeleteRange { range: KeyRange::prefix(key("key 0")), prev_kv: true };
    assert_eq!(keyspace.delete_range(before).wait().unwrap().prev_kvs.len(), 100);
    let read = read_by_the_next_start(&machine, 3);
    assert!(read < least + (KEYS * VALUE / 4) as u64, "{read} bytes, {least} without");
}

#[test]
fn each_range_of_a_transaction_sees_what_stands_before_it_and_nothing_behind() {
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    keyspace.put(put("a", "0")).wait().unwrap();
    let with_before = |value: &'static str| Op::Put(Put { prev_kv: true, ..put("a", value) });
    let delete = Op::DeleteRange(DeleteRange { range: KeyRange::prefix(key("b")), prev_kv: true });
    let within = Op::Txn(txn(Vec::new(), vec![everything(), Op::Put(put("c", "1"))]));
    let ops = vec![everything(), Op::Put(put("d", "1")), everything(), with_before("1"), within, delete, everything()];
    let committed = keyspace.server().commit_txn(txn(Vec::new(), ops)).wait().unwrap();
    assert!(!committed.is_complete());
    // What follows is not seen, whether it changes the keys or what lies below is compacted.
    let last = keyspace.delete_range(DeleteRange { range: KeyRange::all(), prev_kv: false }).wait().unwrap().revision;
    keyspace.compact(last.0).wait().unwrap();
    keyspace.flush().unwrap();
    let reply = committed.read(&ToTheEnd).unwrap();
    let mut seen = Vec::new();
    describe(&reply, &mut seen);
    let expected = ["2: a=0", "put", "3: a=0 d=1", "put over a=0", "3: a=1 d=1", "put", "deleted 0", "3: a=1 c=1 d=1"];
    assert_eq!(seen, expected);
}

fn describe(reply: &TxnReply, out: &mut Vec<String>) {
    let kv = |kv: &KeyValue| format!("{}={}", kv.key.escape_ascii(), kv.value.escape_ascii());
    for response in &reply.responses {
        match response {
            OpReply::Range(range) => {
                let kvs: Vec<String> = range.kvs.iter().map(kv).collect();
                out.push(format!("{}: {}", range.revision, kvs.join(" ")));
            }
            OpReply::Put(put) => {
                out.push(put.prev_kv.as_ref().map_or("put".into(), |old| format!("put over {}", kv(old))))
            }
            OpReply::DeleteRange(deleted) => out.push(format!("deleted {}", deleted.prev_kvs.len())),
            OpReply::Txn(within) => describe(within, out),
        }
    }
}

#[test]
fn transactions_that_meet_in_one_frame_come_out_as_in_turn() {
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    keyspace.put(put("counter", "0")).wait().unwrap();
    let mut revision = 2;
    for round in 0..20 {
        keyspace.inner.shared.queue.hold(true);
        // Of each round the first wins; a condition over everything and one over nothing lie between.
        let attempts: Vec<_> = (0..10)
            .map(|n| {
                let range = if n % 3 == 2 { KeyRange::all() } else { KeyRange::single(key("counter")) };
                let unchanged = compare(range, CompareResult::Equal, CompareTarget::Mod(revision));
                keyspace.txn(txn(vec![unchanged], vec![Op::Put(put("counter", format!("{round} {n}")))]))
            })
            .collect();
        keyspace.inner.shared.queue.hold(false);
        let won: Vec<bool> = attempts.into_iter().map(|attempt| attempt.wait().unwrap().succeeded).collect();
        assert_eq!(won.iter().position(|won| *won), Some(0), "{won:?}");
        assert_eq!(won.iter().filter(|won| **won).count(), 1, "{won:?}");
        revision += 1;
        assert_eq!(keyspace.revision(), Revision(revision));
    }
    let digest = keyspace.status().digest;
    drop(keyspace);
    let again = machine.open().unwrap();
    assert_eq!((again.revision(), again.status().digest), (Revision(revision), digest));
    assert_eq!(get(&again, "counter").unwrap().value, "19 0");
}

#[test]
fn the_size_of_an_answer_is_known_before_it_is_asked_for() {
    let machine = Machine::new(1);
    let keyspace = filled(&machine);
    let of = |ops: Vec<Op>| keyspace.server().answer_bytes(&txn(Vec::new(), ops), 100 << 20, &ToTheEnd).unwrap();
    let all = of(vec![everything()]);
    assert!((KEYS * VALUE..KEYS * (VALUE + 300)).contains(&all), "{all}");
    let first = RangeRequest { limit: 10, ..RangeRequest::new(KeyRange::all()) };
    assert_eq!(of(vec![Op::Range(first)]), all / KEYS * 10);
    let count = RangeRequest { content: Content::CountOnly, ..RangeRequest::new(KeyRange::all()) };
    assert_eq!(of(vec![Op::Range(count), Op::Put(put("a", "1"))]), 0);
    let delete = |prev_kv| Op::DeleteRange(DeleteRange { range: KeyRange::all(), prev_kv });
    assert_eq!(of(vec![delete(false)]), 0);
    assert_eq!(of(vec![delete(true)]), all);
    assert_eq!(of(vec![Op::Txn(txn(Vec::new(), vec![everything()])), everything()]), 2 * all);
    let over =
        keyspace.server().answer_bytes(&txn(Vec::new(), vec![everything(); 100]), KEYS * VALUE, &ToTheEnd).unwrap();
    assert!((KEYS * VALUE..KEYS * VALUE * 2).contains(&over), "{over}");
}
