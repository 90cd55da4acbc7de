//! Chooses by how much a restore raises the revision.
//!
//! A restore cannot see the revisions that an earlier restore has handed out, unless they reached its bucket. So a single
//! node takes its revision from the clock, which counts faster than a store writes on average.
//!
//! A store that is a little ahead of the clock is raised by the fixed increment `BUMP`, plus what the clock has counted
//! since the state was saved. One that is far ahead, as after a restore by 0.5.0, gets the clock plus `COMMON_OFFSET`.
//! All its states share that offset, so a later restore gets a higher revision, whichever of them it takes.
//!
//! No offset fits every store: it must exceed the lead, and leave the revision its 14 digits. So a greater lead is rounded
//! up. A lead shrinks with time, so two states of one store can round differently, and neither knows of the other. A restore
//! warns if a later one may fall below it.
//!
//! For example, a snapshot is saved on 1 January 2027 at 00:00, when the clock is at 662,256,000,000. It is restored an
//! hour later, when the clock has gained 75,600,000.
//!
//! - A snapshot of revision 500 is behind the clock, and gets the clock's 662,331,600,000.
//! - A snapshot of revision 663,000,000,000 is slightly ahead. It gets 663,000,000,000 + 1,000,000,000 + 75,600,000 =
//!   664,075,600,000.
//!
//! A cluster's restore adds 1 billion, and the clock needs 13 hours to count that far. So the `--bump-revision` that it
//! prints for a repeated restore is 1 billion higher than a single node's.

use archive::{ArchiveError, Point};
use storage::Revision;

/// The fixed increment. Members use it, because they must agree without a clock. No cluster writes this many revisions
/// between a snapshot and its loss.
pub(crate) const BUMP: i64 = 1_000_000_000;
/// The clock's revision counts from 2026 on. It has 14 digits until 2176.
const EPOCH_MS: u64 = 1_767_225_600_000;
const REVISIONS_PER_MS: u64 = 21;
/// A greater lead on the clock does not come from the increments of members.
const SMALL_LEAD_MAX: i64 = 10 * BUMP;
/// With this offset, the clock has 14 digits until 2127. It covers the restores by 0.5.0 before 26 January 2027.
const COMMON_OFFSET: i64 = 33_000_000_000_000;
/// A greater offset is a multiple of this, which the clock counts in 18 months.
const OFFSET_UNIT: i64 = 1_000_000_000_000;
/// The warning of a lower revision covers the states of the next two years.
const WARNING_HORIZON_MS: u64 = 2 * 365 * 86_400_000;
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
    /// Up to the clock's revision, or well above a known revision that is ahead of the clock.
    AboveAll,
    /// One increment, unless more is needed. A member cannot choose alone, because each may see a different bucket
    /// listing.
    OfMember,
}

impl Bump {
    /// Reads `--bump-revision` and `--no-bump`.
    pub(crate) fn of_flags(bump_revision: Option<i64>, no_bump: bool, is_member: bool) -> Bump {
        match bump_revision {
            Some(amount) => Bump::Exact(amount),
            None if no_bump => Bump::Exact(0),
            None if is_member => Bump::OfMember,
            None => Bump::AboveAll,
        }
    }

    /// `end` is the restored state, and `highest` the highest revision that is known. Errors: `Refused`.
    pub(crate) fn amount(self, end: Point, highest: Revision) -> Result<i64, ArchiveError> {
        self.amount_at(end, highest, super::now_ms())
    }

