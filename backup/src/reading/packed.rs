//! A temporary file that is compressed in blocks, so that a restore needs about as much space as it downloads.
//!
//! A restore reads the file three times. LZ4 is several times as fast for that as the backup's deflate, but takes twice
//! the space for hexadecimal text. So it is used only on a volume with ample space.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, PoisonError};

use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder};

const BLOCK_BYTES: usize = 128 << 10;
/// A snapshot is read along a tree, so its upper pages and a few leaves are in use at once.
const CACHED_BLOCKS: usize = 32;
/// A volume has ample space from this many times the download on. The restored data may need it too.
const AMPLE_FACTOR: u64 = 16;

/// The compression of the blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Packing {
    Lz4,
    Deflate,
}

impl Packing {
    /// The choice for a download of `bytes`, on a volume with `free` bytes.
    pub(super) fn within(free: u64, bytes: u64) -> Packing {
        if free / AMPLE_FACTOR >= bytes { Packing::Lz4 } else { Packing::Deflate }
    }

    fn pack(self, block: &[u8]) -> io::Result<Vec<u8>> {
        match self {
            Packing::Lz4 => Ok(lz4_flex::block::compress(block)),
            Packing::Deflate => read_block(DeflateEncoder::new(block, Compression::fast())),
        }
    }

    fn unpack(self, packed: &[u8]) -> io::Result<Vec<u8>> {
        match self {
            Packing::Lz4 => {
                lz4_flex::block::decompress(packed, BLOCK_BYTES).map_err(|error| io::Error::other(error.to_string()))
            }
            Packing::Deflate => read_block(DeflateDecoder::new(packed)),
        }
    }
}

fn read_block(mut input: impl Read) -> io::Result<Vec<u8>> {
    let mut block = Vec::with_capacity(BLOCK_BYTES);
    input.read_to_end(&mut block).map(|_| block)
}

/// Appends to a packed file.
pub(super) struct PackedWriter {
    packed: PackedFile,
    block: Vec<u8>,
}

/// Memory: 4 MiB, and 16 bytes for each block.
#[derive(Debug)]
pub(super) struct PackedFile {
    file: File,
    packing: Packing,
    /// Where each block ends in `file`, and the CRC-32 of its bytes there.
    ends: Vec<(u64, u32)>,
    len: u64,
    /// The most recently used first.
    cache: Mutex<VecDeque<(usize, Arc<Vec<u8>>)>>,
}

impl PackedWriter {
    pub(super) fn new(file: File, packing: Packing) -> PackedWriter {
        PackedWriter {
            packed: PackedFile { file, packing, ends: Vec::new(), len: 0, cache: Mutex::default() },
            block: Vec::with_capacity(BLOCK_BYTES),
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
        let output = self.packed.packing.pack(&self.block)?;
        self.packed.file.write_all(&output)?;

        let start = self.packed.ends.last().map_or(0, |(end, _)| *end);
        self.packed.ends.push((start + output.len() as u64, crc32fast::hash(&output)));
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
        self.packing.unpack(&packed)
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
        let mut writer = PackedWriter::new(file.try_clone().expect("a second handle"), Packing::Lz4);
        writer.write_all(b"too short to be compressed").expect("it has room");
        let packed = writer.finish().expect("it has room");
        file.write_all_at(b"?", 10).expect("it has room");
        assert_eq!(packed.read_at(0, &mut [0]).map_err(|error| error.kind()), Err(io::ErrorKind::InvalidData));
    }

    #[test]
    fn hexadecimal_text_fits_wherever_its_download_does() {
        let mut rng = Rng::new(seed());
        let text: Vec<u8> = (0..65_536).flat_map(|_| format!("{:016x}", rng.number()).into_bytes()).collect();
        let gzip = read_block(flate2::bufread::GzEncoder::new(text.as_slice(), Compression::fast()));
        let download = gzip.expect("it is in memory").len() as u64;

        for free in [download + download / 20, download * 3 / 2, download * AMPLE_FACTOR] {
            let mut writer = PackedWriter::new(tempfile::tempfile().expect("a file"), Packing::within(free, download));
            writer.write_all(&text).expect("it has room");
            let taken = writer.finish().and_then(|packed| packed.allocated_bytes()).expect("it has room");
            assert!(taken <= free, "{taken} of {free}");
        }
    }

    #[test]
    fn any_range_reads_back_and_none_beyond_the_end() {
        let mut rng = Rng::new(seed());
        let lens = [0, 1, BLOCK_BYTES, 3 * BLOCK_BYTES + 7];
        for (len, packing) in lens.into_iter().flat_map(|len| [(len, Packing::Lz4), (len, Packing::Deflate)]) {
            let bytes: Vec<u8> = std::iter::repeat_with(|| rng.number().to_le_bytes()).flatten().take(len).collect();
            let mut writer = PackedWriter::new(tempfile::tempfile().expect("a file"), packing);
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
