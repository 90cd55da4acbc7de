//! The operator: bootstraps the cluster, replaces a member that asks for it, and checks that members serve and agree.

use std::time::Duration;

use cluster::{MemberChange, MemberRow, MemberTable};
use storage::fs::SimFs;
use storage::{KeyRange, LeaseId, MemberId, PutLease, RangeRequest};

use crate::callers::{KEPT_LEASE, KEPT_LEASE_TTL, Load, REQUEST_TIMEOUT};
use crate::clock::seconds;
use crate::flags::{MemberEntry, Replacer};
use crate::ledger::Told;
use crate::machine::{Condition, Phase};
use crate::process::Process;
use crate::threads::at_once;
use crate::world::{ALL, World, others};

/// Sound members serve within this time after a fault has begun or ended.
pub(crate) const RECOVERY: Duration = seconds(15);

impl World {
    /// Three members that serve, and a lease that is renewed from now on.
    pub(crate) fn bootstrap(seed: u64, tail_bytes: u64, replacer: Replacer) -> World {
        let mut world = World::new(seed, tail_bytes, replacer);
        ALL.into_iter().for_each(|nth| world.start_initial_member(nth));
        world.await_established(&ALL);

        world.grant(KEPT_LEASE, KEPT_LEASE_TTL);
        world.keeps_lease = true;
        world.expect_service(&ALL);
        world
    }

    /// Waits for a leader that a quorum follows.
    pub(crate) fn leader(&mut self) -> usize {
        self.run_until("a leader is elected", RECOVERY, |world| world.present_leader())
    }

    fn present_leader(&self) -> Option<usize> {
        let follows = |nth: usize, leader: usize| {
            self.machines[nth].member().is_some_and(|process| process.leader() == Some(self.id(leader)))
        };
        let followers = |leader: usize| ALL.into_iter().filter(|nth| follows(*nth, leader)).count();
        ALL.into_iter().find(|leader| follows(*leader, *leader) && followers(*leader) >= 2)
    }

    pub(crate) fn move_leader(&mut self, to: usize) {
        self.log_event(format!("member {} is to lead", self.id(to).0));
        self.run_until("the leader hands over", RECOVERY, |world| {
            let leader = world.present_leader()?;
            at_once(world.process(leader).handle.hand_over(Some(world.id(to))));
            (leader == to).then_some(())
        });
    }

    /// Grants a lease and attaches a key.
    pub(crate) fn grant(&mut self, lease: LeaseId, ttl: i64) {
        let leader = self.leader();
        let mut grant = self.process(leader).keyspace.lease_grant(Some(lease), ttl);
        self.run_until("a lease is granted", RECOVERY, |_| at_once(&mut grant)).unwrap();
        self.write_key(leader, &format!("leased{}", lease.0), 0, PutLease::Attach(lease), REQUEST_TIMEOUT);
    }

    /// Asks the leader until its table is as wanted.
    fn change(&mut self, id: MemberId, change: &MemberChange, is_done: impl Fn(&MemberTable) -> bool) {
        self.run_until(&format!("{change:?} of member {}", id.0), RECOVERY, |world| {
            let handle = &world.process(world.present_leader()?).handle;
            if is_done(&handle.store().table()) {
                return Some(());
            }
            at_once(handle.change(id, change.clone()));
            None
        });
    }

    /// Waits until these members have published their directories, and vote.
    pub(crate) fn await_established(&mut self, members: &[usize]) {
        self.run_until("the members are published, and vote", RECOVERY, |world| {
            let is_established = |nth: &usize| world.machines[*nth].process().is_some_and(Process::is_established);
            members.iter().all(is_established).then_some(())
        });
    }

    /// Gives a server that is off an empty disk and a new id. With `--rejoin` the server asks for the id itself.
    pub(crate) fn replace(&mut self, nth: usize) {
        self.log_event(format!("the operator replaces the member at {:?}", self.address(nth)));
        if self.machines[nth].flags.replacer == Replacer::Operator {
            self.renew_entry(nth);
        }

        self.machines[nth].disk = SimFs::new();
        self.start(nth);
        self.await_established(&[nth]);
    }

