//! Writes one line: decides when a round of pieces or a full begins, and publishes how far the bucket has come.

use std::sync::Arc;
use std::time::{Duration, Instant};

use archive::{FullUpload, LineKey, Misdating, ObjectKind, PieceCutter, Point, Recipients, StoredObject};
use rpc_net::memory::MemoryAccount;
use rpc_state::backup::{BackupExtent, BackupTask};
use storage::Revision;
use tracing::{error, info, warn};

use super::admission::AdmittedLine;
use super::incremental_stream::{PieceStream, RoundStart};
use super::job::{Backoff, Job};
use super::limits;
use super::owner_watch::OwnerWatch;
use super::review::Reviews;
use crate::backup::work::BackupWork;

/// The least time between a full and one that is written because the pieces outweigh it.
const FULL_INTERVAL_MIN: Duration = Duration::from_secs(3600);

struct RunningFull {
    job: Job<StoredObject>,
    revision: Revision,
    /// The requests for a full that it fulfils.
    ticket: u64,
    begun: Instant,
}

/// The newest full in the bucket.
struct LastFull {
    object: StoredObject,
    /// Its age was `age` at `seen`. So a clock that is set later does not move the next full.
    seen: Instant,
    age: Duration,
    later_piece_bytes: u64,
}

pub(super) struct LineWriter {
    work: Arc<BackupWork>,
    line: LineKey,
    /// `None` after a hole, until the next full begins.
    stream: Option<PieceStream>,
    full: Option<RunningFull>,
    last_full: Option<LastFull>,
    backoff: Backoff,
    reviews: Reviews,
    /// It ends when the store must be admitted again.
    owner_watch: Job<()>,
    /// The keyspace at the last step.
    last_seen: Point,
    /// The time of the newest object. The next one is later, whatever the clock says.
    newest_ms: u64,
    /// That time was clearly in the future at the last step, or at the admission.
    was_ahead: bool,
}

impl LineWriter {
    pub(super) fn new(work: &Arc<BackupWork>, admitted: AdmittedLine, stream: Option<PieceStream>) -> Self {
        let AdmittedLine { line, catalog, stored, .. } = admitted;
        let now_ms = work.keyspace().wall_ms();
        let stored = stored.as_ref();
        if let Some(misdating) = stored.and_then(|stored| stored.misdating(now_ms)) {
            error!(%misdating, "times in the backup are wrong; if this clock is right, give --backup-to a new prefix");
        }
        let last_full = stored.and_then(|stored| {
            let object = *stored.fulls().next_back()?;
            let later = stored.pieces().filter(|piece| **piece > object);
            let age = Duration::from_millis(now_ms.saturating_sub(object.name.end.time_ms));
            Some(LastFull {
                object,
                seen: Instant::now(),
                age,
                later_piece_bytes: later.map(|piece| piece.bytes).sum(),
            })
        });
        let span = stored.and_then(|stored| stored.spans().pop());
        // The changes that the bucket lacks may be older than this process.
        let unsaved = span.map(|span| span.last.revision.next()).filter(|next| *next <= work.keyspace().revision());
        let unsaved_ms = unsaved.and_then(|next| work.keyspace().history().time_of(next).ok().flatten());
        let lag = unsaved_ms.map(|time_ms| Duration::from_millis(now_ms.saturating_sub(time_ms)));
        work.desk.change(|state| {
            state.covered_at = lag.and_then(|lag| Instant::now().checked_sub(lag)).or(state.covered_at);
            state.asked.full += u64::from(std::mem::take(&mut state.owes_full));
            state.extent = BackupExtent {
                oldest_ms: span.map_or(0, |span| span.first.time_ms),
                revision: span.map_or(0, |span| span.last.revision.0),
                success_ms: span.map_or(0, |span| span.last.time_ms),
                full_ms: last_full.as_ref().map_or(0, |full| full.object.name.end.time_ms),
                failure: state.extent.failure.take(),
            };
        });

        let mut reviews = Reviews::new(work, &line, stored);
        if catalog.line(line.id).map(|outline| outline.fulls().count()) > stored.map(|stored| stored.fulls().count()) {
            // Only a review tells how far back the backup reaches.
            reviews.hasten();
        }
        let watching = Arc::clone(work);
        let watched = line.id;
        let owner_watch = Job::begin(move |interest| {
            OwnerWatch { work: &watching, line: watched, seen: catalog.claims }.run(interest);
            Ok(())
        });
        LineWriter {
            work: Arc::clone(work),
            stream,
            full: None,
            last_full,
            backoff: Backoff::default(),
            reviews,
            owner_watch,
            last_seen: Point::default(),
            newest_ms: stored.and_then(|stored| stored.newest()).map_or(0, |newest| newest.time_ms),
            was_ahead: true,
            line,
        }
    }

