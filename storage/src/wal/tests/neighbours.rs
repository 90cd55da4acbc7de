//! What lies beside a frame on the disk is not touched by later writes, where nobody says how much the disk writes as
//! one.

use std::collections::BTreeSet;

use super::{ID, dir, frame};
use crate::fs::hooked::HookedFs;
use crate::fs::sim::{Deed, SimFs};
use crate::model::types::{Digest, Position};
use crate::wal::{LocalWal, Wal};

/// What most disks write as one, whatever they say of themselves.
const PHYSICAL: u64 = 4096;

#[test]
fn no_write_touches_a_physical_sector_that_holds_something_acknowledged() {
    const SEGMENT: u64 = 256 << 10;
    let disk = SimFs::new();
    // Unlike the disk, this does not report a sector size.
    let fs = HookedFs::over(&disk, ());
    disk.record();
    let mut wal = LocalWal::create(fs.clone(), dir(), ID, SEGMENT).unwrap();
    let mut digest = Digest::default();
    for number in 1..=300 {
        let len = [10, 300, 1000, 3500, 9000, 70_000][number as usize % 6];
        let mut frame = frame(number, 1, len);
        assert_eq!(wal.append(&mut frame, digest), Ok(Position(number)));
        digest = digest.chain(frame.bytes());
        // A start does no harm either.
        if number % 25 == 0 {
            wal = LocalWal::open(fs.clone(), dir(), ID, SEGMENT).unwrap();
        }
    }
    let tape = disk.take_tape().unwrap();
    // Physical sectors that hold something and were synced, and those written since.
    let (mut kept, mut written) = (BTreeSet::new(), BTreeSet::new());
    for step in tape.steps() {
        match &step.deed {
            Deed::Write(offset, data) => {
                for (at, chunk) in (*offset..).step_by(512).zip(data.chunks(512)) {
                    let sector = (step.path.clone(), at / PHYSICAL);
                    assert!(!kept.contains(&sector), "{} at offset {at}", sector.0.display());
                    if chunk.iter().any(|byte| *byte != 0) {
                        written.insert(sector);
                    }
                }
            }
            Deed::Sync => kept.append(&mut written),
            _ => {}
        }
    }
    assert!(kept.len() > 1000, "{}", kept.len());
}
