//! The storage layer of an apiserver: objects with the rules of Kubernetes, on one keyspace.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sternpost::Keyspace;
use sternpost::typed::{self, ObjectError, Objects};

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
pub struct ObjectStore(Objects<Object>);

pub struct ObjectWatch(typed::ObjectWatch<Object>);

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
        ObjectStore(keyspace.objects(format!("/registry/{resource}/")))
    }

    pub fn get(&self, name: &str) -> Result<Object, ApiError> {
        Ok(self.0.get(name)?.ok_or(ApiError::NotFound)?.into())
    }

    pub async fn create(&self, name: &str, spec: Value) -> Result<Object, ApiError> {
        let object = Object { name: name.to_owned(), generation: 1, spec, ..Object::default() };
        Ok(self.0.create(name, &object).await?.into())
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
        self.0.delete(&typed::Object::seen(&seen.name, seen.resource_version, Object::default())).await?;
        Ok(())
    }

    /// One page of a list. Later pages show the state of the first, whatever is written meanwhile.
    pub fn list(&self, limit: usize, from: Option<Continue>) -> Result<Page, ApiError> {
        let mut scan = self.0.list();
        if let Some(from) = from {
            scan = scan.at_revision(from.resource_version).after(&from.last_name);
        }
        let resource_version = scan.revision().0;

        // A limit of 0 means all objects.
        let limit = if limit == 0 { usize::MAX } else { limit };
        let items = scan.by_ref().take(limit).map(|stored| stored.map(Object::from)).collect::<Result<Vec<_>, _>>()?;
        let last = scan.next().transpose()?.and(items.last());
        let next = last.map(|last| Continue { resource_version, last_name: last.name.clone() });
        Ok(Page { items, resource_version, next })
    }

    /// All changes after the resource version of a list, or of the last event that the caller has seen.
    pub fn watch(&self, after: i64) -> Result<ObjectWatch, ApiError> {
        Ok(ObjectWatch(self.0.watch_after(after)?))
    }

    /// Reads, changes and writes in one atomic step. An unchanged object is not written, and keeps its resource version.
    async fn modify(
        &self,
        name: &str,
        seen: Option<i64>,
        change: impl Fn(&mut Object) + Sync,
    ) -> Result<Object, ApiError> {
        let update = self.0.try_modify(name, |stored| {
            if seen.is_some_and(|seen| seen != stored.mod_revision) {
                return Err(ApiError::Conflict);
            }

            let spec = stored.value.spec.clone();
            change(&mut stored.value);
            stored.value.generation += i64::from(stored.value.spec != spec);
            Ok(())
        });
        Ok(update.await?.into())
    }
}

impl ObjectWatch {
    /// Asks for a bookmark after each quiet interval, as `allowWatchBookmarks` does.
    pub fn with_bookmarks(self, interval: Duration) -> ObjectWatch {
        ObjectWatch(self.0.with_progress(interval))
    }

    pub async fn next(&mut self) -> Result<ObjectEvent, ApiError> {
        Ok(match self.0.next_event().await? {
            typed::ObjectEvent::Created(stored) => ObjectEvent::Added(stored.into()),
            typed::ObjectEvent::Updated(stored) => ObjectEvent::Modified(stored.into()),
            // A compaction at the deletion itself has taken the last state.
            typed::ObjectEvent::Deleted { revision, last, .. } => {
                ObjectEvent::Deleted(Object { resource_version: revision.0, ..last.ok_or(ApiError::Gone)?.value })
            }
            _ => ObjectEvent::Bookmark(self.0.revision().0),
        })
    }
}

impl From<typed::Object<Object>> for Object {
    fn from(stored: typed::Object<Object>) -> Object {
        Object { resource_version: stored.mod_revision, ..stored.value }
    }
}

impl From<ObjectError<Object>> for ApiError {
    fn from(error: ObjectError<Object>) -> ApiError {
        match error {
            ObjectError::Conflict(_) | ObjectError::Contended { .. } => ApiError::Conflict,
            ObjectError::NotFound { .. } => ApiError::NotFound,
            ObjectError::Store(sternpost::Error::Compacted { .. }) => ApiError::Gone,
            other => {
                eprintln!("{other}");
                ApiError::Internal
            }
        }
    }
}
