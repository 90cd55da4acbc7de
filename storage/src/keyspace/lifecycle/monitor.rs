//! The thread that checks the files of an open keyspace, twice a second.
//!
//! | it finds | it does |
//! |---|---|
//! | no database file | ends the keyspace, which stays readable, and waits for its return |
//! | a segment that is gone or truncated | has the WAL repair itself |
//! | a value file, the identity, the lock, the ballast or the record of the WAL's end gone | writes it again |
//! | a large value that a read has found corrupt | adds it to the verdict |
//! | a WAL that the system has refused | has the WAL try again |
//! | a WAL that has grown | records its end |
//! | a clock that was set back | has the committer log the time |
//! | a quiet minute | asks for a flush |

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::dir::{Directory, Entry, write_atomic};
use crate::engine::queue::Queued;
use crate::engine::shared::Shared;
use crate::fs::{File, FileSystem, HeldHere, HeldLock, OpenMode};
use crate::keyspace::handles::MaintenanceHandle;
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::types::{Position, Revision, WalId};
use crate::mvcc::apply::command::Command;
use crate::wal::{DirectoryLoss, EndFile, FrameMark, OpenFiles, SETTLE_INTERVAL, ValueFiles, WalRefusal};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A member that closes waits so many times `SETTLE_INTERVAL` for Raft to repair its log.
const LAST_REPAIR_PAUSES: u32 = 20;
/// A member sets the time back only after so many checks, by when it has read the others' clocks again.
const CLOCK_CHECKS: u32 = 8;
/// A store is quiet if it writes fewer frames than this within so many checks, which are a minute.
const QUIET_FRAMES: u64 = 600;
pub(crate) const QUIET_CHECKS: u32 = 120;
/// Every range passes the tombstones of the memtable. So many compacted ones are worth a flush.
const COMPACTED_TOMBSTONES_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct Monitor {
    fs: Arc<dyn FileSystem>,
    wal: WalId,
    values: Arc<ValueFiles>,
    identity: SmallFile,
    identity_bytes: Vec<u8>,
    lock_file: SmallFile,
    lock_note: String,
    /// The lock on a new lock file. The directory holds that of the first one.
    later_lock: Option<Box<dyn HeldLock>>,
    /// The newest frame at the last check.
    frame: Option<FrameMark>,
    /// The last check has found something amiss.
    is_settling: bool,
    checks_at_wrong_time: u32,
    checks: u32,
    /// The position when `checks` was 0.
    counted_from: Position,
    /// The compacted revision at the last check.
    compacted: Revision,
}

/// A file that is kept open only to see whether it keeps its name.
#[derive(Debug)]
struct SmallFile {
    path: PathBuf,
    file: Arc<dyn File>,
}

impl SmallFile {
    fn open(fs: &dyn FileSystem, path: PathBuf) -> Result<SmallFile, Error> {
        let file = fs.open(&path, OpenMode::Read).map_err(|error| failure("opening", &path, &error))?;
        Ok(SmallFile { path, file })
    }

    fn is_in_place(&self) -> bool {
        !matches!(self.file.len_at(&self.path), Ok(None))
    }
}

impl Monitor {
    /// For a directory whose start is accepted: the frames of its WAL are durable. Errors: `Io`.
    pub(crate) fn new(fs: &Arc<dyn FileSystem>, directory: &Directory, shared: &Shared) -> Result<Monitor, Error> {
        let values = Arc::clone(shared.db().value_files());
        let wal = directory.identity.wal;
        let end_file = directory.end_file().map(|path| EndFile::open(&**fs, &path, wal)).transpose()?;
        values.open_files().bind(fs, &directory.db(), end_file)?;
        values.open_retired();

        Ok(Monitor {
            fs: Arc::clone(fs),
            wal,
            values,
            identity: SmallFile::open(&**fs, Entry::Identity.path(directory.path()))?,
            identity_bytes: directory.identity_bytes(),
            lock_file: SmallFile::open(&**fs, Entry::Lock.path(directory.path()))?,
            lock_note: directory.lock_note(),
            later_lock: None,
            frame: None,
            is_settling: false,
            checks_at_wrong_time: 0,
            checks: 0,
            counted_from: shared.published().position,
            compacted: Revision(0),
        })
    }

    /// Runs until `ended`, and must be unparked then.
    pub(crate) fn run(monitor: &Mutex<Monitor>, shared: &Shared, ended: &dyn Fn() -> bool) {
        // Tests that schedule by turns, or that hold the clock, expect no spontaneous writes.
        if shared.test_turns.is_by_turns() {
            return;
        }

        let mut checked = shared.clock.monotonic();
        while !ended() {
            let pause = if lock(monitor).is_settling { SETTLE_INTERVAL } else { CHECK_INTERVAL };
            std::thread::park_timeout(pause);

            let now = shared.clock.monotonic();
            if now > checked && !ended() {
                checked = now;
                lock(monitor).check_once(shared);
            }
        }

        if !shared.queue.is_cut_off() {
            lock(monitor).record_last_end(shared);
        }
    }

