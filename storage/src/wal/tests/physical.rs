//! A WAL on a disk that writes 4096 bytes as one, and may lose all of them when the power goes.

use std::sync::Arc;

use super::{Bench, DATA, SEGMENT, check_image, contents, dir, file, open, read_all, segments, trim_all};
use crate::fs::sim::{CrashStyle, Fault, FaultKind, Op, Prng, SimFs};
use crate::fs::{FileSystem, OpenMode};
use crate::model::error::Error;
use crate::model::types::Position;
use crate::wal::{AppendError, LocalWal, Wal};

const PHYSICAL: u64 = 4096;
const TORN: [CrashStyle; 3] = [CrashStyle::Sectors, CrashStyle::Pages, CrashStyle::HeaderBytes];

fn disk() -> SimFs {
    let disk = SimFs::new();
    disk.set_sector_bytes(PHYSICAL);
    disk
}

fn bench(lengths: &[usize]) -> Bench {
    let mut bench = Bench::on(disk(), SEGMENT);
    lengths.iter().for_each(|len| assert!(bench.append(*len).is_ok()));
    bench
}

#[test]
fn each_frame_begins_in_a_physical_sector_of_its_own() {
    let bench = bench(&[10, 3000, 700]);
    let bytes = bench.disk.contents(file(1)).unwrap();
    let hex: String = bytes[..16].iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, "3c53505345474d540300080001000000");
    let mut at = 4096;
    for frame in &bench.acknowledged {
        assert_eq!((bytes[at + 4], &bytes[at + 8..at + 12]), (0xa5, &b"SPF1"[..]));
        let filled = at + frame.len().div_ceil(DATA) * 512;
        at = filled.next_multiple_of(4096);
        assert!(bytes[filled..at].iter().all(|byte| *byte == 0));
    }
    assert_eq!(at as u64, SEGMENT);
}

#[test]
fn a_power_cut_before_any_operation_loses_nothing_acknowledged() {
    let (mut tried, mut cut) = (0, 0);
    for nth in 1.. {
        let mut bench = bench(&[]);
        bench.disk.inject(Fault::new(FaultKind::Freeze, nth));
        for number in 0..40 {
            let len = [10, 2000, 5000, 511, 9000][number % 5];
            let appended = bench.append(len).is_ok();
            if !appended || (number % 6 == 5 && trim_all(&mut bench.wal, Position(number as u64 - 2)).is_err()) {
                break;
            }
        }
        for seed in 0..24 {
            let image = bench.disk.crash(TORN[seed % 3], seed as u64);
            let wal = check_image(&image, &bench.acknowledged);
            assert!(wal.first() >= bench.wal.first(), "a trimmed segment came back");
            cut += u64::from(wal.recovery().cut.is_some());
            tried += 1;
        }
        if !bench.disk.is_frozen() {
            break;
        }
    }
    println!("{tried} images opened, {cut} with a torn frame");
    assert!(tried > 3000 && cut > 300);
}

#[test]
fn a_power_cut_while_the_log_recovers_from_one_loses_nothing_either() {
    let (mut tried, mut cut) = (0, 0);
    for (len, lengths) in [(10, &[700, 2000][..]), (6000, &[700, 2000]), (3000, &[3000, 3000, 3000]), (9000, &[])] {
        let mut bench = bench(lengths);
        let acknowledged = bench.acknowledged.clone();
        bench.disk.inject(Fault::new(FaultKind::Freeze, 1).on(Op::Sync));
        bench.append(len).unwrap_err();
        for seed in 0..60 {
            let torn = bench.disk.crash(TORN[seed % 3], seed as u64);
            for nth in 1.. {
                let process = torn.restart();
                process.inject(Fault::new(FaultKind::Freeze, nth));
                let opened = open(&process).map(|wal| cut += u64::from(wal.recovery().cut.is_some())).is_ok();
                for again in 0..6 {
                    check_image(&process.crash(TORN[again % 3], again as u64), &acknowledged);
                    tried += 1;
                }
                if opened {
                    break;
                }
            }
        }
    }
    println!("{tried} images opened, {cut} starts that cut a torn frame");
    assert!(tried > 5000 && cut > 40);
}

#[test]
fn a_start_leaves_the_last_frame_alone_that_the_disk_has() {
    let bench = bench(&[700, 2000]);
    let image = bench.disk.crash(CrashStyle::KeepNone, 0);
    open(&image).unwrap();
    assert_eq!((image.total().writes, image.total().syncs), (0, 2));
}

