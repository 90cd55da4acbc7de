//! Names, locks, space, faults and counts: everything of a simulated disk but the files' bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::fs::sim::fault::{self, Counts, Fault, FaultKind, Op};
use crate::fs::sim::folders::FolderChange;
use crate::fs::sim::image::{Image, PAGE};
use crate::fs::sim::node::{CrashStyle, FileNode, WritePath};
use crate::fs::sim::prng::Prng;
use crate::fs::sim::tape::{Deed, Tape};
use crate::locks::lock;

pub(super) type NodeRef = Arc<Mutex<FileNode>>;
pub(super) type Names = BTreeMap<PathBuf, NodeRef>;

/// A change of names that its directory's sync makes durable.
#[derive(Clone, Debug)]
enum NameChange {
    Link(PathBuf, NodeRef),
    Unlink(PathBuf),
    Rename(PathBuf, PathBuf, NodeRef),
    Folder(FolderChange),
}

#[derive(Debug)]
pub(super) struct DiskState {
    pub(super) names: Names,
    durable_names: Names,
    unsynced: Vec<NameChange>,
    pub(super) dirs: BTreeSet<PathBuf>,
    durable_dirs: BTreeSet<PathBuf>,
    pub(super) locks: BTreeMap<PathBuf, String>,
    pub(super) capacity: u64,
    /// The bytes of a physical sector.
    pub(super) sector: u64,
    pub(super) faults: Vec<Fault>,
    pub(super) frozen: bool,
    pub(super) counts: BTreeMap<PathBuf, Counts>,
    pub(super) total: Counts,
    /// Chooses the data that survives a partial fault.
    pub(super) random: Prng,
    /// The number of the file made last.
    last_node: u64,
    /// The recording in progress, if any.
    pub(super) tape: Option<Box<Tape>>,
    /// The last event that a tape does not show.
    pub(super) unrecorded: Option<&'static str>,
}

impl DiskState {
    pub(super) fn new(dirs: BTreeSet<PathBuf>, capacity: u64, seed: u64) -> DiskState {
        DiskState {
            names: Names::new(),
            durable_names: Names::new(),
            unsynced: Vec::new(),
            durable_dirs: dirs.clone(),
            dirs,
            locks: BTreeMap::new(),
            capacity,
            sector: 512,
            faults: Vec::new(),
            frozen: false,
            counts: BTreeMap::new(),
            total: Counts::default(),
            random: Prng::new(seed),
            last_node: 0,
            tape: None,
            unrecorded: None,
        }
    }

    /// Records an operation on the tape, if there is one.
    pub(super) fn record(&mut self, path: &Path, node: u64, deed: impl FnOnce() -> Deed) {
        self.record_way(path, node, WritePath::default(), deed);
    }

    /// Like `record`, for a write that is either cached or direct.
    pub(super) fn record_way(&mut self, path: &Path, node: u64, way: WritePath, deed: impl FnOnce() -> Deed) {
        if let Some(tape) = &mut self.tape {
            tape.push(deed(), path, node, way);
        }
    }

    /// Counts an operation and decides its fate: an error, a partial failure that the caller executes, or nothing.
    pub(super) fn begin(&mut self, op: Op, path: &Path, bytes: u64) -> io::Result<Option<FaultKind>> {
        if self.frozen {
            return Err(fault::frozen());
        }
        let name = path.to_string_lossy();
        let met = self.faults.iter_mut().filter_map(|fault| fault.meets(op, &name)).last();
        if met == Some(FaultKind::Freeze) {
            self.frozen = true;
            return Err(fault::frozen());
        }
        self.total.add(op, bytes);
        match self.counts.get_mut(path) {
            Some(counts) => counts.add(op, bytes),
            None => self.counts.entry(path.to_owned()).or_default().add(op, bytes),
        }
        match met {
            Some(FaultKind::Partial) if matches!(op, Op::Write | Op::Sync) => {
                self.unrecorded = Some("a fault of the kind Partial");
                Ok(met)
            }
            Some(kind) => Err(fault::error_of(kind)),
            None => Ok(None),
        }
    }

    pub(super) fn node(&self, path: &Path) -> io::Result<NodeRef> {
        let missing = || io::Error::new(ErrorKind::NotFound, format!("no file {}", path.display()));
        self.names.get(path).cloned().ok_or_else(missing)
    }

    pub(super) fn link(&mut self, path: &Path) -> io::Result<NodeRef> {
        if self.names.contains_key(path) || self.dirs.contains(path) {
            return Err(io::Error::new(ErrorKind::AlreadyExists, format!("{} exists", path.display())));
        }
        self.require_dir(parent(path))?;
        let id = self.last_node + 1;
        let node = self.insert(path, id);
        self.record(path, id, || Deed::Create);
        Ok(node)
    }

