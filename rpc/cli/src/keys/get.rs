//! `sternpost get`: prints a key or a range.

use clap::{Arg, ArgMatches, Command};
use rpc_wire::pb::etcdserverpb::RangeRequest;
use rpc_wire::status;

use super::error::KeyError;
use super::json::KeyJson;
use super::output::{self, KeyPrinter, Shown};
use super::pages::RangePages;
use super::range::{self, WireRange};
use super::session::{self, Session};
use super::table::KeyTable;
use super::{command, number, refused, switch};

const ORDER: &str = "a range is always printed in the ascending order of its keys";

const HELP: &str =
    "A range is read in pages, all at one revision. A missing key prints nothing, and the exit code is 0.

-o json prints one object per line. -o json and -o table show the version numbers, and decode Kubernetes objects.
Only text has the stored bytes. On a terminal it escapes control characters.";

pub(crate) fn arguments() -> Command {
    let consistency = Arg::new("consistency").long("consistency").value_name("LEVEL").value_parser(["l", "s"]);
    let own = [
        number("rev", "Read at this revision [default: the current one]"),
        number("limit", "Print at most this many keys [default: all]"),
        switch("keys-only", "Print no values"),
        switch("print-value-only", "Print no keys").conflicts_with_all(["keys-only", "output"]),
        switch("count-only", "Print the number of keys").conflicts_with_all(["keys-only", "print-value-only"]),
        consistency.default_value("l").help("Linearizable, or serializable without a quorum"),
        output::argument(&["text", "json", "table"]),
        refused("order", ORDER),
        refused("sort-by", ORDER),
    ];
    command("get", range::arguments().into_iter().chain(own)).about("Print a key or a range of keys").after_help(HELP)
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), KeyError> {
    let request = RangeRequest {
        revision: matches.get_one("rev").copied().unwrap_or_default(),
        limit: matches.get_one("limit").copied().unwrap_or_default(),
        keys_only: matches.get_flag("keys-only"),
        count_only: matches.get_flag("count-only"),
        serializable: matches.get_one::<String>("consistency").is_some_and(|level| level == "s"),
        ..WireRange::of(matches).request()
    };

    session::run(matches, async |session| {
        if request.count_only { print_count(session, request).await } else { print_keys(session, request).await }
    })
}

/// A bare number is JSON too, so all formats print the same.
async fn print_count(session: &Session<'_>, request: RangeRequest) -> Result<(), KeyError> {
    let revision = request.revision;
    let counted = session.range(request).await.map_err(|refusal| {
        if status::is_compacted(&refusal) { KeyError::Compacted(revision) } else { session.failure(refusal) }
    })?;

    let mut printer = KeyPrinter::new();
    printer.line(counted.count.to_string())?;
    printer.flush()
}

async fn print_keys(session: &mut Session<'_>, request: RangeRequest) -> Result<(), KeyError> {
    let matches = session.matches;
    let format = matches.get_one::<String>("output").map_or("", String::as_str);
    let omits_keys = matches.get_flag("print-value-only");
    let shown = if request.keys_only { Shown::KeysOnly } else { Shown::KeysAndValues };

    let mut printer = KeyPrinter::new();
    let mut table = KeyTable::new(shown);
    let mut pages = RangePages::new(request);
    while let Some(page) = pages.next(session).await? {
        for stored in &page {
            match format {
                "json" => printer.line(KeyJson::of(stored, shown).text())?,
                "table" => table.add(stored, &mut printer)?,
                _ if omits_keys => printer.value(stored)?,
                _ => printer.key_and_value(stored)?,
            }
        }
        printer.flush()?;
    }

    table.print_block(&mut printer)?;
    printer.flush()
}
