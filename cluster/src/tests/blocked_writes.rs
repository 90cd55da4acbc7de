//! Links that pass heartbeats and lose entries or proposals.

use raft::prelude::{Message, MessageType};
use storage::MemberId;
use tokio::sync::oneshot;

use super::bench::{A, B, Bench, C, ELECTION_TICKS, is_proposal};
use crate::WriteBlockage::{self, LostProposals, NoCommit};
use crate::node::NodeInput;

const MTU: usize = 1000;

fn large(mark: &str) -> String {
    mark.repeat(2 * MTU)
}

fn exceeds_mtu_of_a(message: &Message) -> bool {
    [message.from, message.to].contains(&A.0) && message.entries.iter().any(|entry| entry.data.len() > MTU)
}

fn is_append_of_a(message: &Message) -> bool {
    message.from == A.0 && message.msg_type == MessageType::MsgAppend
}

fn blockages(bench: &Bench) -> Vec<Option<WriteBlockage>> {
    bench.nodes.values().map(|node| node.write_blockage()).collect()
}

fn term(bench: &Bench) -> u64 {
    bench.store(B).hard().term
}

/// Repeats a write once per election timeout until it is committed, as the committer does.
fn keep_proposing(bench: &mut Bench, writes: &[(MemberId, &str)], elections: usize) {
    for _ in 0..elections {
        for (id, frame) in writes {
            if !bench.frames(*id).iter().any(|committed| committed == frame) {
                bench.propose(*id, frame);
            }
        }
        bench.pass(ELECTION_TICKS);
    }
}

/// Ends a member, and lets the probes of the others notice that.
fn take_down(bench: &mut Bench, id: MemberId) {
    bench.nodes.remove(&id);
    for node in bench.nodes.values() {
        node.absent.lock().insert(id);
    }
}

fn serves_read(bench: &mut Bench, id: MemberId) -> bool {
    let (reply, mut answer) = oneshot::channel();
    bench.submit(id, NodeInput::Read(reply));
    answer.try_recv().is_ok()
}

fn mend(bench: &mut Bench) {
    bench.delayed.clear();
    bench.release();
}

#[test]
fn a_leader_whose_entries_reach_no_quorum_is_replaced_and_can_lead_again_once_mended() {
    let faults: [fn(&Message) -> bool; 4] = [
        exceeds_mtu_of_a,
        is_append_of_a,
        |message| message.to == A.0 && message.msg_type == MessageType::MsgAppendResponse,
        // The leader cannot know that the others are a quorum.
        |message| is_append_of_a(message) || [message.from, message.to].iter().all(|id| [A.0, C.0].contains(id)),
    ];
    for (nth, fault) in faults.into_iter().enumerate() {
        for voters in [3, 5].into_iter().filter(|voters| nth < 3 || *voters == 3) {
            let mut bench = Bench::of(&(1..=voters).map(MemberId).collect::<Vec<_>>(), None);
            let first_term = term(&bench);
            // `A` would be the first to campaign.
            bench.timeouts.insert(A, ELECTION_TICKS);
            bench.timeouts.insert(MemberId(5), 2 * ELECTION_TICKS - 1);
            bench.delays = fault;
            bench.propose(A, &large("a"));

            bench.pass(8 * ELECTION_TICKS);
            let successor = bench.leader_of(B).unwrap();
            keep_proposing(&mut bench, &[(C, "small")], 20);
            assert_ne!(successor, A, "fault {nth}");
            assert_eq!((bench.leader_of(B), term(&bench)), (Some(successor), first_term + 1), "fault {nth}");
            assert_eq!(bench.frames(B).last().unwrap(), "small");

            mend(&mut bench);
            bench.pass(ELECTION_TICKS);
            bench.submit(successor, NodeInput::HandOver(Some(A)));
            keep_proposing(&mut bench, &[(A, &large("b"))], 10);
            assert_eq!((bench.leader_of(B), bench.frames(B).pop()), (Some(A), Some(large("b"))));
            assert!(blockages(&bench).iter().all(Option::is_none));
        }
    }
}

#[test]
fn a_reluctant_member_succeeds_a_leader_that_has_resigned() {
    let mut bench = Bench::new();
    for (id, timeout) in [(B, 2 * ELECTION_TICKS - 2), (C, 2 * ELECTION_TICKS - 1)] {
        bench.nodes[&id].reluctant.set(id, true);
        bench.timeouts.insert(id, timeout);
    }
    bench.delays = is_append_of_a;
    bench.propose(A, "lost");

    bench.pass(12 * ELECTION_TICKS);
    assert!(matches!(bench.leader_of(C), Some(B | C)));
}