    /// Creates a file with this id.
    pub(super) fn insert(&mut self, path: &Path, id: u64) -> NodeRef {
        self.last_node = self.last_node.max(id);
        let node = Arc::new(Mutex::new(FileNode::new(id)));
        self.names.insert(path.to_owned(), node.clone());
        self.unsynced.push(NameChange::Link(path.to_owned(), node.clone()));
        node
    }

    /// Adds a file whose name and bytes are durable.
    pub(super) fn insert_synced(&mut self, path: PathBuf, image: Image) {
        self.last_node += 1;
        let node = Arc::new(Mutex::new(FileNode::synced(self.last_node, image)));
        self.durable_names.insert(path.clone(), node.clone());
        self.names.insert(path, node);
    }

    /// False if every power cut leaves the same disk.
    pub(super) fn has_unsynced(&self) -> bool {
        !self.unsynced.is_empty() || self.names.values().any(|node| !lock(node).unsynced().is_empty())
    }

    /// Makes a directory and those above it.
    pub(super) fn add_dirs(&mut self, path: &Path) {
        let missing = path.ancestors().filter(|dir| parent(dir) != *dir && !dir.as_os_str().is_empty());
        let missing: Vec<_> = missing.filter(|dir| !self.dirs.contains(*dir)).map(Path::to_owned).collect();

        // The new directory is durable, and so is the removal or rename that freed its name.
        self.make_durable(|change| match change {
            NameChange::Folder(change) => missing.iter().any(|dir| change.overlaps(dir)),
            _ => false,
        });
        self.durable_dirs.extend(missing.iter().cloned());
        self.dirs.extend(missing);
    }

    /// Every file that has a name, had one, or would have one again after a cut.
    pub(super) fn nodes(&self) -> Vec<NodeRef> {
        let unsynced = self.unsynced.iter().filter_map(|change| match change {
            NameChange::Link(_, node) | NameChange::Rename(_, _, node) => Some(node),
            NameChange::Unlink(_) | NameChange::Folder(_) => None,
        });
        self.names.values().chain(self.durable_names.values()).chain(unsynced).cloned().collect()
    }

    pub(super) fn unlink(&mut self, path: &Path) -> io::Result<()> {
        self.node(path)?;
        self.names.remove(path);
        self.unsynced.push(NameChange::Unlink(path.to_owned()));
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.require_dir(parent(to))?;
        if !self.dirs.contains(from) {
            let node = self.node(from)?;
            if self.dirs.contains(to) {
                return Err(ErrorKind::IsADirectory.into());
            }
            self.change(NameChange::Rename(from.to_owned(), to.to_owned(), node));
            return Ok(());
        }

        if self.names.contains_key(to) {
            return Err(ErrorKind::NotADirectory.into());
        }
        if to.starts_with(from) {
            return Err(ErrorKind::InvalidInput.into());
        }
        self.require_empty(to)?;
        self.change(NameChange::Folder(FolderChange::Rename(from.to_owned(), to.to_owned())));
        Ok(())
    }

    pub(super) fn exchange(&mut self, one: &Path, other: &Path) -> io::Result<()> {
        for path in [one, other].into_iter().filter(|path| !self.dirs.contains(*path)) {
            self.node(path)?;
        }
        if one.starts_with(other) || other.starts_with(one) {
            return Err(ErrorKind::InvalidInput.into());
        }
        self.change(NameChange::Folder(FolderChange::Exchange(one.to_owned(), other.to_owned())));
        Ok(())
    }

    pub(super) fn remove_dir(&mut self, dir: &Path) -> io::Result<()> {
        self.require_dir(dir)?;
        self.require_empty(dir)?;
        self.change(NameChange::Folder(FolderChange::Remove(dir.to_owned())));
        Ok(())
    }

    fn change(&mut self, change: NameChange) {
        change.apply(&mut self.names, &mut self.dirs);
        self.unsynced.push(change);
    }

    pub(super) fn sync_dir(&mut self, dir: &Path) -> io::Result<()> {
        self.require_dir(dir)?;
        self.make_durable(|change| change.paths().any(|path| parent(path) == dir));
        Ok(())
    }

    fn make_durable(&mut self, is_chosen: impl FnMut(&NameChange) -> bool) {
        let chosen = self.choose_unsynced(is_chosen);
        for (change, is_chosen) in std::mem::take(&mut self.unsynced).into_iter().zip(chosen) {
            if is_chosen {
                change.apply(&mut self.durable_names, &mut self.durable_dirs);
            } else {
                self.unsynced.push(change);
            }
        }
    }

    /// For each unsynced change, whether it is chosen or a chosen one needs it.
    fn choose_unsynced(&self, is_chosen: impl FnMut(&NameChange) -> bool) -> Vec<bool> {
        let mut chosen: Vec<bool> = self.unsynced.iter().map(is_chosen).collect();
        let mut later: Vec<&NameChange> = Vec::new();
        for (change, is_chosen) in self.unsynced.iter().zip(&mut chosen).rev() {
            *is_chosen = *is_chosen || later.iter().any(|later| later.is_ordered_with(change));
            if *is_chosen {
                later.push(change);
            }
        }
        chosen
    }

