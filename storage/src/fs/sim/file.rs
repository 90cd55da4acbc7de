//! Open files and held locks of a simulated disk.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::fs::sim::fault::{self, FaultKind, Op};
use crate::fs::sim::node::{FileNode, WritePath};
use crate::fs::sim::paths::plain;
use crate::fs::sim::state::{DiskState, NodeRef};
use crate::fs::sim::tape::Deed;
use crate::fs::{File, HeldLock};
use crate::locks::lock;

pub(super) struct SimFile {
    pub(super) state: Arc<Mutex<DiskState>>,
    pub(super) node: NodeRef,
    /// The name it was opened by, for counts and faults.
    pub(super) path: PathBuf,
    pub(super) writable: bool,
}

pub(super) struct SimLock {
    pub(super) state: Arc<Mutex<DiskState>>,
    pub(super) path: PathBuf,
    /// The lock file, and what `sign` writes into it.
    pub(super) note: Option<(NodeRef, String)>,
}

impl fmt::Debug for SimFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimFile({})", self.path.display())
    }
}

impl fmt::Debug for SimLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimLock({})", self.path.display())
    }
}

impl HeldLock for SimLock {
    fn sign(&self) -> io::Result<()> {
        let Some((node, note)) = &self.note else { return Ok(()) };
        let mut state = lock(&self.state);
        let mut node = lock(node);

        node.set_len(0);
        node.write(0, &note.as_bytes().into(), WritePath::Cached);
        state.locks.insert(self.path.clone(), note.clone());
        Ok(())
    }
}

impl Drop for SimLock {
    fn drop(&mut self) {
        lock(&self.state).locks.remove(&self.path);
    }
}

impl SimFile {
    /// Checks for faults and free space, then applies a change under both locks.
    fn change(
        &self,
        op: Op,
        (offset, len): (u64, u64),
        deed: Deed,
        apply: impl FnOnce(&mut FileNode),
    ) -> io::Result<()> {
        let mut state = lock(&self.state);
        state.begin(op, &self.path, 0)?;
        self.writable()?;
        self.require_space(&state, offset, len)?;
        let mut node = lock(&self.node);
        apply(&mut node);
        state.record(&self.path, node.id, || deed);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8], way: WritePath) -> io::Result<()> {
        let len = data.len() as u64;
        let mut state = lock(&self.state);
        let met = state.begin(Op::Write, &self.path, len)?;
        self.writable()?;
        self.require_space(&state, offset, len)?;
        if met == Some(FaultKind::Partial) {
            // A kernel stops between blocks, never within one.
            let end = (offset + state.random.below(len + 1)) / 512 * 512;
            let taken = usize::try_from(end.saturating_sub(offset)).unwrap_or(0);
            lock(&self.node).write(offset, &data.get(..taken).unwrap_or(data).into(), way);
            return Err(fault::error_of(FaultKind::Partial));
        }
        let data = data.into();
        let mut node = lock(&self.node);
        node.write(offset, &data, way);
        state.record_way(&self.path, node.id, way, || Deed::Write(offset, data));
        Ok(())
    }

    fn require_space(&self, state: &DiskState, offset: u64, len: u64) -> io::Result<()> {
        let missing = lock(&self.node).live().bytes_missing(offset, len);
        // Most writes need no new space, and summing all files is slow.
        if missing == 0 || state.capacity == u64::MAX || missing <= state.free_bytes() {
            return Ok(());
        }
        Err(fault::no_space())
    }

    fn writable(&self) -> io::Result<()> {
        if self.writable { Ok(()) } else { Err(ErrorKind::PermissionDenied.into()) }
    }
}

impl File for SimFile {
    fn len(&self) -> io::Result<u64> {
        lock(&self.state).begin(Op::Metadata, &self.path, 0)?;
        Ok(lock(&self.node).live().len)
    }

    /// It is not counted, and meets no fault.
    fn has_name(&self) -> bool {
        lock(&self.state).names.values().any(|node| Arc::ptr_eq(node, &self.node))
    }

    fn len_at(&self, path: &Path) -> io::Result<Option<u64>> {
        let state = lock(&self.state);
        let is_named = state.names.get(&plain(path)).is_some_and(|node| Arc::ptr_eq(node, &self.node));
        Ok(is_named.then(|| lock(&self.node).live().len))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        lock(&self.state).begin(Op::Read, &self.path, buffer.len() as u64)?;
        let node = lock(&self.node);
        if offset.checked_add(buffer.len() as u64).is_none_or(|end| end > node.live().len) {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        if !node.live().is_readable(offset, buffer.len() as u64) {
            return Err(io::Error::other("simulated sector that cannot be read"));
        }
        node.live().read(offset, buffer);
        Ok(())
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.write(offset, data, WritePath::Cached)
    }

    fn write_direct(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.write(offset, data, WritePath::Direct)
    }

    fn is_on_disk(&self, offset: u64, data: &[u8]) -> bool {
        let begun = lock(&self.state).begin(Op::Read, &self.path, data.len() as u64);
        let mut found = vec![0; data.len()];
        begun.is_ok() && lock(&self.node).on_disk(offset, &mut found) && found == data
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(Op::SetLen, (0, 0), Deed::SetLen(len), |node| node.set_len(len))
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        let deed = Deed::Allocate(offset, len);
        self.change(Op::Allocate, (offset, len), deed, |node| node.allocate(offset, len))
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = lock(&self.state);
        let met = state.begin(Op::Sync, &self.path, 0)?;
        if met == Some(FaultKind::Partial) {
            lock(&self.node).lose_memtable(&mut state.random);
            return Err(fault::error_of(FaultKind::Partial));
        }
        let mut node = lock(&self.node);
        node.sync();
        state.record(&self.path, node.id, || Deed::Sync);
        Ok(())
    }

    fn allocated_bytes(&self) -> io::Result<u64> {
        lock(&self.state).begin(Op::Metadata, &self.path, 0)?;
        Ok(lock(&self.node).live().allocated_bytes())
    }
}
