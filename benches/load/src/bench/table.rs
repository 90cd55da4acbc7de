//! Renders the newest run of each row: the whole table for `benches/README.md`, and the headline for the README.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::Failure;
use crate::bench::record::{self, Record};
use crate::bench::table_lines::{CLUSTER, Line, Role, SECTIONS, Section};
use crate::calls::CallsMean;

const BEGIN: &str = "<!-- measured -->";
const END: &str = "<!-- end of measured -->";
/// A cluster is held if the p99 of its writes and events stays below Kubernetes' objective for an API call.
const HELD_P99_MS: f64 = 1000.0;
/// Clusters use TLS, with which etcd is fastest as `etcd-apart`.
const CLUSTER_SERVERS: [&str; 2] = ["sternpost", "etcd-apart"];

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The results.
    #[arg(long, default_value = "benches/results.jsonl")]
    results: PathBuf,
    /// The results of `load calls`, whose mean is a headline figure.
    #[arg(long, default_value = "benches/calls.jsonl")]
    calls: PathBuf,
    /// The page that gets the whole table, between two marks.
    #[arg(long, default_value = "benches/README.md")]
    page: PathBuf,
    /// The page that gets the headline figures, between the same marks.
    #[arg(long, default_value = "README.md")]
    front_page: PathBuf,
    /// Prints the whole table instead.
    #[arg(long)]
    print: bool,
    /// Prints every figure of every row instead, for the servers `sternpost`, `before` and etcd.
    #[arg(long, conflicts_with = "print")]
    compare: bool,
}

/// Median and spread of one figure over the rounds.
#[derive(Clone, Copy, Debug)]
struct Summary {
    median: f64,
    least: f64,
    most: f64,
    rounds: usize,
}

/// The rounds of one row in one run, summed up by server and figure.
struct Measured<'a> {
    figures: BTreeMap<(&'a str, &'a str), Summary>,
    /// The servers with a round that has no figures. The median of their other rounds would flatter them.
    failed: BTreeSet<&'a str>,
}

/// What was measured, and where.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RowOrigin {
    program: String,
    machine: String,
}

impl RowOrigin {
    fn of(record: &Record) -> RowOrigin {
        let program = match &record.build {
            Some(build) => format!("Commit {}, {build} build", record.commit),
            None => format!("Commit {}", record.commit),
        };
        RowOrigin { program, machine: record.machine.clone() }
    }
}

/// Prints the table, or writes the tables into their pages.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let records: Vec<Record> = record::read(&arguments.results)?;
    if arguments.compare {
        print!("{}", comparison(&records));
        return Ok(());
    }
    if sections(&records).iter().all(|section| newest_rounds(&records, section.row).is_empty()) {
        return Err(format!("{} has no row of the table", arguments.results.display()).into());
    }
    if arguments.print {
        print!("{}", whole_table(&records));
        return Ok(());
    }
    for (page, text) in pages(&records, arguments)? {
        fs::write(page, text)?;
    }
    Ok(())
}

/// Each page, and its whole text with its table.
fn pages<'a>(records: &[Record], arguments: &'a Arguments) -> Result<[(&'a Path, String); 2], Failure> {
    let calls = CallsMean::read(&arguments.calls)?;
    Ok([
        (&arguments.page, with_table(&arguments.page, &whole_table(records))?),
        (&arguments.front_page, with_table(&arguments.front_page, &front_table(records, calls.as_ref()))?),
    ])
}

/// One line for a round that has just ended.
pub(crate) fn print_round(record: &Record) {
    let mut line = format!("{:<16} {:<9} {}", record.row, record.server, record.round);
    for (name, value) in &record.figures {
        line += &format!("  {name} {value:.2}");
    }
    if let Some(missing) = &record.missing {
        line += &format!("  no figures: {missing}");
    }
    println!("{line}");
}

/// The text of a page, with this table between its marks.
fn with_table(page: &Path, table: &str) -> Result<String, Failure> {
    let text = fs::read_to_string(page).map_err(|error| format!("{}: {error}", page.display()))?;
    let unmarked = || format!("{} has no {BEGIN} before {END}", page.display());
    let (before, rest) = text.split_once(BEGIN).ok_or_else(unmarked)?;
    let (_, after) = rest.split_once(END).ok_or_else(unmarked)?;
    Ok(format!("{before}{BEGIN}\n\n{table}\n{END}{after}"))
}

/// The rows `cluster-NODES` that have results, by their nodes.
fn clusters(records: &[Record]) -> BTreeMap<u32, &str> {
    let rows = records.iter().map(|record| record.row.as_str());
    rows.filter_map(|row| Some((row.strip_prefix("cluster-")?.parse().ok()?, row))).collect()
}

fn sections(records: &[Record]) -> Vec<Section<'_>> {
    let cluster = |row| Section { row, title: "all objects of so many nodes, on three members", lines: CLUSTER };
    clusters(records).into_values().map(cluster).chain(SECTIONS.iter().copied()).collect()
}

