//! Each rule of the planner as rows of commands and actions. `[a b]` is a frame.

use super::*;
use crate::engine::commit::planner::in_flight::{COMMANDS_MAX, FRAMES_MAX};
use crate::model::request::{Compare, CompareResult, CompareTarget, DeleteRange, KeyRange};

/// The memory of a deleted key of two bytes, and of one with a lease.
const KEY_BYTES: usize = 290;
const LEASED_KEY_BYTES: usize = 388;

impl Bench {
    /// Queues the commands together. Their callers wait for ever.
    fn run_with(&mut self, commands: impl IntoIterator<Item = Command>) -> String {
        for command in commands {
            std::mem::forget(self.send(command));
        }
        self.run()
    }

    /// Stores the keys `PREFIX0` and so on, with a new lease of 10 s unless that is 0.
    fn fill(&mut self, prefix: &str, keys: usize, lease: i64) {
        let mut attachment = PutLease::Detach;
        if lease != 0 {
            self.run_with([Command::LeaseGrant(LeaseId(lease), 10)]);
            attachment = PutLease::Attach(LeaseId(lease));
        }
        let put = |number| Command::Put(Put { lease: attachment, ..put_of(&format!("{prefix}{number}"), 0) });
        self.run_with((0..keys).map(put));
    }

    /// A member whose round trips have taken so long.
    fn member_after(round_trip_ms: u64) -> Bench {
        let mut bench = Bench::member(1);
        bench.committed.push_back(term_frame(1));
        for _ in 0..20 {
            let reply = bench.send(put("warm"));
            bench.run();
            bench.pass_ms(round_trip_ms);
            bench.commit_all();
            drop(reply);
        }
        bench.written.clear();
        bench
    }

    fn commit_all(&mut self) -> String {
        self.committed.extend(self.outbox.drain(..));
        self.run()
    }

    fn begin_flush(&mut self, memory: Memory) {
        self.frozen = Some(Arc::default());
        self.store.status.memory = memory;
    }

    fn end_flush(&mut self) {
        self.frozen = None;
        self.store.status.flushed = self.store.state.applied.position;
        self.store.status.memory = Memory::Free;
    }
}

fn sized(key: &str, len: usize) -> Command {
    Command::Put(put_of(key, len))
}

fn keep(key: &str) -> Command {
    Command::Put(Put { value: PutValue::Keep, ..put_of(key, 0) })
}

fn range(prefix: &str) -> KeyRange {
    KeyRange::prefix(Key::new(prefix.to_owned()).unwrap())
}

fn single(key: &str) -> KeyRange {
    KeyRange::single(Key::new(key.to_owned()).unwrap())
}

fn delete(prefix: &str) -> Command {
    Command::DeleteRange(DeleteRange { range: range(prefix), prev_kv: false })
}

/// Puts `key` if the version of all keys in `range` compares to 0 in this way, which it checks `times` times.
fn put_if(range: KeyRange, result: CompareResult, times: usize, key: &str) -> Command {
    let compares = vec![Compare { range, result, target: CompareTarget::Version(0) }; times];
    Command::Txn(Txn { compares, success: vec![Op::Put(put_of(key, 0))], failure: Vec::new() }, None)
}

fn create(range: KeyRange, key: &str) -> Command {
    put_if(range, CompareResult::Equal, 1, key)
}

