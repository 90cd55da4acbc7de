//! The simulated file system as a whole.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use crate::fs::sim::fault::{Counts, Fault, Op};
use crate::fs::sim::file::{SimFile, SimLock};
use crate::fs::sim::image::PAGE;
use crate::fs::sim::node::CrashStyle;
use crate::fs::sim::paths::plain;
use crate::fs::sim::state::{DiskState, parent};
use crate::fs::sim::tape::{Deed, Tape};
use crate::fs::{File, FileSystem, HeldHere, HeldLock, Metadata, OpenMode, Volume};
use crate::locks::lock;

/// A simulated file system; clones are handles to the same one.
#[derive(Clone)]
pub struct SimFs {
    state: Arc<Mutex<DiskState>>,
}

impl fmt::Debug for SimFs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimFs({} files)", self.files().len())
    }
}

impl Default for SimFs {
    fn default() -> SimFs {
        SimFs::new()
    }
}

impl SimFs {
    /// An empty file system with unlimited space.
    pub fn new() -> SimFs {
        SimFs::from_state(DiskState::new(BTreeSet::new(), u64::MAX, 0))
    }

    pub(super) fn from_state(state: DiskState) -> SimFs {
        SimFs { state: Arc::new(Mutex::new(state)) }
    }

    /// A copy of the disk after a power cut, without locks or pending faults. `self` is unchanged.
    pub fn crash(&self, style: CrashStyle, seed: u64) -> SimFs {
        SimFs::from_state(self.beside_tape("a call of `crash`").crashed(style, seed))
    }

    /// A copy of the disk after a process restart: unsynced data is still visible and still not durable.
    pub fn restart(&self) -> SimFs {
        SimFs::from_state(self.beside_tape("a call of `restart`").restarted())
    }

    /// The state, for an event that no tape shows.
    fn beside_tape(&self, event: &'static str) -> MutexGuard<'_, DiskState> {
        let mut state = lock(&self.state);
        state.unrecorded = Some(event);
        state
    }

    pub(super) fn unrecorded(&self) -> Option<&'static str> {
        lock(&self.state).unrecorded
    }

    /// From now on every operation fails, as for a process that died.
    pub fn freeze(&self) {
        lock(&self.state).frozen = true;
    }

    /// True once `freeze` or a fault of that kind struck.
    pub fn is_frozen(&self) -> bool {
        lock(&self.state).frozen
    }

    /// Makes a future operation fail.
    pub fn inject(&self, fault: Fault) {
        lock(&self.state).faults.push(fault);
    }

    /// True if one of the faults struck.
    pub fn has_failed(&self) -> bool {
        lock(&self.state).faults.iter().any(Fault::has_struck)
    }

    /// Removes all faults.
    pub fn clear_faults(&self) {
        lock(&self.state).faults.clear();
    }

    /// Sets the capacity in bytes. Files use it in pages of 4 KiB.
    pub fn set_capacity(&self, bytes: u64) {
        lock(&self.state).capacity = bytes;
    }

    /// Sets the physical sector size: 512 (the default) or 4096.
    ///
    /// A disk with 4096-byte sectors accepts 512-byte writes but rewrites the whole sector. A power cut may destroy
    /// that sector: it reads as noise, or fails until it is completely rewritten. The simulation does this only to
    /// direct writes. A page written through the cache comes back old, new or mixed, as file systems and redb assume.
    ///
    /// # Panics
    ///
    /// If `bytes` is neither 512 nor 4096.
    pub fn set_sector_bytes(&self, bytes: u64) {
        assert!([512, PAGE].contains(&bytes), "sectors have 512 or 4096 bytes, not {bytes}");
        lock(&self.state).sector = bytes;
    }

    /// The operation counts of a path since the start or the last reset.
    pub fn counts(&self, path: impl AsRef<Path>) -> Counts {
        lock(&self.state).counts.get(&plain(path.as_ref())).copied().unwrap_or_default()
    }

