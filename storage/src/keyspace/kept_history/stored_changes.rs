//! Walks the changes of a span of revisions, as they are stored and before any rule.

use std::ops::Bound::{Excluded, Included};

use bytes::Bytes;

use super::history_view::HistoryView;
use super::unswept::readable_value;
use crate::model::error::Error;
use crate::model::permit::ReadPermit;
use crate::model::types::{Revision, RevisionPair};

/// The changes between two questions to the permit.
const STEP_CHANGES: usize = 256;

impl HistoryView {
    /// Visits the changes above `behind` and at or below `upto`. Errors: those of `permit` and `visit`.
    pub(crate) fn each_change(
        &self,
        behind: Revision,
        upto: Revision,
        permit: &dyn ReadPermit,
        mut visit: impl FnMut(&[u8], RevisionPair) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut last = (behind < upto).then_some(RevisionPair::last_of(behind));
        while let Some(behind) = last {
            permit.go_on(0)?;
            let mut changes = Vec::new();
            let span = (Excluded(behind), Included(RevisionPair::last_of(upto)));
            last = self.changes_in_order(span, false, STEP_CHANGES, &mut |at, key| changes.push((at, key.to_vec())))?;
            changes.iter().try_for_each(|(at, key)| visit(key, *at))?;
        }
        Ok(())
    }

    /// The value of a key's newest version at or below `at`, if that is a put with a readable one.
    pub(crate) fn stored_value(&self, key: &[u8], at: RevisionPair) -> Result<Option<Bytes>, Error> {
        match self.sources.get(key, at) {
            Ok(Some(put)) if !put.is_tombstone() => readable_value(&self.sources, &put),
            Ok(_) | Err(Error::Corrupt { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