#[test]
fn a_frame_ends_at_the_first_command_that_passes_a_limit() {
    for (commands, actions) in [
        (vec![put("a"), put("b"), put("c")], "[a b c]"),
        (vec![sized("a", 400), sized("b", 400), sized("c", 400), put("d")], "[a b], [c d]"),
        (vec![put("a"), sized("b", 5000), put("c")], "[a], [b], [c]"),
        (vec![keep("kept"), keep("kept"), keep("kept")], "[kept kept], [kept]"),
        (vec![delete("x"), put("a"), delete("y"), put("b")], "[-x a], [-y b]"),
        (vec![put("a"), delete("z"), put("b")], "refuse -z: DeletionTooLarge, [a b]"),
    ] {
        let mut bench = Bench::single();
        bench.run_with([sized("kept", 600)]);
        [("x", 2), ("y", 2), ("z", 4)].into_iter().for_each(|(prefix, keys)| bench.fill(prefix, keys, 0));
        bench.store.deletion_budget = DeletionBudget::Bytes(3 * KEY_BYTES);
        assert_eq!(bench.run_with(commands), actions);
    }
}

#[test]
fn conditions_with_too_many_branches_to_log_count_against_the_effort_of_a_replay() {
    let with_branches = |key: &str, branches: usize| {
        let compare = Compare { range: single("k"), result: CompareResult::Greater, target: CompareTarget::Version(0) };
        let nested = Txn { compares: vec![compare], ..Txn::default() };
        let mut success = vec![Op::Put(put_of(key, 0))];
        success.extend(vec![Op::Txn(nested); branches - 1]);
        Command::Txn(Txn { success, ..Txn::default() }, None)
    };

    for (branches, actions) in [(512, "[a! b!]"), (513, "[a?], [b?]")] {
        let mut bench = Bench::single();
        // The frame's bytes must not be what parts the two commands.
        bench.planner.batch_bytes = 1 << 20;
        bench.run_with([put("k")]);
        assert_eq!(bench.run_with([with_branches("a", branches), with_branches("b", branches)]), actions);
    }
}

#[test]
fn a_condition_is_decided_unless_a_command_before_it_may_change_what_it_looks_at() {
    let unconditional = Command::Txn(Txn { success: vec![Op::Put(put_of("a", 0))], ..Txn::default() }, None);
    let costly = |compared, times, key| put_if(single(compared), CompareResult::Greater, times, key);
    for (commands, actions) in [
        (vec![create(single("a"), "a"), create(single("b"), "b")], "[a! b!]"),
        (vec![create(single("a"), "a"), create(single("a"), "a")], "[a! a?]"),
        (vec![create(single("a"), "b"), create(range("b"), "c")], "[b! c?]"),
        (vec![unconditional, create(single("a"), "a"), create(single("b"), "a")], "[a? a? a!]"),
        (vec![put_if(single("a"), CompareResult::NotEqual, 1, "b"), create(single("b"), "c")], "[b! c!]"),
        (vec![costly("x", 6000, "a"), costly("x", 6000, "b")], "[a!], [b!]"),
        (vec![put("x"), costly("x", 1001, "a")], "[x], [a!]"),
    ] {
        let mut bench = Bench::single();
        bench.planner.batch_bytes = 1 << 20;
        bench.run_with([put("x")]);
        assert_eq!(bench.run_with(commands), actions);
    }
}

#[test]
fn expiries_join_the_next_frame_and_keep_no_command_out_twice() {
    for (budget, commands, actions) in [
        (DeletionBudget::Ample, vec![], "[expire1 expire2]"),
        (DeletionBudget::Ample, vec![put("a")], "[a expire1 expire2]"),
        (DeletionBudget::Ample, vec![sized("a", 2 << 20)], "[expire1 expire2], [a]"),
        (DeletionBudget::Bytes(2 * LEASED_KEY_BYTES), vec![], "[expire1]"),
        (DeletionBudget::Bytes(2 * LEASED_KEY_BYTES), vec![delete("z")], "[expire1], [-z]"),
        (DeletionBudget::Bytes(2 * LEASED_KEY_BYTES), vec![sized("a", 900); 2], "[a expire1], [a expire2]"),
    ] {
        let mut bench = Bench::single();
        [("x", 1), ("y", 2), ("z", 0)].into_iter().for_each(|(prefix, lease)| bench.fill(prefix, 2, lease));
        bench.store.deletion_budget = budget;
        bench.pass_ms(10_000);
        assert_eq!(bench.run_with(commands), actions);
    }
}