    /// False if the bucket is not as this writer has left it, so that the writer must start again.
    pub(super) fn step(&mut self) -> bool {
        if self.owner_watch.outcome().is_some() || self.was_clock_set_back() {
            return false;
        }
        self.collect_full();

        let now = RoundStart::now(&self.work);
        self.end_round_at_change_of_access(now);
        // Pieces must have the recipients of the full before them, since their names do not tell.
        let awaits_full = self.has_other_recipients();
        if awaits_full || self.stream.as_ref().is_none_or(PieceStream::is_between_rounds) {
            self.begin_due_work(now, awaits_full);
        }

        self.step_stream(awaits_full);
        self.publish(&now);
        self.reviews.step(self.stream.as_ref().filter(|stream| stream.has_full).map(|stream| stream.confirmed))
    }

    /// True once for each step back. The admission then decides on a new line.
    fn was_clock_set_back(&mut self) -> bool {
        let is_ahead = self.newest_ms > self.work.keyspace().wall_ms() + Misdating::STEP_MS_MIN;
        let is_news = !std::mem::replace(&mut self.was_ahead, is_ahead) && is_ahead;
        if is_news {
            warn!("the clock was set back, so the newest objects of the backup are dated in the future");
        }
        is_news
    }

    fn begin_due_work(&mut self, now: RoundStart, awaits_full: bool) {
        let memory = self.is_full_due().then(|| limits::reserve(&self.work, 2 * FullUpload::PART_BYTES));
        if let Some(memory) = memory.flatten() {
            if let Err(error) = self.begin_full(now, memory) {
                self.backoff.note_failure(&self.work.desk, BackupTask::Full, &error.into());
            }
        } else if let Some(stream) = self.stream.as_mut().filter(|stream| !awaits_full && stream.is_round_due(&now)) {
            let revision = self.work.keyspace().revision();
            self.newest_ms = self.work.keyspace().wall_ms().max(self.newest_ms + 1);
            stream.begin_round(now, Point { revision, time_ms: self.newest_ms }, false);
        }
    }

    /// A restored moment has the users of the last round before it. So a round ends on each side of their change.
    fn end_round_at_change_of_access(&mut self, now: RoundStart) {
        let keyspace = self.work.keyspace();
        let seen = Point { revision: keyspace.revision(), time_ms: keyspace.wall_ms() };
        let before = std::mem::replace(&mut self.last_seen, seen);
        let Some(stream) = self.stream.as_mut().filter(|stream| stream.misses_change_of_access()) else { return };

        let before = Point { time_ms: before.time_ms.max(self.newest_ms + 1), ..before };
        self.newest_ms = keyspace.wall_ms().max(before.time_ms + 1);
        stream.begin_rounds_around_access(
            now,
            before,
            Point { revision: keyspace.revision(), time_ms: self.newest_ms },
        );
    }

    fn has_other_recipients(&self) -> bool {
        let recipients = self.work.settings.recipients.as_ref().map_or(0, Recipients::fingerprint);
        self.last_full.as_ref().is_some_and(|last| last.object.name.kind != ObjectKind::Full { recipients })
    }

    fn step_stream(&mut self, awaits_full: bool) {
        let Some(stream) = &mut self.stream else { return };
        stream.is_paused = awaits_full;
        match stream.step() {
            Ok(pieces) => {
                pieces.iter().for_each(|piece| self.reviews.note_upload(*piece));
                let bytes: u64 = pieces.iter().map(|piece| piece.bytes).sum();
                self.last_full.iter_mut().for_each(|full| full.later_piece_bytes += bytes);
                if let Some(last) = pieces.last().filter(|_| stream.has_full) {
                    self.work.desk.change(|state| state.extent.success_ms = last.name.end.time_ms);
                }
            }
            Err(why) => {
                if stream.has_full {
                    self.work.report_hole(stream.confirmed, why);
                }
                self.stream = None;
            }
        }
    }

