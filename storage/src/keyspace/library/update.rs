//! Changes one key by optimistic concurrency: read, compute, compare-and-swap, retry.

use std::convert::Infallible;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;

use crate::keyspace::Keyspace;
use crate::keyspace::library::retrying::Retrying;
use crate::keyspace::pending::block_on;
use crate::model::error::Error;
use crate::model::error_kind::ErrorKind;
use crate::model::reply::KeyValue;
use crate::model::request::{Compare, DeleteRange, Key, Op, Put, PutLease, PutValue, RangeRequest, Txn};
use crate::model::types::{LeaseId, Revision};

type Outcome<E> = Result<UpdateReply, UpdateError<E>>;

/// An update of one key: await it, or call `wait`. See [`Keyspace::update`].
///
/// It begins when it is polled. Dropping it ends the retries, but does not cancel a queued write.
#[must_use = "await it, or call `wait`"]
pub struct Update<'a, E = Infallible>(Retrying<'a, Outcome<E>>);

/// An update, done.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpdateReply {
    /// The revision of the write; that of the read if nothing changed.
    pub revision: Revision,
    /// The key after the update; `None` if it does not exist.
    pub kv: Option<KeyValue>,
    /// The key as the last call of the closure saw it.
    pub prev_kv: Option<KeyValue>,
    /// The attempts that lost against another write.
    pub conflicts: u32,
}

/// Why an update or a transaction failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UpdateError<E = Infallible> {
    /// The closure returned this error. Nothing was written.
    Aborted(E),
    /// Every attempt lost against another write. Nothing was written.
    Conflict,
    /// The read or the write failed.
    Store(Error),
}

impl Keyspace {
    /// Changes a key atomically. `change` gets the current key, if it exists, and returns the new value, or `None` to
    /// delete the key. An unchanged value writes nothing. The key keeps its lease.
    ///
    /// If another write comes in between, `change` runs again, up to [100 more times](Update::max_retries). Updates of
    /// one key take turns, in order, so they do not conflict with each other. `change` should not wait for other writes.
    /// The write [waits for the queue](Keyspace::reserve). The read may block on the disk.
    ///
    /// ```
    /// # use storage::Keyspace;
    /// # let keyspace = Keyspace::builder("/data").file_system(storage::fs::SimFs::new()).open()?;
    /// for _ in 0..3 {
    ///     keyspace.update("visits", |current| Some([current.map_or(0, |kv| kv.value[0]) + 1])).wait()?; // or .await?
    /// }
    /// assert_eq!(keyspace.get("visits")?.unwrap().value[0], 3);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn update<'a, V: AsRef<[u8]>>(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(Option<&KeyValue>) -> Option<V> + Send + 'a,
    ) -> Update<'a> {
        self.try_update(key, move |current| Ok(change(current)))
    }

    /// Like [`update`](Keyspace::update), but `change` can abort with an error of its own.
    ///
    /// ```
    /// # use storage::{Keyspace, UpdateError};
    /// # let keyspace = Keyspace::builder("/data").file_system(storage::fs::SimFs::new()).open()?;
    /// let shout = keyspace.try_update("greeting", |current| match current {
    ///     Some(kv) => Ok(Some(kv.value.to_ascii_uppercase())),
    ///     None => Err("no greeting"),
    /// });
    /// assert_eq!(shout.wait(), Err(UpdateError::Aborted("no greeting")));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn try_update<'a, V: AsRef<[u8]>, E: 'a>(
        &self,
        key: impl AsRef<[u8]>,
        change: impl FnMut(Option<&KeyValue>) -> Result<Option<V>, E> + Send + 'a,
    ) -> Update<'a, E> {
        self.try_update_with_lease(key, None, change)
    }

    /// Like `try_update`. A written key is attached to `lease`; with `None` it keeps its own.
    pub(crate) fn try_update_with_lease<'a, V: AsRef<[u8]>, E: 'a>(
        &self,
        key: impl AsRef<[u8]>,
        lease: Option<LeaseId>,
        mut change: impl FnMut(Option<&KeyValue>) -> Result<Option<V>, E> + Send + 'a,
    ) -> Update<'a, E> {
        let keyspace = self.unowned();
        let key = Key::copy_of(key);
        let change =
            move |current: Option<&KeyValue>| Ok(change(current)?.map(|value| Bytes::copy_from_slice(value.as_ref())));

        Update(Retrying::new(async move |retries_max| keyspace.run_update(key?, lease, retries_max, change).await))
    }

    async fn run_update<E>(
        &self,
        key: Key,
        lease: Option<LeaseId>,
        retries_max: u32,
        mut change: impl FnMut(Option<&KeyValue>) -> Result<Option<Bytes>, E>,
    ) -> Outcome<E> {
        // No comparison guards an update that writes nothing, so its read must not be stale.
        self.replica().caught_up().await?;

        for conflicts in 0..=retries_max {
            self.wait_for_capacity().await?;
            let turn = self.inner.turns.take(std::slice::from_ref(&key)).await;

            let mut read = self.range(&RangeRequest::key(&key)?)?;
            let prev_kv = read.kvs.pop();
            let value = change(prev_kv.as_ref()).map_err(UpdateError::Aborted)?;
            let lease = lease.unwrap_or(LeaseId(prev_kv.as_ref().map_or(0, |kv| kv.lease)));
            if value.as_ref().map(|value| (value, lease.0)) == prev_kv.as_ref().map(|kv| (&kv.value, kv.lease)) {
                return Ok(UpdateReply { revision: read.revision, kv: prev_kv.clone(), prev_kv, conflicts });
            }

            let swap = swap(&key, prev_kv.as_ref(), value.clone(), lease)?;
            let reply = turn.end_with(self.txn_with_capacity(swap)).await?;
            if reply.succeeded {
                let kv = value.map(|value| written(&key, prev_kv.as_ref(), value, lease, reply.revision));
                return Ok(UpdateReply { revision: reply.revision, kv, prev_kv, conflicts });
            }
        }
        Err(UpdateError::Conflict)
    }
}

