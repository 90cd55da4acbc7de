//! The queue of the log's writer thread: entries that extend the log, trims, and the freeing of files.
//!
//! `RaftNode` schedules one WAL write at a time (an `Order`). The writer thread executes it, and touches only the
//! files. `RaftNode` then applies the result to the in-memory `LogIndex`. So the indexed entries change only while
//! `RaftNode` is locked, never between two reads by raft.
//!
//! A scheduled write contains the term and vote from the time when it was scheduled. Every other write first waits for
//! it to finish, so that those old values cannot overwrite a newer term or vote.

use std::collections::VecDeque;

use storage::wal::Wal;
use storage::{Error, Position};

use super::{FRAME_BYTES, LogIndex, RaftStore, weight};
use crate::records::{LogEntry, RaftRecord, Reserve, WrittenFrame};

/// The work that waits for the writer thread.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The entries that are not fsynced yet. None of them is a membership change. Raft's limits on entries in flight
    /// bound their number.
    entries: VecDeque<LogEntry>,
    /// The index up to which the next write trims the log.
    pub(super) point: Option<u64>,
    pub(super) stores_commit: bool,
    /// True if the next scheduled write also frees an old WAL file. Only one is freed per tick, as each costs an fsync
    /// of the directory.
    pub(super) frees_file: bool,
    /// True while a write is scheduled or running, or its result is not yet applied to the index.
    is_ordered: bool,
    /// True if the last scheduled write failed with `NoSpace`.
    was_refused: bool,
}

/// The state of the writer thread's current write. The mutex around this value is held during the fsync.
#[derive(Debug, Default)]
pub(super) enum Write {
    #[default]
    None,
    Ordered(Order),
    Done(Order, Result<Outcome, Error>),
}

#[derive(Debug)]
pub(super) struct Order {
    /// The records to append as one WAL frame. Empty if the only work is to free a file.
    frame: Vec<RaftRecord>,
    /// The WAL position of the first frame that is still needed. The oldest WAL file is freed if it ends before that
    /// frame. `None` frees no file.
    needed: Option<Position>,
}

#[derive(Debug)]
pub(super) struct Outcome {
    written: Option<WrittenFrame>,
    has_more_to_free: bool,
    disk_bytes: u64,
}

impl LogIndex {
    pub(super) fn queued(&self, index: u64) -> Option<&LogEntry> {
        self.queue.entries.get(usize::try_from(index.checked_sub(self.last() + 1)?).ok()?)
    }

    pub(super) fn last_queued(&self) -> u64 {
        self.last() + self.queue.entries.len() as u64
    }

    /// Builds the records of the next write: queued entries up to `FRAME_BYTES`, a queued trim, and the hard state.
    /// Returns no records if there is nothing to write.
    fn next_frame(&mut self) -> Vec<RaftRecord> {
        let mut frame = Vec::new();
        let mut bytes = 0;
        for entry in &self.queue.entries {
            bytes += weight(entry);
            if bytes > FRAME_BYTES && !frame.is_empty() {
                break;
            }
            frame.push(RaftRecord::Entry(entry.clone()));
        }

        let point = self.queue.point.and_then(|last| self.point_at(last));
        frame.extend(point.map(|point| RaftRecord::Point(point, true)));

        if std::mem::take(&mut self.queue.stores_commit) || !frame.is_empty() {
            frame.push(RaftRecord::Hard(self.hard));
        }
        frame
    }
}

impl RaftStore {
    /// Queues `entries` for the writer thread. Raft can read them at once, before they are fsynced.
    pub(crate) fn queue(&self, entries: impl IntoIterator<Item = LogEntry>) {
        let mut index = self.index();
        for entry in entries {
            assert!(entry.index == index.last_queued() + 1 && !entry.is_table, "only frames that extend the log queue");
            index.queue.entries.push_back(entry);
        }
    }

    /// Makes the next scheduled write persist the commit index, unless the disk already has it.
    pub(crate) fn store_commit(&self) {
        let mut index = self.index();
        index.queue.stores_commit |= index.stored_commit < index.hard.commit;
    }

    pub(crate) fn last_synced(&self) -> u64 {
        self.index().last()
    }

    pub(crate) fn last_queued(&self) -> u64 {
        self.index().last_queued()
    }

