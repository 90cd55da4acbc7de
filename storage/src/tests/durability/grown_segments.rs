//! A keyspace with the standard options, whose segments follow the load.

use super::*;
use crate::fs::FileSystem;
use crate::fs::sim::CrashStyle;
use crate::keyspace::lifecycle::monitor::QUIET_CHECKS;

const MIB: u64 = 1 << 20;
/// Each put is a frame that may leave its value in the WAL, and is not bulky.
const VALUE_BYTES: usize = 100_000;
/// The puts that fill the segment of 16 MiB, which comes before the first of 64 MiB.
const RAMP: u64 = 165;

fn open(machine: &Machine) -> Keyspace {
    Keyspace::open(&dir(), Options::standard(), machine.environment()).unwrap()
}

fn fill(keyspace: &Keyspace, numbers: std::ops::Range<u64>) {
    let value = Bytes::from(kit::Rng::new(1).bytes(VALUE_BYTES));
    numbers.for_each(|number| drop(keyspace.put(put(&number.to_string(), value.clone())).wait().unwrap()));
}

/// The lengths of the files with one of these endings, in MiB.
fn lengths(machine: &Machine, endings: &[&str]) -> Vec<u64> {
    let has_ending = |path: &PathBuf| endings.iter().any(|ending| path.to_str().unwrap().ends_with(ending));
    let files = machine.disk.files().into_iter().filter(has_ending);
    files.filter_map(|path| Some(machine.disk.metadata(&path).unwrap()?.len / MIB)).collect()
}

fn await_lengths(machine: &Machine, endings: &[&str], expected: &[u64]) {
    let deadline = std::time::Instant::now() + Duration::from_secs(60);
    while lengths(machine, endings) != expected {
        assert!(std::time::Instant::now() < deadline, "{:?}", lengths(machine, endings));
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn after_a_burst_an_idle_store_has_one_short_segment_and_the_usual_ballast() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    fill(&keyspace, 0..RAMP + 45);
    assert_eq!(lengths(&machine, &[".seg"]), [4, 16, 64]);
    await_lengths(&machine, &["ballast"], &[64 + 48]);

    keyspace.flush().unwrap();
    (0..QUIET_CHECKS).for_each(|_| super::lost_files::look(&keyspace));
    await_lengths(&machine, &[".seg", ".new"], &[4]);
    await_lengths(&machine, &["ballast"], &[64]);
}

#[test]
fn an_orderly_stop_leaves_no_long_segment() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    fill(&keyspace, 0..45);
    keyspace.close().unwrap();
    assert_eq!(lengths(&machine, &[".seg", ".new"]), [4]);
    assert_eq!(open(&machine).revision(), Revision(46));
}

#[test]
fn an_orderly_stop_keeps_the_short_files_for_reuse() {
    let machine = Machine::new(1);
    // These values are too small to stay in the WAL.
    let value = Bytes::from(vec![7; 3000]);
    let write = |keyspace: &Keyspace, frames: usize| {
        let success: Vec<_> = (0..32).map(|number| Op::Put(put(&number.to_string(), value.clone()))).collect();
        let txn = Txn { compares: Vec::new(), success, failure: Vec::new() };
        (0..frames).for_each(|_| drop(keyspace.txn(txn.clone()).wait().unwrap()));
    };

    let fixed = Options::standard().with_segment_bytes(4 * MIB);
    let keyspace = Keyspace::open(&dir(), fixed, machine.environment()).unwrap();
    write(&keyspace, 100);
    keyspace.close().unwrap();
    assert_eq!(lengths(&machine, &[".seg", ".new"]), [4, 4, 4]);

    let keyspace = open(&machine);
    write(&keyspace, 45);
    assert_eq!(lengths(&machine, &[".seg"]), [4, 16]);
    keyspace.close().unwrap();
    assert_eq!(lengths(&machine, &[".seg", ".new"]), [4, 4, 4]);
}

mod slow {
    use super::*;

    #[test]
    fn a_part_leaves_its_values_in_a_long_segment_of_which_it_fills_little() {
        let machine = Machine::new(1);
        let keyspace = open(&machine);
        fill(&keyspace, 0..RAMP + 100);
        keyspace.flush().unwrap();
        assert_eq!(lengths(&machine, &[".seg"]).last(), Some(&64));
        let in_wal = keyspace.inner.shared.db().used_files().value_bytes();
        assert_eq!(in_wal, (RAMP + 100) * VALUE_BYTES as u64);

        let keyspace = open(&machine.after_power_cut(CrashStyle::Sectors));
        assert_eq!(get(&keyspace, &(RAMP + 99).to_string()).unwrap().value.len(), VALUE_BYTES);
        keyspace.verify().unwrap();
    }

    #[test]
    fn earlier_long_segments_stay_while_half_of_them_is_used() {
        let machine = Machine::new(1);
        let keyspace = open(&machine);
        fill(&keyspace, 0..RAMP + 1100);
        for number in (0..RAMP + 1100).step_by(5) {
            keyspace.delete_range(delete(&number.to_string())).wait().unwrap();
        }
        let revision = keyspace.revision();
        keyspace.compact(revision.0).wait().unwrap();
        keyspace.maintenance().wait_swept(revision).unwrap();

        (0..2).for_each(|_| keyspace.flush().unwrap());
        // The last long segment leaves the WAL first, and is a value file until its values are relocated.
        await_lengths(&machine, &[".seg", ".new"], &[4]);
        await_lengths(&machine, &[".val"], &[4, 16, 64]);
        keyspace.close().unwrap();
        assert_eq!(lengths(&machine, &[".val"]), [4, 16, 64]);
    }

    #[test]
    fn the_last_long_segment_of_a_burst_does_not_stay_as_a_value_file() {
        let machine = Machine::new(1);
        let keyspace = open(&machine);
        fill(&keyspace, 0..RAMP + 400);
        keyspace.flush().unwrap();
        // The long segment is more than half full.
        assert!(keyspace.inner.shared.db().used_files().value_bytes() > (4 + 16 + 32) * MIB);

        keyspace.flush().unwrap();
        await_lengths(&machine, &[".seg", ".new"], &[4]);
        await_lengths(&machine, &[".val"], &[4, 16]);
        assert_eq!(get(&keyspace, &(RAMP + 399).to_string()).unwrap().value.len(), VALUE_BYTES);
    }
}
