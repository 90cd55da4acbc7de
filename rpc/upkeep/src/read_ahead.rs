//! Reads the database file once after a start, so that the system's page cache has it.
//!
//! A put reads its key first. After a reboot those reads would go to the disk one by one, in the committer's way.
//!
//! redb doubles the file's length when it grows. Blocks are allocated from the start of the file on, and the rest is a
//! hole, so the number of blocks tells where the written part ends.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use tokio::sync::watch;
use tracing::{debug, info, warn};

/// A file that is no larger warms up soon enough by itself.
const SMALL_BYTES: u64 = 8 << 20;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;
/// One read. The committer's own reads wait behind it.
const CHUNK_BYTES: usize = 4 << 20;

/// Reads on a thread of its own, until the written part ends or `stop` turns true.
pub fn start(file: PathBuf, stop: watch::Receiver<bool>) {
    let work = move || {
        let begun = Instant::now();
        match read(&file, rpc_net::memory::available_bytes() as u64, || *stop.borrow()) {
            Ok(0) => {}
            Ok(bytes) => info!(bytes, seconds = begun.elapsed().as_secs_f64(), "read the database file ahead"),
            // Requests report a file that cannot be read. An embedded server may have none on this file system.
            Err(error) => debug!(%error, "the database file is not read ahead"),
        }
    };
    if let Err(error) = std::thread::Builder::new().name("read-ahead".to_owned()).spawn(work) {
        warn!(%error, "the database file is not read ahead");
    }
}

/// Returns the bytes read. A file beyond half the memory would evict its own pages, so it is left alone.
fn read(path: &Path, memory_bytes: u64, is_stopped: impl Fn() -> bool) -> io::Result<u64> {
    let metadata = path.metadata()?;
    let len = metadata.len().min(metadata.blocks().saturating_mul(BLOCK_BYTES));
    if len <= SMALL_BYTES || len > memory_bytes / 2 {
        return Ok(0);
    }

    let mut file = File::open(path)?;
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut bytes = 0;
    while bytes < len && !is_stopped() {
        let begun = Instant::now();
        chunk.truncate(usize::try_from(len - bytes).unwrap_or(usize::MAX));
        rpc_net::system::request_in_bulk(&file, bytes, chunk.len() as u64)?;
        file.read_exact(&mut chunk)?;
        bytes += chunk.len() as u64;

        // The WAL shares the disk.
        std::thread::sleep(begun.elapsed() / 4);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_written_part_is_read_if_it_fits_into_half_the_memory() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        // A file system may compress what is regular.
        let mut random = storage::fs::sim::Prng::new(1);
        let data: Vec<u8> = (0..SMALL_BYTES / 7).flat_map(|_| random.below(u64::MAX).to_le_bytes()).collect();
        std::fs::write(&file, &data).expect("there is space");
        file.as_file().set_len(8 * SMALL_BYTES).and_then(|()| file.as_file().sync_all()).expect("a sparse file");
        let len = file.as_file().metadata().expect("it is there").blocks() * BLOCK_BYTES;
        assert!((data.len() as u64..2 * SMALL_BYTES).contains(&len), "{len}");

        let cases = [(2 * len, false), (2 * len - 1, false), (2 * len, true)];
        let bytes = cases.map(|(memory, is_stopped)| read(file.path(), memory, || is_stopped).expect("it is readable"));
        assert_eq!(bytes, [len, 0, 0]);
    }
}