    /// Removes the member at a server's address, and adds a new one there.
    fn renew_entry(&mut self, nth: usize) {
        let MemberEntry { cluster, id: old, .. } = self.machines[nth].flags.entry;
        let new = self.unused_id();
        let row = MemberRow { peer_urls: self.address(nth).urls(), ..MemberRow::default() };

        self.change(old, &MemberChange::Remove, |table| table.removed.contains(&old));
        self.change(new, &MemberChange::Add(row), |table| table.members.contains_key(&new));

        let leader = self.leader();
        let table = self.process(leader).handle.store().table();
        self.machines[nth].id = new;
        self.machines[nth].flags.entry = MemberEntry { cluster, id: new, table };
    }

    /// Expects a member with a wrong directory to heal itself or to end. In the second case it is replaced.
    pub(crate) fn expect_healing_or_end(&mut self, nth: usize) {
        self.await_healing_or_end(nth);
        if let Phase::Ended(_) = self.machines[nth].phase {
            self.replace(nth);
        }

        self.await_established(&[nth]);
        self.hang_up(nth);
        self.machines[nth].condition = Condition::Sound;
    }

    pub(crate) fn await_healing_or_end(&mut self, nth: usize) {
        self.run_until("the member has the majority's state, or ends", RECOVERY, |world| {
            if let Phase::Ended(_) = world.machines[nth].phase {
                return Some(());
            }
            let own = world.machines[nth].process()?.keyspace.status();
            let leader = world.present_leader()?;
            let agrees = |other: usize| {
                let follower = world.machines[other].member().filter(|other| other.leader() == Some(world.id(leader)));
                follower.is_some_and(|follower| follower.keyspace.status().digest == own.digest)
            };
            others(nth).into_iter().any(agrees).then_some(())
        });
    }

    /// Expects each of these members to take a write. A caller that gets an error tries again.
    #[track_caller]
    pub(crate) fn expect_service(&mut self, members: &[usize]) {
        let ids: Vec<_> = members.iter().map(|nth| self.id(*nth).0).collect();
        let mut attempts: Vec<_> = members.iter().map(|nth| (*nth, None)).collect();
        self.run_until(&format!("members {ids:?} take a write"), RECOVERY, |world| {
            attempts.retain_mut(|(nth, write)| {
                match write.map(|write| world.ledger.told(write)) {
                    Some(Told::Acknowledged(_)) => return false,
                    Some(Told::Nothing) => {}
                    _ => *write = world.write(*nth, 0, seconds(2)),
                }
                true
            });
            attempts.is_empty().then_some(())
        });
    }

    /// Ends the load, and waits until these members have applied the same frames.
    pub(crate) fn come_to_rest(&mut self, members: &[usize]) {
        self.load = Load::NONE;
        self.run_until("the members apply the same frames", RECOVERY, |world| {
            let digest = |nth: usize| Some(world.machines[nth].process()?.keyspace.status().digest);
            let first = digest(members[0])?;
            (!world.has_open_writes() && members.iter().all(|nth| digest(*nth) == Some(first))).then_some(())
        });
    }

    /// The verdict after the last fault: all members serve, have one state, and have every acknowledged write.
    pub(crate) fn check_end(&mut self) {
        self.expect_service(&ALL);
        self.run_until("the renewed lease is the only one", RECOVERY, |world| {
            let leases = world.process(world.present_leader()?).keyspace.leases();
            assert!(leases.contains(&KEPT_LEASE), "the lease that was renewed has expired");
            (leases.len() == 1).then_some(())
        });
        self.come_to_rest(&ALL);
        let states = ALL.map(|nth| {
            let keyspace = &self.process(nth).keyspace;
            (keyspace.range(&RangeRequest::new(KeyRange::all())).unwrap(), keyspace.leases(), keyspace.status().alarms)
        });
        assert!(states.iter().all(|state| *state == states[0]), "the states of the members differ");
        let (everything, ..) = &states[0];
        assert_eq!(everything.revision, self.ledger.revision_at(self.time.now()), "the members lack a revision");
        assert!(everything.kvs.iter().all(|kv| [0, KEPT_LEASE.0].contains(&kv.lease)), "a key outlives its lease");
        self.ledger.check_answers();
    }
}
