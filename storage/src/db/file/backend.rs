//! redb's storage backend on top of `File`. The file is sparse; blocks are allocated a step ahead of the writes.

use std::io;
use std::iter::Peekable;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard};

use redb::BackendError;

use crate::db::file::guard::PageGuard;
use crate::db::file::pacer::{Pacer, WriteBackStep};
use crate::db::file::page;
use crate::fs::File;
use crate::locks::lock;

/// Blocks are obtained in steps of this size once the file is large.
const STEP_BYTES_MAX: u64 = 4 << 20;
/// In a small file a step is 1/16 of the written size, but at least this.
const STEP_BYTES_MIN: u64 = 64 << 10;
/// A write more than this many steps past the allocated part is a stray write and leaves the hole unallocated. redb
/// places a few pages at the end of a large region without using the pages before them.
const GAP_STEPS_MAX: u64 = 4;
/// A commit allocates at most this share of the spare space ahead.
const AHEAD_SHARE: u64 = 8;

/// The length of the file, and the ends of its allocated and written parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileSpace {
    /// As redb set it; sparse beyond `allocated_to`.
    len: u64,
    /// Everything below has real blocks.
    allocated_to: u64,
    /// The end of the highest write that was not a stray one.
    written_to: u64,
    /// The bytes that may still be allocated ahead of the writes.
    ahead_max: u64,
}

impl FileSpace {
    fn step(&self) -> u64 {
        (self.written_to / 16).clamp(STEP_BYTES_MIN, STEP_BYTES_MAX)
    }
}

#[derive(Debug)]
struct SharedFile {
    file: Arc<dyn File>,
    /// `None` for a salvage, which reads what is left of corrupt pages.
    guard: Option<Arc<PageGuard>>,
    space: Mutex<FileSpace>,
    halted: AtomicBool,
    read_only: AtomicBool,
    skips_syncs: AtomicBool,
    bytes_read: AtomicU64,
    bytes_written: AtomicU64,
    unsynced: WriteBack,
}

/// The file as redb sees it, with counters for the database file. Clones share one file.
#[derive(Clone, Debug)]
pub(crate) struct Backend(Arc<SharedFile>);

impl Backend {
    /// Wraps an open file. Assumes that its blocks are contiguous from offset 0, because the file grows that way, and
    /// that all of them were written. At worst this allocates slightly too much.
    pub(crate) fn new(file: Arc<dyn File>, guard: Option<&Arc<PageGuard>>) -> io::Result<Backend> {
        let len = file.len()?;
        let allocated_to = file.allocated_bytes()?.min(len);
        Ok(Backend(Arc::new(SharedFile {
            file,
            guard: guard.cloned(),
            space: Mutex::new(FileSpace { len, allocated_to, written_to: allocated_to, ahead_max: u64::MAX }),
            halted: AtomicBool::new(false),
            read_only: AtomicBool::new(false),
            skips_syncs: AtomicBool::new(false),
            bytes_read: AtomicU64::new(0),
            bytes_written: AtomicU64::new(0),
            unsynced: WriteBack::default(),
        })))
    }

    pub(crate) fn file(&self) -> Arc<dyn File> {
        Arc::clone(&self.0.file)
    }

    pub(crate) fn guard(&self) -> Option<&Arc<PageGuard>> {
        self.0.guard.as_ref()
    }

    /// Makes all further calls fail, so that a failing process writes no last commit when it drops the database.
    pub(crate) fn halt(&self) {
        self.0.halted.store(true, Relaxed);
    }

    /// From now on everything but reading fails.
    pub(crate) fn refuse_changes(&self) {
        self.0.read_only.store(true, Relaxed);
    }

    /// While true, commits are not durable, and the disk writes one while the next is built. A crash may then leave
    /// anything in the file.
    pub(crate) fn skip_syncs(&self, skips: bool) {
        self.0.skips_syncs.store(skips, Relaxed);
    }

    pub(crate) fn bytes_read(&self) -> u64 {
        self.0.bytes_read.load(Relaxed)
    }

    #[cfg(test)]
    pub(crate) fn bytes_written(&self) -> u64 {
        self.0.bytes_written.load(Relaxed)
    }

