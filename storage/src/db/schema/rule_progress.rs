//! How far the sweep has applied a server's `VersionRule` to the kept history. It is the row `rule` of `meta`.
//!
//! ```text
//! rule  given id u64 · earlier id u64 · waits for i64 ·
//!       id of the cursor u64 · is provisional u8 · cursor i64 · selective up to i64 · changed up to i64
//! ```
//!
//! The file has the feature `version-rule` while it lacks something that the rule has removed. The row itself belongs to
//! no feature: it stays true if an earlier release writes to a file without that feature.

use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::history::SweepRule;
use crate::model::types::Revision;

/// The state of the rule in one database file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuleProgress {
    pub(crate) schedule: RuleSchedule,
    /// The rule to which `cursor` belongs.
    id: u64,
    is_provisional: bool,
    /// The sweep has applied that rule to the versions that ended at or below this revision.
    cursor: Revision,
    /// Below this revision, a selective rule may have dropped any key.
    pub(crate) selective_upto: Revision,
    /// The rule has changed no version that ended above this revision.
    pub(crate) changed_upto: Revision,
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
    pub(crate) fn cursor_of(&self, SweepRule { rule, is_provisional }: &SweepRule) -> Revision {
        let is_same = self.id == rule.id() && self.is_provisional == *is_provisional;
        if is_same { self.cursor.max(Revision::FIRST) } else { Revision::FIRST }
    }

    pub(crate) fn advance(&mut self, sweep_rule: &SweepRule, reached: Revision) {
        self.cursor = self.cursor_of(sweep_rule).max(reached);
        self.id = sweep_rule.rule.id();
        self.is_provisional = sweep_rule.is_provisional;
        if sweep_rule.rule.is_selective() && !sweep_rule.is_provisional {
            self.selective_upto = self.selective_upto.max(reached);
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let RuleSchedule { given_id, earlier_id, waits_for } = self.schedule;
        out.extend([given_id, earlier_id, waits_for.0.cast_unsigned(), self.id].into_iter().flat_map(u64::to_be_bytes));
        out.push(self.is_provisional.into());
        for revision in [self.cursor, self.selective_upto, self.changed_upto] {
            out.extend(revision.0.to_be_bytes());
        }
    }

    pub(crate) fn decode(fields: &mut Fields<'_>) -> Result<RuleProgress, Error> {
        let schedule =
            RuleSchedule { given_id: fields.u64()?, earlier_id: fields.u64()?, waits_for: Revision(fields.i64()?) };
        Ok(RuleProgress {
            schedule,
            id: fields.u64()?,
            is_provisional: fields.u8()? != 0,
            cursor: Revision(fields.i64()?),
            selective_upto: Revision(fields.i64()?),
            changed_upto: Revision(fields.i64()?),
        })
    }
}
