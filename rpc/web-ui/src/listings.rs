//! The names for the tree: one level of it, the hits of a search, or the folders of a namespace.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use objects::escaped_line;
use rpc_history_client::{KeySelection, KubeRegistry, PastClient, PastError, pb};
use rpc_wire::status;
use serde_json::{Value, json};

use super::work::PageTurn;

/// A name is sent in base64, and twice as escaped text.
pub(super) const NAME_COPIES: usize = 24;
/// A search or a namespace ends after this many names, or this many bytes of them.
const NAMES_MAX: usize = 300;
const NAMES_BYTES: usize = 256 << 10;
/// A folder of a namespace is counted up to this many pages of its level.
const COUNTED_PAGES_MAX: usize = 20;

/// `label` is the part of a path that its row shows.
fn listing(turn: &PageTurn, level: &pb::LevelResponse, label: impl Fn(&[u8]) -> &[u8]) -> Result<Value, PastError> {
    let _reserved = turn.reserve(NAME_COPIES * prost::Message::encoded_len(level))?;
    let name = |name: &pb::Name| {
        json!({
            "id": BASE64_STANDARD.encode(&name.path), "path": escaped_line(&name.path), "name": escaped_line(label(&name.path)),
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

async fn read_level(client: &PastClient, request: pb::LevelRequest) -> Result<pb::LevelResponse, tonic::Status> {
    client.call("/sternpost.v1.History/Level", request).await
}

pub(super) async fn level(client: &PastClient, turn: PageTurn, request: pb::LevelRequest) -> Result<Value, PastError> {
    let folder_len = folder_len(&request.prefix);
    listing(&turn, &read_level(client, request).await?, |path| path.get(folder_len..).unwrap_or(path))
}

/// A search within names.
pub(super) struct NameSearch {
    pub(super) text: Bytes,
    /// The `next` of the previous answer.
    pub(super) from: Bytes,
    pub(super) revision: i64,
    pub(super) with_deleted: bool,
}

impl NameSearch {
    pub(super) async fn run(
        &self,
        client: &PastClient,
        turn: PageTurn,
        parts: Vec<KeySelection>,
    ) -> Result<Value, PastError> {
        listing(&turn, &self.hits(client, parts).await?, |path| path)
    }

    async fn hits(&self, client: &PastClient, parts: Vec<KeySelection>) -> Result<pb::LevelResponse, PastError> {
        let mut names = Vec::new();
        for part in parts {
            let Some(keys) = self.rest_of(&part.keys) else { continue };
            let request = pb::RangeRequest {
                keys: Some(keys),
                revision: self.revision,
                keys_only: true,
                with_deleted: self.with_deleted,
            };
            let mut pieces = client.stream("/sternpost.v1.History/Range", request).await?;
            while let Some(pb::Changes { changes, .. }) = pieces.message().await? {
                for hit in changes.into_iter().filter(|hit| part.has(&hit.key)) {
                    if is_full(&names) {
                        return Ok(pb::LevelResponse { names, next: hit.key });
                    }
                    let living = u64::from(hit.after.is_some());
                    // A copy, so that the hit does not keep its whole piece in memory.
                    let path = Bytes::copy_from_slice(&hit.key);
                    names.push(pb::Name { path, living, deleted: 1 - living, ..pb::Name::default() });
                }
            }
        }
        Ok(pb::LevelResponse { names, next: Bytes::new() })
    }

    /// The keys of a range that are still to be searched.
    fn rest_of(&self, keys: &pb::Keys) -> Option<pb::Keys> {
        let has_rest = self.from <= keys.key || self.from < keys.range_end || keys.range_end[..] == [0];
        let key = keys.key.clone().max(self.from.clone());
        has_rest.then(|| pb::Keys { key, range_end: keys.range_end.clone(), contains: self.text.clone() })
    }
}

/// The key of a namespace, and a folder for each type of its objects.
pub(super) async fn namespace(
    client: &PastClient,
    turn: PageTurn,
    parts: &[KeySelection],
    revision: i64,
    with_deleted: bool,
) -> Result<Value, PastError> {
    let mut names = Vec::new();
    for place in places_of_namespace(client, parts).await? {
        let request = pb::LevelRequest { prefix: place.path.clone(), from: Bytes::new(), revision, with_deleted };
        match counted(client, request, place).await {
            // The user may read only some of the keys there.
            Err(refusal) if status::denies_permission(&refusal) => {}
            name => names.extend(Some(name?).filter(|name| name.living + name.deleted > 0)),
        }
    }
    names.sort_by_key(|name| name.is_folder);
    listing(&turn, &pb::LevelResponse { names, next: Bytes::new() }, type_of)
}

/// `pods` for `/registry/pods/shop/`, and `namespaces/shop` for the namespace itself.
fn type_of(path: &[u8]) -> &[u8] {
    let inner = path.get(KubeRegistry::STANDARD.len() + 1..).unwrap_or(path);
    let Some(folder) = inner.strip_suffix(b"/") else { return inner };
    folder.get(..folder_len(folder).saturating_sub(1)).unwrap_or(folder)
}

/// The names of a namespace at any time since the floor, without counts.
async fn places_of_namespace(client: &PastClient, parts: &[KeySelection]) -> Result<Vec<pb::Name>, PastError> {
    let mut places = Vec::<pb::Name>::new();
    for part in parts {
        let mut known = client.known(part.keys.clone()).await?;
        while let Some(pb::Change { key, .. }) = known.next().await? {
            let is_listed = places.last().is_some_and(|last| last.is_folder && key.starts_with(&last.path));
            if is_listed || !part.has(&key) {
                continue;
            }
            if is_full(&places) {
                return Err(format!(
                    "the namespace has objects of more than {} types: use the view Keys",
                    places.len()
                )
                .into());
            }
            let folder = key.slice(..folder_len(&key));
            let is_folder = !type_of(&folder).is_empty();
            let path = Bytes::copy_from_slice(if is_folder { &folder } else { &key });
            places.push(pb::Name { path, is_folder, ..pb::Name::default() });
        }
    }
    Ok(places)
}

/// Adds up the names that belong to a place.
async fn counted(
    client: &PastClient,
    mut request: pb::LevelRequest,
    mut place: pb::Name,
) -> Result<pb::Name, tonic::Status> {
    for _ in 0..COUNTED_PAGES_MAX {
        let level = read_level(client, request.clone()).await?;
        for name in &level.names {
            if place.is_folder || name.path == place.path {
                place.keys += name.keys;
                place.bytes += name.bytes;
                place.deleted += name.deleted;
                place.living += name.living;
                place.changed += name.changed;
            }
        }
        if level.next.is_empty() || !place.is_folder {
            return Ok(place);
        }
        request.from = level.next;
    }
    Ok(pb::Name { is_partial: true, ..place })
}
