//! Chooses how a restore raises the revision, and what the user must know about it.
//!
//! [`RecoveredState`] has the rule. A single node's restore applies it at once. The members of a cluster have different
//! clocks, so their restores leave it to the cluster's first start.

use backup::BackupError;
use storage::{RecoveredState, Revision};

/// etcd's advice for `--bump-revision`, which keeps a young store within 32 bits.
const SMALL_BUMP: i64 = 1_000_000_000;
/// A restore must leave the store revisions to count with.
const REVISION_MAX: i64 = i64::MAX / 2;
/// The highest revisions that some clients can represent, and what those clients do beyond them.
const CLIENT_LIMITS: [(i64, &str); 2] = [
    (99_999_999_999_999, "14 digits: clients that round it, as Lua's JSON encoder does, miss events"),
    (2_147_483_647, "32 bits: clients and scripts that keep revisions in 32 bits fail"),
];

const LOWER_REVISION_WARNING: &str = "the store is ahead of the clock, so its next restore may get a lower revision. Take a \
    new snapshot, and retire the older ones. At the next restore, check that the revision exceeds all that clients have \
    seen, and give --bump-revision if it does not";

#[derive(Clone, Copy, Debug)]
pub enum Bump {
    Exact(i64),
    /// Above all revisions that clients can have seen.
    AboveAll,
    /// The same, when the restored cluster first starts.
    AtFirstStart,
}

/// What a restore does with the revision.
#[derive(Debug)]
pub struct Raise {
    /// The restore adds this.
    pub(crate) amount: i64,
    /// The first start raises the revision above this state.
    pub(crate) later: Option<RecoveredState>,
    /// For the user.
    pub notes: Vec<String>,
}

impl Bump {
    /// Reads `--bump-revision` and `--no-bump`.
    pub(crate) fn of_flags(bump_revision: Option<i64>, no_bump: bool, is_member: bool) -> Bump {
        match bump_revision {
            Some(amount) => Bump::Exact(amount),
            None if no_bump => Bump::Exact(0),
            None if is_member => Bump::AtFirstStart,
            None => Bump::AboveAll,
        }
    }

    /// `end` is the restored state, and `highest` the highest one that is known. Errors: `Refused`.
    pub(crate) fn plan(self, end: RecoveredState, highest: RecoveredState) -> Result<Raise, BackupError> {
        let now_ms = super::now_ms();
        let state = end.or_higher(highest, now_ms);
        let raised = match self {
            Bump::Exact(amount) if end.revision.0.saturating_add(amount) >= REVISION_MAX => {
                return Err(BackupError::Refused(format!(
                    "--bump-revision {amount} is too large: the revision must stay below {REVISION_MAX}"
                )));
            }
            Bump::Exact(amount) => Revision(end.revision.0 + amount),
            Bump::AboveAll | Bump::AtFirstStart => state.raised(now_ms),
        };

        let mut notes = Vec::from_iter(limit_warning(end.revision, raised));
        if !matches!(self, Bump::Exact(_)) && state.may_fall_later(now_ms) {
            notes.push(LOWER_REVISION_WARNING.to_owned());
        }

        if let Bump::AtFirstStart = self {
            notes.insert(0, format!("the cluster raises its revision to {raised} or more when it first starts"));
            // Any amount compacts, so the import leaves the old versions out.
            return Ok(Raise { amount: 1, later: Some(state), notes });
        }
        Ok(Raise { amount: raised.0 - end.revision.0, later: None, notes })
    }
}

/// A warning if a restore has raised `end` beyond what some clients can represent.
fn limit_warning(end: Revision, raised: Revision) -> Option<String> {
    let (limit, harm) = CLIENT_LIMITS.into_iter().find(|(limit, _)| end.0 <= *limit && raised.0 > *limit)?;
    let smaller = if end.0 + SMALL_BUMP < limit && end.0 + SMALL_BUMP < raised.0 {
        format!("--bump-revision={SMALL_BUMP}")
    } else {
        "a smaller --bump-revision".to_owned()
    };
    Some(format!(
        "the new revision {raised} exceeds {harm}. A revision cannot be lowered: if you have such clients, restore again \
         with {smaller} before they connect. If the store was restored before, that can reuse revisions: then restart \
         all clients"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bump_that_overflows_is_blamed_on_the_flag() {
        let state = RecoveredState { revision: Revision(2), time_ms: 0 };
        let refusal = Bump::Exact(i64::MAX).plan(state, state);
        assert!(refusal.is_err_and(|error| error.to_string().contains("--bump-revision")));
    }

    #[test]
    fn the_restore_that_crosses_a_limit_of_clients_warns() {
        let warning = |end, raised| limit_warning(Revision(end), Revision(raised)).unwrap_or_default();

        assert!(warning(2, 1 << 40).contains("32 bits") && warning(2, 1 << 40).contains("--bump-revision=1000000000"));
        assert!(warning(2, 1 << 40).contains("can reuse revisions"));
        assert!(warning(2 * SMALL_BUMP, 3 * SMALL_BUMP).contains("a smaller --bump-revision"));
        assert!(warning(1 << 40, 100_000_000_000_000).contains("14 digits"));
        assert_eq!([warning(2, i32::MAX.into()), warning(1 << 40, 1 << 41)], ["", ""]);
    }
}