#[test]
fn a_frame_whose_physical_sector_is_lost_is_cut_if_it_is_the_last_one_and_damage_if_not() {
    let whole = bench(&[700, 3000, 700]);
    // The first one fills two sectors and six of padding.
    for (at, is_last) in [(4096, false), (8192, false), (12_288, true)] {
        let image = whole.disk.restart();
        image.damage(file(1), at, &[0xab; 4096]).unwrap();
        match open(&image) {
            Ok(wal) => assert!(is_last && wal.recovery().cut == Some((Position(3), PHYSICAL))),
            Err(error) => {
                assert!(!is_last && error.to_string().contains(&format!("0000000000000001.seg at offset {at}")));
            }
        }
    }
}

#[test]
fn a_flipped_bit_anywhere_in_the_log_is_corrupt() {
    let bench = bench(&[700, 3000, 0, 1500, 6000, 300]);
    let mut random = Prng::new(1);
    let mut tried = 0;
    for path in segments(&bench.disk) {
        for byte in (0..SEGMENT).step_by(3) {
            let bit = byte * 8 + random.below(8);
            bench.disk.flip_bit(&path, bit).unwrap();
            assert!(matches!(open(&bench.disk), Err(Error::Corrupt { .. } | Error::WalMismatch { .. })), "{bit}");
            bench.disk.flip_bit(&path, bit).unwrap();
            tried += 1;
        }
    }
    assert!(tried > 10_000, "{tried}");
    check_image(&bench.disk, &bench.acknowledged);
}

#[test]
fn a_disk_that_cannot_be_read_at_all_is_an_error_and_no_torn_frame() {
    let bench = bench(&[700; 3]);
    for nth in 1.. {
        let next = bench.disk.restart();
        next.inject(Fault::new(FaultKind::Io, nth).on(Op::Read).in_file(".seg").lasting());
        match open(&next) {
            Ok(wal) => {
                // Only the look past the cache failed: the frame was written again.
                assert_eq!(wal.end(), Position(4));
                return assert!(nth > 2);
            }
            Err(error) => assert!(error.is_final() || matches!(error, Error::Corrupt { .. }), "{error}"),
        }
        assert_eq!((next.total().changes, next.total().syncs), (0, 0));
    }
}

/// The same files on a disk that writes 4096 bytes as one.
fn moved(disk: &SimFs) -> SimFs {
    let disk = disk.crash(CrashStyle::KeepNone, 0);
    disk.set_sector_bytes(PHYSICAL);
    disk
}

#[test]
fn a_log_from_a_disk_with_smaller_sectors_goes_on_in_a_segment_of_its_own() {
    for lengths in [&[700, 3000, 0, 1500][..], &[]] {
        let old = Bench::with(lengths);
        let disk = moved(&old.disk);
        let mut bench = Bench { wal: open(&disk).unwrap(), disk, digest: old.digest, acknowledged: old.acknowledged };
        assert_eq!(read_all(&mut bench.wal).len(), lengths.len());
        (0..9).for_each(|_| assert!(bench.append(700).is_ok()));
        let units: Vec<u8> = segments(&bench.disk).iter().map(|path| bench.disk.contents(path).unwrap()[10]).collect();
        assert_eq!(units, if lengths.is_empty() { vec![8, 8, 8] } else { vec![1, 8, 8, 8] });
        check_image(&bench.disk.crash(CrashStyle::KeepNone, 0), &bench.acknowledged);
        // Its files are used again, each as suits the disk.
        let end = bench.wal.end();
        trim_all(&mut bench.wal, end).unwrap();
        (0..9).for_each(|_| assert!(bench.append(3000).is_ok()));
        check_image(&bench.disk.crash(CrashStyle::KeepNone, 0), &bench.acknowledged);
    }
}

#[test]
fn a_log_from_a_disk_with_smaller_sectors_goes_on_where_it_is_if_the_disk_is_full() {
    let old = Bench::with(&[700]);
    let disk = moved(&old.disk);
    disk.set_capacity(SEGMENT);
    let mut bench = Bench { wal: open(&disk).unwrap(), disk, digest: old.digest, acknowledged: old.acknowledged };
    assert_eq!(bench.append(700), Ok(Position(2)));
    assert_eq!(bench.append(SEGMENT as usize), Err(AppendError::Full));
    check_image(&bench.disk.crash(CrashStyle::KeepNone, 0), &bench.acknowledged);
}

#[test]
fn creating_a_log_again_over_a_lost_header_works() {
    let disk = disk();
    disk.create_dir(dir()).unwrap();
    let leftover = disk.open(&file(1), OpenMode::CreateNew).unwrap();
    leftover.allocate(0, SEGMENT).unwrap();
    leftover.write_at(0, &[0xab; 4096]).unwrap();
    let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
    assert!(LocalWal::create(fs, dir(), super::ID, SEGMENT).is_ok());
    assert!(contents(&disk).len() == 1);
}
