//! Checks the stored WAL for corruption in steps, while frames are appended and segments removed.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::fs::{FileSystem, OpenMode};
use crate::model::error::Error;
use crate::model::types::{Digest, Position, WalId};
use crate::wal::local::read_buffer::ReadBuffer;
use crate::wal::local::recover;
use crate::wal::local::recover::file_location;
use crate::wal::local::segment::{self, FRAMES_AT, HeaderSector, error_at};

/// A walk over the frames of a WAL, from its first segment to a position that is known to be durable.
#[derive(Debug)]
pub(crate) struct WalScrub {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    id: WalId,
    at: Option<ScrubCursor>,
    /// The end of the walk: the durable position when the walk began.
    upto: Position,
}

/// Where a walk resumes.
#[derive(Clone, Debug)]
struct ScrubCursor {
    /// The segment's name.
    segment: Position,
    offset: u64,
    /// The position expected at `offset`.
    next: Position,
    /// The chain's value before that frame; `None` after corruption, until the next segment header supplies it.
    digest: Option<Digest>,
}

/// The result of a step.
#[derive(Debug, Default)]
pub(crate) struct WalScrubbed {
    pub(crate) frames: u64,
    pub(crate) bytes_read: u64,
    pub(crate) damage: Vec<WalCorruption>,
    pub(crate) done: bool,
}

/// A corrupt range of the WAL.
#[derive(Debug)]
pub(crate) struct WalCorruption {
    /// The first affected frame.
    pub(crate) from: Position,
    /// The last frame that may be affected. After a bad frame, the start of the next one is unknown.
    pub(crate) upto: Position,
    pub(crate) error: Error,
}

impl WalScrub {
    pub(crate) fn new(fs: Arc<dyn FileSystem>, dir: &Path, id: WalId) -> WalScrub {
        WalScrub { fs, dir: dir.to_owned(), id, at: None, upto: Position(0) }
    }

    /// Checks about `bytes_max` of frames. The walk ends at the `durable` of its first step. The result lists both
    /// corruption and read errors.
    pub(crate) fn step(&mut self, durable: Position, bytes_max: usize) -> WalScrubbed {
        let mut did = WalScrubbed::default();
        let at = self.at.take();
        if at.is_none() {
            self.upto = durable;
        }
        let upto = self.upto;
        match self.walk(at.clone(), upto, bytes_max, &mut did) {
            Ok(on) => self.at = on,
            // This ends the walk; the next walk checks the rest.
            Err(error) => did.damage.push(WalCorruption { from: at.map_or(Position(0), |at| at.next), upto, error }),
        }
        did.done = self.at.is_none();
        did
    }

    fn walk(
        &self,
        at: Option<ScrubCursor>,
        upto: Position,
        bytes_max: usize,
        did: &mut WalScrubbed,
    ) -> Result<Option<ScrubCursor>, Error> {
        let names = recover::list(&*self.fs, &self.dir)?;
        // Skip segments removed since the last step: the database file contains their changes.
        let from = at.as_ref().map_or(Position(0), |at| at.segment);
        let mut rest = names.iter().skip_while(|(name, _)| *name < from).peekable();
        let mut at = at.filter(|at| rest.peek().is_some_and(|(name, _)| *name == at.segment));
        while let Some(&(name, ref path)) = rest.next() {
            if name > upto {
                return Ok(None);
            }
            let end = rest.peek().map_or(Position(u64::MAX), |(next, _)| *next).min(upto.next());
            match self.segment((name, path.clone()), at.take(), end, bytes_max, did)? {
                Walked::Over(digest) => at = rest.peek().map(|(next, _)| ScrubCursor::of(*next, digest)),
                Walked::Pause(cursor) => return Ok(Some(cursor)),
            }
        }
        Ok(None)
    }

