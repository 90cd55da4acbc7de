//! Reads entries that have left the cache from the disk, for a follower that catches up.
//!
//! When raft asks for such entries, the store records a pending read (an *order*). An [`OldEntryReader`] executes it.
//! It locks the WAL only to open a cursor, not while it reads, so a slow read delays neither a heartbeat nor a write.
//!
//! The cache has the newest 16 MiB of the log. In addition, about 40 MiB of loaded older entries may wait in
//! `ReadAhead` until raft sends them. The server's memory budget does not count them.

use std::collections::{BTreeMap, BTreeSet};

use raft::prelude::Entry;
use storage::wal::FrameReader;
use storage::{Error, Position};

use super::{CACHED_BYTES, FRAME_BYTES, LogIndex, RaftStore, weight};
use crate::records::{LOCATION, LogEntry, RaftRecord, decode_frame};

/// One background read loads at least this many bytes of entries, counted by `weight`, if the log has that many.
const BATCH_BYTES: u64 = FRAME_BYTES;
/// If the loaded but unsent entries exceed this many bytes, they are all dropped before the next batch is added.
const WAITING_BYTES_MAX: u64 = 2 * CACHED_BYTES;
/// The most WAL cursors that stay open. Each serves one follower that catches up, so that its next read needs no
/// search.
const CURSORS_MAX: usize = 4;

#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    ready: BTreeMap<u64, LogEntry>,
    /// The first log index of each requested read that has not started yet.
    orders: BTreeSet<u64>,
    /// The first log index of each running read.
    in_progress: BTreeSet<u64>,
}

impl LogIndex {
    /// Removes and returns about `max_bytes` of the loaded entries in `low..high`. If the entry `low` is not loaded,
    /// returns no entries and requests a background read.
    pub(super) fn take_read_entries(&mut self, low: u64, high: u64, max_bytes: u64) -> Vec<Entry> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for index in low..high {
            // Compare the term, because another leader may have replaced the entry since it was read.
            let read = self.read_ahead.ready.remove(&index).filter(|entry| self.term(index) == Some(entry.term));
            let Some(entry) = read else { break };

            bytes += size_of::<Entry>() as u64 + entry.content.len() as u64;
            if bytes > max_bytes && index > low {
                self.read_ahead.ready.insert(index, entry);
                break;
            }
            entries.push(entry.into());
        }

        if entries.is_empty() && !self.read_ahead.in_progress.contains(&low) {
            self.read_ahead.orders.insert(low);
        }
        entries
    }
}

impl RaftStore {
    /// True if the log has an entry at index `at`, but the cache no longer does.
    pub(crate) fn is_only_on_disk(&self, at: u64) -> bool {
        let index = self.index();
        index.slot(at).is_some() && index.cached(at).is_none()
    }

    /// True while a background read that starts at index `at` is pending or running.
    pub(crate) fn is_ordered(&self, at: u64) -> bool {
        let read_ahead = &self.index().read_ahead;
        read_ahead.orders.contains(&at) || read_ahead.in_progress.contains(&at)
    }

    /// Marks the next pending read as running, and returns its first index; pass that to [`OldEntryReader::read`].
    /// Returns `None` if no read is pending, or if a read has failed. After a failure, the next tick stops the member.
    pub(crate) fn next_order(&self) -> Option<u64> {
        let mut index = self.index();
        let first = index.read_ahead.orders.pop_first().filter(|_| index.failure.is_none())?;
        index.read_ahead.in_progress.insert(first);
        Some(first)
    }

    pub(crate) fn drop_read_entries(&self) {
        self.index().read_ahead.ready.clear();
    }
}

/// Executes the pending reads of old entries.
pub(crate) struct OldEntryReader {
    store: RaftStore,
    /// The open cursors, with the most recently used one last.
    cursors: Vec<FrameReader>,
}

impl OldEntryReader {
    pub(crate) fn new(store: RaftStore) -> OldEntryReader {
        OldEntryReader { store, cursors: Vec::new() }
    }

    /// Closes the reader's open WAL files, because the log may have deleted them.
    pub(crate) fn rest(&mut self) {
        self.cursors.clear();
    }

    /// Reads a batch of entries from index `first` on, and leaves them in the store for raft. Stops early at an entry
    /// that the log no longer has. A read error is recorded in the store, and stops the member.
    pub(crate) fn read(&mut self, first: u64) {
        let batch = self.read_batch(first);

        let mut index = self.store.index();
        index.read_ahead.in_progress.remove(&first);
        match batch {
            Ok(batch) => {
                let ready = &mut index.read_ahead.ready;
                if ready.values().map(weight).sum::<u64>() > WAITING_BYTES_MAX {
                    ready.clear();
                }
                ready.extend(batch.into_iter().map(|entry| (entry.index, entry)));
            }
            Err(error) => index.failure = Some(error),
        }
    }

    fn read_batch(&mut self, first: u64) -> Result<Vec<LogEntry>, Error> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES {
            let next = first + batch.len() as u64;
            let Some(frame_position) = self.frame_position_of(next) else { break };

            let entries = match self.entries_at(frame_position, next) {
                Ok(entries) => entries,
                // The log has dropped the frame meanwhile, and may have reused its file.
                Err(_) if self.frame_position_of(next) != Some(frame_position) => break,
                Err(error) => return Err(error),
            };
            bytes += entries.iter().map(weight).sum::<u64>();
            batch.extend(entries);
        }
        Ok(batch)
    }

    /// Reads the frame at `frame_position`, and returns its entries from index `first` on that still belong to the log.
    /// Returns at least one entry, or an error.
    fn entries_at(&mut self, frame_position: Position, first: u64) -> Result<Vec<LogEntry>, Error> {
        let missing = || Error::corrupt(LOCATION, format!("entry {first} is missing"));
        let mut cursor = match self.cursors.iter().rposition(|cursor| cursor.reaches(frame_position)) {
            Some(nth) => self.cursors.remove(nth),
            None => self.store.records().log.reader_at(frame_position)?.ok_or_else(missing)?,
        };
        let frame = cursor.read(frame_position)?;
        self.cursors.extend(cursor.reaches(frame_position.next()).then_some(cursor));
        self.cursors.drain(..self.cursors.len().saturating_sub(CURSORS_MAX));

        let entries = decode_frame(&frame)?.into_iter().filter_map(RaftRecord::into_entry);
        let entries = entries.skip_while(|entry| entry.index < first);
        let entries: Vec<_> =
            entries.take_while(|entry| self.frame_position_of(entry.index) == Some(frame_position)).collect();
        if entries.first().is_some_and(|entry| entry.index == first) { Ok(entries) } else { Err(missing()) }
    }

    fn frame_position_of(&self, entry: u64) -> Option<Position> {
        self.store.index().slot(entry).map(|slot| slot.frame_position)
    }
}
