//! Appending, opening again, reading, trimming.

use std::sync::Arc;

use super::{
    Bench, DATA, ID, MIB, SEGMENT, check_image, contents, dir, file, frame, header, open, read_all, release_all,
    segments, spares, trim_all,
};
use crate::fs::sim::CrashStyle;
use crate::fs::{FileSystem, OpenMode, RealFs, SimFs};
use crate::model::error::Error;
use crate::model::types::{Digest, Position, WalId};
use crate::wal::frame::{FrameBuffer, MAX_FRAME_LEN};
use crate::wal::{AppendError, LocalWal, Wal};

#[test]
fn a_log_that_is_opened_again_is_the_same() {
    let mut bench = Bench::with(&[0, 400, 411, 412, 5000, 9000, 20_000, 100]);
    let before = read_all(&mut bench.wal);
    let mut again = open(&bench.disk.crash(CrashStyle::KeepNone, 1)).unwrap();
    assert_eq!(read_all(&mut again), before);
    assert_eq!((again.first(), again.end(), again.id()), (Position(1), Position(9), ID));
    assert_eq!(again.recovery().digest, bench.digest);
    assert_eq!(again.recovery().frames, 8);
    assert_eq!(again.size_bytes(), bench.wal.size_bytes());
    assert_eq!(again.digest_near(Position(1)), Some((Position(1), Digest::default())));
    // Of the second segment the header says it.
    let second = again.digest_near(Position(9)).unwrap();
    assert_eq!(second.0, Position(6));
    let before = bench.acknowledged[..5].iter().fold(Digest::default(), |digest, bytes| digest.chain(bytes));
    assert_eq!(second.1, before);
}

#[test]
fn an_empty_log_opens_and_reads_as_empty() {
    let mut wal = open(&Bench::new().disk).unwrap();
    assert_eq!((wal.first(), wal.end()), (Position(1), Position(1)));
    assert!(wal.read(Position(1), 1000).unwrap().is_empty());
    assert!(wal.read(Position(5), 1000).unwrap().is_empty());
}

#[test]
fn reading_takes_one_frame_at_least_and_about_as_much_as_asked() {
    let mut bench = Bench::with(&[3000; 20]);
    for from in 1..=20 {
        for max_bytes in [0, 1, 3000, 10_000, 1 << 20] {
            let frames = bench.wal.read(Position(from), max_bytes).unwrap();
            let wanted = max_bytes.div_ceil(3109).clamp(1, 21 - from as usize);
            assert_eq!(frames.len(), wanted, "from {from}, {max_bytes} bytes");
            let mut positions = frames.iter().map(|frame| frame.position.0);
            assert!(positions.by_ref().eq(from..from + wanted as u64));
            let bytes = &bench.acknowledged[from as usize - 1..];
            assert!(frames.iter().zip(bytes).all(|(frame, bytes)| frame.bytes == bytes[..]));
        }
    }
}

#[test]
fn reading_on_reads_the_disk_once() {
    let mut bench = Bench::with(&[3000; 40]);
    let before = bench.wal.bytes_read();
    let mut from = Position(1);
    while from < bench.wal.end() {
        from = Position(from.0 + bench.wal.read(from, 30_000).unwrap().len() as u64);
    }
    let read = bench.wal.bytes_read() - before;
    assert!(read <= 2 * bench.wal.size_bytes(), "{read} bytes");
}

#[test]
fn trimming_takes_whole_segments_and_never_the_active_one() {
    let mut bench = Bench::with(&[3000; 20]);
    let count = segments(&bench.disk).len();
    assert_eq!(count, 7);
    assert_eq!(bench.wal.trim(Position(3)), Ok(false));
    assert_eq!(bench.wal.first(), Position(1));
    assert_eq!(bench.wal.trim(Position(4)), Ok(false));
    assert_eq!((bench.wal.first(), segments(&bench.disk).len()), (Position(4), count - 1));
    let before = bench.acknowledged[..3].iter().fold(Digest::default(), |digest, bytes| digest.chain(bytes));
    assert_eq!(bench.wal.digest_near(Position(4)), Some((Position(4), before)));
    assert!(matches!(bench.wal.read(Position(3), 1), Err(Error::WalMismatch { position: Position(3), .. })));
    for left in (1..count - 1).rev() {
        assert_eq!((bench.wal.trim(Position(1000)), segments(&bench.disk).len()), (Ok(left > 1), left));
    }
    assert_eq!((bench.wal.first(), segments(&bench.disk).len()), (Position(19), 1));
    assert_eq!((spares(&bench.disk), bench.wal.size_bytes()), (count - 1, count as u64 * SEGMENT));
    let mut wal = check_image(&bench.disk.crash(CrashStyle::KeepNone, 0), &bench.acknowledged);
    assert_eq!(wal.read(Position(19), 1).unwrap().len(), 1);
}

