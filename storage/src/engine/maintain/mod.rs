//! The maintenance thread: the only writer of the database file (`db`) while the keyspace runs.
//!
//! It runs one bounded task at a time, so a flush never waits long. `next_task.rs` has the priorities.
//!
//! # A flush
//!
//! A flush writes the frozen memtable to the database file in one durable commit, together with the WAL position that
//! it reaches. After a crash before that commit, the next start replays the WAL. After the commit, the WAL reuses or
//! deletes the earlier segments.
//!
//! If the volume lacks the space for the whole memtable, `partial_flush.rs` flushes its oldest frames, measures the
//! volume, and repeats. `space/ballast_size.rs` reserves the space that this needs.
//!
//! With compression on, a flush compresses the values that shrink. Other large values may stay in their WAL segment,
//! which becomes a *value file*. `value_files.rs` decides when they stay, and when they are *relocated* into the
//! database file.
//!
//! # A compaction
//!
//! `apply` only raises the compacted revision. This thread then *sweeps*: it deletes the versions that can no longer be
//! read, in small commits. `db/write/sweep.rs` deletes the rows, and `engine/retention.rs` decides how far the sweep
//! may go. With kept history, `oldest_retained.rs` first stores a higher oldest retained revision, and the sweep
//! follows it.
//!
//! # The other tasks
//!
//! A sweep frees pages within the file. Only a defragmentation (`defragmentation.rs`) returns them to the volume.
//! Before a requested one, `compression.rs` *recodes* older values to match the setting for compression. A scrub
//! (`scrub.rs`) rereads the files to find corruption. `old_marks.rs` removes the marks that flushes have left.

mod commit_space;
mod compression;
pub(crate) mod defragmentation;
mod next_task;
mod old_marks;
mod oldest_retained;
mod partial_flush;
pub(crate) mod requests;
pub(crate) mod scrub;
pub(crate) mod test_turns;
mod value_files;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use compaction::space::Remedy;

use crate::db::file::pacer::Pacer;
use crate::db::{Feature, Features, Garbage, LargeValues};
use crate::engine::maintain::compression::Backlog;
use crate::engine::maintain::defragmentation::DefragmentationRun;
use crate::engine::maintain::next_task::{DueWork, IdleWork, Next};
use crate::engine::maintain::old_marks::OldMarks;
use crate::engine::maintain::scrub::ScrubRun;
use crate::engine::maintain::value_files::Relocator;
use crate::engine::shared::{Published, Shared};
use crate::engine::space::DiskEvent;
use crate::engine::{corruption, space};
use crate::memtable::Memtable;
use crate::model::error::Error;
use crate::model::types::Revision;

/// The interval between checks of free space. They also run while idle, because other programs use the disk too.
const RETRY: Duration = Duration::from_millis(500);
/// The shorter interval while puts wait for space, or are refused for lack of it.
const RETRY_SOON: Duration = Duration::from_millis(50);

/// Runs until the keyspace ends. `sweep_rows` bounds the rows that one sweep step visits.
pub(crate) fn run(shared: &Shared, ended: &dyn Fn() -> bool, scrub: ScrubRun, sweep_rows: &RangeInclusive<usize>) {
    Pacer::enter_background();
    let defragmentation = DefragmentationRun::default();
    let rows = *sweep_rows.start();
    let mut thread = Maintenance {
        shared,
        defragmentation,
        scrub,
        sweep_rows,
        rows,
        stuck: false,
        relocate: Relocator::default(),
        backlog: Backlog::default(),
        old_marks: OldMarks::default(),
        flushed_memtables: Vec::new(),
    };
    if let Err(error) = thread.serve(ended) {
        corruption::end_maintenance_after(shared, error);
    }
    thread.defragmentation.abandon(shared, Error::Stopped);
}

