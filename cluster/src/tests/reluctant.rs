//! Elections and transfers beside a member that avoids the leadership. On the bench, `B` times out before `C`.

use storage::MemberId;

use super::bench::{A, B, Bench, C, ELECTION_TICKS};
use crate::node::NodeInput;

fn bench_with(reluctant: &[MemberId]) -> Bench {
    let mut bench = Bench::new();
    for id in reluctant {
        bench.nodes[id].reluctant.set(*id, true);
    }

    bench.pass(ELECTION_TICKS);
    bench
}

#[test]
fn a_reluctant_member_lets_another_win_without_delay() {
    for (reluctant, other) in [(B, C), (C, B)] {
        let mut bench = bench_with(&[reluctant]);

        bench.nodes.remove(&A);
        bench.pass(ELECTION_TICKS * 3 / 2);
        assert_eq!(bench.leader_of(reluctant), Some(other));
    }
}

#[test]
fn a_transfer_passes_a_reluctant_member_over() {
    for (reluctant, other) in [(B, C), (C, B)] {
        let mut bench = bench_with(&[reluctant]);

        bench.submit(A, NodeInput::HandOver(None));
        assert_eq!(bench.leader_of(A), Some(other));
    }
}

#[test]
fn a_transfer_prefers_a_reluctant_member_to_one_that_lags() {
    let mut bench = bench_with(&[B]);
    bench.delays = |message| message.to == C.0 && !message.entries.is_empty();
    bench.propose(A, "acknowledged");
    bench.pass(ELECTION_TICKS);

    bench.submit(A, NodeInput::HandOver(None));
    assert_eq!(bench.leader_of(A), Some(B));
}

#[test]
fn a_reluctant_member_wins_its_second_campaign_if_it_alone_has_a_write() {
    let mut bench = bench_with(&[B]);
    bench.delays = |message| (message.from, message.to) == (A.0, C.0);
    bench.propose(A, "acknowledged");
    assert!(bench.frames(C).is_empty());

    bench.nodes.remove(&A);
    bench.pass(ELECTION_TICKS * 3);
    assert_eq!(bench.leader_of(C), Some(B));
    assert_eq!(bench.frames(C), ["acknowledged"]);
}

#[test]
fn members_that_are_all_reluctant_elect_a_leader() {
    let mut bench = bench_with(&[A, B, C]);

    bench.nodes.remove(&A);
    bench.pass(ELECTION_TICKS * 5);
    assert!(matches!(bench.leader_of(C), Some(B | C)));
}
