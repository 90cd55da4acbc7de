//! Crash recovery: replays the WAL frames that the database file lacks.
//!
//! A write is acknowledged when its frame is fsynced in the WAL. It reaches the database file only with a later flush,
//! which commits its rows and its WAL position in one redb transaction. So a crash before or during a flush leaves:
//!
//! | where | after the crash |
//! |---|---|
//! | database file | the state of the last completed flush, with the WAL position that this flush reached |
//! | WAL | every acknowledged write after that position, and perhaps writes that got no reply |
//! | memtables | nothing |
//!
//! Opening the WAL has already dropped a torn last frame, which was never acknowledged. Replay passes each frame after
//! the flushed position to the same `State::apply` that the committer uses. `apply` is deterministic, so every change
//! gets its former revision and version triple again, and the memtables are rebuilt.
//!
//! Each put needs the previous version of its key, and lookups in WAL order would read pages at random. So each step
//! first prefetches the keys of many frames in key order. A long replay prepares the next step on another thread.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

use bytes::Bytes;

use crate::db::{DbReader, Garbage, LargeValues};
use crate::engine::commit::decode;
use crate::engine::maintain;
use crate::engine::shared::{Published, Shared};
use crate::engine::space::DiskEvent;
use crate::keyspace::lifecycle::open::COMMITTER_STACK;
use crate::memtable::Bounds;
use crate::model::error::Error;
use crate::model::request::{Op, Txn};
use crate::model::types::{Position, RevisionPair};
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::deletion_cost::DeletionCounter;
use crate::mvcc::apply::{Incoming, State};
use crate::mvcc::read::{PrereadVersions, Sources};
use crate::wal::frame::Frame;
use crate::wal::{READ_BYTES, StoredFrame, Wal};

/// A step below this size is applied without a read-ahead thread, because the replay is too short to gain from one.
const AHEAD_BYTES_MIN: usize = 1 << 20;
/// The most threads that prefetch the keys of one step.
const PREFETCH_THREADS_MAX: usize = 4;
/// The number of keys that justifies one such thread.
const KEYS_PER_THREAD_MIN: usize = 1000;

/// Applies all unflushed frames, and publishes the resulting state. Flushes only if the changes do not fit into memory.
/// Returns the number of frames.
pub(crate) fn all(shared: &Shared, state: &mut State, wal: &mut dyn Wal, bounds: Bounds) -> Result<u64, Error> {
    let mut replayed = 0;
    while let Some(step) = ReplayStep::next(shared, wal, state.applied.position.next())? {
        replayed += if step.bytes < AHEAD_BYTES_MIN {
            step.apply(shared, state, bounds)?
        } else {
            with_steps_ahead(shared, state, wal, bounds, step)?
        };
    }

    let sources = shared.published().sources.clone();
    shared.wall_clock.begin(state.time(), &sources);
    shared.publish_frame(|head| head.set_applied(state, shared.volume.member));
    shared.publish_access(state);
    Ok(replayed)
}

/// Consecutive frames that are decoded, and ready to be applied.
struct ReplayStep {
    frames: Vec<DecodedFrame>,
    /// For each key that the frames put, its newest version in the database file.
    known: Arc<PrereadVersions>,
    /// The read transaction that `known` was read from.
    db: Arc<DbReader>,
    /// The position after the last frame.
    end: Position,
    bytes: usize,
}

impl ReplayStep {
    /// Reads the frames from position `from` on, and prefetches their keys; `None` at the end of the WAL.
    fn next(shared: &Shared, wal: &mut dyn Wal, from: Position) -> Result<Option<ReplayStep>, Error> {
        let frames = wal.read(from, small!(READ_BYTES, 1))?;
        let Some(last) = frames.last() else { return Ok(None) };
        failpoint!(Replay, Err);

        let end = last.position.next();
        let bytes = frames.iter().map(|frame| frame.bytes.len()).sum();
        let frames = frames.into_iter().map(|stored| decoded(wal, stored)).collect::<Result<Vec<_>, _>>()?;

        let db = shared.published().sources.db.clone();
        let known = Arc::new(prefetch_versions(&db, &frames)?);
        Ok(Some(ReplayStep { frames, known, db, end, bytes }))
    }

