//! Gives the library, plain redb and fjall the same work, and prints a table: `cargo bench -p engines --features fjall`.

mod data;
#[cfg(feature = "fjall")]
mod on_fjall;
mod on_redb;
mod on_sternpost;
mod puts;
mod reads;

use std::collections::HashSet;
use std::hint::black_box;
use std::path::Path;

use data::{DataSet, KeyShape, Pod, Values};
use reads::{Stored, Timing};

type Failure = Box<dyn std::error::Error + Send + Sync>;
type Pair = (Vec<u8>, Vec<u8>);
/// Opens a store with a cache of so many bytes.
type Open = fn(&Path, usize) -> Result<Box<dyn Engine>, Failure>;
/// Receives a key and its value.
type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<(), Failure>;

const USAGE: &str = "the arguments are --values=BYTES|pods,... --keys=N --key-shape=paths|hashes|long|numbers \
                     --cache-mib=N --rounds=N --no-puts --also-uncached";
const FILL_BATCH: usize = 1000;
/// The size of the values whose puts are timed.
const PUT_BYTES: usize = 256;

const ENGINES: &[(&str, Open)] = &[
    ("Sternpost", on_sternpost::open),
    ("redb", on_redb::open),
    #[cfg(feature = "fjall")]
    ("fjall", on_fjall::open),
];

