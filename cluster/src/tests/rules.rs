//! The rules around raft, each in the scene that needs it.

use raft::prelude::MessageType;
use storage::fs::sim::{Fault, FaultKind, Op};
use storage::{MemberId, Position};
use tokio::sync::oneshot;

use super::bench::{A, B, Bench, C, ELECTION_TICKS, is_proposal};
use crate::node::{AskedChange, NodeInput, TransferEvent};
use crate::{ChangeRefusal, Departure, MemberChange, MemberRow, Publication};

#[test]
fn a_proposal_that_was_long_on_its_way_is_dropped_unless_it_is_large_or_has_no_echo() {
    let check = |frame: &str, elections: usize, has_echo: bool| {
        let mut bench = Bench::new();
        bench.delays = is_proposal;
        bench.propose(B, frame);
        bench.delayed[0].log_term *= u64::from(has_echo);
        bench.pass(elections * ELECTION_TICKS);
        bench.release();
        bench.frames(A).len()
    };
    assert_eq!(check("small", 2, true), 1);
    assert_eq!(check("small", 4, true), 0);
    assert_eq!(check("small", 4, false), 1);
    assert_eq!(check(&"x".repeat(600_000), 4, true), 1);
    assert_eq!(check(&"x".repeat(600_000), 6, true), 0);
}

#[test]
fn a_proposal_for_an_earlier_term_of_the_same_leader_is_dropped() {
    let mut bench = Bench::new();
    bench.delays = is_proposal;
    bench.propose(B, "old");
    bench.submit(A, NodeInput::HandOver(Some(C)));
    bench.submit(C, NodeInput::HandOver(Some(A)));
    bench.release();
    bench.propose(B, "new");
    assert_eq!(bench.frames(A), ["new"]);
}

#[test]
fn a_repeated_frame_travels_once_and_is_appended_once() {
    let mut bench = Bench::new();
    let frame = "x".repeat(600_000);
    bench.delays = is_proposal;
    for _ in 0..2 {
        bench.propose(B, &frame);
        bench.pass(ELECTION_TICKS);
    }
    assert_eq!(bench.delayed.len(), 1);
    bench.delayed.push(bench.delayed[0].clone());
    bench.release();
    assert_eq!(bench.frames(A).len(), 1);
}

#[test]
fn each_member_learns_which_entries_all_members_have() {
    let mut bench = Bench::new();
    let everywhere = |bench: &mut Bench| {
        bench.pass(ELECTION_TICKS);
        [A, B].map(|id| bench.nodes[&id].everywhere)
    };
    let before = bench.store(A).last_synced();
    assert_eq!(everywhere(&mut bench), [before; 2]);

    bench.delays = |message| message.to == C.0;
    bench.propose(A, "new");
    assert_eq!(everywhere(&mut bench), [before; 2]);
    bench.release();
    assert_eq!(everywhere(&mut bench), [before + 1; 2]);
}

#[test]
fn entries_on_a_slow_link_are_sent_once_and_lost_ones_again() {
    for is_probed in [false, true] {
        let mut bench = Bench::new();
        if is_probed {
            bench.nodes.get_mut(&A).unwrap().raw.report_unreachable(C.0);
        }
        bench.delays = |message| message.msg_type == MessageType::MsgAppend && message.to == C.0;
        (0..100).for_each(|number| bench.propose(A, &number.to_string()));
        bench.pass(5 * ELECTION_TICKS);
        let under_way = bench.delayed.iter().map(|message| message.entries.len()).sum::<usize>();
        assert_eq!(under_way, if is_probed { 1 } else { 64 });
        assert_eq!(bench.leader_of(C), Some(A));
        bench.delayed.clear();
        bench.release();
        bench.pass(2 * ELECTION_TICKS);
        assert_eq!(bench.frames(C).len(), 100);
    }
}

#[test]
fn a_change_needs_answers_from_after_it_was_asked_for() {
    let check = |stops: bool, id, change| {
        let mut bench = Bench::new();
        // Both must count as started.
        bench.pass(ELECTION_TICKS);
        bench.nodes.retain(|id, _| !stops || *id != C);
        let mut outcome = bench.change(A, id, change);
        bench.pass(3 * ELECTION_TICKS);
        outcome.try_recv().unwrap().is_ok()
    };
    assert!(check(false, B, MemberChange::Remove));
    assert!(!check(true, B, MemberChange::Remove));
    assert!(check(true, C, MemberChange::Remove));
    assert!(check(false, MemberId(4), MemberChange::Add(MemberRow::default())));
    assert!(!check(true, MemberId(4), MemberChange::Add(MemberRow::default())));
}

