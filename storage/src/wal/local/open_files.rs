//! The files that a running WAL holds open, as other threads see them.
//!
//! A deleted file goes on taking writes and syncs, so nothing fails when somebody deletes it. The WAL therefore looks
//! for its active segment after each sync, and a thread of the keyspace looks for all files at intervals. That thread
//! only raises a suspicion, because the WAL may be renaming a file meanwhile. The WAL's owner repairs (`repair.rs`).
//!
//! The database file stands for the data directory. Once it has left its name, nothing is repaired or written: the
//! path may belong to another store by now.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use crate::fs::{File, FileSystem, OpenMode};
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::types::{Position, Revision};
use crate::wal::frame;
use crate::wal::local::end_file::{EndFile, WalEnd};
use crate::wal::local::refusal::{RefusedOperation, WalRefusal};
use crate::wal::local::sectors::SECTOR;
use crate::wal::local::segment::{Segment, error_at};

/// The reports that wait for a reader. Later ones are dropped.
const REPORTS_MAX: usize = 32;

/// The pause before a repair. A deletion of the whole directory should not find new files in it.
pub(crate) const SETTLE_INTERVAL: Duration = Duration::from_millis(100);

/// Shared by one WAL, its value files and its keyspace.
#[derive(Debug, Default)]
pub(crate) struct OpenFiles {
    wal: Mutex<WalView>,
    /// Set once a keyspace runs on the WAL.
    database: OnceLock<DatabaseFile>,
    end_file: Mutex<Option<EndFile>>,
    /// With the file that has shown it.
    loss: Mutex<Option<(DirectoryLoss, PathBuf)>>,
    refusal: Mutex<Option<WalRefusal>>,
    is_retry_due: AtomicBool,
    is_suspect: AtomicBool,
    is_cut: AtomicBool,
    grown_len: AtomicU64,
    has_outgrown_segment: AtomicBool,
    reports: Mutex<Vec<String>>,
}

/// What has become of a data directory that has left its path. The keyspace takes no more writes in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DirectoryLoss {
    /// Only this process may still have the data.
    Deleted,
    /// The database file and the segments have other names.
    Moved,
    /// Another process has opened it.
    Taken,
    /// All files are in their places again, so a new start has all data.
    Back,
}

impl DirectoryLoss {
    fn reason(self) -> &'static str {
        match self {
            DirectoryLoss::Deleted => {
                "it was deleted, moved or replaced, alone or with its directory; only this process may still have the \
                 data, so save a snapshot before it ends"
            }
            DirectoryLoss::Moved => {
                "it was moved, alone or with its directory; move it back, or restart on the new path. If you cannot find \
                 it, save a snapshot before this process ends"
            }
            DirectoryLoss::Taken => {
                "it was deleted, and another process has opened the directory; only this process may still have the \
                 data, so save a snapshot before it ends"
            }
            DirectoryLoss::Back => "it had left its path, and is back with all data; open the directory again",
        }
    }
}

#[derive(Debug, Default)]
struct WalView {
    segments: Vec<Segment>,
    /// The position after the last durable frame.
    end: Position,
    last_frame: Option<FrameMark>,
}

/// Where a frame of the active segment begins.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameMark {
    position: Position,
    offset: u64,
}

#[derive(Debug)]
struct DatabaseFile {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    /// `None` if it could not be opened again after a defragmentation.
    file: Mutex<Option<Arc<dyn File>>>,
}

impl OpenFiles {
    /// Binds the WAL to the database file of a keyspace that has accepted it. Errors: `Io`.
    pub(crate) fn bind(&self, fs: &Arc<dyn FileSystem>, path: &Path, end_file: Option<EndFile>) -> Result<(), Error> {
        let file = fs.open(path, OpenMode::Read).map_err(|error| error_at("opening", path, &error))?;
        let bound =
            self.database.set(DatabaseFile { fs: Arc::clone(fs), path: path.to_owned(), file: Some(file).into() });
        assert!(bound.is_ok(), "a log has one keyspace");
        *self.end_file() = end_file;
        Ok(())
    }

