//! The time of day as most members have it. Kept history (old versions of keys that outlive compaction) is dated and
//! expired by this time, so that one wrong clock does not affect it.
//!
//! The *store's time* is the highest timestamp among its applied log entries. It is set back only after most members'
//! clocks have been behind it for 4 seconds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use storage::{Clock, MemberId};

/// A clock whose time of day is the median of this machine's and the other members'.
///
/// With an even number of clocks, `wall_ms` is the earlier of the two middle values, and `latest_wall_ms` the later.
/// The store's time is set back only if the later one is behind it, so one slow clock does no harm. With several
/// voters, a member that has a leader has received a peer's time, so it never dates a write by its own clock alone.
#[derive(Debug)]
pub(crate) struct ClusterClock {
    own: Arc<dyn Clock>,
    readings: Mutex<BTreeMap<MemberId, ClockReading>>,
    /// True until this member knows another member's clock. `wall_ms` is 0 meanwhile, so no kept history expires.
    is_unconfirmed: AtomicBool,
}

/// One reading of another member's clock. It is advanced with the local monotonic clock, so it stays valid while that
/// member is down, and when this machine's wall clock jumps.
#[derive(Clone, Copy, Debug)]
struct ClockReading {
    wall_ms: u64,
    /// The local monotonic time at which the reading arrived. The network delay makes the clock seem slow, never fast.
    at: Duration,
    /// True if the reading arrived with a short network delay; false if the delay is long or unknown.
    is_prompt: bool,
}

/// A reading that is older than this is no evidence for setting the store's time back.
const FRESH: Duration = Duration::from_secs(3);

impl ClusterClock {
    pub(crate) fn new(own: Arc<dyn Clock>) -> ClusterClock {
        ClusterClock { own, readings: Mutex::default(), is_unconfirmed: AtomicBool::new(false) }
    }

    /// Makes `wall_ms` return 0 until another member's clock is known, because this machine's clock alone may be wrong.
    pub(crate) fn await_second_clock(&self) {
        self.is_unconfirmed.store(true, Ordering::Relaxed);
    }

    /// Records what the clock of another member's machine showed a moment ago.
    pub(crate) fn learn(&self, member: MemberId, wall_ms: u64) {
        self.readings.lock().insert(member, ClockReading { wall_ms, at: self.own.monotonic(), is_prompt: true });
        self.is_unconfirmed.store(false, Ordering::Relaxed);
    }

    /// Like `learn`, for a reading that may be seconds late. It never replaces a reading that `learn` has recorded.
    pub(crate) fn learn_roughly(&self, member: MemberId, wall_ms: u64) {
        let mut readings = self.readings.lock();
        if readings.get(&member).is_none_or(|known| !known.is_prompt) {
            readings.insert(member, ClockReading { wall_ms, at: self.own.monotonic(), is_prompt: false });
        }
        self.is_unconfirmed.store(false, Ordering::Relaxed);
    }

    /// Forgets the clocks of former members.
    pub(crate) fn retain(&self, is_member: impl Fn(MemberId) -> bool) {
        self.readings.lock().retain(|id, _| is_member(*id));
    }

    /// Returns this machine's own wall-clock time, not the cluster's median.
    pub(crate) fn own_wall_ms(&self) -> u64 {
        self.own.wall_ms()
    }

    /// How far the clock of this machine is ahead of the median.
    pub(super) fn own_offset_ms(&self) -> i64 {
        let own_ms = self.own.wall_ms();
        let clocks = self.clocks_with(own_ms, |reading, now_ms| if reading.is_prompt { now_ms } else { own_ms });
        own_ms.wrapping_sub(lower_median(clocks)).cast_signed()
    }

    /// Lists the current time of each other member's clock, and `own_ms`. `adjust` gets each other member's reading and
    /// its time advanced to now, and returns the time to list.
    fn clocks_with(&self, own_ms: u64, adjust: impl Fn(&ClockReading, u64) -> u64) -> Vec<u64> {
        let now = self.own.monotonic();
        let advanced = |reading: &ClockReading| {
            let since_ms = u64::try_from(now.saturating_sub(reading.at).as_millis()).unwrap_or(u64::MAX);
            adjust(reading, reading.wall_ms.saturating_add(since_ms))
        };
        self.readings.lock().values().map(advanced).chain([own_ms]).collect()
    }
}

fn lower_median(mut clocks: Vec<u64>) -> u64 {
    let middle = (clocks.len() - 1) / 2;
    *clocks.select_nth_unstable(middle).1
}