#[test]
fn a_new_leader_waits_for_a_member_that_it_has_not_heard_but_not_for_a_hung_disk() {
    for (slow_disks, outcome) in [(vec![], Ok(())), (vec![C], Err(ChangeRefusal::Unhealthy))] {
        let mut bench = Bench::new();
        let publish = MemberChange::Publish(Publication::default());
        bench.change(A, C, publish);
        bench.delays = |message| message.to == C.0;
        bench.submit(A, NodeInput::HandOver(Some(B)));
        bench.delayed.retain(|message| message.msg_type != MessageType::MsgRequestVote);
        bench.slow_disks = slow_disks;
        bench.propose(B, "new");

        let mut changed = bench.change(B, A, MemberChange::Remove);
        bench.release();
        bench.pass(3 * ELECTION_TICKS);
        assert_eq!(changed.try_recv().unwrap().map(drop), outcome);
    }
}

#[test]
fn only_a_silent_member_is_swapped_and_only_by_a_quorum() {
    let new = MemberId(4);
    let swap = |stopped: &[MemberId]| {
        let mut bench = Bench::new();
        bench.nodes.retain(|id, _| *id != C || !stopped.contains(&C));
        bench.pass(2 * ELECTION_TICKS);
        bench.nodes.retain(|id, _| !stopped.contains(id));
        let (reply, mut outcome) = oneshot::channel();
        bench.submit(
            A,
            NodeInput::Change(AskedChange { id: C, change: MemberChange::Remove, successor: Some(new) }, reply),
        );
        bench.pass(3 * ELECTION_TICKS);
        outcome.try_recv().unwrap()
    };
    assert_eq!(swap(&[]), Err(ChangeRefusal::UrlsTaken));
    assert!(swap(&[B, C]).is_err());
    let table = swap(&[C]).unwrap();
    assert!(table.voters().eq([A, B]) && table.members[&new].is_learner && table.removed.contains(&C), "{table:?}");
}

/// `A` has committed `lost` frames with `B`, whose disk has gone back since. `C` has missed them. Nobody runs.
fn rolled_back(lost: usize) -> Bench {
    let mut bench = Bench::new();
    bench.propose(A, "first");
    bench.nodes.remove(&C);
    let copy = bench.disks[&B].restart();
    (0..lost).for_each(|number| bench.propose(A, &format!("lost {number}")));
    bench.nodes.clear();
    bench.disks.insert(B, copy);
    bench
}

#[test]
fn a_rolled_back_member_gives_way_to_a_complete_copy_that_answers_late() {
    // The disk of A lacks the commit of its last frame.
    for lost in [1, 3] {
        let mut bench = rolled_back(lost);
        [B, C].into_iter().for_each(|id| bench.start(id));
        bench.pass(ELECTION_TICKS);
        bench.start(A);
        bench.delays = |message| message.from == A.0;
        bench.pass(ELECTION_TICKS / 2);
        bench.release();

        bench.pass(2 * ELECTION_TICKS);
        assert_eq!([A, B, C].map(|id| bench.frames(id).len()), [1 + lost; 3]);
    }
}

#[test]
fn a_member_with_a_diverged_log_confirms_nothing_and_ends() {
    for (lost, new) in [(1, 0), (3, 10), (10, 1)] {
        let mut bench = rolled_back(lost);
        bench.open(A).start_at(Position(2 + lost as u64)).unwrap();
        [B, C].into_iter().for_each(|id| bench.start(id));
        bench.elect(B);
        (0..new).for_each(|number| bench.propose(B, &format!("new {number}")));

        bench.start(A);
        bench.pass(2 * ELECTION_TICKS);
        assert!(bench.departures.len() == 1 && bench.departures[&A].is_divergence(), "{:?}", bench.departures);
        assert!(bench.nodes[&B].raw.raft.prs().get(A.0).unwrap().matched <= 2, "a false confirmation");
    }
}

