//! `sternpost top`: shows who fills the store and who keeps it busy.

mod feed;
mod live;
mod render;
mod terminal;
mod view;

use std::io::{IsTerminal, stdout};
use std::time::{Duration, Instant};

use clap::{Args, value_parser};
use rpc_state::traffic::WINDOW_SECONDS;
use text::duration;
use tokio::time::sleep;
use tools_undo::{pb, top_json};

use crate::arguments::{Format, chosen_prefix, formats};
use crate::client::{self, Client, Connection, HEADING};
use crate::console::{print, print_json};
use crate::error::{CommandError, note};
use render::Viewport;
use view::{GROUPINGS, ORDERS};

/// The pause between two questions while `--once` waits for sizes.
const COUNT_PAUSE: Duration = Duration::from_millis(200);
/// `--once` takes older sizes if the server has not begun a new count within this time.
const FRESH_SIZES_TIMEOUT: Duration = Duration::from_secs(2);
const INTERVAL_MIN: Duration = Duration::from_millis(100);

#[derive(Args)]
#[command(after_help = help())]
pub(crate) struct TopArgs {
    /// What one row stands for
    #[arg(long, value_name = "GROUP", value_parser = GROUPINGS.map(|choice| choice.name), default_value = "resource")]
    by: String,
    /// The column that orders the rows
    #[arg(long, value_name = "COLUMN", value_parser = ORDERS.map(|choice| choice.name), default_value = "writes")]
    sort: String,
    /// Only this namespace
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// The prefix, if --prefix has no value
    #[arg(requires = "prefix")]
    key: Option<String>,
    /// Only the keys that begin with PREFIX, or with KEY
    #[arg(long)]
    prefix: Option<Option<String>>,
    /// The segments of a row's prefix, behind --prefix [default: 2, with --prefix 1]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    depth: Option<u32>,
    /// What ends a segment
    #[arg(long, value_name = "CHAR", value_parser = separator, default_value = "/")]
    separator: String,
    /// The most rows [default: 20, or what fits the terminal]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1000))]
    limit: Option<u32>,
    /// Only rates and watchers, so that the server reads no key
    #[arg(long)]
    no_sizes: bool,
    /// Print one table, and end
    #[arg(long)]
    once: bool,
    /// The time between two tables
    #[arg(long, value_name = "DURATION", value_parser = interval, default_value = "2s")]
    interval: Duration,
    /// How to print it; json is one line for each table
    #[arg(short, long, value_name = "FORMAT", value_parser = formats(&["text", "json"]), default_value = "text")]
    output: Format,
    #[command(flatten)]
    connection: Connection,
    /// The apiserver's flag of this name [default: the store's only cluster, or /registry]
    #[arg(long, value_name = "PREFIX", help_heading = HEADING)]
    etcd_prefix: Option<String>,
}

fn help() -> String {
    format!(
        "Rates are requests per second over the last {WINDOW_SECONDS} seconds, summed over all members. OLD is the size of the\n\
         replaced and deleted versions that are still stored. A user sees only the keys that this user may read.\n\
         At a terminal, r, n, p and c choose the grouping, s and S the order, and q quits."
    )
}

fn separator(text: &str) -> Result<String, &'static str> {
    if text.len() == 1 { Ok(text.to_owned()) } else { Err("give one ASCII character") }
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = duration::parse(text)?;
    if interval < INTERVAL_MIN { Err("the least is 100ms".to_owned()) } else { Ok(interval) }
}

pub(crate) fn run(args: &TopArgs) -> Result<(), CommandError> {
    let is_json = args.output == Format::Json;
    let mut request = view::request(args, chosen_prefix(args.key.as_deref(), args.prefix.as_ref())?);
    let has_screen = stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|kind| kind != "dumb");
    client::run(&args.connection, async |client| {
        // The table matters more than its cluster, also while the store is in trouble.
        if args.etcd_prefix.is_none()
            && let Ok([only]) = client::promptly(client.registries()).await.as_deref()
        {
            only.prefix().clone_into(&mut request.etcd_prefix);
        }
        let show = |table: &pb::TopResponse| {
            if is_json {
                print_json(&top_json(table))
            } else {
                print(render::lines(table, &request, Viewport::UNLIMITED).join("\n"))
            }
        };

        if args.once {
            let table = settled_table(client, &request).await?;
            show(&table)?;
            return match table.count_failure.as_str() {
                "" => Ok(()),
                why => Err(format!("the sizes could not be counted: {why}").into()),
            };
        }

        client.identify().await?;
        if has_screen && !is_json {
            return live::run(client, request.clone(), args.interval).await;
        }
        loop {
            show(&feed::next(client, &request, |why| note(format_args!("{why}; trying again"))).await?)?;
            if !is_json {
                print("")?;
            }
            sleep(args.interval).await;
        }
    })
}

/// A table whose sizes are as new as the server will make them.
async fn settled_table(client: &Client, request: &pb::TopRequest) -> Result<pb::TopResponse, CommandError> {
    let begun = Instant::now();
    let mut table = feed::once(client, request).await?;
    let wanted = table.revision;
    let mut has_told = false;
    loop {
        let is_late = begun.elapsed() > FRESH_SIZES_TIMEOUT;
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
        sleep(COUNT_PAUSE.max(begun.elapsed() / 10).min(FRESH_SIZES_TIMEOUT)).await;
        table = feed::once(client, request).await?;
    }
}
