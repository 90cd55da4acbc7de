//! `sternpost dump`: prints the keys of a prefix as a file for `load`.

use clap::Args;
use rpc_wire::pb::etcdserverpb::RangeRequest;

use super::output::KeyPrinter;
use super::pages::RangePages;
use super::range::WireRange;
use super::{KeyFlags, file};
use crate::arguments::natural;
use crate::client;
use crate::console::counted;
use crate::error::{CommandError, note};

const HELP: &str = "Prints JSON with one key per line, all at one revision. `sternpost load` writes it back.
Binary keys and values are in base64. The file has no revisions, so the same keys always give the same file.";

#[derive(Args)]
#[command(after_help = HELP)]
pub(crate) struct DumpArgs {
    /// Print all keys that begin with this; '' is the whole store
    prefix: String,
    /// Read at this revision [default: the current one]
    #[arg(long, value_name = "N", value_parser = natural())]
    rev: Option<i64>,
    #[command(flatten)]
    common: KeyFlags,
}

pub(crate) fn run(args: &DumpArgs) -> Result<(), CommandError> {
    let range = WireRange::prefix(args.prefix.clone().into());
    let mut pages = RangePages::new(RangeRequest { revision: args.rev.unwrap_or_default(), ..range.request() });

    client::run(&args.common.connection, async |client| {
        let mut printer = KeyPrinter::new();
        let mut count = 0;
        // Each line waits for the next key, which decides its comma. So a refusal prints nothing.
        let mut line = file::opening(&args.prefix);
        while let Some(page) = pages.next(client).await? {
            for stored in &page {
                printer.line(if count == 0 { line } else { line + "," })?;
                line = file::line(stored);
                count += 1;
            }
        }

        printer.line(line)?;
        printer.line(file::CLOSING)?;
        printer.flush()?;
        note(format_args!("dumped {} at revision {}", counted(count, "key"), pages.revision()));
        Ok(())
    })
}