    fn amount_at(self, end: Point, highest: Revision, now_ms: u64) -> Result<i64, ArchiveError> {
        let needed = increments_above(end.revision, highest);
        let above_all = above_all(end, highest, now_ms);

        match self {
            Bump::Exact(amount) if end.revision.0.saturating_add(amount) >= REVISION_MAX => Err(ArchiveError::Refused(
                format!("--bump-revision {amount} is too large: the revision must stay below {REVISION_MAX}"),
            )),
            Bump::Exact(amount) => Ok(amount),
            Bump::AboveAll => Ok(above_all),
            Bump::OfMember if needed > BUMP => Err(ArchiveError::Refused(format!(
                "clients may have seen revision {highest} of another line: give all members --bump-revision {above_all}, \
                 or, if the other members are restored and running, give this one the bump= that they printed"
            ))),
            Bump::OfMember => Ok(needed),
        }
    }

    /// What the user must know, so that no restore reuses the revisions of another.
    pub(crate) fn advice(self, end: Point, highest: Revision) -> Option<String> {
        self.advice_at(end, highest, super::now_ms())
    }

    fn advice_at(self, end: Point, highest: Revision, now_ms: u64) -> Option<String> {
        match self {
            Bump::OfMember => Some(format!(
                "all members raise the revision by {BUMP}. If the cluster was restored before, since this state, that reuses \
                 revisions: then empty the directory, and restore every member with --bump-revision {}",
                above_restored_members(end, highest, now_ms)
            )),
            Bump::AboveAll if may_get_lower_later(end, highest, now_ms) => Some(LOWER_REVISION_WARNING.to_owned()),
            Bump::AboveAll | Bump::Exact(_) => None,
        }
    }
}

/// The least multiple of `BUMP` that leads well above `highest`.
fn increments_above(end: Revision, highest: Revision) -> i64 {
    ((highest.0 - end.0).max(0) + BUMP / 2 + BUMP - 1) / BUMP * BUMP
}

/// The amount of `Bump::AboveAll`.
fn above_all(end: Point, highest: Revision, now_ms: u64) -> i64 {
    let now = clock_revision(now_ms);
    // etcd's snapshots have no time.
    let dated = if end.time_ms > EPOCH_MS { clock_revision(end.time_ms) } else { now };
    let saved = dated.min(now);
    let latest = dated.max(now);
    let lead = (end.revision.0 - dated).max(highest.0 - latest);

    if lead > SMALL_LEAD_MAX {
        let offset = (lead / OFFSET_UNIT + 1).saturating_mul(OFFSET_UNIT).max(COMMON_OFFSET);
        offset - end.revision.0 + latest
    } else if end.revision.0 >= saved || highest.0 >= now {
        increments_above(end.revision, highest) + (now - saved)
    } else {
        now - end.revision.0
    }
}

/// The amount for members that were restored before. Their increment may have led past the clock, so this adds another.
fn above_restored_members(end: Point, highest: Revision, now_ms: u64) -> i64 {
    above_all(end, highest, now_ms).saturating_add(BUMP)
}

/// True if a later state of the store may be restored with a smaller lead on the clock. An idle store's lead shrinks most.
fn may_get_lower_later(end: Point, highest: Revision, now_ms: u64) -> bool {
    let restored_lead = |state: Point, at_ms: u64| {
        let restored = state.revision.0.saturating_add(above_all(state, highest, at_ms));
        restored - clock_revision(at_ms.max(state.time_ms))
    };

    let later_ms = now_ms.max(end.time_ms).saturating_add(WARNING_HORIZON_MS);
    let idle = Point { revision: end.revision.max(highest), time_ms: later_ms };
    restored_lead(idle, later_ms) < restored_lead(end, now_ms)
}

fn clock_revision(time_ms: u64) -> i64 {
    i64::try_from(time_ms.saturating_sub(EPOCH_MS).saturating_mul(REVISIONS_PER_MS)).unwrap_or(0)
}

