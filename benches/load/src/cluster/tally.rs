//! What a run has counted: latencies, bytes, failures and silences.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use tonic::Code;

use crate::cluster::phase::{Phase, PhaseLog};
use crate::cluster::timeline::Timeline;
use crate::cluster::windows::LatencyWindows;
use crate::report::{Latencies, latencies, record};

/// A longer pause of the writes is logged.
const PAUSE_LOGGED: Duration = Duration::from_millis(100);

/// The latencies of the writes of one or more phases.
pub(super) struct WriteLatencies {
    pub(super) writes: Latencies,
    /// Until a write's event arrives, for each apiserver.
    pub(super) events: Latencies,
}

impl Default for WriteLatencies {
    fn default() -> WriteLatencies {
        WriteLatencies { writes: empty(), events: empty() }
    }
}

fn empty() -> Latencies {
    latencies().expect("the bounds are constant")
}

/// A time in which a write waited and none was acknowledged.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Pause {
    pub(super) since: Instant,
    pub(super) lasted: Duration,
    pub(super) phase: Phase,
}

/// All latencies count from the planned time of a request.
pub(super) struct Tally {
    pub(super) phases: PhaseLog,
    pub(super) by_phase: BTreeMap<Phase, WriteLatencies>,
    pub(super) windows: LatencyWindows,
    pub(super) timeline: Timeline,
    pub(super) reads: Latencies,
    pub(super) key_lists: Latencies,
    /// Until the load generator begins a request.
    pub(super) lateness: Latencies,
    pub(super) value_bytes: u64,
    pub(super) watch_bytes: u64,
    pub(super) watches_created: usize,
    /// Writes that took the failure branch first, as planned.
    pub(super) late_writes: u64,
    /// Deletions that took effect in an attempt without an answer, so that their revisions are unknown.
    pub(super) unseen_deletions: usize,
    /// Failed attempts that the faults of members explain.
    pub(super) excused: u64,
    pub(super) errors: u64,
    /// Those errors that are repeated, reordered or malformed events.
    pub(super) wrong_events: u64,
    pub(super) first_error: Option<String>,
    /// The longest time in which a write waited and none was acknowledged, outside and within the election.
    pub(super) silence: Duration,
    pub(super) election_silence: Duration,
    /// In the overload: the requests that the apiservers did not send, and the attempts that the store refused.
    pub(super) dropped: u64,
    pub(super) refused: u64,
    /// Known once the overload is over.
    pub(super) expired_leases: Option<usize>,
    pub(super) open_writes: usize,
    /// The last acknowledgement, or the planned time of the next write if no other was open.
    silent_since: Instant,
}

impl Tally {
    pub(super) fn new() -> Tally {
        Tally {
            phases: PhaseLog::default(),
            by_phase: BTreeMap::new(),
            windows: LatencyWindows::default(),
            timeline: Timeline::new(Instant::now()),
            reads: empty(),
            key_lists: empty(),
            lateness: empty(),
            value_bytes: 0,
            watch_bytes: 0,
            watches_created: 0,
            late_writes: 0,
            unseen_deletions: 0,
            excused: 0,
            errors: 0,
            wrong_events: 0,
            first_error: None,
            silence: Duration::ZERO,
            election_silence: Duration::ZERO,
            dropped: 0,
            refused: 0,
            expired_leases: None,
            open_writes: 0,
            silent_since: Instant::now(),
        }
    }

    /// The latencies of the chosen phases together.
    pub(super) fn sum(&self, is_chosen: impl Fn(Phase) -> bool) -> WriteLatencies {
        let mut sum = WriteLatencies::default();
        for (_, latencies) in self.by_phase.iter().filter(|(phase, _)| is_chosen(**phase)) {
            sum.writes += &latencies.writes;
            sum.events += &latencies.events;
        }
        sum
    }

    pub(super) fn record_lateness(&mut self, planned: Instant, lateness: Duration) {
        record(&mut self.lateness, lateness);
        let second = self.timeline.at(planned);
        second.lateness_max = second.lateness_max.max(lateness);
    }

    pub(super) fn begin_write(&mut self, planned: Instant) {
        if self.open_writes == 0 {
            self.silent_since = self.silent_since.max(planned);
        }
        self.open_writes += 1;
    }

    /// Counts an acknowledged write. Answers the pause that it has ended, if that is long enough for the log.
    pub(super) fn record_write(&mut self, planned: Instant, acknowledged: Instant) -> Option<Pause> {
        self.open_writes = self.open_writes.checked_sub(1).expect("the write was begun");
        let latency = acknowledged.saturating_duration_since(planned);
        record(&mut self.by_phase.entry(self.phases.of_request(planned, acknowledged)).or_default().writes, latency);
        record(&mut self.timeline.at(planned).writes, latency);
        self.timeline.at(acknowledged).acknowledged += 1;
        if let Some(window) = self.windows.at(planned) {
            record(&mut window.writes, latency);
        }

        let since = std::mem::replace(&mut self.silent_since, acknowledged);
        let lasted = acknowledged.saturating_duration_since(since);
        let phase = self.phases.of_request(since, acknowledged);
        let longest = if phase == Phase::Election { &mut self.election_silence } else { &mut self.silence };
        *longest = lasted.max(*longest);
        // An act also delays the writes that were planned just before it.
        (lasted > PAUSE_LOGGED).then(|| Pause { since, lasted, phase: phase.max(self.phases.at(acknowledged)) })
    }

