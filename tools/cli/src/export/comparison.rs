//! Chooses the export that has every acknowledged write.
//!
//! The members lie on different machines, and their exports are large. So `export etcd --report` describes each in a
//! small file, and `hand-back --compare` reads those.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use objects::escaped_line;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::columns::{self, Align};
use crate::console::conclude;
use crate::error::CommandError;

/// The export of one member. Ids are in hexadecimal, as everywhere else.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct MemberReport {
    pub(super) cluster: String,
    pub(super) member: String,
    pub(super) name: String,
    /// The export, on the member's machine.
    pub(super) file: String,
    pub(super) raft_term: u64,
    pub(super) raft_index: u64,
    pub(super) revision: i64,
    /// The voters at the end of this member's log.
    pub(super) voters: BTreeSet<String>,
    /// False if the log may have lost its end.
    pub(super) is_whole: bool,
}

/// Why the reports do not prove that one export has every acknowledged write.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum NoChoice {
    #[error("the reports are of different clusters, {0} and {1}")]
    Clusters(String, String),
    #[error("member {0} has two reports; give one for each member")]
    Twice(String),
    #[error(
        "only {whole} of {voters} voters have reported a whole log, so the others may have acknowledged later writes; \
         add their reports; if they are lost for good, the best that is left is {best}"
    )]
    NoQuorum { whole: usize, voters: usize, best: String },
    #[error("no report is given")]
    Empty,
}

impl MemberReport {
    pub(super) fn write(&self, path: &Path) -> Result<(), CommandError> {
        let json = serde_json::to_string_pretty(self).map_err(|error| error.to_string())?;
        let written = fs::File::create_new(path).and_then(|mut file| writeln!(file, "{json}"));
        Ok(written.map_err(|error| format!("writing {}: {error}; give --report another name", path.display()))?)
    }

    /// After an export that fails, an earlier report would pass for a current one. Any other file stays.
    pub(super) fn remove_earlier(path: &Path) -> Result<(), CommandError> {
        if !path.exists() {
            return Ok(());
        }
        MemberReport::read(path).map_err(|error| format!("{error}; give --report another name"))?;
        Ok(fs::remove_file(path).map_err(|error| format!("removing {}: {error}", path.display()))?)
    }

    fn read(path: &Path) -> Result<MemberReport, CommandError> {
        let file = fs::File::open(path).map_err(|error| format!("reading {}: {error}", path.display()))?;
        let report = serde_json::from_reader(std::io::BufReader::new(file));
        Ok(report.map_err(|error| format!("{} is no file of `export etcd --report`: {error}", path.display()))?)
    }

    fn export(&self) -> String {
        format!("{} of member {}", self.file, self.name)
    }

    fn row(&self) -> Vec<String> {
        let numbers = [self.raft_term.to_string(), self.raft_index.to_string(), self.revision.to_string()];
        let log = if self.is_whole { "whole" } else { "may lack its end" };
        [self.name.clone(), self.member.clone()].into_iter().chain(numbers).chain([log.to_owned()]).collect()
    }
}

/// Prints a table of the members, and the choice as the last line.
pub(crate) fn compare(paths: &[PathBuf]) -> Result<(), CommandError> {
    let reports = paths.iter().map(|path| MemberReport::read(path)).collect::<Result<Vec<_>, _>>()?;
    let chosen = choose(&reports).map_err(|why| escaped_line(why.to_string()))?;

    let heading = ["MEMBER", "ID", "RAFT TERM", "RAFT INDEX", "REVISION", "LOG"].map(str::to_owned).to_vec();
    let rows: Vec<_> = [heading].into_iter().chain(reports.iter().map(MemberReport::row)).collect();
    let aligns = [Align::Left, Align::Left, Align::Right, Align::Right, Align::Right, Align::Left];
    let mut lines = columns::lines(&aligns, &rows);
    lines.push(format!("take {}: it has every acknowledged write", chosen.export()));
    conclude(Vec::from_iter(lines.iter().map(escaped_line)).join("\n"), &json!({"members": reports, "take": chosen}));
    Ok(())
}

/// This is Raft's election: of a quorum's logs, the furthest has every committed entry. The highest revision would not
/// do, because a deposed leader may have logged many writes that nobody else has.
fn choose(reports: &[MemberReport]) -> Result<&MemberReport, NoChoice> {
    // The name breaks a tie, so that the order of the files does not.
    let furthest =
        reports.iter().max_by_key(|report| (report.raft_term, report.raft_index, report.is_whole, &report.name));
    let furthest = furthest.ok_or(NoChoice::Empty)?;

    let mut seen = BTreeSet::new();
    for report in reports {
        if report.cluster != furthest.cluster {
            return Err(NoChoice::Clusters(report.cluster.clone(), furthest.cluster.clone()));
        }
        if !seen.insert(&report.member) {
            return Err(NoChoice::Twice(report.name.clone()));
        }
    }

    let voters = furthest.voters.len();
    let whole = reports.iter().filter(|report| report.is_whole && furthest.voters.contains(&report.member)).count();
    if whole <= voters / 2 {
        return Err(NoChoice::NoQuorum { whole, voters, best: furthest.export() });
    }
    Ok(furthest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(name: &str, raft_term: u64, raft_index: u64) -> MemberReport {
        MemberReport {
            cluster: "1".to_owned(),
            member: name.to_owned(),
            name: name.to_owned(),
            file: format!("{name}.db"),
            raft_term,
            raft_index,
            revision: raft_index.cast_signed(),
            voters: ["a", "b", "c"].map(str::to_owned).into(),
            is_whole: true,
        }
    }

    fn chosen(reports: &[MemberReport]) -> Result<&str, NoChoice> {
        choose(reports).map(|report| report.name.as_str())
    }

    #[test]
    fn the_term_counts_before_the_index() {
        assert_eq!(chosen(&[report("a", 2, 90), report("b", 3, 10), report("c", 3, 9)]), Ok("b"));
        assert_eq!(chosen(&[report("a", 3, 9), report("c", 3, 10)]), Ok("c"));
    }

    #[test]
    fn neither_a_learner_nor_a_cut_log_makes_a_quorum() {
        let cut = MemberReport { is_whole: false, ..report("b", 3, 9) };
        let lack = Err(NoChoice::NoQuorum { whole: 1, voters: 3, best: "a.db of member a".to_owned() });
        assert_eq!(chosen(&[report("a", 3, 10)]), lack);
        assert_eq!(chosen(&[report("a", 3, 10), report("learner", 3, 9)]), lack);
        assert_eq!(chosen(&[report("a", 3, 10), cut]), lack);
    }

    #[test]
    fn the_reports_must_be_of_different_members_of_one_cluster() {
        let stranger = MemberReport { cluster: "2".to_owned(), ..report("b", 3, 9) };
        assert_eq!(chosen(&[report("a", 3, 10), stranger]), Err(NoChoice::Clusters("2".into(), "1".into())));
        assert_eq!(chosen(&[report("a", 3, 10), report("a", 3, 10)]), Err(NoChoice::Twice("a".into())));
    }
}