    /// Lets go of the directory.
    pub(crate) fn release(&mut self) {
        self.later_lock = None;
        self.files().release();
    }

    fn files(&self) -> &OpenFiles {
        self.values.open_files()
    }

    fn check_once(&mut self, shared: &Shared) {
        self.files().review_loss(|| self.are_needed_files_in_place(), || self.values.have_retired_names());
        if shared.failure().is_none()
            && let Err(error) = self.look_after_files(shared)
        {
            shared.fail(error);
        }
    }

    /// Errors, final: `Io`.
    fn look_after_files(&mut self, shared: &Shared) -> Result<(), Error> {
        self.files().check_directory()?;
        shared.db().record_value_corruption();

        let newest = self.files().last_frame();
        let has_frames = self.frame.into_iter().chain(newest).all(|frame| self.files().still_has(frame));
        let is_wal_whole = has_frames && self.files().are_in_place() && !self.files().is_cut();
        let has_ballast = shared.volume.ballast.is_in_place();
        let is_amiss = !is_wal_whole || !has_ballast || !self.are_other_files_in_place();
        self.is_settling = is_amiss && !self.is_settling;
        if self.is_settling {
            return Ok(());
        }
        self.frame = newest;

        // A frame would take the last space in the segment, which deletions need.
        let refusal = self.files().refusal();
        if is_wal_whole && !shared.sequencer.is_shared() && refusal.as_ref().is_some_and(WalRefusal::is_of_new_segment)
        {
            self.files().ask_for_retry();
            shared.queue.poke();
        } else if !is_wal_whole || refusal.is_some() {
            self.files().suspect();
            shared.queue.poke();
        }
        if is_amiss {
            self.put_back_other_files();
            self.files().check_directory()?;
        }
        if !has_ballast {
            shared.volume.ballast.begin_anew();
            shared.wake_maintenance();
            self.files().report("the ballast was deleted or truncated; the store reserves its space again".to_owned());
        }

        let revision = shared.published().revision;
        self.files().record_end(revision)?;
        self.flush_if_due(shared);
        self.correct_time(shared)
    }

    /// A single node also does this with its next write.
    fn correct_time(&mut self, shared: &Shared) -> Result<(), Error> {
        let time = shared.published().time;
        let correction = shared.wall_clock.correction(time, shared.clock.latest_wall_ms());
        let is_due = correction.is_some() || time.needs_tick(shared.clock.wall_ms());
        self.checks_at_wrong_time = if is_due { self.checks_at_wrong_time + 1 } else { 0 };

        if self.checks_at_wrong_time > if shared.sequencer.is_shared() { CLOCK_CHECKS } else { 0 } {
            self.checks_at_wrong_time = 0;
            // If the queue is full, a later check tries again.
            let command = correction.map_or(Command::TimeTick, Command::CorrectTime);
            drop(shared.queue.push(Queued::unanswered(command)?));
        }
        Ok(())
    }

    fn record_last_end(&mut self, shared: &Shared) {
        // The files are about to be closed, and Raft writes nothing at a stop unless it is asked to.
        let is_wal_whole = |files: &OpenFiles| files.are_in_place() && !files.is_cut();
        for _ in 0..LAST_REPAIR_PAUSES {
            let awaits_raft = shared.sequencer.is_shared() && !is_wal_whole(self.files());
            if !awaits_raft && self.are_other_files_in_place() {
                break;
            }

            std::thread::sleep(SETTLE_INTERVAL);
            if self.files().check_directory().is_err() {
                break;
            }
            self.files().suspect();
            self.put_back_other_files();
            if !awaits_raft {
                break;
            }
        }

        let revision = shared.published().revision;
        let present = self.files().check_directory().inspect(|()| shared.db().record_value_corruption());
        if let Err(error) = present.and_then(|()| self.files().record_end(revision)) {
            shared.fail(error);
        }
    }

    fn is_identity_in_place(&self) -> bool {
        let len = self.identity.file.len_at(&self.identity.path);
        if len.is_ok_and(|len| len != Some(self.identity_bytes.len() as u64)) {
            return false;
        }

        let mut stored = vec![0; self.identity_bytes.len()];
        self.identity.file.read_at(0, &mut stored).is_err() || stored == self.identity_bytes
    }

    fn are_other_files_in_place(&self) -> bool {
        self.lock_file.is_in_place() && self.are_needed_files_in_place()
    }

