//! The latest changes of people and their tools, as `sternpost history` lists them.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine};
use objects::escaped_line;
use rpc_net::memory::MemoryAccount;
use serde_json::{Value, json};
use tools_undo::{
    ApiClient, BatchEntry, ChangeFate, ChangeList, ChangeStory, ClientError, KeyParts, KeySelection, KubeRegistry,
    NearbyChanges, one_key, pb,
};

use super::json_forms::moment;
use super::listings::NAME_COPIES;
use super::restore_outcome::shortened;
use super::values::{BRIEF_BYTES_MAX, brief_fields, legible_story, shows_secret};
use super::work::WorkPermit;
use super::write_rights::WriteRights;

/// The rows of a list, of one batch, and of a steady writer's.
const ROWS_MAX: usize = 200;
const BATCH_ROWS_MAX: usize = 50;
const STEADY_ROWS_MAX: usize = 3;
/// A search ends after this many writes for each row that is asked for, this many listed ones, or this many bytes.
const WRITES_PER_ROW: usize = 200;
const CHANGES_PER_ROW: usize = 25;
const BYTES_PER_ROW: usize = 1 << 20;
/// The memory of a listed change, without its key.
const ENTRY_BYTES: usize = 512;
/// A larger batch is not checked for having been undone.
const CHECKED_CHANGES_MAX: usize = 1000;

#[derive(Clone, Copy, Default, PartialEq, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RowsPerKey {
    #[default]
    Newest,
    All,
}

/// Collects the changes that `history` lists, in bounded time and memory.
struct ChangeSearch<'a> {
    client: &'a ApiClient,
    permit: &'a WorkPermit,
    rows: usize,
    per_key: RowsPerKey,
    entries: Vec<BatchEntry>,
    /// The oldest change that was read, if a limit has ended a read.
    cut: Option<pb::Moment>,
    reserved: Vec<MemoryAccount>,
}

impl<'a> ChangeSearch<'a> {
    fn new(client: &'a ApiClient, permit: &'a WorkPermit, rows: usize, per_key: RowsPerKey) -> Self {
        ChangeSearch { client, permit, rows, per_key, entries: Vec::new(), cut: None, reserved: Vec::new() }
    }

    /// Adds the newest changes of a request, in the order of their writes.
    async fn read(&mut self, part: &KeySelection, request: pb::VersionsRequest) -> Result<(), ClientError> {
        let writes_max = self.rows * WRITES_PER_ROW;
        let entries_max =
            self.entries.len() + self.rows * if self.per_key == RowsPerKey::All { CHANGES_PER_ROW } else { 1 };
        let keys = Some(part.keys.clone());
        let request = pb::VersionsRequest {
            keys,
            limit: writes_max as u64 + 1,
            newest_first: true,
            marks_corrupt: true,
            ..request
        };

        let mut writes = 0;
        let mut bytes = 0;
        let mut oldest = None;
        let earlier_entries = self.entries.len();
        let mut versions = self.client.versions(request).await?;
        while let Some(change) = versions.next().await? {
            if self.entries.len() == entries_max || writes == writes_max || bytes > self.rows * BYTES_PER_ROW {
                self.cut = self.cut.into_iter().chain(oldest).max_by_key(|moment| moment.revision);
                break;
            }
            writes += 1;
            oldest = change.moment;
            bytes += prost::Message::encoded_len(&change);
            let is_listed =
                self.per_key == RowsPerKey::Newest && self.entries.iter().any(|entry| entry.key == change.key);
            if is_listed || !part.has(&change.key) || part.is_ephemeral(&change.key) {
                continue;
            }

            self.add(change, part).await?;
        }

        self.entries.split_at_mut(earlier_entries).1.reverse();
        Ok(())
    }