#[test]
fn a_large_lease_gets_its_mark_and_one_stage_per_round() {
    let mut bench = Bench::single();
    bench.fill("x", 5, 1);
    bench.store.deletion_budget = DeletionBudget::Bytes(2 * LEASED_KEY_BYTES);
    bench.pass_ms(10_000);

    let rounds = [(); 6].map(|()| bench.run_with([put("a")]));
    assert_eq!(rounds, ["[a], [mark1]", "[a], [stage2]", "[a], [stage2]", "[a], [stage1]", "[a expire1]", "[a]"]);
}

#[test]
fn a_single_node_logs_the_time_while_it_has_leases_or_a_suspect_log() {
    let mut bench = Bench::single();
    bench.pass_ms(5000);
    assert_eq!((bench.run(), bench.timeout), (String::new(), None));

    bench.fill("x", 0, 1);
    assert_eq!(bench.timeout, Some(Duration::from_millis(1251)));
    bench.pass_ms(1250);
    assert_eq!([bench.run(), bench.run()], ["[time]", ""]);
    bench.pass_ms(1250);
    assert_eq!(bench.run_with([put("a")]), "[a]");

    bench.store.status.is_wal_suspect = true;
    assert_eq!([bench.run(), bench.run()], ["[time]", "[time]"]);
}

#[test]
fn a_put_without_room_is_parked_until_a_measurement_decides() {
    for (answer, is_measured, actions) in [
        (Admission::Waits, true, "trim, [b]"),
        (Admission::Full(None), false, "trim, [b]"),
        (Admission::Full(None), true, "trim, refuse a: NoSpace, [b -a]"),
    ] {
        let mut bench = Bench::single();
        (bench.store.space, bench.store.without_space) = (600, answer);
        bench.store.status.measurements_done = u64::from(is_measured);
        assert_eq!(bench.run_with([sized("a", 700), put("b"), delete("a")]), actions);

        let was_parked = !actions.contains("refuse");
        assert_eq!(bench.store.space_request.get().measurement, u64::from(was_parked));
        bench.store.space = 6000;
        assert_eq!(bench.run(), if was_parked { "trim, [a -a]" } else { "" });
    }
}

#[test]
fn memory_delays_stops_or_refuses_a_frame() {
    let delay = Duration::from_millis(2);
    for (memory, rounds) in [
        (Memory::NearlyFull(delay), ["await Slowdown", "[a compact]", ""]),
        (Memory::Full, ["await Flush { is_first: true }", "await Flush { is_first: false }", "[a compact]"]),
        (Memory::Stuck, ["refuse a: NoSpace, [compact]", "", ""]),
    ] {
        let mut bench = Bench::single();
        bench.begin_flush(memory);
        let [first, second] = [bench.run_with([put("a"), Command::Compact(1)]), bench.run()];
        bench.end_flush();
        assert_eq!([first, second, bench.run()], rounds);
    }
}

#[test]
fn an_expiry_without_memory_is_tried_again_after_a_pause() {
    let mut bench = Bench::single();
    bench.fill("x", 1, 1);
    bench.begin_flush(Memory::Stuck);
    bench.pass_ms(10_000);
    assert_eq!((bench.run(), bench.timeout), ("refuse time: NoSpace".to_owned(), Some(RETRY)));

    bench.end_flush();
    assert_eq!(bench.run(), "[expire1]");
}

#[test]
fn a_flush_follows_a_full_part_or_a_request_once_the_last_one_is_done() {
    let mut bench = Bench::single();
    bench.store.status.memory = Memory::FlushIsDue;
    assert_eq!([bench.run(), bench.run_with([put("a")]), bench.run_with([put("b")])], ["", "[a], flush", "[b]"]);

    bench.planner.ask_for_flush(Some(Position(2)));
    assert_eq!(bench.run(), "");
    bench.end_flush();
    bench.store.status.flushed = Position(1);
    assert_eq!(bench.run(), "flush");

    bench.end_flush();
    bench.planner.ask_for_flush(Some(Position(2)));
    assert_eq!([bench.run(), bench.run()], ["rest", ""]);
}

