//! Compares this member's keys with those of the others, for `--corrupt-check-time`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Departure, MemberTable};
use futures_util::future::join_all;
use storage::{Alarm, AlarmKind, MemberId};
use tracing::{debug, error};

use super::membership::Membership;
use super::protocol::{KeysHash, PeerAnswer, PeerQuestion};

#[derive(Debug, PartialEq, Eq)]
enum Comparison {
    /// No hash differs, or this member's is the majority's.
    Sound,
    /// A majority has another hash.
    Outvoted,
    /// Hashes differ, and none has a majority.
    Split,
}

fn compare(own: KeysHash, hashes: &BTreeMap<MemberId, KeysHash>, table: &MemberTable) -> Comparison {
    let has_majority = |hash: &KeysHash| table.majority(|id| hashes.get(&id) == Some(hash));
    let others: Vec<_> = hashes.values().filter(|other| other.compacted == own.compacted && **other != own).collect();
    match () {
        () if others.is_empty() || has_majority(&own) => Comparison::Sound,
        () if others.into_iter().any(has_majority) => Comparison::Outvoted,
        () => Comparison::Split,
    }
}

impl Membership {
    pub(super) async fn compare_every(self: Arc<Self>, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            let revision = self.keyspace.revision().0;
            let table = self.view().table;
            let member = self.id();
            let hashes = join_all(table.members.keys().map(|id| self.hash_of(*id, revision))).await;
            let hashes: BTreeMap<_, _> = hashes.into_iter().flatten().collect();
            match hashes.get(&member).map(|own| compare(*own, &hashes, &table)) {
                None | Some(Comparison::Sound) => debug!(revision, members = hashes.len(), "compared the keys"),
                Some(Comparison::Outvoted) => self.handle.depart(Departure::Failed(format!(
                    "the keys of this member differ from the majority's at revision {revision}; delete its base.redb and start it"
                ))),
                Some(Comparison::Split) => {
                    error!(revision, "the keys of the members differ, and no majority agrees");
                    drop(self.keyspace.set_alarm(Alarm { member, kind: AlarmKind::Corrupt }, true));
                }
            }
        }
    }

    async fn hash_of(&self, id: MemberId, revision: i64) -> Option<(MemberId, KeysHash)> {
        let question = PeerQuestion::Hash(revision);
        let answer = if id == self.id() { self.answer(question).await } else { self.peers.ask(id, &question).await };
        if let PeerAnswer::Hash(hash) = answer { Some((id, hash)) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_majority_decides_among_hashes_of_one_compacted_revision() {
        let table = MemberTable::founding((1..=3).map(|id| (MemberId(id), Vec::new())));
        let check = |others: [(i64, u32); 2]| {
            let all = [(0, 7)].into_iter().chain(others).map(|(compacted, hash)| KeysHash { compacted, hash });
            compare(KeysHash { compacted: 0, hash: 7 }, &table.voters().zip(all).collect(), &table)
        };
        assert_eq!(check([(0, 7), (0, 8)]), Comparison::Sound);
        assert_eq!(check([(1, 8), (1, 8)]), Comparison::Sound);
        assert_eq!(check([(0, 8), (0, 8)]), Comparison::Outvoted);
        assert_eq!(check([(0, 8), (0, 9)]), Comparison::Split);
    }
}