fn whole_table(records: &[Record]) -> String {
    let sections = sections(records);
    let mut text = String::from("| work | figure | Sternpost | etcd | kine | Sternpost ÷ etcd |\n");
    text += "|---|---|--:|--:|--:|--:|\n";
    for section in &sections {
        let measured = Measured::newest(records, section.row);
        let mut title = format!("`{}`: {}", section.row, section.title);
        for Line { figure, heading, role } in section.lines.iter().filter(|line| measured.shows(line.figure)) {
            let best = measured.best_etcd(figure);
            let [ours, etcd, kine] =
                ["sternpost", best, "kine"].map(|server| measured.cell(server, figure, Summary::with_spread));
            let ratio = if *role == Role::Context { String::new() } else { measured.ratio(best, figure) };
            let title = std::mem::take(&mut title);
            text += &format!("| {title} | {heading} | {ours} | {etcd} | {kine} | {ratio} |\n");
        }
    }

    text += "\n";
    for (origin, rows) in rows_by_origin(records, &sections) {
        let rows = if rows.len() == sections.len() { "all rows".to_owned() } else { rows.join(", ") };
        text += &format!("- {}, on {}: {rows}.\n", origin.program, origin.machine);
    }
    for record in sections.iter().flat_map(|section| newest_rounds(records, section.row)) {
        if let Some(reason) = &record.missing {
            text += &format!("- {} failed in `{}`: {reason}.\n", record.server, record.row);
        }
    }
    text
}

/// The names of the rows that have results, as code.
fn rows_by_origin(records: &[Record], sections: &[Section<'_>]) -> BTreeMap<RowOrigin, Vec<String>> {
    let mut groups: BTreeMap<RowOrigin, Vec<String>> = BTreeMap::new();
    for section in sections {
        for origin in BTreeSet::from_iter(newest_rounds(records, section.row).into_iter().map(RowOrigin::of)) {
            groups.entry(origin).or_default().push(format!("`{}`", section.row));
        }
    }
    groups
}

/// The headline: the largest cluster that both servers finish, the largest that each holds, and the mean of all calls.
/// It has ratios, because a time differs fivefold between machines.
fn front_table(records: &[Record], calls: Option<&CallsMean>) -> String {
    let mut text = String::from("| work | figure | Sternpost | etcd |\n|---|---|--:|--:|\n");
    let clusters = clusters(records);
    let mut runs = clusters.iter().map(|(&nodes, row)| (nodes, Measured::newest(records, row)));
    if let Some((nodes, measured)) = runs.rfind(|(_, measured)| measured.pair("etcd-apart", "p99_ms").is_some()) {
        let mut title = format!("{} nodes", grouped(nodes.into(), 0));
        for Line { figure, heading, .. } in CLUSTER.iter().filter(|line| line.role == Role::Headline) {
            let (name, _unit) = heading.rsplit_once(", ").expect("a headline's heading ends with its unit");
            let ratio = measured.ratio(measured.best_etcd(figure), figure);
            let title = std::mem::take(&mut title);
            text += &format!("| {title} | relative {name} | {ratio} | 1.00 |\n");
        }
    }

    if !clusters.is_empty() {
        let [ours, etcd] = CLUSTER_SERVERS.map(|server| largest_held(records, server));
        text += &format!("| largest cluster held, of those tried | nodes | {ours} | {etcd} |\n");
    }
    if let Some(CallsMean { rows, keys, ratio, .. }) = calls {
        let title = format!("{rows} kinds of call, one server, {} keys", grouped(*keys as f64, 0));
        text += &format!("| {title} | relative CPU time, geometric mean | {ratio:.2} | 1.00 |\n");
    }
    text
}

/// The nodes of the last cluster before the first that a server does not hold.
fn largest_held(records: &[Record], server: &str) -> String {
    let mut held = None;
    for (nodes, row) in clusters(records) {
        let measured = Measured::newest(records, row);
        let nodes = grouped(nodes.into(), 0);
        let is_fast = |figure| measured.median(server, figure).is_some_and(|p99| p99 < HELD_P99_MS);
        if is_fast("p99_ms") && is_fast("event_p99_ms") {
            held = Some(nodes);
        } else if newest_rounds(records, row).iter().any(|record| record.server == server) {
            return held.unwrap_or_else(|| format!("below {nodes}"));
        }
    }
    held.map(|nodes| format!("{nodes} or more")).unwrap_or_default()
}

/// All figures of all rows, with the ratios to `before` and to etcd at its best.
fn comparison(records: &[Record]) -> String {
    let mut text = String::from("| row | figure | Sternpost | before | etcd | ÷ before | ÷ etcd |\n");
    text += "|---|---|--:|--:|--:|--:|--:|\n";
    for row in BTreeSet::from_iter(records.iter().map(|record| record.row.as_str())) {
        let measured = Measured::newest(records, row);
        let mut figures = BTreeSet::from_iter(measured.figures.keys().map(|(_, figure)| *figure));
        if figures.is_empty() {
            figures.insert("all");
        }

        for figure in figures {
            let others = ["before", measured.best_etcd(figure)];
            let ours = measured.cell("sternpost", figure, Summary::with_spread);
            let theirs = others.map(|server| measured.cell(server, figure, Summary::with_spread)).join(" | ");
            let ratios = others.map(|server| measured.ratio(server, figure)).join(" | ");
            text += &format!("| {row} | {figure} | {ours} | {theirs} | {ratios} |\n");
        }
    }
    text
}

/// The rounds of the newest run of a row.
fn newest_rounds<'a>(records: &'a [Record], row: &str) -> Vec<&'a Record> {
    let of_row = || records.iter().filter(|record| record.row == row);
    let newest = of_row().map(|record| &record.run).max();
    of_row().filter(|record| Some(&record.run) == newest).collect()
}