#[test]
fn starting_over_keeps_term_vote_and_confirmed_entries() {
    let mut bench = Bench::new();
    bench.propose(A, "committed");
    bench.delays = |message| message.msg_type == MessageType::MsgAppendResponse;
    bench.propose(A, "confirmed");
    let before = bench.store(B).hard();
    bench.submit(B, NodeInput::StartOver("its keys differ".into()));
    assert_eq!(bench.departures[&B], Departure::Behind);
    let store = bench.open(B);
    store.go_on_from(bench.store(A).point_at(Position(2)).unwrap()).unwrap();
    assert_eq!((store.hard().term, store.hard().vote), (before.term, before.vote));
    assert_eq!(store.read(3, 4, u64::MAX).unwrap()[0].content, "confirmed");
}

#[test]
fn a_leader_that_is_outvoted_just_after_a_removal_returns_from_an_older_snapshot() {
    let mut bench = Bench::new();
    bench.delays = |message| message.to == B.0 && message.msg_type == MessageType::MsgAppend;
    bench.change(A, C, MemberChange::Remove);
    bench.submit(A, NodeInput::StartOver("its keys differ".into()));
    bench.delayed.clear();
    bench.release();
    bench.pass(3 * ELECTION_TICKS);
    assert_eq!(Vec::from_iter(bench.departures.clone()), [(A, Departure::Behind), (C, Departure::Removed)]);
    assert_eq!(bench.leader_of(B), None, "only the log of A knows of the removal");

    let store = bench.open(A);
    let older = bench.store(B).point_at(bench.store(B).committed()).unwrap();
    assert!(store.start_at(Position(0)).is_err() && store.gains_from(&older, None));
    store.go_on_from(older).unwrap();
    bench.start_on(A, store);
    bench.pass(3 * ELECTION_TICKS);
    bench.propose(B, "new");
    assert_eq!(bench.frames(B), ["new"]);
}

#[test]
fn a_leader_without_space_hands_over_and_comes_back_with_space() {
    let mut bench = Bench::new();
    bench.disks[&A].set_capacity(64 << 10);
    let mut written = 0;
    while !bench.store(A).is_out_of_space() {
        written += 1;
        bench.propose(A, &written.to_string());
    }
    assert_eq!(bench.leader_of(A), None);
    let leader = bench.leader_of(B).filter(|leader| *leader != A).expect("a successor, without a tick");
    bench.propose(leader, "meanwhile");
    bench.pass(3 * ELECTION_TICKS);
    assert_eq!(bench.leader_of(A), None);
    bench.disks[&A].set_capacity(u64::MAX);
    bench.pass(2 * ELECTION_TICKS);
    assert_eq!((bench.leader_of(A), bench.frames(A).len()), (Some(leader), written + 1));
}

#[test]
fn a_full_log_frees_space_as_soon_as_its_entries_are_flushed() {
    let mut bench = Bench::new();
    bench.disks[&B].set_capacity(64 << 10);
    (0..60).for_each(|number| bench.propose(A, &number.to_string()));
    assert!(bench.store(B).is_out_of_space());
    for _ in 0..10 * ELECTION_TICKS {
        bench.store(B).set_flushed(bench.store(B).committed().0);
        bench.pass(1);
    }
    assert_eq!(bench.store(B).committed(), bench.store(A).committed());
    assert_eq!(bench.open(B).trimmed(), bench.store(B).trimmed());
}

/// `C` is down and behind, and `sender` has begun to send it a snapshot at the returned position.
fn transfer_from(sender: MemberId) -> (Bench, Position) {
    let mut bench = Bench::new();
    bench.nodes.remove(&C);
    bench.write_flushed(A, 20);
    let position = bench.store(sender).committed();
    bench.submit(sender, NodeInput::Transfer(C, TransferEvent::Begun));
    bench.pass(ELECTION_TICKS);
    bench.write_flushed(A, 100);
    (bench, position)
}

#[test]
fn one_snapshot_is_enough_whoever_sends_it_and_whoever_leads_afterwards() {
    for sender in [A, B] {
        let (mut bench, position) = transfer_from(sender);
        bench.submit(A, NodeInput::HandOver(Some(B)));
        bench.submit(sender, NodeInput::Transfer(C, TransferEvent::Sent));
        bench.write_flushed(B, 50);
        let store = bench.open(C);
        store.go_on_from(bench.store(sender).point_at(position).unwrap()).unwrap();
        bench.start_on(C, store);
        // It answers heartbeats, and its entries take longer than the sender waits.
        bench.delays = |message| message.to == C.0 && message.msg_type == MessageType::MsgAppend;
        bench.write_flushed(B, 20);
        bench.pass(130 * ELECTION_TICKS);
        bench.release();
        bench.write_flushed(B, 8 * ELECTION_TICKS);
        assert_eq!(Vec::from_iter(bench.departures.clone()), [], "sent by {sender}");
        for id in [A, B, C] {
            assert!(bench.store(id).trimmed().0 + 10 > bench.store(B).committed().0, "{id} still holds the log");
        }
    }
}

