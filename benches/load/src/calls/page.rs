//! Renders the results as a page: the means, the rows in which etcd is ahead, and the tables.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::Failure;
use crate::bench::record;
use crate::bench::server::Kind;
use crate::bench::table::grouped;
use crate::calls::results::{SuiteRun, TimedRow};
use crate::calls::suites::Suite;

const HEADING: &str = "# Every call beside etcd\n";
const INTRODUCTION: &str = "`benches/run calls` writes this page; do not edit it. \
    A ratio is Sternpost's CPU time divided by etcd's, so below 1 Sternpost is ahead.\n";

/// One size of a single server, or of three members.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Column {
    through_follower: bool,
    keys: u64,
}

impl Column {
    fn of(run: &SuiteRun) -> Column {
        Column { through_follower: run.through_follower, keys: run.keys }
    }

    fn size(self) -> String {
        format!("{} keys", grouped(self.keys as f64, 0))
    }

    fn title(self) -> String {
        format!("{}, {}", if self.through_follower { "through a follower" } else { "single server" }, self.size())
    }
}

/// The first line of the summary, which the README repeats: a single server at the smallest size, beside etcd.
pub(crate) struct CallsMean {
    pub(crate) rows: usize,
    pub(crate) keys: u64,
    pub(crate) ratio: f64,
    /// The commits and machines of these rows.
    #[cfg(test)]
    pub(crate) origins: BTreeSet<(String, String)>,
}

impl CallsMean {
    /// `None` if no such row has both servers. Errors: the results cannot be read.
    pub(crate) fn read(results: &Path) -> Result<Option<CallsMean>, Failure> {
        let mut runs: Vec<SuiteRun> = record::read(results)?;
        let Some(column) = columns(&runs).into_iter().find(|column| !column.through_follower) else { return Ok(None) };
        runs.retain(|run| Column::of(run) == column && run.suite.has_etcd());

        let ratios = Vec::from_iter(lines(&runs).iter().filter_map(|line| line.ratio(column, Kind::Etcd)));
        Ok((!ratios.is_empty()).then(|| CallsMean {
            rows: ratios.len(),
            keys: column.keys,
            ratio: geometric_mean(&ratios),
            #[cfg(test)]
            origins: runs.iter().map(|run| (run.commit.clone(), run.machine.clone())).collect(),
        }))
    }
}

fn geometric_mean(ratios: &[f64]) -> f64 {
    (ratios.iter().map(|ratio| ratio.ln()).sum::<f64>() / ratios.len() as f64).exp()
}

/// The results of one row.
struct Line<'a> {
    suite: Suite,
    name: &'a str,
    cells: BTreeMap<(Column, &'a str), &'a TimedRow>,
}

impl Line<'_> {
    fn cell(&self, column: Column, server: Kind) -> Option<&TimedRow> {
        self.cells.get(&(column, server.name())).copied()
    }

    fn ratio(&self, column: Column, other: Kind) -> Option<f64> {
        let cpu_ms = |server| Some(self.cell(column, server)?.cost?.cpu_ms);
        Some(cpu_ms(Kind::Sternpost)? / cpu_ms(other)?)
    }

    fn ratio_text(&self, column: Column, other: Kind) -> String {
        self.ratio(column, other).map(ratio_text).unwrap_or_default()
    }

    fn time_text(&self, column: Column, server: Kind) -> String {
        match self.cell(column, server).map(|row| row.cost) {
            Some(Some(cost)) => grouped(cost.cpu_ms, usize::from(cost.cpu_ms < 10.0)),
            Some(None) => "failed".to_owned(),
            None => String::new(),
        }
    }

    fn memory_text(&self, column: Column, server: Kind) -> String {
        let cost = self.cell(column, server).and_then(|row| row.cost);
        cost.map(|cost| grouped(cost.added_mib, 0)).unwrap_or_default()
    }

    /// The name is code, so that Markdown leaves its dashes and capitals alone.
    fn markdown(&self, cells: &[String]) -> String {
        format!("| `{}` | {} |\n", self.name, cells.join(" | "))
    }
}

