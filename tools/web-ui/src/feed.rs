//! What goes on in the store: the table of `top`, and deletions with their undo.

use std::cmp::Reverse;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use tools_history_client::when::When;
use tools_history_client::{
    ApiClient, ClientError, DeletedGroup, Deletions, HistoryExtent, KeySelection, KubeRegistry, SuggestedUndo,
    UndoTarget, pb, top_json,
};

use super::json_forms::{KeyId, moment};
use super::work::WorkPermit;

/// A quick search for deletions passes at most this many revisions.
const QUICK_REVISIONS_MAX: i64 = 100_000;
/// The most groups of deletions in an answer; the oldest others are counted.
const GROUPS_MAX: usize = 200;
/// The namespaces that get an undo of their own: those that lost the most keys.
const NAMESPACES_MAX: usize = 10;
/// The memory of a search for deletions, roughly.
const DELETIONS_BYTES: usize = 8 << 20;

/// `by` and `order` are named as in `activity.proto`, in any case.
#[derive(Deserialize)]
pub(super) struct TopQuery {
    by: String,
    order: String,
    prefix: KeyId,
    limit: u32,
    sizes: bool,
}

pub(super) async fn top(client: &ApiClient, registry: &KubeRegistry, query: TopQuery) -> Result<Value, ClientError> {
    let by = pb::TopGrouping::from_str_name(&query.by.to_uppercase());
    let order = pb::TopOrder::from_str_name(&query.order.to_uppercase());
    let request = pb::TopRequest {
        by: by.ok_or_else(|| format!("top cannot group by {}", query.by))?.into(),
        order: order.ok_or_else(|| format!("top cannot order by {}", query.order))?.into(),
        prefix: query.prefix.0,
        limit: query.limit,
        etcd_prefix: registry.prefix().to_owned(),
        without_sizes: !query.sizes,
        ..pb::TopRequest::default()
    };
    let table = client.top(request).await?;
    let mut answer = top_json(&table);
    add_ids(answer.get_mut("hottest"), table.hottest.iter().map(|hot| &hot.key));
    add_ids(answer.get_mut("contended"), table.contended.iter().map(|hot| &hot.key));
    add_ids(answer.get_mut("largest"), table.largest.iter().map(|large| &large.key));
    Ok(answer)
}

/// An escaped key cannot be turned back into its bytes, so a link needs the id.
fn add_ids<'a>(rows: Option<&mut Value>, keys: impl Iterator<Item = &'a Bytes>) {
    let rows = rows.and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_object_mut);
    for (row, key) in rows.zip(keys) {
        row.insert("id".to_owned(), BASE64_STANDARD.encode(key).into());
    }
}

/// The groups come newest first. `since` is the moment that the search has really reached.
pub(super) async fn deletions(
    client: &ApiClient,
    permit: WorkPermit,
    parts: &[KeySelection],
    ago_ms: u64,
    whole: bool,
) -> Result<Value, ClientError> {
    let _reserved = permit.reserve(DELETIONS_BYTES)?;
    // With keys, the answer reaches below the revision at which busy keys have lost their kept history.
    let resolve = |when, part: Option<&KeySelection>| {
        let keys = part.map(|part| part.keys.clone());
        client.resolve(pb::ResolveRequest { when: Some(when), at_least_floor: true, keys })
    };
    let dated = resolve(When::AgoMs(ago_ms), parts.first()).await;
    let undated = dated.as_ref().err().and_then(rpc_wire::status::undated_in);
    let mut window = match undated {
        Some(first) => resolve(When::Revision(first), parts.first()).await?,
        None => dated?,
    };
    let mut notes = Vec::from_iter(window.oldest_retained_note(When::AgoMs(ago_ms)));
    if let Some(first) = undated {
        notes = vec![format!("the server's clock was wrong, so this list begins at revision {first}")];
    }
    let now = window.now.unwrap_or_default().revision;
    if !whole && now - window.asked.unwrap_or_default().revision > QUICK_REVISIONS_MAX {
        window = resolve(When::Revision(now - QUICK_REVISIONS_MAX), parts.first()).await?;
        notes = vec!["the view Changes searches further back".to_owned()];
    }

    let since = window.asked.unwrap_or_default().revision;
    let mut all = Deletions::default();
    let mut undos = Vec::new();
    let mut namespaces = Vec::new();
    for part in parts {
        let found = Deletions::find(client, part, since + 1, now).await?;
        let gaps = resolve(When::AgoMs(0), Some(part)).await?.for_deletions().gaps;
        notes.extend(part.gap_notes(&part.notable_gaps(&gaps, since).cloned().collect::<Vec<_>>(), since));
        undos.extend(SuggestedUndo::of(part, &found, since));
        if part.has_all_dependents() && found.missed.only_namespace().is_none() {
            namespaces.extend(found.missed.namespaces.clone());
        }
        add(&mut all, found);
    }

    namespaces.sort_by_key(|(_, keys)| Reverse(*keys));
    let of_namespace = |(name, _)| undo(&SuggestedUndo { target: UndoTarget::Namespace(name), since });
    Ok(json!({
        "since": moment(window.asked), "groups": all.groups.iter().map(group).collect::<Value>(),
        "notes": notes, "ungrouped": all.ungrouped, "events": all.events, "leases": all.leases,
        "undos": undos.iter().map(undo).collect::<Value>(),
        "furtherNamespaces": namespaces.len().saturating_sub(NAMESPACES_MAX),
        "namespaceUndos": namespaces.into_iter().take(NAMESPACES_MAX).map(of_namespace).collect::<Value>(),
    }))
}

fn add(all: &mut Deletions, more: Deletions) {
    all.groups.extend(more.groups);
    all.groups.sort_by_key(|group| Reverse(group.last.revision));
    let unlisted = all.groups.split_off(GROUPS_MAX.min(all.groups.len()));
    all.ungrouped += more.ungrouped + unlisted.iter().map(|group| group.count).sum::<u64>();
    all.events += more.events;
    all.leases += more.leases;
}

fn group(group: &DeletedGroup) -> Value {
    json!({
        "namespace": group.namespace, "kind": group.kind, "count": group.count, "madeAgain": group.made_again, "lost": group.lost,
        "names": group.names, "hasMoreNames": group.has_more_names, "last": moment(Some(group.last)),
    })
}

fn undo(undo: &SuggestedUndo) -> Value {
    let namespace = if let UndoTarget::Namespace(name) = &undo.target { Some(name) } else { None };
    json!({"command": undo.command_line(), "namespace": namespace, "since": undo.since})
}
