//! The database files of two members are corrupt at once. Both logs are intact, so neither member may lose its id.

use std::path::PathBuf;

use storage::PutLease;
use storage::dir::Entry;
use storage::fs::{FileSystem, OpenMode, SimFs};

use crate::callers::REQUEST_TIMEOUT;
use crate::launch::data_dir;
use crate::ledger::Told;
use crate::machine::Machine;
use crate::operator::RECOVERY;
use crate::world::{ALL, World, others};

/// So many random bytes end the value that is corrupted. They are stored as they are, in the database file.
const RANDOM_BYTES: usize = 64;

fn database_file() -> PathBuf {
    Entry::Db.path(data_dir())
}

/// Flips a bit wherever the database file has these bytes.
fn corrupt(disk: &SimFs, bytes: &[u8]) {
    let file = disk.contents(database_file()).unwrap();
    let offsets: Vec<_> = (0..file.len()).filter(|at| file[*at..].starts_with(bytes)).collect();

    assert!(!offsets.is_empty(), "the database file lacks the value");
    offsets.into_iter().for_each(|at| disk.flip_bit(database_file(), 8 * at as u64).unwrap());
}

fn truncate(disk: &SimFs) {
    let file = disk.open(&database_file(), OpenMode::ReadWrite).unwrap();
    file.set_len(file.len().unwrap() / 2).unwrap();
    file.sync().unwrap();
}

impl World {
    /// Both members read their corrupt row as they start. They serve on, and leave to resync one after the other.
    pub(crate) fn corrupt_rows(&mut self, spared: usize, leader: usize) {
        let hit = others(spared);
        let stored = self.write_random_value(spared);
        self.expect_service(&hit);

        self.log_event(format!("all members but {} have a corrupt row", self.id(spared).0));
        let snapshots = hit.map(|nth| self.machines[nth].snapshots);
        hit.into_iter().for_each(|nth| self.process(nth).keyspace.flush().unwrap());
        hit.into_iter().for_each(|nth| self.stop(nth));
        for nth in hit {
            corrupt(&self.machines[nth].disk, &stored);
            self.machines[nth].has_corrupt_row = true;
            self.start(nth);
        }
        self.expect_service(&ALL);
        self.move_leader(leader);

        self.run_until("both members get a copy", 2 * RECOVERY, |world| {
            let running = world.machines.iter().filter_map(Machine::process).count();
            assert!(running >= 2, "members step out together, and cost the quorum");

            let is_healed = |(nth, before): (usize, usize)| {
                let machine = &world.machines[nth];
                machine.snapshots > before
                    && machine.process().is_some_and(|process| !process.duties.has_met_corruption)
            };
            hit.into_iter().zip(snapshots).all(is_healed).then_some(())
        });
        hit.into_iter().for_each(|nth| self.machines[nth].has_corrupt_row = false);
    }

    /// Returns the end of a value that is acknowledged, and does not compress.
    fn write_random_value(&mut self, nth: usize) -> Vec<u8> {
        loop {
            let write = self.write_key(nth, "corrupted", RANDOM_BYTES, PutLease::Detach, REQUEST_TIMEOUT).unwrap();
            let told = self.run_until("a write ends", RECOVERY, |world| {
                Some(world.ledger.told(write)).filter(|told| *told != Told::Nothing)
            });

            if matches!(told, Told::Acknowledged(_)) && !write.compresses() {
                let value = write.value(RANDOM_BYTES);
                return value[value.len() - RANDOM_BYTES / 2..].to_vec();
            }
        }
    }

    /// Neither member can start, so the third sends its snapshot without a leader.
    pub(crate) fn corrupt_files(&mut self, spared: usize) {
        let hit = others(spared);
        let snapshots = hit.map(|nth| self.machines[nth].snapshots);
        self.log_event(format!("all members but {} have a truncated database file", self.id(spared).0));

        hit.into_iter().for_each(|nth| self.stop(nth));
        for nth in hit {
            truncate(&self.machines[nth].disk);
            self.start(nth);
        }

        self.expect_service(&ALL);
        assert_eq!(
            hit.map(|nth| self.machines[nth].snapshots),
            snapshots.map(|before| before + 1),
            "copies of the state"
        );
    }
}
