//! The server's log lines and the metric for refused logins and denied calls.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus::{IntCounterVec, Opts, Registry};
use rpc_wire::status::Denial;
use tonic::Status;
use tracing::warn;

use super::CallOrigin;
use crate::registration::register;

/// Each subject gets one line in this time, so that a noisy client hides no other.
const PERIOD: Duration = Duration::from_secs(10);
/// The lines in a period, for all subjects together.
const LINES_MAX: usize = 20;

/// The reason, the user and the host.
type Subject = (Denial, Option<Arc<str>>, Option<IpAddr>);

#[derive(Debug)]
pub(super) struct DenialLog {
    counts: IntCounterVec,
    throttle: Mutex<Throttle>,
}

#[derive(Debug, Default)]
struct Throttle {
    recent: Vec<(Subject, Instant)>,
    unsaid: u64,
}

impl DenialLog {
    pub(super) fn new(registry: &Registry) -> DenialLog {
        let options = Opts::new("sternpost_denied_calls_total", "Refused logins and denied calls, by reason.");
        let counts = register(registry, IntCounterVec::new(options, &["reason"]));
        for denial in [Denial::Anonymous, Denial::Login, Denial::Token, Denial::Permission] {
            counts.with_label_values(&[label(denial)]);
        }

        DenialLog { counts, throttle: Mutex::default() }
    }

    pub(super) fn add(&self, origin: &CallOrigin, denial: Denial, refusal: &Status) {
        self.counts.with_label_values(&[label(denial)]).inc();

        let subject = (denial, origin.user.clone(), origin.address.map(|address| address.ip()));
        let Some(unsaid) = self.throttle.lock().admit(subject, Instant::now()) else { return };
        warn!(
            method = origin.path,
            reason = refusal.message(),
            user = origin.user.as_deref(),
            common_name = origin.common_name.as_deref(),
            from = origin.address.map(tracing::field::display),
            unsaid,
            "{}",
            if denial == Denial::Login { "refused a login" } else { "denied a call" }
        );
    }
}

impl Throttle {
    /// If a line is due, returns how many were suppressed since the last one.
    fn admit(&mut self, subject: Subject, now: Instant) -> Option<u64> {
        self.recent.retain(|(_, logged)| now.duration_since(*logged) < PERIOD);
        if self.recent.len() >= LINES_MAX || self.recent.iter().any(|(known, _)| *known == subject) {
            self.unsaid += 1;
            return None;
        }

        self.recent.push((subject, now));
        Some(std::mem::take(&mut self.unsaid))
    }
}

fn label(denial: Denial) -> &'static str {
    match denial {
        Denial::Anonymous => "anonymous",
        Denial::Login => "login",
        Denial::Token => "token",
        Denial::Permission => "permission",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_subject_has_one_line_in_a_period_and_all_have_a_limit() {
        let start = Instant::now();
        let mut throttle = Throttle::default();
        let mut admit = |user: usize, now| throttle.admit((Denial::Login, Some(user.to_string().into()), None), now);

        assert_eq!([0, 0, 0, 1].map(|user| admit(user, start)), [Some(0), None, None, Some(2)]);
        assert_eq!((2..100).filter_map(|user| admit(user, start)).count(), LINES_MAX - 2);
        assert_eq!(admit(0, start + PERIOD), Some(80));
    }
}
