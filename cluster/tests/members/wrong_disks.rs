//! Mistakes with disks: a member starts on an old copy of its own, on a clone of another's, or on an empty one.

use storage::fs::SimFs;

use crate::callers::REQUEST_TIMEOUT;
use crate::clock::seconds;
use crate::faults::Cut;
use crate::machine::{Condition, Phase};
use crate::operator::RECOVERY;
use crate::world::{ALL, World, others};

/// Writes that only the leader and one follower have. The other follower is off.
struct NarrowQuorum {
    leader: usize,
    /// Its disk is to go back.
    back: usize,
    down: usize,
    /// The disk of `back` before the writes.
    old_disk: SimFs,
}

/// What a quorum writes after it has lost writes, before it meets the member that has them.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NewWrites {
    Writes(usize),
    /// So much that a short tail of the log begins after the contradiction.
    BeyondTail,
    /// The same, and a comparison of states outvotes the member before it fetches a snapshot.
    Outvoting,
}

impl World {
    fn start_on(&mut self, nth: usize, disk: SimFs) {
        self.machines[nth].disk = disk;
        self.machines[nth].condition = Condition::Mistaken;
        self.start(nth);
    }

    /// A member starts from a copy of its disk that is two starts old. A new leader does not know what it has confirmed.
    pub(crate) fn old_directory(&mut self, hit: usize, has_new_leader: bool) {
        let old = self.machines[hit].copy_of_disk();
        for _ in 0..2 {
            self.stop(hit);
            self.start(hit);
            self.expect_service(&[hit]);
        }

        self.stop(hit);
        self.expect_service(&others(hit));
        if has_new_leader {
            let leader = self.leader();
            self.move_leader(others(hit).into_iter().find(|other| *other != leader).unwrap());
        }

        self.log_event(format!("the directory of member {} goes back", self.id(hit).0));
        self.start_on(hit, old);
        self.expect_healing_or_end(hit);
    }

    /// The member must not vote under its id again.
    pub(crate) fn wiped_disk(&mut self, hit: usize) {
        let old = self.id(hit);
        self.log_event(format!("the disk of member {} is wiped", old.0));
        self.stop(hit);
        self.start_on(hit, SimFs::new());

        self.expect_service(&others(hit));
        self.expect_healing_or_end(hit);
        assert_ne!(self.id(hit), old, "a member votes with an empty disk");
    }

    /// A second process with the id of `original` would vote twice, so the start must end.
    pub(crate) fn cloned_disk(&mut self, hit: usize, original: usize) {
        self.log_event(format!("member {} gets a clone of member {}'s disk", self.id(hit).0, self.id(original).0));
        self.stop(hit);
        self.start_on(hit, self.machines[original].copy_of_disk());

        self.run_until("a start on a clone is refused", RECOVERY, |world| {
            assert!(world.machines[hit].process().is_none(), "a clone runs beside its original");
            matches!(world.machines[hit].phase, Phase::Ended(_)).then_some(())
        });
        self.expect_service(&others(hit));
        self.expect_healing_or_end(hit);
    }

    /// Needs a cluster at rest, and leaves it at rest.
    fn write_narrowly(&mut self, writes: usize) -> NarrowQuorum {
        let leader = self.leader();
        let [back, down] = others(leader);
        let old_disk = self.machines[back].copy_of_disk();

        self.stop(down);
        (0..writes).for_each(|_| self.expect_service(&[leader]));
        self.come_to_rest(&[leader, back]);
        NarrowQuorum { leader, back, down, old_disk }
    }

    /// The leader finds out that a follower has gone back. That one starts again while the leader is away, and could
    /// elect the other follower, which lacks the same writes.
    pub(crate) fn old_disk_found_out(&mut self, writes: usize) {
        let load = self.load;
        self.come_to_rest(&ALL);
        let NarrowQuorum { leader, back, down, old_disk } = self.write_narrowly(writes);

        self.log_event(format!("the directory of member {} goes back", self.id(back).0));
        self.stop(back);
        self.start_on(back, old_disk);
        self.run_until("the old disk is found out", RECOVERY, |world| {
            matches!(world.machines[back].phase, Phase::Ended(_) | Phase::Searching(_)).then_some(())
        });

        self.cut_off(leader, Cut::Both);
        self.stop(back);
        self.start(back);
        self.start(down);
        self.run_for(seconds(4));
        assert_eq!(self.process(down).leader(), None, "members that lack acknowledged writes have a leader");

        self.heal();
        self.load = load;
        self.expect_service(&[leader, down]);
        self.expect_healing_or_end(back);
    }

    /// Writes reach the leader and one follower, whose directory then goes back. The followers go on without them, and
    /// the former leader has their last copy.
    pub(crate) fn lost_quorum(&mut self, lost_writes: usize, new_writes: NewWrites) {
        let load = self.load;
        self.come_to_rest(&ALL);
        let common = self.process(0).keyspace.revision();
        let NarrowQuorum { leader: odd, back, down, old_disk } = self.write_narrowly(lost_writes);

        self.cut_off(odd, Cut::Both);
        self.stop(back);
        self.log_event(format!("members {} and {} are back at revision {common}", self.id(back).0, self.id(down).0));
        self.machines[back].disk = old_disk;
        self.machines[odd].condition = Condition::Odd;
        self.machines[odd].observed = common;
        let lost = self.ledger.go_back_to(common);

        self.start(back);
        self.start(down);
        match new_writes {
            NewWrites::Writes(count) => (0..count).for_each(|_| self.expect_service(&[back, down])),
            NewWrites::BeyondTail => self.outrun_tail(back, odd),
            NewWrites::Outvoting => {
                self.outrun_tail(back, odd);
                self.process(odd).handle.start_over("the others have another state");
            }
        }

        self.heal();
        self.run_for(seconds(2));
        self.write(odd, 0, REQUEST_TIMEOUT);
        self.load = load;
        self.go_on_without(odd, seconds(2));
        self.await_healing_or_end(odd);
        self.machines[odd].check_last_copy(&lost);
        self.expect_healing_or_end(odd);
    }

    fn outrun_tail(&mut self, writer: usize, absent: usize) {
        for _ in 0..30 {
            self.write(writer, 32 << 10, REQUEST_TIMEOUT);
            self.expect_service(&others(absent));
        }

        // No connection outlasts such an absence.
        self.network.break_connections_to(self.address(absent));
    }
}