    pub(crate) fn allocated_bytes(&self) -> io::Result<u64> {
        self.0.file.allocated_bytes()
    }

    /// Reads the written part in order, which brings it into the system's page cache.
    pub(crate) fn read_through(&self) -> io::Result<()> {
        const STEP_BYTES: usize = 1 << 20;
        let mut buffer = vec![0; STEP_BYTES];
        let steps = self.written_to() / STEP_BYTES as u64;
        (0..steps).try_for_each(|step| self.0.file.read_at(step * STEP_BYTES as u64, &mut buffer))
    }

    /// The end of the written part: an upper bound for the bytes that any commit has in use.
    pub(crate) fn written_to(&self) -> u64 {
        self.space().written_to
    }

    /// Limits the allocations ahead to a share of the free `bytes` that the next commit does not need. A step and the
    /// hole before it may be several times as large as the commit, and their blocks never count as free again.
    pub(crate) fn allow_ahead(&self, bytes: u64) {
        self.space().ahead_max = bytes / AHEAD_SHARE;
    }

    /// Makes `allocated_to` at least `wanted`, rounded up to a step, but not more than the file's length. If that is
    /// not allowed, each write obtains its own blocks.
    fn allocate_to(&self, space: &mut FileSpace, wanted: u64) -> io::Result<()> {
        let step = space.step();
        let target = wanted.div_ceil(step).saturating_mul(step).min(space.len);
        let bytes = target.saturating_sub(space.allocated_to);
        if (1..=space.ahead_max).contains(&bytes) {
            self.0.file.allocate(space.allocated_to, bytes)?;
            space.allocated_to = target;
            space.ahead_max -= bytes;
        }
        Ok(())
    }

    fn space(&self) -> MutexGuard<'_, FileSpace> {
        // A panic under this lock leaves the numbers valid.
        lock(&self.0.space)
    }

    fn check(&self) -> io::Result<()> {
        if self.0.halted.load(Relaxed) { Err(io::Error::other("base was halted")) } else { Ok(()) }
    }

    fn check_change(&self) -> io::Result<()> {
        self.check()?;
        self.0.guard.as_deref().map_or(Ok(()), PageGuard::check_change)?;
        if self.0.read_only.load(Relaxed) { Err(io::Error::other("base takes no more changes")) } else { Ok(()) }
    }

    fn before_write(&self, end: u64) -> io::Result<()> {
        let mut space = self.space();
        space.len = space.len.max(end);
        if end > space.allocated_to.max(space.written_to).saturating_add(GAP_STEPS_MAX * space.step()) {
            return Ok(());
        }
        self.allocate_to(&mut space, end)?;
        space.written_to = space.written_to.max(end);
        Ok(())
    }
}

