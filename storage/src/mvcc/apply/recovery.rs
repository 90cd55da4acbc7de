//! The revision with which a store goes on after a recovery.
//!
//! A recovery cannot see the revisions that it has lost, or those that an earlier recovery has handed out. So it takes its
//! revision from the clock, which counts faster than a store writes on average.
//!
//! A store can be ahead of the clock, as after a restore by an earlier release. It then stays ahead: a small lead grows by
//! `MARGIN`, and a great one becomes `COMMON_OFFSET`. All states of a store share that offset, so a later recovery gets a
//! higher revision, whichever of them it takes. A still greater lead is rounded up. A lead shrinks with time, so two states
//! of one store can round differently, and neither knows of the other.
//!
//! For example, a snapshot is saved on 1 January 2027 at 00:00, when the clock is at 662,256,000,000. It is restored an
//! hour later, when the clock has gained 75,600,000.
//!
//! - A snapshot of revision 500 is behind the clock, and gets the clock's 662,331,600,000.
//! - A snapshot of revision 663,000,000,000 is slightly ahead. It gets 663,000,000,000 + 1,000,000,000 + 75,600,000 =
//!   664,075,600,000.

use std::time::Duration;

use crate::model::types::Revision;
use crate::mvcc::apply::command::BUMP_UNIT;

/// The clock's revision counts from 2026 on. It has 14 digits until 2176.
const EPOCH_MS: u64 = 1_767_225_600_000;
const REVISIONS_PER_MS: u64 = 21;
/// Covers the lost writes of a store that is ahead of the clock.
const MARGIN: i64 = 1_000_000_000;
/// A greater lead does not come from such margins.
const SMALL_LEAD_MAX: i64 = 10 * MARGIN;
/// With this offset, the clock has 14 digits until 2127. It covers the restores by 0.5.0 before 26 January 2027.
const COMMON_OFFSET: i64 = 33_000_000_000_000;
/// A greater offset is a multiple of this, which the clock counts in 18 months.
const OFFSET_UNIT: i64 = 1_000_000_000_000;
/// `may_fall_later` covers the states of the next two years.
const HORIZON_MS: u64 = 2 * 365 * 86_400_000;

/// A state from which a store is recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveredState {
    /// Its revision.
    pub revision: Revision,
    /// When the store had that revision, in milliseconds since 1970; 0 if that is unknown.
    pub time_ms: u64,
}

impl RecoveredState {
    /// The revision of a recovery at this time. It exceeds the state's own.
    pub fn raised(self, now_ms: u64) -> Revision {
        let Revision(revision) = self.revision;
        let now = clock_revision(now_ms);
        let dated = if self.time_ms > EPOCH_MS { clock_revision(self.time_ms) } else { now };
        let saved = dated.min(now);
        let lead = revision.saturating_sub(dated);

        let raised = if lead > SMALL_LEAD_MAX {
            let offset = (lead / OFFSET_UNIT + 1).saturating_mul(OFFSET_UNIT).max(COMMON_OFFSET);
            offset.saturating_add(dated.max(now))
        } else if revision > saved {
            revision.saturating_add(MARGIN).saturating_add(now - saved)
        } else {
            now.max(revision.saturating_add(1))
        };
        Revision(raised)
    }

    /// This state, unless `other`, which clients have seen too, is ahead of the clock and leads to a higher revision.
    #[must_use]
    pub fn or_higher(self, other: RecoveredState, now_ms: u64) -> RecoveredState {
        let is_ahead = other.revision.0 > clock_revision(now_ms);
        if is_ahead && other.raised(now_ms) > self.raised(now_ms) { other } else { self }
    }

    /// True if a later state of the store may be recovered with a smaller lead on the clock. An idle store's lead shrinks
    /// most.
    pub fn may_fall_later(self, now_ms: u64) -> bool {
        let lead = |state: RecoveredState, at_ms: u64| state.raised(at_ms).0 - clock_revision(at_ms.max(state.time_ms));

        let later_ms = now_ms.max(self.time_ms).saturating_add(HORIZON_MS);
        lead(RecoveredState { time_ms: later_ms, ..self }, later_ms) < lead(self, now_ms)
    }
}

