//! Decides when to defragment the database file, and when to flush so that WAL segments can be released.

use std::time::Duration;

/// The measurements from which `Shrinking` decides to defragment or to flush. Sizes are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// The size of the database file.
    pub file: u64,
    /// The estimated size of the database file after a defragmentation.
    pub rewritten: u64,
    /// Free space on the volume.
    pub free: u64,
    /// The bytes of the WAL that a flush would release.
    pub log: u64,
    /// The current revision.
    pub revision: i64,
}

/// The maintenance that `Shrinking::propose` asks its caller to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proposal {
    /// Flush recent writes to the database file, so that their WAL segments can be released.
    Flush,
    /// Defragment the database file even under load, because more than half of it is free pages.
    RewriteAtWork,
    /// Defragment the database file, because it could be smaller and the store is nearly idle ("at rest").
    RewriteAtRest,
}

/// Decides when to defragment or to flush, from `Sizes` measured at regular intervals. Each call of `propose` is one
/// check.
///
/// | proposal | condition |
/// |---|---|
/// | `RewriteAtWork` | in six checks in a row, free pages outweigh used ones and take at least 32 MiB |
/// | `RewriteAtRest` | after six checks with few changes, free pages exceed an eighth of the used ones and 4 MiB |
/// | `Flush` | after six checks without a change, if a flush would release WAL segments |
///
/// On a small volume, the 32 and 4 MiB are capped at 6.25 % of the sum of the file and the free space. Twice the size
/// of the new file must be free. The next defragmentation waits 10 times as long as the last one took, and
/// `RewriteAtRest` 100 times. The real size after a defragmentation corrects the next estimate, so a file that cannot
/// shrink is not defragmented again and again. After a failure, no defragmentation is proposed for ten minutes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Shrinking {
    /// The value of `Sizes::rewritten` just after the last defragmentation. Its difference from `left` is the error of
    /// that estimate.
    estimate: u64,
    /// The real size of the database file after the last defragmentation.
    left: u64,
    /// The earliest time for the next defragmentation.
    next: Duration,
    /// The earliest time for the next `RewriteAtRest`, the defragmentation of a nearly idle store.
    next_at_rest: Duration,
    /// The current run of checks with few changes.
    calm: Option<Since>,
    /// The current run of checks with no change.
    still: Option<Since>,
    /// Consecutive checks at which free pages outweighed used ones.
    heavy: u32,
}

/// A run of consecutive checks, with the revision and the estimated size at its start.
#[derive(Clone, Copy, Debug)]
struct Since {
    checks: u32,
    revision: i64,
    rewritten: u64,
}

/// The fewest freed bytes that justify defragmenting a busy store.
const WORTH_BYTES: u64 = 32 << 20;
/// The fewest freed bytes that justify defragmenting a nearly idle store.
const WORTH_BYTES_AT_REST: u64 = 4 << 20;
/// Caps `WORTH_BYTES` and `WORTH_BYTES_AT_REST` at `1 / WORTH_SHARE` of the file's size plus the volume's free space.
const WORTH_SHARE: u64 = 16;
/// A nearly idle store is defragmented only if that frees more than `1 / WORTH_SHARE_AT_REST` of the used pages' size.
const WORTH_SHARE_AT_REST: u64 = 8;
/// The pause after a failed defragmentation.
const PAUSE: Duration = Duration::from_secs(600);
/// The pause after a defragmentation, as a multiple of its duration.
const TIMES_AS_LONG: u32 = 10;
/// The pause before defragmenting a nearly idle store, as a multiple of the last defragmentation's duration.
const TIMES_AS_LONG_AT_REST: u32 = 100;
/// The number of consecutive checks for which a condition must hold.
const CHECKS: u32 = 6;
/// A run of checks has "few changes" while it has at most this many new revisions.
const FEW_REVISIONS: i64 = 1000;
/// A run of checks has "few changes" only while the estimated size stays within this many bytes of its value at the
/// run's start. So a few large transactions also end the run.
const FEW_BYTES: u64 = 4 << 20;

impl Shrinking {
    /// Records `sizes` as one check, and returns the action that is due, if any. `now` may come from any monotonic
    /// clock.
    pub fn propose(&mut self, now: Duration, sizes: Sizes) -> Option<Proposal> {
        let Sizes { file, free, log, .. } = sizes;
        let rewritten = self.expected(sizes.rewritten);
        let unused = file.saturating_sub(rewritten);
        let worth = |bytes: u64| unused >= bytes.min(file.saturating_add(free) / WORTH_SHARE);
        let heavy = unused > rewritten && worth(WORTH_BYTES);
        let wanted = unused > rewritten / WORTH_SHARE_AT_REST && worth(WORTH_BYTES_AT_REST);
        let calm = check(&mut self.calm, &sizes, FEW_REVISIONS, FEW_BYTES);
        let still = check(&mut self.still, &sizes, 0, u64::MAX);
        self.heavy = if heavy { self.heavy.saturating_add(1) } else { 0 };
        let possible = now >= self.next && free / 2 >= rewritten;
        if possible && self.heavy >= CHECKS {
            return Some(Proposal::RewriteAtWork);
        }
        if possible && wanted && calm >= CHECKS && now >= self.next_at_rest {
            return Some(Proposal::RewriteAtRest);
        }
        (log > 0 && still >= CHECKS).then_some(Proposal::Flush)
    }