impl Clock for ClusterClock {
    fn monotonic(&self) -> Duration {
        self.own.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        if self.is_unconfirmed.load(Ordering::Relaxed) {
            0
        } else {
            lower_median(self.clocks_with(self.own.wall_ms(), |_, now_ms| now_ms))
        }
    }

    fn latest_wall_ms(&self) -> u64 {
        if self.is_unconfirmed.load(Ordering::Relaxed) {
            return u64::MAX;
        }

        let now = self.own.monotonic();
        let is_sure = |reading: &ClockReading| reading.is_prompt && now < reading.at + FRESH;
        let mut clocks =
            self.clocks_with(self.own.wall_ms(), |reading, now_ms| if is_sure(reading) { now_ms } else { u64::MAX });
        let middle = clocks.len() / 2;
        *clocks.select_nth_unstable(middle).1
    }

    fn is_real_time(&self) -> bool {
        self.own.is_real_time()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;

    const NOON_MS: u64 = 1_000_000;
    const WRONG_MS: u64 = 9_000_000;

    #[derive(Debug, Default)]
    struct SetClock {
        monotonic_ms: AtomicU64,
        wall_ms: AtomicU64,
    }

    impl Clock for SetClock {
        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.monotonic_ms.load(Ordering::Relaxed))
        }

        fn wall_ms(&self) -> u64 {
            self.wall_ms.load(Ordering::Relaxed)
        }
    }

    fn clock_of(own_ms: u64, others_ms: &[u64]) -> (Arc<SetClock>, ClusterClock) {
        let own = Arc::new(SetClock { wall_ms: own_ms.into(), ..SetClock::default() });
        let clock = ClusterClock::new(own.clone());
        (1..).zip(others_ms).for_each(|(id, wall_ms)| clock.learn(MemberId(id), *wall_ms));
        (own, clock)
    }

    #[test]
    fn one_wrong_clock_does_not_move_the_time() {
        let check = |own_ms, others_ms| assert_eq!(clock_of(own_ms, others_ms).1.wall_ms(), NOON_MS);
        check(NOON_MS, &[]);
        check(WRONG_MS, &[NOON_MS]);
        check(NOON_MS, &[WRONG_MS]);
        check(WRONG_MS, &[NOON_MS, NOON_MS]);
        check(0, &[NOON_MS, NOON_MS]);
        check(NOON_MS, &[0, NOON_MS]);
        check(NOON_MS, &[u64::MAX, NOON_MS]);
    }

    #[test]
    fn only_a_majority_of_clocks_sets_the_time_back() {
        assert_eq!(clock_of(0, &[NOON_MS]).1.latest_wall_ms(), NOON_MS);
        assert_eq!(clock_of(0, &[NOON_MS, NOON_MS]).1.latest_wall_ms(), NOON_MS);
        assert_eq!(clock_of(0, &[0, NOON_MS]).1.latest_wall_ms(), 0);
    }

    #[test]
    fn a_late_reading_raises_no_warning_and_sets_no_time_back() {
        let (_, clock) = clock_of(NOON_MS, &[NOON_MS]);
        (1..4).for_each(|id| clock.learn_roughly(MemberId(id), NOON_MS - 9000));
        assert_eq!(clock.own_offset_ms(), 0);
        assert!(clock.latest_wall_ms() >= NOON_MS);
    }

    #[test]
    fn a_clock_that_starts_ahead_ages_nothing() {
        let (_, clock) = clock_of(WRONG_MS, &[]);
        clock.await_second_clock();
        assert_eq!(clock.wall_ms(), 0);
        clock.learn(MemberId(1), NOON_MS);
        assert_eq!(clock.wall_ms(), NOON_MS);
    }

    #[test]
    fn the_clocks_of_silent_members_run_on_while_the_own_one_jumps() {
        let (own, clock) = clock_of(NOON_MS, &[NOON_MS, NOON_MS]);
        own.monotonic_ms.store(5000, Ordering::Relaxed);
        for jumped_ms in [0, WRONG_MS] {
            own.wall_ms.store(jumped_ms, Ordering::Relaxed);
            assert_eq!(clock.wall_ms(), NOON_MS + 5000);
        }
        assert_eq!(clock.own_offset_ms(), 7_995_000);
        clock.retain(|_| false);
        assert_eq!(clock.wall_ms(), WRONG_MS);
    }
}