#[test]
fn a_leader_that_every_quorum_needs_stays_and_serves_reads_until_a_member_returns() {
    for voters in [3, 5] {
        let members: Vec<_> = (1..=voters).map(MemberId).collect();
        let mut bench = Bench::of(&members, None);
        let first_term = term(&bench);
        for id in &members[members.len() / 2 + 1..] {
            take_down(&mut bench, *id);
        }
        bench.delays = exceeds_mtu_of_a;
        bench.propose(A, &large("a"));

        for _ in 0..60 {
            bench.pass(ELECTION_TICKS);
            assert_eq!([serves_read(&mut bench, A), serves_read(&mut bench, B)], [true; 2], "{voters} voters");
        }
        assert_eq!((term(&bench), blockages(&bench)[0]), (first_term, Some(NoCommit)));

        let returned = MemberId(voters);
        bench.start(returned);
        for node in bench.nodes.values() {
            node.absent.lock().remove(&returned);
        }
        keep_proposing(&mut bench, &[(B, "small")], 10);
        assert_ne!(bench.leader_of(B), Some(A));
        assert_eq!(bench.frames(B), ["small"]);
    }
}

#[test]
fn leaders_resign_ever_more_slowly_if_all_links_are_bad_and_promptly_again_after_a_good_time() {
    let mut bench = Bench::new();
    bench.delays = |message| message.entries.iter().any(|entry| entry.data.len() > MTU);
    let mut elections_within = |seconds| {
        let first_term = term(&bench);
        for _ in 0..seconds {
            if let Some(leader) = bench.leader_of(B) {
                bench.propose(leader, &large("a"));
            }
            bench.pass(ELECTION_TICKS);
        }
        term(&bench) - first_term
    };
    assert!(elections_within(30) >= 3);
    // Without a back-off, there is an election every 7 s.
    let later = elections_within(210);
    assert!((1..=15).contains(&later), "{later} elections");

    mend(&mut bench);
    bench.pass(70 * ELECTION_TICKS);
    let leader = bench.leader_of(B).unwrap();
    bench.submit(leader, NodeInput::HandOver(Some(A)));
    bench.pass(ELECTION_TICKS);
    assert_eq!(bench.leader_of(B), Some(A));
    bench.delays = exceeds_mtu_of_a;
    bench.propose(A, &large("b"));
    bench.pass(8 * ELECTION_TICKS);
    assert!(matches!(bench.leader_of(B), Some(B | C)));
}

/// The follower does not tell that it misses a member.
#[test]
fn the_only_possible_leader_returns_and_nobody_looks_healthy_until_its_link_is_mended() {
    let mut bench = Bench::new();
    bench.nodes.remove(&C);
    bench.delays = exceeds_mtu_of_a;
    bench.propose(A, &large("a"));
    bench.pass(6 * ELECTION_TICKS);

    let first_term = term(&bench);
    // `B` learns of the waiting entries when the next term begins.
    bench.pass(13 * ELECTION_TICKS);
    for _ in 0..30 * ELECTION_TICKS {
        bench.pass(1);
        assert!(
            bench.nodes.values().all(|node| node.view.standing.leader.is_none() || node.write_blockage().is_some())
        );
    }
    assert!(term(&bench) > first_term);

    mend(&mut bench);
    bench.pass(9 * ELECTION_TICKS);
    assert_eq!((bench.frames(B), blockages(&bench)), (vec![large("a")], vec![None; 2]));
}

#[test]
fn a_leader_that_gets_the_proposals_of_no_quorum_is_replaced() {
    let mut bench = Bench::new();
    bench.delays = |message| is_proposal(message) && message.to == A.0;

    for round in 0..12 {
        keep_proposing(&mut bench, &[(A, &round.to_string()), (B, "of b")], 1);
    }
    assert_eq!((bench.leader_of(B), blockages(&bench)), (Some(A), vec![None, Some(LostProposals), None]));

    keep_proposing(&mut bench, &[(B, "of b"), (C, "of c")], 11);
    assert!(matches!(bench.leader_of(A), Some(B | C)));
    assert!(bench.frames(A).ends_with(&["of b".to_owned(), "of c".to_owned()]));
    assert_eq!(blockages(&bench), [None; 3]);
}