    /// Records a defragmentation that ran from `begun` to `now`. `sizes` are the sizes after it.
    pub fn done(&mut self, begun: Duration, now: Duration, sizes: Sizes) {
        self.estimate = sizes.rewritten;
        self.left = sizes.file;
        self.heavy = 0;
        let took = now.saturating_sub(begun);
        self.next = now + took.saturating_mul(TIMES_AS_LONG);
        self.next_at_rest = now + took.saturating_mul(TIMES_AS_LONG_AT_REST);
    }

    /// Records a failed defragmentation, which delays the next one by `PAUSE`.
    pub fn failed(&mut self, now: Duration) {
        self.next = now + PAUSE;
    }

    /// Returns the file size to expect after a defragmentation: the estimate `rewritten`, corrected by the error of the
    /// estimate at the last defragmentation. If the data has shrunk since then, the correction shrinks in proportion.
    /// If the data has grown, the correction stays the same.
    fn expected(&self, rewritten: u64) -> u64 {
        let share = |difference: u64| {
            let share = u128::from(difference) * u128::from(rewritten.min(self.estimate));
            u64::try_from(share.checked_div(u128::from(self.estimate)).unwrap_or_default()).unwrap_or(u64::MAX)
        };
        let above = self.left.saturating_sub(self.estimate);
        let below = self.estimate.saturating_sub(self.left);
        rewritten.saturating_add(share(above)).saturating_sub(share(below))
    }
}