/// A warning if a restore has raised `end` beyond what some clients can represent.
pub(crate) fn limit_warning(end: Revision, raised: Revision) -> Option<String> {
    let (limit, harm) = CLIENT_LIMITS.into_iter().find(|(limit, _)| end.0 <= *limit && raised.0 > *limit)?;
    let smaller = if end.0 + BUMP < limit && end.0 + BUMP < raised.0 {
        format!("--bump-revision={BUMP}")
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

    const DAY_MS: u64 = 86_400_000;
    /// What a store writes in a day at 20,000 writes a second.
    const DAILY_WRITES: i64 = 20_000 * 86_400;
    const RESTORED_BY_0_5_0: i64 = 31_445_602_762_000;

    /// A time that counts in days from the end of 2026.
    fn day(number: u64) -> u64 {
        EPOCH_MS + (365 + number) * DAY_MS
    }

    fn revision_after(end: i64, time_ms: u64, highest: i64, now_ms: u64) -> i64 {
        let state = Point { revision: Revision(end), time_ms };
        end + Bump::AboveAll.amount_at(state, Revision(highest), now_ms).expect("no refusal")
    }

    fn warns(end: i64, time_ms: u64, now_ms: u64) -> bool {
        Bump::AboveAll.advice_at(Point { revision: Revision(end), time_ms }, Revision(end), now_ms).is_some()
    }

    /// The revisions on day 0 whose leads lie around a boundary, at intervals of about a day.
    fn ends_around(boundary: i64) -> impl Iterator<Item = i64> {
        (-10..=10).map(move |days| clock_revision(day(0)) + boundary + days * DAILY_WRITES)
    }

    /// Restores the snapshot of day 0, and then that of day 7. True if the second restore outruns the first.
    fn newer_outruns_older(end: i64) -> bool {
        revision_after(end + 5, day(7), end + 5, day(9)) > revision_after(end, day(0), end, day(8)) + DAILY_WRITES
    }

    #[test]
    fn a_clock_that_is_behind_the_store_gives_way_to_the_step() {
        assert_eq!(revision_after(50, 0, 70, EPOCH_MS + 5), 105);
        assert_eq!(revision_after(50, 0, 70, 0), 50 + BUMP);
        assert_eq!(revision_after(50, 0, BUMP + 70, EPOCH_MS + 5), 50 + 2 * BUMP);
        assert_eq!(revision_after(5000, EPOCH_MS + DAY_MS, 5000, EPOCH_MS + 5), 5000 + BUMP, "saved in the future");
    }

    #[test]
    fn a_bump_that_overflows_is_blamed_on_the_flag() {
        let refusal = Bump::Exact(i64::MAX).amount_at(Point { revision: Revision(2), time_ms: 0 }, Revision(2), 0);
        assert!(refusal.is_err_and(|error| error.to_string().contains("--bump-revision")));
    }

    #[test]
    fn a_restored_revision_has_14_digits_for_a_century() {
        let revision = revision_after(2, EPOCH_MS + DAY_MS, 2, EPOCH_MS + 125 * 366 * DAY_MS);
        assert_eq!(revision.to_string().len(), 14);

        let far_ahead = revision_after(RESTORED_BY_0_5_0, day(0), RESTORED_BY_0_5_0, day(36_525));
        assert_eq!(far_ahead.to_string().len(), 14);
    }

    #[test]
    fn each_restore_of_one_state_outruns_the_writes_since_the_last_one() {
        let saved_ms = EPOCH_MS + 365 * DAY_MS;
        for end in [2, clock_revision(saved_ms) - 1, clock_revision(saved_ms) + BUMP, RESTORED_BY_0_5_0] {
            let mut seen = end;
            for day in 1..=400 {
                seen += DAILY_WRITES;
                let revision = revision_after(end, saved_ms, end, saved_ms + day * DAY_MS);
                assert!(revision > seen, "{end} on day {day}");
                seen = revision;
            }
        }

        let revision = revision_after(2, saved_ms, RESTORED_BY_0_5_0, saved_ms + DAY_MS);
        assert!(revision > RESTORED_BY_0_5_0 + DAILY_WRITES);
    }

    #[test]
    fn the_bump_that_members_print_outruns_their_restore_of_an_hour_ago() {
        for lead in [-100 * BUMP, -BUMP, -BUMP / 2, -1, 0, BUMP, 100 * BUMP] {
            let end = Point { revision: Revision(clock_revision(day(0)) + lead), time_ms: day(0) };
            let mut earlier = BUMP;

            for hour in 1..=48 {
                let advice =
                    Bump::OfMember.advice_at(end, end.revision, day(0) + hour * DAY_MS / 24).expect("an advice");
                let printed: i64 = advice.rsplit(' ').next().and_then(|word| word.parse().ok()).expect("a number");
                assert!(printed > earlier + DAILY_WRITES / 24, "lead {lead}, hour {hour}");
                earlier = printed;
            }
        }
    }

    #[test]
    fn far_ahead_of_the_clock_a_later_restore_of_any_state_gets_a_higher_revision() {
        let end = RESTORED_BY_0_5_0;

        let of_older = revision_after(end, day(0), end, day(8));
        let of_newer = revision_after(end + 5, day(7), end + 5, day(9));
        let of_restored = revision_after(of_newer + 5, day(10), of_newer + 5, day(11));
        let of_undated = revision_after(end, 0, end, day(12));

        let revisions = [end, of_older, of_newer, of_restored, of_undated];
        assert!(revisions.is_sorted_by(|earlier, later| earlier + DAILY_WRITES < *later), "{revisions:?}");
    }

    #[test]
    fn below_the_common_offset_restores_rise_across_every_multiple_of_the_unit() {
        for end in (2..COMMON_OFFSET / OFFSET_UNIT).flat_map(|units| ends_around(units * OFFSET_UNIT)) {
            assert!(newer_outruns_older(end), "{end}");
            assert!(!warns(end, day(0), day(8)), "{end}");
        }
    }

    #[test]
    fn a_restore_warns_if_the_next_one_does_not_outrun_it() {
        let boundaries = (0..100).map(|units| units * OFFSET_UNIT).chain([SMALL_LEAD_MAX]);
        for end in boundaries.flat_map(ends_around) {
            assert!(revision_after(end, day(0), end, day(8)) > end + 8 * DAILY_WRITES, "{end}");
            assert!(newer_outruns_older(end) || warns(end, day(0), day(8)), "{end}");
        }
    }

    #[test]
    fn a_usual_restore_does_not_warn_of_a_lower_revision() {
        for end in [2, BUMP, clock_revision(day(0)) - 1, RESTORED_BY_0_5_0] {
            assert!(!warns(end, day(0), day(1)), "{end}");
            assert!(!warns(end, 0, day(1)), "{end} without a time");
            assert!(!warns(end, day(1) + 1000, day(1)), "{end} saved by a clock that is ahead");
        }
    }

    /// A snapshot cannot know the offset that the restore of an older one has chosen. Nor can etcdutl.
    #[test]
    fn across_the_common_offset_a_later_restore_can_fall_below_one_that_has_warned() {
        let fallen: Vec<i64> = ends_around(COMMON_OFFSET).filter(|end| !newer_outruns_older(*end)).collect();
        assert!(!fallen.is_empty());
        assert!(fallen.iter().all(|end| warns(*end, day(0), day(8))), "{fallen:?}");
    }

    #[test]
    fn the_restore_that_crosses_a_limit_of_clients_warns() {
        let warning = |end, raised| limit_warning(Revision(end), Revision(raised)).unwrap_or_default();

        assert!(warning(2, 1 << 40).contains("32 bits") && warning(2, 1 << 40).contains("--bump-revision=1000000000"));
        assert!(warning(2, 1 << 40).contains("can reuse revisions"));
        assert!(warning(2 * BUMP, 3 * BUMP).contains("a smaller --bump-revision"));
        assert!(warning(1 << 40, 100_000_000_000_000).contains("14 digits"));
        assert_eq!([warning(2, i32::MAX.into()), warning(1 << 40, 1 << 41)], ["", ""]);
    }
}