impl redb::StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        self.check()?;
        Ok(self.0.file.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.check()?;
        self.0.bytes_read.fetch_add(out.len() as u64, Relaxed);
        match &self.0.guard {
            Some(guard) => guard.read(&*self.0.file, offset, out)?,
            None => self.0.file.read_at(offset, out)?,
        }

        if offset == 0 {
            page::clear_unsynced_flag(out);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.check_change()?;
        let mut space = self.space();
        self.0.file.set_len(len)?;
        *space = FileSpace {
            len,
            allocated_to: space.allocated_to.min(len),
            written_to: space.written_to.min(len),
            ..*space
        };
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.check_change()?;
        self.0.unsynced.write_back(&*self.0.file)?;
        let synced = if self.0.skips_syncs.load(Relaxed) { self.0.file.write_behind() } else { self.0.file.sync() };
        Ok(synced?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.check_change()?;
        self.before_write(offset.saturating_add(data.len() as u64))?;
        self.0.bytes_written.fetch_add(data.len() as u64, Relaxed);
        self.0.unsynced.wrote(offset, data.len() as u64);
        if let Some(guard) = &self.0.guard {
            guard.record_write(offset, data);
        }
        Ok(self.0.file.write_at(offset, data)?)
    }
}

/// The byte ranges (start, end) written since the last sync, in the order of writing.
#[derive(Debug, Default)]
pub(crate) struct WriteBack(Mutex<Vec<(u64, u64)>>);

impl WriteBack {
    /// Records a write.
    pub(crate) fn wrote(&self, offset: u64, len: u64) {
        lock(&self.0).push((offset, offset.saturating_add(len)));
    }

    /// Writes the ranges back in steps if this is a background thread. A sync must follow. An error is fatal, like a
    /// failed sync.
    pub(crate) fn write_back(&self, file: &dyn File) -> io::Result<()> {
        let mut written = std::mem::take(&mut *lock(&self.0));
        if Pacer::write_back_step().is_none() {
            return Ok(());
        }
        written.sort_unstable();
        let mut written = written.into_iter().peekable();
        while let Some(step) = Pacer::write_back_step()
            && let Some((from, to)) = next(&mut written, step)
        {
            file.write_back(from, to - from)?;
        }
        Ok(())
    }
}

/// The byte range of the next step. The holes between its stretches contain no dirty pages.
fn next(written: &mut Peekable<impl Iterator<Item = (u64, u64)>>, most: WriteBackStep) -> Option<(u64, u64)> {
    let (begin, mut end) = written.next()?;
    let mut stretches = 1;
    let mut bytes = end - begin;
    while let Some((from, to)) =
        written.next_if(|(from, _)| bytes < most.bytes && (*from <= end || stretches < most.stretches))
    {
        stretches += usize::from(from > end);
        bytes += to.saturating_sub(from.max(end));
        end = end.max(to);
    }
    Some((begin, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: WriteBackStep = WriteBackStep::SMALL;
    const LARGE: WriteBackStep = WriteBackStep::LARGE;

    const PAGE: u64 = 4096;

    fn steps(written: &[(u64, u64)], most: WriteBackStep) -> Vec<(u64, u64)> {
        let mut written = written.iter().copied().peekable();
        std::iter::from_fn(|| next(&mut written, most)).collect()
    }

    /// The steps for pages with these numbers, in pages.
    fn pages(numbers: impl IntoIterator<Item = u64>, most: WriteBackStep) -> Vec<(u64, u64)> {
        let written: Vec<_> = numbers.into_iter().map(|page| (page * PAGE, (page + 1) * PAGE)).collect();
        steps(&written, most).into_iter().map(|(from, to)| (from / PAGE, to / PAGE)).collect()
    }

    #[test]
    fn a_gap_gets_no_blocks_while_space_is_short() {
        use redb::StorageBackend;

        use crate::fs::{FileSystem, OpenMode, SimFs};

        let disk = SimFs::new();
        let file = disk.open("/base".as_ref(), OpenMode::CreateNew).expect("the disk is empty");
        file.allocate(0, 16 << 20).expect("the disk is empty");
        let backend = Backend::new(file, None).expect("the file is there");
        backend.set_len(32 << 20).expect("that takes no blocks");
        disk.set_capacity(18 << 20);
        let behind_a_gap = || backend.write(19 << 20, &[1; 4096]);
        std::assert_matches!(behind_a_gap(), Err(BackendError::Io(error)) if error.kind() == io::ErrorKind::StorageFull);
        backend.allow_ahead(1 << 20);
        behind_a_gap().expect("one page fits");
    }

    #[test]
    fn a_step_takes_a_few_stretches() {
        assert_eq!(pages([], SMALL), []);
        assert_eq!(pages([10, 20, 30, 50, 70, 90], SMALL), [(10, 51), (70, 91)]);
        assert_eq!(pages([10, 20, 30, 50, 70, 90], LARGE), [(10, 91)]);
        // Repeated and adjacent pages count as one stretch.
        assert_eq!(pages([10, 10, 11, 20, 21, 30, 40, 50], SMALL), [(10, 41), (50, 51)]);
    }

    #[test]
    fn a_step_takes_so_many_bytes_at_most() {
        assert_eq!(pages(0..40, SMALL), [(0, 16), (16, 32), (32, 40)]);
        assert_eq!(pages(0..300, LARGE), [(0, 256), (256, 300)]);
        // A single write is never split.
        let large = [(0, 10 * SMALL.bytes), (10 * SMALL.bytes, 11 * SMALL.bytes)];
        assert_eq!(steps(&large, SMALL), large);
    }
}
