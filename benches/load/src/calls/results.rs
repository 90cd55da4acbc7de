//! The results: a file with one line of JSON for each run of a suite.

use std::fmt;
use std::fs;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Failure;
use crate::calls::suites::Suite;

/// One suite on one server at one size.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SuiteRun {
    pub(super) suite: Suite,
    pub(super) server: String,
    pub(super) keys: u64,
    pub(super) through_follower: bool,
    pub(super) commit: String,
    pub(super) machine: String,
    pub(super) rows: Vec<TimedRow>,
}

/// It has either a cost or a failure.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct TimedRow {
    pub(super) name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cost: Option<Cost>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) failure: Option<String>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Cost {
    pub(super) cpu_ms: f64,
    pub(super) added_mib: f64,
}

impl Cost {
    pub(super) fn new(cpu: Duration, added_mib: f64) -> Cost {
        Cost { cpu_ms: cpu.as_micros() as f64 / 1000.0, added_mib: added_mib.round() }
    }
}

impl TimedRow {
    pub(super) fn failed(name: String, failure: &Failure) -> TimedRow {
        TimedRow { name, cost: None, failure: Some(failure.to_string()) }
    }
}

impl fmt::Display for TimedRow {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match self.cost {
            Some(Cost { cpu_ms, added_mib }) => write!(formatter, "  {name:<66} {cpu_ms:>9.1} ms {added_mib:>6} MiB"),
            None => write!(formatter, "  {name:<66} FAILED: {}", self.failure.as_deref().unwrap_or_default()),
        }
    }
}

/// The name of the row that says why a suite has ended early.
pub(super) fn early_end(suite: Suite) -> String {
    format!("the rest of the suite {}", suite.name())
}

/// Adds a run, and drops the figures that it replaces: all of its suite if it `is_complete`, otherwise those of its rows.
pub(super) fn merge(runs: &mut Vec<SuiteRun>, new: SuiteRun, is_complete: bool) {
    let place = |run: &SuiteRun| (run.through_follower, run.suite, run.keys, run.server.clone());
    for old in runs.iter_mut().filter(|old| place(old) == place(&new)) {
        old.rows.retain(|row| !is_complete && new.rows.iter().all(|newer| newer.name != row.name));
    }

    runs.push(new);
    runs.retain(|run| !run.rows.is_empty());
    runs.sort_by_key(place);
}

/// Replaces the file in one step.
pub(super) fn write(path: &Path, runs: &[SuiteRun]) -> Result<(), Failure> {
    let mut text = String::new();
    for run in runs {
        text += &serde_json::to_string(run)?;
        text.push('\n');
    }

    let draft = path.with_extension("jsonl.new");
    fs::write(&draft, text)?;
    Ok(fs::rename(draft, path)?)
}
