//! Disks pause and the leader moves at random, under Raft, the stall rule and the search for a renewer.

use std::collections::BTreeMap;
use std::time::Duration;

use storage::fs::sim::Prng;
use storage::{MemberId, Position};
use tokio::sync::oneshot;

use super::bench::{A, B, Bench, C, ELECTION_TICKS};
use crate::TICKS_PER_HEARTBEAT;
use crate::guards::health::{FreeSpace, HealthAction, HealthRules, HealthTable, MemberHealth, PeerHealth, Stall};
use crate::guards::renewal::RenewerSearch;
use crate::node::NodeInput;

const ALL: [MemberId; 3] = [A, B, C];
const TICK: Duration = Duration::from_millis(100);
const ELECTION: Duration = TICK.saturating_mul(ELECTION_TICKS as u32);

struct Server {
    rules: HealthRules,
    stall: Option<Stall>,
    search: RenewerSearch,
    search_begun: Duration,
    /// The leaders that are confirming their quorum for this member.
    asked: Vec<(MemberId, oneshot::Receiver<Position>)>,
}

struct PausingCluster {
    bench: Bench,
    servers: BTreeMap<MemberId, Server>,
    now: Duration,
}

fn search_from(first: MemberId) -> RenewerSearch {
    RenewerSearch::new(first, ALL.into_iter(), TICK * TICKS_PER_HEARTBEAT, ELECTION)
}

impl PausingCluster {
    fn new() -> PausingCluster {
        let server = |id| {
            let (rules, stall, search_begun, asked) = Default::default();
            (id, Server { rules, stall, search: search_from(id), search_begun, asked })
        };
        PausingCluster { bench: Bench::new(), servers: ALL.map(server).into(), now: Duration::ZERO }
    }

    fn leader(&self) -> MemberId {
        ALL.into_iter().find(|id| self.bench.leader_of(*id) == Some(*id)).expect("no pause deposes the leader")
    }

    fn run(&mut self, ticks: u64) {
        for _ in 0..ticks {
            self.now += TICK;
            self.bench.propose(self.leader(), &format!("at {:?}", self.now));
            self.bench.pass(1);
            for id in ALL {
                self.follow_rules(id);
                self.renew(id);
            }
        }
    }

    fn health(&self, id: MemberId) -> MemberHealth {
        MemberHealth {
            applied: self.bench.store(id).committed(),
            free_space: FreeSpace::Enough,
            stall: self.servers[&id].stall,
            has_leader: self.bench.leader_of(id).is_some(),
            is_callable: true,
        }
    }

    fn follow_rules(&mut self, id: MemberId) {
        let view = self.bench.nodes[&id].view.clone();
        let peers = ALL.map(|id| (id, PeerHealth::Reported(self.health(id)))).into();
        let own = self.health(id);
        let reluctant = &self.bench.nodes[&id].reluctant.clone();
        let table =
            HealthTable { id, standing: view.standing, members: &view.table, own, peers, alarms: [].into(), reluctant };

        let server = self.servers.get_mut(&id).unwrap();
        for action in server.rules.tick(self.now, ELECTION, &table) {
            match action {
                HealthAction::SetStall(stall) => server.stall = stall,
                HealthAction::StepDown => self.bench.submit(id, NodeInput::HandOver(None)),
                other => panic!("{other:?}"),
            }
        }
    }

    fn renew(&mut self, id: MemberId) {
        let server = self.servers.get_mut(&id).unwrap();
        let waited = self.now - server.search_begun;
        assert!(waited <= ELECTION, "member {} finds no renewer beside {:?}", id.0, self.bench.slow_disks);

        for asked in server.search.take_due(waited) {
            if self.bench.leader_of(asked) == Some(asked) {
                let (reply, confirmed) = oneshot::channel();
                self.bench.submit(asked, NodeInput::Read(reply));
                server.asked.push((asked, confirmed));
            } else {
                server.search.record_refusal(asked, waited);
            }
        }

        if let Some(renewer) = server.asked.iter().find(|(_, confirmed)| !confirmed.is_empty()).map(|asked| asked.0) {
            (server.search, server.search_begun, server.asked) = (search_from(renewer), self.now, Vec::new());
        }
    }

    fn stalled(&self) -> Vec<MemberId> {
        ALL.into_iter().filter(|id| self.servers[id].stall.is_some()).collect()
    }
}

#[test]
fn renewals_outlast_every_pause_and_only_a_member_behind_a_quorum_stalls() {
    let mut random = Prng::new(kit::seed());
    let mut cluster = PausingCluster::new();

    for round in 0..kit::size(16, 64, 800) {
        cluster.bench.submit(cluster.leader(), NodeInput::HandOver(Some(ALL[random.below(3) as usize])));
        cluster.run(ELECTION_TICKS as u64);
        assert_eq!(cluster.stalled(), []);

        let paused: Vec<_> = ALL.into_iter().filter(|id| round >> (id.0 - 1) & 1 == 1).collect();
        let standing = cluster.bench.nodes[&A].view.standing;
        cluster.bench.slow_disks = paused.clone();
        cluster.run(120 + random.below(30));
        if paused.len() == 1 {
            assert_eq!(cluster.stalled(), paused);
            assert!(!paused.contains(&cluster.leader()));
        } else {
            assert_eq!((cluster.stalled(), cluster.bench.nodes[&A].view.standing), (vec![], standing));
        }

        cluster.bench.slow_disks.clear();
        cluster.run(2 * ELECTION_TICKS as u64);
    }
}
