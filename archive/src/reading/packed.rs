//! A temporary file that is compressed in blocks, so that a restore needs little more space than it downloads.
//!
//! A restore reads the file three times. So the blocks are in LZ4, which is several times as fast as the backup's gzip.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, PoisonError};

const BLOCK_BYTES: usize = 128 << 10;
/// A snapshot is read along a tree, so its upper pages and a few leaves are in use at once.
const CACHED_BLOCKS: usize = 32;
/// The block that does not compress grows by a few bytes.
const PACKED_BYTES_MAX: usize = 2 * BLOCK_BYTES;

/// Appends to a packed file.
pub(super) struct PackedWriter {
    packed: PackedFile,
    block: Vec<u8>,
    output: Vec<u8>,
}

/// Memory: 4 MiB, and 16 bytes for each block.
#[derive(Debug)]
pub(super) struct PackedFile {
    file: File,
    /// Where each block ends in `file`, and the CRC-32 of its bytes there.
    ends: Vec<(u64, u32)>,
    len: u64,
    /// The most recently used first.
    cache: Mutex<VecDeque<(usize, Arc<Vec<u8>>)>>,
}

impl PackedWriter {
    pub(super) fn new(file: File) -> PackedWriter {
        PackedWriter {
            packed: PackedFile { file, ends: Vec::new(), len: 0, cache: Mutex::default() },
            block: Vec::with_capacity(BLOCK_BYTES),
            output: vec![0; PACKED_BYTES_MAX],
        }
    }

    /// The bytes that were written, before compression.
    pub(super) fn len(&self) -> u64 {
        self.packed.len
    }

    pub(super) fn finish(mut self) -> io::Result<PackedFile> {
        self.write_block().map(|()| self.packed)
    }

    fn write_block(&mut self) -> io::Result<()> {
        let len =
            lz4_flex::block::compress_into(&self.block, &mut self.output).expect("the output has room for any block");
        let (output, _) = self.output.split_at(len);

        self.packed.file.write_all(output)?;
        let start = self.packed.ends.last().map_or(0, |(end, _)| *end);
        self.packed.ends.push((start + len as u64, crc32fast::hash(output)));
        self.block.clear();
        Ok(())
    }
}

impl Write for PackedWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.block.len() == BLOCK_BYTES {
            self.write_block()?;
        }

        let taken = bytes.get(..BLOCK_BYTES - self.block.len()).unwrap_or(bytes);
        self.block.extend_from_slice(taken);
        self.packed.len += taken.len() as u64;
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl PackedFile {
    fn block(&self, nth: usize) -> io::Result<Arc<Vec<u8>>> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = cache.iter().position(|(number, _)| *number == nth).and_then(|index| cache.remove(index));
        let block = cached.map_or_else(|| self.unpack(nth).map(Arc::new), |(_, block)| Ok(block))?;

        cache.truncate(CACHED_BLOCKS - 1);
        cache.push_front((nth, Arc::clone(&block)));
        Ok(block)
    }

    fn unpack(&self, nth: usize) -> io::Result<Vec<u8>> {
        let (end, checksum) = *self.ends.get(nth).ok_or(io::ErrorKind::UnexpectedEof)?;
        let start = nth.checked_sub(1).and_then(|before| self.ends.get(before)).map_or(0, |(end, _)| *end);
        let mut packed = vec![0; usize::try_from(end - start).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut packed, start)?;

        if crc32fast::hash(&packed) != checksum {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a temporary file has changed"));
        }
        lz4_flex::block::decompress(&packed, BLOCK_BYTES).map_err(|error| io::Error::other(error.to_string()))
    }
}

impl storage::fs::File for PackedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.len)
    }

    fn read_at(&self, offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        let mut offset = usize::try_from(offset).map_err(io::Error::other)?;
        while !buffer.is_empty() {
            let block = self.block(offset / BLOCK_BYTES)?;
            let rest = block.get(offset % BLOCK_BYTES..).filter(|rest| !rest.is_empty());
            offset += buffer.write(rest.ok_or(io::ErrorKind::UnexpectedEof)?)?;
        }
        Ok(())
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn allocate(&self, _: u64, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn allocated_bytes(&self) -> io::Result<u64> {
        Ok(self.ends.last().map_or(0, |(end, _)| *end))
    }
}

#[cfg(test)]
mod tests {
    use kit::{Rng, seed};
    use storage::fs::File;

    use super::*;

    #[test]
    fn a_changed_byte_is_noticed() {
        let file = tempfile::tempfile().expect("a file");
        let mut writer = PackedWriter::new(file.try_clone().expect("a second handle"));
        writer.write_all(b"too short to be compressed").expect("it has room");
        let packed = writer.finish().expect("it has room");
        file.write_all_at(b"?", 10).expect("it has room");
        assert_eq!(packed.read_at(0, &mut [0]).map_err(|error| error.kind()), Err(io::ErrorKind::InvalidData));
    }

    #[test]
    fn any_range_reads_back_and_none_beyond_the_end() {
        let mut rng = Rng::new(seed());
        for len in [0, 1, BLOCK_BYTES, 3 * BLOCK_BYTES + 7] {
            let bytes: Vec<u8> = std::iter::repeat_with(|| rng.number().to_le_bytes()).flatten().take(len).collect();
            let mut writer = PackedWriter::new(tempfile::tempfile().expect("a file"));
            writer.write_all(&bytes).expect("it has room");
            let packed = writer.finish().expect("it has room");

            for _ in 0..50 {
                let start = rng.below(len + 2);
                let mut buffer = vec![0; 1 + rng.below(len + 1)];
                let read = packed.read_at(start as u64, &mut buffer).ok().map(|()| buffer.as_slice());
                assert!(read == bytes.get(start..start + buffer.len()), "{start} of {len}");
            }
        }
    }
}
