//! Value files: segments that keep large values, which are then written only once.
//!
//! The database file pins the segments that its rows point into. The WAL does not reuse a pinned segment: it renames
//! `N.seg` to `N.val`, and forgets the file. The file is removed once no commit and no reader pins it.
//!
//! After a crash around that rename, a start reads the file under either name. It removes a value file that no row
//! refers to.
//!
//! A running keyspace holds value files open, as far as it has descriptors. So it can write one again that somebody has
//! deleted.
//!
//! The server keeps up to `min(4096, (N − 1024) ÷ 16)` value files open, where N is the hard limit of open files. That
//! is none with a limit of 1,024, and 4,032 with 65,536. The library keeps up to 64 open.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};

use crate::fs::{File, FileSystem, OpenMode};
use crate::locks::lock;
use crate::memtable::rows::ValueLocation;
use crate::model::error::Error;
use crate::model::types::Position;
use crate::wal::local::open_files::OpenFiles;
use crate::wal::local::recover;
use crate::wal::local::refusal::is_refusal;
use crate::wal::local::repair::{copied_back, copy_back};
use crate::wal::local::sectors;
use crate::wal::local::segment::{Naming, Segment, error_at, unless_missing};
use crate::wal::local::spare_descriptors::SpareDescriptor;
use crate::wal::local::twins;

pub(super) const RETIRED: &str = "val";

/// Keeps a segment's file while it lives.
#[derive(Debug, Default)]
pub(crate) struct SegmentPin {
    retired: AtomicBool,
    /// The retired file, if it is kept open. It closes with the pin, so its removal frees its space.
    kept: Mutex<Option<(Arc<OpenSegment>, SpareDescriptor)>>,
}

impl SegmentPin {
    /// True once the segment has left the WAL, under a durable new name.
    pub(crate) fn is_retired(&self) -> bool {
        self.retired.load(SeqCst)
    }

    fn kept(&self) -> Option<Arc<OpenSegment>> {
        lock(&self.kept).as_ref().map(|(open, _)| Arc::clone(open))
    }

    /// Does nothing without a spare descriptor, unless the open file is the last copy.
    fn keep(&self, open: &Arc<OpenSegment>) {
        let mut kept = lock(&self.kept);
        let descriptor = kept.take().map(|(_, descriptor)| descriptor).or_else(SpareDescriptor::take);
        let is_last_copy = || matches!(open.file.len_at(&open.path), Ok(None));
        let descriptor = descriptor.or_else(|| is_last_copy().then(SpareDescriptor::beyond_limit));
        *kept = descriptor.map(|descriptor| (Arc::clone(open), descriptor));
    }
}

/// The pinned segments of one WAL.
#[derive(Debug)]
pub(crate) struct ValueFiles {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    pins: Mutex<BTreeMap<Position, Arc<SegmentPin>>>,
    closed: AtomicBool,
    open_files: Arc<OpenFiles>,
    /// The first corruption that a read has met since the last `take_corruption`.
    corruption: Mutex<Option<Error>>,
}

impl ValueFiles {
    /// Those of the WAL in `dir`.
    pub(crate) fn within(fs: &Arc<dyn FileSystem>, dir: PathBuf) -> Arc<ValueFiles> {
        Arc::new(ValueFiles {
            fs: Arc::clone(fs),
            dir,
            pins: Mutex::default(),
            closed: AtomicBool::new(false),
            open_files: Arc::default(),
            corruption: Mutex::default(),
        })
    }