/// The page that belongs to these results. Errors: another file would be overwritten.
pub(super) fn path_for(results: &Path) -> Result<PathBuf, Failure> {
    if results.extension().is_none_or(|extension| extension != "jsonl") {
        return Err("--results takes a name that ends in .jsonl".into());
    }
    let page = results.with_extension("md");
    if fs::read(&page).is_ok_and(|text| !text.starts_with(HEADING.as_bytes())) {
        return Err(
            format!("{} is another page, and would be overwritten; choose other --results", page.display()).into()
        );
    }
    Ok(page)
}

pub(super) fn render(runs: &[SuiteRun]) -> String {
    let lines = lines(runs);
    let mut parts = vec![HEADING.to_owned(), INTRODUCTION.to_owned()];
    if runs.is_empty() {
        parts.push("There are no results.\n".to_owned());
    } else {
        parts.extend([summary(runs), origins(runs)]);
    }

    for (heading, text) in [
        ("Where etcd takes less CPU time", etcd_ahead(&lines, &columns(runs))),
        ("Failed rows", failures(&lines)),
        ("A single server", tables(&lines, runs, false)),
        ("Through a follower", tables(&lines, runs, true)),
    ] {
        if !text.is_empty() {
            parts.push(format!("## {heading}\n\n{text}"));
        }
    }
    parts.push(include_str!("method.md").to_owned());
    parts.join("\n")
}

/// The geometric means, of the rows for which both servers have a figure.
pub(super) fn summary(runs: &[SuiteRun]) -> String {
    let lines = lines(runs);
    let mut text =
        header("servers", &["beside", "rows", "geometric mean of the ratios", "rows above 1", "failed rows"]);
    for column in columns(runs) {
        for other in [Kind::Etcd, Kind::Before] {
            let ratios = Vec::from_iter(lines.iter().filter_map(|line| line.ratio(column, other)));
            if ratios.is_empty() {
                continue;
            }

            let mean = ratio_text(geometric_mean(&ratios));
            let above = ratios.iter().filter(|ratio| **ratio > 1.0).count();
            let has_failed = |line: &&Line<'_>| {
                [Kind::Sternpost, other]
                    .iter()
                    .any(|&server| line.cell(column, server).is_some_and(|row| row.cost.is_none()))
            };
            let failed = lines.iter().filter(has_failed).count();
            text += &format!(
                "| {} | {} | {} | {mean} | {above} | {failed} |\n",
                column.title(),
                other.name(),
                ratios.len()
            );
        }
    }
    text
}

/// The rows in the order of their suites. Within a suite the longest run decides, and further rows follow it.
fn lines(runs: &[SuiteRun]) -> Vec<Line<'_>> {
    let mut runs = Vec::from_iter(runs);
    runs.sort_by_key(|run| (run.suite, usize::MAX - run.rows.len()));

    let mut lines: Vec<Line<'_>> = Vec::new();
    for run in runs {
        for row in &run.rows {
            let cell = ((Column::of(run), run.server.as_str()), row);
            match lines.iter_mut().find(|line| line.suite == run.suite && line.name == row.name) {
                Some(line) => line.cells.extend([cell]),
                None => lines.push(Line { suite: run.suite, name: &row.name, cells: BTreeMap::from([cell]) }),
            }
        }
    }
    lines
}

fn columns(runs: &[SuiteRun]) -> Vec<Column> {
    Vec::from_iter(BTreeSet::from_iter(runs.iter().map(Column::of)))
}

