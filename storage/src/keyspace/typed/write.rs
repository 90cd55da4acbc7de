//! Creates, changes and deletes objects, each through one [`Keyspace::try_update`](crate::Keyspace::try_update).

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;

use crate::keyspace::library::update::{UpdateError, UpdateReply};
use crate::keyspace::pending::block_on;
use crate::keyspace::typed::{Codec, Object, ObjectError, Objects};
use crate::model::reply::KeyValue;
use crate::model::types::{LeaseId, Revision};

/// A write of an object, or the next event of a watch: await it, or call `wait`. It begins when it is polled. Dropping
/// it cancels no queued write, and loses no event.
#[must_use = "await it, or call `wait`"]
pub struct ObjectFuture<'a, R>(pub(super) Pin<Box<dyn Future<Output = R> + Send + 'a>>);

/// The outcome of [`Objects::try_delete`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deletion<T> {
    /// The revision of the deletion.
    pub revision: Revision,
    /// The last state of the object.
    pub last: Object<T>,
}

type Written<'a, T> = ObjectFuture<'a, Result<Object<T>, ObjectError<T>>>;

impl<T: Send + 'static> Objects<T> {
    /// Stores a new object. Errors: `Conflict` if the name is taken.
    pub fn create(&self, name: &str, value: &T) -> Written<'static, T> {
        self.write_if(name, value, None, Codec::check_free)
    }

    /// Stores a new object that is deleted when the lease ends. The id 0 means no lease. Errors: `Conflict` if the name
    /// is taken; `Store(LeaseNotFound)`.
    pub fn create_with_lease(&self, name: &str, value: &T, lease: LeaseId) -> Written<'static, T> {
        self.write_if(name, value, Some(lease), Codec::check_free)
    }

    /// Stores the value of an object that was read before. The object keeps its lease. Errors: `Conflict` if its
    /// `mod_revision` is stale; `NotFound`.
    pub fn update(&self, object: &Object<T>) -> Written<'static, T> {
        let name = object.name.clone();
        let seen = object.mod_revision;
        self.write_if(&object.name, &object.value, None, move |codec, current| codec.check(&name, seen, current))
    }

    /// Creates or replaces an object, whatever is stored. Unlike with `Keyspace::put`, the object keeps its lease, and
    /// an equal value makes no revision and wakes no watch.
    pub fn put(&self, name: &str, value: &T) -> Written<'static, T> {
        self.write_if(name, value, None, |_, _| Ok(()))
    }

    /// Like [`put`](Objects::put), and attaches the object to a lease. The id 0 detaches it. Errors:
    /// `Store(LeaseNotFound)`.
    pub fn put_with_lease(&self, name: &str, value: &T, lease: LeaseId) -> Written<'static, T> {
        self.write_if(name, value, Some(lease), |_, _| Ok(()))
    }

    /// Changes the current value atomically. `change` runs again if another write comes in between. If it changes
    /// nothing, the stored bytes stay, with any fields that `T` lacks. Errors: `NotFound`.
    pub fn modify<'a>(&self, name: &str, mut change: impl FnMut(&mut T) + Send + 'a) -> Written<'a, T> {
        self.try_modify(name, move |object| {
            change(&mut object.value);
            Ok(())
        })
    }

    /// Like [`modify`](Objects::modify), but `change` sees the revisions, and can abort with an error of its own.
    pub fn try_modify<'a, E: From<ObjectError<T>> + Send + 'a>(
        &self,
        name: &str,
        mut change: impl FnMut(&mut Object<T>) -> Result<(), E> + Send + 'a,
    ) -> ObjectFuture<'a, Result<Object<T>, E>> {
        let own_name = name.to_owned();
        self.change(name, None, Codec::written, move |codec, current| {
            let (mut object, unedited) = codec.edit(found(&own_name, current)?)?;
            change(&mut object)?;
            Ok(Some(unedited.or_edited(codec.bytes(&own_name, &object.value)?)))
        })
    }

    /// Deletes an object that was read before, and gives its last state. Errors: `Conflict` if its `mod_revision` is
    /// stale; `NotFound`. To delete a value that does not decode, pass its [key](Objects::key) to `Keyspace::delete`.
    pub fn delete(&self, object: &Object<T>) -> Written<'static, T> {
        let name = object.name.clone();
        let seen = object.mod_revision;
        let last = |codec: &Codec<T>, reply| Ok(codec.deleted(reply)?.last);
        self.change(&object.name, None, last, move |codec, current| {
            codec.check(&name, seen, current)?;
            // The reply has the last state, so it must be readable before it goes.
            current.map(|current| codec.object(current)).transpose().map(|_| None)
        })
    }

    /// Deletes the current object atomically, unless `check` refuses it with an error. `check` runs again if another
    /// write comes in between. Errors: those of `check`; `NotFound`.
    pub fn try_delete<'a, E: From<ObjectError<T>> + Send + 'a>(
        &self,
        name: &str,
        mut check: impl FnMut(&Object<T>) -> Result<(), E> + Send + 'a,
    ) -> ObjectFuture<'a, Result<Deletion<T>, E>> {
        let own_name = name.to_owned();
        self.change(name, None, Codec::deleted, move |codec, current| {
            check(&codec.object(found(&own_name, current)?)?)?;
            Ok(None)
        })
    }

    fn write_if(
        &self,
        name: &str,
        value: &T,
        lease: Option<LeaseId>,
        check: impl Fn(&Codec<T>, Option<&KeyValue>) -> Result<(), ObjectError<T>> + Send + 'static,
    ) -> Written<'static, T> {
        match self.codec.bytes(name, value).map(Bytes::from) {
            Ok(bytes) => self.change(name, lease, Codec::written, move |codec, current| {
                check(codec, current).map(|()| Some(bytes.clone()))
            }),
            Err(error) => ObjectFuture(Box::pin(std::future::ready(Err(error)))),
        }
    }

    /// `pick` makes the caller's outcome from the reply. Without a `lease`, the object keeps its own.
    fn change<'a, R: 'a, E: From<ObjectError<T>> + Send + 'a>(
        &self,
        name: &str,
        lease: Option<LeaseId>,
        pick: fn(&Codec<T>, UpdateReply) -> Result<R, ObjectError<T>>,
        mut change: impl FnMut(&Codec<T>, Option<&KeyValue>) -> Result<Option<Bytes>, E> + Send + 'a,
    ) -> ObjectFuture<'a, Result<R, E>> {
        let codec = Arc::clone(&self.codec);
        let update = self.keyspace.try_update_with_lease(self.key(name), lease, move |current| change(&codec, current));

        let codec = Arc::clone(&self.codec);
        let name = name.to_owned();
        ObjectFuture(Box::pin(async move {
            match update.await {
                Ok(reply) => Ok(pick(&codec, reply)?),
                Err(UpdateError::Aborted(error)) => Err(error),
                Err(UpdateError::Conflict) => Err(ObjectError::Contended { name }.into()),
                Err(UpdateError::Store(error)) => Err(ObjectError::Store(error).into()),
            }
        }))
    }
}

