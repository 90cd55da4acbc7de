//! Segments made of files that were segments before: what those held never comes back, and is no obstacle.

use super::{
    Bench, DATA, SEGMENT, check_image, contents, dir, file, open, read_all, release_all, segments, spares, trim_all,
};
use crate::fs::sim::{CrashStyle, Fault, FaultKind, Op};
use crate::fs::{FileSystem, OpenMode, SimFs};
use crate::model::types::Position;
use crate::wal::{AppendError, Wal};

/// A WAL that has nothing but its last segment and spare files, filled with frames of this length; so is what the next
/// ones will lie over.
pub(super) fn used(len: usize) -> Bench {
    let mut bench = Bench::new();
    while segments(&bench.disk).len() < 6 {
        bench.append(len).unwrap();
    }
    let end = bench.wal.end();
    trim_all(&mut bench.wal, end).unwrap();
    assert_eq!((spares(&bench.disk), segments(&bench.disk).len()), (5, 1));
    bench
}

/// Appends frames of a length until the last segment is one that was used before and has a frame.
pub(super) fn append_until_used(bench: &mut Bench, len: usize) {
    let before = segments(&bench.disk).len();
    while segments(&bench.disk).len() == before {
        bench.append(len).unwrap();
    }
    assert_ne!(number_of_use(bench), 1);
}

fn number_of_use(bench: &Bench) -> u8 {
    bench.disk.contents(segments(&bench.disk).last().unwrap()).unwrap()[12]
}

#[test]
fn a_log_that_goes_on_and_is_trimmed_makes_no_new_files() {
    let mut bench = used(3000);
    let (files, bytes) = (bench.disk.files().len(), bench.wal.size_bytes());
    bench.disk.set_capacity(bytes);
    bench.disk.reset_counts();
    for number in 17..200 {
        bench.append(3000).unwrap();
        trim_all(&mut bench.wal, Position(number)).unwrap();
    }
    assert_eq!((bench.disk.files().len(), bench.wal.size_bytes()), (files, bytes));
    assert!(number_of_use(&bench) > 10);
    check_image(&bench.disk.crash(CrashStyle::KeepNone, 0), &bench.acknowledged);
}

#[test]
fn every_subset_of_a_frames_sectors_over_old_frames_opens_and_loses_nothing() {
    let mut tried = 0;
    for old in [700, 1500, 3000] {
        for len in [300, 1500, 3000, 4500] {
            let mut bench = used(old);
            append_until_used(&mut bench, old);
            let before = bench.disk.crash(CrashStyle::KeepNone, 0);
            let acknowledged = bench.acknowledged.clone();
            bench.append(len).unwrap();
            let active = segments(&bench.disk).pop().unwrap();
            let (was, whole) = (before.contents(&active).unwrap(), bench.disk.contents(&active).unwrap());
            let differs = |at: &usize| was[*at..at + 512] != whole[*at..at + 512];
            let sectors: Vec<usize> = (0..whole.len()).step_by(512).filter(differs).collect();
            assert_eq!(sectors.len(), bench.acknowledged.last().unwrap().len().div_ceil(DATA));
            for subset in 0..1_u32 << sectors.len() {
                let image = before.crash(CrashStyle::KeepNone, 0);
                for (_, at) in sectors.iter().enumerate().filter(|(number, _)| subset & (1 << number) != 0) {
                    image.damage(&active, *at as u64, &whole[*at..at + 512]).unwrap();
                }
                let wal = check_image(&image, &acknowledged);
                let complete = subset + 1 == 1 << sectors.len();
                assert_eq!(wal.recovery().cut.is_some(), subset != 0 && !complete);
                tried += 1;
            }
        }
    }
    println!("{tried} subsets of sectors tried");
    assert!(tried > 2500);
}

#[test]
fn a_power_cut_before_any_operation_on_used_files_loses_nothing_acknowledged() {
    let mut tried = 0;
    for nth in 1.. {
        let mut bench = used(3000);
        bench.disk.inject(Fault::new(FaultKind::Freeze, nth));
        for number in 17..50 {
            let len = [10, 2000, 5000, 511, 9000][number % 5];
            let appended = bench.append(len).is_ok();
            if !appended || (number % 3 == 0 && trim_all(&mut bench.wal, Position(number as u64 - 2)).is_err()) {
                break;
            }
        }
        for seed in 0..20 {
            let style = [CrashStyle::Sectors, CrashStyle::Pages, CrashStyle::KeepNone, CrashStyle::HeaderBytes];
            let image = bench.disk.crash(style[seed % 4], seed as u64);
            let wal = check_image(&image, &bench.acknowledged);
            assert!(wal.first() >= bench.wal.first(), "a trimmed segment came back");
            let bytes: usize = contents(&image).iter().map(|(_, bytes)| bytes.len()).sum();
            assert_eq!(bytes as u64, wal.size_bytes());
            tried += 1;
        }
        if !bench.disk.is_frozen() {
            break;
        }
    }
    println!("{tried} images opened");
    assert!(tried > 800);
}