    /// The segments of the WAL that keeps these files.
    pub(crate) fn open_files(&self) -> &Arc<OpenFiles> {
        &self.open_files
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn take_corruption(&self) -> Option<Error> {
        lock(&self.corruption).take()
    }

    /// From now on, flushes copy all values.
    pub(crate) fn close(&self) {
        self.closed.store(true, SeqCst);
    }

    /// True if a flush must copy the values in these segments: after `close`, or while one of them awaits its repair.
    pub(crate) fn is_closed_for(&self, segments: impl Iterator<Item = Position>) -> bool {
        let mut open = segments.filter_map(|first| self.open_files.segment(first));
        self.closed.load(SeqCst) || open.any(|segment| !segment.is_in_place())
    }

    /// The segment stays until the first `remove_unpinned` after the last clone of the pin is gone.
    pub(crate) fn pin(&self, segment: Position) -> Arc<SegmentPin> {
        Arc::clone(lock(&self.pins).entry(segment).or_default())
    }

    fn retired_path(&self, segment: Position) -> PathBuf {
        self.dir.join(Naming::Current.name(segment)).with_extension(RETIRED)
    }

    /// Takes a segment out of the WAL if it is pinned.
    pub(super) fn retire(&self, segment: &Segment) -> io::Result<bool> {
        let first = segment.header.first;
        let path = self.retired_path(first);
        let pins = lock(&self.pins);
        let Some(pin) = pins.get(&first).cloned() else { return Ok(false) };
        if self.fs.metadata(&path)?.is_some() {
            drop(pins);
            return self.retire_beside_twin(segment, &pin).map(|()| true);
        }

        // `put_back_retired` writes a deleted file again.
        unless_missing(self.fs.rename(&segment.path, &path))?;
        drop(pins);
        unless_missing(self.fs.sync_dir(&self.dir))?;
        pin.keep(&Arc::new(OpenSegment { segment: first, path, file: Arc::clone(&segment.file) }));
        pin.retired.store(true, SeqCst);
        Ok(true)
    }

    /// The value file stays, and the segment goes.
    fn retire_beside_twin(&self, segment: &Segment, pin: &SegmentPin) -> io::Result<()> {
        let first = segment.header.first;
        // The start has checked that too, so a segment that became corrupt since loses nothing.
        if segment.is_in_place()
            && !twins::is_superseded(&*self.fs, &segment.path, first, segment.header.wal).map_err(io::Error::other)?
        {
            return Err(ErrorKind::NotFound.into());
        }

        let path = self.retired_path(first);
        let file = self.fs.open(&path, OpenMode::Read)?;
        // The program that copied it may not have synced it.
        self.fs.open(&path, OpenMode::ReadWrite)?.sync()?;
        unless_missing(self.fs.remove(&segment.path))?;
        self.fs.sync_dir(&self.dir)?;

        pin.keep(&Arc::new(OpenSegment { segment: first, path, file }));
        pin.retired.store(true, SeqCst);
        Ok(())
    }

    /// Finds the files that an earlier process retired. Errors: `Corrupt` if a pinned file is missing; `Io`.
    pub(crate) fn find_retired(&self) -> Result<(), Error> {
        // A member's WAL is trimmed meanwhile, and a listing may miss a file that is being renamed.
        let mut pins = lock(&self.pins);
        let names = self.names()?;
        for name in &names {
            let segment = name.split('.').next().and_then(|digits| digits.parse().ok()).map(Position);
            if let Some(segment) = segment.filter(|segment| self.retired_path(*segment).ends_with(name)) {
                pins.entry(segment).or_default().retired.store(true, SeqCst);
            }
        }
        let is_in_wal = |segment| Naming::ALL.iter().any(|naming| names.contains(&naming.name(segment)));
        let lost = pins.iter().find(|(segment, pin)| !pin.is_retired() && !is_in_wal(**segment));
        lost.map_or(Ok(()), |(segment, _)| Err(self.missing(*segment)))
    }

    fn retired_pins(&self) -> Vec<(Position, Arc<SegmentPin>)> {
        let pins = lock(&self.pins);
        pins.iter().filter(|(_, pin)| pin.is_retired()).map(|(segment, pin)| (*segment, Arc::clone(pin))).collect()
    }

    /// Opens the retired files, until no descriptor is left. A read of a value reports an error.
    pub(crate) fn open_retired(&self) {
        for (segment, pin) in self.retired_pins() {
            if self.open_and_keep(segment).is_ok() && pin.kept().is_none() {
                return;
            }
        }
    }

    /// The open files that have left their names. The pins keep them from being removed meanwhile.
    fn displaced(&self) -> impl Iterator<Item = (Arc<SegmentPin>, Arc<OpenSegment>)> {
        let open = self.retired_pins().into_iter().filter_map(|(_, pin)| pin.kept().map(|open| (pin, open)));
        open.filter(|(_, open)| matches!(open.file.len_at(&open.path), Ok(None)))
    }

    /// False if an open value file was deleted.
    pub(crate) fn have_retired_names(&self) -> bool {
        self.displaced().all(|(_, open)| open.file.has_name())
    }

    pub(crate) fn are_retired_in_place(&self) -> bool {
        self.displaced().next().is_none()
    }

    /// Writes the open files again that somebody has deleted or replaced, and reports each.
    pub(crate) fn put_back_retired(&self) {
        for (pin, open) in self.displaced() {
            if self.open_files.check_directory().is_err() {
                return;
            }

            let OpenSegment { segment, path, file } = &*open;
            match file.len().and_then(|len| copy_back(&*self.fs, &**file, path, len)) {
                Ok(file) => {
                    pin.keep(&Arc::new(OpenSegment { segment: *segment, path: path.clone(), file }));
                    self.open_files.report(copied_back(path));
                }
                Err(error) => self.open_files.report(format!(
                    "{} was deleted, and cannot be written again ({error}); only this process has its values",
                    path.display()
                )),
            }
        }
    }

    fn names(&self) -> Result<Vec<String>, Error> {
        match self.fs.list(&self.dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            names => names.map_err(|error| error_at("listing", &self.dir, &error)),
        }
    }

    /// The retired files that are on the disk now. Errors: `Io`.
    pub(crate) fn retired_files(&self) -> Result<Vec<PathBuf>, Error> {
        let paths = self.names()?.into_iter().map(|name| self.dir.join(name));
        Ok(paths.filter(|path| path.extension().is_some_and(|extension| extension == RETIRED)).collect())
    }

    /// Removes the files that nobody pins. The next start finds a file that a crash brings back. Errors: `Io`.
    pub(crate) fn remove_unpinned(&self) -> Result<bool, Error> {
        let mut retired = Vec::new();
        lock(&self.pins).retain(|segment, pin| {
            let Some(pin) = Arc::get_mut(pin) else { return true };
            retired.extend(pin.is_retired().then(|| (*segment, self.retired_path(*segment))));
            false
        });
        for (segment, path) in &retired {
            self.open_files.check_directory()?;
            match self.fs.remove(path) {
                // A later call tries again.
                Err(error) if is_refusal(&error) => {
                    self.pin(*segment).retired.store(true, SeqCst);
                }
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error_at("removing", path, &error)),
                _ => {}
            }
        }
        Ok(!retired.is_empty())
    }