fn found<'a, T>(name: &str, current: Option<&'a KeyValue>) -> Result<&'a KeyValue, ObjectError<T>> {
    current.ok_or_else(|| ObjectError::NotFound { name: name.to_owned() })
}

impl<T> Codec<T> {
    fn written(&self, reply: UpdateReply) -> Result<Object<T>, ObjectError<T>> {
        self.object(&reply.kv.expect("the closure has returned a value"))
    }

    fn deleted(&self, reply: UpdateReply) -> Result<Deletion<T>, ObjectError<T>> {
        let last = self.object(&reply.prev_kv.expect("the closure has seen the key"))?;
        Ok(Deletion { revision: reply.revision, last })
    }

    /// Passes if no object has the name.
    fn check_free(&self, current: Option<&KeyValue>) -> Result<(), ObjectError<T>> {
        match current {
            Some(current) => Err(ObjectError::Conflict(Box::new(self.object(current)?))),
            None => Ok(()),
        }
    }

    /// Passes if the object is still as `seen`.
    fn check(&self, name: &str, seen: i64, current: Option<&KeyValue>) -> Result<(), ObjectError<T>> {
        match current {
            Some(current) if current.mod_revision == seen => Ok(()),
            Some(current) => Err(ObjectError::Conflict(Box::new(self.object(current)?))),
            None => Err(ObjectError::NotFound { name: name.to_owned() }),
        }
    }
}

impl<R> ObjectFuture<'_, R> {
    /// Blocks the thread until the write is durable, or the event is there.
    pub fn wait(self) -> R {
        block_on(self)
    }
}

impl<R> Future for ObjectFuture<'_, R> {
    type Output = R;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<R> {
        self.0.as_mut().poll(context)
    }
}

impl<R> fmt::Debug for ObjectFuture<'_, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ObjectFuture").finish_non_exhaustive()
    }
}
