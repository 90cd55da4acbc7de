//! A snapshot of 0.1.0, a file of blocks: checked whole, then read back in the order of the revisions.

use std::io::ErrorKind;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use sha2::{Digest, Sha256};

use crate::fs::File;
use crate::memtable::rows::Lease;
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::snapshot::{ALIGNMENT, HASH_LEN, RaisedAlarm, SnapshotInfo, TimeMark, wrong};
use crate::model::types::{Revision, RevisionPair};

mod format;

use format::{BLOCK_HEADER_LEN, Block, BlockHeader, SnapshotEnd, SnapshotHead};

/// A checked file. Memory: 8 bytes per block of about 512 KiB.
#[derive(Debug)]
pub(crate) struct BlockFile {
    file: Arc<dyn File>,
    info: SnapshotInfo,
    /// The offsets of the blocks of marks, oldest first.
    mark_blocks: Vec<u64>,
    /// The offsets of the blocks of changes, newest first.
    blocks: Vec<u64>,
}

/// The part of a checked file that stays in memory.
pub(crate) struct BlockContents {
    pub(crate) info: SnapshotInfo,
    /// The revisions that have a change in the file.
    pub(crate) revisions: u64,
    pub(crate) has_hash: bool,
    pub(crate) leases: Vec<Lease>,
    pub(crate) alarms: Vec<RaisedAlarm>,
}

/// A snapshot file open for reading.
struct Source<'a> {
    file: &'a dyn File,
    len: u64,
}

impl BlockFile {
    /// The first bytes of such a file.
    pub(crate) const MAGIC: [u8; 8] = format::MAGIC;

    /// Checks each block's checksum, the order of changes and leases, counts and sums. Errors: `Corrupt`, `Io`.
    pub(crate) fn check(
        file: Arc<dyn File>,
        len: u64,
        skip_hash_check: bool,
    ) -> Result<(BlockFile, BlockContents), Error> {
        let mut walk = SnapshotWalk::default();
        let info = walk.all(&Source { file: &*file, len }, skip_hash_check)?;
        let SnapshotWalk { leases, alarms, mark_blocks, blocks, revisions, .. } = walk;
        let has_hash = !len.is_multiple_of(ALIGNMENT);
        let contents = BlockContents { info, revisions, has_hash, leases, alarms };
        Ok((BlockFile { file, info, mark_blocks, blocks }, contents))
    }

    /// Passes every change to `take` in ascending order. Errors: those of `take`; `Io`; `Corrupt` if the file changed
    /// since it was opened.
    pub(crate) fn each_change(&self, mut take: impl FnMut(Change) -> Result<(), Error>) -> Result<(), Error> {
        let source = Source { file: &*self.file, len: self.info.size_bytes };
        let mut found = SnapshotEnd::default();
        for offset in self.blocks.iter().rev() {
            let Block::Changes(changes) = self.read(&source, *offset, &mut found)? else {
                return Err(wrong(format!("no changes at offset {offset} any more")));
            };
            changes.into_iter().try_for_each(&mut take)?;
        }
        if found.changes == self.info.versions { Ok(()) } else { Err(wrong("it changes")) }
    }

    /// Every mark in ascending order. Errors: as `each_change`.
    pub(crate) fn each_mark(&self, mut take: impl FnMut(TimeMark) -> Result<(), Error>) -> Result<(), Error> {
        let source = Source { file: &*self.file, len: self.info.size_bytes };
        let mut found = SnapshotEnd::default();
        for offset in &self.mark_blocks {
            let Block::Marks(marks) = self.read(&source, *offset, &mut found)? else {
                return Err(wrong(format!("no marks at offset {offset} any more")));
            };
            marks.into_iter().try_for_each(&mut take)?;
        }
        if found.marks == self.info.marks { Ok(()) } else { Err(wrong("it changes")) }
    }

    fn read(&self, source: &Source<'_>, offset: u64, found: &mut SnapshotEnd) -> Result<Block, Error> {
        source.block(offset).and_then(|(header, content, _)| header.read(&content, found))
    }
}

impl Source<'_> {
    /// Bytes at an offset. Errors: `Corrupt` if the file ends before; `Io`.
    fn bytes(&self, offset: u64, len: usize) -> Result<Bytes, Error> {
        if offset + len as u64 > self.len {
            return Err(wrong(format!("it ends at {}, within what begins at {offset}", self.len)));
        }
        let mut bytes = BytesMut::zeroed(len);
        self.file.read_at(offset, &mut bytes).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => wrong("it was cut while it was read"),
            _ => Error::io("reading a snapshot", &error),
        })?;
        Ok(bytes.freeze())
    }

    fn array<const N: usize>(&self, offset: u64) -> Result<[u8; N], Error> {
        let bytes = self.bytes(offset, N)?;
        bytes.first_chunk().copied().ok_or_else(|| wrong("it ends early"))
    }

    /// The block at an offset: its header, its content and its raw bytes.
    fn block(&self, offset: u64) -> Result<(BlockHeader, Bytes, Bytes), Error> {
        let header = BlockHeader::decode(self.array(offset)?)?;
        let whole = self.bytes(offset, BLOCK_HEADER_LEN + header.len)?;
        Ok((header, whole.slice(BLOCK_HEADER_LEN..), whole))
    }
}

/// A walk over a whole file.
#[derive(Default)]
struct SnapshotWalk {
    hash: Sha256,
    offset: u64,
    number: u32,
    revisions: u64,
    head: Option<SnapshotHead>,
    found: SnapshotEnd,
    leases: Vec<Lease>,
    alarms: Vec<RaisedAlarm>,
    last_mark: Option<TimeMark>,
    mark_blocks: Vec<u64>,
    blocks: Vec<u64>,
    /// The first change of the previous block. All changes in later blocks must be older.
    below: Option<RevisionPair>,
}