#[test]
fn a_failed_transfer_lets_the_log_go_on_all_members() {
    for sender in [A, B] {
        let (mut bench, position) = transfer_from(sender);
        assert!(bench.store(A).trimmed() <= position && bench.store(B).trimmed() <= position);
        bench.submit(sender, NodeInput::Transfer(C, TransferEvent::Failed));
        bench.pass(7 * ELECTION_TICKS);
        assert!(bench.store(A).trimmed().0 > position.0 + 90 && bench.store(B).trimmed().0 > position.0 + 90);
    }
}

#[test]
fn a_pinned_log_is_shed_on_request() {
    let (mut bench, _) = transfer_from(A);
    let before = bench.store(A).disk_bytes();
    bench.submit(A, NodeInput::ShedLog);
    assert!(bench.store(A).disk_bytes() < before / 10);
}

#[test]
fn a_member_without_space_refuses_changes_for_now() {
    let mut bench = Bench::new();
    bench.disks[&A].set_capacity(0);
    (0..10).for_each(|number| bench.propose(A, &number.to_string()));
    let mut outcome = bench.change(A, B, MemberChange::Remove);
    assert_eq!(outcome.try_recv(), Ok(Err(ChangeRefusal::NotNow)));
}

#[test]
fn a_member_that_is_a_term_ahead_tells_the_leader_again_if_its_answer_was_lost() {
    let mut bench = Bench::new();
    // B begins a term, and nobody hears of it.
    bench.delays = |message| message.from == B.0;
    bench.submit(A, NodeInput::HandOver(Some(B)));
    bench.pass(ELECTION_TICKS / 2);
    assert_eq!(bench.leader_of(B), None);
    bench.delayed.clear();
    bench.delays = |_| false;
    bench.pass(10 * ELECTION_TICKS);
    assert!(bench.leader_of(B).is_some());
}

#[test]
fn the_survivor_of_two_voters_shows_the_removal_only_once_its_commit_is_durable() {
    let mut bench = Bench::new();
    bench.pass(ELECTION_TICKS);
    bench.change(A, C, MemberChange::Remove);
    bench.pass(2 * ELECTION_TICKS);

    bench.delays = |message| message.msg_type == MessageType::MsgAppendResponse;
    bench.change(A, B, MemberChange::Remove);
    bench.pass(ELECTION_TICKS / 2);
    let store = bench.store(A);
    assert!(store.newest_table().removed.contains(&B) && !store.table().removed.contains(&B));

    bench.disks[&A].inject(Fault::new(FaultKind::Freeze, 1).on(Op::Write));
    bench.release();
    assert!(bench.disks[&A].is_frozen(), "the confirmation commits the removal");
    assert!(!store.table().removed.contains(&B), "B could leave, and A would need its vote after the power cut");
}

#[test]
fn an_entry_commits_once_a_quorum_has_synced_it_and_no_read_waits_for_that() {
    let mut bench = Bench::new();
    let before = bench.store(A).committed();
    bench.slow_disks = vec![B, C];
    bench.propose(B, "new");

    for id in [A, B] {
        let (reply, mut read) = oneshot::channel();
        bench.submit(id, NodeInput::Read(reply));
        assert_eq!(read.try_recv(), Ok(before));
    }
    assert!(bench.frames(A).is_empty());

    bench.store(C).write_ordered();
    bench.submit(C, NodeInput::Written);
    assert_eq!([A, B, C].map(|id| bench.frames(id).len()), [1, 0, 1]);
}

#[test]
fn only_a_leader_that_is_much_slower_than_a_quorum_hands_over() {
    // The ticks that a write takes on each disk, and who leads in the end.
    for (paces, leader) in [([1000, 1, 1], C), ([7, 1, 1], C), ([2, 1, 1], A), ([20, 1, 19], A), ([40, 39, 41], A)] {
        let mut bench = Bench::new();
        bench.slow_disks = vec![A, B, C];
        for tick in 1..30 * ELECTION_TICKS {
            bench.propose(A, &tick.to_string());
            for (id, _) in [A, B, C].into_iter().zip(paces).filter(|(_, pace)| tick.is_multiple_of(*pace)) {
                bench.store(id).write_ordered();
                bench.submit(id, NodeInput::Written);
            }
            bench.pass(1);
        }

        let terms = bench.store(B).hard().term - 3;
        assert_eq!((bench.leader_of(B), terms), (Some(leader), u64::from(leader != A)), "{paces:?}");
    }
}

