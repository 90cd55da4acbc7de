//! Creates, changes or deletes an object with a closure that can await.
//!
//! The closure runs outside the key's turn, so a slow or parked one delays no other write. Its result is then written by
//! a compare-and-swap, which does take a turn.

use std::sync::Arc;

use bytes::Bytes;

use crate::keyspace::Keyspace;
use crate::keyspace::library::update::{UpdateError, UpdateReply};
use crate::keyspace::typed::{Codec, Object, ObjectError, ObjectFuture, Objects};
use crate::model::reply::KeyValue;
use crate::model::types::{LeaseId, Revision};

/// Of several closures that wait at once, one wins and the others run again. So this bounds the concurrent calls on one
/// object that are sure to succeed.
const ATTEMPTS_MAX: u32 = 1000;

/// The outcome of [`Objects::compute`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Computed<T> {
    /// The revision of the write or the deletion; that of the read if nothing changed.
    pub revision: Revision,
    /// The object afterwards; `None` if it does not exist.
    pub object: Option<Object<T>>,
    /// The object as the last call of the closure saw it.
    pub previous: Option<Object<T>>,
}

impl<T: Send + 'static> Objects<T> {
    /// Creates, changes or deletes an object atomically, as Kubernetes' `GuaranteedUpdate` does. `change` gets the
    /// current object, if it exists, and returns the new value, or `None` to delete it. An unchanged value writes
    /// nothing. The object keeps its lease.
    ///
    /// `change` can await, and delays no other write meanwhile. It runs again if another write comes in between.
    /// Errors: those of `change`; `Contended` after 1,000 attempts.
    ///
    /// ```
    /// # use storage::{BoxError, Keyspace, fs::SimFs};
    /// # let keyspace = Keyspace::builder("/data").simulated_disk(&SimFs::new()).open()?;
    /// # async fn admit(_: u32) -> Result<(), BoxError> { Ok(()) }
    /// # #[cfg(feature = "json")] {
    /// let visits = keyspace.objects::<u32>("visits/");
    /// let visit = visits.compute("home", async |current| {
    ///     let count = current.map_or(0, |current| current.value) + 1;
    ///     admit(count).await?;
    ///     Ok::<_, BoxError>(Some(count))
    /// });
    /// assert_eq!(visit.wait()?.object.unwrap().value, 1); // or .await?
    /// # }
    /// # Ok::<(), BoxError>(())
    /// ```
    ///
    /// The future cannot borrow from the closure, so `async move |_| Ok(Some(new.clone()))` does not compile. Leave out
    /// `move`, or clone before the future begins:
    ///
    /// ```
    /// # use storage::{BoxError, typed::Objects};
    /// # async fn set(names: Objects<String>, new: String) -> Result<(), BoxError> {
    /// let set = names.compute("a", move |_| {
    ///     let new = new.clone();
    ///     async move { Ok::<_, BoxError>(Some(new)) }
    /// });
    /// # set.await.map(drop) }
    /// ```
    pub fn compute<'a, E, F>(
        &self,
        name: &str,
        change: impl FnMut(Option<Object<T>>) -> F + Send + 'a,
    ) -> ObjectFuture<'a, Result<Computed<T>, E>>
    where
        E: From<ObjectError<T>> + Send + 'a,
        F: Future<Output = Result<Option<T>, E>> + Send + 'a,
    {
        self.compute_and_attach(name, None, change)
    }

    /// Like [`compute`](Objects::compute), and attaches the object to a lease, even if its value is unchanged. Errors:
    /// also `Store(LeaseNotFound)`.
    pub fn compute_with_lease<'a, E, F>(
        &self,
        name: &str,
        lease: LeaseId,
        change: impl FnMut(Option<Object<T>>) -> F + Send + 'a,
    ) -> ObjectFuture<'a, Result<Computed<T>, E>>
    where
        E: From<ObjectError<T>> + Send + 'a,
        F: Future<Output = Result<Option<T>, E>> + Send + 'a,
    {
        self.compute_and_attach(name, Some(lease), change)
    }

    /// With `None`, the object keeps its lease.
    fn compute_and_attach<'a, E, F>(
        &self,
        name: &str,
        lease: Option<LeaseId>,
        mut change: impl FnMut(Option<Object<T>>) -> F + Send + 'a,
    ) -> ObjectFuture<'a, Result<Computed<T>, E>>
    where
        E: From<ObjectError<T>> + Send + 'a,
        F: Future<Output = Result<Option<T>, E>> + Send + 'a,
    {
        let keyspace = self.keyspace.unowned();
        let codec = Arc::clone(&self.codec);
        let name = name.to_owned();

        ObjectFuture(Box::pin(async move {
            // No comparison guards an error of the closure, so its read must not be stale.
            keyspace.replica().caught_up().await.map_err(ObjectError::Store)?;

            let key = codec.key(&name);
            for _ in 0..ATTEMPTS_MAX {
                let seen = keyspace.get(&key).map_err(ObjectError::Store)?;
                let (current, unedited) = seen.as_ref().map(|kv| codec.edit(kv)).transpose()?.unzip();

                let edited = change(current).await?.map(|value| codec.bytes(&name, &value)).transpose()?;
                let bytes = edited.map(|edited| match unedited {
                    Some(unedited) => unedited.or_edited(edited),
                    None => edited.into(),
                });

                match swap(&keyspace, &key, seen.map(|kv| kv.mod_revision), bytes, lease).await {
                    Ok(reply) => return Ok(codec.computed(&reply)?),
                    Err(UpdateError::Aborted(Stale) | UpdateError::Conflict) => {}
                    Err(UpdateError::Store(error)) => return Err(ObjectError::Store(error).into()),
                }
            }
            Err(ObjectError::Contended { name }.into())
        }))
    }
}

/// The key has changed since the closure saw it.
struct Stale;

/// Writes `bytes` if the key still has the `mod_revision` that was `seen`.
async fn swap(
    keyspace: &Keyspace,
    key: &str,
    seen: Option<i64>,
    bytes: Option<Bytes>,
    lease: Option<LeaseId>,
) -> Result<UpdateReply, UpdateError<Stale>> {
    let is_as_seen = move |current: Option<&KeyValue>| current.map(|kv| kv.mod_revision) == seen;
    let change = move |current: Option<&KeyValue>| if is_as_seen(current) { Ok(bytes.clone()) } else { Err(Stale) };
    keyspace.try_update_with_lease(key, lease, change).await
}

impl<T> Codec<T> {
    fn computed(&self, reply: &UpdateReply) -> Result<Computed<T>, ObjectError<T>> {
        let decode = |kv: &Option<KeyValue>| kv.as_ref().map(|kv| self.object(kv)).transpose();
        Ok(Computed { revision: reply.revision, object: decode(&reply.kv)?, previous: decode(&reply.prev_kv)? })
    }
}