/// A raise of a running store's revision, for keys whose clients have seen a higher one in another store.
///
/// The store's earlier snapshots restore to the clock's revision. So a bump must not pass that revision, or a restore
/// would fall below what the clients of all other keys have seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevisionBump(pub(crate) i64);

impl RevisionBump {
    /// A bump above `seen`, as close to the clock as possible: that also covers what the other store has written since
    /// `seen`. The error is the time until the clock allows one.
    pub fn behind_clock(seen: Revision, now_ms: u64) -> Result<RevisionBump, Duration> {
        let clock = clock_revision(now_ms);
        let lowest = next_bump(seen);
        if lowest > clock {
            return Err(Duration::from_millis(lowest.abs_diff(clock).div_ceil(REVISIONS_PER_MS)));
        }
        Ok(RevisionBump(clock - clock % BUMP_UNIT))
    }

    /// A bump to the revision of a recovery from `seen`, wherever the clock is.
    pub fn forced(seen: Revision, now_ms: u64) -> RevisionBump {
        RevisionBump(next_bump(RecoveredState { revision: seen, time_ms: 0 }.raised(now_ms)))
    }
}

fn next_bump(above: Revision) -> i64 {
    (above.0 / BUMP_UNIT + 1).saturating_mul(BUMP_UNIT)
}

