//! Runs scenarios on two threads until enough was examined, and says how a failure is seen again.

use std::fmt;

use kit::{replay_command, skip};

use super::world::Wrong;

/// Threads that work on scenarios.
const THREADS: u64 = 2;

/// What is wrong, and where.
#[derive(Debug)]
pub struct Stop {
    pub seed: u64,
    pub number: u64,
    pub context: String,
    pub wrong: Wrong,
}

impl Stop {
    pub fn new(seed: u64, number: u64, context: String, wrong: Wrong) -> Stop {
        Stop { seed, number, context, wrong }
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}, number {}, {}: {}", self.seed, self.number, self.context, self.wrong)
    }
}

/// Runs `history` for seeds from `first` on, two at a time, until `enough` says so. Panics at the first failure, with the command
/// that shows it again. `None` if that command was given, and nothing is wrong any more.
pub fn until_enough<T: Default + Send>(
    first: u64,
    scenario: impl Fn(u64, Option<u64>, &mut T) -> Result<(), Stop> + Sync,
    add: impl Fn(&mut T, &T),
    enough: impl Fn(&T) -> bool,
) -> Option<T> {
    let run = |seed, only| {
        let mut tally = T::default();
        scenario(seed, only, &mut tally).map(|()| tally)
    };
    if let Ok(only) = std::env::var("STERNPOST_TEST_NUMBER") {
        run(first, Some(only.parse().expect("a number"))).unwrap_or_else(|stop| fail(&stop));
        skip(&format!("only number {only} of seed {first} was examined, and nothing is wrong with it"));
        return None;
    }
    let mut total = T::default();
    let mut next = first;
    // In rounds, so that the speed of a thread does not decide which seeds are reached.
    while !enough(&total) {
        std::thread::scope(|scope| {
            let seeds = (0..THREADS).map(|nth| next.wrapping_add(nth));
            let threads: Vec<_> = seeds.map(|seed| scope.spawn(move || run(seed, None))).collect();
            for thread in threads {
                let tally = thread.join().expect("a history does not panic").unwrap_or_else(|stop| fail(&stop));
                add(&mut total, &tally);
            }
        });
        next = next.wrapping_add(THREADS);
    }
    Some(total)
}

fn fail(stop: &Stop) -> ! {
    panic!("{stop}\nto see it again: STERNPOST_TEST_NUMBER={} {}", stop.number, replay_command("keyspace", stop.seed))
}
