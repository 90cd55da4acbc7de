//! Cuts and uploads incrementals that join without a gap, in rounds.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use backup::{Incremental, IncrementalCutter, Point, Round, StoredObject, TimelineId};
use rpc_net::memory::MemoryAccount;
use rpc_state::backup::BackupTask;
use storage::{LeaseId, Position, Revision};

use super::job::Job;
use super::limits;
use crate::backup::work::BackupWork;

const UPLOADS_MAX: usize = 4;
/// An incremental takes a sixteenth of the memory for requests, within these bounds.
const INCREMENTAL_BYTES_MIN: usize = 1 << 20;
const INCREMENTAL_BYTES_MAX: usize = 16 << 20;
/// A change of users gets rounds of its own while fewer than this many rounds wait for the bucket.
const OPEN_ROUNDS_MAX: usize = 64;
/// The most ended leases whose TTLs wait for a round.
const ENDED_LEASES_MAX: usize = 1 << 18;
/// The least time between two rounds that compactions cause.
const COMPACTION_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The time between two rounds while space is short. An early compaction spares the last second, so it finds the
/// earlier changes uploaded.
const SHORT_SPACE_INTERVAL: Duration = Duration::from_millis(400);

/// The state of the keyspace when a round began.
#[derive(Clone, Copy)]
pub(super) struct RoundStart {
    pub(super) at: Instant,
    /// The requests for an upload that the round fulfils.
    pub(super) ticket: u64,
    position: Position,
    written_bytes: u64,
}

impl RoundStart {
    /// Call it before the round's revision is read.
    pub(super) fn now(work: &BackupWork) -> RoundStart {
        RoundStart {
            at: Instant::now(),
            ticket: work.shared.read(|state| state.asked.any),
            position: work.keyspace().status().applied,
            written_bytes: work.keyspace().server().written_bytes(),
        }
    }
}

struct OpenRound {
    round: Round,
    /// `None` if the round ends before the moment at which it began.
    start: Option<RoundStart>,
    ends_at_full_snapshot: bool,
}

enum Queued {
    Upload {
        job: Job<StoredObject>,
        has_no_revisions: bool,
    },
    /// All incrementals of this round are earlier in the queue.
    RoundEnd(RoundStart),
}

pub(super) struct IncrementalStream {
    work: Arc<BackupWork>,
    timeline: TimelineId,
    cutter: IncrementalCutter,
    open: VecDeque<OpenRound>,
    /// The last round that began.
    last_begun: Option<Round>,
    /// The leases that have ended since then.
    ended_leases: BTreeMap<LeaseId, i64>,
    /// While this is set, no incremental is cut.
    pub(super) is_paused: bool,
    queue: VecDeque<Queued>,
    /// The last round that was cut to its end.
    last_cut: Option<RoundStart>,
    /// The value of `written_bytes` when the pin last reached the store's revision.
    written_bytes: u64,
    delays_compaction: bool,
    /// True once the bucket has a full snapshot that the incrementals join.
    pub(super) has_full_snapshot: bool,
    /// The bucket has all incrementals up to this revision, and all of this round.
    pub(super) confirmed: Revision,
    pub(super) confirmed_round: Option<RoundStart>,
}

impl IncrementalStream {
    /// Continues from a point that the bucket has.
    pub(super) fn resumed(
        work: &Arc<BackupWork>,
        timeline: TimelineId,
        cutter: IncrementalCutter,
        point: Point,
    ) -> IncrementalStream {
        IncrementalStream {
            work: Arc::clone(work),
            timeline,
            cutter,
            open: VecDeque::new(),
            last_begun: None,
            ended_leases: BTreeMap::new(),
            is_paused: false,
            queue: VecDeque::new(),
            last_cut: None,
            written_bytes: work.keyspace().server().written_bytes(),
            delays_compaction: false,
            has_full_snapshot: true,
            confirmed: point.revision,
            confirmed_round: None,
        }
    }

    /// Begins at a full snapshot that is not in the bucket yet.
    pub(super) fn after_full_snapshot(
        work: &Arc<BackupWork>,
        timeline: TimelineId,
        mut cutter: IncrementalCutter,
        end: Point,
    ) -> IncrementalStream {
        cutter.note_full(&Round::at(end, work.keyspace()));
        IncrementalStream { has_full_snapshot: false, ..IncrementalStream::resumed(work, timeline, cutter, end) }
    }

    pub(super) fn pinned(&self) -> Revision {
        self.cutter.hold().revision()
    }

    /// True if a round may begin.
    pub(super) fn is_between_rounds(&self) -> bool {
        self.open.is_empty() && self.may_cut()
    }

    /// No upload may overtake that of an incremental without revisions, because its loss would leave no visible gap.
    fn may_cut(&self) -> bool {
        let is_upload = |queued: &&Queued| matches!(queued, Queued::Upload { .. });
        self.queue.iter().filter(is_upload).count() < UPLOADS_MAX
            && !self.queue.iter().any(|queued| matches!(queued, Queued::Upload { has_no_revisions: true, .. }))
    }

    /// True if the bucket has every change.
    pub(super) fn is_up_to_date(&self, now: &RoundStart) -> bool {
        self.confirmed_round.is_some_and(|round| round.position == now.position)
    }

