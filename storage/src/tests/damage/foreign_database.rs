//! A salvage of a directory whose database file is another store's.

use super::salvaging::{roomy, salvaged};
use super::*;
use crate::fs::sim::CrashStyle;
use crate::fs::{FileSystem, OpenMode};

/// A store that has flushed this many puts, and then lost power.
fn store(seed: u64, puts: usize) -> Machine {
    let machine = Machine::new(seed);
    let keyspace = Keyspace::open(&dir(), roomy(), machine.environment()).unwrap();
    for number in 0..puts {
        keyspace.put(put(&number.to_string(), seed.to_string())).wait().unwrap();
    }
    keyspace.flush().unwrap();
    machine.after_power_cut(CrashStyle::KeepNone)
}

#[test]
fn a_salvage_refuses_another_stores_database_file_whether_it_is_behind_level_or_ahead() {
    let path = dir().join("base.redb");
    for foreign_puts in [3, 5, 9] {
        let machine = store(1, 5);
        let own = machine.disk.contents(&path).unwrap();
        let replace_file = |bytes: &[u8]| {
            machine.disk.remove(&path).unwrap();
            machine.disk.open(&path, OpenMode::CreateNew).unwrap().write_at(0, bytes).unwrap();
        };

        replace_file(&store(2, foreign_puts).disk.contents(&path).unwrap());
        let refusal = salvaged(&machine);
        let names_cause = |reason: &str| reason.contains("base.redb belongs to another store");
        assert!(matches!(&refusal, Err(Error::WalMismatch { reason, .. }) if names_cause(reason)), "{refusal:?}");

        replace_file(&own);
        let report = salvaged(&machine).unwrap();
        assert_eq!((report.keys, report.lost.len()), (5, 0));
    }
}
