//! Renders the newest run of each row as tables: all figures, and a selection for each README.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::Failure;
use crate::bench::record::{self, Record};
use crate::bench::rows::{GROUPS, Row};

const BEGIN: &str = "<!-- measured -->";
const END: &str = "<!-- end of measured -->";
const SERVERS: [&str; 6] = ["sternpost", "etcd", "etcd-apart", "kine", "floor", "disk"];
/// Figures that every row has columns for: name, heading, digits behind the point.
const COLUMNS: [(&str, &str, usize); 10] = [
    ("rate", "requests/s", 0),
    ("p50_ms", "p50 ms", 2),
    ("p99_ms", "p99 ms", 2),
    ("p999_ms", "p99.9 ms", 2),
    ("cpu_us", "CPU µs", 1),
    ("client_cpu_us", "client CPU µs", 1),
    ("written_bytes", "bytes written", 0),
    ("idle_mib", "MiB before", 1),
    ("peak_mib", "MiB at most", 1),
    ("other_cores", "other cores", 2),
];

/// The headings of other figures in the short tables.
const HEADINGS: [(&str, &str); 7] = [
    ("items_rate", "objects/s"),
    ("values_gb", "GB of values"),
    ("file_bytes_per_pod", "bytes per pod"),
    ("longest_put_ms", "longest put, ms"),
    ("heap_mib", "MiB of heap"),
    ("defrag_longest_put_ms", "longest put during defrag, ms"),
    ("ready_s", "s after a kill"),
];

/// One line of a short table: title, row, figure.
type Headline = (&'static str, &'static str, &'static str);

/// The table of the project's README. It includes the rows of [`HEADLINES`] in which etcd is ahead.
const FRONT_HEADLINES: &[Headline] = &[
    ("put 1 KiB, mutual TLS", "tls-put", "rate"),
    ("get 1 KiB, mutual TLS", "tls-get", "rate"),
    ("compare-and-swap 1 KiB, mutual TLS", "tls-cas", "rate"),
    ("database file after defrag, pods of 10 kB", "pods-disk", "file_bytes_per_pod"),
    ("one large node", "large", "values_gb"),
    ("", "large", "heap_mib"),
    ("", "large", "longest_put_ms"),
    ("", "large", "defrag_longest_put_ms"),
    ("", "large", "ready_s"),
    ("list 150,000 objects of 10 KiB in pages", "big-pages", "items_rate"),
    ("", "big-pages", "peak_mib"),
    ("the same, streamed", "big-stream", "items_rate"),
    ("the same, into a starting apiserver", "watch-cache", "items_rate"),
];

/// The table of `benches/README.md`.
const HEADLINES: &[Headline] = &[
    ("put 1 KiB, mutual TLS", "tls-put", "rate"),
    ("get 1 KiB, mutual TLS", "tls-get", "rate"),
    ("compare-and-swap 1 KiB, mutual TLS", "tls-cas", "rate"),
    ("put 1 KiB", "put-1k", "cpu_us"),
    ("get 1 KiB", "get-1k", "cpu_us"),
    ("compare-and-swap 1 KiB", "cas-1k", "cpu_us"),
    ("compare-and-swap 10 KiB", "cas-10k", "cpu_us"),
    ("", "cas-10k", "written_bytes"),
    ("compare-and-swap 30 KiB", "cas-30k", "cpu_us"),
    ("", "cas-30k", "written_bytes"),
    ("list 150,000 objects of 10 KiB in pages", "big-pages", "items_rate"),
    ("", "big-pages", "peak_mib"),
    ("the same, streamed", "big-stream", "items_rate"),
    ("the same, into a starting apiserver", "watch-cache", "items_rate"),
    ("`benchmark txn-mixed`, 100,000 keys", "txn-mixed", "rate"),
    ("Kubernetes mix, 10 minutes", "cluster", "cpu_us"),
    ("", "cluster", "written_bytes"),
    ("one client, one put", "put-1", "p50_ms"),
    ("leases of ten nodes, 15 minutes", "node-leases", "written_bytes"),
];

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The results.
    #[arg(long, default_value = "benches/results.jsonl")]
    results: PathBuf,
    /// The page that gets the short table, between two marks. All figures go to a page beside the results.
    #[arg(long, default_value = "benches/README.md")]
    page: PathBuf,
    /// The page that gets the shortest table, between the same marks.
    #[arg(long, default_value = "README.md")]
    front_page: PathBuf,
    /// Prints the tables instead.
    #[arg(long)]
    print: bool,
}

/// Median and spread of one figure over the rounds.
#[derive(Clone, Copy, Debug)]
struct Summary {
    median: f64,
    /// Half of the distance between the least and the most, over the median.
    spread: f64,
}

/// The rounds of one row in one run, summed up by server and figure.
struct Measured<'a> {
    first: &'a Record,
    /// The most rounds that one server has. A run of several commands numbers its rounds more than once.
    rounds: usize,
    load: f64,
    figures: BTreeMap<(&'a str, &'a str), Summary>,
    missing: Vec<(&'a str, &'a str)>,
}