    pub(super) fn is_round_due(&self, now: &RoundStart) -> bool {
        let Some(last) = self.last_cut else { return true };
        // A tenth of the interval is left for the upload.
        let interval = self.work.settings.interval / 10 * 9;
        let interval = if self.delays_compaction { interval.min(COMPACTION_INTERVAL_MIN) } else { interval };

        let waiting = now.written_bytes - last.written_bytes;
        let is_urgent = now.at - last.at >= SHORT_SPACE_INTERVAL && limits::is_space_short(&self.work, waiting);
        let is_large = is_urgent || waiting >= self.incremental_bytes() as u64;
        now.ticket > last.ticket || (now.position != last.position && (is_large || now.at - last.at >= interval))
    }

    /// A round that ends at a full snapshot keeps incrementals from reaching across it, so that pruning can remove all
    /// earlier ones.
    pub(super) fn begin_round(&mut self, start: RoundStart, end: Point, ends_at_full_snapshot: bool) {
        let round = Round::with_ended_leases(end, self.work.keyspace(), std::mem::take(&mut self.ended_leases));
        self.last_begun = Some(round.clone());
        self.open.push_back(OpenRound { round, start: Some(start), ends_at_full_snapshot });
    }

    /// True if users or roles have changed since the last round, and further rounds may wait.
    pub(super) fn misses_change_of_access(&self) -> bool {
        let access = self.work.keyspace().server().access();
        let differs = |last: &Round| !Arc::ptr_eq(last.access(), &access) && *last.access() != access;
        self.open.len() < OPEN_ROUNDS_MAX && self.last_begun.as_ref().is_some_and(differs)
    }

    /// Begins a round to `end`, and one to `before`, where the users and roles were still those of the last round.
    pub(super) fn begin_rounds_around_access(&mut self, start: RoundStart, before: Point, end: Point) {
        let last = self.last_begun.take().filter(|last| last.end.revision < before.revision);
        self.begin_round(start, end, false);
        if let Some((last, later)) = last.zip(self.last_begun.as_ref()) {
            let round = later.before_change_of_access(before, Arc::clone(last.access()));
            self.open.insert(self.open.len() - 1, OpenRound { round, start: None, ends_at_full_snapshot: false });
        }
    }

    /// Cuts what may be cut. Returns the incrementals that were confirmed, or why no further incremental can join.
    pub(super) fn step(&mut self) -> Result<Vec<StoredObject>, String> {
        if self.ended_leases.len() < ENDED_LEASES_MAX {
            self.ended_leases.extend(self.work.keyspace().server().take_ended_lease_ttls());
        }

        let mut stored = self.collect()?;
        self.cut().map_err(limits::explain)?;
        self.delays_compaction = limits::check_pin(&self.work, self.cutter.hold(), self.written_bytes)?;
        stored.extend(self.collect()?);
        Ok(stored)
    }

    fn collect(&mut self) -> Result<Vec<StoredObject>, String> {
        let mut stored = Vec::new();
        while let Some(first) = self.queue.front() {
            match first {
                Queued::RoundEnd(start) => self.confirmed_round = Some(*start),
                Queued::Upload { job, .. } => {
                    let Some(outcome) = job.outcome() else { break };
                    let object = outcome.map_err(|error| error.to_string())?;
                    self.confirmed = object.name.end.revision;
                    stored.push(object);
                }
            }
            self.queue.pop_front();
        }
        Ok(stored)
    }

    fn cut(&mut self) -> Result<(), storage::Error> {
        let incremental_bytes = self.incremental_bytes();
        while let Some(OpenRound { round, start, ends_at_full_snapshot }) =
            self.open.front().filter(|_| !self.is_paused)
        {
            // An incremental is in memory twice while it is compressed.
            let Some(memory) = self.may_cut().then(|| limits::reserve(&self.work, 2 * incremental_bytes)).flatten()
            else {
                break;
            };
            if let Some(incremental) = self.cutter.next(round, self.confirmed, incremental_bytes)? {
                memory.release(2 * incremental_bytes.saturating_sub(incremental.weight()));
                let upload = self.upload(incremental, memory);
                self.queue.push_back(upload);
                continue;
            }
            if *ends_at_full_snapshot {
                self.cutter.note_full(round);
            }
            if let Some(start) = *start {
                self.written_bytes = start.written_bytes;
                self.last_cut = Some(start);
                if let Some(Queued::RoundEnd(_)) = self.queue.back() {
                    self.queue.pop_back();
                }
                self.queue.push_back(Queued::RoundEnd(start));
            }
            self.open.pop_front();
        }
        Ok(())
    }

    fn upload(&self, incremental: Incremental, memory: MemoryAccount) -> Queued {
        let work = Arc::clone(&self.work);
        let timeline = self.timeline;
        let has_no_revisions = incremental.has_no_revisions();
        let job = Job::begin(move |context| {
            let _memory = memory;
            let sealed = incremental.seal(timeline, work.settings.recipients.as_ref())?;
            let object = context.retry(&work.shared, BackupTask::Piece, || sealed.upload(&work.settings.bucket))?;
            work.shared.succeeded(BackupTask::Piece, object.bytes);
            Ok(object)
        });
        Queued::Upload { job, has_no_revisions }
    }

    fn incremental_bytes(&self) -> usize {
        (self.work.memory.bytes().0 / 16).clamp(INCREMENTAL_BYTES_MIN, INCREMENTAL_BYTES_MAX)
    }
}
