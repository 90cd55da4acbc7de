//! A recording of everything that changed a disk, from which the images of a power cut at any moment are built.
//!
//! A tape records writes, length changes, allocations, syncs, creations, renames, removals and directory syncs. Each is
//! recorded after it took effect, with the name of its thread. A test can add marks to show which requests had started
//! or were acknowledged. Reads, locks and errors are not recorded.
//!
//! A [`Player`] replays the tape on a copy of the initial disk. At every step that disk has durable and unsynced data,
//! so [`Player::crash`] can build any number of crash images, by [`CrashStyle`] and seed. Pages are copied on write, so
//! an image costs a few microseconds.
//!
//! [`Tape::reorder`] changes the order of steps, because operations of two threads on different files could have
//! interleaved differently. The caller must ensure that the new order is possible.
//!
//! Limits: a tape holds the bytes of every write, so it is for workloads that fit into memory. A fault of kind
//! `Partial` changes the disk without a record: record without faults. New directories are durable at once.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::fs::sim::disk::SimFs;
use crate::fs::sim::node::{CrashStyle, FileNode, WritePath};
use crate::fs::sim::state::{DiskState, NodeRef};
use crate::locks::lock;

/// A recorded operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deed {
    /// Bytes were written at an offset.
    Write(u64, Arc<[u8]>),
    /// The length was set.
    SetLen(u64),
    /// Blocks were allocated from an offset on.
    Allocate(u64, u64),
    /// The file was synced.
    Sync,
    /// The file was made.
    Create,
    /// The file or directory was renamed from this path to the step's path, or exchanged with what was there.
    Rename(PathBuf),
    /// The file or directory was removed.
    Remove,
    /// The directory was synced.
    SyncDir,
    /// A directory was made.
    CreateDir,
    /// A test's mark.
    Mark(u64),
}

/// One step of a recording.
#[derive(Clone, Debug)]
pub struct Step {
    /// The operation.
    pub deed: Deed,
    /// The file or directory; the name that an open file was opened by.
    pub path: PathBuf,
    /// The thread that did it; empty if it has no name.
    pub thread: Arc<str>,
    /// Identifies the file across renames.
    node: u64,
    /// Whether a write was cached or direct.
    way: WritePath,
    /// Whether a rename was an exchange.
    exchanges: bool,
}

/// A recording.
#[derive(Debug)]
pub struct Tape {
    start: DiskState,
    steps: Vec<Step>,
}

impl Tape {
    pub(super) fn new(start: DiskState) -> Tape {
        Tape { start, steps: Vec::new() }
    }

    pub(super) fn push(&mut self, deed: Deed, path: &Path, node: u64, way: WritePath) {
        let thread = std::thread::current().name().unwrap_or_default().into();
        self.steps.push(Step { deed, path: path.to_owned(), thread, node, way, exchanges: false });
    }

    /// `Deed` is a closed enum, so an exchange is a marked rename.
    pub(super) fn push_exchange(&mut self, one: &Path, other: &Path) {
        self.push(Deed::Rename(one.to_owned()), other, 0, WritePath::default());
        self.steps.last_mut().expect("it was just pushed").exchanges = true;
    }

    /// The recorded steps, in order.
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    /// Reorders the steps. `order` lists the index of each step once.
    ///
    /// # Panics
    ///
    /// If an index is missing or repeated.
    pub fn reorder(&mut self, order: &[usize]) {
        let mut sorted = order.to_vec();
        sorted.sort_unstable();
        assert!(sorted.iter().copied().eq(0..self.steps.len()), "each step comes once");
        self.steps = order.iter().filter_map(|index| self.steps.get(*index)).cloned().collect();
    }

    /// Plays the tape from its start.
    pub fn play(&self) -> Player<'_> {
        let state = self.start.restarted();
        let nodes = state.nodes().into_iter().map(|node| (lock(&node).id, node.clone())).collect();
        Player { tape: self, next: 0, nodes, state }
    }
}

/// A disk on which a tape is repeated.
#[derive(Debug)]
pub struct Player<'a> {
    tape: &'a Tape,
    next: usize,
    nodes: BTreeMap<u64, NodeRef>,
    state: DiskState,
}

impl Player<'_> {
    /// How many steps were repeated.
    pub fn position(&self) -> usize {
        self.next
    }

    /// Repeats the steps up to the one at `position`, not included.
    pub fn advance_to(&mut self, position: usize) {
        while self.next < position {
            let Some(step) = self.tape.steps.get(self.next) else { return };
            self.repeat(step);
            self.next += 1;
        }
    }

    /// The disk after a power cut at this moment.
    pub fn crash(&self, style: CrashStyle, seed: u64) -> SimFs {
        SimFs::from_state(self.state.crashed(style, seed))
    }

    pub(super) fn state(&self) -> &DiskState {
        &self.state
    }

    fn repeat(&mut self, step: &Step) {
        let node = self.nodes.get(&step.node).cloned();
        let on_node = |change: &dyn Fn(&mut FileNode)| {
            change(&mut lock(&node.clone().expect("a file is made before it is used")));
        };
        match &step.deed {
            Deed::Write(offset, data) => on_node(&|node| node.write(*offset, data, step.way)),
            Deed::SetLen(len) => on_node(&|node| node.set_len(*len)),
            Deed::Allocate(offset, len) => on_node(&|node| node.allocate(*offset, *len)),
            Deed::Sync => on_node(&FileNode::sync),
            Deed::Create => {
                let node = self.state.insert(&step.path, step.node);
                self.nodes.insert(step.node, node);
            }
            Deed::Rename(one) if step.exchanges => self.state.exchange(one, &step.path).expect("both were there"),
            Deed::Rename(from) => self.state.rename(from, &step.path).expect("it was there"),
            Deed::Remove if self.state.dirs.contains(&step.path) => {
                self.state.remove_dir(&step.path).expect("it was empty")
            }
            Deed::Remove => self.state.unlink(&step.path).expect("it was there"),
            Deed::SyncDir => self.state.sync_dir(&step.path).expect("it was there"),
            Deed::CreateDir => self.state.add_dirs(&step.path),
            Deed::Mark(_) => {}
        }
    }
}