#[test]
fn a_frame_above_the_limit_is_refused_and_one_at_the_limit_fits() {
    let mut bench = Bench::new();
    let payload = MAX_FRAME_LEN - frame(1, 0, 0).len();
    let size = MAX_FRAME_LEN + 1;
    assert_eq!(bench.append(payload + 1), Err(AppendError::TooLarge { size, limit: MAX_FRAME_LEN }));
    assert!(bench.append(payload).is_ok() && bench.append(10).is_ok() && bench.append(payload).is_ok());
    check_image(&bench.disk.crash(CrashStyle::KeepNone, 0), &bench.acknowledged);
}

#[test]
fn a_value_cannot_pass_for_a_frame() {
    // The record's payload begins 105 bytes into the frame: at every shift, a good frame of a later position in the
    // value.
    let evil = frame(9, 0, 40).stamp(ID, Position(9)).to_vec();
    for shift in 0..DATA {
        let mut bench = Bench::with(&[100]);
        let mut victim = FrameBuffer::new(&header(2));
        victim.push(1, |payload| {
            payload.resize(payload.len() + DATA + shift, 0xa5);
            payload.extend_from_slice(&evil);
            payload.resize(payload.len() + 600, 0);
        });
        bench.wal.append(&mut victim, bench.digest).unwrap();
        // The frame starts in the second sector after the header; its last sector did not reach the disk.
        let sectors = victim.len().div_ceil(DATA) as u64;
        bench.disk.zero(file(1), 4096 + 512 + (sectors - 1) * 512, 512).unwrap();
        let wal = check_image(&bench.disk, &bench.acknowledged);
        assert_eq!(wal.recovery().cut, Some((Position(2), (sectors - 1) * 512)));
    }
}

#[test]
fn create_does_not_touch_a_log_with_frames() {
    let create = |disk: &SimFs| LocalWal::create(Arc::new(disk.clone()), dir(), WalId(2), SEGMENT);
    let bench = Bench::with(&[10]);
    let before = contents(&bench.disk);
    assert!(matches!(create(&bench.disk), Err(Error::Io { .. })));
    assert_eq!(contents(&bench.disk), before);
    // One that was created and never used is no loss.
    assert_eq!(create(&Bench::new().disk).unwrap().id(), WalId(2));
    // Nor is one whose header was being written; but what no creation can have left is.
    let header = Bench::new().disk.contents(file(1)).unwrap()[..60].to_vec();
    for (head, harmless) in [(&header[..20], true), (&b"something else"[..], false)] {
        let disk = SimFs::new();
        disk.create_dir(dir()).unwrap();
        let leftover = disk.open(&file(1), OpenMode::CreateNew).unwrap();
        leftover.allocate(0, 2 * SEGMENT).unwrap();
        leftover.write_at(0, head).unwrap();
        let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
        assert_eq!(LocalWal::create(fs, dir(), ID, SEGMENT).is_ok(), harmless, "{head:?}");
    }
}

#[test]
fn a_log_can_begin_where_another_history_ends() {
    let disk = SimFs::new();
    let digest = Digest([3; 16]);
    let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
    let mut wal = LocalWal::create_at(fs, dir(), ID, SEGMENT, Position(70), digest).unwrap();
    assert_eq!(wal.recovery().digest, digest);
    assert_eq!(wal.append(&mut frame(1, 0, 10), digest), Ok(Position(70)));
    let wal = open(&disk).unwrap();
    assert_eq!((wal.first(), wal.end()), (Position(70), Position(71)));
    assert_eq!(wal.digest_near(Position(70)), Some((Position(70), digest)));
}