#[test]
fn a_hung_leader_hands_over_whatever_the_followers_did_before_but_not_in_a_circle() {
    let mut bench = Bench::new();
    let leaders = [C, A, C, B, A].map(|hung| {
        bench.slow_disks = vec![hung];
        bench.propose(hung, "new");
        bench.pass(2 * ELECTION_TICKS);
        bench.slow_disks.clear();
        bench.pass(1);
        bench.submit(B, NodeInput::HandOver(Some(A)));
        bench.leader_of(B).unwrap()
    });
    assert_eq!(leaders, [A, C, A, A, A]);
}

#[test]
fn followers_whose_disks_pause_together_keep_their_leader() {
    let mut bench = Bench::new();
    bench.slow_disks = vec![B, C];
    bench.propose(A, "new");
    let leaders = [4, 4].map(|elections| {
        bench.pass(elections * ELECTION_TICKS);
        bench.leader_of(A)
    });
    assert_eq!(leaders, [Some(A), Some(A)]);
}

#[test]
fn a_power_cut_at_any_step_of_an_erasure_is_noticed_and_loses_nothing() {
    use storage::fs::sim::{CrashStyle, Fault, FaultKind};

    for step in 1.. {
        let mut bench = Bench::new();
        bench.write_flushed(A, 3);
        let flushed = bench.store(B).committed();
        bench.propose(A, "kept");
        bench.disks[&B].inject(Fault::new(FaultKind::Freeze, step));
        let erased = bench.store(B).erase(flushed);
        if !bench.disks[&B].is_frozen() {
            assert!(step > 4, "the erasure has not reached the disk");
            return;
        }

        bench.propose(A, "later");
        assert!(bench.departures.contains_key(&B), "step {step}: {erased:?}");
        bench.disks.insert(B, bench.disks[&B].crash(CrashStyle::Sectors, step));
        bench.start(B);
        bench.pass(2 * ELECTION_TICKS);
        assert!(bench.frames(B).ends_with(&["kept".to_owned(), "later".to_owned()]), "step {step}");
    }
}

#[test]
fn a_shared_pause_that_meets_the_leader_first_begins_no_election() {
    let mut bench = Bench::new();
    bench.slow_disks = vec![A];
    bench.propose(A, "committed");
    bench.slow_disks = vec![A, B, C];
    bench.propose(A, "waiting");
    bench.pass(12 * ELECTION_TICKS);
    assert_eq!([A, B, C].map(|id| bench.leader_of(id)), [Some(A); 3]);
}

#[test]
fn a_read_through_a_follower_needs_no_heartbeat_unless_the_question_lacks_its_term() {
    let mut bench = Bench::new();
    bench.propose(A, "written");
    let read = |bench: &mut Bench| {
        let (reply, index) = tokio::sync::oneshot::channel();
        bench.submit(B, NodeInput::Read(reply));
        index
    };

    bench.delays = |message| message.msg_type == MessageType::MsgHeartbeat;
    assert_eq!(read(&mut bench).try_recv(), Ok(bench.store(A).committed()));
    assert_eq!(bench.delayed, []);

    // As 0.6.0 asks.
    bench.delays = |_| true;
    let mut index = read(&mut bench);
    let question = raft::prelude::Message { log_term: 0, ..bench.delayed.pop().unwrap() };
    bench.submit(A, NodeInput::Message(B, crate::PeerMessage::from_raft(question).unwrap()));
    assert!(bench.delayed.iter().map(|message| message.msg_type).eq([MessageType::MsgHeartbeat; 2]));
    bench.release();
    assert_eq!(index.try_recv(), Ok(bench.store(A).committed()));
}

#[test]
fn a_learner_has_no_leader_while_it_is_cut_off() {
    let mut bench = Bench::with_learner(Some(C));
    bench.pass(2 * ELECTION_TICKS);
    assert_eq!(bench.leader_of(C), Some(A));

    bench.delays = |message| message.to == C.0;
    bench.pass(2 * ELECTION_TICKS);
    assert_eq!(bench.leader_of(C), None);

    bench.release();
    assert_eq!(bench.leader_of(C), Some(A));
}