    /// The operation counts of all paths.
    pub fn total(&self) -> Counts {
        lock(&self.state).total
    }

    /// Starts counting anew.
    pub fn reset_counts(&self) {
        let mut state = lock(&self.state);
        state.counts.clear();
        state.total = Counts::default();
    }

    /// Starts recording changes on a tape.
    pub fn record(&self) {
        let mut state = lock(&self.state);
        let start = state.restarted();
        state.tape = Some(Box::new(Tape::new(start)));
    }

    /// Puts a mark on the tape.
    pub fn mark(&self, number: u64) {
        lock(&self.state).record(Path::new(""), 0, || Deed::Mark(number));
    }

    /// How many steps were recorded.
    pub fn tape_len(&self) -> usize {
        lock(&self.state).tape.as_ref().map_or(0, |tape| tape.steps().len())
    }

    /// Ends the recording and takes it; `None` if there is none.
    pub fn take_tape(&self) -> Option<Tape> {
        lock(&self.state).tape.take().map(|tape| *tape)
    }

    /// The paths of all files, sorted.
    pub fn files(&self) -> Vec<PathBuf> {
        lock(&self.state).names.keys().cloned().collect()
    }

    /// A file's bytes as processes see them, uncounted; `None` without such a file.
    pub fn contents(&self, path: impl AsRef<Path>) -> Option<Vec<u8>> {
        let node = lock(&self.state).node(&plain(path.as_ref())).ok()?;
        let node = lock(&node);
        let mut bytes = vec![0; usize::try_from(node.live().len).ok()?];
        node.live().read(0, &mut bytes);
        Some(bytes)
    }

    /// Replaces bytes on the disk itself, uncounted. Errors: `NotFound`.
    pub fn damage(&self, path: impl AsRef<Path>, offset: u64, data: &[u8]) -> io::Result<()> {
        let node = self.beside_tape("damage to a file").node(&plain(path.as_ref()))?;
        lock(&node).damage(offset, data);
        Ok(())
    }

    /// Zeroes a stretch on the disk itself. Errors: `NotFound`.
    pub fn zero(&self, path: impl AsRef<Path>, offset: u64, len: usize) -> io::Result<()> {
        self.damage(path, offset, &vec![0; len])
    }

    /// Flips one bit on the disk itself, the lowest of the first byte being bit 0. Errors: `NotFound`.
    pub fn flip_bit(&self, path: impl AsRef<Path>, bit: u64) -> io::Result<()> {
        let node = self.beside_tape("damage to a file").node(&plain(path.as_ref()))?;
        let mut node = lock(&node);
        let mut byte = [0];
        node.live().read(bit / 8, &mut byte);
        node.damage(bit / 8, &byte.map(|byte| byte ^ (1 << (bit % 8))));
        Ok(())
    }
}