/// The rendered results.
struct Tables {
    front: String,
    short: String,
    all: String,
}

/// Prints the tables, or writes them into their pages.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let tables = Tables::of(&record::read(&arguments.results)?);
    if arguments.print {
        print!("{}\n{}", tables.short, tables.all);
        return Ok(());
    }
    for (page, text) in tables.pages(arguments)? {
        fs::write(page, text)?;
    }
    Ok(())
}

impl Tables {
    fn of(records: &[Record]) -> Tables {
        let rows = GROUPS.iter().flat_map(|group| group.rows);
        let measured: Vec<(&Row, Measured<'_>)> =
            rows.filter_map(|row| Some((row, Measured::newest(records, row.name)?))).collect();
        Tables {
            front: headlines(FRONT_HEADLINES, &measured),
            short: headlines(HEADLINES, &measured),
            all: [usual(&measured), further(&measured), circumstances(&measured)].join("\n"),
        }
    }

    /// Each page, and its whole text with these tables.
    fn pages(&self, arguments: &Arguments) -> Result<[(PathBuf, String); 3], Failure> {
        let head = "# All figures\n\nThe newest run of each row, written by `benches/run table`. [README.md](README.md) has the method.\nThe ratios here are against etcd with its default flags.";
        Ok([
            (arguments.results.with_extension("md"), format!("{head}\n\n{}", self.all)),
            (arguments.page.clone(), with_table(&arguments.page, &self.short)?),
            (arguments.front_page.clone(), with_table(&arguments.front_page, &self.front)?),
        ])
    }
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

fn headlines(lines: &[Headline], measured: &[(&Row, Measured<'_>)]) -> String {
    let mut text =
        String::from("| work | figure | Sternpost | etcd at its best (by default) | kine | Sternpost ÷ etcd |\n");
    text += "|---|---|--:|--:|--:|--:|\n";
    for &(title, name, figure) in lines {
        let Some((_, measured)) = measured.iter().find(|(row, _)| row.name == name) else { continue };
        let mut headings = COLUMNS.map(|(name, heading, _)| (name, heading)).into_iter().chain(HEADINGS);
        let unit = headings.find(|(name, _)| *name == figure).map_or(figure, |(_, heading)| heading);
        let of = |server| measured.median(server, figure).map(|value| grouped(value, if value < 10.0 { 2 } else { 0 }));
        let best = measured.best_etcd(figure);
        let [ours, mut etcd, kine] = ["sternpost", best, "kine"].map(|server| of(server).unwrap_or_default());
        let mut ratio = measured.ratio_to(best, figure);
        if best != "etcd" {
            etcd += &format!(" ({})", of("etcd").unwrap_or_default());
            ratio += &format!(" ({})", measured.ratio(figure));
        }
        text += &format!("| {title} | {unit} | {ours} | {etcd} | {kine} | {ratio} |\n");
    }
    text
}

impl<'a> Measured<'a> {
    /// The rounds of the newest run of a row.
    fn newest(records: &'a [Record], row: &str) -> Option<Measured<'a>> {
        let of_row = || records.iter().filter(|record| record.row == row);
        let newest = of_row().map(|record| &record.run).max()?;
        let rounds: Vec<&Record> = of_row().filter(|record| &record.run == newest).collect();
        let mut values: BTreeMap<(&str, &str), Vec<f64>> = BTreeMap::new();
        for record in &rounds {
            for (name, value) in &record.figures {
                values.entry((&record.server, name)).or_default().push(*value);
            }
        }
        let mut missing: Vec<_> =
            rounds.iter().filter_map(|record| Some((record.server.as_str(), record.missing.as_deref()?))).collect();
        missing.dedup();
        Some(Measured {
            first: rounds.first()?,
            rounds: SERVERS
                .iter()
                .map(|server| rounds.iter().filter(|record| record.server == *server).count())
                .max()?,
            load: rounds.iter().map(|record| record.load_average).fold(0.0, f64::max),
            figures: values.into_iter().map(|(key, values)| (key, Summary::of(values))).collect(),
            missing,
        })
    }

    fn median(&self, server: &str, figure: &str) -> Option<f64> {
        Some(self.figures.get(&(server, figure))?.median)
    }

    /// The server that stands for etcd's best setting: with its default flags, or with a separate HTTP port.
    fn best_etcd(&self, figure: &str) -> &'static str {
        match (self.median("etcd-apart", figure), self.median("etcd", figure)) {
            (Some(apart), Some(default)) if is_better(figure, apart, default) => "etcd-apart",
            _ => "etcd",
        }
    }

    /// Sternpost's figure over that of etcd with its default flags.
    fn ratio(&self, figure: &str) -> String {
        self.ratio_to("etcd", figure)
    }

    fn ratio_to(&self, server: &str, figure: &str) -> String {
        match (self.median("sternpost", figure), self.median(server, figure)) {
            (Some(ours), Some(theirs)) if theirs > 0.0 => format!("{:.2}", ours / theirs),
            _ => String::new(),
        }
    }
}

/// More is better for a rate, and less for any other figure.
fn is_better(figure: &str, value: f64, other: f64) -> bool {
    if figure.ends_with("rate") { value > other } else { value < other }
}

impl Summary {
    fn of(mut values: Vec<f64>) -> Summary {
        values.sort_by(f64::total_cmp);
        let at = |index: usize| values.get(index).copied().unwrap_or(f64::NAN);
        let last = values.len().saturating_sub(1);
        let median = (at(last / 2) + at(last.div_ceil(2))) / 2.0;
        let spread = if median == 0.0 { 0.0 } else { (at(last) - at(0)) / 2.0 / median };
        Summary { median, spread }
    }

    fn text(&self, digits: usize) -> String {
        let spread = self.spread * 100.0;
        let spread = if spread < 0.5 { String::new() } else { format!(" ±{spread:.0} %") };
        grouped(self.median, digits) + &spread
    }
}

/// With a comma between thousands.
fn grouped(number: f64, digits: usize) -> String {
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

fn usual(measured: &[(&Row, Measured<'_>)]) -> String {
    let mut text = String::from("| row | server |");
    for (_, heading, _) in COLUMNS {
        text += &format!(" {heading} |");
    }
    text += &format!("\n|---|---|{}\n", "---|".repeat(COLUMNS.len()));
    for (row, measured) in measured {
        for server in SERVERS {
            if measured.figures.keys().any(|(of, _)| *of == server) {
                let cells = COLUMNS.map(|(figure, _, digits)| {
                    measured.figures.get(&(server, figure)).map_or(String::new(), |summary| summary.text(digits))
                });
                text += &format!("| {} | {server} | {} |\n", row.name, cells.join(" | "));
            }
        }
        let ratios = COLUMNS.map(|(figure, ..)| measured.ratio(figure));
        if ratios.iter().any(|ratio| !ratio.is_empty()) {
            text += &format!("| {} | **ratio** | {} |\n", row.name, ratios.join(" | "));
        }
        for (server, reason) in &measured.missing {
            text += &format!("| {} | {server} | {reason} |{}\n", row.name, " |".repeat(COLUMNS.len() - 1));
        }
    }
    text
}

/// Figures that only some rows have.
fn further(measured: &[(&Row, Measured<'_>)]) -> String {
    let mut text = String::from("| row | figure | sternpost | etcd | ratio |\n|---|---|---|---|---|\n");
    for (row, measured) in measured {
        let mut names: Vec<&str> = measured.figures.keys().map(|(_, name)| *name).collect();
        names.sort_unstable();
        names.dedup();
        names.retain(|name| {
            !COLUMNS.iter().any(|(column, ..)| column == name) && !["requests", "seconds"].contains(name)
        });
        for name in names {
            let of = |server| measured.figures.get(&(server, name)).map_or(String::new(), |summary| summary.text(2));
            let other = if name.starts_with("prewritten") { of("disk") } else { of("sternpost") };
            text += &format!("| {} | {name} | {other} | {} | {} |\n", row.name, of("etcd"), measured.ratio(name));
        }
    }
    text
}

fn circumstances(measured: &[(&Row, Measured<'_>)]) -> String {
    let mut text = String::from("| row | run | commit | rounds | scale | seed | bytes by | load before | machine |\n");
    text += "|---|---|---|---|---|---|---|---|---|\n";
    for (row, measured) in measured {
        let Record { run, commit, scale, seed, bytes_by, machine, .. } = measured.first;
        let (rounds, load) = (measured.rounds, measured.load);
        text += &format!(
            "| {} | {run} | {commit} | {rounds} | {scale} | {seed} | {bytes_by} | {load:.2} | {machine} |\n",
            row.name
        );
    }
    text
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn published() -> Arguments {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        Arguments {
            results: root.join("benches/results.jsonl"),
            page: root.join("benches/README.md"),
            front_page: root.join("README.md"),
            print: false,
        }
    }

    #[test]
    fn the_published_tables_are_those_of_the_results() {
        let arguments = published();
        let tables = Tables::of(&record::read(&arguments.results).unwrap());
        for (page, expected) in tables.pages(&arguments).unwrap() {
            let found = fs::read_to_string(&page).unwrap();
            assert!(found == expected, "{} differs from the results: run `benches/run table`", page.display());
        }
    }

    #[test]
    fn the_front_page_has_every_headline_in_which_etcd_is_ahead() {
        let records = record::read(&published().results).unwrap();
        for &(_, row, figure) in HEADLINES {
            let measured = Measured::newest(&records, row).unwrap();
            let ours = measured.median("sternpost", figure).unwrap();
            let theirs = measured.median(measured.best_etcd(figure), figure).unwrap();
            let etcd_is_ahead = is_better(figure, theirs, ours);
            let is_shown = FRONT_HEADLINES.iter().any(|line| line.1 == row && line.2 == figure);
            assert!(is_shown || !etcd_is_ahead, "etcd is ahead in {figure} of {row}: add it to FRONT_HEADLINES");
        }
    }
}