struct Maintenance<'a> {
    shared: &'a Shared,
    defragmentation: DefragmentationRun,
    relocate: Relocator,
    backlog: Backlog,
    old_marks: OldMarks,
    scrub: ScrubRun,
    sweep_rows: &'a RangeInclusive<usize>,
    /// The number of rows for the next sweep step.
    rows: usize,
    /// The last flush failed for lack of space, and no space has been freed since.
    stuck: bool,
    /// Flushed memtables that still have readers.
    flushed_memtables: Vec<Arc<Memtable>>,
}

impl Maintenance<'_> {
    fn serve(&mut self, ended: &dyn Fn() -> bool) -> Result<(), Error> {
        self.update_space()?;
        loop {
            let has_turn = self.await_turn(ended);
            let next = self.choose(ended)?;
            let turn_name = next.as_ref().and_then(Next::turn_name);
            let ends_turn = has_turn && (next.is_none() || turn_name.is_some());

            let done = match next {
                Some(Next::End) => return Ok(()),
                Some(_) if turn_name.is_some() && !has_turn => continue,
                Some(next) => self.work(next),
                None => self.recheck_space(),
            };
            match done {
                Ok(()) => {}
                Err(Error::NoSpace) => self.wait_for_space()?,
                Err(error) => return Err(error),
            }

            self.free_parts();
            if ends_turn {
                self.shared.test_turns.done(turn_name);
            }
        }
    }

    /// Runs one task, and then measures the free space.
    fn work(&mut self, next: Next) -> Result<(), Error> {
        // The active memtable fills even while the flush waits, for a defragmentation or for space.
        let frozen = self.shared.published().sources.frozen.clone();
        if let Some(bytes) = frozen.map(|memtable| memtable.read().weight) {
            self.shared.values.return_memory(bytes);
        }

        self.remove_value_files()?;
        match next {
            Next::Flush => self.flush()?,
            Next::Sweep(droppable) => {
                sweep(self.shared, droppable, self.sweep_rows, &mut self.rows)?;
                self.stuck = false;
            }
            Next::Retention => oldest_retained::follow(self.shared)?,
            // The update below does that.
            Next::Measure => {}
            Next::Settings => {
                compression::store_setting(self.shared)?;
                announce_features(self.shared)?;
            }
            Next::OldMarks => self.step_in_place(|thread| thread.old_marks.step(thread.shared))?,
            Next::Recode => self.step_in_place(|thread| thread.backlog.step(thread.shared))?,
            Next::Relocate(segment) => self.step_in_place(|thread| thread.relocate.step(thread.shared, segment))?,
            Next::BeginDefragmentation => {
                let obstacle = self.backlog.take_obstacle(&self.shared.published());
                self.defragmentation.begin(self.shared, obstacle);
            }
            Next::Defragmentation => {
                self.defragmentation.step(self.shared)?;
                self.stuck &= self.defragmentation.is_running();
            }
            Next::Scrub => return self.scrub.step(self.shared),
            Next::CheckOldReaders | Next::End => return Ok(()),
        }
        self.update_space()
    }

    /// Writes the frozen memtable to the database file.
    fn flush(&mut self) -> Result<(), Error> {
        let memtable =
            self.shared.published().sources.frozen.clone().expect("only this thread removes the frozen memtable");
        let garbage = self.garbage();
        let values = self.large_values();

        let flushed = if self.needs_partial_flush(&memtable)? {
            partial_flush::flush_oldest(self.shared, &memtable)
        } else {
            flush_memtable(self.shared, &memtable, garbage, values)
        };
        self.stuck = flushed == Err(Error::NoSpace);
        flushed?;

        self.defragmentation.flushed(memtable.read().changes.len());
        self.flushed_memtables.push(memtable);
        Ok(())
    }

    /// Waits until a test gives the thread its turn; outside tests it always has one. Returns false if it goes on
    /// without a turn, for a scrub or the end.
    fn await_turn(&self, ended: &dyn Fn() -> bool) -> bool {
        self.shared.wait_for_db(|head| {
            let has_turn = self.shared.test_turns.has_turn();
            let may_run = has_turn || matches!(self.next(head, true, ended), Some(Next::Scrub | Next::End));
            if may_run { Some(has_turn) } else { None }
        })
    }

    /// Ends stalled pins and removes the files that have no readers left. Then waits a while for a task, and returns
    /// it.
    fn choose(&mut self, ended: &dyn Fn() -> bool) -> Result<Option<Next>, Error> {
        self.scrub.check_file(self.shared)?;
        if self.shared.queue.is_ending() {
            self.defragmentation.abandon(self.shared, Error::Stopped);
        }
        self.end_pins();
        let is_provisional = self.shared.sequencer.has_member_before_rule();
        self.shared.published().retention.set_provisional(is_provisional);
        self.defragmentation.record_space(self.shared);
        let old_db_is_gone = self.defragmentation.let_go(self.shared);
        if old_db_is_gone && self.shared.published().disk.sizes().beside_bytes > self.defragmentation.bytes() {
            // The old database file's space is free now. Refill the ballast before other programs take it.
            self.update_space()?;
        }
        self.remove_value_files()?;

        let timeout = self.shared.test_turns.sleep_time(self.idle_timeout());
        let next = self.shared.wait_for_db_at_most(timeout, |head| self.next(head, old_db_is_gone, ended));
        Pacer::set_awaited(self.shared.published().disk.puts_lack_space());
        Pacer::set_brisk(
            !self.shared.requests.defragmentations.is_empty()
                || self.shared.requests.sweep_waiters.load(Ordering::Relaxed) > 0,
        );
        Ok(next)
    }

    /// The task that is due now, if any.
    fn next(&self, head: &Published, old_db_is_gone: bool, ended: &dyn Fn() -> bool) -> Option<Next> {
        let due = DueWork {
            has_ended: ended() || self.shared.failure().is_some(),
            flush: head.sources.frozen.is_some() && (!self.stuck || head.has_unmeasured_space()),
            urgent_defragmentation: self.defragmentation.comes_first(),
            defragmentation: self.defragmentation.is_running(),
            scrub: !self.shared.requests.scrubs.is_empty(),
            policy: head.retention.policy_waits() || head.retention.rows_are_due(),
            settings: head.compression_asked.is_some() || due_features(head) != Features::NONE,
            measurement: head.disk.waits().measurements_done < head.disk.waits().measurements_asked,
            sweep: if head.retention.sweep_is_due() { Some(head.retention.droppable()) } else { None },
            oldest_retained: head.retention_is_due(self.shared.clock.monotonic()),
            is_commit_blocked: head.disk.is_commit_blocked(),
        };

        next_task::choose(due, || {
            let is_asked = old_db_is_gone && self.defragmentation.is_due(self.shared, head);
            let begins = is_asked || (old_db_is_gone && self.defragmentation.saves_space(head, self.stuck));
            IdleWork {
                relocate: self.relocate.next(self.shared, head, begins),
                old_marks: self.old_marks.is_due(head),
                recode: is_asked && self.backlog.is_due(head),
                new_defragmentation: begins,
                has_replaced_db: !old_db_is_gone,
            }
        })
    }

    /// Whether a flush drops the versions that are compacted already. A pin or a running defragmentation keeps them.
    fn garbage(&self) -> Garbage {
        let is_pinned = self.shared.published().retention.is_pinned();
        if is_pinned { Garbage::Leave } else { self.defragmentation.garbage() }
    }

    /// Whether a flush copies large values into the database file, or leaves them in their WAL segment, as a value
    /// file.
    fn large_values(&self) -> LargeValues {
        let defragments = self.defragmentation.is_running() || !self.shared.requests.defragmentations.is_empty();
        if !defragments && value_files::may_leave_values(self.shared, &self.shared.published()) {
            LargeValues::Leave
        } else {
            LargeValues::Copy
        }
    }

    /// True if the memtable may not fit into the free space at once. Returns false if a defragmentation is running or
    /// would free space: a partial flush could use up the space that its copy needs.
    fn needs_partial_flush(&self, memtable: &Memtable) -> Result<bool, Error> {
        if self.defragmentation.is_running() || !partial_flush::is_needed(self.shared, memtable)? {
            return Ok(false);
        }

        self.update_space()?;
        Ok(!self.defragmentation.saves_space(&self.shared.published(), true))
    }

    /// Runs one step that relocates or recodes values or removes marks, and then rests. `step` returns true if it has
    /// changed the database file.
    fn step_in_place(&mut self, step: impl FnOnce(&mut Self) -> Result<bool, Error>) -> Result<(), Error> {
        let begun = self.shared.clock.monotonic();
        self.defragmentation.record_size(self.shared);
        if step(self)? {
            publish(self.shared, |_| {})?;
            self.stuck = false;
            rest_after_step(self.shared, begun);
        }
        Ok(())
    }

    fn end_pins(&self) {
        let now = self.shared.clock.monotonic();
        let mut head = self.shared.published();
        let space_is_scarce = head.disk.is_commit_blocked() || head.remedy() == Some(Remedy::Sweep);
        head.retention.end_pins(space_is_scarce, now);
    }

    /// How long to wait for a task before the free space is measured again.
    fn idle_timeout(&self) -> Duration {
        let head = self.shared.published();
        if head.disk.awaits_useful_space() || head.disk.waits().parked_bytes > 0 { RETRY_SOON } else { RETRY }
    }

    fn remove_value_files(&self) -> Result<(), Error> {
        if self.shared.db().value_files().remove_unpinned()? { self.update_space() } else { Ok(()) }
    }

    /// Frees the flushed memtables that have no readers left. Freeing one takes tens of milliseconds. That is too long
    /// for the committer, which would otherwise often drop the last reference.
    fn free_parts(&mut self) {
        self.flushed_memtables.retain(|memtable| Arc::strong_count(memtable) > 1);
    }

    /// Rechecks free space after an idle period.
    fn recheck_space(&mut self) -> Result<(), Error> {
        self.stuck = false;
        self.update_space()
    }

    fn update_space(&self) -> Result<(), Error> {
        space::update(self.shared, self.defragmentation.bytes())
    }

    /// Handles a commit that failed for lack of space. A defragmentation's files may occupy the missing space, so writes
    /// are refused only if none of them can go. A sweep, a later defragmentation or another program may then free more.
    fn wait_for_space(&mut self) -> Result<(), Error> {
        let shared = self.shared;
        self.update_space()?;
        if self.stuck && self.defragmentation.saves_space(&shared.published(), true) {
            // A defragmentation is about to free space. Writes wait for it as for a slow flush.
            return Ok(());
        }

        let temporary_bytes = self.defragmentation.bytes();
        self.defragmentation.abandon_for_space(shared);
        if self.defragmentation.bytes() < temporary_bytes {
            self.update_space()?;
            // The flush could use up the space for a copy that frees more, so it waits for such a copy.
            self.stuck &= self.defragmentation.saves_space(&shared.published(), true);
            return Ok(());
        }

        shared.publish_db(|head| head.disk.record(DiskEvent::CommitLackedSpace));
        shared.queue.poke();
        self.update_space()?;
        if !self.stuck {
            std::thread::park_timeout(shared.test_turns.sleep_time(RETRY));
        }
        Ok(())
    }
}