impl FileSystem for SimFs {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let path = &plain(path);
        let mut state = lock(&self.state);
        state.begin(Op::CreateDir, path, 0)?;
        if state.names.contains_key(path) {
            return Err(io::Error::new(ErrorKind::AlreadyExists, format!("{} is a file", path.display())));
        }
        state.add_dirs(path);
        state.record(path, 0, || Deed::CreateDir);
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let path = &plain(path);
        let mut state = lock(&self.state);
        state.begin(Op::List, path, 0)?;
        state.require_dir(path)?;
        let inside = state.names.keys().chain(&state.dirs).filter(|entry| parent(entry) == path && *entry != path);
        let mut names: Vec<String> =
            inside.filter_map(|entry| Some(entry.file_name()?.to_string_lossy().into_owned())).collect();
        names.sort_unstable();
        Ok(names)
    }

    fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        let path = &plain(path);
        let mut state = lock(&self.state);
        state.begin(Op::Metadata, path, 0)?;
        if let Some(node) = state.names.get(path) {
            return Ok(Some(Metadata { is_dir: false, len: lock(node).live().len, mode: 0o600 }));
        }
        let is_dir = state.require_dir(path).is_ok();
        Ok(is_dir.then_some(Metadata { is_dir, len: 0, mode: 0o700 }))
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let path = &plain(path);
        let mut state = lock(&self.state);
        let node = if mode == OpenMode::CreateNew {
            state.begin(Op::Create, path, 0)?;
            state.link(path)?
        } else {
            state.begin(Op::Open, path, 0)?;
            state.node(path)?
        };
        let writable = mode != OpenMode::Read;
        Ok(Arc::new(SimFile { state: self.state.clone(), node, path: path.to_owned(), writable }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let from = &plain(from);
        let to = &plain(to);
        let mut state = lock(&self.state);
        state.begin(Op::Rename, to, 0)?;
        state.rename(from, to)?;
        state.record(to, 0, || Deed::Rename(from.to_owned()));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let path = &plain(path);
        let mut state = lock(&self.state);
        state.begin(Op::Remove, path, 0)?;
        state.unlink(path)?;
        state.record(path, 0, || Deed::Remove);
        Ok(())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let path = &plain(path);
        let mut state = lock(&self.state);
        state.begin(Op::SyncDir, path, 0)?;
        state.sync_dir(path)?;
        state.record(path, 0, || Deed::SyncDir);
        Ok(())
    }

    fn lock(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        let held = self.lock_unsigned(path, note)?;
        held.sign().map(|()| held)
    }

    fn lock_unsigned(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        let path = &plain(path);
        let mut state = lock(&self.state);
        state.begin(Op::Lock, path, 0)?;
        if let Some(holder) = state.locks.get(path) {
            return Err(HeldHere::error(holder.clone()));
        }
        let is_there = state.names.contains_key(path);
        let node = if is_there || note.is_empty() { state.node(path)? } else { state.link(path)? };
        let mut bytes = vec![0; usize::try_from(lock(&node).live().len).unwrap_or(0)];
        lock(&node).live().read(0, &mut bytes);
        state.locks.insert(path.to_owned(), String::from_utf8_lossy(&bytes).into_owned());

        let note = (!note.is_empty()).then(|| (node, note.to_owned()));
        Ok(Box::new(SimLock { state: self.state.clone(), path: path.to_owned(), note }))
    }

    fn process_id(&self) -> u32 {
        1
    }

    fn volume(&self, path: &Path) -> io::Result<Volume> {
        let path = &plain(path);
        let mut state = lock(&self.state);
        state.begin(Op::FreeBytes, path, 0)?;
        Ok(Volume { total: state.capacity, free: state.free_bytes() })
    }

    fn exchange(&self, one: &Path, other: &Path) -> io::Result<()> {
        let one = &plain(one);
        let other = &plain(other);
        let mut state = lock(&self.state);
        state.begin(Op::Rename, other, 0)?;
        state.exchange(one, other)?;
        if let Some(tape) = &mut state.tape {
            tape.push_exchange(one, other);
        }
        Ok(())
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let path = &plain(path);
        let mut state = lock(&self.state);
        state.begin(Op::Remove, path, 0)?;
        state.remove_dir(path)?;
        state.record(path, 0, || Deed::Remove);
        Ok(())
    }

    fn lock_dir(&self, path: &Path) -> io::Result<Option<Box<dyn HeldLock>>> {
        let path = &plain(path);
        let mut state = lock(&self.state);
        state.begin(Op::Lock, path, 0)?;
        state.require_dir(path)?;
        if state.locks.insert(path.to_owned(), String::new()).is_some() {
            return Err(ErrorKind::WouldBlock.into());
        }
        Ok(Some(Box::new(SimLock { state: self.state.clone(), path: path.to_owned(), note: None })))
    }

    fn writes_in_place(&self, _path: &Path) -> bool {
        true
    }

    fn sector_bytes(&self, _path: &Path) -> u64 {
        lock(&self.state).sector
    }
}