#[test]
fn a_flipped_bit_in_a_used_segment_is_corrupt_and_in_a_spare_file_harmless() {
    let mut bench = used(700);
    append_until_used(&mut bench, 700);
    let (active, spare) = (segments(&bench.disk).pop().unwrap(), bench.disk.files().remove(0));
    assert_eq!(spare.extension().unwrap(), "new");
    for byte in (0..SEGMENT).step_by(37) {
        let damaged = bench.disk.restart();
        damaged.flip_bit(&active, byte * 8 + byte % 8).unwrap();
        open(&damaged).expect_err("a flipped bit is noticed");
        let damaged = bench.disk.restart();
        damaged.flip_bit(&spare, byte * 8 + byte % 8).unwrap();
        check_image(&damaged, &bench.acknowledged);
    }
}

#[test]
fn the_next_start_uses_the_files_as_well_and_removes_what_is_none() {
    let mut bench = used(3000);
    let (files, others) = (bench.disk.files().len(), [dir().join("0000000000000900.new"), dir().join("notes.new")]);
    for other in &others {
        bench.disk.open(other, OpenMode::CreateNew).unwrap().allocate(0, SEGMENT).unwrap();
    }
    bench.wal = open(&bench.disk).unwrap();
    assert_eq!(bench.disk.files().len(), files + 1);
    assert!(bench.disk.contents(&others[1]).is_some(), "it is not the log's");
    append_until_used(&mut bench, 3000);
    check_image(&bench.disk, &bench.acknowledged);
}

#[test]
fn files_that_are_kept_are_given_back_when_asked_for_or_in_the_way() {
    let mut bench = used(3000);
    release_all(&mut bench.wal, Position(17), bench.digest).unwrap();
    assert_eq!((spares(&bench.disk), bench.wal.size_bytes()), (0, SEGMENT));
    // They are too short for this frame, and the disk has room for one such segment.
    let mut bench = used(3000);
    bench.disk.set_capacity(bench.wal.size_bytes());
    assert!(bench.append(2 * SEGMENT as usize).is_ok());
    assert!(spares(&bench.disk) < 4);
    assert_eq!(bench.append(9 * SEGMENT as usize), Err(AppendError::Full));
    check_image(&bench.disk.crash(CrashStyle::KeepNone, 0), &bench.acknowledged[..17]);
}

#[test]
fn a_log_keeps_no_more_files_than_it_may() {
    let mut bench = Bench::with(&[3000; 120]);
    let before = bench.wal.size_bytes();
    trim_all(&mut bench.wal, Position(121)).unwrap();
    assert!(before > 30 * SEGMENT && bench.wal.size_bytes() == 24 * SEGMENT);
}

#[test]
fn a_log_keeps_more_files_for_more_changes_in_memory() {
    for (memtable_mib, kept) in [(1, 24), (64, 24), (96, 36), (128, 48)] {
        let bench = Bench::with(&[3000; 200]);
        let mut wal = bench.wal.reusing_for(memtable_mib << 20);
        trim_all(&mut wal, Position(201)).unwrap();
        assert_eq!(wal.size_bytes(), kept * SEGMENT, "{memtable_mib} MiB");
    }
}

#[test]
fn an_error_on_the_way_to_a_used_file_is_final_and_loses_nothing_acknowledged() {
    for op in [Op::Open, Op::Write, Op::Sync, Op::Rename, Op::SyncDir] {
        let mut bench = used(3000);
        // Now the last segment is full.
        assert!(bench.append(3000).is_ok() && bench.append(3000).is_ok());
        bench.disk.inject(Fault::new(FaultKind::Io, 1).on(op));
        let answer = bench.append(3000);
        assert!(matches!(answer, Err(AppendError::Final(_))), "{op:?}: {answer:?}");
        check_image(&bench.disk.crash(CrashStyle::Sectors, 1), &bench.acknowledged);
        check_image(&bench.disk.restart(), &bench.acknowledged);
    }
}

/// Gives the first segment the header of a format without the field for the spacing.
fn set_unspaced_format(disk: &SimFs, format: u8) {
    let mut header = disk.contents(file(1)).unwrap()[..56].to_vec();
    (header[8], header[10]) = (format, 0);
    header.extend_from_slice(&crc32fast::hash(&header).to_le_bytes());
    disk.damage(file(1), 0, &header).unwrap();
}

#[test]
fn a_segment_of_format_2_is_read_and_continued_under_its_own_header() {
    for lengths in [&[][..], &[700, 3000, 0, 1500]] {
        let Bench { disk, acknowledged, digest, .. } = Bench::with(lengths);
        let disk = disk.restart();
        set_unspaced_format(&disk, 2);

        let mut bench = Bench { wal: open(&disk).unwrap(), disk, digest, acknowledged };
        assert_eq!(read_all(&mut bench.wal).len(), lengths.len());
        (0..9).for_each(|_| assert!(bench.append(3000).is_ok()));
        assert_eq!(bench.disk.contents(file(1)).unwrap()[8], 2);
        check_image(&bench.disk.crash(CrashStyle::KeepNone, 0), &bench.acknowledged);
    }
}

#[test]
fn a_segment_of_a_format_that_no_release_wrote_is_refused() {
    let disk = Bench::with(&[700]).disk.restart();
    set_unspaced_format(&disk, 1);
    assert!(matches!(open(&disk), Err(crate::Error::Corrupt { .. })));
}