/// A transaction that writes `value` if the key is still as `seen`.
fn swap(key: &Key, seen: Option<&KeyValue>, value: Option<Bytes>, lease: LeaseId) -> Result<Txn, Error> {
    let lease = match seen {
        Some(seen) if seen.lease == lease.0 => PutLease::Keep,
        _ if lease.0 == 0 => PutLease::Detach,
        _ => PutLease::Attach(lease),
    };
    let write = match value {
        Some(value) => Op::Put(Put { key: key.clone(), value: PutValue::Set(value), lease, prev_kv: false }),
        None => Op::DeleteRange(DeleteRange::key(key)?),
    };
    Ok(Txn::new().when(Compare::mod_revision(key, seen.map_or(0, |kv| kv.mod_revision))?).then(write))
}

/// The key as a successful swap has left it.
fn written(key: &Key, seen: Option<&KeyValue>, value: Bytes, lease: LeaseId, revision: Revision) -> KeyValue {
    KeyValue {
        key: key.bytes().clone(),
        create_revision: seen.map_or(revision.0, |kv| kv.create_revision),
        mod_revision: revision.0,
        version: seen.map_or(1, |kv| kv.version + 1),
        value,
        lease: lease.0,
    }
}

impl<E> Update<'_, E> {
    /// Sets how often the update is retried after a conflict; with 0 it is tried once. Has no effect once it has begun.
    pub fn max_retries(mut self, retries: u32) -> Self {
        self.0.retries_max = retries;
        self
    }

    /// Blocks the thread until the update is durable.
    pub fn wait(self) -> Result<UpdateReply, UpdateError<E>> {
        block_on(self)
    }
}

impl<E> Future for Update<'_, E> {
    type Output = Result<UpdateReply, UpdateError<E>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll(context)
    }
}

impl<E> fmt::Debug for Update<'_, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Update").field("max_retries", &self.0.retries_max).finish_non_exhaustive()
    }
}

impl UpdateReply {
    /// True if the update has written or deleted the key.
    pub fn changed(&self) -> bool {
        self.kv != self.prev_kv
    }
}

impl<E> UpdateError<E> {
    /// The cause of a `Store` error; see [`Error::kind`]. `None` for the other variants.
    pub fn kind(&self) -> Option<ErrorKind> {
        if let UpdateError::Store(error) = self { Some(error.kind()) } else { None }
    }
}

impl<E: From<UpdateError>> UpdateError<E> {
    /// The closure's own error, or else this error converted to that type. Use it with `map_err`, where `E` is
    /// [`BoxError`](crate::BoxError) or `anyhow::Error`: the caller can then downcast to the closure's error.
    pub fn flatten(self) -> E {
        match self {
            UpdateError::Aborted(error) => error,
            UpdateError::Conflict => UpdateError::Conflict.into(),
            UpdateError::Store(error) => UpdateError::Store(error).into(),
        }
    }
}

impl<E> From<Error> for UpdateError<E> {
    fn from(error: Error) -> UpdateError<E> {
        UpdateError::Store(error)
    }
}

impl<E: fmt::Display> fmt::Display for UpdateError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UpdateError::Aborted(error) => error.fmt(f),
            UpdateError::Conflict => write!(f, "another write changed a key during each attempt to update it"),
            UpdateError::Store(error) => error.fmt(f),
        }
    }
}

/// `Aborted` has no source, because `E` need not be an error. [`flatten`](UpdateError::flatten) returns it.
impl<E: fmt::Debug + fmt::Display> std::error::Error for UpdateError<E> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        if let UpdateError::Store(error) = self { Some(error) } else { None }
    }
}
