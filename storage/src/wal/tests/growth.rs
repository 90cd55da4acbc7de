//! Segments that follow the load, at a small scale: 16 KiB stand for the standard 4 MiB.

use std::sync::Arc;

use super::{Bench, SEGMENT, check_image, segments, spares, trim_all};
use crate::fs::SimFs;
use crate::fs::sim::CrashStyle;
use crate::model::options::Options;
use crate::tests::TestClock;
use crate::wal::Wal;

const LONGEST: u64 = 16 * SEGMENT;
const WAL_BYTES_MAX: u64 = 44 * SEGMENT;
const FRAME: usize = 3000;
const MINUTE_MS: u64 = 60_000;

fn growing(options: &Options) -> (Bench, Arc<TestClock>) {
    let clock = Arc::<TestClock>::default();
    let bench = Bench::new();
    let wal = bench.wal.timed(clock.clone(), Arc::default()).growing(options, WAL_BYTES_MAX);
    (Bench { wal, ..bench }, clock)
}

/// Appends frames, and trims all but the last 40 as a flush would.
fn load(bench: &mut Bench, frames: usize) {
    for _ in 0..frames {
        let position = bench.append(FRAME).unwrap();
        trim_all(&mut bench.wal, crate::Position(position.0.saturating_sub(40))).unwrap();
    }
}

fn lengths(disk: &SimFs) -> Vec<u64> {
    disk.files().iter().map(|file| disk.contents(file).unwrap().len() as u64).collect()
}

#[test]
fn a_busy_log_syncs_less_and_reuses_its_long_files() {
    let syncs_beside_frames = |options: &Options| {
        let (mut bench, _) = growing(options);
        load(&mut bench, 300);
        let files = (bench.disk.files().len(), bench.wal.size_bytes());
        bench.disk.set_capacity(files.1);
        bench.disk.reset_counts();

        load(&mut bench, 400);
        assert_eq!((bench.disk.files().len(), bench.wal.size_bytes()), files);
        assert!(files.1 <= WAL_BYTES_MAX);
        let syncs = bench.disk.total().syncs - 400;
        check_image(&bench.disk.crash(CrashStyle::KeepNone, 0), &bench.acknowledged);
        syncs
    };
    let fixed = Options::standard().with_segment_bytes(Options::standard().segment_bytes);
    let (grown, fixed) = (syncs_beside_frames(&Options::standard()), syncs_beside_frames(&fixed));
    assert!(grown * 12 < fixed, "{grown} and {fixed}");
}

#[test]
fn only_a_lasting_load_gets_the_longest_segment() {
    let (mut bench, _) = growing(&Options::standard());
    (0..40).for_each(|_| assert!(bench.append(FRAME).is_ok()));
    assert_eq!(lengths(&bench.disk), [SEGMENT, 4 * SEGMENT, LONGEST]);
}

#[test]
fn little_free_space_or_little_load_keeps_segments_short() {
    let (mut bench, _) = growing(&Options::standard());
    bench.disk.set_capacity(64 * SEGMENT);
    load(&mut bench, 100);
    assert!(lengths(&bench.disk).iter().all(|len| *len == SEGMENT));

    let (mut bench, clock) = growing(&Options::standard());
    for _ in 0..100 {
        clock.advance(MINUTE_MS);
        load(&mut bench, 1);
    }
    assert!(lengths(&bench.disk).iter().all(|len| *len == SEGMENT));
}

#[test]
fn a_quiet_log_gives_its_long_files_up_and_survives_a_power_cut_at_any_step() {
    let (mut bench, clock) = growing(&Options::standard());
    while spares(&bench.disk) < 2 || bench.wal.size_bytes() < 2 * LONGEST || segments(&bench.disk).len() > 1 {
        load(&mut bench, 1);
    }
    assert!(!bench.wal.awaits_shortening() && bench.wal.end_of_long_segments().is_none());

    clock.advance(MINUTE_MS);
    assert!(bench.wal.awaits_shortening());
    let before = bench.acknowledged.clone();
    bench.disk.record();
    let position = bench.append(100).unwrap();
    assert_eq!((bench.wal.awaits_shortening(), bench.wal.end_of_long_segments()), (false, Some(position)));
    trim_all(&mut bench.wal, position).unwrap();
    assert!(lengths(&bench.disk).iter().all(|len| *len == SEGMENT));
    assert_eq!(bench.wal.end_of_long_segments(), None);

    let tape = bench.disk.take_tape().unwrap();
    let mut player = tape.play();
    for step in 1..=tape.steps().len() {
        player.advance_to(step);
        for style in [CrashStyle::KeepNone, CrashStyle::Sectors] {
            check_image(&player.crash(style, step as u64), &before);
        }
    }
}

#[test]
fn on_a_full_volume_a_quiet_log_stays_in_its_long_segment_and_tries_again_later() {
    let (mut bench, clock) = growing(&Options::standard());
    (0..10).for_each(|_| assert!(bench.append(FRAME).is_ok()));
    assert_eq!(lengths(&bench.disk), [SEGMENT, 4 * SEGMENT]);
    bench.disk.set_capacity(bench.wal.size_bytes());

    clock.advance(MINUTE_MS);
    bench.append(100).unwrap();
    assert!(!bench.wal.awaits_shortening());

    bench.disk.set_capacity(u64::MAX);
    clock.advance(MINUTE_MS);
    bench.append(100).unwrap();
    assert_eq!(lengths(&bench.disk), [SEGMENT, 4 * SEGMENT, SEGMENT]);
}
