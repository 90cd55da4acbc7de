//! Limits the rate of a log line that clients can cause at will.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The shortest time between two lines.
const PAUSE: Duration = Duration::from_secs(10);

/// The rate limit of one log line.
#[derive(Debug, Default)]
pub struct RareLine(Mutex<LimitState>);

#[derive(Debug, Default)]
struct LimitState {
    last: Option<Instant>,
    suppressed: u64,
}

impl RareLine {
    /// The first line is due at once.
    pub const fn new() -> RareLine {
        RareLine(Mutex::new(LimitState { last: None, suppressed: 0 }))
    }

    /// If a line is due, returns how many were suppressed since the last one.
    pub fn is_due(&self) -> Option<u64> {
        self.0.lock().is_due(Instant::now())
    }
}

impl LimitState {
    fn is_due(&mut self, now: Instant) -> Option<u64> {
        if self.last.is_some_and(|last| now.duration_since(last) < PAUSE) {
            self.suppressed += 1;
            return None;
        }
        self.last = Some(now);
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_due_once_in_ten_seconds() {
        let start = Instant::now();
        let mut state = LimitState { last: None, suppressed: 0 };
        let due: Vec<_> = [0, 1, 9, 10, 11].map(|second| state.is_due(start + Duration::from_secs(second))).into();
        assert_eq!(due, [Some(0), None, None, Some(2), None]);
    }
}