/// An ordered store of bytes.
trait Engine: Sync {
    /// Stores all pairs, perhaps not durably.
    fn load(&self, pairs: &[Pair]) -> Result<(), Failure>;
    /// Moves everything from write buffers into the engine's tables on the disk.
    fn flush(&self) -> Result<(), Failure>;
    /// Returns after an fsync has made the pair durable.
    fn put(&self, key: Vec<u8>, value: Vec<u8>) -> Result<(), Failure>;
    /// Reads the newest value of a key that must exist.
    fn get(&self, key: &[u8], visit: Visit<'_>) -> Result<(), Failure>;
    /// Reads all pairs in order.
    fn scan(&self, visit: Visit<'_>) -> Result<(), Failure>;

    /// Reads and decodes a pod.
    fn get_pod(&self, key: &[u8]) -> Result<(), Failure> {
        self.get(key, &mut |_, value| decode_pod(value))
    }

    /// Reads and decodes all pods, and answers their number.
    fn list_pods(&self) -> Result<usize, Failure> {
        let mut pods = 0;
        self.scan(&mut |_, value| decode_pod(value).map(|()| pods += 1))?;
        Ok(pods)
    }
}

struct Settings {
    engines: Vec<(&'static str, Open)>,
    values: Vec<Values>,
    keys: Option<u64>,
    shape: KeyShape,
    cache_bytes: usize,
    rounds: usize,
    times_puts: bool,
}

/// A kind of work, with the figures of all rounds for each engine.
struct Row {
    heading: &'static str,
    figures: Vec<Vec<f64>>,
}

fn main() -> Result<(), Failure> {
    let settings = Settings::parse().map_err(|failure| format!("{failure}; {USAGE}"))?;

    // Nothing is deleted before the end: that would slow the next engine's fsyncs.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let mut columns = Vec::new();
    for values in settings.values.iter().copied() {
        let keys = settings.keys.unwrap_or(if values == Values::Pods { 5000 } else { 100_000 });
        let data = DataSet { keys, shape: settings.shape, values };
        let folder = directory.path().join(columns.len().to_string());
        std::fs::create_dir(&folder)?;

        eprintln!("{keys} keys, {}", data.name());
        columns.push((data.name(), measure(&folder, data, &settings)?));
    }
    print_table(&settings, &columns);
    Ok(())
}

/// A column for each data set. A cell has the median of each engine.
fn print_table(settings: &Settings, columns: &[(String, Vec<Row>)]) {
    let engines = Vec::from_iter(settings.engines.iter().map(|(name, _)| *name)).join(" / ");
    let names = Vec::from_iter(columns.iter().map(|(name, _)| name.as_str())).join(" | ");
    println!("| ns for each key: {engines} | {names} |\n|---|{}", "--:|".repeat(columns.len()));

    let mut printed = HashSet::new();
    for heading in columns.iter().flat_map(|(_, rows)| rows).map(|row| row.heading) {
        let cell = |(_, rows): &(String, Vec<Row>)| {
            let figures = rows.iter().filter(|row| row.heading == heading).flat_map(|row| &row.figures);
            Vec::from_iter(figures.cloned().map(median)).join(" / ")
        };
        if printed.insert(heading) {
            println!("| {heading} | {} |", Vec::from_iter(columns.iter().map(cell)).join(" | "));
        }
    }
}

/// Fills each engine once. The engines take turns in each round, so that a busy machine slows them alike.
fn measure(folder: &Path, data: DataSet, settings: &Settings) -> Result<Vec<Row>, Failure> {
    let cache_bytes = settings.cache_bytes;
    let path = |number: usize| folder.join(number.to_string());
    let pairs = data.pairs()?;
    let bytes = pairs.iter().map(|(key, value)| key.len() + value.len()).sum();
    for (number, (_, open)) in settings.engines.iter().enumerate() {
        let engine = open(&path(number), cache_bytes)?;
        pairs.chunks(FILL_BATCH).try_for_each(|batch| engine.load(batch))?;
        engine.flush()?;
    }
    drop(pairs);

    let mut rows = Vec::new();
    let turns = || (0..settings.rounds).flat_map(|_| settings.engines.iter().enumerate());
    for (number, (_, open)) in turns() {
        let stored = Stored { data, bytes, cache_bytes, open: &|cache_bytes| open(&path(number), cache_bytes) };
        record(&mut rows, number, stored.time_reads()?);
        record(&mut rows, number, stored.time_reads_beyond_the_cache()?);
    }

    // Puts come last, so that no read finds a key in a write buffer.
    if settings.times_puts && data.values == Values::Random(PUT_BYTES) {
        for (number, (_, open)) in turns() {
            record(&mut rows, number, puts::time_puts(&*open(&path(number), cache_bytes)?, data)?);
        }
    }
    Ok(rows)
}

fn record(rows: &mut Vec<Row>, engine: usize, timings: Vec<Timing>) {
    for (heading, figure) in timings {
        if rows.iter().all(|row| row.heading != heading) {
            rows.push(Row { heading, figures: Vec::new() });
        }
        let row = rows.iter_mut().find(|row| row.heading == heading).expect("it was added");
        match row.figures.get_mut(engine) {
            Some(figures) => figures.push(figure),
            None => row.figures.push(vec![figure]),
        }
    }
}

/// With a comma between the thousands.
fn median(mut figures: Vec<f64>) -> String {
    figures.sort_by(f64::total_cmp);
    let mut digits = format!("{:.0}", figures.get(figures.len() / 2).copied().unwrap_or(f64::NAN));
    for position in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(position, ',');
    }
    digits
}

fn decode_pod(value: &[u8]) -> Result<(), Failure> {
    black_box(serde_json::from_slice::<Pod>(value)?.containers.len());
    Ok(())
}

impl Settings {
    fn parse() -> Result<Settings, Failure> {
        let mut settings = Settings {
            engines: ENGINES.to_vec(),
            values: vec![Values::Random(32), Values::Random(PUT_BYTES), Values::Pods],
            keys: None,
            shape: KeyShape::Paths,
            // The library's default, for all engines.
            cache_bytes: 64 << 20,
            rounds: 3,
            times_puts: true,
        };
        let values = |text: &str| if text == "pods" { Ok(Values::Pods) } else { text.parse().map(Values::Random) };

        for argument in std::env::args().skip(1) {
            match argument.split_once('=').unwrap_or((&argument, "")) {
                ("--values", list) => settings.values = list.split(',').map(values).collect::<Result<_, _>>()?,
                ("--keys", keys) => settings.keys = Some(keys.parse::<std::num::NonZeroU64>()?.get()),
                ("--key-shape", "paths") => settings.shape = KeyShape::Paths,
                ("--key-shape", "hashes") => settings.shape = KeyShape::Hashes,
                ("--key-shape", "long") => settings.shape = KeyShape::Long,
                ("--key-shape", "numbers") => settings.shape = KeyShape::Numbers,
                ("--cache-mib", size) => settings.cache_bytes = size.parse::<usize>()? << 20,
                ("--rounds", rounds) => settings.rounds = rounds.parse()?,
                ("--no-puts", "") => settings.times_puts = false,
                ("--also-uncached", "") => {
                    settings
                        .engines
                        .push(("Sternpost without its value cache", on_sternpost::open_without_value_cache));
                }
                // Cargo adds it.
                ("--bench", "") => {}
                _ => return Err(format!("unknown argument {argument:?}").into()),
            }
        }
        Ok(settings)
    }
}
