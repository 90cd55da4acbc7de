//! The ids of members that `--rejoin` and `resize` add.
//!
//! The table of members has no field for "promote this learner", and older releases could not read a new field. So the
//! id is the flag: the lower half of a *marked* id is a hash of its upper half. One random id in four billion is marked
//! by chance, and a learner with such an id is promoted too.

use cluster::MemberTable;
use storage::MemberId;

use super::settings::short_hash;

const LOWER_HALF: u64 = 0xffff_ffff;

/// Whether a new member is meant to become a voter, or to stay a learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// A voter. It begins as a learner, unless it is an initial member.
    Voter,
    Learner,
}

impl Role {
    /// Returns `Voter` if the member `id` votes in `table`, or is a learner that is to be promoted. A server that
    /// replaces the member gets the same role.
    pub(super) fn of(id: MemberId, table: &MemberTable) -> Role {
        if is_marked(id) || table.voters().any(|voter| voter == id) { Role::Voter } else { Role::Learner }
    }
}

/// True if a learner with this id is to be promoted.
pub(super) fn is_marked(id: MemberId) -> bool {
    id == marked(id.0)
}

/// Returns the id with the upper 32 bits of `number` whose lower 32 bits mark a learner for automatic promotion.
pub(super) fn marked(number: u64) -> MemberId {
    let upper = number & !LOWER_HALF;
    MemberId(upper | short_hash(&upper.to_be_bytes()) & LOWER_HALF)
}

/// A random number that is stored in a new data directory. The directory's member id is derived from it.
#[derive(Clone, Copy, Debug)]
pub(super) struct IdSeed(pub(super) u64);

impl IdSeed {
    /// Derives the directory's member id. Skips ids that `table` lists as removed, or as members that have started: a
    /// copy of this directory has the same seed, and may have run under them.
    pub(super) fn id(self, role: Role, table: &MemberTable) -> MemberId {
        let numbers = (0_u64..).map(|turn| short_hash([self.0, turn].map(u64::to_be_bytes).as_flattened()));
        let mut ids = numbers.map(|number| match role {
            Role::Voter => marked(number),
            Role::Learner => MemberId(number),
        });
        ids.find(|id| !table.removed.contains(id) && table.published(*id).is_none()).expect("a table is finite")
    }

    /// Derives the directory's member id for a cluster that is yet to be bootstrapped.
    pub(super) fn initial_member_id(self) -> MemberId {
        self.id(Role::Voter, &MemberTable::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_is_fixed() {
        assert_eq!(marked(0x0123_4567_89ab_cdef), MemberId(0x0123_4567_1714_49b9));
    }

    #[test]
    fn only_the_id_of_a_voter_is_marked_and_no_id_is_used_twice() {
        for seed in (0..100).map(IdSeed) {
            let mut table = MemberTable::default();
            assert!(is_marked(seed.initial_member_id()) && !is_marked(seed.id(Role::Learner, &table)));
            table.removed.insert(seed.initial_member_id());
            let next = seed.id(Role::Voter, &table);
            assert!(is_marked(next) && next != seed.initial_member_id());
        }
    }
}
