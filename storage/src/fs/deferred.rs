//! Delays the repairs of a start until the start is accepted, so that a refused start changes no byte.
//!
//! Opening the WAL cuts a torn frame, and redb marks its file. Both happen before anybody knows whether the two fit.
//!
//! Three harmless writes come earlier: a missing `lock` file is created, a member records its start in `raft/`, and a
//! replay that exceeds the memory flushes.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use crate::fs::{Aligned, File, FileSystem, HeldLock, Metadata, OpenMode, Overlay, Volume};
use crate::locks::lock;

struct Repair {
    path: PathBuf,
    on_full: OnFull,
    change: Box<dyn Fn() -> io::Result<()> + Send>,
}

/// What becomes of a repair that finds the disk full.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnFull {
    /// The next `apply` continues it.
    Repeat,
    /// The failure stays, as any other does: a sync is never repeated.
    Fail,
}

/// Recorded changes of a file system. Dropping them leaves the disk as it was.
pub(crate) struct Repairs {
    /// In their order.
    waiting: Mutex<VecDeque<Repair>>,
    recording: AtomicBool,
    outcome: OnceLock<Result<(), (io::ErrorKind, String)>>,
}

impl Repairs {
    /// Runs `open` on a file system that records writes, syncs and removals. Any later change through that file system
    /// or its files applies the recorded ones first.
    ///
    /// Until then, only the handle that made a `write_at`, `set_len` or `allocate` sees it. `open` must neither create
    /// nor rename.
    pub(crate) fn record<T>(
        fs: &Arc<dyn FileSystem>,
        open: impl FnOnce(Arc<dyn FileSystem>) -> T,
    ) -> (T, Arc<Repairs>) {
        let repairs = Repairs { waiting: Mutex::default(), recording: AtomicBool::new(true), outcome: OnceLock::new() };
        let repairs = Arc::new(repairs);
        let opened = open(Arc::new(DeferredFs { fs: Arc::clone(fs), repairs: Arc::clone(&repairs) }));
        repairs.recording.store(false, Ordering::Release);
        (opened, repairs)
    }

    /// Makes the recorded changes, once. An error names the file.
    pub(crate) fn apply(&self) -> io::Result<()> {
        if self.is_recording() {
            return Err(io::Error::other("no file may be created or renamed before the start is accepted"));
        }

        if self.outcome.get().is_none() {
            self.work_off()?;
        }
        let outcome = self.outcome.get().expect("the repairs have ended");
        outcome.clone().map_err(|(kind, reason)| io::Error::new(kind, reason))
    }

    /// Sets the outcome. Errors: a repair waits for space.
    fn work_off(&self) -> io::Result<()> {
        let mut waiting = lock(&self.waiting);
        let mut outcome = Ok(());
        while let Some(repair) = waiting.pop_front() {
            let Err(error) = (repair.change)() else { continue };
            let reason = format!("{}: {error}", repair.path.display());
            if error.kind() == io::ErrorKind::StorageFull && repair.on_full == OnFull::Repeat {
                waiting.push_front(repair);
                return Err(io::Error::new(error.kind(), reason));
            }

            outcome = Err((error.kind(), reason));
            waiting.clear();
        }

        self.outcome.get_or_init(|| outcome);
        Ok(())
    }

    fn is_recording(&self) -> bool {
        self.recording.load(Ordering::Acquire)
    }

    fn are_applied(&self) -> bool {
        self.outcome.get().is_some_and(Result::is_ok)
    }

    fn push(&self, path: &Path, on_full: OnFull, change: impl Fn() -> io::Result<()> + Send + 'static) {
        lock(&self.waiting).push_back(Repair { path: path.to_owned(), on_full, change: Box::new(change) });
    }
}

impl std::fmt::Debug for Repairs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Repairs").field("outcome", &self.outcome).finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct DeferredFs {
    fs: Arc<dyn FileSystem>,
    repairs: Arc<Repairs>,
}

impl DeferredFs {
    fn change(&self, path: &Path, change: fn(&dyn FileSystem, &Path) -> io::Result<()>) -> io::Result<()> {
        if !self.repairs.is_recording() {
            return self.repairs.apply().and_then(|()| change(&*self.fs, path));
        }
        let fs = Arc::clone(&self.fs);
        let own = path.to_owned();
        self.repairs.push(path, OnFull::Fail, move || change(&*fs, &own));
        Ok(())
    }
}