fn origins(runs: &[SuiteRun]) -> String {
    let mut by_origin: BTreeMap<(&str, &str), BTreeMap<Column, BTreeSet<Suite>>> = BTreeMap::new();
    for run in runs {
        by_origin.entry((&run.commit, &run.machine)).or_default().entry(Column::of(run)).or_default().insert(run.suite);
    }

    let mut text = String::new();
    for ((commit, machine), columns) in &by_origin {
        text += &format!("- Commit {commit}, on {machine}.\n");
        if by_origin.len() > 1 {
            for (column, suites) in columns {
                let suites = Vec::from_iter(suites.iter().map(|suite| suite.name())).join(", ");
                text += &format!("  - {}: {suites}\n", column.title());
            }
        }
    }
    text
}

/// Empty if no row has both servers.
fn etcd_ahead(lines: &[Line<'_>], columns: &[Column]) -> String {
    let mut ratios = Vec::new();
    for &column in columns {
        ratios.extend(lines.iter().filter_map(|line| Some((column, line, line.ratio(column, Kind::Etcd)?))));
    }
    if ratios.is_empty() {
        return String::new();
    }

    ratios.retain(|(.., ratio)| *ratio > 1.0);
    if ratios.is_empty() {
        return "In no row.\n".to_owned();
    }
    ratios
        .sort_by(|(column, _, ratio), (other_column, _, other)| column.cmp(other_column).then(other.total_cmp(ratio)));
    let mut text = header("row", &["servers", "Sternpost, ms", "etcd, ms", "ratio"]);
    for (column, line, ratio) in ratios {
        let [ours, etcd] = [Kind::Sternpost, Kind::Etcd].map(|server| line.time_text(column, server));
        text += &line.markdown(&[column.title(), ours, etcd, ratio_text(ratio)]);
    }
    text
}

fn failures(lines: &[Line<'_>]) -> String {
    let mut text = String::new();
    for line in lines {
        for ((column, server), row) in &line.cells {
            if let Some(failure) = &row.failure {
                let failure = failure.replace(['`', '\n'], " ");
                text += &format!("- `{}`, {server}, {}: `{failure}`\n", line.name, column.title());
            }
        }
    }
    text
}

/// A table for each suite, and another for its rows that etcd lacks.
fn tables(lines: &[Line<'_>], runs: &[SuiteRun], through_follower: bool) -> String {
    let mut columns = columns(runs);
    columns.retain(|column| column.through_follower == through_follower);
    let has = |line: &Line<'_>, server| columns.iter().any(|&column| line.cell(column, server).is_some());

    let mut groups: BTreeMap<(Suite, bool), Vec<&Line<'_>>> = BTreeMap::new();
    for line in lines.iter().filter(|line| line.cells.keys().any(|(column, _)| columns.contains(column))) {
        groups.entry((line.suite, !has(line, Kind::Etcd))).or_default().push(line);
    }

    let mut tables = Vec::new();
    for ((suite, lacks_etcd), lines) in groups {
        let mut others = vec![Kind::Etcd, Kind::Before];
        others.retain(|&other| lines.iter().any(|line| has(line, other)));
        let title = format!("{}{}", suite.name(), if lacks_etcd { ", without etcd" } else { "" });
        tables.push(table(&title, &lines, &columns, &others));
    }
    tables.join("\n")
}

/// The times at each size, and the memory at the largest.
fn table(title: &str, lines: &[&Line<'_>], columns: &[Column], others: &[Kind]) -> String {
    let mut headings = Vec::new();
    for column in columns {
        headings.push(format!("{}, ms", column.size()));
        headings.extend(others.iter().flat_map(|other| [format!("{}, ms", other.name()), "ratio".to_owned()]));
    }
    headings.push("added MiB".to_owned());
    headings.extend(others.iter().map(|other| format!("{}, MiB", other.name())));

    let mut text = header(title, &Vec::from_iter(headings.iter().map(String::as_str)));
    for line in lines {
        let mut cells = Vec::new();
        for &column in columns {
            cells.push(line.time_text(column, Kind::Sternpost));
            cells.extend(
                others.iter().flat_map(|&other| [line.time_text(column, other), line.ratio_text(column, other)]),
            );
        }
        let largest = *columns.last().expect("a line has a column");
        cells.extend([Kind::Sternpost].iter().chain(others).map(|&server| line.memory_text(largest, server)));
        text += &line.markdown(&cells);
    }
    text
}

fn header(first: &str, headings: &[&str]) -> String {
    format!("| {first} | {} |\n|---|{}\n", headings.join(" | "), "--:|".repeat(headings.len()))
}

fn ratio_text(ratio: f64) -> String {
    if ratio < 0.01 { "< 0.01".to_owned() } else { format!("{ratio:.2}") }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::calls::results::{self, Cost};

    /// A row without a time has failed.
    fn run(server: &str, rows: &[(&str, Option<f64>)]) -> SuiteRun {
        let row = |&(name, cpu_ms): &(&str, Option<f64>)| match cpu_ms {
            Some(cpu_ms) => TimedRow { name: name.into(), cost: Some(Cost { cpu_ms, added_mib: 1.0 }), failure: None },
            None => TimedRow::failed(name.into(), &"3 keys instead of 4".into()),
        };
        SuiteRun {
            suite: Suite::Small,
            server: server.into(),
            keys: 1000,
            through_follower: false,
            commit: "c".into(),
            machine: "m".into(),
            rows: rows.iter().map(row).collect(),
        }
    }

    fn published() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../calls.jsonl")
    }

    #[test]
    fn the_published_page_is_that_of_the_results() {
        let page = fs::read_to_string(path_for(&published()).unwrap()).unwrap();
        assert!(page == render(&record::read(&published()).unwrap()), "run `benches/run calls --page-only`");
    }

    #[test]
    fn the_mean_is_geometric_and_only_slower_rows_are_listed() {
        let page = render(&[
            run("sternpost", &[("fast", Some(10.0)), ("slow", Some(200.0)), ("own", Some(5.0))]),
            run("etcd", &[("fast", Some(80.0)), ("slow", Some(100.0))]),
        ]);

        assert!(page.contains("| single server, 1,000 keys | etcd | 2 | 0.50 | 1 | 0 |"), "{page}");
        assert!(page.contains("| `slow` | single server, 1,000 keys | 200 | 100 | 2.00 |"), "{page}");
        assert!(!page.contains("| `fast` | single server"), "{page}");
        assert!(page.contains("| `own` | 5.0 | 1 |"), "{page}");
    }

    #[test]
    fn a_failed_row_has_no_ratio_and_is_named() {
        let page = render(&[
            run("sternpost", &[("good", Some(10.0)), ("bad", None)]),
            run("etcd", &[("good", Some(20.0)), ("bad", Some(20.0))]),
        ]);

        assert!(page.contains("| etcd | 1 | 0.50 | 0 | 1 |"), "{page}");
        assert!(page.contains("| `bad` | failed | 20 |  |"), "{page}");
        assert!(page.contains("- `bad`, sternpost, single server, 1,000 keys: `3 keys instead of 4`"), "{page}");
    }

    #[test]
    fn a_repeated_row_replaces_its_figure_and_a_repeated_suite_all() {
        let mut runs =
            vec![run("sternpost", &[("a", Some(10.0)), ("b", Some(20.0))]), run("etcd", &[("a", Some(60.0))])];

        results::merge(&mut runs, run("sternpost", &[("a", Some(30.0))]), false);
        let page = render(&runs);
        assert!(page.contains("| `a` | 30 | 60 | 0.50 |") && page.contains("| `b` | 20 |"), "{page}");

        results::merge(&mut runs, run("sternpost", &[("a", Some(15.0))]), true);
        let page = render(&runs);
        assert!(page.contains("| `a` | 15 | 60 | 0.25 |") && !page.contains("`b`"), "{page}");
    }

    #[test]
    fn no_other_page_is_overwritten() {
        assert!(path_for(&published().with_file_name("workload.jsonl")).is_err());
        assert!(path_for(&published().with_extension("md")).is_err());
    }
}
