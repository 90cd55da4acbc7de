//! Lists and writes the claims of a prefix.

use std::ops::ControlFlow;
use std::sync::PoisonError;

use bytes::Bytes;

use super::{Bucket, ObjectSize};
use crate::catalog::Catalog;
use crate::error::BackupError;
use crate::format::claim::{self, Claim, ClaimName};
use crate::format::timeline::TimelineId;

/// Pruning keeps this many questions and signals.
const RECENT_KEPT: usize = 32;
/// A listing lags by less than this many claims of one process.
const OWN_KEPT: usize = 4;
/// A listing of more objects has no end.
const LISTED_MAX: usize = 1_000_000;

/// The claims of a prefix, as one listing showed them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimLog {
    /// Sorted.
    pub(crate) names: Vec<ClaimName>,
    signals: Vec<u32>,
}

impl ClaimLog {
    /// The claims that an earlier listing lacked.
    pub fn since<'a>(&'a self, earlier: &'a ClaimLog) -> impl Iterator<Item = Claim> + 'a {
        self.names.iter().filter(|name| earlier.names.binary_search(name).is_err()).map(|name| name.claim)
    }

    /// True if no store has ever claimed the prefix.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// The timeline of a store that has asked for the prefix, if nobody has answered or claimed it since.
    pub fn applicant(&self) -> Option<TimelineId> {
        match self.names.last()?.claim {
            Claim::Ask { timeline, resumes: None } => Some(timeline),
            _ => None,
        }
    }

    fn next_signal(&self) -> String {
        claim::signal_path(self.signals.last().map_or(1, |last| last.saturating_add(1)))
    }

    /// Old questions and signals. They do not decide who owns the prefix.
    pub(crate) fn prunable_paths(&self) -> Vec<String> {
        let questions = self.names.iter().filter(|name| matches!(name.claim, Claim::Ask { .. }));
        let signals = self.signals.iter().rev().skip(RECENT_KEPT).map(|number| claim::signal_path(*number));
        questions.rev().skip(RECENT_KEPT).map(ClaimName::path).chain(signals).collect()
    }
}

impl Bucket {
    /// Errors: `Bucket`.
    pub fn claims(&self) -> Result<ClaimLog, BackupError> {
        let mut log = ClaimLog::default();
        self.list_folder(&claim::folder(), None, LISTED_MAX, &mut |listed| {
            log.names.extend(ClaimName::parse(listed.path));
            log.signals.extend(claim::signal_number(listed.path));
            Ok(ControlFlow::Continue(()))
        })?;

        log.names.extend(self.own_claims.lock().unwrap_or_else(PoisonError::into_inner).iter());
        log.names.sort_unstable();
        log.names.dedup();
        log.signals.sort_unstable();
        Ok(log)
    }

    /// False if no claim was written after a listing. It costs one HEAD request. Errors: `Bucket`.
    pub fn may_have_claims_after(&self, log: &ClaimLog) -> Result<bool, BackupError> {
        Ok(!matches!(self.storage.size(&log.next_signal())?, ObjectSize::Missing))
    }

    /// Writes a claim that follows from a catalog. Errors: `Bucket`.
    pub fn claim(&self, catalog: &Catalog, claim: Claim) -> Result<(), BackupError> {
        let number = catalog.claims.names.last().map_or(1, |last| last.number.saturating_add(1));
        let name = ClaimName {
            number,
            claim,
            newest: catalog.timelines().rfind(|timeline| !timeline.objects.is_empty()).map(|timeline| timeline.id),
        };
        self.put(&name.path(), Bytes::new())?;

        let mut own = self.own_claims.lock().unwrap_or_else(PoisonError::into_inner);
        own.truncate(OWN_KEPT - 1);
        own.insert(0, name);
        drop(own);

        // Numbered after the claim is stored, so whoever sees this signal lists the claim, even if two stores send it.
        self.put(&self.claims()?.next_signal(), Bytes::new())
    }

    /// Refuses the store that asked with a timeline. Errors: `Bucket`.
    pub fn refuse(&self, log: &ClaimLog, timeline: TimelineId) -> Result<(), BackupError> {
        self.claim(&Catalog { claims: log.clone(), ..Catalog::default() }, Claim::Refuse(timeline))
    }
}
