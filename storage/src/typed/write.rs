//! Creates, changes and deletes objects, each through one [`Keyspace::try_update`](crate::Keyspace::try_update).

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use crate::api::reply::KeyValue;
use crate::keyspace::pending::block_on;
use crate::keyspace::update::{UpdateError, UpdateReply};
use crate::typed::{Codec, Object, ObjectError, Objects};

/// A write of an object, or the next event of a watch: await it, or call `wait`. It begins when it is polled. Dropping
/// it cancels no queued write, and loses no event.
#[must_use = "await it, or call `wait`"]
pub struct ObjectFuture<'a, R>(pub(super) Pin<Box<dyn Future<Output = R> + Send + 'a>>);

type Written<'a, T> = ObjectFuture<'a, Result<Object<T>, ObjectError<T>>>;

impl<T: Send + 'static> Objects<T> {
    /// Stores a new object. Errors: `Conflict` if the name is taken.
    pub fn create(&self, name: &str, value: &T) -> Written<'static, T> {
        self.write_if(name, value, |codec, current| match current {
            Some(current) => Err(ObjectError::Conflict(Box::new(codec.object(current)?))),
            None => Ok(()),
        })
    }

    /// Stores the value of an object that was read before. Errors: `Conflict` if its `mod_revision` is stale; `NotFound`.
    pub fn update(&self, object: &Object<T>) -> Written<'static, T> {
        let name = object.name.clone();
        let seen = object.mod_revision;
        self.write_if(&object.name, &object.value, move |codec, current| codec.check(&name, seen, current))
    }

    /// Creates or replaces an object, whatever is stored.
    pub fn put(&self, name: &str, value: &T) -> Written<'static, T> {
        self.write_if(name, value, |_, _| Ok(()))
    }

    /// Changes the current value atomically. `change` runs again if another write comes in between. Errors: `NotFound`.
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
        self.change(name, written, move |codec, current| {
            let mut object = codec.object(current.ok_or_else(|| ObjectError::NotFound { name: own_name.clone() })?)?;
            change(&mut object)?;
            Ok(Some(codec.bytes(&own_name, &object.value)?))
        })
    }

    /// Deletes an object that was read before, and gives its last state. Errors: `Conflict` if its `mod_revision` is
    /// stale; `NotFound`. To delete whatever is stored, pass its [key](Objects::key) to `Keyspace::delete`.
    pub fn delete(&self, object: &Object<T>) -> Written<'static, T> {
        let name = object.name.clone();
        let seen = object.mod_revision;
        self.change(&object.name, deleted, move |codec, current| {
            codec.check(&name, seen, current)?;
            // The reply has the last state, so it must be readable before it goes.
            current.map(|current| codec.object(current)).transpose().map(|_| None)
        })
    }

    fn write_if(
        &self,
        name: &str,
        value: &T,
        check: impl Fn(&Codec<T>, Option<&KeyValue>) -> Result<(), ObjectError<T>> + Send + 'static,
    ) -> Written<'static, T> {
        match self.codec.bytes(name, value) {
            Ok(bytes) => {
                self.change(name, written, move |codec, current| check(codec, current).map(|()| Some(bytes.clone())))
            }
            Err(error) => ObjectFuture(Box::pin(std::future::ready(Err(error)))),
        }
    }

    /// `pick` takes the state that the caller gets from the reply.
    fn change<'a, E: From<ObjectError<T>> + Send + 'a>(
        &self,
        name: &str,
        pick: fn(UpdateReply) -> KeyValue,
        mut change: impl FnMut(&Codec<T>, Option<&KeyValue>) -> Result<Option<Vec<u8>>, E> + Send + 'a,
    ) -> ObjectFuture<'a, Result<Object<T>, E>> {
        let codec = Arc::clone(&self.codec);
        let update = self.keyspace.try_update(self.key(name), move |current| change(&codec, current));

        let codec = Arc::clone(&self.codec);
        let name = name.to_owned();
        ObjectFuture(Box::pin(async move {
            match update.await {
                Ok(reply) => Ok(codec.object(&pick(reply))?),
                Err(UpdateError::Aborted(error)) => Err(error),
                Err(UpdateError::Conflict) => Err(ObjectError::Contended { name }.into()),
                Err(UpdateError::Store(error)) => Err(ObjectError::Store(error).into()),
            }
        }))
    }
}

fn written(reply: UpdateReply) -> KeyValue {
    reply.kv.expect("the closure has returned a value")
}

fn deleted(reply: UpdateReply) -> KeyValue {
    reply.prev_kv.expect("the closure has seen the key")
}

impl<T> Codec<T> {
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
