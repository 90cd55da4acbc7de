//! `sternpost del`: deletes a key or a range, at once or in pieces, and names the undo.

use clap::parser::ValueSource;
use clap::{ArgMatches, Command, value_parser};
use objects::escaped_line;
use rpc_history_client::when::When;
use rpc_history_client::{SuggestedUndo, UndoTarget, pb, quoted};
use rpc_wire::pb::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse, RangeRequest};
use rpc_wire::pb::mvccpb::KeyValue;
use rpc_wire::status;
use tokio::signal::unix::{SignalKind, signal};

use super::error::{KeyError, note};
use super::output::KeyPrinter;
use super::range::{self, WireRange, successor};
use super::session::{self, Session};
use super::{command, number, switch};
use crate::progress::ProgressLine;

/// The keys of one piece are listed in one reply.
const BATCH_KEYS_MAX: i64 = 100_000;

const HELP: &str =
    "Prints the number of deleted keys. After --prefix on Sternpost, stderr names the command that restores them.

With --batch-size each piece is one revision, and the user needs the right to read the keys.
A key that is written into a finished piece stays.";

pub(crate) fn arguments() -> Command {
    let batch_size = number("batch-size", "Delete in pieces of this many keys [default: all at once]");
    let own = [
        switch("range", "Confirm that the second argument ends a range, and is no second key").requires("RANGE_END"),
        switch("prev-kv", "Print the deleted keys and values too"),
        batch_size.value_parser(value_parser!(i64).range(1..=BATCH_KEYS_MAX)).conflicts_with("prev-kv"),
    ];
    command("del", range::arguments().into_iter().chain(own)).about("Delete a key or a range of keys").after_help(HELP)
}

/// What has been deleted so far.
#[derive(Default)]
struct DeletedKeys {
    count: i64,
    first_revision: Option<i64>,
    /// The revision of the first list of keys. A piece whose answer is lost was deleted after it.
    listed_at: Option<i64>,
    previous: Vec<KeyValue>,
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), KeyError> {
    if matches.contains_id("RANGE_END") && !matches.get_flag("range") {
        return Err(KeyError::RangeUnconfirmed);
    }

    session::run(matches, async |session| {
        let keys = WireRange::of(matches);
        let mut deleted = DeletedKeys::default();
        let outcome = match matches.get_one("batch-size") {
            Some(size) => until_interrupted(delete_in_pieces(session, keys, *size, &mut deleted)).await,
            None => delete(session, keys, &mut deleted).await,
        };

        let outcome = match outcome {
            Ok(()) => print(&deleted),
            Err(cause) if deleted.count == 0 => Err(cause),
            Err(cause) => Err(KeyError::PartlyDeleted { cause: Box::new(cause), deleted: deleted.count }),
        };
        if let Ok(Some(command)) = until_interrupted(async { Ok(undo_command(session, &deleted).await) }).await {
            note(format_args!("to undo: {command}"));
        }
        outcome
    })
}

/// Turns Ctrl-C and SIGTERM into a failure, so that the user still gets the count and the undo.
async fn until_interrupted<T>(work: impl Future<Output = Result<T, KeyError>>) -> Result<T, KeyError> {
    let (Ok(mut interrupt), Ok(mut terminate)) = (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return work.await;
    };

    tokio::select! {
        outcome = work => return outcome,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Err(KeyError::OutcomeUnknown("interrupted".to_owned()))
}

async fn delete(session: &Session<'_>, keys: WireRange, deleted: &mut DeletedKeys) -> Result<(), KeyError> {
    let prev_kv = session.matches.get_flag("prev-kv");
    let request = DeleteRangeRequest { key: keys.key, range_end: keys.end, prev_kv };
    let answer = session.call("/etcdserverpb.KV/DeleteRange", request).await;
    let answer: DeleteRangeResponse = answer.map_err(|refusal| {
        if status::is_deletion_too_large(&refusal) {
            KeyError::DeletionTooLarge(Box::new(session.failure(refusal)))
        } else if status::is_no_space(&refusal) {
            KeyError::DeletionLacksSpace(Box::new(session.failure(refusal)))
        } else {
            session.write_failure(refusal)
        }
    })?;

    if answer.deleted > 0 && deleted.first_revision.is_none() {
        deleted.first_revision = answer.header.map(|header| header.revision);
    }
    deleted.count += answer.deleted;
    deleted.previous.extend(answer.prev_kvs);
    Ok(())
}

/// Each piece is listed at the current revision, so a compaction does not disturb a long run.
async fn delete_in_pieces(
    session: &Session<'_>,
    mut rest: WireRange,
    size: i64,
    deleted: &mut DeletedKeys,
) -> Result<(), KeyError> {
    let mut progress = ProgressLine::new("deleted", "keys");
    loop {
        let request = RangeRequest { limit: size, keys_only: true, ..rest.request() };
        let piece = session.range(request).await.map_err(|refusal| session.failure(refusal))?;
        if deleted.listed_at.is_none() && !piece.kvs.is_empty() {
            deleted.listed_at = piece.header.as_ref().map(|header| header.revision);
        }

        let Some(last) = piece.kvs.last().filter(|_| piece.more) else { return delete(session, rest, deleted).await };

        let end = successor(&last.key);
        delete(session, WireRange { key: rest.key, end: end.clone() }, deleted).await?;
        rest.key = end;
        progress.show(usize::try_from(deleted.count).unwrap_or(usize::MAX), None);
    }
}

fn print(deleted: &DeletedKeys) -> Result<(), KeyError> {
    let mut printer = KeyPrinter::new();
    printer.line(deleted.count.to_string())?;
    deleted.previous.iter().try_for_each(|stored| printer.key_and_value(stored))?;
    printer.flush()
}

/// `None` unless a prefix may have lost keys, and the server has a history for them: an etcd has none.
async fn undo_command(session: &Session<'_>, deleted: &DeletedKeys) -> Option<String> {
    let matches = session.matches;
    let since =
        deleted.first_revision.map(|first| first - 1).or(deleted.listed_at).filter(|_| matches.get_flag("prefix"))?;
    let prefix = matches.get_one::<String>("KEY").filter(|prefix| escaped_line(prefix) == **prefix)?;

    let WireRange { key, end } = WireRange::of(matches);
    let keys = Some(pb::Keys { key, range_end: end, ..pb::Keys::default() });
    let request = pb::ResolveRequest { when: Some(When::Revision(since)), at_least_floor: false, keys };
    session::in_time(session.client.resolve(request)).await.ok()?;

    let undo = SuggestedUndo { target: UndoTarget::Prefix(prefix.clone()), since };
    Some(escaped_line(format!("{}{}", undo.command_line(), connection_flags(matches))))
}

/// The typed flags that lead to the same server, without passwords and tokens.
fn connection_flags(matches: &ArgMatches) -> String {
    let mut flags = String::new();
    for name in ["endpoints", "cacert", "cert", "key", "user"] {
        let is_typed = matches.value_source(name) == Some(ValueSource::CommandLine);
        let may_have_password = name == "user" && !matches.contains_id("password");
        for value in matches.get_many::<String>(name).into_iter().flatten().filter(|_| is_typed) {
            let public = value.split_once(':').filter(|_| may_have_password).map_or(value.as_str(), |(user, _)| user);
            flags += &format!(" --{name} {}", quoted(public));
        }
    }
    flags
}