/// Flushes a memtable in one durable commit. Then publishes the new database file and removes the memtable, both under
/// one lock, so that no view lacks a change.
///
/// After a crash before the commit, a replay rebuilds the memtable. After the commit, its frames are no longer needed.
pub(crate) fn flush_memtable(
    shared: &Shared,
    memtable: &Memtable,
    garbage: Garbage,
    values: LargeValues,
) -> Result<(), Error> {
    failpoint!(Reserve, |_| Err(Error::NoSpace));
    let db = shared.db();
    let data = memtable.read();
    let garbage = db.reserve(&data, garbage)?;

    failpoint!(Flush, Err);
    let begun = shared.clock.monotonic();
    shared.values.begin_flush(&data);
    let report = db.flush_with(&data, garbage, values)?;
    let took = shared.clock.monotonic().saturating_sub(begun);
    shared.meters.flushed(data.changes.len(), report, took);
    drop(data);
    shared.values.end_flush();

    failpoint!(FlushPublish, Err);
    publish(shared, |head| head.sources.frozen = None)?;
    shared.queue.poke();
    Ok(())
}

/// Deletes one batch of compacted versions in one commit, and then rests. `droppable` is the compacted revision, or
/// the lowest pin below it.
///
/// The sweep's cursor is part of that commit, so a crash leaves all of the step or none of it. The database file may
/// then be swept beyond the compacted revision that it records, until the replay reaches the compaction in the WAL.
/// That is safe, because the state never depends on a swept version.
fn sweep(shared: &Shared, droppable: Revision, within: &RangeInclusive<usize>, rows: &mut usize) -> Result<(), Error> {
    let db = shared.db();
    let begun = shared.clock.monotonic();
    failpoint!(Sweep, Err);
    // If space is scarce, a smaller step may fit.
    *rows = commit_space::reserve_sweep(shared, *rows)?;
    let rule = shared.published().retention.version_rule();
    let report = db.sweep(droppable, *rows, rule.as_ref())?;
    shared.meters.swept(droppable, report, begun, shared.clock.monotonic(), shared.clock.wall_ms());
    publish(shared, |_| {})?;

    *rows = next_rows(*rows, within, shared.published().sources.frozen.is_some());
    rest_after_step(shared, begun);
    Ok(())
}