#[test]
fn paused_disks_end_no_term_and_show_at_every_member() {
    for paused in [vec![A, B, C], vec![B, C], vec![A, B]] {
        let mut bench = Bench::new();
        let first_term = term(&bench);
        bench.slow_disks = paused;
        // More than raft sends without a confirmation.
        (0..100).for_each(|number| bench.propose(A, &number.to_string()));

        keep_proposing(&mut bench, &[(B, "of b"), (C, "of c")], 30);
        assert_eq!(blockages(&bench), [Some(NoCommit); 3]);

        bench.slow_disks.clear();
        for _ in 0..10 {
            bench.pass(ELECTION_TICKS);
            assert_eq!((blockages(&bench), term(&bench)), (vec![None; 3], first_term));
        }
    }
}

#[test]
fn one_follower_behind_a_bad_link_ends_no_term() {
    let mut bench = Bench::new();
    bench.delays = |message| [message.from, message.to].contains(&C.0) && !message.entries.is_empty();
    let first_term = term(&bench);

    for round in 0..20 {
        keep_proposing(&mut bench, &[(B, &round.to_string()), (C, "of c")], 1);
    }
    assert_eq!((term(&bench), blockages(&bench)), (first_term, vec![None, None, Some(LostProposals)]));
}

/// As when their volumes are too full to apply them.
#[test]
fn followers_that_repeat_committed_frames_end_no_term() {
    let mut bench = Bench::new();
    let first_term = term(&bench);
    let writes = [(B, "first of b"), (B, "second of b"), (C, "of c")];
    keep_proposing(&mut bench, &writes, 1);

    for _ in 0..30 {
        for (id, frame) in writes {
            bench.propose(id, frame);
        }
        bench.pass(ELECTION_TICKS);
        assert_eq!((term(&bench), blockages(&bench)), (first_term, vec![None; 3]));
    }
}

#[test]
fn the_leader_of_two_voters_stays() {
    let mut bench = Bench::of(&[A, B], None);
    let first_term = term(&bench);
    bench.delays = exceeds_mtu_of_a;
    bench.propose(A, &large("a"));

    bench.pass(20 * ELECTION_TICKS);
    assert_eq!((bench.leader_of(B), term(&bench), blockages(&bench)[0]), (Some(A), first_term, Some(NoCommit)));
}

#[test]
fn a_leader_that_has_resigned_is_the_last_choice_for_a_while() {
    let mut bench = Bench::new();
    bench.delays = exceeds_mtu_of_a;
    bench.propose(A, &large("a"));
    bench.pass(10 * ELECTION_TICKS);

    let successor = bench.leader_of(B).unwrap();
    assert!(bench.nodes[&successor].reluctant.contains(A));
    bench.pass(60 * ELECTION_TICKS);
    assert!(!bench.nodes[&successor].reluctant.contains(A));
}

#[test]
fn a_large_entry_has_time_for_a_slow_link() {
    let mut bench = Bench::new();
    let first_term = term(&bench);
    bench.delays = is_append_of_a;
    // Two copies take 8 election timeouts at 2 Mbit/s.
    bench.propose(A, &"a".repeat(1 << 20));
    keep_proposing(&mut bench, &[(B, "of b"), (C, "of c")], 12);

    bench.release();
    bench.pass(3 * ELECTION_TICKS);
    assert_eq!((bench.leader_of(B), term(&bench)), (Some(A), first_term));
}

#[test]
fn a_link_that_is_slower_still_gets_more_time_in_each_term() {
    let mut bench = Bench::new();
    bench.nodes.remove(&C);
    bench.delays = exceeds_mtu_of_a;
    bench.propose(A, &"a".repeat(256 << 10));

    let mut led_ticks = std::collections::BTreeMap::<u64, usize>::new();
    for _ in 0..120 * ELECTION_TICKS {
        bench.pass(1);
        if bench.leader_of(A) == Some(A) {
            *led_ticks.entry(bench.store(A).hard().term).or_default() += 1;
        }
    }
    let led_elections: Vec<_> = led_ticks.values().take(4).map(|ticks| ticks / ELECTION_TICKS).collect();
    assert_eq!(led_elections, [6, 12, 24, 48]);
}
