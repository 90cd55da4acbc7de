//! The WAL, held against a disk that forgets, tears, fills up and fails.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests may panic")]

mod behind;
mod crash;
mod damage;
mod faults;
mod frame;
mod growth;
mod local;
mod memory;
mod neighbours;
mod physical;
mod reuse;
mod scrub;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::fs::{FileSystem, SimFs};
use crate::model::error::Error;
use crate::model::types::{Digest, MemberId, Position, WalId, WriterId};
use crate::wal::frame::{FrameBuffer, FrameHeader};
use crate::wal::{AppendError, LocalWal, StoredFrame, Wal};

const ID: WalId = WalId(0x1122_3344_5566_7788);
const SEGMENT: u64 = 16 * 1024;
const MIB: u64 = 1 << 20;
/// The bytes of a frame in each sector.
const DATA: usize = 504;

fn dir() -> &'static Path {
    Path::new("/data/log")
}

fn file(first: u64) -> PathBuf {
    dir().join(format!("{first:016}.seg"))
}

fn header(number: u64) -> FrameHeader {
    FrameHeader {
        member: MemberId(1),
        generation: 2,
        writer: WriterId(3),
        number,
        applied: Position(number - 1),
        applied_digest: Digest([9; 16]),
        time_ms: 1_700_000_000_000 + number,
    }
}

/// A frame with one record of `len` equal bytes.
fn frame(number: u64, byte: u8, len: usize) -> FrameBuffer {
    let mut frame = FrameBuffer::new(&header(number));
    frame.push(7, |payload| payload.resize(payload.len() + len, byte));
    frame
}

/// A WAL on a simulated disk, with the bytes of every frame that was acknowledged.
struct Bench {
    disk: SimFs,
    wal: LocalWal,
    digest: Digest,
    acknowledged: Vec<Vec<u8>>,
}

impl Bench {
    fn new() -> Bench {
        Bench::with_segments(SEGMENT)
    }

    fn with_segments(bytes: u64) -> Bench {
        Bench::on(SimFs::new(), bytes)
    }

    fn on(disk: SimFs, bytes: u64) -> Bench {
        let wal = LocalWal::create(Arc::new(disk.clone()), dir(), ID, bytes).unwrap();
        Bench { disk, wal, digest: Digest::default(), acknowledged: Vec::new() }
    }

    /// With frames of these lengths, of zeros.
    fn with(lengths: &[usize]) -> Bench {
        let mut bench = Bench::new();
        lengths.iter().for_each(|len| assert!(bench.append(*len).is_ok()));
        bench
    }

    fn append(&mut self, len: usize) -> Result<Position, AppendError> {
        let number = self.acknowledged.len() as u64 + 1;
        let mut frame = frame(number, 0, len);
        let position = self.wal.append(&mut frame, self.digest)?;
        assert_eq!(position, Position(number));
        let bytes = frame.stamp(ID, position).to_vec();
        self.digest = self.digest.chain(&bytes);
        self.acknowledged.push(bytes);
        Ok(position)
    }
}

/// Forgets all that lies below a position.
fn trim_all(wal: &mut LocalWal, below: Position) -> Result<(), Error> {
    while wal.trim(below)? {}
    Ok(())
}

/// Gives back all that the WAL only keeps.
fn release_all(wal: &mut LocalWal, below: Position, digest: Digest) -> Result<(), Error> {
    while wal.trim(below)? || wal.release(below, digest)? {}
    Ok(())
}

/// The files that are segments.
fn segments(disk: &SimFs) -> Vec<PathBuf> {
    disk.files().into_iter().filter(|path| path.extension().is_some_and(|end| end == "seg")).collect()
}

/// Those that are to become some.
fn spares(disk: &SimFs) -> usize {
    disk.files().len() - segments(disk).len()
}

fn open(disk: &SimFs) -> Result<LocalWal, Error> {
    let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
    LocalWal::open(fs, dir(), ID, SEGMENT)
}

fn read_all(wal: &mut LocalWal) -> Vec<StoredFrame> {
    wal.read(wal.first(), usize::MAX).unwrap()
}

/// Opens an image: every acknowledged frame is there, at most one more, and the WAL goes on.
fn check_image(image: &SimFs, acknowledged: &[Vec<u8>]) -> LocalWal {
    let mut wal = open(image).unwrap_or_else(|error| panic!("an image does not open: {error}"));
    let skip = wal.first().0 as usize - 1;
    let frames = read_all(&mut wal);
    let got: Vec<&[u8]> = frames.iter().map(|frame| &frame.bytes[..]).collect();
    let wanted = &acknowledged[skip.min(acknowledged.len())..];
    assert!(got.len() >= wanted.len() && got.len() <= wanted.len() + 1, "{} frames of {}", got.len(), wanted.len());
    assert!(got.iter().zip(wanted).all(|(got, wanted)| got == wanted), "a frame changed");
    let digest = wal.recovery().digest;
    let end = wal.end();
    assert_eq!(wal.append(&mut frame(end.0, 1, 700), digest), Ok(end));
    wal
}

/// Every file with its bytes, to see that nothing changed.
fn contents(disk: &SimFs) -> Vec<(PathBuf, Vec<u8>)> {
    disk.files().into_iter().map(|path| (path.clone(), disk.contents(&path).unwrap())).collect()
}
