//! Lives that aim at stale reads. A leader and one companion are cut off and lose their clocks, while the others elect,
//! write and change the members. Everybody reads all the time.

use std::collections::BTreeMap;

use raft::StateRole;
use raft::prelude::MessageType;
use storage::MemberId;
use storage::fs::sim::Prng;
use tokio::sync::oneshot;

use super::{SimCluster, bootstrap};
use crate::node::{AskedChange, NodeInput, RaftNode};
use crate::{MemberChange, MemberTable};

/// A wrong rule for answering a read at once.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReadFault {
    CountsLearner,
    /// Two voters are taken for a quorum, also after the cluster has grown beyond three.
    IgnoresGrowth,
    AnswersBeforeFirstCommit,
}

impl ReadFault {
    pub(super) fn strike(self, node: &mut RaftNode, input: &NodeInput) {
        let NodeInput::Message(from, message) = input else { return };
        let raft = &node.raw.raft;
        let question = message.clone().into_raft(*from, MemberId(raft.id)).unwrap();
        if question.msg_type != MessageType::MsgReadIndex || raft.state != StateRole::Leader {
            return;
        }

        let is_voter = node.view.table.voters().any(|id| id == *from);
        let is_small = node.view.table.voters().count() <= 3;
        let answers = match self {
            ReadFault::CountsLearner => is_small && raft.commit_to_current_term(),
            ReadFault::IgnoresGrowth => is_voter && raft.commit_to_current_term(),
            ReadFault::AnswersBeforeFirstCommit => is_voter && is_small,
        };
        if answers {
            node.answer_read(question);
        }
    }
}

impl SimCluster<'_> {
    fn strand(&mut self, pair: [MemberId; 2]) {
        let others = self.members.keys().filter(|id| !pair.contains(id));
        self.network.cut = others.flat_map(|other| pair.map(|id| [(id, *other), (*other, id)])).flatten().collect();
        self.timeless = pair.into();
    }

    fn act_against_reads(&mut self) {
        let (id, other) = (self.anyone(), self.anyone());
        let leader = self.members[&id].node.view.standing.leader.unwrap_or(id);
        let change =
            |change| NodeInput::Change(AskedChange { id: other, change, successor: None }, oneshot::channel().0);
        match self.random.below(100) {
            0..4 => self.strand([leader, other]),
            4..7 => {
                self.network.cut.clear();
                self.timeless.clear();
            }
            7..32 => self.submit(leader, change(MemberChange::Promote)),
            32..35 => self.submit(leader, change(MemberChange::Remove)),
            35..39 => self.submit(leader, NodeInput::HandOver(Some(other))),
            39..41 => self.cut_power(id, false),
            _ => {
                let frame = self.random.next_u64().to_le_bytes().to_vec();
                self.submit(id, NodeInput::Propose(frame.into()));
            }
        }
        self.members.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| self.read(id));
    }
}

/// Three voters, and up to two learners.
fn live(seed: u64, planted: Option<ReadFault>, seen: &mut BTreeMap<&'static str, u64>) {
    let mut random = Prng::new(seed);
    let (last_id, trouble) = ([3, 4, 5, 5][random.below(4) as usize], random.below(10));
    let mut table = MemberTable::founding((1..=last_id).map(|id| (MemberId(id), Vec::new())));
    table.members.values_mut().skip(3).for_each(|row| row.is_learner = true);

    let mut cluster = SimCluster { planted, ..bootstrap(random, &table, seen) };
    for _ in 0..120 {
        cluster.round(trouble);
        cluster.act_against_reads();
    }
}

/// The first of these lives that fails, and its message.
fn first_failure(
    seeds: u64,
    planted: Option<ReadFault>,
    seen: &mut BTreeMap<&'static str, u64>,
) -> Option<(u64, String)> {
    let first = if planted.is_some() { 0 } else { kit::seed().wrapping_mul(seeds) };
    (0..seeds).map(|number| first.wrapping_add(number)).find_map(|seed| {
        let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| live(seed, planted, seen))).err()?;
        Some((seed, panic.downcast_ref::<&str>().copied().unwrap_or_default().to_owned()))
    })
}

#[test]
fn no_read_is_stale_across_elections_learners_and_changes_of_members() {
    let seeds = kit::size(200, 5000, 100_000);
    let mut seen = BTreeMap::new();

    assert_eq!(first_failure(seeds, None, &mut seen), None);
    println!("{seeds} clusters: {seen:?}");
    assert!(seen["reads"] >= 100 * seeds && seen["members removed"] >= seeds / 20, "{seen:?}");
}

#[test]
fn each_wrong_rule_for_short_reads_is_caught() {
    for fault in [ReadFault::CountsLearner, ReadFault::IgnoresGrowth, ReadFault::AnswersBeforeFirstCommit] {
        let (seed, message) = first_failure(5000, Some(fault), &mut BTreeMap::new()).expect("the fault shows");
        println!("{fault:?} shows in life {seed}");
        // A follower itself notices an answer with an index of an earlier term.
        assert!(["a stale read", "a false contradiction"].contains(&message.as_str()), "{fault:?}: {message}");
    }
}
