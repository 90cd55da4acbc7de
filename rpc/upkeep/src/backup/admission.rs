//! Settles whether this store may write to the prefix, and on which timeline.
//!
//! A restart, a restore, a drill and a cloned volume all look alike from within. So the store asks in the bucket and
//! waits. A running owner sees the question, and refuses. The first upload after a start waits that long; a new leader
//! of a running cluster does not ask.

use std::thread;
use std::time::Duration;

use archive::{
    Admission, ArchiveError, Catalog, Claim, LineKey, LineObjects, LineParent, LinePart, Resumption, StoreOrigin,
};
use rpc_state::backup::note::LineNote;
use storage::{Revision, SystemEntropy};
use tracing::{info, warn};

use super::job::Interest;
use super::owner_watch::LOOK_INTERVAL;
use crate::backup::work::BackupWork;

/// The time that a running owner has for its refusal.
pub(super) const REFUSAL_WAIT: Duration = LOOK_INTERVAL.saturating_mul(3);
/// Each listing is followed by a question, a claim or the end. Only another store's claims cause more than three.
const LISTINGS_MAX: usize = 6;

/// The outcome for this store.
pub(super) enum Verdict {
    Writes(Box<AdmittedLine>),
    /// The line for the operator.
    Denied(String),
}

pub(super) struct AdmittedLine {
    pub(super) line: LineKey,
    pub(super) catalog: Catalog,
    /// The objects from the last full but one on.
    pub(super) stored: Option<LineObjects>,
    /// No object of this store's past has a higher revision.
    pub(super) current: Revision,
}

/// One attempt to be admitted.
pub(super) struct Application<'a> {
    pub(super) work: &'a BackupWork,
    pub(super) interest: &'a Interest,
    /// The timeline that is known to have another past than the data.
    pub(super) diverged: Option<archive::LineId>,
}

/// What one listing says about this store.
struct Standing {
    catalog: Catalog,
    stored: Option<LineObjects>,
    current: Revision,
    origin: StoreOrigin,
    /// The parent of a timeline that the store begins.
    parent: Option<LineParent>,
}

