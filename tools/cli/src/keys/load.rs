//! `sternpost load`: writes the keys of a file.
//!
//! Only the last of four steps writes, and each passes its keys to the next in a temporary file:
//!
//! 1. Read the file, and check it.
//! 2. Compare it with the store, and print the changes.
//! 3. Rehearse each transaction with a condition that fails. The server still checks its size and the user's rights.
//! 4. Write. Each put is guarded by the `mod_revision` of step 2.

use std::fs::File;
use std::io::{self, BufReader, IsTerminal, stdin};
use std::path::PathBuf;

use clap::Args;
use objects::escaped_line;
use rpc_wire::pb::etcdserverpb::request_op::Request;
use rpc_wire::pb::etcdserverpb::response_op::Response;
use rpc_wire::pb::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse};
use rpc_wire::pb::mvccpb::KeyValue;
use rpc_wire::status;
use serde_json::error::Category;
use tonic::Status;

use super::output::KeyPrinter;
use super::pages::PAGE_BYTES_MAX;
use super::put::revision_is;
use super::spool::KeySpool;
use super::{KeyFlags, file};
use crate::client::{self, Client};
use crate::console::{confirm, counted, print, summarize};
use crate::error::{CommandError, note};
use crate::interruption::CaughtSignals;
use crate::progress::ProgressLine;

/// The limits of one transaction, unless the server has lower ones. A larger value has a transaction of its own.
const TXN_KEYS: usize = 128;
const TXN_BYTES: usize = 1 << 20;
/// No key has this `mod_revision`.
const NO_REVISION: i64 = -1;

const HELP: &str = "Checks the whole file and the user's rights, and prints each key that it creates or overwrites.
If a key has another value, it asks at a terminal, and otherwise writes nothing. It deletes no key.
A large file takes several transactions. After a failure, the same command writes the rest.";

#[derive(Args)]
#[command(after_help = HELP)]
pub(crate) struct LoadArgs {
    /// The output of `sternpost dump` or `etcdctl get -w json`; - is standard input
    file: PathBuf,
    /// Write the keys under this prefix, in place of the old one
    #[arg(long)]
    prefix: Option<String>,
    /// The part of each key that --prefix replaces [default: the prefix of the dump]
    #[arg(long, value_name = "PREFIX", requires = "prefix")]
    old_prefix: Option<String>,
    /// Overwrite keys that have another value, without asking
    #[arg(short = 'y', long, visible_alias = "yes")]
    overwrite: bool,
    /// Keep keys that have another value, and create only the missing ones
    #[arg(long, conflicts_with = "overwrite")]
    skip_existing: bool,
    /// Only print the changes; needs no right to write
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    common: KeyFlags,
}

/// Why a file is not loaded.
#[derive(Debug, thiserror::Error)]
enum LoadError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("it is not plain JSON, without comments, in UTF-8 or UTF-16: {0}")]
    Syntax(serde_json::Error),
    #[error("it is empty or cut off: {0}")]
    Cut(serde_json::Error),
    #[error("{0}")]
    Content(serde_json::Error),
    #[error("the key {0} stands twice in the file")]
    Repeated(String),
    #[error(
        "the key {key} does not begin with the prefix '{prefix}'; correct the key, the file's prefix or --old-prefix"
    )]
    Outside { key: String, prefix: String },
    #[error("it names no prefix that --prefix could replace; add --old-prefix, which may be empty")]
    NoPrefix,
    #[error(
        "its prefix '{0}' ends with a slash, and --prefix does not; add the slash, or repeat that prefix as --old-prefix"
    )]
    LostSlash(String),
    #[error("the key {0} would become empty")]
    Emptied(String),
    #[error("{0} would be overwritten: give --overwrite, or --skip-existing to create only the missing keys")]
    Unconfirmed(String),
    #[error(
        "it has no values, as after etcdctl's --keys-only, and would write {0} without one; --skip-existing creates \
         the missing keys all the same"
    )]
    NoValues(String),
    #[error("{0} has changed since it was compared")]
    Conflict(String),
    #[error("interrupted")]
    Interrupted,
    #[error("{keys}: {cause}")]
    Refused { keys: String, cause: CommandError },
    #[error(transparent)]
    Command(#[from] CommandError),
}

impl LoadError {
    /// True if the server may still commit a transaction.
    fn leaves_doubt(&self) -> bool {
        matches!(self, LoadError::Interrupted | LoadError::Refused { cause: CommandError::OutcomeUnknown(_), .. })
    }
}

impl From<serde_json::Error> for LoadError {
    fn from(error: serde_json::Error) -> LoadError {
        match error.classify() {
            Category::Syntax => LoadError::Syntax(error),
            Category::Eof => LoadError::Cut(error),
            Category::Data | Category::Io => LoadError::Content(error),
        }
    }
}

