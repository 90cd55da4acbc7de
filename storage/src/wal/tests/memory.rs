//! What the WAL in memory does on a bad day.

use super::{ID, frame};
use crate::model::error::Error;
use crate::model::types::{Digest, Position};
use crate::wal::frame::{Frame, MAX_FRAME_LEN};
use crate::wal::{AppendError, MemoryWal, Trick, Wal};

/// The numbers that the writer gave to the frames, in the WAL's order; positions and stamps are checked.
fn numbers(wal: &MemoryWal) -> Vec<u64> {
    let mut wal = wal.clone();
    let frames = wal.read(wal.first(), usize::MAX).unwrap();
    let checked = frames.iter().zip(wal.first().0..).map(|(stored, position)| {
        let frame = Frame::decode(&stored.bytes).unwrap();
        assert_eq!((frame.wal, frame.position, stored.position), (ID, Position(position), Position(position)));
        frame.header.number
    });
    checked.collect()
}

fn append(wal: &MemoryWal, number: u64) -> Result<Position, AppendError> {
    wal.clone().append(&mut frame(number, 1, 10), Digest::default())
}

/// Appends frames 1, 2, 3 ... with these tricks; the answers and the WAL afterwards.
fn play(tricks: &[Trick]) -> (Vec<Result<u64, AppendError>>, Vec<u64>) {
    let wal = MemoryWal::new(ID);
    tricks.iter().for_each(|trick| wal.play(*trick));
    let answers = (1..=tricks.len() as u64).map(|number| append(&wal, number).map(|position| position.0)).collect();
    (answers, numbers(&wal))
}

#[test]
fn a_process_that_starts_again_finds_the_same_log() {
    let wal = MemoryWal::new(ID);
    assert_eq!((wal.first(), wal.end()), (Position(1), Position(1)));
    assert_eq!((append(&wal, 1), append(&wal, 2)), (Ok(Position(1)), Ok(Position(2))));
    let mut again = wal.clone();
    drop(wal);
    assert_eq!((again.end(), numbers(&again)), (Position(3), vec![1, 2]));
    assert_eq!(again.read(Position(1), 1).unwrap().len(), 1);
    assert!(again.read(Position(3), 1).unwrap().is_empty() && again.size_bytes() > 200);
    let size = MAX_FRAME_LEN + 1;
    let mut large = frame(1, 0, size - frame(1, 0, 0).len());
    let limit = MAX_FRAME_LEN;
    assert_eq!(again.append(&mut large, Digest::default()), Err(AppendError::TooLarge { size, limit }));
}

#[test]
fn tricks_do_what_they_say() {
    use AppendError::{Full, Unknown};
    use Trick::{Delay, LoseAnswer, None as Plain, Repeat};
    let lost = LoseAnswer { appended: true };
    let gone = LoseAnswer { appended: false };
    assert_eq!(play(&[lost, Plain]), (vec![Err(Unknown), Ok(2)], vec![1, 2]));
    assert_eq!(play(&[gone, Plain]), (vec![Err(Unknown), Ok(1)], vec![2]));
    assert_eq!(play(&[Repeat { calls: 0 }, Plain]), (vec![Ok(1), Ok(3)], vec![1, 1, 2]));
    assert_eq!(play(&[Repeat { calls: 1 }, Plain, Plain]), (vec![Ok(1), Ok(2), Ok(4)], vec![1, 2, 1, 3]));
    assert_eq!(play(&[Delay { calls: 1 }, Plain, Plain]), (vec![Err(Unknown), Ok(1), Ok(3)], vec![2, 1, 3]));
    // Here the call that fetches it is the read at the end.
    assert_eq!(play(&[Delay { calls: 2 }, Plain]), (vec![Err(Unknown), Ok(1)], vec![2, 1]));
    assert_eq!(play(&[Delay { calls: 3 }, Plain]), (vec![Err(Unknown), Ok(1)], vec![2]));
    assert_eq!(play(&[Trick::Full, Plain]), (vec![Err(Full), Ok(1)], vec![2]));
}

#[test]
fn a_full_log_takes_frames_again_and_a_failed_one_never() {
    let wal = MemoryWal::new(ID);
    wal.set_full(true);
    assert_eq!((append(&wal, 1), append(&wal, 1)), (Err(AppendError::Full), Err(AppendError::Full)));
    wal.set_full(false);
    assert_eq!(append(&wal, 1), Ok(Position(1)));
    wal.fail();
    assert!(matches!(append(&wal, 2), Err(AppendError::Final(Error::Io { .. }))));
    assert!(wal.clone().read(Position(1), 1).is_err() && wal.clone().trim(Position(1)).is_err());
}

#[test]
fn rewritten_history_is_valid_and_has_another_digest() {
    let wal = MemoryWal::new(ID);
    (1..=3).for_each(|number| assert!(append(&wal, number).is_ok()));
    let digest = |wal: &MemoryWal| {
        let frames = wal.clone().read(Position(1), usize::MAX).unwrap();
        frames.iter().fold(Digest::default(), |digest, frame| digest.chain(&frame.bytes))
    };
    let before = digest(&wal);
    assert!(wal.rewrite(Position(2)) && !wal.rewrite(Position(4)) && !wal.rewrite(Position(0)));
    assert_ne!(digest(&wal), before);
    assert_eq!(numbers(&wal), [1, 2, 3]);
    assert!(wal.rewrite_with(Position(2), &mut frame(9, 1, 1)));
    assert_eq!(numbers(&wal), [1, 9, 3]);
    wal.forget_from(Position(3));
    assert_eq!((numbers(&wal), wal.end()), (vec![1, 9], Position(3)));
}

#[test]
fn trimming_keeps_the_digest_before_the_first_frame() {
    let mut wal = MemoryWal::new(ID);
    (1..=5).for_each(|number| assert!(append(&wal, number).is_ok()));
    let frames = wal.read(Position(1), usize::MAX).unwrap();
    let before = frames[..3].iter().fold(Digest::default(), |digest, frame| digest.chain(&frame.bytes));
    wal.trim(Position(4)).unwrap();
    assert_eq!((wal.first(), wal.end()), (Position(4), Position(6)));
    assert_eq!(wal.digest_near(Position(6)), Some((Position(4), before)));
    assert!(matches!(wal.read(Position(3), 1), Err(Error::WalMismatch { position: Position(3), .. })));
    wal.trim(Position(100)).unwrap();
    assert_eq!((wal.first(), wal.end()), (Position(6), Position(6)));
    assert_eq!(append(&wal, 6), Ok(Position(6)));
}

#[test]
fn chaos_follows_from_its_seed_and_never_breaks_the_log_itself() {
    let run = |seed| {
        let wal = MemoryWal::new(ID);
        wal.chaos(seed, 40);
        let answers: Vec<_> = (1..=200).map(|number| append(&wal, number)).collect();
        (answers, numbers(&wal))
    };
    let mut unknown = 0;
    for seed in 0..20 {
        let (answers, numbers) = run(seed);
        assert_eq!(run(seed), (answers.clone(), numbers.clone()));
        for (answer, number) in answers.iter().zip(1..) {
            match answer {
                Ok(position) => assert_eq!(numbers[position.0 as usize - 1], number),
                Err(AppendError::Full) => assert!(!numbers.contains(&number)),
                Err(AppendError::Unknown) => unknown += 1,
                Err(other) => panic!("{other:?}"),
            }
        }
    }
    assert!(unknown > 400);
}