    /// Those that a start needs, beside the database file and the segments.
    fn are_needed_files_in_place(&self) -> bool {
        self.is_identity_in_place()
            && self.files().end_file().as_ref().is_none_or(EndFile::is_in_place)
            && self.values.are_retired_in_place()
    }

    /// A later check tries again after an error.
    fn put_back_other_files(&mut self) {
        let outcomes = [self.lock_again(), self.put_back_identity(), self.put_back_end_file()];
        for error in outcomes.into_iter().filter_map(Result::err) {
            self.files().report(format!("a file of the data directory is gone, and the next start needs it: {error}"));
        }
        self.values.put_back_retired();
    }

    fn lock_again(&mut self) -> Result<(), Error> {
        if self.lock_file.is_in_place() {
            return Ok(());
        }

        let path = self.lock_file.path.clone();
        self.later_lock = None;
        match self.fs.lock(&path, &self.lock_note) {
            Ok(lock) => self.later_lock = Some(lock),
            // The simulated disk locks names, so the directory's own lock still holds there.
            Err(error) if HeldHere::note_in(&error) == Some(self.lock_note.as_str()) => return Ok(()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                self.files().lose(&path, DirectoryLoss::Taken);
                return Ok(());
            }
            Err(error) => return Err(failure("locking", &path, &error)),
        }
        self.files().report(written_again(&path));
        self.lock_file = SmallFile::open(&*self.fs, path)?;
        Ok(())
    }

    fn put_back_identity(&mut self) -> Result<(), Error> {
        if !self.is_identity_in_place() {
            self.write_again(&self.identity.path, &self.identity_bytes)?;
            self.identity = SmallFile::open(&*self.fs, self.identity.path.clone())?;
        }
        Ok(())
    }

    fn put_back_end_file(&self) -> Result<(), Error> {
        if let Some(file) = &mut *self.files().end_file()
            && !file.is_in_place()
        {
            self.write_again(file.path(), &file.file_bytes())?;
            *file = EndFile::open(&*self.fs, file.path(), self.wal)?;
        }
        Ok(())
    }

    fn write_again(&self, path: &Path, content: &[u8]) -> Result<(), Error> {
        self.files().check_directory()?;
        write_atomic(&*self.fs, path, content).map_err(|error| failure("writing", path, &error))?;
        self.files().report(written_again(path));
        Ok(())
    }

    /// A busy store flushes by itself. A quiet one would leave its changes to the WAL alone for days, and a member
    /// whose log is cut waits for a flush.
    fn flush_if_due(&mut self, shared: &Shared) {
        let (position, flushed) = {
            let head = shared.published();
            (head.position, head.sources.db.applied().position)
        };

        self.checks = (self.checks + 1) % QUIET_CHECKS;
        let is_quiet = self.checks == 0 && position.0 - self.counted_from.0 < QUIET_FRAMES;
        if self.checks == 0 {
            self.counted_from = position;
        }

        // On a read-only volume, a flush would end the keyspace.
        if let Some(refusal) = self.files().refusal() {
            if refusal.lacks_space() && flushed < position {
                shared.request_flush();
            }
            return;
        }

        // A request that finds nothing to flush has the WAL release its files.
        let has_outgrown_segment = self.checks == 0 && self.files().has_outgrown_segment();
        let shortens_wal = has_outgrown_segment || (is_quiet && self.files().grown_len() > 0);
        let is_due = is_quiet || self.files().is_cut() || self.has_compacted_tombstones(shared);
        if shortens_wal || (flushed < position && is_due) {
            shared.request_flush();
        }
    }

    /// True if a new compaction has passed many deletions in the active memtable. The sweep sees them only after a
    /// flush.
    fn has_compacted_tombstones(&mut self, shared: &Shared) -> bool {
        let view = shared.view();
        if std::mem::replace(&mut self.compacted, view.compacted) == view.compacted {
            return false;
        }

        let active = view.sources.active.read();
        let compacted = active.changes.iter().take_while(|change| change.at.main <= view.compacted);
        compacted.filter(|change| change.is_tombstone()).nth(COMPACTED_TOMBSTONES_MAX).is_some()
    }
}

fn written_again(path: &Path) -> String {
    format!("{} was deleted, replaced or overwritten; the store has written it again", path.display())
}

fn failure(doing: &str, path: &Path, error: &std::io::Error) -> Error {
    Error::io(format!("{doing} {}", path.display()), error)
}

impl MaintenanceHandle<'_> {
    /// Does now what the keyspace does twice a second: checks its files, and records the end of the WAL.
    pub fn look_after_files(self) {
        let resources = lock(&self.0.inner.resources);
        if self.0.check_open().is_err() {
            return;
        }

        let mut monitor = lock(&resources.threads.monitor);
        monitor.check_once(&self.0.inner.shared);
        if monitor.is_settling {
            monitor.check_once(&self.0.inner.shared);
        }
    }
}
