//! The storage layer of an apiserver: objects with the rules of Kubernetes, on one keyspace.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sternpost::{Event, KeyValue, Keyspace, UpdateError, Watch, WatchSpec};

use crate::merge_patch::merged;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Object {
    pub name: String,
    /// Not stored: it is the revision of the key's last put.
    #[serde(skip)]
    pub resource_version: i64,
    /// 1 for a new object, and one more for each change of `spec`.
    pub generation: i64,
    pub spec: Value,
    pub status: Value,
}

/// The scale subresource: an object's replicas, for clients that do not know its type.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Scale {
    /// That of the whole object.
    pub resource_version: i64,
    pub replicas: u64,
    /// From the status. An update ignores it.
    pub current_replicas: u64,
}

/// The discriminants are the codes of HTTP.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ApiError {
    NotFound = 404,
    /// The name is taken, or the object has changed since the caller read it.
    Conflict = 409,
    /// The resource version is compacted. The caller must list again.
    Gone = 410,
    Invalid = 422,
    Internal = 500,
}

pub struct Page {
    pub items: Vec<Object>,
    /// The same for all pages of a list.
    pub resource_version: i64,
    pub next: Option<Continue>,
}

/// Where the next page of a list begins.
#[derive(Clone)]
pub struct Continue {
    resource_version: i64,
    last_name: String,
}

#[derive(Debug, PartialEq)]
pub enum ObjectEvent {
    Added(Object),
    Modified(Object),
    /// With the last state of the object, and the resource version of the deletion.
    Deleted(Object),
    /// No event up to this resource version follows, so a later watch can resume there.
    Bookmark(i64),
}

/// The objects of one resource, such as `deployments`.
#[derive(Clone)]
pub struct ObjectStore {
    keyspace: Keyspace,
    prefix: String,
}

pub struct ObjectWatch(Watch);

impl Object {
    /// True if the status describes the current spec. `kubectl rollout status` waits for this first.
    pub fn is_observed(&self) -> bool {
        self.status["observedGeneration"] == self.generation
    }

    pub fn scale(&self) -> Scale {
        let replicas = |part: &Value| part["replicas"].as_u64().unwrap_or(0);
        Scale {
            resource_version: self.resource_version,
            replicas: replicas(&self.spec),
            current_replicas: replicas(&self.status),
        }
    }
}

impl ObjectStore {
    pub fn new(keyspace: &Keyspace, resource: &str) -> ObjectStore {
        ObjectStore { keyspace: keyspace.clone(), prefix: format!("/registry/{resource}/") }
    }

    pub fn get(&self, name: &str) -> Result<Object, ApiError> {
        decode(&self.keyspace.get(self.key(name))?.ok_or(ApiError::NotFound)?)
    }

    pub async fn create(&self, name: &str, spec: Value) -> Result<Object, ApiError> {
        let object = Object { name: name.to_owned(), generation: 1, spec, ..Object::default() };
        let create = self.keyspace.try_update(self.key(name), |current| match current {
            Some(_) => Err(ApiError::Conflict),
            None => Ok(Some(serde_json::to_vec(&object)?)),
        });
        let resource_version = create.await?.revision.0;
        Ok(Object { resource_version, ..object })
    }

    /// Writes the spec, and ignores the caller's status and generation.
    pub async fn update(&self, wanted: &Object) -> Result<Object, ApiError> {
        self.modify(&wanted.name, Some(wanted.resource_version), |object| object.spec = wanted.spec.clone()).await
    }

    /// Writes the status, and ignores the caller's spec and generation.
    pub async fn update_status(&self, wanted: &Object) -> Result<Object, ApiError> {
        self.modify(&wanted.name, Some(wanted.resource_version), |object| object.status = wanted.status.clone()).await
    }

    /// Writes the replicas of the spec, and nothing else.
    pub async fn update_scale(&self, name: &str, wanted: Scale) -> Result<Scale, ApiError> {
        let patch = json!({"resourceVersion": wanted.resource_version, "spec": {"replicas": wanted.replicas}});
        Ok(self.patch(name, &patch).await?.scale())
    }

    /// Merges the patch's `spec` into the newest version. It conflicts only if the patch names a `resourceVersion`.
    pub async fn patch(&self, name: &str, patch: &Value) -> Result<Object, ApiError> {
        let patch = patch.as_object().ok_or(ApiError::Invalid)?;
        // An ignored member could be a precondition in the wrong place.
        if patch.keys().any(|member| member != "spec" && member != "resourceVersion") {
            return Err(ApiError::Invalid);
        }
        let seen = patch.get("resourceVersion").map(|seen| seen.as_i64().ok_or(ApiError::Invalid)).transpose()?;

        let apply = |object: &mut Object| {
            if let Some(changes) = patch.get("spec") {
                object.spec = merged(object.spec.take(), changes);
            }
        };
        self.modify(name, seen, apply).await
    }