/// The keys of a checked file, under their new prefix.
struct WantedKeys {
    keys: KeySpool,
    lack_values: bool,
}

/// What the transactions of a step do with their keys.
#[derive(Clone, Copy, PartialEq)]
enum LoadStep {
    Compare,
    Rehearse,
    Write,
}

pub(crate) fn run(args: &LoadArgs) -> Result<(), CommandError> {
    let mut written = 0;
    let outcome = read_file(args).and_then(|keys| {
        client::run(&args.common.connection, async |client| Ok(load(client, keys, args, &mut written).await))?
    });

    outcome.map_err(|error| match error {
        LoadError::Command(error) => error,
        error if written > 0 || error.leaves_doubt() => {
            let at_least = if error.leaves_doubt() { "at least " } else { "" };
            format!(
                "{error}; wrote {at_least}{} before that: run the command again for the rest",
                counted(written, "key")
            )
            .into()
        }
        error => format!("nothing was loaded from {}: {error}", args.file.display()).into(),
    })
}

fn read_file(args: &LoadArgs) -> Result<WantedKeys, LoadError> {
    let mut given = KeySpool::new()?;
    let sink = &mut |stored| given.push(&stored);
    let facts = if args.file.as_os_str() == "-" {
        file::read(stdin().lock(), sink)?
    } else {
        file::read(BufReader::new(File::open(&args.file)?), sink)?
    };
    if let Some(key) = given.repeated_key()? {
        return Err(LoadError::Repeated(escaped_line(key)));
    }

    let old_prefix = old_prefix(args, facts.prefix)?;
    let new_prefix = args.prefix.as_ref().unwrap_or(&old_prefix);
    let mut moved = KeySpool::new()?;
    for stored in given.keys()? {
        let stored = stored?;
        let key = match stored.key.strip_prefix(old_prefix.as_bytes()) {
            None => return Err(LoadError::Outside { key: escaped_line(stored.key), prefix: old_prefix }),
            Some([]) if new_prefix.is_empty() => return Err(LoadError::Emptied(escaped_line(stored.key))),
            Some(rest) => [new_prefix.as_bytes(), rest].concat(),
        };
        moved.push(&KeyValue { key: key.into(), ..stored })?;
    }

    if facts.leased_keys > 0 {
        note(format_args!(
            "{} had a lease; a created key has none, and never expires",
            counted(facts.leased_keys, "key")
        ));
    }
    if facts.is_partial {
        note("the file has only a part of its range: etcdctl ran with --limit");
    }
    if facts.lacks_values {
        note("all values in the file are empty, as after etcdctl's --keys-only");
    }
    Ok(WantedKeys { keys: moved, lack_values: facts.lacks_values })
}

/// Refuses the usual slips with `--prefix`, since `load` creates keys without asking.
fn old_prefix(args: &LoadArgs, of_file: Option<String>) -> Result<String, LoadError> {
    match (&args.old_prefix, &args.prefix, of_file) {
        (Some(given), ..) => Ok(given.clone()),
        (None, Some(_), None) => Err(LoadError::NoPrefix),
        (None, Some(new), Some(old)) if old.ends_with('/') && !new.is_empty() && !new.ends_with('/') => {
            Err(LoadError::LostSlash(escaped_line(old)))
        }
        (None, _, of_file) => Ok(of_file.unwrap_or_default()),
    }
}

async fn load(client: &mut Client, wanted: WantedKeys, args: &LoadArgs, written: &mut u64) -> Result<(), LoadError> {
    let WantedKeys { mut keys, lack_values } = wanted;
    let (mut changes, overwrites) = compare(client, &mut keys, args).await?;
    let creations = changes.count - overwrites;
    let kept = keys.count - changes.count;
    print(format_args!("{creations} to create, {overwrites} to overwrite, {kept} to leave"))?;
    if args.dry_run {
        return Ok(());
    }

    if lack_values && changes.count > 0 && !args.skip_existing {
        return Err(LoadError::NoValues(counted(changes.count, "key")));
    }
    let must_ask = overwrites > 0 && !args.overwrite;
    if must_ask && !stdin().is_terminal() {
        return Err(LoadError::Unconfirmed(counted(overwrites, "key")));
    }

    in_transactions(client, &mut changes, LoadStep::Rehearse, |_, _| Ok(())).await?;
    if must_ask {
        confirm(&format!("Overwrite {}?", counted(overwrites, "key")), "nothing was written").await?;
    }

    let mut signals = CaughtSignals::catch()?;
    let writing = in_transactions(client, &mut changes, LoadStep::Write, |batch, reply| {
        if !reply.succeeded {
            return Err(LoadError::Conflict(named(batch)));
        }
        *written += batch.len() as u64;
        Ok(())
    });
    signals.unless_interrupted(writing).await.ok_or(LoadError::Interrupted)??;
    summarize(format!("wrote {}", counted(*written, "key")));
    Ok(())
}

