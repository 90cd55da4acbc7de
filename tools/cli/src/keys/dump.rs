//! `sternpost dump`: prints the keys of a prefix as a file for `load`.
//!
//! It reads all keys into a temporary file before it prints the first. So a slow reader cannot hold the reading up until a
//! compaction passes it, and a failure prints nothing.

use clap::Args;
use tools_undo::when::{self, When};

use super::output::KeyPrinter;
use super::range::WireRange;
use super::spool::KeySpool;
use super::{KeyFlags, exceptions, file, live_keys, past_keys};
use crate::backup::past::{self, PastFlags};
use crate::client;
use crate::console::counted;
use crate::error::{CommandError, note};

const HELP: &str = "Prints JSON with one key per line, all at one revision. `sternpost load` writes it back.
Binary keys and values are in base64. --backup and --snapshot need no server.";

#[derive(Args)]
#[command(after_help = format!("WHEN: {}.\n\n{HELP}", when::FORMS))]
pub(crate) struct DumpArgs {
    /// Print all keys that begin with this; '' is the whole store
    prefix: String,
    /// Read at this time or revision [default: the newest]
    #[arg(long, visible_alias = "rev", value_name = "WHEN", value_parser = when::parse)]
    at: Option<When>,
    /// Leave out a Kubernetes TYPE or TYPE/NAME, a key, or a prefix that ends with a slash; repeatable
    #[arg(long, value_name = "KEY")]
    except: Vec<String>,
    #[command(flatten)]
    common: KeyFlags,
    #[command(flatten)]
    past: PastFlags,
}

/// The keys of a range at one revision, in key order.
pub(super) struct KeysAt {
    pub(super) keys: KeySpool,
    pub(super) revision: i64,
}

pub(crate) fn run(args: &DumpArgs) -> Result<(), CommandError> {
    let KeysAt { mut keys, revision } = read(args)?;
    if !args.except.is_empty() {
        keys = exceptions::without(keys, &args.except)?;
    }

    let mut printer = KeyPrinter::new();
    let count = keys.count;
    printer.line(file::opening(&args.prefix, revision))?;
    for (number, stored) in (1..).zip(keys.keys().map_err(CommandError::Spool)?) {
        let comma = if number < count { "," } else { "" };
        printer.line(file::line(&stored.map_err(CommandError::Spool)?) + comma)?;
    }
    printer.line(file::CLOSING)?;
    printer.flush()?;

    note(format_args!("dumped {} at revision {revision}", counted(count, "key")));
    Ok(())
}

fn read(args: &DumpArgs) -> Result<KeysAt, CommandError> {
    let range = WireRange::prefix(args.prefix.clone().into());
    let at = args.at.filter(|at| ![When::Revision(0), When::AgoMs(0)].contains(at));
    let runtime = client::runtime()?;
    let _context = runtime.enter();

    let (restored, end, at) = match (&args.past.snapshot, &args.past.backup) {
        (Some(file), _) => {
            let (restored, end) = past::of_snapshot(file, |key| key.starts_with(args.prefix.as_bytes()), at)?;
            (restored, end.revision, at)
        }
        (None, Some(url)) => past::of_backup(url, &args.past, &args.prefix, at)?,
        (None, None) => {
            return client::run(&args.common.connection, async |client| live_keys::read(client, &range, at).await);
        }
    };
    runtime.block_on(async {
        let revision = past_keys::resolve(&restored, &range, at.unwrap_or(When::Revision(end))).await?;
        past_keys::read(&restored, &range, revision.min(end)).await
    })
}