/// The features that were asked for, and the one that another member's compaction needs here.
fn due_features(head: &Published) -> Features {
    let lacks_rule = !head.sources.db.has_feature(Feature::VersionRule) && head.retention.rule_needs_feature();
    head.features_asked.union(Features::NONE.with(Feature::VersionRule, lacks_rule))
}

/// Stores the features for which a command waits. Errors: `NoSpace`, `Io`, `Corrupt`.
fn announce_features(shared: &Shared) -> Result<(), Error> {
    let asked = due_features(&shared.published());
    if asked == Features::NONE {
        return Ok(());
    }
    let db = shared.db();
    db.reserve_sweep(1)?;
    db.announce(asked)?;
    publish(shared, |head| {
        // Another feature may have been asked for meanwhile.
        if head.features_asked.union(asked) == asked {
            head.features_asked = Features::NONE;
        }
    })
}

/// Pauses after a step that began at `begun`, to leave disk and processor to the clients. There is no pause while a
/// flush is due or a put waits for space.
fn rest_after_step(shared: &Shared, begun: Duration) {
    shared.rest(Pacer::rest_after(shared.clock.monotonic().saturating_sub(begun)));
}

/// The rows for the next sweep step: half as many if a flush had to wait for this step, otherwise twice as many.
fn next_rows(rows: usize, within: &RangeInclusive<usize>, a_part_waits: bool) -> usize {
    let next = if a_part_waits { rows / 2 } else { rows * 2 };
    next.clamp(*within.start(), *within.end())
}

/// Publishes the last commit of the database file, and runs `and` under the same lock.
fn publish(shared: &Shared, and: impl FnOnce(&mut Published)) -> Result<(), Error> {
    let db = shared.db();
    let reader = db.reader()?;
    shared.publish_db(|head| {
        head.set_db_reader(reader, &db);
        head.disk.record(DiskEvent::Committed);
        and(head);
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_of_the_sweep_grow_until_a_part_waits() {
        let within = 4000..=128_000;
        assert_eq!(
            [4000, 64_000, 100_000, 128_000].map(|rows| next_rows(rows, &within, false)),
            [8000, 128_000, 128_000, 128_000]
        );
        assert_eq!([4000, 5000, 128_000].map(|rows| next_rows(rows, &within, true)), [4000, 4000, 64_000]);
    }
}