/// The keys to write, each with the `mod_revision` and lease that it has now, and the number of those that exist.
async fn compare(client: &mut Client, keys: &mut KeySpool, args: &LoadArgs) -> Result<(KeySpool, u64), LoadError> {
    let mut changes = KeySpool::new()?;
    let mut overwrites = 0;
    let mut printer = KeyPrinter::new();

    in_transactions(client, keys, LoadStep::Compare, |batch, reply| {
        for (wanted, found) in batch.iter().zip(reply.responses) {
            let Some(Response::ResponseRange(mut found)) = found.response else {
                return Err(CommandError::from("the server's reply lacks a result").into());
            };
            let found = found.kvs.pop();
            let verb = match &found {
                None => "create",
                Some(stored) if stored.value == wanted.value => continue,
                Some(_) if args.skip_existing => "skip",
                Some(_) => "overwrite",
            };
            printer.line(format!("{verb:<10}{}", escaped_line(&wanted.key)))?;

            if found.is_none() || !args.skip_existing {
                overwrites += u64::from(found.is_some());
                let KeyValue { mod_revision, lease, .. } = found.unwrap_or_default();
                changes.push(&KeyValue { mod_revision, lease, ..wanted.clone() })?;
            }
        }
        Ok(printer.flush()?)
    })
    .await?;
    Ok((changes, overwrites))
}

/// Sends the keys in transactions that the server accepts, and gives each with its reply to `answered`.
async fn in_transactions(
    client: &mut Client,
    spool: &mut KeySpool,
    step: LoadStep,
    mut answered: impl FnMut(&[KeyValue], TxnResponse) -> Result<(), LoadError>,
) -> Result<(), LoadError> {
    let all = usize::try_from(spool.count).ok();
    let mut progress = ProgressLine::new(if step == LoadStep::Write { "wrote" } else { "checked" }, "keys");
    let mut unread = spool.keys()?;
    let mut waiting = Vec::<KeyValue>::new();
    let mut keys_max = TXN_KEYS;
    let mut done = 0;

    loop {
        let mut bytes: usize = waiting.iter().map(|stored| stored.value.len()).sum();
        while waiting.len() < keys_max
            && bytes < TXN_BYTES
            && let Some(stored) = unread.next().transpose()?
        {
            bytes += stored.value.len();
            waiting.push(stored);
        }
        if waiting.is_empty() {
            return Ok(());
        }

        let batch = waiting.get(..keys_max).unwrap_or(&waiting);
        let count = batch.len();
        // Only a comparison has a large reply: the stored values.
        client.calls.limit_replies(if count > 1 { PAGE_BYTES_MAX } else { usize::MAX });
        match client.ask("/etcdserverpb.KV/Txn", transaction(batch, step)).await {
            Ok(reply) => answered(batch, reply)?,
            Err(refusal) if count > 1 && is_too_large(&refusal) => {
                keys_max = count / 2;
                continue;
            }
            Err(refusal) => {
                let cause =
                    if step == LoadStep::Write { client.write_failure(refusal) } else { client.explain(refusal) };
                return Err(LoadError::Refused { keys: named(batch), cause });
            }
        }

        waiting.drain(..count);
        // One large value must not leave all later transactions small.
        keys_max = TXN_KEYS.min(keys_max + 1);
        done += count;
        // The comparison prints its keys.
        if step != LoadStep::Compare {
            progress.show(done, all);
        }
    }
}

fn is_too_large(refusal: &Status) -> bool {
    status::is_request_too_large(refusal) || status::has_too_many_ops(refusal) || status::is_reply_too_large(refusal)
}

fn transaction(batch: &[KeyValue], step: LoadStep) -> TxnRequest {
    let mut txn = TxnRequest::default();
    for KeyValue { key, value, mod_revision, lease, .. } in batch.iter().cloned() {
        let request = if step == LoadStep::Compare {
            Request::RequestRange(RangeRequest { key, ..RangeRequest::default() })
        } else {
            txn.compare
                .push(revision_is(key.clone(), if step == LoadStep::Write { mod_revision } else { NO_REVISION }));
            Request::RequestPut(PutRequest { key, value, ignore_lease: lease != 0, ..PutRequest::default() })
        };
        txn.success.push(RequestOp { request: Some(request) });
    }
    txn
}

fn named(batch: &[KeyValue]) -> String {
    match batch {
        [first, .., last] => format!("a key from {} to {}", escaped_line(&first.key), escaped_line(&last.key)),
        _ => batch.iter().map(|only| escaped_line(&only.key)).collect(),
    }
}
