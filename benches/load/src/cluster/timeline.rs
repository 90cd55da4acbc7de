//! Latency and throughput for each second of a run, and the CSV file that `benches/plot` reads.

use std::fs::File;
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::Failure;
use crate::cluster::phase::PhaseLog;
use crate::report::{Latencies, coarse_latencies, quantile_ms};

const HEADER: &str = "server,second,phase,writes,write_p50_ms,write_p99_ms,write_max_ms,event_p99_ms,late_max_ms\n";

pub(super) struct Timeline {
    began: Instant,
    seconds: Vec<Second>,
}

pub(super) struct Second {
    /// The writes that were acknowledged in this second. All other fields are about the requests planned for it.
    pub(super) acknowledged: u64,
    pub(super) writes: Latencies,
    pub(super) events: Latencies,
    pub(super) lateness_max: Duration,
}

impl Timeline {
    pub(super) fn new(began: Instant) -> Timeline {
        Timeline { began, seconds: Vec::new() }
    }

    pub(super) fn at(&mut self, time: Instant) -> &mut Second {
        let index = usize::try_from(time.saturating_duration_since(self.began).as_secs()).expect("a run takes hours");
        while self.seconds.len() <= index {
            self.seconds.push(Second {
                acknowledged: 0,
                writes: coarse_latencies(),
                events: coarse_latencies(),
                lateness_max: Duration::ZERO,
            });
        }
        self.seconds.get_mut(index).expect("it was just added")
    }

    /// The acknowledged writes per second, within some seconds of the run.
    pub(super) fn rate(&self, within: Range<u64>) -> f64 {
        let seconds = (0..).zip(&self.seconds).filter(|(number, _)| within.contains(number));
        seconds.map(|(_, second)| second.acknowledged).sum::<u64>() as f64 / (within.end - within.start) as f64
    }

    /// One line for each second. A latency is empty if no request of that second was answered.
    pub(super) fn csv(&self, server: &str, phases: &PhaseLog) -> String {
        let cell = |latencies: &Latencies, quantile| {
            if latencies.is_empty() { String::new() } else { format!("{:.2}", quantile_ms(latencies, quantile)) }
        };

        let mut text = String::new();
        for (number, second) in (0..).zip(&self.seconds) {
            let phase = phases.at(self.began + Duration::from_millis(number * 1000 + 500)).name();
            let writes = [0.5, 0.99, 1.0].map(|quantile| cell(&second.writes, quantile)).join(",");
            let events = cell(&second.events, 0.99);
            let late_ms = second.lateness_max.as_secs_f64() * 1000.0;
            text += &format!("\"{server}\",{number},{phase},{},{writes},{events},{late_ms:.2}\n", second.acknowledged);
        }
        text
    }
}

/// The timelines of all servers of one command.
pub(super) struct TimelineFile {
    path: PathBuf,
    file: File,
}

impl TimelineFile {
    /// Creates or replaces the file. That happens before the first run, so that a wrong path wastes none.
    pub(super) fn create(path: &Path) -> Result<TimelineFile, Failure> {
        let file = File::create(path).map_err(|error| format!("--timeline {}: {error}", path.display()))?;
        let created = TimelineFile { path: path.to_owned(), file };
        created.append(HEADER)?;
        Ok(created)
    }

    pub(super) fn append(&self, lines: &str) -> Result<(), Failure> {
        let written = (&self.file).write_all(lines.as_bytes());
        Ok(written.map_err(|error| format!("--timeline {}: {error}", self.path.display()))?)
    }
}
