//! The faults. Each begins with three sound members, expects the others to serve on, and ends with three sound members.

use std::time::Duration;

use kit::Rng;

use crate::callers::{Load, REQUEST_TIMEOUT};
use crate::clock::{TICK, seconds};
use crate::machine::{Condition, Machine, Phase};
use crate::threads::at_once;
use crate::world::{ALL, World, others};

/// A member checks a full volume again after pauses of real time. This is longer than the longest of them.
const RECHECK_PAUSE: Duration = Duration::from_millis(600);

/// The directions in which a member is cut off.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cut {
    Incoming,
    Outgoing,
    Both,
}

impl World {
    pub(crate) fn cut_off(&mut self, hit: usize, cut: Cut) {
        self.log_event(format!("member {} is cut off: {cut:?}", self.id(hit).0));
        for other in others(hit) {
            if matches!(cut, Cut::Incoming | Cut::Both) {
                self.network.cut(self.address(other), self.address(hit));
            }
            if matches!(cut, Cut::Outgoing | Cut::Both) {
                self.network.cut(self.address(hit), self.address(other));
            }
        }
    }

    pub(crate) fn throttle(&mut self, hit: usize, bytes_per_second: usize) {
        self.log_event(format!("the links of member {} carry {bytes_per_second} bytes a second", self.id(hit).0));
        for other in others(hit) {
            self.network.throttle(self.address(other), self.address(hit), bytes_per_second);
            self.network.throttle(self.address(hit), self.address(other), bytes_per_second);
        }
    }

    pub(crate) fn heal(&mut self) {
        self.log_event("the network heals");
        self.network.heal();
    }

    /// Lets time pass, and expects the other members to serve.
    pub(crate) fn go_on_without(&mut self, hit: usize, time: Duration) {
        self.run_for(time);
        self.expect_service(&others(hit));
    }

    pub(crate) fn partition(&mut self, hit: usize, cut: Cut, time: Duration) {
        self.cut_off(hit, cut);
        self.go_on_without(hit, time);
        self.heal();
    }

    /// No member reaches another.
    pub(crate) fn total_partition(&mut self, time: Duration) {
        ALL.into_iter().for_each(|nth| self.cut_off(nth, Cut::Outgoing));
        self.run_for(time);
        self.heal();
    }

    pub(crate) fn power_cut(&mut self, hit: usize, time: Duration) {
        self.log_event(format!("member {} loses its power", self.id(hit).0));
        self.stop(hit);
        self.go_on_without(hit, time);
        self.start(hit);
    }

    pub(crate) fn total_power_cut(&mut self) {
        self.log_event("all members lose their power");
        ALL.into_iter().for_each(|nth| self.stop(nth));
        ALL.into_iter().for_each(|nth| self.start(nth));
    }

    /// Small faults follow each other and overlap, under a load that causes snapshot transfers. Nobody has to serve
    /// meanwhile.
    pub(crate) fn turmoil(&mut self, rng: &mut Rng) {
        let load = std::mem::replace(&mut self.load, Load { value_bytes: 2 << 10, ..Load::HEAVY });
        for _ in 0..20 {
            let hit = rng.below(3);
            let is_off = matches!(self.machines[hit].phase, Phase::Off);
            match rng.below(8) {
                _ if is_off => {
                    self.log_event(format!("member {} starts", self.id(hit).0));
                    self.start(hit);
                }
                0 | 1 => {
                    self.log_event(format!("member {} loses its power", self.id(hit).0));
                    self.stop(hit);
                }
                2 => self.cut_off(hit, *rng.pick(&[Cut::Incoming, Cut::Outgoing, Cut::Both])),
                3 => self.throttle(hit, 30 << 10),
                4 => {
                    self.log_event(format!("the connections to member {} break", self.id(hit).0));
                    self.network.break_connections_to(self.address(hit));
                }
                5 => {
                    self.log_event(format!("member {} is to lead", self.id(hit).0));
                    for process in self.machines.iter().filter_map(Machine::process) {
                        at_once(process.handle.hand_over(Some(self.id(hit))));
                    }
                }
                _ => self.heal(),
            }
            self.run_for(TICK * rng.between(1, 70) as u32);
        }
        self.load = load;
        self.heal();
        for nth in ALL {
            if let Phase::Off = self.machines[nth].phase {
                self.start(nth);
            }
        }
    }

    /// One write needs two seconds on the links of a member.
    pub(crate) fn slow_links(&mut self, hit: usize, time: Duration) {
        self.throttle(hit, 100 << 10);
        self.write(hit, 200 << 10, REQUEST_TIMEOUT);
        self.go_on_without(hit, time);
        self.heal();
    }

    pub(crate) fn wrong_clock(&mut self, hit: usize, error_ms: i64, time: Duration) {
        self.log_event(format!("the clock of member {} is wrong by {error_ms} ms", self.id(hit).0));
        self.machines[hit].clock.set_error_ms(error_ms);
        self.go_on_without(hit, time);
        self.machines[hit].clock.set_error_ms(0);
    }

    /// Another program takes all space on a member's volume, while clients write more than fits its buffers.
    pub(crate) fn full_volume(&mut self, hit: usize, time: Duration) {
        self.log_event(format!("the volume of member {} is full", self.id(hit).0));
        self.machines[hit].condition = Condition::Full;
        self.machines[hit].disk.set_capacity(0);
        let load = std::mem::replace(&mut self.load, Load::HEAVY);
        self.run_for(seconds(4));
        self.load = load;
        self.go_on_without(hit, time);
        self.log_event("the volume has room");
        self.machines[hit].disk.set_capacity(u64::MAX);
        std::thread::sleep(RECHECK_PAUSE);
        if let Phase::Ended(_) = self.machines[hit].phase {
            self.start(hit);
        }
        self.machines[hit].condition = Condition::Sound;
    }
}