impl SnapshotWalk {
    fn all(&mut self, source: &Source<'_>, skip_hash_check: bool) -> Result<SnapshotInfo, Error> {
        let prefix = source.array(0)?;
        format::check_prefix(prefix)?;
        self.hash.update(prefix);
        self.offset = prefix.len() as u64;
        let end = loop {
            if let Some(end) = self.block(source)? {
                break end;
            }
        };
        let data_end = self.offset.next_multiple_of(ALIGNMENT);
        let padding = source.bytes(self.offset, usize::try_from(data_end - self.offset).unwrap_or(0))?;
        if padding.iter().any(|byte| *byte != 0) {
            return Err(wrong("what follows the last block is not zero"));
        }
        self.hash.update(&padding);
        let sha256 = self.hash.finalize_reset().into();
        if !(skip_hash_check && source.len == data_end) {
            let stored_hash: [u8; HASH_LEN] = source.array(data_end)?;
            if source.len != data_end + HASH_LEN as u64 {
                return Err(wrong(format!("it has {} bytes, {} expected", source.len, data_end + HASH_LEN as u64)));
            }
            if stored_hash != sha256 && !skip_hash_check {
                return Err(wrong("it does not match the SHA-256 at its end"));
            }
        }
        let head = self.head.ok_or_else(|| wrong("it has no head"))?;
        Ok(SnapshotInfo {
            cluster: head.cluster,
            created_ms: head.created_ms,
            revision: head.revision,
            compacted: end.compacted,
            keys: end.keys,
            versions: end.changes,
            leases: end.leases,
            alarms: end.alarms,
            marks: end.marks,
            data_bytes: end.data_bytes,
            size_bytes: source.len,
            sha256,
        })
    }

    /// Checks the next block. Returns `Some` for the end block.
    fn block(&mut self, source: &Source<'_>) -> Result<Option<SnapshotEnd>, Error> {
        let (header, content, whole) = source.block(self.offset)?;
        if header.number != self.number {
            return Err(wrong(format!("block {} where block {} belongs", header.number, self.number)));
        }
        let block = header.read(&content, &mut self.found)?;
        match (block, self.head) {
            (Block::Head(head), None) if head.revision.0 == i64::MAX => {
                return Err(wrong(format!("no store reaches its revision {}", head.revision)));
            }
            (Block::Head(head), None) => self.head = Some(head),
            (Block::Head(_), Some(_)) | (_, None) => return Err(wrong("its head is not its first block")),
            (Block::Leases(leases), Some(_)) => self.take_leases(leases)?,
            (Block::Alarms(alarms), Some(_)) => self.take_alarms(alarms)?,
            (Block::Marks(marks), Some(head)) => self.take_marks(&marks, head.revision)?,
            (Block::Changes(changes), Some(head)) => self.take_changes(&changes, head.revision)?,
            (Block::End(end), Some(head)) => {
                self.offset += whole.len() as u64;
                self.hash.update(&whole);
                return self.check_end(end, head).map(Some);
            }
        }
        self.offset += whole.len() as u64;
        self.number = self.number.wrapping_add(1);
        self.hash.update(&whole);
        Ok(None)
    }

    fn take_leases(&mut self, leases: Vec<Lease>) -> Result<(), Error> {
        self.leases.extend(leases);
        let ascending = self.leases.is_sorted_by(|one, next| one.id < next.id);
        if ascending { Ok(()) } else { Err(wrong("its leases are not in order")) }
    }

    fn take_alarms(&mut self, alarms: Vec<RaisedAlarm>) -> Result<(), Error> {
        self.alarms.extend(alarms);
        let ascending = self.alarms.is_sorted_by(|one, next| one < next);
        if ascending { Ok(()) } else { Err(wrong("its alarms are not in order")) }
    }

    fn take_marks(&mut self, marks: &[TimeMark], revision: Revision) -> Result<(), Error> {
        for mark in marks {
            let later = self.last_mark.is_none_or(|last| last.0 < mark.0 && last.1 <= mark.1);
            if !later || mark.1 > revision {
                return Err(wrong(format!("block {}: its marks are not in order", self.number)));
            }
            self.last_mark = Some(*mark);
        }
        self.mark_blocks.push(self.offset);
        Ok(())
    }

    fn take_changes(&mut self, changes: &[Change], revision: Revision) -> Result<(), Error> {
        let ascending = changes.is_sorted_by(|one, next| one.at < next.at);
        let below = self.below.unwrap_or(RevisionPair { main: revision.next(), sub: 0 });
        let (Some(first), Some(last)) = (changes.first(), changes.last()) else { return Err(wrong("an empty block")) };
        if !ascending || last.at >= below {
            return Err(wrong(format!("block {}: its changes are not in order", self.number)));
        }
        self.revisions += changes.chunk_by(|one, next| one.at.main == next.at.main).count() as u64;
        self.revisions -= u64::from(last.at.main == below.main);
        self.below = Some(first.at);
        self.blocks.push(self.offset);
        Ok(())
    }

    fn check_end(&self, end: SnapshotEnd, head: SnapshotHead) -> Result<SnapshotEnd, Error> {
        let counted = SnapshotEnd { compacted: end.compacted, keys: end.keys, ..self.found };
        if counted != end {
            return Err(wrong(format!("it holds {counted}; its end says {end}")));
        }
        if end.compacted > head.revision {
            return Err(wrong(format!("revision {} compacted at {}", head.revision, end.compacted)));
        }
        Ok(end)
    }
}
