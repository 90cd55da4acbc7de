//! How far the sweep has applied a server's `VersionRule` to the kept history. It is the row `rule` of `meta`.
//!
//! ```text
//! rule  given id u64 · earlier id u64 · waits for i64 · id of the cursors u64 ·
//!       cursor i64 · cursor of drops i64 · spared behind i64 · spared up to i64
//! ```
//!
//! The file has the feature `version-rule` from the first compaction on to which the rule applies, unless the rule is
//! provisional. The row itself belongs to no feature: it stays true if an earlier release writes to a file without it.

use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::history::{SparedSpan, SweepRule};
use crate::model::types::Revision;

/// The state of the rule in one database file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuleProgress {
    pub(crate) schedule: RuleSchedule,
    pub(crate) spared: SparedSpan,
    /// The rule to which the cursors belong.
    id: u64,
    /// The sweep has applied that rule to the versions that ended at or below this revision.
    pub(crate) cursor: Revision,
    /// Up to this one, it has also deleted the versions that the rule drops.
    drop_cursor: Revision,
}

/// Which rule is in force. A start destroys no kept history: a new rule waits for the next compaction.
///
/// The default is for a file from another member. That member's sweep may have lagged behind a compaction, so the first
/// rule that the file meets applies at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuleSchedule {
    /// The rule of the last start; 0 if there was none.
    given_id: u64,
    /// The rule in force up to `waits_for`; 0 for none, as in a file of an earlier release or of the library.
    pub(crate) earlier_id: u64,
    /// The given rule applies once the compacted revision is above this one.
    pub(crate) waits_for: Revision,
}

impl RuleSchedule {
    /// The schedule after a start that gives the rule `id` to a file that is compacted at `compacted`.
    pub(crate) fn after_start(stored: Option<RuleSchedule>, id: u64, compacted: Revision) -> RuleSchedule {
        let earlier_id = match stored {
            Some(stored) if [0, id].contains(&stored.given_id) => return RuleSchedule { given_id: id, ..stored },
            Some(stored) if compacted > stored.waits_for => stored.given_id,
            Some(stored) => stored.earlier_id,
            None => 0,
        };
        RuleSchedule { given_id: id, earlier_id, waits_for: compacted }
    }
}

impl RuleProgress {
    /// How far the sweep has applied this rule.
    pub(crate) fn cursor_of(&self, sweep_rule: &SweepRule) -> Revision {
        if self.id != sweep_rule.rule.id() {
            return Revision::FIRST;
        }
        let has_drops_left = self.drop_cursor < sweep_rule.drops_upto;
        Revision::FIRST.max(if has_drops_left { self.drop_cursor } else { self.cursor })
    }

    pub(crate) fn advance(&mut self, sweep_rule: &SweepRule, reached: Revision) {
        let id = sweep_rule.rule.id();
        if self.id != id {
            *self = RuleProgress { id, cursor: Revision(0), drop_cursor: Revision(0), ..*self };
        }
        self.cursor = self.cursor.max(reached);
        self.drop_cursor = self.drop_cursor.max(reached.min(sweep_rule.drops_upto));
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let RuleSchedule { given_id, earlier_id, waits_for } = self.schedule;
        out.extend([given_id, earlier_id, waits_for.0.cast_unsigned(), self.id].into_iter().flat_map(u64::to_be_bytes));
        let SparedSpan { behind, upto } = self.spared;
        for revision in [self.cursor, self.drop_cursor, behind, upto] {
            out.extend(revision.0.to_be_bytes());
        }
    }

    pub(crate) fn decode(fields: &mut Fields<'_>) -> Result<RuleProgress, Error> {
        let schedule =
            RuleSchedule { given_id: fields.u64()?, earlier_id: fields.u64()?, waits_for: Revision(fields.i64()?) };
        Ok(RuleProgress {
            schedule,
            id: fields.u64()?,
            cursor: Revision(fields.i64()?),
            drop_cursor: Revision(fields.i64()?),
            spared: SparedSpan { behind: Revision(fields.i64()?), upto: Revision(fields.i64()?) },
        })
    }
}