/// Adds one check to the run `since`, and returns the run's number of checks. The run restarts at 0 if, since its
/// start, the revision has risen by more than `revisions` or the estimated size has changed by more than `bytes`.
fn check(since: &mut Option<Since>, sizes: &Sizes, revisions: i64, bytes: u64) -> u32 {
    let Sizes { revision, rewritten, .. } = *sizes;
    let begun = since.get_or_insert(Since { checks: 0, revision, rewritten });
    let many = revision.saturating_sub(begun.revision) > revisions || rewritten.abs_diff(begun.rewritten) > bytes;
    let checks = if many { 0 } else { begun.checks.saturating_add(1) };
    *begun = if many { Since { checks, revision, rewritten } } else { Since { checks, ..*begun } };
    checks
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const START: Duration = Duration::ZERO;

    /// The revisions per check of a busy store.
    const BUSY: i64 = 10_000;

    fn sizes(file: u64, rewritten: u64, free: u64) -> Sizes {
        Sizes { file: file * MIB, rewritten: rewritten * MIB, free: free * MIB, log: 0, revision: 0 }
    }

    fn seconds(number: u64) -> Duration {
        Duration::from_secs(number)
    }

    /// Looks every ten seconds from `from` on, at a fixed rate of revisions. Returns the first proposal and its time.
    fn first(shrinking: &mut Shrinking, from: u64, revisions: i64, sizes: Sizes) -> Option<(u64, Proposal)> {
        (1..=100).find_map(|check: u64| {
            let now = from + 10 * check;
            let revision = sizes.revision + check.cast_signed() * revisions;
            shrinking.propose(seconds(now), Sizes { revision, ..sizes }).map(|proposal| (now, proposal))
        })
    }

    /// True if a defragmentation is proposed while there is much to do.
    fn at_work(mut shrinking: Shrinking, sizes: Sizes) -> bool {
        let first = first(&mut shrinking, 0, BUSY, sizes);
        assert!([None, Some((60, Proposal::RewriteAtWork))].contains(&first), "{first:?}");
        first.is_some()
    }

    #[test]
    fn garbage_must_outweigh_data() {
        let due: Vec<bool> =
            [100, 199, 200, 201, 1000].map(|file| at_work(Shrinking::default(), sizes(file, 100, 9999))).into();
        assert_eq!(due, [false, false, false, true, true]);
    }

    #[test]
    fn garbage_that_is_used_again_is_none() {
        let mut shrinking = Shrinking::default();
        let checks = (0..1000).map(|check: i64| {
            let sizes = Sizes { revision: check * BUSY, ..sizes(500, if check % 6 == 5 { 300 } else { 100 }, 9999) };
            shrinking.propose(seconds(10 * check.unsigned_abs()), sizes)
        });
        assert!(checks.into_iter().all(|proposal| proposal.is_none()));
    }

    #[test]
    fn a_small_gain_is_worth_it_only_on_a_small_volume() {
        let shrinking = Shrinking::default();
        assert!(!at_work(shrinking, sizes(32, 1, 9999)));
        assert!(at_work(shrinking, sizes(33, 1, 9999)));
        assert!(at_work(shrinking, sizes(10, 1, 100)));
        assert!(!at_work(shrinking, sizes(6, 1, 100)));
    }

    #[test]
    fn the_new_file_must_fit_twice() {
        let shrinking = Shrinking::default();
        assert!(!at_work(shrinking, sizes(500, 100, 199)));
        assert!(at_work(shrinking, sizes(500, 100, 200)));
    }

    #[test]
    fn what_a_defragmentation_left_is_expected_again() {
        let mut shrinking = Shrinking::default();
        assert!(at_work(shrinking, sizes(500, 100, 9999)));
        shrinking.done(START, START, sizes(300, 100, 9999));
        let due: Vec<bool> =
            [(300, 100), (600, 100), (601, 100), (800, 200), (801, 200), (300, 50), (301, 50), (300, 10)]
                .map(|(file, rewritten)| at_work(shrinking, sizes(file, rewritten, 9999)))
                .into();
        assert_eq!(due, [false, false, true, false, true, false, true, true]);
        shrinking.done(START, START, sizes(80, 100, 9999));
        let due: Vec<bool> = [(160, 100), (161, 100), (360, 200), (361, 200), (80, 50), (81, 50)]
            .map(|(file, rewritten)| at_work(shrinking, sizes(file, rewritten, 9999)))
            .into();
        assert_eq!(due, [false, true, false, true, false, true]);
    }

    #[test]
    fn a_failure_is_not_followed_by_the_next_at_once() {
        let mut shrinking = Shrinking::default();
        shrinking.failed(seconds(300));
        assert_eq!(first(&mut shrinking, 0, BUSY, sizes(500, 100, 9999)), Some((900, Proposal::RewriteAtWork)));
    }

    #[test]
    fn at_rest_an_eighth_is_worth_it() {
        let due: Vec<_> = [(112, 100), (113, 100), (24, 20), (23, 20)]
            .map(|(file, rewritten)| first(&mut Shrinking::default(), 0, 0, sizes(file, rewritten, 9999)))
            .into();
        assert_eq!(due, [None, Some((60, Proposal::RewriteAtRest)), Some((60, Proposal::RewriteAtRest)), None]);
    }

    #[test]
    fn few_changes_are_rest() {
        let due: Vec<_> =
            [0, 50, 166, 201, BUSY].map(|rate| first(&mut Shrinking::default(), 0, rate, sizes(150, 100, 9999))).into();
        let rest = Some((60, Proposal::RewriteAtRest));
        assert_eq!(due, [rest, rest, rest, None, None]);
    }

    #[test]
    fn few_revisions_that_change_much_are_no_rest() {
        let mut shrinking = Shrinking::default();
        let proposals = (0..100).map(|check: u64| {
            let data = 100 + check % 7 * 5;
            shrinking.propose(seconds(10 * check), sizes(data * 3 / 2, data, 9999))
        });
        assert!(proposals.into_iter().all(|proposal| proposal.is_none()));
    }

    #[test]
    fn rest_begins_anew_after_a_burst() {
        let mut shrinking = Shrinking::default();
        assert_eq!(first(&mut shrinking, 0, 0, sizes(100, 100, 9999)), None);
        let burst = Sizes { revision: 5000, ..sizes(150, 100, 9999) };
        assert_eq!(shrinking.propose(seconds(2000), burst), None);
        assert_eq!(first(&mut shrinking, 2000, 10, burst), Some((2060, Proposal::RewriteAtRest)));
    }

    #[test]
    fn defragmentations_take_a_tenth_of_the_time_and_a_hundredth_at_rest() {
        let mut shrinking = Shrinking::default();
        shrinking.done(seconds(100), seconds(107), sizes(100, 100, 9999));
        assert_eq!(first(&mut shrinking, 110, 0, sizes(150, 100, 9999)), Some((810, Proposal::RewriteAtRest)));
        shrinking.done(seconds(810), seconds(820), sizes(100, 100, 9999));
        assert_eq!(first(&mut shrinking, 820, BUSY, sizes(250, 100, 9999)), Some((920, Proposal::RewriteAtWork)));
    }

    #[test]
    fn the_log_is_released_when_nothing_changes_any_more() {
        let large = Sizes { log: 1, ..sizes(100, 100, 9999) };
        assert_eq!(first(&mut Shrinking::default(), 0, 0, large), Some((60, Proposal::Flush)));
        assert_eq!(first(&mut Shrinking::default(), 0, 1, large), None);
        assert_eq!(first(&mut Shrinking::default(), 0, 0, sizes(100, 100, 9999)), None);
    }
}
