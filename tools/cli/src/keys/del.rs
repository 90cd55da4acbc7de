//! `sternpost del`: deletes a key or a range, at once or in batches, and names the undo.

use std::io::{IsTerminal, stdin};

use bytes::Bytes;
use clap::{Args, value_parser};
use objects::escaped_line;
use rpc_wire::pb::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, RangeRequest, RangeResponse, ResponseHeader,
};
use rpc_wire::pb::mvccpb::KeyValue;
use rpc_wire::status;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use super::KeyFlags;
use super::json::KeyJson;
use super::output::KeyPrinter;
use super::pages::RangePages;
use super::range::{RangeArgs, WireRange, successor};
use super::undo_hint::{self, DeletionSpan};
use crate::client::{self, Client};
use crate::console::{self, OutputStyle, confirm, counted};
use crate::error::{CommandError, note};
use crate::etcdctl_json;
use crate::progress::ProgressLine;

/// The keys of one batch are listed in one reply.
const BATCH_KEYS_MAX: i64 = 100_000;
/// A dry run names this many keys.
const NAMED_KEYS_MAX: i64 = 10;

const HELP: &str =
    "Prints the number of deleted keys. For a range on Sternpost, stderr names the command that restores them.
At a terminal, the command asks before it deletes every key of the store.

With --batch-size each piece is one revision, and the user needs the right to read the keys.
A key that is written into a finished piece stays.";

#[derive(Args)]
#[command(after_help = HELP)]
pub(crate) struct DelArgs {
    #[command(flatten)]
    keys: RangeArgs,
    /// Confirm that the second argument ends a range, and is no second key
    #[arg(long, requires = "range_end")]
    range: bool,
    /// Print the deleted keys and values too
    #[arg(long)]
    prev_kv: bool,
    /// Delete in pieces of this many keys [default: all at once]
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(1..=BATCH_KEYS_MAX), conflicts_with = "prev_kv")]
    batch_size: Option<i64>,
    /// Delete nothing; print what the deletion would, and name the first keys
    #[arg(long)]
    dry_run: bool,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    common: KeyFlags,
}

/// What has been deleted so far.
#[derive(Default)]
struct DeletedKeys {
    count: i64,
    first_revision: Option<i64>,
    last_revision: Option<i64>,
    /// The revision of the first list of keys. A batch whose answer is lost was deleted after it.
    listed_at: Option<i64>,
    previous: Vec<KeyValue>,
    /// That of the last reply.
    header: Option<ResponseHeader>,
}

impl DeletedKeys {
    /// `None` if no key can have been deleted.
    fn span(&self, outcome: &Result<(), CommandError>) -> Option<DeletionSpan> {
        let confirmed = self.first_revision.map(|first| first - 1);
        if matches!(outcome, Err(CommandError::OutcomeUnknown(_))) {
            return Some(DeletionSpan { before: confirmed.or(self.listed_at)?, last: None, count: self.count });
        }
        Some(DeletionSpan { before: confirmed?, last: self.last_revision, count: self.count })
    }
}

pub(crate) fn run(args: &DelArgs) -> Result<(), CommandError> {
    if args.keys.range_end.is_some() && !args.range {
        return Err(CommandError::RangeUnconfirmed);
    }

    client::run(&args.common.connection, async |client| {
        let keys = WireRange::of(&args.keys);
        if args.dry_run {
            return dry_run(client, &keys, args.prev_kv).await;
        }
        if !args.yes && stdin().is_terminal() {
            confirm_if_all(client, &keys).await?;
        }

        let mut deleted = DeletedKeys::default();
        let outcome = match args.batch_size {
            Some(size) => until_interrupted(delete_in_batches(client, keys, size, &mut deleted)).await,
            None => delete(client, keys, args.prev_kv, &mut deleted).await,
        };

        let span = deleted.span(&outcome);
        let outcome = match outcome {
            Ok(()) => print(&deleted),
            Err(cause) if deleted.count == 0 => Err(cause),
            Err(cause) => {
                Err(CommandError::PartlyDeleted { cause: Box::new(client.explain(cause)), deleted: deleted.count })
            }
        };
        if (args.keys.prefix || args.keys.from_key || args.keys.range_end.is_some())
            && let Some(span) = span
        {
            let hint = undo_hint::line(client, &args.keys, span);
            if let Ok(Some(line)) = until_interrupted(async { Ok(hint.await) }).await {
                note(line);
            }
        }
        outcome
    })
}

async fn dry_run(client: &mut Client, keys: &WireRange, prev_kv: bool) -> Result<(), CommandError> {
    let first = client.read(RangeRequest { limit: NAMED_KEYS_MAX, keys_only: true, ..keys.request() }).await?;
    let mut printer = KeyPrinter::new();
    let mut would_delete = DeletedKeys { count: first.count, header: first.header, ..DeletedKeys::default() };
    if !console::prints_json() {
        printer.line(first.count.to_string())?;
    }
    if prev_kv {
        let revision = first.header.unwrap_or_default().revision;
        let mut pages = RangePages::new(RangeRequest { revision, ..keys.request() });
        while let Some(page) = pages.next(client).await? {
            if console::prints_json() {
                would_delete.previous.extend(page);
            } else {
                page.iter().try_for_each(|stored| printer.key_and_value(stored))?;
            }
        }
    }
    if console::prints_json() {
        print(&would_delete)?;
    }
    printer.flush()?;

    let names: String = first.kvs.iter().map(|stored| format!("\n  {}", escaped_line(&stored.key))).collect();
    let more = if first.more { "\n  ..." } else { "" };
    note(format_args!("dry run: would delete {}{names}{more}", counted(first.count.unsigned_abs(), "key")));
    Ok(())
}

