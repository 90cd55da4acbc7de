//! Servers of other clusters: one that gets a dead member's address, and an earlier installation of the same one.

use std::time::Duration;

use cluster::guards::identity::ServerIdentity;
use storage::fs::SimFs;
use storage::{Key, MemberId, Put, PutLease, PutValue};

use crate::clock::seconds;
use crate::flags::{Replacer, ServerFlags};
use crate::ledger::FOREIGN_PREFIX;
use crate::machine::{Condition, Machine, Phase};
use crate::network::Address;
use crate::operator::RECOVERY;
use crate::threads::at_once;
use crate::world::{ALL, LONG_TAIL, World, others};

const CLUSTER_ID: u64 = 8;
/// The index of the server at the recycled address.
const STRANGER: usize = ALL.len();
/// The time in which a stranger would take a member entry, or a leftover would end a member.
const EXPOSURE: Duration = seconds(3);

/// How a server differs from the member whose address it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Difference {
    Token,
    Name,
    TokenAndName,
    /// It has the member's name, and was given no token.
    DefaultToken,
}

impl Difference {
    pub(crate) const ALL: [Difference; 4] =
        [Difference::Token, Difference::Name, Difference::TokenAndName, Difference::DefaultToken];

    fn applied_to(self, ServerIdentity { token, name }: ServerIdentity) -> ServerIdentity {
        let other = || "staging".to_owned();
        match self {
            Difference::Token => ServerIdentity { token: other(), name },
            Difference::Name => ServerIdentity { token, name: other() },
            Difference::TokenAndName => ServerIdentity { token: other(), name: other() },
            Difference::DefaultToken => ServerIdentity { token: "etcd-cluster".to_owned(), name },
        }
    }
}

/// The other servers in its `--initial-cluster`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listing {
    Nobody,
    /// A server of its own cluster.
    Colleague,
    /// The members of the cluster under test, whose list was copied.
    Copied,
}

impl Listing {
    pub(crate) const ALL: [Listing; 3] = [Listing::Nobody, Listing::Colleague, Listing::Copied];
}

/// The disks of a cluster with the same flags and ids as the one under test, after so many members were replaced. No
/// other world may exist meanwhile.
pub(crate) fn earlier_installation(seed: u64, replaced: usize) -> [SimFs; 3] {
    let mut world = World::new(!seed, LONG_TAIL, Replacer::Operator);
    // Only the initial members' ids follow from the flags.
    world.last_id = MemberId(1000);
    for nth in ALL {
        world.machines[nth].condition = Condition::Foreign;
        world.start_initial_member(nth);
    }
    world.await_established(&ALL);

    for nth in 0..replaced {
        world.stop(nth);
        world.replace(nth);
    }
    ALL.into_iter().for_each(|nth| world.write_foreign_key(nth));
    ALL.map(|nth| world.machines[nth].copy_of_disk())
}

impl World {
    /// Expects a member of another cluster to take a write.
    fn write_foreign_key(&mut self, nth: usize) {
        let key = Key::new(format!("{FOREIGN_PREFIX}{nth}")).unwrap();
        let put = Put { key, value: PutValue::Set("foreign".into()), lease: PutLease::Detach, prev_kv: false };

        let begin = |world: &mut World| Some(world.machines[nth].process()?.keyspace.put(put.clone()));
        let mut write = self.run_until("a server of another cluster runs", RECOVERY, begin);
        self.run_until("another cluster takes a write", RECOVERY, |_| at_once(&mut write)).unwrap();
    }

    /// An empty server with `--rejoin` gets the address of a member that is down. Later the member gets it back.
    pub(crate) fn recycled_address(&mut self, hit: usize, difference: Difference, listing: Listing) {
        self.log_event(format!("the address of member {} passes on: {difference:?}, {listing:?}", self.id(hit).0));
        self.stop(hit);
        self.start_second_cluster(hit, difference, listing);
        self.go_on_without(hit, EXPOSURE);

        // A server that may be meant must not serve an empty keyspace.
        let must_wait =
            listing == Listing::Copied || (difference, listing) == (Difference::DefaultToken, Listing::Nobody);
        let waits = matches!(self.machines[STRANGER].phase, Phase::Searching(_));
        assert_eq!(waits, must_wait, "the stranger waits for a seat");
        if !waits {
            self.write_foreign_key(STRANGER);
        }

        self.stop(STRANGER);
        self.start(hit);
        self.expect_service(&[hit]);
        (STRANGER..self.machines.len()).for_each(|nth| self.stop(nth));
        self.machines.truncate(STRANGER);
    }

    fn start_second_cluster(&mut self, hit: usize, difference: Difference, listing: Listing) {
        let identity = difference.applied_to(self.machines[hit].flags.identity.clone());
        let peer = ServerIdentity { name: "colleague".to_owned(), ..identity.clone() };
        let mut servers = vec![(identity, self.address(hit))];
        servers.extend((listing == Listing::Colleague).then_some((peer, Address(ALL.len()))));

        for flags in ServerFlags::of_initial_members(CLUSTER_ID, &servers, Replacer::Rejoin) {
            let mut machine = Machine::new(flags, &self.time, self.calls_rng.number());
            machine.condition = Condition::Foreign;
            self.machines.push(machine);
        }
        if listing == Listing::Copied {
            self.machines[STRANGER].flags.listed = others(hit).map(|other| self.address(other)).into();
        }

        self.start(STRANGER);
        (STRANGER + 1..self.machines.len()).for_each(|nth| self.start_initial_member(nth));
    }

    /// Some machines get their volumes of an earlier installation back, until the operator notices.
    pub(crate) fn leftovers(&mut self, hit: &[usize], earlier: &[SimFs; 3]) {
        let right_disks: Vec<_> = hit.iter().map(|nth| self.mount_leftover(*nth, &earlier[*nth])).collect();
        self.run_for(EXPOSURE);

        if let &[hit] = hit {
            // Members that start have no leader yet that would speak for them.
            others(hit).into_iter().for_each(|nth| self.stop(nth));
            others(hit).into_iter().for_each(|nth| self.start(nth));
            self.go_on_without(hit, seconds(1));
        }

        hit.iter().zip(right_disks).for_each(|(nth, disk)| self.unmount_leftover(*nth, disk));
        hit.iter().for_each(|nth| self.expect_healing_or_end(*nth));
    }

    /// Returns the right disk.
    fn mount_leftover(&mut self, nth: usize, leftover: &SimFs) -> SimFs {
        self.log_event(format!("the machine of member {} starts on a leftover", self.id(nth).0));
        self.stop(nth);
        self.machines[nth].condition = Condition::Leftover;

        let right = std::mem::replace(&mut self.machines[nth].disk, leftover.restart());
        self.start(nth);
        right
    }

    /// A leftover with `--rejoin` may have got a new id meanwhile. The right disk is then that of a removed member.
    fn unmount_leftover(&mut self, nth: usize, right: SimFs) {
        self.log_event(format!("the machine at {:?} gets its volume back", self.address(nth)));
        self.stop(nth);
        self.machines[nth].disk = right;
        self.machines[nth].condition = Condition::Mistaken;
        self.start(nth);
    }
}