    fn require_empty(&self, dir: &Path) -> io::Result<()> {
        let has_entries = self.names.keys().chain(&self.dirs).any(|path| parent(path) == dir);
        if has_entries { Err(ErrorKind::DirectoryNotEmpty.into()) } else { Ok(()) }
    }

    pub(super) fn require_dir(&self, dir: &Path) -> io::Result<()> {
        let known = dir.as_os_str().is_empty() || dir == Path::new("/") || self.dirs.contains(dir);
        if known { Ok(()) } else { Err(io::Error::new(ErrorKind::NotFound, format!("no directory {}", dir.display()))) }
    }

    pub(super) fn free_bytes(&self) -> u64 {
        let used: u64 = self.names.values().map(|node| lock(node).live().allocated_bytes()).sum();
        self.capacity.saturating_sub(used)
    }

    /// The names and files as a power cut may leave them.
    pub(super) fn crashed(&self, style: CrashStyle, seed: u64) -> DiskState {
        let mut random = Prng::new(seed);
        let kept = self.choose_unsynced(|_| match style {
            CrashStyle::KeepNone => false,
            CrashStyle::KeepAll => true,
            CrashStyle::Sectors | CrashStyle::Pages | CrashStyle::HeaderBytes => random.chance(50),
        });
        let mut names = self.durable_names.clone();
        let mut dirs = self.durable_dirs.clone();
        for (change, _) in self.unsynced.iter().zip(kept).filter(|(_, is_kept)| *is_kept) {
            change.apply(&mut names, &mut dirs);
        }
        if style == CrashStyle::KeepAll {
            names.clone_from(&self.names);
        }

        let mut after = DiskState::new(dirs, self.capacity, random.next_u64());
        after.sector = self.sector;
        for (path, node) in names {
            let node = lock(&node).crashed(style, self.sector == PAGE, &mut random);
            after.names.insert(path, Arc::new(Mutex::new(node)));
        }
        after.durable_names = after.names.clone();
        after.last_node = self.last_node;
        after
    }

    /// The same disk and page cache for the next process.
    pub(super) fn restarted(&self) -> DiskState {
        let mut copies: BTreeMap<*const Mutex<FileNode>, NodeRef> = BTreeMap::new();
        let mut copy = |node: &NodeRef| {
            copies.entry(Arc::as_ptr(node)).or_insert_with(|| Arc::new(Mutex::new(lock(node).clone()))).clone()
        };
        let mut after = DiskState::new(self.dirs.clone(), self.capacity, self.random.clone().next_u64());
        after.sector = self.sector;
        after.names = self.names.iter().map(|(path, node)| (path.clone(), copy(node))).collect();
        after.durable_names = self.durable_names.iter().map(|(path, node)| (path.clone(), copy(node))).collect();
        after.durable_dirs.clone_from(&self.durable_dirs);
        after.unsynced = self.unsynced.iter().map(|change| change.with_node(&mut copy)).collect();
        after.last_node = self.last_node;
        after
    }
}

impl NameChange {
    fn apply(&self, names: &mut Names, dirs: &mut BTreeSet<PathBuf>) {
        match self {
            NameChange::Link(path, node) => _ = names.insert(path.clone(), node.clone()),
            NameChange::Unlink(path) => _ = names.remove(path),
            NameChange::Rename(from, to, node) => {
                names.remove(from);
                names.insert(to.clone(), node.clone());
            }
            NameChange::Folder(change) => change.apply(names, dirs),
        }
    }

    fn paths(&self) -> impl Iterator<Item = &Path> {
        let paths: [&Path; 2] = match self {
            NameChange::Link(path, _) | NameChange::Unlink(path) => [path, path],
            NameChange::Rename(from, to, _) => [from, to],
            NameChange::Folder(change) => change.paths(),
        };
        paths.into_iter()
    }

    /// True if the later of the two changes reaches the disk only with the earlier one.
    fn is_ordered_with(&self, other: &NameChange) -> bool {
        match (self, other) {
            (NameChange::Folder(folder), change) | (change, NameChange::Folder(folder)) => {
                change.paths().any(|path| folder.overlaps(path))
            }
            _ => false,
        }
    }

    fn with_node(&self, copy: &mut impl FnMut(&NodeRef) -> NodeRef) -> NameChange {
        match self {
            NameChange::Link(path, node) => NameChange::Link(path.clone(), copy(node)),
            NameChange::Unlink(path) => NameChange::Unlink(path.clone()),
            NameChange::Rename(from, to, node) => NameChange::Rename(from.clone(), to.clone(), copy(node)),
            NameChange::Folder(change) => NameChange::Folder(change.clone()),
        }
    }
}

pub(super) fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new(""))
}