    /// Reads `len` bytes of frames into the page cache, which the WAL's writes bypass. Each step ends before the next
    /// begins, so that an fsync of the WAL waits for one step at most. `step_bytes` gives `None` for all the rest.
    pub(crate) fn prefetch(&self, from: ValueLocation, len: usize, step_bytes: impl Fn() -> Option<u64>) {
        let (mut offset, stretch) = sectors::stretch_of_data(from.offset, len);
        let end = offset + stretch as u64;
        // A read of a value reports any error.
        let Ok(open) = self.open(from.segment) else { return };

        while let Some(step) = step_bytes().filter(|step| offset + step < end) {
            open.file.prefetch(offset, step);
            offset += step;
            if open.file.read_at(offset - 1, &mut [0]).is_err() {
                return;
            }
        }
        open.file.prefetch(offset, end - offset);
    }

    /// A reader of values in pinned segments. It leaves no further file open.
    pub(crate) fn reader(&self) -> ValueReader<'_> {
        ValueReader { files: self, opener: ValueFiles::open, open: None, sectors: Vec::new() }
    }

    /// A reader for requests, which leaves retired files open for the next one.
    pub(crate) fn caching_reader(&self) -> ValueReader<'_> {
        ValueReader { opener: ValueFiles::open_and_keep, ..self.reader() }
    }

    fn open_and_keep(&self, segment: Position) -> Result<Arc<OpenSegment>, Error> {
        let pin = lock(&self.pins).get(&segment).filter(|pin| pin.is_retired()).cloned();
        let Some(pin) = pin else { return self.open(segment) };
        if let Some(kept) = pin.kept() {
            return Ok(kept);
        }

        self.open_by_name(segment).inspect(|open| pin.keep(open))
    }

    /// Prefers a file that is open already, because it may have lost its name. The WAL holds it first, then its pin.
    fn open(&self, segment: Position) -> Result<Arc<OpenSegment>, Error> {
        if let Some(Segment { path, file, .. }) = self.open_files.segment(segment) {
            return Ok(Arc::new(OpenSegment { segment, path, file }));
        }
        let kept = lock(&self.pins).get(&segment).and_then(|pin| pin.kept());
        kept.map_or_else(|| self.open_by_name(segment), Ok)
    }

    /// The last name to try is the later one, so a rename in between does no harm.
    fn open_by_name(&self, segment: Position) -> Result<Arc<OpenSegment>, Error> {
        let [current, former] = Naming::ALL.map(|naming| self.dir.join(naming.name(segment)));
        for path in [self.retired_path(segment), current, former, self.retired_path(segment)] {
            match self.fs.open(&path, OpenMode::Read) {
                Ok(file) => return Ok(Arc::new(OpenSegment { segment, path, file })),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error_at("opening", &path, &error)),
            }
        }
        Err(self.missing(segment))
    }

    /// The database file does not record whether the segment was retired, so the error has both names.
    fn missing(&self, segment: Position) -> Error {
        let name = Naming::Current.name(segment);
        let retired = Path::new(&name).with_extension(RETIRED);
        let reason = format!("the file {name} or {} is missing, and it holds values", retired.display());
        Error::corrupt(self.dir.display().to_string(), reason)
    }
}