impl<'a> Measured<'a> {
    fn newest(records: &'a [Record], row: &str) -> Measured<'a> {
        let rounds = newest_rounds(records, row);
        let failed: BTreeSet<&str> =
            rounds.iter().filter(|record| record.missing.is_some()).map(|record| record.server.as_str()).collect();

        let mut values: BTreeMap<(&str, &str), Vec<f64>> = BTreeMap::new();
        for record in rounds.iter().filter(|record| !failed.contains(record.server.as_str())) {
            for (name, value) in &record.figures {
                values.entry((&record.server, name)).or_default().push(*value);
            }
        }
        Measured { figures: values.into_iter().map(|(key, values)| (key, Summary::of(values))).collect(), failed }
    }

    /// True if a server has the figure, or has failed to give it.
    fn shows(&self, figure: &str) -> bool {
        !self.failed.is_empty() || self.figures.keys().any(|(_, name)| *name == figure)
    }

    fn cell(&self, server: &str, figure: &str, text: fn(Summary) -> String) -> String {
        if self.failed.contains(server) {
            return "failed".to_owned();
        }
        self.figures.get(&(server, figure)).copied().map(text).unwrap_or_default()
    }

    fn median(&self, server: &str, figure: &str) -> Option<f64> {
        Some(self.figures.get(&(server, figure))?.median)
    }

    /// The server that stands for etcd's best setting: with its default flags, or with a separate HTTP port.
    fn best_etcd(&self, figure: &str) -> &'static str {
        match (self.median("etcd-apart", figure), self.median("etcd", figure)) {
            (Some(apart), Some(default)) if is_better(figure, apart, default) => "etcd-apart",
            (_, None) if self.median("etcd-apart", figure).is_some() || self.failed.contains("etcd-apart") => {
                "etcd-apart"
            }
            _ => "etcd",
        }
    }

    /// Sternpost's median, and that of another server.
    fn pair(&self, server: &str, figure: &str) -> Option<(f64, f64)> {
        self.median("sternpost", figure).zip(self.median(server, figure))
    }

    fn ratio(&self, server: &str, figure: &str) -> String {
        match self.pair(server, figure).filter(|(_, theirs)| *theirs > 0.0).map(|(ours, theirs)| ours / theirs) {
            Some(ratio) if ratio < 0.01 => "< 0.01".to_owned(),
            Some(ratio) => format!("{ratio:.2}"),
            None => String::new(),
        }
    }
}

/// More is better for a rate and for a capacity, and less for any other figure.
fn is_better(figure: &str, value: f64, other: f64) -> bool {
    if figure.ends_with("rate") || figure.ends_with("_nodes") { value > other } else { value < other }
}

