//! Compares the wall clock with the monotonic clock, so that a jump ahead makes nothing old.
//!
//! Revisions are dated by the wall clock. If it jumps two days ahead, "now minus an hour" lies after every revision.
//! So each frame and each question reads both clocks, and a *jump* is recorded if they have parted since the last
//! reading. The time of an hour ago is then now, minus an hour, minus the jumps ahead within that hour.
//!
//! A jump back cancels the newest jumps ahead, and never makes anything older. Jumps are kept in memory only, so after a
//! restart they count as downtime, which is doubted for a while.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::locks::lock;
use crate::model::env::Clock;
use crate::mvcc::apply::time::{BOOT_GRACE_MS, SKEW_MS, StoreTime, TimeCorrection};
use crate::mvcc::read::Sources;

/// Beyond this number, the two oldest jumps become one, at the time of the later.
const JUMPS_MAX: usize = 64;

/// The wall clock, and what this process has seen it do.
#[derive(Debug)]
pub(crate) struct WallClock {
    clock: Arc<dyn Clock>,
    seen: Mutex<ClockRecord>,
}

#[derive(Debug, Default)]
struct ClockRecord {
    /// The store's time after the last frame.
    store_ms: u64,
    last: Option<Reading>,
    /// The time since the first reading by the wall clock, without its jumps.
    steady_ms: u64,
    /// The jumps ahead that no jump back has cancelled, oldest first.
    jumps: Vec<Jump>,
    /// A time that the store had reached some minutes before its last frame. The clock may have jumped since.
    confirmed_ms: u64,
    /// The lead of the first reading on that time: downtime, or a clock that is ahead.
    downtime_ms: u64,
    /// The highest lead of the wall clock on the monotonic one, and the monotonic time of its last jump to a new height.
    highest_lead_ms: Option<i128>,
    risen_at_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    monotonic_ms: u64,
    /// The time that a change would get. It is the store's time if that is later than the wall clock, as when the frames
    /// of other members are the first to show a jump.
    dating_ms: u64,
}

#[derive(Clone, Copy, Debug)]
struct Jump {
    at_steady_ms: u64,
    length_ms: u64,
}

impl WallClock {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> WallClock {
        WallClock { clock, seen: Mutex::default() }
    }

    /// Reads the clocks after the replay.
    pub(crate) fn begin(&self, time: StoreTime, sources: &Sources) {
        // Without a readable mark, no time is confirmed.
        let mark = sources.mark_at(time.now_ms().saturating_sub(BOOT_GRACE_MS)).ok().flatten();
        lock(&self.seen).confirmed_ms = mark.map_or(0, |(time_ms, _)| time_ms);
        self.follow(time);
    }

    /// Reads the clocks after each frame.
    pub(crate) fn follow(&self, time: StoreTime) {
        let mut seen = lock(&self.seen);
        seen.store_ms = time.now_ms();
        seen.read(&*self.clock);
    }

    /// What the wall clock shows.
    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    /// What the wall clock showed `age` ago, or an earlier time. Downtime counts as time that has passed.
    pub(crate) fn time_ago_ms(&self, age: Duration) -> u64 {
        let mut seen = lock(&self.seen);
        let wall_ms = seen.read(&*self.clock);
        seen.before(wall_ms, millis(age))
    }

    /// Like `time_ago_ms`, but downtime counts only once a clock that was ahead at boot has had time to be corrected.
    pub(crate) fn confirmed_time_ago_ms(&self, age: Duration) -> u64 {
        let mut seen = lock(&self.seen);
        let wall_ms = seen.read(&*self.clock);
        let doubted_ms = if seen.steady_ms < millis(age).min(BOOT_GRACE_MS) { seen.downtime_ms } else { 0 };
        seen.before(wall_ms, millis(age)).saturating_sub(doubted_ms)
    }