    async fn add(&mut self, change: pb::Change, part: &KeySelection) -> Result<(), ClientError> {
        let (story, _reserved) = self.story(change)?;
        if story.is_by_user(self.client, part).await? {
            self.reserved.push(self.permit.reserve(ENTRY_BYTES + NAME_COPIES * story.change.key.len())?);
            self.entries.push(BatchEntry::of(&story, part));
        }
        Ok(())
    }

    fn story(&self, mut change: pb::Change) -> Result<(ChangeStory, MemoryAccount), ClientError> {
        let sides = change.before.iter_mut().chain(&mut change.after);
        let reserved =
            self.permit.reserve(sides.map(|side| self.permit.memory_for_or_abridge(&mut side.value)).sum())?;
        Ok((legible_story(change), reserved))
    }

    /// Reads a change again: the search keeps no values.
    async fn change_of(&self, entry: &BatchEntry) -> Result<pb::Change, ClientError> {
        let keys = Some(one_key(entry.key.clone()));
        let revision = entry.moment.revision;
        let request =
            pb::VersionsRequest { keys, from: revision, upto: revision, marks_corrupt: true, ..Default::default() };
        Ok(self.client.versions(request).await?.all().await?.pop().unwrap_or_default())
    }

    async fn row(&self, entry: &BatchEntry, registry: &KubeRegistry) -> Result<Value, ClientError> {
        let key = &entry.key;
        let (story, _reserved) = self.story(self.change_of(entry).await?)?;
        let redacted = shows_secret(&story);
        let fields = if entry.verb() == "deleted" { &[] } else { story.changes.fields.as_slice() };

        Ok(json!({
            "id": BASE64_STANDARD.encode(key), "path": escaped_line(key), "at": moment(Some(entry.moment)), "verb": entry.verb(),
            "name": KeyParts::object_name(registry, key), "namespace": namespace_of(registry, key), "diff": brief_fields(fields, redacted),
        }))
    }

    /// A batch counts as undone if others have replaced the rest of it.
    async fn fate(&self, entries: &[BatchEntry]) -> Result<ChangeFate, ClientError> {
        let mut by_key = BTreeMap::<_, Vec<&BatchEntry>>::new();
        entries.iter().for_each(|entry| by_key.entry(&entry.key).or_default().push(entry));
        let mut fate = ChangeFate::Idle;
        for (key, entries) in by_key {
            let living = self.client.get(key.clone(), 0).await?;
            let mut changes = Vec::new();
            for entry in entries {
                changes.push(self.change_of(entry).await?);
            }

            let versions = changes.iter().flat_map(|change| change.before.iter().chain(&change.after)).chain(&living);
            let bytes = versions.map(|version| self.permit.memory_for(&version.value)).sum::<Option<usize>>();
            let Some(Ok(_reserved)) = bytes.map(|bytes| self.permit.reserve(bytes)) else {
                return Ok(ChangeFate::InForce);
            };
            match ChangeFate::of(&changes, living) {
                ChangeFate::InForce => return Ok(ChangeFate::InForce),
                ChangeFate::Undone => fate = ChangeFate::Undone,
                ChangeFate::Replaced if fate == ChangeFate::Idle => fate = ChangeFate::Replaced,
                ChangeFate::Replaced | ChangeFate::Idle => {}
            }
        }
        Ok(fate)
    }
}

pub(super) fn namespace_of(registry: &KubeRegistry, key: &[u8]) -> Option<String> {
    registry.parse(key)?.namespace.map(escaped_line)
}