    fn publish(&self, now: &RoundStart) {
        self.work.desk.change(|state| {
            let of_full = self.full.as_ref().map(|full| full.revision).filter(|held| *held >= state.must_release);
            state.held = self.stream.as_ref().map(PieceStream::held).into_iter().chain(of_full).min();
            let Some(stream) = self.stream.as_ref().filter(|stream| stream.has_full) else { return };
            state.extent.revision = stream.confirmed.0;
            if let Some(round) = stream.confirmed_round {
                state.covered_at = Some(if stream.is_up_to_date(now) { now.at } else { round.at });
                state.done.any = round.ticket;
            }
        });
    }

    fn is_full_due(&self) -> bool {
        let settings = &self.work.settings;
        if self.full.is_some() || !self.backoff.is_over(&self.work.desk) {
            return false;
        }
        let Some(last) = self.last_full.as_ref().filter(|_| self.stream.is_some()) else { return true };
        let age = last.age + last.seen.elapsed();
        age >= settings.full_interval
            || (age >= FULL_INTERVAL_MIN && last.later_piece_bytes > last.object.bytes)
            || self.has_other_recipients()
            || self.work.desk.read(|state| state.asked.full > state.done.full)
    }

    fn begin_full(&mut self, start: RoundStart, memory: MemoryAccount) -> Result<(), storage::Error> {
        let work = Arc::clone(&self.work);
        let ticket = work.desk.read(|state| state.asked.full);
        let written_bytes = work.keyspace().written_bytes();
        let hold = work.keyspace().hold_changes();
        let full = FullUpload::begin(work.keyspace(), &self.line, self.newest_ms + 1)?;
        let end = full.end();
        self.newest_ms = end.time_ms;
        let stream = match &mut self.stream {
            Some(stream) => stream,
            none => {
                let cutter = PieceCutter::after(self.line.clone(), hold, end)?;
                none.insert(PieceStream::after_full(&work, self.line.id, cutter, end))
            }
        };
        stream.begin_round(start, end, true);
        let job = Job::begin(move |interest| {
            let _memory = memory;
            let may_go_on = || interest.lasts() && limits::may_full_go_on(&work, end.revision, written_bytes);
            let full = full.keeping(work.settings.keep);
            full.upload(&work.settings.bucket, work.settings.recipients.as_ref(), &may_go_on)
        });
        self.full = Some(RunningFull { job, revision: end.revision, ticket, begun: start.at });
        Ok(())
    }

    fn collect_full(&mut self) {
        let Some(outcome) = self.full.as_ref().and_then(|full| full.job.outcome()) else { return };
        let Some(full) = self.full.take() else { return };
        match outcome {
            Ok(object) => self.take_full(&full, object),
            Err(error) => {
                self.stream.take_if(|stream| !stream.has_full);
                self.backoff.note_failure(&self.work.desk, BackupTask::Full, &error);
            }
        }
    }

    fn take_full(&mut self, full: &RunningFull, object: StoredObject) {
        let Point { revision, time_ms } = object.name.end;
        let age = full.begun.elapsed();
        info!(%revision, bytes = object.bytes, seconds = age.as_secs_f64(), "wrote a full backup");
        let begins_span = self.stream.as_ref().is_none_or(|stream| !stream.has_full);
        match &mut self.stream {
            Some(stream) => stream.has_full = true,
            None => self.work.report_hole(revision, "later changes could not wait for the upload of the full"),
        }
        self.last_full = Some(LastFull { object, seen: Instant::now(), age, later_piece_bytes: 0 });
        self.backoff = Backoff::default();
        self.work.desk.succeeded(BackupTask::Full, object.bytes);
        self.work.desk.change(|state| {
            state.done.full = full.ticket;
            state.extent.full_ms = time_ms;
            state.extent.success_ms = state.extent.success_ms.max(time_ms);
            if begins_span {
                state.extent.oldest_ms = time_ms;
            }
        });
        if begins_span {
            self.reviews.note_span_start(object.name.end);
        }
        self.reviews.note_upload(object);
        self.reviews.hasten();
    }
}