    pub async fn delete(&self, seen: &Object) -> Result<(), ApiError> {
        let delete = self.keyspace.try_update(self.key(&seen.name), |current| {
            decode_unchanged(current, Some(seen.resource_version)).map(|_| None::<Vec<u8>>)
        });
        delete.await?;
        Ok(())
    }

    /// One page of a list. Later pages show the state of the first, whatever is written meanwhile.
    pub fn list(&self, limit: usize, from: Option<Continue>) -> Result<Page, ApiError> {
        let mut scan = self.keyspace.scan_prefix(&self.prefix);
        if let Some(from) = from {
            scan = scan.at_revision(from.resource_version).after(self.key(&from.last_name));
        }
        let resource_version = scan.revision().0;

        // A limit of 0 means all objects.
        let limit = if limit == 0 { usize::MAX } else { limit };
        let items: Vec<Object> = scan.by_ref().take(limit).map(|kv| decode(&kv?)).collect::<Result<_, _>>()?;
        let last = scan.next().transpose()?.and(items.last());
        let next = last.map(|last| Continue { resource_version, last_name: last.name.clone() });
        Ok(Page { items, resource_version, next })
    }

    /// All changes after the resource version of a list, or of the last event that the caller has seen.
    pub fn watch(&self, after: i64) -> Result<ObjectWatch, ApiError> {
        let spec = WatchSpec::prefix(&self.prefix)?.starting_at(after + 1).with_prev_kv();
        Ok(ObjectWatch(self.keyspace.watch(spec)?))
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Reads, changes and writes in one atomic step. An unchanged object is not written, and keeps its resource version.
    async fn modify(
        &self,
        name: &str,
        seen: Option<i64>,
        change: impl Fn(&mut Object) + Sync,
    ) -> Result<Object, ApiError> {
        let update = self.keyspace.try_update(self.key(name), |current| -> Result<_, ApiError> {
            let stored = decode_unchanged(current, seen)?;
            let mut object = stored.clone();
            change(&mut object);

            object.generation += i64::from(object.spec != stored.spec);
            Ok(Some(serde_json::to_vec(&object)?))
        });
        decode(&update.await?.kv.expect("the closure never deletes"))
    }
}

impl ObjectWatch {
    /// Asks for a bookmark after each quiet interval, as `allowWatchBookmarks` does.
    pub fn with_bookmarks(self, interval: Duration) -> ObjectWatch {
        ObjectWatch(self.0.with_progress(interval))
    }

    /// The events of the next resource version.
    pub async fn next(&mut self) -> Result<Vec<ObjectEvent>, ApiError> {
        let batch = self.0.next_batch().await?;
        if batch.is_progress() {
            return Ok(vec![ObjectEvent::Bookmark(batch.revision.0)]);
        }
        batch.events.iter().map(|event| object_event(event)).collect()
    }
}

/// The stored object, unless the caller has `seen` another resource version.
fn decode_unchanged(current: Option<&KeyValue>, seen: Option<i64>) -> Result<Object, ApiError> {
    let current = current.ok_or(ApiError::NotFound)?;
    if seen.is_some_and(|seen| seen != current.mod_revision) { Err(ApiError::Conflict) } else { decode(current) }
}

fn object_event(event: &Event) -> Result<ObjectEvent, ApiError> {
    Ok(match event.kv() {
        Some(kv) if kv.version == 1 => ObjectEvent::Added(decode(&kv)?),
        Some(kv) => ObjectEvent::Modified(decode(&kv)?),
        None => {
            // A compaction at the deletion itself has taken the last state.
            let last = decode(&event.prev_kv().ok_or(ApiError::Gone)?)?;
            ObjectEvent::Deleted(Object { resource_version: event.revision().0, ..last })
        }
    })
}

fn decode(kv: &KeyValue) -> Result<Object, ApiError> {
    Ok(Object { resource_version: kv.mod_revision, ..serde_json::from_slice(&kv.value)? })
}

impl From<sternpost::Error> for ApiError {
    fn from(error: sternpost::Error) -> ApiError {
        if let sternpost::Error::Compacted { .. } = error {
            return ApiError::Gone;
        }
        eprintln!("the keyspace failed: {error}");
        ApiError::Internal
    }
}

impl From<UpdateError<ApiError>> for ApiError {
    fn from(error: UpdateError<ApiError>) -> ApiError {
        match error {
            UpdateError::Aborted(refusal) => refusal,
            UpdateError::Conflict => ApiError::Conflict,
            UpdateError::Store(error) => error.into(),
            _ => ApiError::Internal,
        }
    }
}

impl From<serde_json::Error> for ApiError {
    fn from(error: serde_json::Error) -> ApiError {
        eprintln!("an object is not valid: {error}");
        ApiError::Internal
    }
}
