//! Replay applies the log's unflushed frames when a keyspace opens.
//!
//! Each put needs the previous version of its key. Lookups in log order would read pages of base at random. So replay
//! first looks up the keys of many frames in key order, which reads each page once. A long replay prepares the next
//! frames while it applies the current ones.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

use bytes::Bytes;

use crate::api::error::Error;
use crate::api::request::{Op, Txn};
use crate::api::types::{Position, RevisionPair};
use crate::apply::command::Command;
use crate::apply::deletion_cost::DeletionCounter;
use crate::apply::{Incoming, State};
use crate::base::{BaseReader, Garbage, LargeValues};
use crate::engine::commit::decode;
use crate::engine::maintain;
use crate::engine::shared::{Published, Shared};
use crate::engine::space::DiskEvent;
use crate::keyspace::lifecycle::open::COMMITTER_STACK;
use crate::log::frame::Frame;
use crate::log::{Log, READ_BYTES, StoredFrame};
use crate::read::{Known, Sources};
use crate::recent::Bounds;

/// If the first step is smaller, the replay is too short to need a read-ahead thread.
const AHEAD_BYTES_MIN: usize = 1 << 20;
/// The most lookup threads, and the number of keys that justifies one.
const LOOKERS: usize = 4;
const LOOK_UPS_MIN: usize = 1000;

/// Applies all unflushed frames, and flushes when `recent` is full. Returns the number of frames.
pub(crate) fn all(shared: &Shared, state: &mut State, log: &mut dyn Log, bounds: Bounds) -> Result<u64, Error> {
    let mut replayed = 0;
    while let Some(step) = ReplayStep::next(shared, log, state.applied.position.next())? {
        replayed += if step.bytes < AHEAD_BYTES_MIN {
            step.apply(shared, state, bounds)?
        } else {
            with_steps_ahead(shared, state, log, bounds, step)?
        };
    }
    shared.publish_frame(|head| head.take_over(state, shared.volume.member));
    shared.publish_access(state);
    Ok(replayed)
}

/// Applies all unflushed frames to the active part, and writes nothing.
pub(crate) fn in_memory(state: &mut State, sources: &Sources, log: &mut dyn Log) -> Result<(), Error> {
    loop {
        let frames = log.read(state.applied.position.next(), READ_BYTES)?;
        if frames.is_empty() {
            return Ok(());
        }
        frames.into_iter().try_for_each(|stored| apply(state, sources, &decoded(log, stored)?))?;
    }
}

/// Applies `first` and all later steps. Another thread prepares each step while the previous one is applied.
fn with_steps_ahead(
    shared: &Shared,
    state: &mut State,
    log: &mut dyn Log,
    bounds: Bounds,
    first: ReplayStep,
) -> Result<u64, Error> {
    std::thread::scope(|scope| {
        let (sender, coming) = sync_channel(1);
        let from = first.end;
        let thread = std::thread::Builder::new().name("replay-ahead".to_owned()).stack_size(COMMITTER_STACK);
        let thread = thread.spawn_scoped(scope, inherit!(move || go_ahead(shared, log, from, &sender)));
        thread.map_err(|error| Error::io("start a thread that reads the log ahead", &error))?;
        let mut replayed = first.apply(shared, state, bounds)?;
        // The loop ends when the thread does. The scope propagates the thread's panic.
        for step in coming {
            replayed += step?.apply(shared, state, bounds)?;
        }
        Ok(replayed)
    })
}

/// Prepares steps until the log ends, a step fails or the receiver is dropped.
fn go_ahead(shared: &Shared, log: &mut dyn Log, mut from: Position, steps: &SyncSender<Result<ReplayStep, Error>>) {
    while let Some(step) = ReplayStep::next(shared, log, from).transpose() {
        from = step.as_ref().map_or(from, |step| step.end);
        let failed = step.is_err();
        if steps.send(step).is_err() || failed {
            return;
        }
    }
}

/// Frames that are ready to be applied.
struct ReplayStep {
    frames: Vec<Decoded>,
    /// The versions in base of the keys that the frames put.
    known: Arc<Known>,
    /// The snapshot that `known` was read from.
    base: Arc<BaseReader>,
    /// The position after the last frame.
    end: Position,
    bytes: usize,
}

impl ReplayStep {
    /// The next frames of the log, if there are any.
    fn next(shared: &Shared, log: &mut dyn Log, from: Position) -> Result<Option<ReplayStep>, Error> {
        let frames = log.read(from, small!(READ_BYTES, 1))?;
        let Some(last) = frames.last() else { return Ok(None) };
        failpoint!(Replay, Err);
        let end = last.position.next();
        let bytes = frames.iter().map(|frame| frame.bytes.len()).sum();
        let frames = frames.into_iter().map(|stored| decoded(log, stored)).collect::<Result<Vec<_>, _>>()?;
        let base = shared.published().sources.base.clone();
        let known = Arc::new(look_up(&base, &frames)?);
        Ok(Some(ReplayStep { frames, known, base, end, bytes }))
    }

