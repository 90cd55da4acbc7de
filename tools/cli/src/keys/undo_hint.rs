//! Finds the undo that restores exactly the keys that `del --prefix` has deleted.
//!
//! One request deletes all keys that the prefix had a revision earlier. `undo --to` that revision restores those, and
//! `--until` spares each key that is deleted later. The same holds for a deletion in batches, unless others wrote below the prefix
//! meanwhile.

use objects::escaped_line;
use storage::shell;
use tonic::Status;
use tools_undo::pb;
use tools_undo::when::When;

use super::range::{RangeArgs, WireRange};
use crate::client::{self, Client};

/// The revisions in which a command has deleted keys.
#[derive(Clone, Copy)]
pub(super) struct DeletionSpan {
    /// The revision before the first of them.
    pub(super) before: i64,
    /// The last of them; `None` if the answer to a request is lost.
    pub(super) last: Option<i64>,
    /// The keys whose deletion the server has confirmed.
    pub(super) count: i64,
}

/// The changes below the prefix within a span.
#[derive(Default)]
struct SpanChanges {
    deletions: i64,
    has_puts: bool,
}

/// `None` unless keys were deleted, and the server has a history for them: an etcd has none.
pub(super) async fn line(client: &Client, args: &RangeArgs, span: DeletionSpan) -> Option<String> {
    let prefix = args.key.as_str();
    let range = WireRange::of(args);
    if escaped_line(prefix) != prefix {
        return None;
    }
    let keys = pb::Keys { key: range.key, range_end: range.end, ..pb::Keys::default() };
    let when = Some(When::Revision(span.before));
    client::in_time(client.resolve(pb::ResolveRequest { when, at_least_floor: false, keys: Some(keys.clone()) }))
        .await
        .ok()?;

    let changes = if span.last == Some(span.before + 1) {
        SpanChanges { deletions: span.count, has_puts: false }
    } else {
        client::in_time(changes_within(client, keys, span)).await.ok()?
    };
    if changes.deletions == 0 {
        return None;
    }

    let flags = client.connection().repeated();
    // An undo takes no other range than a prefix.
    let keys = if args.prefix { format!(" {}", shell::flag("--prefix", prefix)) } else { String::new() };
    let since = span.before;
    // The request without an answer may still arrive, so only a later listing can print an undo with an end.
    let Some(last) = span.last else {
        return Some(escaped_line(format!(
            "for the undo, run: sternpost history --deleted --since {since}{keys}{flags}"
        )));
    };

    let has_foreign_writes = changes.has_puts || changes.deletions != span.count;
    if args.prefix && !has_foreign_writes {
        return Some(escaped_line(format!("to undo: sternpost undo --to {since} --until {last}{keys}{flags}")));
    }
    let opening = if args.prefix { "others wrote there meanwhile; " } else { "" };
    let command = format!("sternpost undo --deleted --until {last} --since {since}{keys}{flags}");
    Some(escaped_line(format!("{opening}to undo this and the concurrent deletions: {command}")))
}

async fn changes_within(client: &Client, keys: pb::Keys, span: DeletionSpan) -> Result<SpanChanges, Status> {
    let from = span.before + 1;
    let upto = span.last.unwrap_or_default();
    let mut changes = SpanChanges::default();
    let present = client.resolve(pb::ResolveRequest::default()).await?.now.unwrap_or_default();
    if present.revision < from {
        return Ok(changes);
    }

    let request = pb::VersionsRequest { keys: Some(keys), from, upto, keys_only: true, ..Default::default() };
    let mut versions = client.versions(request).await?;
    while let Some(change) = versions.next().await? {
        match change.after {
            Some(_) => changes.has_puts = true,
            None => changes.deletions += 1,
        }
    }
    Ok(changes)
}
