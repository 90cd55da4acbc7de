//! Compares the hash of all keys with those of the other members, for `--corrupt-check-time`. It reads all data.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::MemberTable;
use cluster::guards::verdict::Verdict;
use futures_util::future::join_all;
use storage::MemberId;
use tokio::time::timeout;
use tracing::debug;

use super::membership::Membership;
use crate::protocol::{KeysHash, PeerAnswer, PeerQuestion};

/// A member that has not answered after this time is left out of one comparison.
const HASH_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Compares `own` with the members' `hashes`, and returns the verdict. A hash with a different compacted revision is
/// ignored, because it covers different history.
fn compare(own: KeysHash, mut hashes: BTreeMap<MemberId, KeysHash>, table: &MemberTable) -> Verdict {
    hashes.retain(|_, other| other.compacted == own.compacted);
    Verdict::of(&own, &hashes, table, PartialEq::eq)
}

impl Membership {
    pub(crate) async fn compare_hashes_every(self: Arc<Self>, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            let revision = self.keyspace.revision().0;
            let table = self.view().table;
            let hashes = table.members.keys().map(|id| timeout(HASH_TIMEOUT, self.hash_of(*id, revision)));
            let hashes: BTreeMap<_, _> = join_all(hashes).await.into_iter().flatten().flatten().collect();
            debug!(revision, members = hashes.len(), "compared the keys");
            if let Some(own) = hashes.get(&self.id()) {
                let verdict = compare(*own, hashes.clone(), &table).now(&table, self.handle.store());
                self.act_on_verdict(verdict, &format!("the keys at revision {revision}")).await;
            }
        }
    }

    async fn hash_of(&self, id: MemberId, revision: i64) -> Option<(MemberId, KeysHash)> {
        let answer = self.ask(id, PeerQuestion::Hash(revision)).await;
        if let PeerAnswer::Hash(hash) = answer { Some((id, hash)) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quorum_decides_among_hashes_of_one_compacted_revision() {
        let table = MemberTable::founding((1..=3).map(|id| (MemberId(id), Vec::new())));
        let check = |others: [(i64, u32); 2]| {
            let all = [(0, 7)].into_iter().chain(others).map(|(compacted, hash)| KeysHash { compacted, hash });
            compare(KeysHash { compacted: 0, hash: 7 }, table.voters().zip(all).collect(), &table)
        };
        assert_eq!(check([(0, 7), (0, 8)]), Verdict::Sound);
        assert_eq!(check([(1, 8), (1, 8)]), Verdict::Unknown);
        assert_eq!(check([(0, 8), (1, 8)]), Verdict::Undecided);
        assert_eq!(check([(0, 8), (0, 8)]), Verdict::Outvoted);
        assert_eq!(check([(0, 8), (0, 9)]), Verdict::Split);
    }
}
