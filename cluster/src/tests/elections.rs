//! Members that campaign at the same time.

use storage::MemberId;

use super::bench::{A, B, Bench, C, ELECTION_TICKS};

/// Lets `B` and `C` time out before either hears of the other. All their messages cross. Returns the leader.
fn leader_after_crossing_campaigns(mut bench: Bench) -> Option<MemberId> {
    bench.nodes.remove(&A);
    bench.delays = |_| true;
    bench.pass(ELECTION_TICKS * 3 / 2);

    while !bench.delayed.is_empty() {
        bench.deliver_delayed();
    }
    assert_eq!(bench.leader_of(B), bench.leader_of(C));
    bench.leader_of(B)
}

#[test]
fn of_two_crossing_campaigns_the_one_with_the_better_log_wins_at_once() {
    let mut bench = Bench::new();
    bench.delays = |message| message.to == C.0;
    bench.propose(A, "acknowledged");
    bench.delayed.clear();

    assert_eq!(leader_after_crossing_campaigns(bench), Some(B));
}

#[test]
fn a_rival_that_hears_nothing_does_not_prevent_an_election() {
    let mut bench = Bench::new();
    for id in [A, B] {
        bench.nodes.remove(&id);
        bench.start(id);
    }

    bench.delays = |message| message.to == C.0;
    for _ in 0..ELECTION_TICKS * 4 {
        bench.nodes.get_mut(&C).unwrap().raw.campaign().unwrap();
        bench.pass(1);
    }
    assert!(matches!(bench.leader_of(A), Some(A | B)));
}

#[test]
fn of_five_voters_the_only_one_that_reaches_a_quorum_wins_its_first_campaign() {
    let mut bench = Bench::of(&[1, 2, 3, 4, 5].map(MemberId), None);
    bench.delays = |message| message.from != B.0 && message.to != B.0;
    bench.nodes.remove(&A);
    bench.pass(ELECTION_TICKS);
    bench.nodes.remove(&B);
    bench.start(B);

    bench.pass(ELECTION_TICKS * 2);
    assert_eq!(bench.leader_of(B), Some(B));
}
