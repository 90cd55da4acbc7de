//! `sternpost get`: prints a key or a range.

use clap::Args;
use objects::escaped_line;
use rpc_wire::pb::etcdserverpb::RangeRequest;
use rpc_wire::status;
use serde_json::json;

use super::json::KeyJson;
use super::output::{KeyPrinter, Shown};
use super::pages::RangePages;
use super::range::{RangeArgs, WireRange};
use super::table::KeyTable;
use super::{KeyFlags, refused};
use crate::arguments::{Format, formats, natural};
use crate::client::{self, Client};
use crate::console::{self, OutputStyle};
use crate::error::CommandError;
use crate::etcdctl_json;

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

    let is_for_etcdctl = console::style() == OutputStyle::EtcdctlJson;
    if is_for_etcdctl && args.print_value_only {
        return Err(CommandError::Usage("--print-value-only cannot be used with -w json".to_owned()));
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
        } else if is_for_etcdctl {
            print_as_etcdctl(client, request).await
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

/// A bare number is JSON too, so only etcdctl's format differs.
async fn print_count(client: &Client, request: RangeRequest) -> Result<(), CommandError> {
    let revision = request.revision;
    let counted = client.read(request).await.map_err(|refusal| {
        if status::is_compacted(&refusal) { CommandError::Compacted(revision) } else { client.explain(refusal) }
    })?;

    let count = counted.count;
    console::print_reply(count, &count.into(), &etcdctl_json::reply(counted.header, json!({"count": count})))
}

/// Prints all pages as one reply, without holding them in memory. A failure leaves it unclosed, so no script
/// takes a part for the whole.
async fn print_as_etcdctl(client: &mut Client, request: RangeRequest) -> Result<(), CommandError> {
    let mut pages = RangePages::new(request);
    let mut page = pages.next(client).await?;
    let mut printer = KeyPrinter::new();
    printer.part(format!(r#"{{"header":{}"#, etcdctl_json::header(pages.header)))?;

    let mut printed = 0;
    while let Some(keys) = page {
        for stored in &keys {
            printer.part(if printed == 0 { r#","kvs":["# } else { "," })?;
            printer.part(etcdctl_json::key_value(stored).to_string())?;
            printed += 1;
        }
        page = pages.next(client).await?;
    }

    if printed > 0 {
        let more = if printed < pages.count { r#","more":true"# } else { "" };
        printer.part(format!(r#"]{more},"count":{}"#, pages.count))?;
    }
    printer.line("}")?;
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
