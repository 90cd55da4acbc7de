//! Results: a file with one line of JSON for each round of each server.

use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Failure;
use crate::bench::figures::Figures;
use crate::bench::machine;

/// One round of one row with one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    /// When the command began; all that it measured has the same.
    pub(crate) run: String,
    pub(crate) commit: String,
    /// How the server `sternpost` was built, from `BENCH_BUILD`: `benches/run publish` says `plain` or `packaged`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) build: Option<String>,
    pub(crate) machine: String,
    pub(crate) row: String,
    pub(crate) server: String,
    /// From 1 on.
    pub(crate) round: u32,
    /// 1 is the documented size.
    pub(crate) scale: f64,
    pub(crate) seed: u64,
    /// How written bytes were counted.
    pub(crate) bytes_by: String,
    /// The average of the minute before, of processes that wanted a core.
    pub(crate) load_average: f64,
    pub(crate) figures: Figures,
    /// Why there are no figures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) missing: Option<String>,
}

impl Record {
    /// A first round on this machine and commit, without a row, a server or figures. A run without a name begins now.
    pub(crate) fn of_run(run: Option<&str>) -> Result<Record, Failure> {
        Ok(Record {
            run: run.map_or_else(machine::date, |run| Ok(run.to_owned()))?,
            commit: machine::commit()?,
            build: std::env::var("BENCH_BUILD").ok(),
            machine: machine::machine(),
            row: String::new(),
            server: String::new(),
            round: 1,
            scale: 1.0,
            seed: 0,
            bytes_by: String::new(),
            load_average: machine::load_average(),
            figures: Figures::new(),
            missing: None,
        })
    }
}

/// Opens the results to append. A run does that first, so that a wrong path wastes no measurement.
pub(crate) fn open(path: &Path) -> Result<File, Failure> {
    let opened = OpenOptions::new().create(true).append(true).open(path);
    Ok(opened.map_err(|error| format!("{}: {error}", path.display()))?)
}

/// Appends one line.
pub(crate) fn append(path: &Path, record: &Record) -> Result<(), Failure> {
    let mut file = open(path)?;
    let line = serde_json::to_string(record)? + "\n";
    Ok(file.write_all(line.as_bytes())?)
}

/// All lines. Errors: the file cannot be read; a line is no record, by number.
pub(crate) fn read<R: DeserializeOwned>(path: &Path) -> Result<Vec<R>, Failure> {
    let text = fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let parse = |(number, line)| {
        serde_json::from_str(line).map_err(|error| format!("{}, line {number}: {error}", path.display()).into())
    };
    (1..).zip(text.lines()).map(parse).collect()
}
