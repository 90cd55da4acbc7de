//! Elections after the leader's death, by the millisecond, with the server's ticks and seeded timeouts.

use std::collections::BTreeMap;

use raft::StateRole;
use raft::prelude::Message;
use storage::MemberId;
use storage::fs::sim::Prng;

use super::bench::{A, B, Bench, C, as_input};
use crate::node::NodeInput;

const TICK_MS: u64 = 25;
const ELECTION_TICKS: usize = 40;
const ELECTION_MS: u64 = TICK_MS * ELECTION_TICKS as u64;
/// The time of a message on its way.
const HOP_MS: u64 = 1;

/// A member that outlives the leader.
struct Survivor {
    /// The time that the fsync of a term or a vote takes. The member handles nothing else meanwhile.
    fsync_ms: u64,
    busy_until_ms: u64,
    next_tick_ms: u64,
}

struct Failover {
    bench: Bench,
    random: Prng,
    survivors: BTreeMap<MemberId, Survivor>,
    /// Each with the time of its arrival.
    flying: Vec<(u64, Message)>,
    now_ms: u64,
}

impl Failover {
    /// Kills the leader `A` at a random moment between two heartbeats.
    fn begin(mut bench: Bench, seed: u64, fsync_ms: impl Fn(MemberId) -> u64) -> Failover {
        let mut random = Prng::new(seed);
        bench.pass(random.below(4) as usize);
        bench.nodes.remove(&A);
        bench.delayed.clear();
        bench.delays = |_| true;

        let mut failover = Failover { bench, random, survivors: BTreeMap::new(), flying: Vec::new(), now_ms: 0 };
        for id in failover.bench.nodes.keys().copied().collect::<Vec<_>>() {
            let next_tick_ms = failover.random.below(TICK_MS);
            failover.survivors.insert(id, Survivor { fsync_ms: fsync_ms(id), busy_until_ms: 0, next_tick_ms });
            failover.draw_timeout(id);
        }
        failover
    }

    fn draw_timeout(&mut self, id: MemberId) {
        let ticks = ELECTION_TICKS + self.random.below(ELECTION_TICKS as u64) as usize;
        self.bench.timeouts.insert(id, ticks);
    }

    /// The time until a survivor leads, and the terms that have begun by then.
    fn run(mut self) -> (u64, u64) {
        let first_term = self.bench.store(B).hard().term;
        loop {
            if let Some(leader) = self.survivors.keys().find(|id| self.bench.leader_of(**id) == Some(**id)) {
                return (self.now_ms, self.bench.store(*leader).hard().term - first_term);
            }

            self.now_ms += 1;
            assert!(self.now_ms < 200 * ELECTION_MS, "the election does not end");
            self.survivors.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| self.take_turn(id));
        }
    }

    fn take_turn(&mut self, id: MemberId) {
        while self.survivors[&id].busy_until_ms <= self.now_ms
            && let Some(input) = self.next_input(id)
        {
            self.handle(id, input);
        }
    }

    /// As in the server, the ticks that pass during an fsync count as one.
    fn next_input(&mut self, id: MemberId) -> Option<NodeInput> {
        let survivor = self.survivors.get_mut(&id).unwrap();
        if survivor.next_tick_ms <= self.now_ms {
            survivor.next_tick_ms += (self.now_ms - survivor.next_tick_ms + 1).next_multiple_of(TICK_MS);
            return Some(NodeInput::Tick);
        }

        let due = self.flying.iter().position(|(at_ms, message)| message.to == id.0 && *at_ms <= self.now_ms)?;
        Some(as_input(self.flying.remove(due).1))
    }

    fn handle(&mut self, id: MemberId, input: NodeInput) {
        let state = |bench: &Bench| {
            let raft = &bench.nodes[&id].raw.raft;
            (raft.term, raft.vote, raft.state)
        };
        let (old_term, old_vote, old_role) = state(&self.bench);
        self.bench.submit(id, input);
        let (term, vote, role) = state(&self.bench);

        // Raft draws a new timeout at these changes.
        if term != old_term || (role != old_role && role != StateRole::PreCandidate) {
            self.draw_timeout(id);
        }
        let survivor = self.survivors.get_mut(&id).unwrap();
        survivor.busy_until_ms = self.now_ms + if (term, vote) == (old_term, old_vote) { 0 } else { survivor.fsync_ms };
        self.flying.extend(self.bench.delayed.drain(..).map(|message| (survivor.busy_until_ms + HOP_MS, message)));
    }
}

fn cluster_of(voters: u64) -> Bench {
    Bench::with_election_ticks(&(1..=voters).map(MemberId).collect::<Vec<_>>(), None, ELECTION_TICKS)
}

#[test]
fn an_election_ends_although_it_needs_a_vote_that_takes_most_of_two_timeouts() {
    for fsync_ms in [1200, 1650, 1800] {
        let mut bench = cluster_of(3);
        bench.delays = |message| message.to == C.0;
        bench.propose(A, "acknowledged");

        Failover::begin(bench, kit::seed(), |id| if id == C { fsync_ms } else { 1 }).run();
    }
}

/// Run it with `--nocapture` for the figures in `docs/design/replication.md`.
#[test]
fn nearly_every_failover_takes_one_term_and_less_than_two_timeouts() {
    let runs: usize = kit::size(100, 2000, 10_000);
    for (voters, fsync_ms) in [(3, 2), (3, 10), (3, 50), (5, 10)] {
        let outcomes = (0..runs as u64).map(|seed| Failover::begin(cluster_of(voters), seed, |_| fsync_ms).run());
        let (mut pauses_ms, terms): (Vec<_>, Vec<_>) = outcomes.unzip();
        pauses_ms.sort_unstable();

        let split = terms.iter().filter(|terms| **terms > 1).count();
        let mean_ms = pauses_ms.iter().sum::<u64>() / runs as u64;
        let [median_ms, p90_ms, p99_ms] = [50, 90, 99].map(|percent| pauses_ms[runs * percent / 100]);
        println!(
            "{voters} voters, fsync {fsync_ms} ms: {split} of {runs} split; \
             pause: mean {mean_ms}, median {median_ms}, p90 {p90_ms}, p99 {p99_ms} ms"
        );
        assert!(split * 20 < runs && median_ms < ELECTION_MS * 3 / 2);
    }
}