impl Summary {
    fn of(mut values: Vec<f64>) -> Summary {
        values.sort_by(f64::total_cmp);
        let at = |index: usize| values.get(index).copied().unwrap_or(f64::NAN);
        let last = values.len().saturating_sub(1);
        let median = (at(last / 2) + at(last.div_ceil(2))) / 2.0;
        Summary { median, least: at(0), most: at(last), rounds: values.len() }
    }

    fn digits(self) -> usize {
        if self.median < 10.0 { 2 } else { 0 }
    }

    fn rounded(self) -> String {
        grouped(self.median, self.digits())
    }

    fn with_spread(self) -> String {
        if self.rounds == 1 {
            return self.rounded();
        }
        format!("{} [{}–{}]", self.rounded(), grouped(self.least, self.digits()), grouped(self.most, self.digits()))
    }
}

/// With a comma between thousands.
pub(crate) fn grouped(number: f64, digits: usize) -> String {
    let text = format!("{number:.digits$}");
    let (whole, fraction) = text.split_once('.').map_or((text.as_str(), None), |(whole, rest)| (whole, Some(rest)));
    let mut grouped = String::new();
    for (index, digit) in whole.chars().enumerate() {
        let left = whole.len() - index;
        if index > 0 && left.is_multiple_of(3) && !grouped.ends_with('-') {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    fraction.map_or(grouped.clone(), |fraction| format!("{grouped}.{fraction}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn published() -> Arguments {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        Arguments {
            results: root.join("benches/results.jsonl"),
            calls: root.join("benches/calls.jsonl"),
            page: root.join("benches/README.md"),
            front_page: root.join("README.md"),
            print: false,
            compare: false,
        }
    }

    fn round(server: &str, rate: Option<f64>) -> Record {
        let line = r#"{"run":"1","commit":"c","machine":"m","row":"tls-cas","server":"","round":1,"scale":1,"seed":1,
            "bytes_by":"","load_average":0,"figures":{}}"#;
        Record {
            server: server.to_owned(),
            figures: rate.map(|rate| ("rate".to_owned(), rate)).into_iter().collect(),
            missing: rate.is_none().then(|| "ended".to_owned()),
            ..serde_json::from_str(line).unwrap()
        }
    }

    #[test]
    fn the_published_tables_are_those_of_the_results() {
        let arguments = published();
        for (page, expected) in pages(&record::read(&arguments.results).unwrap(), &arguments).unwrap() {
            let found = fs::read_to_string(page).unwrap();
            assert!(found == expected, "{} differs from the results: run `benches/run table`", page.display());
        }
    }

    #[test]
    fn each_published_figure_has_three_rounds_of_one_commit() {
        let records = record::read(&published().results).unwrap();
        for section in SECTIONS {
            let rounds = newest_rounds(&records, section.row);
            let origins = BTreeSet::from_iter(rounds.iter().copied().map(RowOrigin::of));
            assert_eq!(origins.len(), 1, "{}", section.row);
            assert!(rounds.iter().all(|record| record.build.is_some() && !record.commit.ends_with('+')));

            let of = |server: &str| rounds.iter().filter(|record| record.server == server).count();
            // A search for the capacity has several steps, and repeats those that fail.
            let needed = if section.row.starts_with("capacity") { 1 } else { 3 };
            assert!(rounds.iter().all(|record| of(&record.server) >= needed), "{}", section.row);

            let measured = Measured::newest(&records, section.row);
            for Line { figure, .. } in section.lines {
                assert!(measured.median("sternpost", figure).is_some(), "{figure} of {}", section.row);
            }
        }
    }

    /// A cluster is a single run of several minutes, which a server may fail.
    #[test]
    fn the_headline_has_single_runs_of_one_commit_on_one_machine() {
        let records = record::read(&published().results).unwrap();
        let mut origins = CallsMean::read(&published().calls).unwrap().unwrap().origins;
        let mut etcd_has_failed = false;
        for row in clusters(&records).into_values() {
            let rounds = newest_rounds(&records, row);
            origins.extend(rounds.iter().map(|record| (record.commit.clone(), record.machine.clone())));

            let servers = Vec::from_iter(rounds.iter().map(|record| record.server.as_str()));
            assert!(servers == CLUSTER_SERVERS || (servers == ["sternpost"] && etcd_has_failed), "{row}: {servers:?}");
            etcd_has_failed |= Measured::newest(&records, row).failed.contains("etcd-apart");
        }

        assert_eq!(origins.len(), 1, "measure the clusters and the calls without a commit in between: {origins:?}");
        assert!(origins.iter().all(|(commit, _)| !commit.ends_with('+')), "{origins:?}");
    }

    #[test]
    fn each_published_rate_of_writes_includes_flushes() {
        let records = record::read(&published().results).unwrap();
        let has_rate = |section: &&Section<'_>| section.lines.iter().any(|line| line.figure == "rate");

        for section in SECTIONS.iter().filter(has_rate).filter(|section| !section.row.ends_with("-get")) {
            let flushes = Measured::newest(&records, section.row).figures.get(&("sternpost", "flushes")).copied();
            assert!(flushes.is_some_and(|flushes| flushes.least >= 2.0), "{}: {flushes:?}", section.row);
        }
    }

    #[test]
    fn a_figure_is_the_median_and_a_failed_round_leaves_none() {
        let mut records = Vec::from([30.0, 90.0, 20.0].map(|rate| round("sternpost", Some(rate))));
        records.push(round("etcd", Some(60.0)));
        assert!(whole_table(&records).contains("| requests/s | 30 [20–90] | 60 |  | 0.50 |"));

        records.push(round("etcd", None));
        assert!(whole_table(&records).contains("| requests/s | 30 [20–90] | failed |  |  |"));
        assert!(whole_table(&records).contains("- etcd failed in `tls-cas`: ended.\n"));
    }

    #[test]
    fn the_whole_table_names_the_build_of_each_row() {
        let record = Record { build: Some("packaged".to_owned()), ..round("sternpost", Some(1.0)) };
        assert!(whole_table(&[record]).contains("- Commit c, packaged build, on m: `tls-cas`.\n"));
    }

    fn cluster(nodes: u32, server: &str, p99_ms: Option<f64>) -> Record {
        let figures = p99_ms.into_iter().flat_map(|p99| ["p99_ms", "event_p99_ms"].map(|name| (name.to_owned(), p99)));
        Record { row: format!("cluster-{nodes}"), figures: figures.collect(), ..round(server, p99_ms) }
    }

    #[test]
    fn the_largest_cluster_held_precedes_the_first_that_is_slow_or_fails() {
        let mut records = vec![
            cluster(10_000, "sternpost", Some(40.0)),
            cluster(10_000, "etcd-apart", None),
            cluster(15_000, "sternpost", Some(900.0)),
        ];
        assert!(front_table(&records, None).contains("| nodes | 15,000 or more | below 10,000 |"));

        records.extend([cluster(5000, "sternpost", Some(45.0)), cluster(5000, "etcd-apart", Some(90.0))]);
        records.extend([cluster(2500, "sternpost", Some(9.0)), cluster(2500, "etcd-apart", Some(10.0))]);
        records.push(cluster(20_000, "sternpost", Some(1100.0)));
        let table = front_table(&records, None);
        assert!(table.contains("| nodes | 15,000 | 5,000 |"), "{table}");
        assert!(table.contains("| 5,000 nodes | relative p99 of writes | 0.50 | 1.00 |"), "{table}");
        assert!(!table.contains("10,000 nodes") && !table.contains("2,500"), "{table}");
        assert!(!table.contains("20,000") && whole_table(&records).contains("`cluster-20000`"), "{table}");
    }

    #[test]
    fn a_comparison_has_the_ratios_to_both_other_servers() {
        let records =
            [("sternpost", 30.0), ("before", 20.0), ("etcd", 60.0)].map(|(name, rate)| round(name, Some(rate)));
        let expected = "| tls-cas | rate | 30 | 20 | 60 | 1.50 | 0.50 |";
        assert!(comparison(&records).contains(expected));

        assert!(comparison(&[round("before", None)]).contains("| tls-cas | all |  | failed |"));
    }

    #[test]
    fn the_pages_name_every_figure_in_which_etcd_is_ahead() {
        let records = record::read(&published().results).unwrap();
        let mut behind = Vec::new();
        for section in sections(&records) {
            let measured = Measured::newest(&records, section.row);
            for Line { figure, .. } in section.lines.iter().filter(|line| line.role != Role::Context) {
                let pair = measured.pair(measured.best_etcd(figure), figure);
                let lost = pair.filter(|(ours, theirs)| is_better(figure, *theirs, *ours));
                behind.extend(lost.map(|(ours, theirs)| format!("{} {figure} {:.1}", section.row, ours / theirs)));
            }
        }

        let named = ["members peak_mib 2.0"];
        assert_eq!(behind, named, "rewrite \"etcd is ahead\" in README.md and benches/README.md, and this list");
    }
}
