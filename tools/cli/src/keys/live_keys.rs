//! Reads all keys of a range from a server at one revision, although a compaction passes the reading.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt, stream};
use prost::Message;
use rpc_wire::pb::etcdserverpb::watch_request::RequestUnion;
use rpc_wire::pb::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use rpc_wire::pb::mvccpb::event::EventType;
use rpc_wire::pb::mvccpb::{Event, KeyValue};
use rpc_wire::status;
use tonic::Status;
use tools_undo::ClientError;
use tools_undo::pb::ResolveRequest;
use tools_undo::pb::replica::State;
use tools_undo::when::When;

use super::dump::KeysAt;
use super::pages::RangePages;
use super::past_keys;
use super::range::WireRange;
use super::spool::KeySpool;
use crate::client::{self, Client};
use crate::error::CommandError;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The last version of each changed key; `None` for a deletion.
type LastVersions = BTreeMap<Bytes, Option<KeyValue>>;

pub(super) async fn read(client: &mut Client, range: &WireRange, at: Option<When>) -> Result<KeysAt, CommandError> {
    let revision = match at {
        None => 0,
        Some(When::Revision(revision)) => revision,
        Some(time) => past_keys::resolve(client, range, time).await?,
    };
    if at.is_some() && is_replica_without_source(client).await {
        return past_keys::read(client, range, revision).await;
    }
    let compacted = match read_pages(client, RangeRequest { revision, ..range.request() }).await {
        Err(error @ (CommandError::Compacted(_) | CommandError::ListCompacted(_))) => error,
        outcome => return outcome,
    };

    client.calls.limit_replies(usize::MAX);
    if at.is_none() {
        return read_beside_watch(client, range).await;
    }
    match past_keys::read(client, range, revision).await {
        Err(CommandError::Call(ClientError::Refused(refusal)))
            if status::lacks_service(&refusal, "sternpost.v1.History") =>
        {
            Err(compacted)
        }
        outcome => outcome,
    }
}

/// Such a server refuses linearizable ranges, but its history may be all that is left of the keys.
async fn is_replica_without_source(client: &Client) -> bool {
    let resolved = client::in_time(client.resolve(ResolveRequest::default())).await;
    resolved.ok().and_then(|resolved| resolved.replica).is_some_and(|replica| replica.state() != State::Following)
}

async fn read_pages(client: &mut Client, request: RangeRequest) -> Result<KeysAt, CommandError> {
    let mut pages = RangePages::new(request);
    let mut keys = KeySpool::new().map_err(CommandError::Spool)?;
    while let Some(page) = pages.next(client).await? {
        page.iter().try_for_each(|stored| keys.push(stored)).map_err(CommandError::Spool)?;
    }
    Ok(KeysAt { keys, revision: pages.revision() })
}

/// Reads each page at the newest revision, which no compaction passes. A watch that begins before the first page then
/// brings all pages to one revision. Only the keys that change meanwhile are in memory.
async fn read_beside_watch(client: &mut Client, range: &WireRange) -> Result<KeysAt, CommandError> {
    let WireRange { key, end: range_end } = range.clone();
    let create =
        RequestUnion::CreateRequest(WatchCreateRequest { key, range_end, fragment: true, ..Default::default() });
    let requests = || {
        let progress = stream::repeat(()).then(|()| async {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            RequestUnion::ProgressRequest(WatchProgressRequest {})
        });
        stream::iter([create.clone()]).chain(progress).map(|request| WatchRequest { request_union: Some(request) })
    };
    let mut watch = client::in_time(client.watch(requests)).await?;
    while !next_response(&mut watch).await?.created {}

    let last_page_revision = Cell::new(i64::MAX);
    let paging = async {
        let mut pages = RangePages::new(range.request());
        let mut keys = KeySpool::new().map_err(CommandError::Spool)?;
        let mut revision = 0;
        while let Some(page) = pages.next(client).await? {
            page.iter().try_for_each(|stored| keys.push(stored)).map_err(CommandError::Spool)?;
            revision = pages.release_revision();
        }
        last_page_revision.set(revision);
        Ok::<_, CommandError>(keys)
    };
    let watching = async {
        let mut changes = LastVersions::new();
        loop {
            let response = next_response(&mut watch).await?;
            let revision = response.header.as_ref().map_or(0, |header| header.revision);
            if response.events.is_empty() && revision >= last_page_revision.get() {
                return Ok((changes, revision));
            }
            for encoded in response.events {
                let event = Event::decode(encoded)?;
                let is_put = event.r#type() == EventType::Put;
                let stored = event.kv.unwrap_or_default();
                changes.insert(stored.key.clone(), is_put.then_some(stored));
            }
        }
    };

    let (keys, (changes, revision)) = tokio::try_join!(paging, watching)?;
    Ok(KeysAt { keys: with_changes(keys, changes).map_err(CommandError::Spool)?, revision })
}

async fn next_response(
    watch: &mut BoxStream<'static, Result<WatchResponse, Status>>,
) -> Result<WatchResponse, CommandError> {
    let response = client::in_time(watch.try_next()).await?.ok_or_else(status::stopped)?;
    if response.canceled {
        return Err(CommandError::WatchCanceled(objects::escaped_line(response.cancel_reason)));
    }
    Ok(response)
}

fn with_changes(mut keys: KeySpool, changes: LastVersions) -> io::Result<KeySpool> {
    let mut merged = KeySpool::new()?;
    let mut changes = changes.into_iter().peekable();
    for stored in keys.keys()? {
        let stored = stored?;
        let mut has_changed = false;
        while let Some((key, last)) = changes.next_if(|(key, _)| *key <= stored.key) {
            has_changed = key == stored.key;
            last.iter().try_for_each(|last| merged.push(last))?;
        }
        if !has_changed {
            merged.push(&stored)?;
        }
    }

    changes.filter_map(|(_, last)| last).try_for_each(|last| merged.push(&last))?;
    Ok(merged)
}
