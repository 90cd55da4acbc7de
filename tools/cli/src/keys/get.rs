//! `sternpost get`: prints a key or a range.

use clap::Args;
use objects::escaped_line;
use rpc_wire::pb::etcdserverpb::RangeRequest;
use rpc_wire::status;

use super::json::KeyJson;
use super::output::{KeyPrinter, Shown};
use super::pages::RangePages;
use super::range::{RangeArgs, WireRange};
use super::table::KeyTable;
use super::{KeyFlags, refused};
use crate::arguments::{Format, formats, natural};
use crate::client::{self, Client};
use crate::error::CommandError;

const ORDER: &str = "a range is always printed in the ascending order of its keys";

const HELP: &str =
    "A range is read in pages, all at one revision. A missing key prints nothing, and the exit code is 0.

-o json prints one object per line. -o json and -o table show the version numbers, and decode Kubernetes objects.
-o json has the stored bytes in value_base64, unless value is exactly those.
-o raw prints the value of one key without a newline, and fails if the key is missing.
On a terminal, text and raw escape control characters.";

#[derive(Args)]
#[command(after_help = HELP)]
pub(crate) struct GetArgs {
    #[command(flatten)]
    keys: RangeArgs,
    /// Read at this revision [default: the current one]
    #[arg(long, value_name = "N", value_parser = natural())]
    rev: Option<i64>,
    /// Print at most this many keys [default: all]
    #[arg(long, value_name = "N", value_parser = natural())]
    limit: Option<i64>,
    /// Print no values
    #[arg(long)]
    keys_only: bool,
    /// Print no keys
    #[arg(long, conflicts_with_all = ["keys_only", "output"])]
    print_value_only: bool,
    /// Print the number of keys
    #[arg(long, conflicts_with_all = ["keys_only", "print_value_only"])]
    count_only: bool,
    /// Linearizable, or serializable without a quorum
    #[arg(long, value_name = "LEVEL", value_parser = ["l", "s"], default_value = "l")]
    consistency: String,
    /// How to print it
    #[arg(short, long, value_name = "FORMAT", value_parser = formats(&["text", "json", "table", "raw"]), default_value = "text")]
    output: Format,
    #[arg(long, hide = true, value_parser = refused(ORDER))]
    order: Option<String>,
    #[arg(long, hide = true, value_parser = refused(ORDER))]
    sort_by: Option<String>,
    #[command(flatten)]
    common: KeyFlags,
}

pub(crate) fn run(args: &GetArgs) -> Result<(), CommandError> {
    if args.output == Format::Raw && (!WireRange::of(&args.keys).end.is_empty() || args.keys_only || args.count_only) {
        return Err(CommandError::Usage("-o raw prints the value of one key; -o json has those of a range".to_owned()));
    }

    let request = RangeRequest {
        revision: args.rev.unwrap_or_default(),
        limit: args.limit.unwrap_or_default(),
        keys_only: args.keys_only,
        count_only: args.count_only,
        serializable: args.consistency == "s",
        ..WireRange::of(&args.keys).request()
    };

    client::run(&args.common.connection, async |client| {
        if args.output == Format::Raw {
            print_raw(client, request).await
        } else if request.count_only {
            print_count(client, request).await
        } else {
            print_keys(client, request, args).await
        }
    })
}

/// An empty output would pass for an empty value, so a missing key is a failure.
async fn print_raw(client: &mut Client, request: RangeRequest) -> Result<(), CommandError> {
    let missing = format!("{} does not exist", escaped_line(&request.key));
    let page = RangePages::new(RangeRequest { limit: 1, ..request }).next(client).await?;
    let stored = page.unwrap_or_default().pop().ok_or(missing)?;

    let mut printer = KeyPrinter::new();
    printer.raw(&stored)?;
    printer.flush()
}

/// A bare number is JSON too, so all formats print the same.
async fn print_count(client: &Client, request: RangeRequest) -> Result<(), CommandError> {
    let revision = request.revision;
    let counted = client.read(request).await.map_err(|refusal| {
        if status::is_compacted(&refusal) { CommandError::Compacted(revision) } else { client.explain(refusal) }
    })?;

    let mut printer = KeyPrinter::new();
    printer.line(counted.count.to_string())?;
    printer.flush()
}

async fn print_keys(client: &mut Client, request: RangeRequest, args: &GetArgs) -> Result<(), CommandError> {
    let shown = if request.keys_only { Shown::KeysOnly } else { Shown::KeysAndValues };

    let mut printer = KeyPrinter::new();
    let mut table = KeyTable::new(shown);
    let mut pages = RangePages::new(request);
    while let Some(page) = pages.next(client).await? {
        for stored in &page {
            match args.output {
                Format::Json => printer.line(KeyJson::of(stored, shown).text())?,
                Format::Table => table.add(stored, &mut printer)?,
                _ if args.print_value_only => printer.value(stored)?,
                _ => printer.key_and_value(stored)?,
            }
        }
        printer.flush()?;
    }

    table.print_block(&mut printer)?;
    printer.flush()
}
