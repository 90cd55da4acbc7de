//! The account of one watch: each acknowledged write must arrive once and in order, before or after its answer.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use crate::Failure;

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The watch has delivered everything up to this revision, by an event or by a notice of progress.
    pub(super) delivered: i64,
    /// Acknowledged writes whose events have not arrived, with the times for which they were planned.
    awaited: BTreeMap<i64, Instant>,
    /// Events whose writes are not acknowledged yet, with the times of their arrival.
    early: BTreeMap<i64, Instant>,
    /// The revisions that a restarted apiserver has listed instead of watching them.
    listed: Range<i64>,
    /// The end of that list. Earlier writes have waited for the apiserver, so their latencies do not count.
    resumed: Option<Instant>,
}

impl Ledger {
    /// Records a write. Answers the latency of its event, if that has arrived.
    pub(super) fn acknowledge(&mut self, revision: i64, planned: Instant) -> Option<Duration> {
        let arrived = self.early.remove(&revision);
        if arrived.is_none() && !self.listed.contains(&revision) {
            self.awaited.insert(revision, planned);
        }
        self.latency(planned, arrived?)
    }

    /// Records an event. Answers its latency, if its write is acknowledged. Errors: it is repeated or out of order.
    pub(super) fn receive(&mut self, revision: i64, arrived: Instant) -> Result<Option<Duration>, Failure> {
        if revision <= self.delivered {
            return Err(format!("an event of revision {revision} follows revision {}", self.delivered).into());
        }
        self.delivered = revision;
        let Some(planned) = self.awaited.remove(&revision) else {
            self.early.insert(revision, arrived);
            return Ok(None);
        };
        Ok(self.latency(planned, arrived))
    }

    /// The apiserver has listed everything at `revision`, and watches from there.
    pub(super) fn resume_after(&mut self, revision: i64, now: Instant) {
        self.listed = self.delivered + 1..revision + 1;
        self.awaited.retain(|revision, _| !self.listed.contains(revision));
        self.delivered = revision;
        self.resumed = Some(now);
    }

    /// True while the watch has not reached the last acknowledged write.
    pub(super) fn is_behind(&self) -> bool {
        self.awaited.last_key_value().is_some_and(|(revision, _)| *revision > self.delivered)
    }

    /// The acknowledged writes without an event.
    pub(super) fn missing(&self) -> usize {
        self.awaited.len()
    }

    /// The events without an acknowledged write.
    pub(super) fn unexplained(&self) -> usize {
        self.early.len()
    }

    fn latency(&self, planned: Instant, arrived: Instant) -> Option<Duration> {
        self.resumed.is_none_or(|resumed| planned >= resumed).then(|| arrived.saturating_duration_since(planned))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATER: Duration = Duration::from_millis(7);

    #[test]
    fn an_event_may_come_before_or_after_its_answer() {
        let planned = Instant::now();
        let mut ledger = Ledger::default();
        assert_eq!(ledger.acknowledge(2, planned), None);
        assert!(ledger.is_behind());
        assert_eq!(ledger.receive(2, planned + LATER).ok(), Some(Some(LATER)));
        assert_eq!(ledger.receive(3, planned + LATER).ok(), Some(None));
        assert_eq!(ledger.unexplained(), 1);
        assert_eq!(ledger.acknowledge(3, planned), Some(LATER));
        assert_eq!((ledger.missing(), ledger.unexplained(), ledger.is_behind()), (0, 0, false));
    }

    #[test]
    fn lost_repeated_and_late_events_are_noticed() {
        let now = Instant::now();
        let mut ledger = Ledger::default();
        ledger.acknowledge(2, now);
        ledger.acknowledge(3, now);
        assert!(ledger.receive(3, now).is_ok());
        assert!(ledger.receive(3, now).is_err() && ledger.receive(2, now).is_err());
        assert_eq!((ledger.missing(), ledger.is_behind()), (1, false));
    }

    #[test]
    fn a_list_excuses_only_the_events_that_it_replaces() {
        let now = Instant::now();
        let mut ledger = Ledger::default();
        for revision in [2, 3, 4, 7] {
            ledger.acknowledge(revision, now);
        }
        assert!(ledger.receive(3, now).is_ok());
        ledger.resume_after(6, now + LATER);
        ledger.acknowledge(6, now);
        assert_eq!(ledger.awaited.keys().collect::<Vec<_>>(), [&2, &7]);
        assert_eq!(ledger.receive(7, now + LATER).ok(), Some(None), "it has waited for the list");
    }
}