#[test]
fn deletions_wait_for_a_flush_and_its_readers_while_renewals_pass() {
    const WAIT: &str = "await DeletionSpace(Own)";
    let renew = || Command::LeaseRenew(LeaseId(1));
    for is_in_vain in [false, true] {
        let mut bench = Bench::single();
        bench.fill("x", 2, 1);
        (bench.store.deletion_budget, bench.store.has_deletion_space) = (DeletionBudget::Bytes(1 << 20), false);
        assert_eq!(bench.run_with([delete("x"), put("a"), renew()]), format!("flush, [leaserenew], {WAIT}"));
        assert_eq!(bench.run_with([put("b"), renew()]), format!("[leaserenew], {WAIT}"));

        if is_in_vain {
            bench.store.status.is_disk_full = true;
            assert_eq!(bench.run(), "refuse -x: NoSpace, [a], [b]");
            continue;
        }
        let reader = bench.frozen.clone();
        bench.end_flush();
        bench.store.has_deletion_space = true;
        assert_eq!(bench.run(), WAIT);
        drop(reader);
        assert_eq!(bench.run(), "[-x a], [b]");
    }
}

#[test]
fn a_member_lags_while_it_has_no_room_for_a_committed_frame() {
    let mut bench = Bench::member(1);
    bench.committed.push_back(term_frame(1));
    bench.begin_flush(Memory::Stuck);
    assert_eq!((bench.run(), bench.planner.lacks_space(), bench.timeout), (String::new(), true, Some(RETRY)));

    bench.end_flush();
    (bench.store.committed_frame_fits, bench.store.has_deletion_space) = (false, false);
    assert_eq!(bench.run(), "flush, await DeletionSpace(Peer)");
    bench.store.status.is_disk_full = true;
    assert_eq!((bench.run(), bench.planner.lacks_space()), (String::new(), true));

    bench.end_flush();
    bench.store.has_deletion_space = true;
    assert_eq!((bench.run(), bench.planner.lacks_space()), ("follow".to_owned(), false));
}

#[test]
fn a_frame_overlaps_only_with_plain_writes_on_a_slow_disk() {
    const BEHIND: &str = "await InFlight";
    let many = || (0..COMMANDS_MAX).map(|_| put("b")).collect::<Vec<_>>();
    for (round_trip_ms, commands, actions) in [
        (10, vec![put("b"), create(single("c"), "c")], "[b c!], await InFlight"),
        (2, vec![put("b")], BEHIND),
        (10, vec![put("b"), delete("x")], BEHIND),
        (10, vec![Command::Compact(1)], BEHIND),
        (10, vec![put("compact_rev_key")], BEHIND),
        (10, vec![sized("b", 300 << 10)], BEHIND),
        (10, many(), BEHIND),
    ] {
        let mut bench = Bench::member_after(round_trip_ms);
        assert_eq!(bench.run_with([put("a")]), "[a], await InFlight");
        bench.pass_ms(3);
        assert_eq!(bench.run_with(commands), actions);

        let after = bench.commit_all();
        assert_eq!(after.contains('['), actions == BEHIND, "{after}");
    }
}

#[test]
fn frames_in_flight_keep_their_distance_and_their_number() {
    let mut bench = Bench::member_after(10);
    bench.run_with([put("a")]);
    assert_eq!(bench.run_with([put("b")]), "await InFlight");
    assert!(bench.timeout < Some(Duration::from_millis(3)));
    bench.pass_ms(3);
    assert_eq!(bench.run_with([put("c")]), "[b c], await InFlight");

    for _ in 0..FRAMES_MAX {
        bench.pass_ms(3);
        bench.run_with([put("d")]);
    }
    assert_eq!((bench.outbox.len(), bench.queue.len()), (FRAMES_MAX, 2));
}