fn clock_revision(time_ms: u64) -> i64 {
    i64::try_from(time_ms.saturating_sub(EPOCH_MS).saturating_mul(REVISIONS_PER_MS)).unwrap_or(0)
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

    fn state(revision: i64, time_ms: u64) -> RecoveredState {
        RecoveredState { revision: Revision(revision), time_ms }
    }

    fn raised(revision: i64, time_ms: u64, now_ms: u64) -> i64 {
        state(revision, time_ms).raised(now_ms).0
    }

    fn warns(revision: i64, time_ms: u64, now_ms: u64) -> bool {
        state(revision, time_ms).may_fall_later(now_ms)
    }

    /// The revisions on day 0 whose leads lie around a boundary, at intervals of about a day.
    fn ends_around(boundary: i64) -> impl Iterator<Item = i64> {
        (-10..=10).map(move |days| clock_revision(day(0)) + boundary + days * DAILY_WRITES)
    }

    /// Restores the snapshot of day 0, and then that of day 7. True if the second restore outruns the first.
    fn newer_outruns_older(end: i64) -> bool {
        raised(end + 5, day(7), day(9)) > raised(end, day(0), day(8)) + DAILY_WRITES
    }

    #[test]
    fn a_clock_that_is_behind_the_store_gives_way_to_the_margin() {
        assert_eq!(raised(50, 0, EPOCH_MS + 5), 105);
        assert_eq!(raised(50, 0, 0), 50 + MARGIN);
        assert_eq!(raised(5000, EPOCH_MS + DAY_MS, EPOCH_MS + 5), 5000 + MARGIN, "saved in the future");
    }

    #[test]
    fn a_bump_passes_what_was_seen_and_never_the_restore_of_an_earlier_snapshot() {
        let now_ms = day(1) + 12_345;
        let clock = clock_revision(now_ms);
        for seen in [2, clock - BUMP_UNIT, clock - 1, clock, clock + MARGIN, RESTORED_BY_0_5_0] {
            let wait = RevisionBump::behind_clock(Revision(seen), now_ms).err().unwrap_or_default();
            assert_eq!(wait.is_zero(), seen <= clock - BUMP_UNIT, "{seen}");

            let then_ms = now_ms + u64::try_from(wait.as_millis()).expect("it is some years");
            let RevisionBump(to) = RevisionBump::behind_clock(Revision(seen), then_ms).expect("the time has come");
            assert!(seen < to && to <= raised(2, day(0), then_ms) && to % BUMP_UNIT == 0, "{seen}");
            assert!(RevisionBump::forced(Revision(seen), now_ms).0 > seen);
        }
    }

    #[test]
    fn a_store_that_was_just_recovered_is_not_ahead_of_the_clock() {
        let first = raised(2, day(0), day(1));
        assert_eq!(raised(first, day(1), day(2)), clock_revision(day(2)));
    }

    #[test]
    fn another_known_state_counts_only_while_it_is_ahead_of_the_clock() {
        let own = state(2, day(0));
        let ahead = state(RESTORED_BY_0_5_0, day(0));
        let misdated = state(clock_revision(day(0)), EPOCH_MS + 1);

        assert_eq!([own.or_higher(ahead, day(1)), ahead.or_higher(own, day(1))], [ahead, ahead]);
        assert_eq!(own.or_higher(misdated, day(1)), own);
    }

    #[test]
    fn a_raised_revision_has_14_digits_for_a_century() {
        assert_eq!(raised(2, EPOCH_MS + DAY_MS, EPOCH_MS + 125 * 366 * DAY_MS).to_string().len(), 14);
        assert_eq!(raised(RESTORED_BY_0_5_0, day(0), day(36_525)).to_string().len(), 14);
    }

    #[test]
    fn each_recovery_of_one_state_outruns_the_writes_since_the_last_one() {
        let clock = clock_revision(day(0));
        for end in [2, clock - 1, clock, clock + MARGIN, RESTORED_BY_0_5_0] {
            let mut seen = end;
            for number in 1..=400 {
                let revision = raised(end, day(0), day(number));
                assert!(revision > seen + DAILY_WRITES, "{end} on day {number}");
                seen = revision;
            }
        }
    }

    #[test]
    fn far_ahead_of_the_clock_a_later_recovery_of_any_state_gets_a_higher_revision() {
        let end = RESTORED_BY_0_5_0;

        let of_older = raised(end, day(0), day(8));
        let of_newer = raised(end + 5, day(7), day(9));
        let of_restored = raised(of_newer + 5, day(10), day(11));
        let of_undated = raised(end, 0, day(12));

        let revisions = [end, of_older, of_newer, of_restored, of_undated];
        assert!(revisions.is_sorted_by(|earlier, later| earlier + DAILY_WRITES < *later), "{revisions:?}");
    }

    #[test]
    fn below_the_common_offset_recoveries_rise_across_every_multiple_of_the_unit() {
        for end in (2..COMMON_OFFSET / OFFSET_UNIT).flat_map(|units| ends_around(units * OFFSET_UNIT)) {
            assert!(newer_outruns_older(end), "{end}");
            assert!(!warns(end, day(0), day(8)), "{end}");
        }
    }

    #[test]
    fn a_recovery_warns_if_the_next_one_does_not_outrun_it() {
        let boundaries = (0..100).map(|units| units * OFFSET_UNIT).chain([SMALL_LEAD_MAX]);
        for end in boundaries.flat_map(ends_around) {
            assert!(raised(end, day(0), day(8)) > end + 8 * DAILY_WRITES, "{end}");
            assert!(newer_outruns_older(end) || warns(end, day(0), day(8)), "{end}");
        }
    }

    #[test]
    fn a_usual_recovery_does_not_warn_of_a_lower_revision() {
        for end in [2, MARGIN, clock_revision(day(0)) - 1, RESTORED_BY_0_5_0] {
            assert!(!warns(end, day(0), day(1)), "{end}");
            assert!(!warns(end, 0, day(1)), "{end} without a time");
            assert!(!warns(end, day(1) + 1000, day(1)), "{end} saved by a clock that is ahead");
        }
    }

    /// A snapshot cannot know the offset that the restore of an older one has chosen. Nor can etcdutl.
    #[test]
    fn across_the_common_offset_a_later_recovery_can_fall_below_one_that_has_warned() {
        let fallen: Vec<i64> = ends_around(COMMON_OFFSET).filter(|end| !newer_outruns_older(*end)).collect();
        assert!(!fallen.is_empty());
        assert!(fallen.iter().all(|end| warns(*end, day(0), day(8))), "{fallen:?}");
    }
}
