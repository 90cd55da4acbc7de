//! Keeps a random sample of the requests of the last seconds.
//!
//! Each second keeps its first `KEPT_MAX` requests. A later one replaces a kept one with a falling chance, so that all
//! have the same chance to stay (reservoir sampling). Most requests of a busy server cost only the clock and a lock.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::{KeySpan, TrafficClient};

/// The seconds that rates are taken over, the running one included.
pub const WINDOW_SECONDS: u64 = 10;
/// The requests that are kept of one second.
const KEPT_MAX: usize = 1000;

/// One kept request.
#[derive(Clone, Debug)]
pub struct SampledRequest {
    pub keys: KeySpan,
    pub client: TrafficClient,
    /// The key and value of a put.
    pub bytes: usize,
}

/// The sample of one kind of request.
#[derive(Debug)]
pub struct RequestSample {
    begun: Instant,
    seconds: Mutex<Seconds>,
}

#[derive(Debug, Default)]
struct Seconds {
    /// Oldest first. They are shared with readers, so that the lock is not held while they are read.
    past: VecDeque<Arc<Second>>,
    running: Second,
    random: u64,
}

#[derive(Clone, Debug, Default)]
struct Second {
    /// Counted from the start of the sample.
    number: u64,
    seen: u64,
    kept: Vec<SampledRequest>,
}

/// The kept requests of the window.
pub(super) struct SampleWindow {
    seconds: Vec<Arc<Second>>,
    length: Duration,
}

/// What a kept request stands for.
#[derive(Clone, Copy)]
pub(super) struct SampleWeight {
    pub(super) per_second: f64,
    pub(super) is_estimate: bool,
}

impl Default for RequestSample {
    fn default() -> RequestSample {
        RequestSample { begun: Instant::now(), seconds: Mutex::default() }
    }
}

impl RequestSample {
    /// Counts a request. `describe` is called only if the request is kept.
    pub fn count(&self, describe: impl FnOnce() -> SampledRequest) {
        self.count_at(self.begun.elapsed(), describe);
    }

    fn count_at(&self, now: Duration, describe: impl FnOnce() -> SampledRequest) {
        let mut seconds = self.seconds.lock();
        seconds.advance_to(now.as_secs());
        seconds.running.seen += 1;
        if seconds.running.kept.len() < KEPT_MAX {
            return seconds.running.kept.push(describe());
        }
        let index = seconds.random_index();
        if let Some(replaced) = seconds.running.kept.get_mut(index) {
            *replaced = describe();
        }
    }

    pub(super) fn window(&self) -> SampleWindow {
        self.window_at(self.begun.elapsed())
    }

    fn window_at(&self, now: Duration) -> SampleWindow {
        let mut seconds = self.seconds.lock();
        seconds.advance_to(now.as_secs());
        let start = Duration::from_secs((now.as_secs() + 1).saturating_sub(WINDOW_SECONDS));
        SampleWindow {
            seconds: seconds.past.iter().cloned().chain([Arc::new(seconds.running.clone())]).collect(),
            length: (now - start).max(Duration::from_secs(1)),
        }
    }
}

impl Seconds {
    fn advance_to(&mut self, number: u64) {
        if number > self.running.number {
            let ended = std::mem::replace(&mut self.running, Second { number, ..Second::default() });
            self.past.push_back(Arc::new(ended));
            self.past.retain(|second| second.number + WINDOW_SECONDS > number);
        }
    }

    /// A number below the requests of the running second, from the high bits of a linear congruential generator.
    fn random_index(&mut self) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from((u128::from(self.random) * u128::from(self.running.seen)) >> 64).unwrap_or(usize::MAX)
    }
}

impl SampleWindow {
    pub(super) fn requests(&self) -> impl Iterator<Item = (&SampledRequest, SampleWeight)> {
        self.seconds.iter().flat_map(|second| {
            let stands_for = second.seen as f64 / second.kept.len() as f64;
            let per_second = stands_for / self.length.as_secs_f64();
            let weight = SampleWeight { per_second, is_estimate: stands_for > 1.0 };
            second.kept.iter().map(move |request| (request, weight))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(key: &str) -> SampledRequest {
        SampledRequest { keys: KeySpan::key(key.as_bytes()), client: TrafficClient::default(), bytes: 0 }
    }

    fn rate(window: &SampleWindow, prefix: &str) -> f64 {
        let matching = window.requests().filter(|(request, _)| request.keys.bytes.starts_with(prefix.as_bytes()));
        matching.map(|(_, weight)| weight.per_second).sum()
    }

    #[test]
    fn few_requests_are_counted_exactly_and_leave_the_window() {
        let sample = RequestSample::default();
        for tenth in 0..295 {
            sample.count_at(Duration::from_millis(100 * tenth), || request("a"));
        }
        let window = sample.window_at(Duration::from_millis(29_500));
        assert!((rate(&window, "a") - 10.0).abs() < 1e-9);
        assert!(window.requests().all(|(_, weight)| !weight.is_estimate));
        assert_eq!(sample.window_at(Duration::from_secs(38)).requests().count(), 5);
        assert_eq!(sample.window_at(Duration::from_secs(39)).requests().count(), 0);
    }

    #[test]
    fn a_million_prefixes_take_bounded_memory_and_hide_no_hot_key() {
        let sample = RequestSample::default();
        let mut described = 0;
        for nth in 0..1_000_000 {
            sample.count_at(Duration::from_micros(10 * nth), || {
                described += 1;
                // The hot key comes only at the end of each second, when the sample is full.
                if nth % 100_000 >= 90_000 { request("hot") } else { request(&format!("/{nth}/key")) }
            });
        }
        let window = sample.window_at(Duration::from_micros(9_999_999));
        assert_eq!(window.requests().count(), 10 * KEPT_MAX);
        assert!((rate(&window, "") - 100_000.0).abs() < 1.0);
        assert!((9_000.0..11_000.0).contains(&rate(&window, "hot")), "{}", rate(&window, "hot"));
        assert!(described < 60_000, "{described}");
    }
}
