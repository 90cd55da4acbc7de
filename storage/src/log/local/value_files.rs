//! Value files: segments that keep large values, which are then written only once.
//!
//! Base pins the segments that its rows point into. The log does not reuse a pinned segment: it renames `N.log` to
//! `N.val`, and forgets the file. The file is removed once no commit and no reader pins it.
//!
//! After a crash around that rename, a start reads the file under either name. It removes a value file that no row
//! refers to.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, OnceLock};

use crate::api::error::Error;
use crate::api::types::Position;
use crate::fs::{File, FileSystem, OpenMode};
use crate::locks::lock;
use crate::log::local::recover;
use crate::log::local::sectors;
use crate::log::local::segment::{self, error_at};
use crate::log::local::spare_descriptors::SpareDescriptor;
use crate::recent::rows::ValuePlace;

const RETIRED: &str = "val";

/// Keeps a segment's file while it lives.
#[derive(Debug, Default)]
pub(crate) struct SegmentPin {
    retired: AtomicBool,
    /// The retired file, if it is kept open. It closes with the pin, so its removal frees its space.
    kept: OnceLock<(Arc<OpenSegment>, SpareDescriptor)>,
}

impl SegmentPin {
    /// True once the segment has left the log, under a durable new name.
    pub(crate) fn is_retired(&self) -> bool {
        self.retired.load(SeqCst)
    }
}

/// The pinned segments of one log.
#[derive(Debug)]
pub(crate) struct ValueFiles {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    pins: Mutex<BTreeMap<Position, Arc<SegmentPin>>>,
    closed: AtomicBool,
}

impl ValueFiles {
    /// Those of the log in `dir`.
    pub(crate) fn within(fs: &Arc<dyn FileSystem>, dir: PathBuf) -> Arc<ValueFiles> {
        Arc::new(ValueFiles { fs: Arc::clone(fs), dir, pins: Mutex::default(), closed: AtomicBool::new(false) })
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// From now on, flushes copy all values.
    pub(crate) fn close(&self) {
        self.closed.store(true, SeqCst);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(SeqCst)
    }

    /// The segment stays until the first `remove_unpinned` after the last clone of the pin is gone.
    pub(crate) fn pin(&self, segment: Position) -> Arc<SegmentPin> {
        Arc::clone(lock(&self.pins).entry(segment).or_default())
    }

    fn path(&self, segment: Position, retired: bool) -> PathBuf {
        let path = self.dir.join(segment::name(segment));
        if retired { path.with_extension(RETIRED) } else { path }
    }

    /// Takes a segment out of the log if it is pinned.
    pub(super) fn retire(&self, segment: Position) -> io::Result<bool> {
        let pins = lock(&self.pins);
        let Some(pin) = pins.get(&segment).cloned() else { return Ok(false) };
        self.fs.rename(&self.path(segment, false), &self.path(segment, true))?;
        drop(pins);
        self.fs.sync_dir(&self.dir)?;
        pin.retired.store(true, SeqCst);
        Ok(true)
    }

    /// Finds the files that an earlier process retired. Errors: `Corrupt` if a pinned file is missing; `Io`.
    pub(crate) fn find_retired(&self) -> Result<(), Error> {
        // A member's log is trimmed meanwhile, and a listing may miss a file that is being renamed.
        let mut pins = lock(&self.pins);
        let names = self.names()?;
        for name in &names {
            let segment = name.split('.').next().and_then(|digits| digits.parse().ok()).map(Position);
            if let Some(segment) = segment.filter(|segment| self.path(*segment, true).ends_with(name)) {
                pins.entry(segment).or_default().retired.store(true, SeqCst);
            }
        }
        let lost = pins.iter().find(|(segment, pin)| !pin.is_retired() && !names.contains(&segment::name(**segment)));
        lost.map_or(Ok(()), |(segment, _)| Err(self.missing(*segment)))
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
            retired.extend(pin.is_retired().then(|| self.path(*segment, true)));
            false
        });
        for path in &retired {
            match self.fs.remove(path) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error_at("removing", path, &error)),
                _ => {}
            }
        }
        Ok(!retired.is_empty())
    }

    /// Begins to read `len` bytes of frames into the page cache, which the log's writes bypass.
    pub(crate) fn prefetch(&self, from: ValuePlace, len: usize) {
        let (offset, stretch) = sectors::stretch_of_data(from.offset, len);
        // A read of a value reports the error.
        if let Ok(open) = self.open(from.segment) {
            open.file.prefetch(offset, stretch as u64);
        }
    }

    /// A reader of values in pinned segments. It opens each file by its name, so it notices a missing one.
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
        if let Some((kept, _)) = pin.kept.get() {
            return Ok(Arc::clone(kept));
        }

        let open = self.open(segment)?;
        if let Some(descriptor) = SpareDescriptor::take() {
            pin.kept.get_or_init(|| (Arc::clone(&open), descriptor));
        }
        Ok(open)
    }

    /// The last name to try is the later one, so a rename in between does no harm.
    fn open(&self, segment: Position) -> Result<Arc<OpenSegment>, Error> {
        for path in [true, false, true].into_iter().map(|retired| self.path(segment, retired)) {
            match self.fs.open(&path, OpenMode::Read) {
                Ok(file) => return Ok(Arc::new(OpenSegment { segment, path, file })),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error_at("opening", &path, &error)),
            }
        }
        Err(self.missing(segment))
    }

    /// Base does not record whether the segment was retired, so the error has both names.
    fn missing(&self, segment: Position) -> Error {
        let name = segment::name(segment);
        let retired = Path::new(&name).with_extension(RETIRED);
        let reason = format!("the file {name} or {} is missing, and it holds values", retired.display());
        Error::corrupt(self.dir.display().to_string(), reason)
    }
}

/// A value in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValuePointer {
    pub(crate) place: ValuePlace,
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
    pub(crate) fn read(&mut self, ValuePointer { place, len, checksum }: ValuePointer) -> Result<Vec<u8>, Error> {
        let open = self.open.take().filter(|open| open.segment == place.segment);
        let open = open.map_or_else(|| (self.opener)(self.files, place.segment), Ok)?;
        let OpenSegment { path, file, .. } = &**self.open.insert(open);
        let (offset, stretch) = sectors::stretch_of_data(place.offset, len as usize);
        let damaged = |reason| Err(Error::corrupt(recover::place(path, offset), reason));
        self.sectors.resize(stretch, 0);
        match file.read_at(offset, &mut self.sectors) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                return damaged("the file ends before a value does");
            }
            read => read.map_err(|error| error_at("reading", path, &error))?,
        }
        let value = sectors::data_in(&self.sectors, place.offset, len as usize);
        if crc32fast::hash(&value) == checksum { Ok(value) } else { damaged("a value does not match its checksum") }
    }
}
