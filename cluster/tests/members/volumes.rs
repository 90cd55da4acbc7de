//! Two small volumes and a large one. The large member's clients must not fill the others, and so cost the quorum.

use std::time::Duration;

use storage::fs::FileSystem;
use storage::{AlarmKind, Error, Pending, PutLease};

use crate::callers::{Load, REQUEST_TIMEOUT};
use crate::clock::{TICK, seconds};
use crate::launch::data_dir;
use crate::ledger::Told;
use crate::machine::{Condition, Machine};
use crate::operator::RECOVERY;
use crate::process::Process;
use crate::threads::at_once;
use crate::world::{ALL, World, others};

/// Nearly all of this is reserve: for the log, a flush and a defragmentation.
const FREE_BYTES: u64 = 6 << 20;
const VALUE_BYTES: usize = 32 << 10;

fn doomed_key(nth: usize) -> String {
    format!("doomed{nth}")
}

impl World {
    pub(crate) fn unequal_volumes(&mut self, large: usize) {
        for nth in ALL {
            self.write_key(nth, &doomed_key(nth), 0, PutLease::Detach, REQUEST_TIMEOUT);
        }
        let load = std::mem::replace(&mut self.load, Load::NONE);
        self.come_to_rest(&ALL);

        self.log_event(format!("only member {} has a large volume", self.id(large).0));
        for small in others(large) {
            let machine = &mut self.machines[small];
            let volume = machine.disk.volume(data_dir()).unwrap();
            machine.disk.set_capacity(volume.total - volume.free + FREE_BYTES);
            machine.condition = Condition::Full;
        }
        self.fill_through(large);
        self.run_for(seconds(1));
        ALL.into_iter().for_each(|nth| self.expect_all_but_puts(nth));

        self.log_event("the volumes are enlarged");
        ALL.into_iter().for_each(|nth| self.machines[nth].disk.set_capacity(u64::MAX));
        self.run_in_real_time_until("NOSPACE is cleared", RECOVERY, |world| {
            ALL.into_iter().all(|nth| !world.has_no_space_alarm(nth) && !world.process(nth).has_trouble())
        });
        ALL.into_iter().for_each(|nth| self.machines[nth].condition = Condition::Sound);
        self.load = load;
    }

    fn fill_through(&mut self, large: usize) {
        self.run_in_real_time_until("NOSPACE is raised", RECOVERY, |world| {
            let mut processes = ALL.into_iter().map(|nth| world.machines[nth].process());
            let has_space = processes.all(|process| process.is_some_and(|process| !process.says_full()));
            assert!(has_space, "puts through the large member have filled a small volume");

            world.write(large, VALUE_BYTES, REQUEST_TIMEOUT);
            ALL.into_iter().all(|nth| world.has_no_space_alarm(nth))
        });
    }

    /// A member checks a short volume after pauses of real time, so the world's time must not run ahead.
    #[track_caller]
    fn run_in_real_time_until(
        &mut self,
        expected: &str,
        time_limit: Duration,
        mut condition: impl FnMut(&mut World) -> bool,
    ) {
        self.run_until(expected, time_limit, |world| {
            if world.machines.iter().filter_map(Machine::process).any(Process::has_trouble) {
                std::thread::sleep(TICK);
            }
            condition(world).then_some(())
        });
    }

    fn has_no_space_alarm(&self, nth: usize) -> bool {
        self.process(nth).keyspace.status().alarms.iter().any(|alarm| alarm.kind == AlarmKind::NoSpace)
    }

    fn expect_all_but_puts(&mut self, nth: usize) {
        let put = self.write(nth, 0, REQUEST_TIMEOUT).unwrap();
        self.run_until("a put is refused", RECOVERY, |world| (world.ledger.told(put) == Told::Refused).then_some(()));

        self.answer_to("a read", self.process(nth).keyspace.replica().caught_up()).unwrap();
        let deletion = self.answer_to("a deletion", self.process(nth).keyspace.delete(doomed_key(nth)));
        assert_eq!(deletion.map(|reply| reply.deleted), Ok(1), "keys deleted without free space");
    }

    fn answer_to<T>(&mut self, request: &str, mut pending: Pending<T>) -> Result<T, Error> {
        self.run_until(&format!("{request} is answered"), REQUEST_TIMEOUT, |_| at_once(&mut pending))
    }
}