    pub(crate) fn has_order(&self) -> bool {
        self.index().queue.is_ordered
    }

    /// True if a scheduled write has failed with `NoSpace`. No further write is scheduled until `sync_queued` has run.
    pub(crate) fn was_refused(&self) -> bool {
        self.index().queue.was_refused
    }

    /// Schedules the queued work as the next WAL write, and returns true; `write_ordered` must then be called. Returns
    /// false if there is no work, or if the previous write is still pending or has failed with `NoSpace`.
    pub(crate) fn order_write(&self) -> bool {
        let mut index = self.index();
        if index.queue.is_ordered || index.queue.was_refused {
            return false;
        }

        let needed = std::mem::take(&mut index.queue.frees_file).then(|| index.first_needed_frame());
        let order = Order { frame: index.next_frame(), needed };
        if order.frame.is_empty() && needed.is_none() {
            return false;
        }

        index.queue.is_ordered = true;
        drop(index);
        *self.write.lock() = Write::Ordered(order);
        true
    }

    /// Executes the WAL write that `order_write` has scheduled, or waits for the thread that is executing it. Any
    /// thread may call this.
    pub(crate) fn write_ordered(&self) {
        let mut write = self.write.lock();
        *write = match std::mem::take(&mut *write) {
            Write::Ordered(order) => {
                let outcome = self.execute(&order);
                Write::Done(order, outcome)
            }
            other => other,
        };
    }

    fn execute(&self, order: &Order) -> Result<Outcome, Error> {
        let mut records = self.records();
        let has_more_to_free = order.needed.map_or(Ok(false), |needed| records.log.trim(needed))?;
        let written = (!order.frame.is_empty()).then(|| records.write(&order.frame, Reserve::Kept)).transpose()?;

        Ok(Outcome { written, has_more_to_free, disk_bytes: records.log.size_bytes() })
    }

    /// Applies the result of the scheduled write to `LogIndex`, if the write has finished. Does not wait for a running
    /// write: when that ends, the writer thread sends `NodeInput::Written`, which calls this method again.
    pub(crate) fn learn_written(&self) -> Result<(), Error> {
        self.write.try_lock().map_or(Ok(()), |mut write| self.learn(&mut write))
    }

    /// Executes or waits for the scheduled WAL write, if there is one, and applies its result to the index.
    pub(crate) fn finish_order(&self) -> Result<(), Error> {
        self.write_ordered();
        self.learn(&mut self.write.lock())
    }

    fn learn(&self, write: &mut Write) -> Result<(), Error> {
        let (order, outcome) = match std::mem::take(write) {
            Write::Done(order, outcome) => (order, outcome),
            unfinished => {
                *write = unfinished;
                return Ok(());
            }
        };

        let mut index = self.index();
        index.queue.is_ordered = false;
        let outcome = match outcome {
            Err(Error::NoSpace) => {
                index.queue.was_refused = true;
                return Ok(());
            }
            outcome => outcome?,
        };

        index.disk_bytes = outcome.disk_bytes;
        if let Some(needed) = order.needed.filter(|_| !outcome.has_more_to_free) {
            index.freed_before = needed;
        }

        let entries = order.frame.iter().filter(|record| matches!(record, RaftRecord::Entry(_))).count();
        index.queue.entries.drain(..entries);
        outcome.written.map_or(Ok(()), |written| index.learn_frame(order.frame, written))
    }

    /// Fsyncs all queued entries on this thread. After an error the entries are lost, and raft must not go on.
    pub(crate) fn sync_queued(&self) -> Result<(), Error> {
        self.finish_order()?;

        // Taking the queue also drops its requests to trim, to free a file and to persist the commit index. Later ticks
        // queue them again if they are needed.
        let queue = std::mem::take(&mut self.index().queue);
        if queue.was_refused && (queue.point.is_some() || self.records().log.is_cut()) {
            self.shed()?;
        }

        if queue.entries.is_empty() { Ok(()) } else { self.append_frames(queue.entries, self.hard()) }
    }

    /// Drops the entries that a previous `RaftNode` on this store has left in the queue. That is safe because they were
    /// not fsynced, and so were never acknowledged.
    pub(crate) fn drop_queued(&self) -> Result<(), Error> {
        self.finish_order()?;
        self.index().queue = Queue::default();
        Ok(())
    }
}
