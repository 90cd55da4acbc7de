//! Power cuts on a full disk, while the ballast is given up and filled again.

use super::full_disk::*;
use super::*;
use crate::fs::sim::{CrashStyle, Fault, FaultKind};

/// What one client was told until an operation failed that may have happened or not.
#[derive(Debug, Default)]
struct Told {
    revision: i64,
    keys: i64,
    puts: i64,
}

impl Told {
    /// One more key, once there is space: where there is none, all keys are deleted. False if the power is gone, which
    /// a put that is refused for lack of space does not find out.
    fn put(&mut self, keyspace: &Keyspace, disk: &SimFs) -> bool {
        assert!(self.puts < 100_000, "the power stays: {self:?}");
        let mut on = true;
        await_that("a put", keyspace, || {
            match keyspace.put(put(&format!("key {}", self.puts), vec![1; 1400])).wait() {
                Ok(reply) => *self = Told { revision: reply.revision.0, keys: self.keys + 1, puts: self.puts + 1 },
                Err(Error::NoSpace) => {
                    on = !disk.is_frozen() && (self.keys == 0 || self.make_room(keyspace).is_ok());
                    return !on;
                }
                Err(_) => on = false,
            }
            true
        });
        on
    }

    fn make_room(&mut self, keyspace: &Keyspace) -> Result<(), Error> {
        let reply = keyspace.delete_range(everything()).wait()?;
        (self.revision, self.keys) = (reply.revision.0, 0);
        keyspace.compact(self.revision).wait().map(|_| ())
    }
}

/// `.ci/run quick` does without them.
mod slow {
    use super::*;

    #[test]
    fn a_power_cut_while_the_ballast_is_given_up_or_filled_again_loses_nothing() {
        let (mut images, mut keys) = (0, 0);
        let rounds = size(15, 51, 51);
        for round in 0..rounds {
            let (machine, options) = volume(round);
            let keyspace = open(&machine, &options);
            let ballast = dir().join("ballast");
            let held = || machine.disk.contents(&ballast).map_or(0, |held| held.len() as u64);
            await_that("the ballast is there", &keyspace, || held() == options.ballast_bytes);
            take_all_free_space(&machine);
            let mut told = Told::default();
            while held() == options.ballast_bytes {
                assert!(told.put(&keyspace, &machine.disk), "{told:?}");
            }
            // The ballast has been given up: the cut comes before that happens again, before some is taken back, or anywhere.
            let (turn, freeze) = (round / 3 + 1, |nth| Fault::new(FaultKind::Freeze, nth));
            let cut = match round % 3 {
                0 => freeze(turn).on(fs::sim::Op::SetLen).in_file("ballast"),
                1 => freeze(turn % 4 + 1).on(fs::sim::Op::Allocate).in_file("ballast"),
                _ => freeze(turn * 200),
            };
            machine.disk.inject(cut.clone());
            while told.put(&keyspace, &machine.disk) {}
            let context = format!("round {round}, {cut:?}, {told:?}, {} held", held());
            drop(keyspace);
            for style in [CrashStyle::KeepNone, CrashStyle::Sectors, CrashStyle::KeepAll] {
                let after = machine.after_power_cut(style);
                let keyspace = open(&after, &options);
                let found = keyspace.revision().0 - told.revision;
                let count = keyspace.range(&RangeRequest::new(KeyRange::all())).unwrap().count;
                match found {
                    0 => assert_eq!(count, told.keys, "{style:?}, {context}"),
                    1 => assert!(count == told.keys + 1 || count == 0, "{style:?}, {count} found, {context}"),
                    _ => panic!("{style:?}: {found} revisions more, {context}"),
                }
                keys += count;
                images += 1;
                keyspace.delete_range(everything()).wait().unwrap();
                if keyspace.status().compacted < keyspace.revision() {
                    compact_to_the_end(&keyspace);
                }
                // If no alarm was raised before, this put raises one where the deletion has yet to be swept.
                await_that("a put", &keyspace, || keyspace.put(put("after", "1")).wait().is_ok());
                await_no_alarm(&keyspace);
                keyspace.verify().unwrap();
            }
        }
        println!("{images} images with {keys} keys");
        assert!(images == 3 * rounds && keys >= 30 * images as i64);
    }
}
