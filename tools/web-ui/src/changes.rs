//! The latest changes of people and their tools, as `sternpost history` lists them.

use std::cmp::Reverse;

use base64::prelude::{BASE64_STANDARD, Engine};
use objects::{ReadableValue, escaped_line};
use serde_json::{Value, json};
use tools_history_client::{
    ApiClient, BatchEntry, ChangeBatches, ChangeStory, ClientError, KeyParts, KeySelection, is_secret, pb,
};

use super::json_forms::moment;
use super::listings::NAME_COPIES;
use super::restore_outcome::shortened;
use super::values::{BRIEF_BYTES_MAX, brief_fields};
use super::work::WorkPermit;

const ROWS_MAX: usize = 200;
/// A search ends after this many writes for each row that is asked for, or this many bytes of them.
const WRITES_PER_ROW: usize = 200;
const BYTES_PER_ROW: usize = 1 << 20;

#[derive(Clone, Copy, Default, PartialEq, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RowsPerKey {
    #[default]
    Newest,
    All,
}

struct ChangeRow {
    entry: BatchEntry,
    json: Value,
}

/// Newest first. Each batch names the revisions of its rows.
pub(super) async fn latest(
    client: ApiClient,
    permit: WorkPermit,
    parts: Vec<KeySelection>,
    limit: usize,
    per_key: RowsPerKey,
) -> Result<Value, ClientError> {
    let limit = limit.clamp(1, ROWS_MAX);
    let own_turn = permit.clone();
    let search = async move {
        let _reserved = own_turn.reserve(2 * limit * BRIEF_BYTES_MAX)?;
        let mut rows = Vec::new();
        let mut is_cut = false;
        for part in &parts {
            is_cut |= add_rows(&client, &own_turn, part, limit, per_key, &mut rows).await?;
            is_cut |= rows.len() > limit;
            rows.sort_by_key(|row| Reverse(row.entry.moment.revision));
            rows.truncate(limit);
        }

        let batches = batches(&rows);
        Ok(
            json!({"changes": rows.into_iter().map(|row| row.json).collect::<Value>(), "batches": batches, "isCut": is_cut}),
        )
    };
    permit.run_waiting(search).await?
}

/// Returns true if it has not reached the beginning of the kept history.
async fn add_rows(
    client: &ApiClient,
    permit: &WorkPermit,
    part: &KeySelection,
    limit: usize,
    per_key: RowsPerKey,
    rows: &mut Vec<ChangeRow>,
) -> Result<bool, ClientError> {
    let keys = Some(part.keys.clone());
    let extent = client.resolve(pb::ResolveRequest { keys: keys.clone(), ..Default::default() }).await?;
    let request = pb::VersionsRequest {
        keys,
        from: extent.floor.unwrap_or_default().revision,
        limit: (limit * WRITES_PER_ROW + 1) as u64,
        newest_first: true,
        in_order: part.is_whole_store(),
        marks_corrupt: true,
        ..Default::default()
    };

    let rows_max = rows.len() + limit;
    let mut writes = 0;
    let mut bytes = 0;
    let mut names = Vec::new();
    let mut versions = client.versions(request).await?;
    while let Some(mut change) = versions.next().await? {
        if rows.len() == rows_max || writes == limit * WRITES_PER_ROW || bytes > limit * BYTES_PER_ROW {
            return Ok(true);
        }
        writes += 1;
        bytes += prost::Message::encoded_len(&change);
        let is_listed = per_key == RowsPerKey::Newest && rows.iter().any(|row| row.entry.key == change.key);
        if is_listed || !part.has(&change.key) || part.is_ephemeral(&change.key) {
            continue;
        }

        let sides = change.before.iter_mut().chain(&mut change.after);
        let _reserved = permit.reserve(sides.map(|side| permit.memory_for_or_abridge(&mut side.value)).sum())?;
        let story = ChangeStory::new(change);
        if story.is_by_user(client, part).await? {
            names.push(permit.reserve(NAME_COPIES * story.change.key.len())?);
            rows.push(row(&story, part));
        }
    }
    Ok(false)
}

fn row(story: &ChangeStory, part: &KeySelection) -> ChangeRow {
    let key = &story.change.key;
    let key_parts = KeyParts::of(part.kube_registry(), key);
    let old = story.change.before.as_ref().map(|version| ReadableValue::of(&version.value));
    let redacted = is_secret(key, story.value.as_ref()) || is_secret(key, old.as_ref());

    let json = json!({
        "id": BASE64_STANDARD.encode(key), "path": escaped_line(key), "at": moment(story.change.moment),
        "verb": story.verb, "namespace": key_parts.namespace, "kind": key_parts.kind, "name": key_parts.name,
        "headline": shortened(&story.headline()), "diff": brief_fields(&story.changes.fields, redacted),
    });
    ChangeRow { entry: BatchEntry::of(story), json }
}

fn batches(rows: &[ChangeRow]) -> Vec<Value> {
    let mut batches = ChangeBatches::default();
    rows.iter().rev().for_each(|row| batches.add(row.entry.clone()));

    let mut listed = Vec::new();
    for batch in batches.0.iter().rev() {
        let revisions = rows.iter().map(|row| row.entry.moment.revision).filter(|own| batch.revisions.contains(*own));
        listed.push(json!({"tool": shortened(&batch.tool), "revisions": revisions.collect::<Value>()}));
    }
    listed
}