#[test]
fn foreign_and_newer_logs_are_refused_with_both_numbers() {
    let bench = Bench::with(&[10]);
    let before = contents(&bench.disk);
    let fs: Arc<dyn FileSystem> = Arc::new(bench.disk.clone());
    let error = LocalWal::open(fs, dir(), WalId(0xabc), SEGMENT).unwrap_err().to_string();
    assert!(error.contains("log 1122334455667788, expected 0000000000000abc"), "{error}");
    assert_eq!(contents(&bench.disk), before);

    let mut header = bench.disk.contents(file(1)).unwrap()[..60].to_vec();
    header[8] = 4;
    let crc = crc32fast::hash(&header[..56]);
    header[56..].copy_from_slice(&crc.to_le_bytes());
    bench.disk.damage(file(1), 0, &header).unwrap();
    let before = contents(&bench.disk);
    let error = open(&bench.disk).unwrap_err().to_string();
    assert!(error.contains("has format 4, this version reads up to 3"), "{error}");
    assert_eq!(contents(&bench.disk), before);
}

#[test]
fn the_header_of_a_segment_is_pinned() {
    let bench = Bench::with(&[3000; 4]);
    let bytes = bench.disk.contents(file(4)).unwrap();
    let hex: String = bytes[..56].iter().map(|byte| format!("{byte:02x}")).collect();
    let digest = bench.acknowledged[..3].iter().fold(Digest::default(), |digest, bytes| digest.chain(bytes));
    let wanted = format!("3c53505345474d54030001000100000088776655443322110400000000000000{digest:?}0040000000000000");
    assert_eq!(hex, wanted);
    assert_eq!(bytes[56..60], crc32fast::hash(&bytes[..56]).to_le_bytes());
    assert!(bytes[60..4096].iter().all(|byte| *byte == 0));
    for (sector, tag) in [(4096, 0xa5), (4608, 0x5a)] {
        let crc = crc32fast::hash(&bytes[sector + 4..sector + 512]).to_le_bytes();
        assert_eq!(bytes[sector..sector + 8], [crc, [tag, 1, 0, 0]].concat());
    }
    assert_eq!(&bytes[4104..4108], b"SPF1");
}

#[test]
fn large_frames_get_long_segments_where_there_is_room_until_none_is_needed() {
    let mut bench = Bench::with_segments(MIB);
    let lengths = |bench: &Bench| contents(&bench.disk).iter().map(|(_, bytes)| bytes.len() as u64).collect::<Vec<_>>();
    (0..4).for_each(|_| assert!(bench.append(300_000).is_ok()));
    assert_eq!(lengths(&bench), [MIB, 4 * MIB]);
    // Part of it is needed still.
    release_all(&mut bench.wal, Position(4), bench.digest).unwrap();
    assert_eq!(lengths(&bench), [4 * MIB]);
    release_all(&mut bench.wal, Position(5), bench.digest).unwrap();
    assert_eq!((lengths(&bench), bench.wal.first()), (vec![MIB], Position(5)));
    // No room for a long one.
    bench.disk.set_capacity(3 * MIB);
    (0..4).for_each(|_| assert!(bench.append(300_000).is_ok()));
    assert_eq!(lengths(&bench), [MIB, MIB]);
    check_image(&bench.disk.crash(CrashStyle::KeepNone, 0), &bench.acknowledged);
}

#[test]
fn frames_that_fill_a_short_segment_share_a_long_one() {
    const SHORT: u64 = 64 << 10;
    let mut bench = Bench::with_segments(SHORT);
    (0..5).for_each(|_| assert!(bench.append(60_000).is_ok()));
    let lengths: Vec<_> = contents(&bench.disk).iter().map(|(_, bytes)| bytes.len() as u64).collect();
    assert_eq!(lengths, [SHORT, 4 * SHORT]);
}

#[test]
fn the_log_works_on_a_real_disk() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("log");
    let mut wal = LocalWal::create(Arc::new(RealFs), &dir, ID, 1 << 20).unwrap();
    let mut digest = Digest::default();
    for number in 1..=30 {
        let mut frame = frame(number, 0, 100_000);
        let position = wal.append(&mut frame, digest).unwrap();
        digest = digest.chain(frame.stamp(ID, position));
    }
    trim_all(&mut wal, Position(12)).unwrap();
    let before = read_all(&mut wal);
    drop(wal);
    let mut wal = LocalWal::open(Arc::new(RealFs), &dir, ID, 1 << 20).unwrap();
    assert_eq!((wal.first(), wal.end(), wal.recovery().digest), (Position(10 + 1), Position(31), digest));
    assert_eq!(read_all(&mut wal), before);
}
