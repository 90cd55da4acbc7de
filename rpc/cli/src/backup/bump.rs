//! Chooses by how much a restore raises the revision.
//!
//! A restore cannot see the revisions that an earlier restore has handed out, unless they reached its bucket. So a single
//! node takes its revision from the clock, which counts faster than any store writes.

use archive::ArchiveError;
use clap::ArgMatches;
use storage::Revision;

/// The step of members, which must agree without a clock. No cluster writes this many revisions between a snapshot and
/// its loss.
pub(crate) const BUMP: i64 = 1_000_000_000;
/// The clock's revision counts the microseconds since 2026. It stays below 2^53, which JSON keeps exact, until 2311.
const EPOCH_MS: u64 = 1_767_225_600_000;
const REVISIONS_PER_MS: u64 = 1000;

#[derive(Clone, Copy, Debug)]
pub enum Bump {
    Exact(i64),
    /// Up to the clock's revision. If a known revision is beyond that, the least multiple of the step that leads well
    /// above it.
    AboveAll,
    /// One step, unless more is needed. A member cannot choose alone, because the bucket may look different to each.
    OfMember,
}

impl Bump {
    /// Reads `--bump-revision` and `--no-bump`.
    pub(crate) fn of_flags(matches: &ArgMatches, is_member: bool) -> Bump {
        match matches.get_one("bump-revision") {
            Some(amount) => Bump::Exact(*amount),
            None if matches.get_flag("no-bump") => Bump::Exact(0),
            None if is_member => Bump::OfMember,
            None => Bump::AboveAll,
        }
    }

    /// `end` is the restored revision, and `highest` the highest one that is known. Errors: `Refused`.
    pub(crate) fn amount(self, end: Revision, highest: Revision) -> Result<i64, ArchiveError> {
        self.amount_at(end, highest, super::now_ms())
    }

    fn amount_at(self, end: Revision, highest: Revision, now_ms: u64) -> Result<i64, ArchiveError> {
        let of_clock = i64::try_from(now_ms.saturating_sub(EPOCH_MS).saturating_mul(REVISIONS_PER_MS)).unwrap_or(0);
        let needed = ((highest.0 - end.0).max(0) + BUMP / 2 + BUMP - 1) / BUMP * BUMP;
        let above_all = if of_clock > highest.max(end).0 { of_clock - end.0 } else { needed };
        match self {
            Bump::Exact(amount) => Ok(amount),
            Bump::AboveAll => Ok(above_all),
            Bump::OfMember if needed > BUMP => Err(ArchiveError::Refused(format!(
                "clients may have seen revision {highest} of another line: give all members --bump-revision {above_all}, \
                 or, if the other members are restored and running, give this one the bump= that they printed"
            ))),
            Bump::OfMember => Ok(needed),
        }
    }

    /// The step for members that may follow another restore; `None` if the user or the clock has chosen the bump.
    pub(crate) fn advice(self, end: Revision, highest: Revision) -> Option<String> {
        let safe = Bump::AboveAll.amount(end, highest).ok().filter(|_| matches!(self, Bump::OfMember))?;
        Some(format!(
            "all members raise the revision by {BUMP}. If the cluster was restored before, since this state, that reuses \
             revisions: then empty the directory, and restore every member with --bump-revision {}",
            safe.max(2 * BUMP)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_behind_the_store_gives_way_to_the_step() {
        let revision_after = |end, highest, now_ms| {
            end + Bump::AboveAll.amount_at(Revision(end), Revision(highest), now_ms).expect("no refusal")
        };

        assert_eq!(revision_after(50, 70, EPOCH_MS + 5), 5000);
        assert_eq!(revision_after(50, 70, 0), 50 + BUMP);
        assert_eq!(revision_after(50, BUMP + 70, EPOCH_MS + 5), 50 + 2 * BUMP);
    }
}