    /// Applies the frames in order, and returns their number.
    fn apply(self, shared: &Shared, state: &mut State, bounds: Bounds) -> Result<u64, Error> {
        for frame in &self.frames {
            flush_between_deletions(shared, state, &frame.commands, bounds)?;

            let sources = self.sources(shared);
            failpoint!(ReplayFrame, Err);
            apply(state, &sources, frame)?;

            if bounds.reached(&sources.active) {
                freeze_active_memtable(shared, state)?;
            }
        }
        Ok(self.frames.len() as u64)
    }

    /// The current memtables and database file. The prefetched versions come with them, unless a flush has changed the
    /// file since they were read.
    fn sources(&self, shared: &Shared) -> Sources {
        let current = shared.published().sources.clone();
        let known = if Arc::ptr_eq(&current.db, &self.db) { Some(self.known.clone()) } else { None };
        Sources { known, ..current }
    }
}

/// Applies one frame to the active memtable, as the committer did before the crash.
fn apply(state: &mut State, sources: &Sources, decoded: &DecodedFrame) -> Result<(), Error> {
    let DecodedFrame { stored, frame, commands, len } = decoded;
    let digest = state.applied.digest.chain(&stored.bytes);
    let header = &frame.header;
    let position = stored.position;
    state.apply(sources, &Incoming { header, position, digest, commands, len: *len })?;
    Ok(())
}

/// A frame with its commands.
struct DecodedFrame {
    stored: StoredFrame,
    frame: Frame,
    commands: Vec<Command>,
    /// The frame's size in the WAL, in bytes.
    len: usize,
}

fn decoded(wal: &dyn Wal, stored: StoredFrame) -> Result<DecodedFrame, Error> {
    let (frame, commands) = decode(&stored)?;
    let len = wal.frame_bytes(stored.bytes.len());
    Ok(DecodedFrame { stored, frame, commands, len })
}

/// Freezes the full memtable, and starts a new one.
///
/// As in normal operation, there are two memtables. So this flushes only if the replay needs a third, which is rare. If
/// the disk is too full for that flush, the active memtable keeps growing instead: a start must not need disk space.
pub(crate) fn freeze_active_memtable(shared: &Shared, state: &State) -> Result<(), Error> {
    let sources = shared.published().sources.clone();
    if let Some(frozen) = &sources.frozen {
        match maintain::flush_memtable(shared, frozen, Garbage::Drop, LargeValues::Copy) {
            Ok(()) => {}
            Err(Error::NoSpace) => {
                shared.publish_db(|head| head.disk.record(DiskEvent::CommitLackedSpace));
                return Ok(());
            }
            Err(error) => return Err(error),
        }
    }

    state.seal(&sources.active);
    shared.publish_db(Published::freeze);
    Ok(())
}

/// Flushes before the commands `next` if they delete many keys, and memory is already over its bounds. Each large
/// deletion was admitted because it fit into memory alone. Two of them may not fit together.
pub(crate) fn flush_between_deletions(
    shared: &Shared,
    state: &State,
    next: &[Command],
    bounds: Bounds,
) -> Result<(), Error> {
    let sources = shared.published().sources.clone();
    let counter = DeletionCounter { sources: &sources, state };
    if bounds.excess(sources.memtable_weight()) == 0 || counter.frame_fits(next, bounds.bytes / 2)? {
        return Ok(());
    }

    drop(sources);
    match flush_all(shared, state) {
        Err(Error::NoSpace) => shared.publish_db(|head| head.disk.record(DiskEvent::CommitLackedSpace)),
        flushed => flushed?,
    }
    Ok(())
}

/// Flushes all replayed changes. Errors: `NoSpace`, `Io`, `Corrupt`.
pub(crate) fn flush_all(shared: &Shared, state: &State) -> Result<(), Error> {
    loop {
        let sources = shared.published().sources.clone();
        let memtable = match sources.frozen {
            Some(memtable) => memtable,
            None if state.applied.position > sources.db.applied().position => {
                state.seal(&sources.active);
                shared.publish_db(Published::freeze);
                sources.active
            }
            None => return Ok(()),
        };
        maintain::flush_memtable(shared, &memtable, Garbage::Leave, LargeValues::Copy)?;
    }
}