impl FileSystem for DeferredFs {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.repairs.apply().and_then(|()| self.fs.create_dir(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.fs.list(path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        self.fs.metadata(path)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if mode == OpenMode::CreateNew {
            self.repairs.apply()?;
        }
        let file = self.fs.open(path, mode)?;
        if mode == OpenMode::Read || self.repairs.are_applied() {
            return Ok(file);
        }
        let repairs = Arc::clone(&self.repairs);
        Ok(Arc::new(DeferredFile { file, path: path.to_owned(), overlay: OnceLock::new(), repairs }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.repairs.apply().and_then(|()| self.fs.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.change(path, |fs, path| fs.remove(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.change(path, |fs, path| fs.sync_dir(path))
    }

    fn lock(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        self.repairs.apply().and_then(|()| self.fs.lock(path, note))
    }

    fn volume(&self, path: &Path) -> io::Result<Volume> {
        self.fs.volume(path)
    }

    fn is_socket(&self, path: &Path) -> bool {
        self.fs.is_socket(path)
    }

    fn writes_in_place(&self, path: &Path) -> bool {
        self.fs.writes_in_place(path)
    }

    fn sector_bytes(&self, path: &Path) -> u64 {
        self.fs.sector_bytes(path)
    }
}

#[derive(Debug)]
struct DeferredFile {
    file: Arc<dyn File>,
    path: PathBuf,
    /// The file with its recorded changes, from the first one on.
    overlay: OnceLock<Overlay>,
    repairs: Arc<Repairs>,
}

impl DeferredFile {
    /// The file as readers see it.
    fn seen(&self) -> &dyn File {
        match self.overlay.get() {
            Some(overlay) if !self.repairs.are_applied() => overlay,
            _ => &*self.file,
        }
    }

    /// The real file, after the recorded changes.
    fn repaired(&self) -> io::Result<&dyn File> {
        self.repairs.apply().map(|()| &*self.file)
    }

    fn record(&self, on_full: OnFull, change: impl Fn(&dyn File) -> io::Result<()> + Send + 'static) {
        let file = Arc::clone(&self.file);
        self.repairs.push(&self.path, on_full, move || change(&*file));
    }

    /// Makes a change, or records it and shows it to readers.
    fn change(&self, change: impl Fn(&dyn File) -> io::Result<()> + Send + 'static) -> io::Result<()> {
        if !self.repairs.is_recording() {
            return change(self.repaired()?);
        }
        let unchanged = Overlay::new(Arc::clone(&self.file))?;
        change(self.overlay.get_or_init(|| unchanged))?;
        self.record(OnFull::Repeat, change);
        Ok(())
    }
}

impl File for DeferredFile {
    fn len(&self) -> io::Result<u64> {
        self.seen().len()
    }

    fn has_name(&self) -> bool {
        self.file.has_name()
    }

    fn len_at(&self, path: &Path) -> io::Result<Option<u64>> {
        self.file.len_at(path)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.seen().read_at(offset, buffer)
    }

    fn prefetch(&self, offset: u64, len: u64) {
        self.file.prefetch(offset, len);
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        if !self.repairs.is_recording() {
            return self.repaired()?.write_at(offset, data);
        }
        let data = data.to_vec();
        self.change(move |file| file.write_at(offset, &data))
    }

    fn write_direct(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        if !self.repairs.is_recording() {
            return self.repaired()?.write_direct(offset, data);
        }
        let mut sectors = Aligned::default();
        sectors.fill(data.len(), |sectors| sectors.extend_from_slice(data));
        self.record(OnFull::Repeat, move |file| file.write_direct(offset, &sectors));
        Ok(())
    }

    fn is_on_disk(&self, offset: u64, data: &[u8]) -> bool {
        self.file.is_on_disk(offset, data)
    }

    fn close_direct(&self) {
        self.file.close_direct();
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(move |file| file.set_len(len))
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        self.change(move |file| file.allocate(offset, len))
    }

    fn write_back(&self, offset: u64, len: u64) -> io::Result<()> {
        if self.repairs.is_recording() { Ok(()) } else { self.repaired()?.write_back(offset, len) }
    }

    fn sync(&self) -> io::Result<()> {
        if !self.repairs.is_recording() {
            return self.repaired()?.sync();
        }
        self.record(OnFull::Fail, |file| file.sync());
        Ok(())
    }

    fn allocated_bytes(&self) -> io::Result<u64> {
        self.file.allocated_bytes()
    }
}
