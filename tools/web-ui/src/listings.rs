//! The names for the tree: one level of it, the hits of a search, or the folders of a namespace.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use objects::escaped_line;
use rpc_wire::status;
use serde_json::{Value, json};
use tools_undo::{ApiClient, ClientError, KeySelection, KubeRegistry, pb, resource_name};

use super::work::WorkPermit;

/// A name is sent in base64, and twice as escaped text.
pub(super) const NAME_COPIES: usize = 24;
/// A search or a namespace ends after this many names, or this many bytes of them.
const NAMES_MAX: usize = 300;
const NAMES_BYTES: usize = 256 << 10;
/// A folder of a namespace is counted up to this many pages of its level.
const COUNTED_PAGES_MAX: usize = 20;

/// `label` is the part of a path that its row shows.
fn listing(
    permit: &WorkPermit,
    level: &pb::LevelResponse,
    label: impl Fn(&[u8]) -> String,
) -> Result<Value, ClientError> {
    let _reserved = permit.reserve(NAME_COPIES * prost::Message::encoded_len(level))?;
    let name = |name: &pb::Name| {
        json!({
            "id": BASE64_STANDARD.encode(&name.path), "path": escaped_line(&name.path), "name": label(&name.path),
            "folder": name.is_folder, "keys": name.keys, "bytes": name.bytes, "partial": name.is_partial,
            "deleted": name.deleted, "living": name.living, "changed": name.changed,
        })
    };
    Ok(json!({"names": level.names.iter().map(name).collect::<Value>(), "next": BASE64_STANDARD.encode(&level.next)}))
}

/// The length of a path up to its last slash.
fn folder_len(path: &[u8]) -> usize {
    path.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1)
}

fn is_full(names: &[pb::Name]) -> bool {
    names.len() == NAMES_MAX || names.iter().map(|name| name.path.len()).sum::<usize>() > NAMES_BYTES
}

async fn read_level(client: &ApiClient, request: pb::LevelRequest) -> Result<pb::LevelResponse, tonic::Status> {
    client.call("/sternpost.v1.History/Level", request).await
}

pub(super) async fn level(
    client: &ApiClient,
    permit: WorkPermit,
    registry: &KubeRegistry,
    request: pb::LevelRequest,
) -> Result<Value, ClientError> {
    let folder_len = folder_len(&request.prefix);
    listing(&permit, &read_level(client, request).await?, |path| level_label(registry, path, folder_len))
}

/// The last part of a path. A type that is stored under another name than kubectl's has both: `nodes (minions/)`.
fn level_label(registry: &KubeRegistry, path: &[u8], folder_len: usize) -> String {
    let stored = escaped_line(path.get(folder_len..).unwrap_or(path));
    let folder = path.strip_suffix(b"/").and_then(|folder| registry.bare_folder(folder));
    match folder.filter(|folder| !folder.contains('.')).map(resource_name) {
        Some(kind) if stored.strip_suffix('/') != Some(&escaped_line(&kind)) => {
            format!("{} ({stored})", escaped_line(kind))
        }
        _ => stored,
    }
}

/// A search within names.
pub(super) struct NameSearch {
    pub(super) registry: KubeRegistry,
    pub(super) text: Bytes,
    /// The `next` of the previous answer.
    pub(super) from: Bytes,
    pub(super) revision: i64,
    pub(super) with_deleted: bool,
}

impl NameSearch {
    pub(super) async fn run(
        &self,
        client: &ApiClient,
        permit: WorkPermit,
        parts: Vec<KeySelection>,
    ) -> Result<Value, ClientError> {
        listing(&permit, &self.hits(client, parts).await?, |path| escaped_line(path))
    }

    async fn hits(&self, client: &ApiClient, parts: Vec<KeySelection>) -> Result<pb::LevelResponse, ClientError> {
        let mut names = Vec::new();
        let ranges = parts.iter().flat_map(|part| self.ranges(&part.keys).into_iter().map(move |keys| (part, keys)));
        for (part, keys) in ranges.collect::<Vec<_>>() {
            let request = pb::RangeRequest {
                keys: Some(keys),
                revision: self.revision,
                keys_only: true,
                with_deleted: self.with_deleted,
                ..pb::RangeRequest::default()
            };
            let mut chunks = client.stream("/sternpost.v1.History/Range", request).await?;
            while let Some(pb::Changes { changes, .. }) = chunks.message().await? {
                for hit in changes.into_iter().filter(|hit| part.has(&hit.key) && self.finds(&hit.key)) {
                    if is_full(&names) {
                        return Ok(pb::LevelResponse { names, next: hit.key });
                    }
                    let living = u64::from(hit.after.is_some());
                    // A copy, so that the hit does not keep its whole chunk in memory.
                    let path = Bytes::copy_from_slice(&hit.key);
                    names.push(pb::Name { path, living, deleted: 1 - living, ..pb::Name::default() });
                }
            }
        }
        Ok(pb::LevelResponse { names, next: Bytes::new() })
    }

    /// The text as kubectl's TYPE and a part of a NAME: `deploy/web`, or `nodes` alone.
    fn as_object(&self) -> Option<(&str, &str)> {
        let text = str::from_utf8(&self.text).ok()?;
        match text.split_once('/') {
            Some((kind, name)) if !kind.is_empty() && !name.contains('/') => Some((kind, name)),
            None if KubeRegistry::folder_of(text).is_some() => Some((text, "")),
            _ => None,
        }
    }