    fn apply(self, shared: &Shared, state: &mut State, bounds: Bounds) -> Result<u64, Error> {
        for frame in &self.frames {
            flush_between_deletions(shared, state, frame, bounds)?;
            let now = shared.published().sources.clone();
            // A flush invalidates the prefetched versions.
            let counts = Arc::ptr_eq(&now.base, &self.base);
            let sources = Sources { known: counts.then(|| self.known.clone()), ..now };
            failpoint!(ReplayFrame, Err);
            apply(state, &sources, frame)?;
            if bounds.reached(&sources.active) {
                make_way(shared, state)?;
            }
        }
        Ok(self.frames.len() as u64)
    }
}

/// Keeps two large deletions from being in memory together. The limit that admitted them allowed only one for certain.
fn flush_between_deletions(shared: &Shared, state: &State, next: &Decoded, bounds: Bounds) -> Result<(), Error> {
    let sources = shared.published().sources.clone();
    let counter = DeletionCounter { sources: &sources, state };
    if bounds.excess(sources.recent_weight()) == 0 || counter.frame_fits(&next.commands, bounds.bytes / 2)? {
        return Ok(());
    }

    drop(sources);
    match settle(shared, state) {
        Err(Error::NoSpace) => shared.publish_base(|head| head.disk.note(DiskEvent::CommitLackedSpace)),
        flushed => flushed?,
    }
    Ok(())
}

/// Freezes the full part and starts a new one. Memory holds two parts, as in normal operation, so a replay rarely
/// flushes. A third part requires flushing the first. On a full disk all changes stay in memory, which has room for the
/// whole log: a start must not need more disk space.
fn make_way(shared: &Shared, state: &State) -> Result<(), Error> {
    let sources = shared.published().sources.clone();
    let full = sources.frozen.as_ref().map(|part| maintain::flush_part(shared, part, Garbage::Drop, LargeValues::Copy));
    match full {
        Some(Err(Error::NoSpace)) => {
            shared.publish_base(|head| head.disk.note(DiskEvent::CommitLackedSpace));
            return Ok(());
        }
        Some(Err(error)) => return Err(error),
        Some(Ok(())) | None => {}
    }
    state.seal(&sources.active);
    shared.publish_base(Published::freeze);
    Ok(())
}

/// Flushes all replayed changes. Errors: `NoSpace`; `Io`, `Corrupt`.
pub(crate) fn settle(shared: &Shared, state: &State) -> Result<(), Error> {
    loop {
        let sources = shared.published().sources.clone();
        let part = match sources.frozen {
            Some(part) => part,
            None if state.applied.position > sources.base.applied().position => {
                state.seal(&sources.active);
                shared.publish_base(Published::freeze);
                sources.active
            }
            None => return Ok(()),
        };
        maintain::flush_part(shared, &part, Garbage::Keep, LargeValues::Copy)?;
    }
}

/// A frame with its commands.
struct Decoded {
    stored: StoredFrame,
    frame: Frame,
    commands: Vec<Command>,
    /// The frame's size in the log, in bytes.
    len: usize,
}

fn decoded(log: &dyn Log, stored: StoredFrame) -> Result<Decoded, Error> {
    let (frame, commands) = decode(&stored)?;
    let len = log.frame_bytes(stored.bytes.len());
    Ok(Decoded { stored, frame, commands, len })
}

fn apply(state: &mut State, sources: &Sources, decoded: &Decoded) -> Result<(), Error> {
    let Decoded { stored, frame, commands, len } = decoded;
    let digest = state.applied.digest.chain(&stored.bytes);
    let header = &frame.header;
    let position = stored.position;
    state.apply(sources, &Incoming { header, position, digest, commands, len: *len })?;
    Ok(())
}

/// Looks up in base the keys that the frames put.
fn look_up(base: &BaseReader, frames: &[Decoded]) -> Result<Known, Error> {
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
        keys.iter().map(|key| Ok((Bytes::clone(key), base.get(key, RevisionPair::MAX)?))).collect()
    };
    let mut pieces = keys.chunks(keys.len().div_ceil(LOOKERS).max(LOOK_UPS_MIN));
    let first = pieces.next().unwrap_or_default();
    std::thread::scope(|scope| {
        let start = |chunk| {
            let thread = std::thread::Builder::new().name("look-up".to_owned());
            let thread = thread.spawn_scoped(scope, inherit!(move || known_of(chunk)));
            thread.map_err(|error| Error::io("start a thread that looks keys up", &error))
        };
        let others = pieces.map(start).collect::<Result<Vec<_>, _>>()?;
        let mut known = Known::with_capacity(keys.len());
        known.extend(known_of(first)?);
        for thread in others {
            known.extend(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(known)
    })
}

fn put_keys<'a>(txn: &'a Txn, keys: &mut Vec<&'a Bytes>) {
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Put(put) => keys.push(put.key.bytes()),
            Op::Txn(txn) => put_keys(txn, keys),
            Op::Range(_) | Op::DeleteRange(_) => {}
        }
    }
}
