//! The storage layer of an apiserver: objects with the rules of Kubernetes, on one keyspace.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sternpost::Keyspace;
use sternpost::typed::{self, ObjectError, Objects};

use crate::merge_patch::merged;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Object {
    /// With its namespace, as in `shop/web`.
    pub name: String,
    /// The revision of the creation: it tells the object from an earlier one of its name.
    #[serde(skip)]
    pub uid: i64,
    /// Not stored: it is the revision of the key's last put.
    #[serde(skip)]
    pub resource_version: i64,
    /// 1 for a new object, and one more for each change of `spec`.
    pub generation: i64,
    pub labels: BTreeMap<String, String>,
    pub spec: Value,
    pub status: Value,
}

/// The objects of a list or a watch.
#[derive(Clone, Copy)]
pub struct Selector {
    /// With its slash, as in `shop/`.
    pub namespace: &'static str,
    pub label: Option<(&'static str, &'static str)>,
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
    /// The resource version and the last name, if more objects follow.
    pub next: Option<(i64, String)>,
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

impl Selector {
    fn matches(&self, object: &Object) -> bool {
        self.label.is_none_or(|(name, value)| object.labels.get(name).is_some_and(|own| own == value))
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

    /// Writes the spec and the labels, and ignores the caller's status and generation.
    pub async fn update(&self, wanted: &Object) -> Result<Object, ApiError> {
        let apply = |object: &mut Object| (object.spec, object.labels) = (wanted.spec.clone(), wanted.labels.clone());
        self.modify(&wanted.name, Some(wanted.resource_version), apply).await
    }

    /// Writes the status, and ignores the caller's spec and generation.
    pub async fn update_status(&self, wanted: &Object) -> Result<Object, ApiError> {
        self.modify(&wanted.name, Some(wanted.resource_version), |object| object.status = wanted.status.clone()).await
    }

    /// The scale subresource: writes the replicas of the spec, for clients that do not know the object's type.
    pub async fn update_scale(&self, name: &str, seen: i64, replicas: u64) -> Result<Object, ApiError> {
        self.patch(name, &json!({"resourceVersion": seen, "spec": {"replicas": replicas}})).await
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

    /// Deletes the object if it meets the preconditions. Returns it with the resource version of the deletion.
    pub async fn delete(&self, name: &str, uid: Option<i64>, seen: Option<i64>) -> Result<Object, ApiError> {
        let check =
            |stored: &typed::Object<_>| expect(uid, stored.create_revision).and(expect(seen, stored.mod_revision));
        let deletion = self.0.try_delete(name, check).await?;
        Ok(Object { resource_version: deletion.revision.0, ..deletion.last.into() })
    }

    /// One page of a list; a limit of 0 means all. Later pages show the state of the first, whatever is written meanwhile.
    pub fn list(&self, selector: Selector, limit: usize, from: Option<(i64, String)>) -> Result<Page, ApiError> {
        let mut list = self.0.prefixed(selector.namespace).list();
        if let Some((resource_version, last_name)) = from {
            list = list.at_revision(resource_version).after(&last_name);
        }
        let resource_version = list.revision().0;

        let objects = list.map(|stored| stored.map(Object::from));
        let mut selected = objects.filter(|object| object.as_ref().map_or(true, |object| selector.matches(object)));
        let limit = if limit == 0 { usize::MAX } else { limit };
        let items = selected.by_ref().take(limit).collect::<Result<Vec<_>, _>>()?;
        let next = selected.next().transpose()?.and(items.last()).map(|last| (resource_version, last.name.clone()));
        Ok(Page { items, resource_version, next })
    }

    /// All changes after the resource version of a list, or of the last event that the caller has seen.
    pub fn watch(&self, selector: Selector, after: i64) -> Result<ObjectWatch, ApiError> {
        let watch = self.0.prefixed(selector.namespace).watch_after(after)?;
        Ok(ObjectWatch(watch.matching(move |stored| selector.matches(&stored.value))))
    }

    /// Reads, changes and writes in one atomic step. An unchanged object is not written, and keeps its resource version.
    async fn modify(
        &self,
        name: &str,
        seen: Option<i64>,
        change: impl Fn(&mut Object) + Sync,
    ) -> Result<Object, ApiError> {
        let update = self.0.try_modify(name, |stored| {
            expect(seen, stored.mod_revision)?;

            let spec = stored.value.spec.clone();
            change(&mut stored.value);
            stored.value.generation += i64::from(stored.value.spec != spec);
            Ok::<_, ApiError>(())
        });
        Ok(update.await?.into())
    }
}

fn expect(precondition: Option<i64>, stored: i64) -> Result<(), ApiError> {
    if precondition.is_none_or(|wanted| wanted == stored) { Ok(()) } else { Err(ApiError::Conflict) }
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
            typed::ObjectEvent::Deleted { revision, last, .. } => {
                ObjectEvent::Deleted(Object { resource_version: revision.0, ..last.ok_or(ApiError::Internal)?.into() })
            }
            _ => ObjectEvent::Bookmark(self.0.revision().0),
        })
    }
}

impl From<typed::Object<Object>> for Object {
    fn from(stored: typed::Object<Object>) -> Object {
        Object { uid: stored.create_revision, resource_version: stored.mod_revision, ..stored.value }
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