#[test]
fn a_frame_that_has_waited_for_the_window_takes_the_commands_that_came_meanwhile() {
    let mut bench = Bench::member_after(10);
    bench.run_with([put("a")]);
    bench.pass_ms(3);
    assert_eq!([bench.run_with([delete("x")]), bench.run_with([put("b")])], ["await InFlight"; 2]);
    assert_eq!(bench.commit_all(), "follow, [-x b], await InFlight");
}

#[test]
fn a_timeout_repeats_the_oldest_frame_and_a_new_way_all() {
    let mut bench = Bench::member_after(10);
    for key in ["a", "b", "c"] {
        bench.run_with([put(key)]);
        bench.pass_ms(3);
    }

    bench.pass_ms(1000);
    assert_eq!([bench.run(), bench.run()], ["replace 1, await InFlight", "await InFlight"]);
    bench.peers().way.broken_links += 1;
    assert_eq!([bench.run(), bench.run()], ["replace 3, await InFlight", "await InFlight"]);
}

#[test]
fn the_expiries_of_a_void_frame_are_due_again() {
    let mut bench = Bench::member_after(0);
    bench.fill("x", 0, 1);
    bench.commit_all();
    bench.pass_ms(10_000);
    drop(bench.send(put("given up")));
    assert_eq!(bench.run(), "[given up expire1], await InFlight");

    bench.pass_ms(1000);
    assert_eq!(bench.run(), "replace 1, await InFlight");
    assert_eq!([bench.commit_all(), bench.run()], ["follow", "[expire1], await InFlight"]);
}

#[test]
fn admission_counts_the_frames_in_flight() {
    let mut bench = Bench::member_after(10);
    (bench.store.space, bench.store.without_space) = (1000, Admission::Full(None));
    assert_eq!(bench.run_with([sized("a", 600)]), "[a], await InFlight");
    bench.pass_ms(3);
    assert_eq!(bench.run_with([sized("b", 600)]), "trim, refuse b: NoSpace");
}

#[test]
fn a_stop_finishes_all_work_unless_it_is_abrupt_or_a_frame_stays_away() {
    for (end, actions) in [(QueueEnd::Orderly, "[a], stop(orderly)"), (QueueEnd::Abrupt, "stop(abrupt)")] {
        let mut bench = Bench::single();
        bench.store.status.end = Some(end);
        assert_eq!(bench.run_with([put("a")]), actions);
    }

    let mut bench = Bench::member_after(0);
    bench.store.status.end = Some(QueueEnd::Orderly);
    let mut replies = [bench.send(sized("a", 900)), bench.send(sized("b", 900))];
    assert_eq!(bench.run(), "[a], await InFlight");
    bench.pass_ms(1000);
    assert_eq!(bench.run(), "stop(abrupt)");

    drop(bench);
    let [in_flight, unbegun] = replies.each_mut().map(|reply| reply.try_recv().map(|settled| settled.outcome));
    assert_eq!((in_flight.is_err(), unbegun), (true, Ok(Err(Error::Stopped))));
}

#[test]
fn a_read_error_during_a_plan_leaves_no_outcome_unknown() {
    let mut bench = Bench::single();
    bench.store.unreadable = Some("b");
    let mut replies = ["a", "b", "c"].map(|key| bench.send(put(key)));
    bench.planner.take(std::mem::take(&mut bench.queue), Duration::ZERO);
    assert!(matches!(bench.planner.next(&bench.store), Err(Error::Io { .. })));

    drop(bench);
    for reply in &mut replies {
        assert_eq!(reply.try_recv().map(|settled| settled.outcome), Ok(Err(Error::Stopped)));
    }
}