/// The batches of a selection, newest first. The user may read its `parts`.
pub(super) async fn latest(
    client: ApiClient,
    permit: WorkPermit,
    rights: WriteRights,
    selection: KeySelection,
    parts: Vec<KeySelection>,
    limit: usize,
    per_key: RowsPerKey,
) -> Result<Value, ClientError> {
    let limit = limit.clamp(1, ROWS_MAX);
    let own_turn = permit.clone();
    let search = async move {
        let _reserved = own_turn.reserve(2 * limit * BRIEF_BYTES_MAX)?;
        let mut search = ChangeSearch::new(&client, &own_turn, limit, per_key);
        let mut floor = 0;
        for part in &parts {
            let extent =
                client.resolve(pb::ResolveRequest { keys: Some(part.keys.clone()), ..Default::default() }).await?;
            let [from, now] = [extent.floor, extent.now].map(|moment| moment.unwrap_or_default().revision);
            let request = pb::VersionsRequest { from, in_order: part.is_whole_store(), ..Default::default() };
            floor = from.max(floor);
            search.read(part, request).await?;

            let mut nearby = NearbyChanges::new(&client, part, &search.entries, from, now);
            while let Some(change) = nearby.next().await? {
                search.add(change, part).await?;
            }
        }
        listing(&search, &rights, &selection, floor).await
    };
    permit.run_waiting(search).await?
}

/// The changes up to the revision `floor` have no undo.
async fn listing(
    search: &ChangeSearch<'_>,
    rights: &WriteRights,
    selection: &KeySelection,
    floor: i64,
) -> Result<Value, ClientError> {
    let mut list = ChangeList::new(selection, floor, usize::MAX);
    if let Some(cut) = search.cut {
        list.cut_at(cut);
    }
    // Before the cut of one part, the batches of the others may lack changes.
    let complete_from = search.cut.unwrap_or_default().revision;
    list.add(search.entries.iter().filter(|entry| entry.moment.revision >= complete_from).cloned().collect());
    let list = list.finish();

    let mut batches = Vec::new();
    let mut room = search.rows;
    for batch in list.iter().rev().take(search.rows) {
        let main = batch.main_entry();
        let registry = selection.registry_of(&main.key);
        // Large batches push no other off the list: each has one row at least.
        let rows_max = room.clamp(1, if batch.is_steady() { STEADY_ROWS_MAX } else { BATCH_ROWS_MAX });
        let mut rows = Vec::new();
        for entry in batch.entries.iter().rev().take(rows_max) {
            rows.push(search.row(entry, registry).await?);
        }
        room = room.saturating_sub(rows.len());

        let is_checked = search.per_key == RowsPerKey::All && batch.count <= CHECKED_CHANGES_MAX;
        let is_whole = batch.revisions().is_some();
        let fate = if is_checked && is_whole { search.fate(&batch.entries).await? } else { ChangeFate::InForce };
        let is_cut = !is_whole && !batch.is_in_hole();
        let command = if is_cut { batch.command_of_cut(selection) } else { batch.command(selection, "") };
        let not_kept = batch.entries.iter().filter(|entry| entry.lacks_value).map(|entry| &entry.key);
        let not_kept = BTreeSet::from_iter(not_kept).into_iter().take(BATCH_ROWS_MAX);
        batches.push(json!({
            "verb": main.verb(), "name": shortened(&KeyParts::object_name(registry, &main.key)),
            "namespace": namespace_of(registry, &main.key), "otherKeys": batch.key_count() - 1, "count": batch.count,
            "tool": shortened(batch.tool()), "changes": rows, "folded": batch.folded,
            "cluster": batch.cluster.as_ref().map(KubeRegistry::prefix), "command": command,
            "revisions": batch.revisions().map(ToString::to_string), "isWider": batch.is_wider, "isUndone": fate == ChangeFate::Undone,
            "isIdle": fate == ChangeFate::Idle, "mayWrite": batch.entries.iter().all(|entry| rights.allow(&entry.key)),
            "folder": batch.own_folder(selection).map(|folder| BASE64_STANDARD.encode(folder)),
            "notKept": Vec::from_iter(not_kept.map(|key| shortened(&KeyParts::object_name(registry, key)))),
            "isInHole": batch.is_in_hole(), "onlyCreates": batch.entries.iter().all(|entry| entry.verb() == "created"),
        }));
    }
    Ok(json!({"isCut": search.cut.is_some() || batches.len() < list.len(), "batches": batches}))
}
