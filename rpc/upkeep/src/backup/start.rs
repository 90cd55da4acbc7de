//! The start of a writer: gets the store admitted to the prefix, and finds where its timeline continues.

use std::sync::Arc;
use std::time::Duration;

use backup::{BackupError, IncrementalCutter, Resumption, TimelineId};
use rpc_state::backup::BackupTask;
use storage::Error;
use tracing::{info, warn};

use super::admission::{AdmissionAttempt, AdmittedTimeline, Verdict};
use super::incremental_stream::IncrementalStream;
use super::job::{Backoff, Job};
use super::limits;
use super::timeline_writer::TimelineWriter;
use crate::backup::work::BackupWork;

/// A store that is denied looks for a hand-over at least this often.
const DENIED_PAUSE_MAX: Duration = Duration::from_secs(30);

pub(super) struct WriterStart {
    work: Arc<BackupWork>,
    /// Pins the changes that the bucket may lack; `None` once that has cost too much, or gains nothing.
    pin: Option<storage::ChangeHold>,
    written_bytes: u64,
    admission: Option<Job<Verdict>>,
    backoff: Backoff,
    /// The timeline that disagrees with changes which only the pin still keeps.
    diverged: Option<TimelineId>,
}

impl WriterStart {
    pub(super) fn new(work: &Arc<BackupWork>) -> WriterStart {
        let keyspace = work.keyspace();
        WriterStart {
            work: Arc::clone(work),
            pin: Some(keyspace.server().hold_changes()),
            written_bytes: keyspace.server().written_bytes(),
            admission: None,
            backoff: Backoff::default(),
            diverged: None,
        }
    }

    /// Returns the writer once the store is admitted.
    pub(super) fn step(&mut self) -> Option<TimelineWriter> {
        let work = Arc::clone(&self.work);
        self.pin.take_if(|pin| limits::check_pin(&work, pin, self.written_bytes).is_err());
        work.shared.change(|state| state.pinned = self.pin.as_ref().map(storage::ChangeHold::revision));
        if self.admission.is_none() && self.backoff.is_over(&work.shared) {
            self.admission = Some(self.begin_admission());
        }

        let verdict = self.admission.as_ref()?.outcome()?;
        self.admission = None;
        let writer = verdict.and_then(|verdict| match verdict {
            Verdict::Writes(admitted) => {
                *work.denial.lock() = None;
                Ok(self.resume(*admitted)?)
            }
            Verdict::Denied(why) => {
                self.pin = None;
                work.shared.set_conflict(Some(&why));
                self.backoff.limit_to(DENIED_PAUSE_MAX.min(work.settings.interval));
                Err(BackupError::Refused(why))
            }
        });
        match &writer {
            Ok(_) => work.shared.succeeded(BackupTask::Listing, 0),
            Err(error) => self.backoff.record_failure(&work.shared, BackupTask::Listing, error),
        }
        writer.ok().flatten()
    }

    fn begin_admission(&self) -> Job<Verdict> {
        let work = Arc::clone(&self.work);
        let diverged = self.diverged;
        Job::begin(move |context| {
            let verdict = AdmissionAttempt { work: &work, context, diverged }.run()?;
            let to = &work.settings.bucket;
            if matches!(verdict, Verdict::Writes(_)) && to.shares_disk_with(&work.dir) {
                warn!(%to, "the backup lies on the disk of the data directory: it uses its space, and is lost with it");
            }
            Ok(verdict)
        })
    }

    /// `None` if the store must be admitted again.
    fn resume(&mut self, admitted: AdmittedTimeline) -> Result<Option<TimelineWriter>, Error> {
        let work = &self.work;
        let timeline = &admitted.timeline;
        let pin = self.pin.take().unwrap_or_else(|| work.keyspace().server().hold_changes());
        let stream = match Resumption::of_objects(admitted.stored.as_ref(), timeline, &pin, admitted.current)? {
            Resumption::Diverged(_) => {
                self.diverged = Some(timeline.id);
                return Ok(None);
            }
            Resumption::Empty => None,
            Resumption::Hole(last) => {
                work.report_hole(last.revision, "later changes were compacted before the bucket had them");
                None
            }
            Resumption::After(point) => {
                info!(line = %timeline.id, after = %point.revision, "the backup goes on");
                Some(IncrementalStream::resumed(
                    work,
                    timeline.id,
                    IncrementalCutter::after(timeline.clone(), pin, point)?,
                    point,
                ))
            }
        };

        work.report_conflict(&admitted.catalog, timeline.id);
        Ok(Some(TimelineWriter::new(work, admitted, stream)))
    }
}