    /// Counts the event of a write that was planned for `planned`.
    pub(super) fn record_event(&mut self, planned: Instant, latency: Duration) {
        let phase = self.phases.of_request(planned, planned + latency);
        record(&mut self.by_phase.entry(phase).or_default().events, latency);
        record(&mut self.timeline.at(planned).events, latency);
        if let Some(window) = self.windows.at(planned) {
            record(&mut window.events, latency);
        }
    }

    /// An overloaded store may shed load. True if a failed attempt is such a refusal, which is then counted.
    pub(super) fn accept_refusal(&mut self, code: Option<Code>, now: Instant) -> bool {
        let is_accepted = matches!(code, Some(Code::ResourceExhausted | Code::Unavailable))
            && matches!(self.phases.at(now), Phase::Overload | Phase::Recovery);
        self.refused += u64::from(is_accepted);
        is_accepted
    }

    /// Counts a failed attempt. `was_cut` says that the run had stopped the member that was called.
    pub(super) fn record_failure(&mut self, was_cut: bool, now: Instant, describe: impl FnOnce() -> String) {
        if was_cut || self.phases.at(now) == Phase::Election {
            self.excused += 1;
        } else {
            self.record_error(describe);
        }
    }

    pub(super) fn record_wrong_event(&mut self, describe: impl FnOnce() -> String) {
        self.wrong_events += 1;
        self.record_error(describe);
    }

    /// Counts an error that no fault explains.
    pub(super) fn record_error(&mut self, describe: impl FnOnce() -> String) {
        self.errors += 1;
        self.first_error.get_or_insert_with(describe);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An empty tally, and the times of its seconds.
    fn begin() -> (Tally, impl Fn(u64) -> Instant) {
        let tally = Tally::new();
        let start = Instant::now();
        (tally, move |seconds| start + Duration::from_secs(seconds))
    }

    fn write(tally: &mut Tally, planned: Instant, acknowledged: Instant) -> Option<Pause> {
        tally.begin_write(planned);
        tally.record_write(planned, acknowledged)
    }

    #[test]
    fn a_pause_counts_in_full_when_a_new_write_overtakes_the_waiting_ones() {
        let (mut tally, at) = begin();
        tally.begin_write(at(1));
        let pause = Pause { since: at(1), lasted: Duration::from_secs(2), phase: Phase::Steady };
        assert_eq!(write(&mut tally, at(3), at(3)), Some(pause));
        assert_eq!(tally.record_write(at(1), at(3) + PAUSE_LOGGED), None);
    }

    #[test]
    fn the_timeline_has_a_latency_at_its_planned_time_and_throughput_at_the_answer() {
        let (mut tally, at) = begin();
        tally.timeline = Timeline::new(at(0));
        tally.phases.enter(Phase::List, at(1));
        let planned = at(1) - Duration::from_micros(100);
        write(&mut tally, planned, at(1));
        tally.record_event(planned, Duration::from_micros(200));

        let expected = "\"a, b\",0,steady,0,0.10,0.10,0.10,0.20,0.00\n\"a, b\",1,list,1,,,,,0.00\n";
        assert_eq!(tally.timeline.csv("a, b", &tally.phases), expected);
        assert_eq!([0..1, 0..2].map(|seconds| tally.timeline.rate(seconds)), [0.0, 0.5]);
    }

    #[test]
    fn a_window_has_the_writes_that_were_planned_in_it_however_late_their_answers() {
        let (mut tally, at) = begin();
        let first = tally.windows.open(at(1));
        tally.windows.close(first, at(3));
        let second = tally.windows.open(at(4));

        for planned in 0..5 {
            write(&mut tally, at(planned), at(9));
        }
        assert_eq!([first, second].map(|window| tally.windows.latencies(window).writes.len()), [2, 1]);
    }

    #[test]
    fn only_an_overloaded_store_may_refuse() {
        let (mut tally, at) = begin();
        tally.phases.enter(Phase::Overload, at(1));
        assert!(!tally.accept_refusal(Some(Code::ResourceExhausted), at(0)));
        assert!(tally.accept_refusal(Some(Code::ResourceExhausted), at(1)));
        assert!(!tally.accept_refusal(Some(Code::Internal), at(1)) && !tally.accept_refusal(None, at(1)));
    }

    #[test]
    fn only_the_election_excuses_a_silence_or_a_failure() {
        let (mut tally, at) = begin();
        write(&mut tally, at(0), at(0));
        write(&mut tally, at(9), at(9));
        assert_eq!(tally.silence, Duration::ZERO, "no write was waiting");
        tally.phases.leader_killed = Some(at(10));
        tally.record_failure(false, at(11), String::new);
        write(&mut tally, at(10), at(13));
        write(&mut tally, at(30), at(32));
        tally.record_failure(true, at(33), String::new);
        tally.record_failure(false, at(33), || "refused".to_owned());
        assert_eq!([tally.election_silence.as_secs(), tally.silence.as_secs()], [3, 2]);
        assert_eq!((tally.excused, tally.errors, tally.first_error.as_deref()), (2, 1, Some("refused")));
        assert_eq!(tally.sum(|phase| !phase.is_checked_apart()).writes.len(), 3);
    }
}