/// An unset shell variable makes an empty prefix, and `/` covers all of Kubernetes. A script is not asked: it may mean it.
async fn confirm_if_all(client: &Client, keys: &WireRange) -> Result<(), CommandError> {
    if keys.end.is_empty() {
        return Ok(());
    }

    // A user may lack the right to read the keys.
    let count = async |range: &WireRange| {
        client.read(RangeRequest { count_only: true, ..range.request() }).await.ok().map(|answer| answer.count)
    };
    let question = match count(keys).await {
        Some(0) => return Ok(()),
        Some(count) if *keys == WireRange::ALL => format!("Delete every key of the store, {count} in all?"),
        None if *keys == WireRange::ALL => "Delete every key of the store?".to_owned(),
        Some(within @ 2..) if count(&WireRange::ALL).await.is_some_and(|all| all <= within) => {
            format!("This range has every key of the store, {within} in all. Delete them?")
        }
        _ => return Ok(()),
    };
    confirm(&question, "nothing was deleted").await
}

/// Turns Ctrl-C and SIGTERM into a failure, so that the user still gets the count and the undo.
async fn until_interrupted<T>(work: impl Future<Output = Result<T, CommandError>>) -> Result<T, CommandError> {
    let (Ok(mut interrupt), Ok(mut terminate)) = (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return work.await;
    };

    tokio::select! {
        outcome = work => return outcome,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Err(CommandError::OutcomeUnknown("interrupted".to_owned()))
}

async fn delete(
    client: &Client,
    keys: WireRange,
    prev_kv: bool,
    deleted: &mut DeletedKeys,
) -> Result<(), CommandError> {
    let request = DeleteRangeRequest { key: keys.key, range_end: keys.end, prev_kv };
    let answer = client.ask("/etcdserverpb.KV/DeleteRange", request).await;
    let answer: DeleteRangeResponse = answer.map_err(|refusal| {
        if status::is_deletion_too_large(&refusal) {
            CommandError::DeletionTooLarge(Box::new(client.explain(refusal)))
        } else if status::is_no_space(&refusal) {
            CommandError::DeletionLacksSpace(Box::new(client.explain(refusal)))
        } else {
            client.write_failure(refusal)
        }
    })?;

    if answer.deleted > 0 {
        deleted.last_revision = answer.header.map(|header| header.revision);
        deleted.first_revision = deleted.first_revision.or(deleted.last_revision);
    }
    deleted.header = answer.header;
    deleted.count += answer.deleted;
    deleted.previous.extend(answer.prev_kvs);
    Ok(())
}

/// Cuts the range into pieces of `size` keys, and deletes each.
///
/// A server counts the rest of the range for each list, and remembers that count only within one revision. So the
/// pieces are those of one revision, until that is compacted. Each is listed again before its deletion, and split if
/// it has grown.
async fn delete_in_batches(
    client: &Client,
    mut rest: WireRange,
    size: i64,
    deleted: &mut DeletedKeys,
) -> Result<(), CommandError> {
    let list = async |keys: &WireRange, revision| {
        client.read(RangeRequest { limit: size, keys_only: true, revision, ..keys.request() }).await
    };
    let mut progress = ProgressLine::new("deleted", "keys");
    let mut revision = 0;
    loop {
        let planned = match list(&rest, revision).await {
            Err(refusal) if revision > 0 && status::is_compacted(&refusal) => {
                revision = 0;
                continue;
            }
            planned => planned?,
        };
        if revision == 0 {
            revision = planned.header.as_ref().map_or(0, |header| header.revision);
        }
        let piece_end = end_of_page(&planned);
        let mut piece = WireRange { key: rest.key, end: piece_end.clone().unwrap_or_else(|| rest.end.clone()) };

        loop {
            let batch = list(&piece, 0).await?;
            if deleted.listed_at.is_none() && !batch.kvs.is_empty() {
                deleted.listed_at = batch.header.as_ref().map(|header| header.revision);
            }
            let Some(end) = end_of_page(&batch) else { break };
            delete(client, WireRange { key: piece.key, end: end.clone() }, false, deleted).await?;
            piece.key = end;
        }
        delete(client, piece, false, deleted).await?;

        let Some(end) = piece_end else { return Ok(()) };
        rest.key = end;
        progress.show(usize::try_from(deleted.count).unwrap_or(usize::MAX), None);
    }
}

/// The key at which the next page begins; `None` after the last page.
fn end_of_page(page: &RangeResponse) -> Option<Bytes> {
    if page.more { page.kvs.last().map(|last| successor(&last.key)) } else { None }
}

fn print(deleted: &DeletedKeys) -> Result<(), CommandError> {
    let mut printer = KeyPrinter::new();
    match console::style() {
        OutputStyle::Text => {
            printer.line(deleted.count.to_string())?;
            deleted.previous.iter().try_for_each(|stored| printer.key_and_value(stored))?;
        }
        OutputStyle::Json => {
            let mut object = KeyJson::default();
            object.insert("deleted", deleted.count);
            object.insert("revision", deleted.header.unwrap_or_default().revision);
            object.insert_list("prev_kvs", &deleted.previous);
            printer.line(object.text())?;
        }
        OutputStyle::EtcdctlJson => {
            let previous = Vec::from_iter(deleted.previous.iter().map(etcdctl_json::key_value));
            let fields = json!({"deleted": deleted.count, "prev_kvs": previous});
            printer.line(etcdctl_json::reply(deleted.header, fields).to_string())?;
        }
    }
    printer.flush()
}