impl Application<'_> {
    /// Blocks. Errors: `Bucket`, `Storage`, `Cancelled`.
    pub(super) fn run(&self) -> Result<Verdict, ArchiveError> {
        let work = self.work;
        // Another member may know a newer timeline.
        work.runtime.block_on(work.node.exchange_backup_reports());
        // A store that has written since its members started is no copy.
        let mut may_resume = work.desk.read(|state| state.extent.success_ms > 0);
        let mut asked = None;

        for _ in 0..LISTINGS_MAX {
            let standing = self.standing()?;
            let catalog = &standing.catalog;
            let is_untouched = catalog.is_empty() && catalog.claims.is_empty();
            let own = work.desk.read(|state| state.line.clone());
            match (catalog.admission(standing.origin), own) {
                (Admission::Resume, Some(line)) if may_resume || asked.is_some() => {
                    let Standing { catalog, stored, current, .. } = standing;
                    return Ok(Verdict::Writes(AdmittedLine { line, catalog, stored, current }.into()));
                }
                (Admission::Resume, Some(line)) => {
                    let fallback = self.ask(&standing, Some(line.id))?;
                    let question = Claim::Ask { line: fallback.id, resumes: Some(line.id) };
                    asked = Some(fallback);

                    // Only news in the bucket need the quorum again. The other members may have stopped meanwhile.
                    let later = work.settings.bucket.outline()?.without_empty_objects();
                    if is_only_news(question, catalog, &later) {
                        let Standing { stored, current, .. } = standing;
                        return Ok(Verdict::Writes(AdmittedLine { line, catalog: later, stored, current }.into()));
                    }
                }
                (Admission::Return, Some(line)) => {
                    self.claim(catalog, Claim::Contest(line.id))?;
                    may_resume = true;
                }
                (Admission::Succeed | Admission::Contest, _) if asked.is_none() && !is_untouched => {
                    asked = Some(self.ask(&standing, None)?);
                }
                (admission @ (Admission::Succeed | Admission::Contest), own) => {
                    // The store keeps its timeline, because the place may only look empty, as an unmounted volume does.
                    let kept = own.filter(|_| catalog.is_empty());
                    if kept.is_some() {
                        warn!(to = %work.settings.bucket, "the earlier backups of this store are not at this URL");
                    }
                    let line = kept.or(asked.take()).map_or_else(|| self.candidate(&standing), Ok)?;
                    self.begin(&standing, line, admission)?;
                    may_resume = true;
                }
                _ => return self.deny(&standing).map(Verdict::Denied),
            }
        }
        Err(ArchiveError::Bucket(format!("other stores keep claiming {}", work.settings.bucket)))
    }

    fn standing(&self) -> Result<Standing, ArchiveError> {
        let work = self.work;
        let catalog = work.settings.bucket.outline()?.without_empty_objects();
        let candidate = work.candidate.lock().clone();
        // A refusal, or a claim whose answer was lost.
        if let Some(line) =
            candidate.filter(|line| catalog.ownership.bars(line.id) || catalog.ownership.admits(line.id))
        {
            self.adopt(line)?;
        }

        let own = work.desk.read(|state| state.line.clone());
        let copied = if let Some(LineNote::Copied(line)) = &work.note { Some(line) } else { None };
        let key = own.as_ref().or(copied);
        let outline = key.and_then(|key| catalog.line(key.id));
        let last_fulls = LinePart { first: outline.and_then(|line| line.fulls().nth_back(1).copied()), last: None };
        let stored = outline.map(|line| work.objects_of(line, last_fulls)).transpose()?;

        let current = work.settled_revision()?;
        let child_of = |line| Some(LineParent { line, revision: current });
        let is_misdated = stored.as_ref().is_some_and(|stored| {
            catalog.ownership.owners().eq([stored.id])
                && catalog.ownership.admits(stored.id)
                && catalog.needs_new_line(&work.settings.bucket, stored, work.keyspace().wall_ms())
        });
        let (origin, parent) = match (key, &work.note) {
            (Some(key), _) if self.has_diverged(key, stored.as_ref(), current)? => {
                (StoreOrigin::Diverged(key.id), child_of(key.id))
            }
            (Some(key), _) if own.is_none() || is_misdated => (StoreOrigin::Continues(key.id), child_of(key.id)),
            (Some(key), _) => (
                StoreOrigin::Writes { line: key.id, parent: key.parent.map(|parent| parent.line) },
                if stored.is_some() { child_of(key.id) } else { key.parent },
            ),
            (None, Some(LineNote::Restored(parent))) => (StoreOrigin::Restored(parent.line), Some(*parent)),
            (None, Some(LineNote::Left(line))) => (StoreOrigin::Continues(*line), child_of(*line)),
            (None, _) => (StoreOrigin::Unknown, None),
        };
        Ok(Standing { catalog, stored, current, origin, parent })
    }

    fn has_diverged(
        &self,
        key: &LineKey,
        stored: Option<&LineObjects>,
        current: Revision,
    ) -> Result<bool, ArchiveError> {
        let resumption = Resumption::of_objects(stored, key, &self.work.keyspace().hold_changes(), current)?;
        Ok(self.diverged == Some(key.id) || matches!(resumption, Resumption::Diverged(_)))
    }

    /// A new timeline, which the store does not use yet.
    fn candidate(&self, standing: &Standing) -> Result<LineKey, ArchiveError> {
        let work = self.work;
        let own = work.desk.read(|state| state.line.as_ref().map(|line| line.id));
        let newest = standing.catalog.newest_id().max(own).max(standing.parent.map(|parent| parent.line));
        let line = LineKey::begin(work.keyspace().wall_ms(), newest, standing.parent, &SystemEntropy);

        self.check_interest()?;
        *work.candidate.lock() = Some(line.clone());
        Ok(line)
    }

    /// Returns the timeline that the question names.
    fn ask(&self, standing: &Standing, resumes: Option<archive::LineId>) -> Result<LineKey, ArchiveError> {
        let line = self.candidate(standing)?;
        self.claim(&standing.catalog, Claim::Ask { line: line.id, resumes })?;
        thread::sleep(REFUSAL_WAIT);
        Ok(line)
    }

    fn begin(&self, standing: &Standing, line: LineKey, admission: Admission) -> Result<(), ArchiveError> {
        let catalog = &standing.catalog;
        if let StoreOrigin::Diverged(other) = standing.origin {
            warn!(line = %other, "the backup has another past than this data directory, which was copied or rolled back");
        }

        let claim =
            if admission == Admission::Contest { Claim::Contest(line.id) } else { catalog.succession_by(line.id) };
        self.claim(catalog, claim)?;
        info!(line = %line.id, other_lines = catalog.lines().count(), "the backup begins a new line (timeline)");
        self.adopt(line)
    }

    /// Returns the line for the operator. The store gets a timeline, so that a hand-over can name it.
    fn deny(&self, standing: &Standing) -> Result<String, ArchiveError> {
        let line = match standing.origin {
            StoreOrigin::Writes { line, .. } => line,
            _ => self.candidate(standing).and_then(|line| self.adopt(line.clone()).map(|()| line.id))?,
        };

        let bucket = &self.work.settings.bucket;
        let ownership = &standing.catalog.ownership;
        let owner = match ownership.owners().find(|owner| ownership.admits(*owner)) {
            Some(owner) => format!("the store of the timeline {owner}"),
            None => "the next new store".to_owned(),
        };
        Ok(format!(
            "{bucket} belongs to {owner}, so this store uploads nothing; give it another --backup-to, \
             or, if it is production, run `sternpost backup hand-over {bucket} --line {line}`"
        ))
    }

    fn claim(&self, catalog: &Catalog, claim: Claim) -> Result<(), ArchiveError> {
        self.check_interest()?;
        self.work.settings.bucket.claim(catalog, claim)
    }

    /// The other members learn of a timeline before it has an object, so that the next leader is no stranger to it.
    fn adopt(&self, line: LineKey) -> Result<(), ArchiveError> {
        let work = self.work;
        self.check_interest()?;
        *work.candidate.lock() = None;
        work.desk.change(|state| state.line = Some(line));
        work.note_line();
        work.runtime.block_on(work.node.exchange_backup_reports());
        Ok(())
    }

    /// A member that no longer leads must not speak for the store.
    fn check_interest(&self) -> Result<(), ArchiveError> {
        if self.interest.lasts() { Ok(()) } else { Err(ArchiveError::Cancelled) }
    }
}

/// True if two listings differ by this claim alone. Revisions cannot tell: a change of users or leases raises none.
fn is_only_news(claim: Claim, earlier: &Catalog, later: &Catalog) -> bool {
    let [before, after] = [earlier, later].map(|catalog| catalog.lines().map(|line| (line.id, &line.objects)));
    before.eq(after) && later.claims.since(&earlier.claims).eq([claim])
}