/// A value in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValuePointer {
    pub(crate) location: ValueLocation,
    pub(crate) len: u32,
    /// The CRC-32 of the value. Unlike those of the sectors, it also notices a sector in the wrong place.
    pub(crate) checksum: u32,
}

#[derive(Debug)]
struct OpenSegment {
    segment: Position,
    path: PathBuf,
    file: Arc<dyn File>,
}

/// Has one file of its own open at most, so the number of descriptors does not grow with the data.
pub(crate) struct ValueReader<'a> {
    files: &'a ValueFiles,
    opener: fn(&ValueFiles, Position) -> Result<Arc<OpenSegment>, Error>,
    open: Option<Arc<OpenSegment>>,
    sectors: Vec<u8>,
}

impl ValueReader<'_> {
    /// Errors: `Corrupt`, with file and offset; `Io`.
    pub(crate) fn read(&mut self, pointer: ValuePointer) -> Result<Vec<u8>, Error> {
        let value = self.read_checked(pointer);
        if let Err(corruption @ Error::Corrupt { .. }) = &value {
            lock(&self.files.corruption).get_or_insert_with(|| corruption.clone());
        }
        value
    }

    fn read_checked(&mut self, ValuePointer { location, len, checksum }: ValuePointer) -> Result<Vec<u8>, Error> {
        let open = self.open.take().filter(|open| open.segment == location.segment);
        let open = open.map_or_else(|| (self.opener)(self.files, location.segment), Ok)?;
        let OpenSegment { path, file, .. } = &**self.open.insert(open);
        let (offset, stretch) = sectors::stretch_of_data(location.offset, len as usize);
        let corrupt = |reason| Err(Error::corrupt(recover::file_location(path, offset), reason));
        self.sectors.resize(stretch, 0);
        match file.read_at(offset, &mut self.sectors) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                return corrupt("the file ends before a value does");
            }
            read => read.map_err(|error| error_at("reading", path, &error))?,
        }
        let value = sectors::data_in(&self.sectors, location.offset, len as usize);
        if crc32fast::hash(&value) == checksum { Ok(value) } else { corrupt("a value does not match its checksum") }
    }
}