    /// What to log, if the clock shows `wall_ms` and that is clearly behind the store's time.
    ///
    /// A clock that this process has seen at the store's time was set back. Any other clock has been behind since the
    /// start, and is doubted first.
    pub(crate) fn correction(&self, time: StoreTime, wall_ms: u64) -> Option<TimeCorrection> {
        if !time.is_ahead_of(wall_ms) {
            return None;
        }

        let mut seen = lock(&self.seen);
        seen.read(&*self.clock);
        let monotonic_ms = seen.last?.monotonic_ms;
        let highest_ms = u64::try_from(seen.highest_lead_ms? + i128::from(monotonic_ms)).unwrap_or(u64::MAX);
        // A late clock may be corrected in several jumps, and none of them may end the grace.
        let is_rising = seen.risen_at_ms.is_some_and(|at_ms| monotonic_ms < at_ms.saturating_add(BOOT_GRACE_MS));

        if !time.is_ahead_of(highest_ms) || (time.has_doubted_enough(wall_ms) && !is_rising) {
            Some(TimeCorrection::SetBack { from_ms: time.now_ms() })
        } else if time.doubts(wall_ms) {
            None
        } else {
            Some(TimeCorrection::Doubt)
        }
    }
}

impl ClockRecord {
    /// Reads both clocks, and records a jump. Returns the wall clock.
    fn read(&mut self, clock: &dyn Clock) -> u64 {
        // In this order, a pause between the two looks like a jump ahead, which the next reading cancels.
        let monotonic_ms = millis(clock.monotonic());
        let wall_ms = clock.wall_ms();
        // A member's clock shows 0 until it knows a second clock.
        if wall_ms == 0 {
            return 0;
        }

        self.record_lead(monotonic_ms, wall_ms);
        let now = Reading { monotonic_ms, dating_ms: wall_ms.max(self.store_ms) };
        match self.last.replace(now) {
            Some(last) => self.compare(last, now),
            None if self.store_ms > 0 => self.downtime_ms = now.dating_ms.saturating_sub(self.confirmed_ms),
            None => {}
        }
        wall_ms
    }

    fn record_lead(&mut self, monotonic_ms: u64, wall_ms: u64) {
        let lead_ms = i128::from(wall_ms) - i128::from(monotonic_ms);
        if self.highest_lead_ms.is_some_and(|highest_ms| lead_ms > highest_ms + i128::from(SKEW_MS)) {
            self.risen_at_ms = Some(monotonic_ms);
        }
        self.highest_lead_ms = self.highest_lead_ms.max(Some(lead_ms));
    }

    fn compare(&mut self, last: Reading, now: Reading) {
        let passed_ms = now.monotonic_ms.saturating_sub(last.monotonic_ms);
        let expected_ms = last.dating_ms.saturating_add(passed_ms);
        let parted_ms = now.dating_ms.abs_diff(expected_ms);
        if parted_ms <= SKEW_MS {
            self.steady_ms = self.steady_ms.saturating_add(now.dating_ms).saturating_sub(last.dating_ms);
            return;
        }

        self.steady_ms = self.steady_ms.saturating_add(passed_ms);
        if now.dating_ms > expected_ms { self.jump_ahead(parted_ms) } else { self.jump_back(parted_ms) }
    }

    fn jump_ahead(&mut self, length_ms: u64) {
        self.jumps.push(Jump { at_steady_ms: self.steady_ms, length_ms });
        if self.jumps.len() > JUMPS_MAX
            && let [oldest, next, ..] = &mut self.jumps[..]
        {
            next.length_ms = next.length_ms.saturating_add(oldest.length_ms);
            self.jumps.remove(0);
        }
    }

    fn jump_back(&mut self, mut length_ms: u64) {
        for jump in self.jumps.iter_mut().rev() {
            let cancelled_ms = jump.length_ms.min(length_ms);
            jump.length_ms -= cancelled_ms;
            length_ms -= cancelled_ms;
        }
        self.jumps.retain(|jump| jump.length_ms > 0);
    }

    /// The time `age_ms` before `wall_ms`, not counting the jumps between the two.
    fn before(&self, wall_ms: u64, age_ms: u64) -> u64 {
        let young = self.jumps.iter().filter(|jump| self.steady_ms.saturating_sub(jump.at_steady_ms) < age_ms);
        young.fold(wall_ms.saturating_sub(age_ms), |time_ms, jump| time_ms.saturating_sub(jump.length_ms))
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
