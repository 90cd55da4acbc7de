//! Decides by quorum which member is wrong when the members' keyspaces differ.

use std::collections::BTreeMap;

use storage::MemberId;

use crate::store::RaftStore;
use crate::table::MemberTable;

/// The result of comparing this member's state with the states that the other members report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A quorum has the same state as this member.
    Sound,
    /// No reported state differs from this member's, but fewer than a quorum have answered.
    Unknown,
    /// A quorum agrees on a state that differs from this member's, so this member is wrong.
    Outvoted,
    /// The states differ, but no decision is possible yet: no state has a quorum and some voters have not answered, or
    /// the membership has changed since the comparison.
    Undecided,
    /// All voters have answered, and no state has a quorum.
    Split,
}

impl Verdict {
    /// Compares the state `own` with the members' `answers`, which include this member's own. `agree` returns true if
    /// two states match.
    pub fn of<T>(
        own: &T,
        answers: &BTreeMap<MemberId, T>,
        table: &MemberTable,
        agree: impl Fn(&T, &T) -> bool,
    ) -> Verdict {
        let has_quorum = |one: &T| table.majority(|id| answers.get(&id).is_some_and(|other| agree(one, other)));
        let differing: Vec<&T> = answers.values().filter(|other| !agree(own, other)).collect();
        if has_quorum(own) {
            Verdict::Sound
        } else if differing.is_empty() {
            Verdict::Unknown
        } else if differing.into_iter().any(has_quorum) {
            Verdict::Outvoted
        } else if table.voters().all(|id| answers.contains_key(&id)) {
            Verdict::Split
        } else {
            Verdict::Undecided
        }
    }

    /// Checks the verdict again just before the member acts on it. `asked` is the table of members with which the
    /// states were compared. `Outvoted` becomes `Undecided` if the newest table in `store` differs from `asked`. The
    /// quorum that outvoted this member may include a voter that was removed since, and without that voter the others
    /// can send no snapshot.
    #[must_use]
    pub fn now(self, asked: &MemberTable, store: &RaftStore) -> Verdict {
        if self == Verdict::Outvoted && store.newest_table() != *asked { Verdict::Undecided } else { self }
    }
}
