//! `sternpost top`: shows who fills the store and who keeps it busy.

mod feed;
mod live;
mod picture;
mod terminal;
mod view;

use std::io::{IsTerminal, stdout};
use std::time::{Duration, Instant};

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use objects::escaped_json;
use rpc_history_client::{KubeRegistry, pb, top_json};
use rpc_state::traffic::WINDOW_SECONDS;
use rpc_state::units::duration;
use tokio::time::sleep;

use super::history::print;
use super::{connection, dial};
use feed::TableFeed;
use picture::Room;
use view::{GROUPINGS, ORDERS};

/// The pause between two questions while `--once` waits for sizes.
const COUNT_PAUSE: Duration = Duration::from_millis(200);
/// `--once` takes older sizes if the server has not begun a new count within this time.
const FRESH_SIZES_PATIENCE: Duration = Duration::from_secs(2);
const INTERVAL_MIN: Duration = Duration::from_millis(100);

pub(crate) fn arguments() -> Command {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let switch =
        |name: &'static str, help: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    let own = [
        flag("by", "GROUP", "What one row stands for")
            .value_parser(GROUPINGS.map(|choice| choice.name))
            .default_value("resource"),
        flag("sort", "COLUMN", "The column that orders the rows")
            .value_parser(ORDERS.map(|choice| choice.name))
            .default_value("writes"),
        flag("namespace", "NAME", "Only this namespace").short('n'),
        flag("prefix", "PREFIX", "Only the keys that begin so"),
        flag("depth", "N", "The segments of a row's prefix, behind --prefix [default: 2, with --prefix 1]")
            .value_parser(value_parser!(u32).range(1..)),
        flag("separator", "CHAR", "What ends a segment").value_parser(separator).default_value("/"),
        flag("limit", "N", "The most rows [default: 20, or what fits the terminal]")
            .value_parser(value_parser!(u32).range(1..=1000)),
        switch("no-sizes", "Only rates and watchers, so that the server reads no key"),
        switch("once", "Print one table, and end"),
        flag("interval", "DURATION", "The time between two tables").value_parser(interval).default_value("2s"),
        flag("output", "FORMAT", "How to print it; json is one line for each table")
            .short('o')
            .value_parser(["text", "json"])
            .default_value("text"),
    ];
    let etcd_prefix = flag("etcd-prefix", "PREFIX", "The apiserver's flag of this name");
    let help = format!(
        "Rates are requests per second over the last {WINDOW_SECONDS} seconds, summed over all members. OLD is the size of the\n\
         replaced and deleted versions that are still stored. A user sees only the keys that this user may read.\n\
         At a terminal, r, n, p and c choose the grouping, s and S the order, and q quits."
    );
    Command::new("top")
        .about("Show who fills the store and who keeps it busy")
        .args(own)
        .next_help_heading("Connection")
        .args(connection::arguments())
        .arg(etcd_prefix.default_value(KubeRegistry::STANDARD))
        .after_help(help)
}

fn separator(text: &str) -> Result<String, &'static str> {
    if text.len() == 1 { Ok(text.to_owned()) } else { Err("give one ASCII character") }
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = duration::parse(text)?;
    if interval < INTERVAL_MIN { Err("the least is 100ms".to_owned()) } else { Ok(interval) }
}

pub(crate) fn run(matches: &ArgMatches) -> Result<String, String> {
    let is_json = matches.get_one::<String>("output").is_some_and(|format| format == "json");
    let interval = matches.get_one("interval").copied().unwrap_or(INTERVAL_MIN);
    let request = view::request(matches);
    let show = |table: &pb::TopResponse| {
        let text = if is_json {
            escaped_json(&top_json(table), false)
        } else {
            picture::lines(table, &request, Room::UNLIMITED).join("\n")
        };
        print(text).map_err(|error| error.to_string())
    };
    let has_screen = stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|kind| kind != "dumb");
    dial::runtime()?.block_on(async {
        let mut feed = TableFeed::connect(matches).await?;
        if matches.get_flag("once") {
            let table = settled_table(&feed, &request).await?;
            show(&table)?;
            return match table.count_failure.as_str() {
                "" => Ok(String::new()),
                why => Err(format!("the sizes could not be counted: {}", objects::escaped_line(why))),
            };
        }
        if has_screen && !is_json {
            return live::run(feed, request.clone(), interval).await.map(|()| String::new());
        }
        loop {
            show(&feed.next(&request, |why| eprintln!("sternpost: {why}; trying again")).await?)?;
            if !is_json {
                print("").map_err(|error| error.to_string())?;
            }
            sleep(interval).await;
        }
    })
}

/// A table whose sizes are as new as the server will make them.
async fn settled_table(feed: &TableFeed<'_>, request: &pb::TopRequest) -> Result<pb::TopResponse, String> {
    let begun = Instant::now();
    let mut table = feed.once(request).await?;
    let wanted = table.revision;
    let mut has_told = false;
    loop {
        let is_late = begun.elapsed() > FRESH_SIZES_PATIENCE;
        let is_settled = match table.sizes {
            None => !table.is_counting,
            Some(sizes) => sizes.revision >= wanted || is_late && !table.is_counting,
        };
        if is_settled {
            return Ok(table);
        }
        if is_late && !std::mem::replace(&mut has_told, true) {
            eprintln!("sternpost: the server is counting sizes; --no-sizes does not wait");
        }
        sleep(COUNT_PAUSE.max(begun.elapsed() / 10).min(FRESH_SIZES_PATIENCE)).await;
        table = feed.once(request).await?;
    }
}