    pub(super) fn is_bound(&self) -> bool {
        self.database.get().is_some()
    }

    /// Lets go of the files of a keyspace that has closed.
    pub(crate) fn release(&self) {
        lock(&self.wal).segments.clear();
        *self.end_file() = None;
    }

    /// The loss of the data directory, if a check has found it.
    pub(crate) fn loss(&self) -> Option<Error> {
        let (loss, path) = lock(&self.loss).clone()?;
        Some(Error::other_io(format!("writing to {}", path.display()), loss.reason()))
    }

    pub(crate) fn kind_of_loss(&self) -> Option<DirectoryLoss> {
        lock(&self.loss).as_ref().map(|(loss, _)| *loss)
    }

    /// Looks for a lost directory again. The closures tell of the files beside the database file and the WAL.
    pub(crate) fn review_loss(
        &self,
        are_others_in_place: impl FnOnce() -> bool,
        have_others_names: impl FnOnce() -> bool,
    ) {
        let Some(database) = self.database.get() else { return };
        let Some(file) = lock(&database.file).clone() else { return };
        if matches!(self.kind_of_loss(), None | Some(DirectoryLoss::Taken)) {
            return;
        }

        let is_back = matches!(file.len_at(&database.path), Ok(Some(_)))
            && self.are_in_place()
            && !self.is_cut()
            && are_others_in_place();
        let loss = if is_back {
            DirectoryLoss::Back
        } else if have_others_names() {
            self.whereabouts(&*file)
        } else {
            DirectoryLoss::Deleted
        };
        *lock(&self.loss) = Some((loss, database.path.clone()));
    }

    fn whereabouts(&self, database: &dyn File) -> DirectoryLoss {
        let segments = lock(&self.wal).segments.clone();
        let have_names = database.has_name() && segments.iter().all(|segment| segment.file.has_name());
        if have_names && !self.is_cut() { DirectoryLoss::Moved } else { DirectoryLoss::Deleted }
    }

    /// Looks for the data directory. Errors: `Io` once it is lost, and from then on.
    pub(crate) fn check_directory(&self) -> Result<(), Error> {
        self.database.get().map_or(Ok(()), |database| self.check_database(database, lock(&database.file).as_deref()))
    }

    fn check_database(&self, database: &DatabaseFile, file: Option<&dyn File>) -> Result<(), Error> {
        if let Some(file) = file.filter(|file| matches!(file.len_at(&database.path), Ok(None))) {
            self.lose(&database.path, self.whereabouts(file));
        }
        self.loss().map_or(Ok(()), Err)
    }

    /// Gives the data directory up, because of one of its files.
    pub(crate) fn lose(&self, path: &Path, loss: DirectoryLoss) {
        lock(&self.loss).get_or_insert_with(|| (loss, path.to_owned()));
    }

    /// Runs `replace`, which gives the name of the database file to another file. Errors: `Io`; those of `replace`.
    pub(crate) fn replace_database(&self, replace: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
        let Some(database) = self.database.get() else { return replace() };
        let mut file = lock(&database.file);
        self.check_database(database, file.as_deref())?;

        // The rename may have happened even after an error or a panic. The old file must not count as lost then.
        let old = file.take();
        let replaced = replace();
        *file = match database.fs.open(&database.path, OpenMode::Read) {
            Ok(successor) => Some(successor),
            Err(error) if error.kind() == ErrorKind::NotFound => old,
            Err(error) => return Err(error_at("opening", &database.path, &error)),
        };
        replaced
    }

    /// Takes the segments that the WAL relies on.
    pub(super) fn publish(&self, segments: &[Segment], end: Position) {
        let view = WalView { segments: segments.to_vec(), end, last_frame: None };
        // Closing a removed file is slow.
        let _previous = std::mem::replace(&mut *lock(&self.wal), view);
    }

    /// The length of the WAL's longest file, if its segments have grown with the load; otherwise 0.
    pub(crate) fn grown_len(&self) -> u64 {
        self.grown_len.load(SeqCst)
    }

    /// True if the load is over, and a long segment only waits for a flush.
    pub(crate) fn has_outgrown_segment(&self) -> bool {
        self.has_outgrown_segment.load(SeqCst)
    }