/// Applies all unflushed frames to the active memtable, and writes nothing to the disk.
pub(crate) fn in_memory(state: &mut State, sources: &Sources, wal: &mut dyn Wal) -> Result<(), Error> {
    loop {
        let frames = wal.read(state.applied.position.next(), READ_BYTES)?;
        if frames.is_empty() {
            return Ok(());
        }
        frames.into_iter().try_for_each(|stored| apply(state, sources, &decoded(wal, stored)?))?;
    }
}

/// Applies `first` and all later steps. Another thread prepares each step while the previous one is applied.
fn with_steps_ahead(
    shared: &Shared,
    state: &mut State,
    wal: &mut dyn Wal,
    bounds: Bounds,
    first: ReplayStep,
) -> Result<u64, Error> {
    std::thread::scope(|scope| {
        let (sender, coming) = sync_channel(1);
        let from = first.end;
        let thread = std::thread::Builder::new().name("replay-ahead".to_owned()).stack_size(COMMITTER_STACK);
        let thread = thread.spawn_scoped(scope, inherit!(move || read_ahead(shared, wal, from, &sender)));
        thread.map_err(|error| Error::io("start a thread that reads the log ahead", &error))?;

        let mut replayed = first.apply(shared, state, bounds)?;
        // The loop ends when the thread does. The scope propagates the thread's panic.
        for step in coming {
            replayed += step?.apply(shared, state, bounds)?;
        }
        Ok(replayed)
    })
}

/// Prepares steps until the WAL ends, a step fails or the receiver is dropped.
fn read_ahead(shared: &Shared, wal: &mut dyn Wal, mut from: Position, steps: &SyncSender<Result<ReplayStep, Error>>) {
    while let Some(step) = ReplayStep::next(shared, wal, from).transpose() {
        from = step.as_ref().map_or(from, |step| step.end);
        let failed = step.is_err();
        if steps.send(step).is_err() || failed {
            return;
        }
    }
}

/// Reads from the database file the newest version of each key that the frames put. Key order reads each page once.
fn prefetch_versions(db: &DbReader, frames: &[DecodedFrame]) -> Result<PrereadVersions, Error> {
    let mut keys = Vec::new();
    for command in frames.iter().flat_map(|frame| &frame.commands) {
        match command.action() {
            Command::Put(put) => keys.push(put.key.bytes()),
            Command::Txn(txn, _) => put_keys(txn, &mut keys),
            _ => {}
        }
    }
    keys.sort_unstable();
    keys.dedup();

    let known_of = |keys: &[&Bytes]| -> Result<Vec<_>, Error> {
        keys.iter().map(|key| Ok((Bytes::clone(key), db.get_live(key, RevisionPair::MAX)?))).collect()
    };
    let mut chunks = keys.chunks(keys.len().div_ceil(PREFETCH_THREADS_MAX).max(KEYS_PER_THREAD_MIN));
    let first = chunks.next().unwrap_or_default();
    std::thread::scope(|scope| {
        let start = |chunk| {
            let thread = std::thread::Builder::new().name("look-up".to_owned());
            let thread = thread.spawn_scoped(scope, inherit!(move || known_of(chunk)));
            thread.map_err(|error| Error::io("start a thread that looks keys up", &error))
        };
        let others = chunks.map(start).collect::<Result<Vec<_>, _>>()?;

        let mut known = PrereadVersions::with_capacity(keys.len());
        known.extend(known_of(first)?);
        for thread in others {
            known.extend(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(known)
    })
}

/// Collects the keys that a transaction may put, in both branches and at any depth.
fn put_keys<'a>(txn: &'a Txn, keys: &mut Vec<&'a Bytes>) {
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Put(put) => keys.push(put.key.bytes()),
            Op::Txn(txn) => put_keys(txn, keys),
            Op::Range(_) | Op::DeleteRange(_) => {}
        }
    }
}
