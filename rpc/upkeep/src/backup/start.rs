//! A server that begins to write has itself admitted to the prefix, and finds where to go on.

use std::sync::Arc;
use std::time::Duration;

use archive::{ArchiveError, LineId, PieceCutter, Resumption};
use rpc_state::backup::BackupTask;
use storage::Error;
use tracing::{info, warn};

use super::admission::{AdmittedLine, Application, Verdict};
use super::incremental_stream::PieceStream;
use super::job::{Backoff, Job};
use super::limits;
use super::timeline_writer::LineWriter;
use crate::backup::work::BackupWork;

/// A store that is denied looks for a hand-over at least this often.
const DENIED_PAUSE_MAX: Duration = Duration::from_secs(30);

pub(super) struct WriterStart {
    work: Arc<BackupWork>,
    /// Keeps the changes that the bucket may lack; `None` once that has cost too much, or gains nothing.
    hold: Option<storage::ChangeHold>,
    written_bytes: u64,
    application: Option<Job<Verdict>>,
    backoff: Backoff,
    /// The timeline that differs from changes which only the hold still has.
    diverged: Option<LineId>,
}

impl WriterStart {
    pub(super) fn new(work: &Arc<BackupWork>) -> WriterStart {
        let keyspace = work.keyspace();
        WriterStart {
            work: Arc::clone(work),
            hold: Some(keyspace.hold_changes()),
            written_bytes: keyspace.written_bytes(),
            application: None,
            backoff: Backoff::default(),
            diverged: None,
        }
    }

    /// Returns the writer once the store is admitted.
    pub(super) fn step(&mut self) -> Option<LineWriter> {
        let work = Arc::clone(&self.work);
        self.hold.take_if(|hold| limits::check_hold(&work, hold, self.written_bytes).is_err());
        work.desk.change(|state| state.held = self.hold.as_ref().map(storage::ChangeHold::revision));
        if self.application.is_none() && self.backoff.is_over(&work.desk) {
            self.application = Some(self.apply());
        }

        let verdict = self.application.as_ref()?.outcome()?;
        self.application = None;
        let writer = verdict.and_then(|verdict| match verdict {
            Verdict::Writes(admitted) => Ok(self.go_on(*admitted)?),
            Verdict::Denied(why) => {
                self.hold = None;
                work.desk.set_conflict(Some(&why));
                self.backoff.limit_to(DENIED_PAUSE_MAX.min(work.settings.interval));
                Err(ArchiveError::Refused(why))
            }
        });
        match &writer {
            Ok(_) => work.desk.succeeded(BackupTask::Listing, 0),
            Err(error) => self.backoff.note_failure(&work.desk, BackupTask::Listing, error),
        }
        writer.ok().flatten()
    }

    fn apply(&self) -> Job<Verdict> {
        let work = Arc::clone(&self.work);
        let diverged = self.diverged;
        Job::begin(move |interest| {
            let verdict = Application { work: &work, interest, diverged }.run()?;
            let to = &work.settings.bucket;
            if matches!(verdict, Verdict::Writes(_)) && to.shares_disk_with(&work.dir) {
                warn!(%to, "the backup lies on the disk of the data directory: it takes its room, and is lost with it");
            }
            Ok(verdict)
        })
    }

    /// `None` if the store must apply again.
    fn go_on(&mut self, admitted: AdmittedLine) -> Result<Option<LineWriter>, Error> {
        let work = &self.work;
        let line = &admitted.line;
        let hold = self.hold.take().unwrap_or_else(|| work.keyspace().hold_changes());
        let stream = match Resumption::of_objects(admitted.stored.as_ref(), line, &hold, admitted.current)? {
            Resumption::Diverged(_) => {
                self.diverged = Some(line.id);
                return Ok(None);
            }
            Resumption::Empty => None,
            Resumption::Hole(last) => {
                work.report_hole(last.revision, "later changes were compacted before the bucket had them");
                None
            }
            Resumption::After(point) => {
                info!(line = %line.id, after = %point.revision, "the backup goes on");
                Some(PieceStream::resumed(work, line.id, PieceCutter::after(line.clone(), hold, point)?, point))
            }
        };

        work.report_conflict(&admitted.catalog, line.id);
        Ok(Some(LineWriter::new(work, admitted, stream)))
    }
}
