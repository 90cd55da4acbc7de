//! The calls that 0.3.0 offered, on top of those that have replaced them in the server.

use storage::{ChangeHold, Environment, Error, Keyspace, Revision};

use crate::bucket::Bucket;
use crate::catalog::{Catalog, TimelineObjects};
use crate::error::ArchiveError;
use crate::format::point::Point;
use crate::format::timeline::{TimelineId, TimelineKey};
use crate::reading::check::{CheckReport, check_line};
use crate::reading::choice::{Moment, RestoreRequest};
use crate::reading::download::{Download, Progress, Reader, RestorePlan};
use crate::writing::cutter::Round;
use crate::writing::pruning::{Pruning, PruningReport};
use crate::writing::resumption::Resumption;

/// What to restore. [`RestoreRequest`] can also end the later changes at a moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoreChoice {
    /// The moment.
    pub at: Moment,
    /// `None` means the timeline that was current at the moment.
    pub line: Option<TimelineId>,
    /// Accept an earlier state if a hole or a corrupt object lies before the moment.
    pub until_damage: bool,
    /// Also take the incrementals after the moment, to the end of its span.
    pub with_later: bool,
}

impl Bucket {
    /// Lists all objects, for a writer. Errors: `Bucket`.
    pub fn list(&self) -> Result<Catalog, ArchiveError> {
        self.complete(self.outline()?, 0)
    }

    /// Lists all objects, for a reader. Errors: as [`Bucket::outline_for_reading`].
    pub fn list_for_reading(&self) -> Result<Catalog, ArchiveError> {
        self.complete(self.outline_for_reading()?, 0)
    }
}

impl Reader<'_> {
    /// Plans and downloads a restore of all keys. Errors: as [`RestorePlan::of`] and [`Reader::download_planned`].
    pub fn download(
        &self,
        catalog: &Catalog,
        choice: &RestoreChoice,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<Download, ArchiveError> {
        let RestoreChoice { at, line: timeline, until_damage, with_later } = *choice;
        let request = RestoreRequest { at, line: timeline, until_damage, later: with_later.then_some(Moment::Newest) };
        let plan = RestorePlan::of(self.bucket, catalog, &request)?;
        self.download_planned(catalog, &plan, &|_| true, progress)
    }
}

/// Checks a timeline as [`check_line`] does, and returns only the report.
pub fn check(
    reader: &Reader<'_>,
    catalog: &Catalog,
    timeline: &TimelineObjects,
    environment: &Environment,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<CheckReport, ArchiveError> {
    check_line(reader, catalog, timeline, environment, progress).map(|checked| checked.report)
}

impl Pruning {
    /// As [`Pruning::of_owner`], with the parent that the catalog knows.
    pub fn of_server(catalog: &Catalog, timeline: TimelineId, now_ms: u64, keep_ms: u64) -> Pruning {
        Pruning::of_descendant(catalog, timeline, catalog.ownership.ancestors(timeline).next(), now_ms, keep_ms)
    }

    /// As [`Pruning::carry_out_past_locks`], but a refused deletion is an error.
    pub fn carry_out(&self, bucket: &Bucket, catalog: &Catalog, now_ms: u64) -> Result<PruningReport, ArchiveError> {
        let pruned = self.carry_out_past_locks(bucket, catalog, now_ms)?;
        pruned.refusal.map_or(Ok(pruned.report), Err)
    }
}

impl Resumption {
    /// As [`Resumption::of_objects`], from a catalog of all objects.
    pub fn of(
        catalog: &Catalog,
        timeline: &TimelineKey,
        pin: &ChangeHold,
        current: Revision,
    ) -> Result<Resumption, Error> {
        Resumption::of_objects(catalog.line(timeline.id), timeline, pin, current)
    }
}

impl Round {
    /// Captures the leases, users and roles of a keyspace that has just reached `end`.
    pub fn at(end: Point, keyspace: &Keyspace) -> Round {
        Round::with_ended_leases(end, keyspace, Default::default())
    }
}