    /// The frames of one segment below `end`.
    fn segment(
        &self,
        (name, path): (Position, PathBuf),
        at: Option<ScrubCursor>,
        end: Position,
        bytes_max: usize,
        did: &mut WalScrubbed,
    ) -> Result<Walked, Error> {
        let file = match self.fs.open(&path, OpenMode::Read) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Walked::Over(None)),
            file => file.map_err(|error| error_at("opening", &path, &error))?,
        };
        let known = did.damage.len();
        let mut at = at.unwrap_or(ScrubCursor::of(name, None));
        let header = segment::read_header(&*self.fs, &*file, &path)?;
        let layout = if let Some(HeaderSector::Valid(header)) = &header { Some(header.layout) } else { None };
        if at.offset == FRAMES_AT {
            at.digest = self.header(header, name, at.digest).map_or_else(
                |reason| {
                    // Without the header, the layout of the frames is unknown.
                    let upto = if layout.is_some() { name } else { Position(end.0.saturating_sub(1)) };
                    did.damage.push(WalCorruption {
                        from: name,
                        upto,
                        error: Error::corrupt(file_location(&path, 0), reason),
                    });
                    None
                },
                Some,
            );
        }
        let walked = match layout {
            Some(layout) => self.frames(&mut ReadBuffer::new(file, &path, layout)?, &path, at, end, bytes_max, did)?,
            None => Walked::Over(None),
        };
        // If the name is gone, the file was reused as another segment during the read. That is not corruption.
        if did.damage.len() > known && self.fs.metadata(&path).is_ok_and(|found| found.is_none()) {
            did.damage.truncate(known);
            return Ok(Walked::Over(None));
        }
        Ok(walked)
    }

    fn frames(
        &self,
        buffer: &mut ReadBuffer,
        path: &Path,
        mut at: ScrubCursor,
        end: Position,
        bytes_max: usize,
        did: &mut WalScrubbed,
    ) -> Result<Walked, Error> {
        while at.next < end {
            if did.bytes_read + buffer.bytes_read >= bytes_max as u64 && did.frames > 0 {
                did.bytes_read += buffer.bytes_read;
                return Ok(Walked::Pause(at));
            }
            let found = buffer.frame(at.offset)?.and_then(|found| {
                let wal = found.head.wal;
                let position = found.head.position;
                let right = wal == self.id && position == at.next;
                if right { Ok(found) } else { Err(format!("frame {position} of log {wal}, expected {}", at.next)) }
            });
            match found {
                Ok(found) => {
                    at.digest = at.digest.map(|digest| digest.chain(&found.bytes));
                    at.next = at.next.next();
                    at.offset = found.next;
                    did.frames += 1;
                }
                Err(reason) => {
                    let error = Error::corrupt(file_location(path, at.offset), reason);
                    let upto = Position(end.0.saturating_sub(1));
                    did.damage.push(WalCorruption { from: at.next, upto, error });
                    at.digest = None;
                    break;
                }
            }
        }
        did.bytes_read += buffer.bytes_read;
        Ok(Walked::Over(at.digest))
    }

    /// Checks a segment's header and returns the digest before its first frame.
    fn header(&self, found: Option<HeaderSector>, name: Position, chain: Option<Digest>) -> Result<Digest, String> {
        match found {
            Some(HeaderSector::Valid(header)) if header.wal == self.id && header.first == name => match chain {
                Some(chain) if chain != header.digest => {
                    Err(format!("digest {:?}, the segments before it give {chain:?}", header.digest))
                }
                _ => Ok(header.digest),
            },
            Some(HeaderSector::Corrupt(reason)) => Err(reason),
            _ => Err("its header is not what was written".to_owned()),
        }
    }
}

enum Walked {
    /// The segment is finished; contains the chain's final value, if known.
    Over(Option<Digest>),
    Pause(ScrubCursor),
}

impl ScrubCursor {
    fn of(segment: Position, digest: Option<Digest>) -> ScrubCursor {
        ScrubCursor { segment, offset: FRAMES_AT, next: segment, digest }
    }
}