    pub(super) fn set_has_outgrown_segment(&self, has_one: bool) {
        self.has_outgrown_segment.store(has_one, SeqCst);
    }

    pub(super) fn set_grown_len(&self, len: u64) {
        self.grown_len.store(len, SeqCst);
    }

    /// Records a durable frame.
    pub(super) fn appended(&self, position: Position, offset: u64) {
        let mut wal = lock(&self.wal);
        wal.end = position.next();
        wal.last_frame = Some(FrameMark { position, offset });
    }

    pub(super) fn segment(&self, first: Position) -> Option<Segment> {
        lock(&self.wal).segments.iter().find(|segment| segment.header.first == first).cloned()
    }

    /// False if a segment has left its name or changed its length, or if the active one has lost its header.
    pub(crate) fn are_in_place(&self) -> bool {
        let segments = lock(&self.wal).segments.clone();
        segments.iter().all(Segment::is_in_place) && segments.last().is_none_or(Segment::has_header)
    }

    pub(crate) fn last_frame(&self) -> Option<FrameMark> {
        lock(&self.wal).last_frame
    }

    /// False if the active segment has lost this frame, as when an older copy was written over it.
    pub(crate) fn still_has(&self, mark: FrameMark) -> bool {
        let active = lock(&self.wal).segments.last().cloned();
        let Some(active) = active.filter(|active| active.header.first <= mark.position) else { return true };

        let mut sector = [0; SECTOR];
        active.file.read_at(mark.offset, &mut sector).is_err()
            || frame::decode_head(active.header.layout.data(&sector)).is_ok_and(|head| head.position == mark.position)
    }

    /// Set from a refused frame until the refused step succeeds.
    pub(crate) fn refusal(&self) -> Option<WalRefusal> {
        lock(&self.refusal).clone()
    }

    /// Has `Wal::retry_refused` try once more.
    pub(crate) fn ask_for_retry(&self) {
        self.is_retry_due.store(true, SeqCst);
    }

    pub(super) fn take_retry(&self) -> bool {
        self.is_retry_due.swap(false, SeqCst)
    }

    pub(super) fn record_refusal(&self, refusal: WalRefusal) {
        *lock(&self.refusal) = Some(refusal);
    }

    pub(super) fn record_success(&self, step: RefusedOperation) {
        lock(&self.refusal).take_if(|refusal| refusal.step == step);
    }

    /// Has the WAL check its files before its next frame.
    pub(crate) fn suspect(&self) {
        self.is_suspect.store(true, SeqCst);
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.is_suspect.load(SeqCst)
    }

    pub(super) fn clear_suspicion(&self) {
        self.is_suspect.store(false, SeqCst);
    }

    /// True while the WAL lacks frames that no file can give back. It takes no frame then.
    pub(crate) fn is_cut(&self) -> bool {
        self.is_cut.load(SeqCst)
    }

    pub(super) fn set_cut(&self, is_cut: bool) {
        self.is_cut.store(is_cut, SeqCst);
    }

    /// `None` before the keyspace is open, and after it is closed.
    pub(crate) fn end_file(&self) -> MutexGuard<'_, Option<EndFile>> {
        lock(&self.end_file)
    }

    /// Records how far the WAL has reached, unless the record says so already. Errors: `Io`.
    pub(crate) fn record_end(&self, revision: Revision) -> Result<(), Error> {
        let wal = lock(&self.wal);
        let Some(newest) = wal.segments.last() else { return Ok(()) };
        let reached = WalEnd { end: wal.end, segment: newest.header.first, revision };
        drop(wal);

        self.end_file().as_mut().map_or(Ok(()), |file| file.raise(reached))
    }

    /// Keeps a line for the operator.
    pub(crate) fn report(&self, line: String) {
        let mut reports = lock(&self.reports);
        if reports.len() < REPORTS_MAX && !reports.contains(&line) {
            reports.push(line);
        }
    }

    pub(crate) fn take_reports(&self) -> Vec<String> {
        std::mem::take(&mut lock(&self.reports))
    }
}