    /// Sorts out the keys of `ranges`.
    fn finds(&self, key: &[u8]) -> bool {
        let Some((kind, name)) = self.as_object() else { return true };
        key.windows(self.text.len()).any(|part| part == self.text)
            || self
                .registry
                .parse(key)
                .is_some_and(|object| object.name.contains(name) && object.has_type(&kind.to_lowercase()))
    }

    /// What to ask the server for, in key order. Within the registry it can match only an object's name, not its type.
    fn ranges(&self, keys: &pb::Keys) -> Vec<pb::Keys> {
        let Some(rest) = self.rest_of(keys) else { return Vec::new() };
        let Some((_, name)) = self.as_object() else { return vec![rest] };
        let name = self.text.slice_ref(name.as_bytes());
        if rest.range_end.is_empty() {
            return vec![pb::Keys { contains: name, ..rest }];
        }

        let objects = KeySelection::registry(self.registry.clone()).keys;
        let is_open = rest.range_end[..] == [0];
        let within = |start: &Bytes, end: Option<&Bytes>, contains: &Bytes| {
            let key = rest.key.clone().max(start.clone());
            let range_end = end.filter(|end| is_open || **end < rest.range_end).unwrap_or(&rest.range_end).clone();
            if key < range_end || range_end[..] == [0] {
                Some(pb::Keys { key, range_end, contains: contains.clone(), ..pb::Keys::default() })
            } else {
                None
            }
        };
        let ranges = [
            within(&rest.key, Some(&objects.key), &self.text),
            within(&objects.key, Some(&objects.range_end), &name),
            within(&objects.range_end, None, &self.text),
        ];
        ranges.into_iter().flatten().collect()
    }

    /// The keys of a range that are still to be searched.
    fn rest_of(&self, keys: &pb::Keys) -> Option<pb::Keys> {
        let has_rest = self.from <= keys.key || self.from < keys.range_end || keys.range_end[..] == [0];
        let key = keys.key.clone().max(self.from.clone());
        has_rest.then(|| pb::Keys { key, contains: self.text.clone(), ..keys.clone() })
    }
}

/// The key of a namespace, and a folder for each type of its objects.
pub(super) async fn namespace(
    client: &ApiClient,
    permit: WorkPermit,
    registry: &KubeRegistry,
    parts: &[KeySelection],
    revision: i64,
    with_deleted: bool,
) -> Result<Value, ClientError> {
    let mut names = Vec::new();
    for folder in folders_of_namespace(client, parts).await? {
        let request = pb::LevelRequest { prefix: folder.path.clone(), from: Bytes::new(), revision, with_deleted };
        match counted(client, request, folder).await {
            // The user may read only some of the keys there.
            Err(refusal) if status::denies_permission(&refusal) => {}
            name => names.extend(Some(name?).filter(|name| name.living + name.deleted > 0)),
        }
    }
    names.sort_by_key(|name| name.is_folder);
    listing(&permit, &pb::LevelResponse { names, next: Bytes::new() }, |path| type_label(registry, path))
}

/// kubectl's name for the type of a folder in a namespace.
fn type_label(registry: &KubeRegistry, path: &[u8]) -> String {
    let stored = escaped_line(type_of(registry, path));
    if path.ends_with(b"/") { resource_name(&stored) } else { stored }
}

/// `pods` for `/registry/pods/shop/`, and `namespaces/shop` for the namespace itself.
fn type_of<'a>(registry: &KubeRegistry, path: &'a [u8]) -> &'a [u8] {
    let inner = path.get(registry.prefix().len()..).unwrap_or(path);
    let Some(folder) = inner.strip_suffix(b"/") else { return inner };
    folder.get(..folder_len(folder).saturating_sub(1)).unwrap_or(folder)
}

/// The names of a namespace at any time since the oldest retained revision, without counts.
async fn folders_of_namespace(client: &ApiClient, parts: &[KeySelection]) -> Result<Vec<pb::Name>, ClientError> {
    let mut folders = Vec::<pb::Name>::new();
    for part in parts {
        let mut known = client.known(part.keys.clone()).await?;
        while let Some(pb::Change { key, .. }) = known.next().await? {
            let is_listed = folders.last().is_some_and(|last| last.is_folder && key.starts_with(&last.path));
            if is_listed || !part.has(&key) {
                continue;
            }
            if is_full(&folders) {
                return Err(format!(
                    "the namespace has objects of more than {} types: use the view Keys",
                    folders.len()
                )
                .into());
            }
            let folder = key.slice(..folder_len(&key));
            let is_folder = !type_of(part.kube_registry(), &folder).is_empty();
            let path = Bytes::copy_from_slice(if is_folder { &folder } else { &key });
            folders.push(pb::Name { path, is_folder, ..pb::Name::default() });
        }
    }
    Ok(folders)
}

/// Adds up the names that belong to a folder, or to the key of the namespace.
async fn counted(
    client: &ApiClient,
    mut request: pb::LevelRequest,
    mut folder: pb::Name,
) -> Result<pb::Name, tonic::Status> {
    for _ in 0..COUNTED_PAGES_MAX {
        let level = read_level(client, request.clone()).await?;
        for name in &level.names {
            if folder.is_folder || name.path == folder.path {
                folder.keys += name.keys;
                folder.bytes += name.bytes;
                folder.deleted += name.deleted;
                folder.living += name.living;
                folder.changed += name.changed;
            }
        }
        if level.next.is_empty() || !folder.is_folder {
            return Ok(folder);
        }
        request.from = level.next;
    }
    Ok(pb::Name { is_partial: true, ..folder })
}
