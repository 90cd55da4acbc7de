//! Changes several keys by optimistic concurrency: a closure reads at one revision, and its writes commit if nothing
//! that it read has changed.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;

use crate::keyspace::Keyspace;
use crate::keyspace::library::retrying::Retrying;
use crate::keyspace::library::transaction_scan::{RangeReads, TransactionScan};
use crate::keyspace::library::update::UpdateError;
use crate::keyspace::pending::block_on;
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::reply::KeyValue;
use crate::model::request::{Compare, DeleteRange, Key, KeyRange, Op, Put, PutLease, PutValue, Txn};
use crate::model::types::{LeaseId, Revision};

/// Any error, as `?` and `"text".into()` make it.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

type Outcome<T, E> = Result<TransactionReply<T>, UpdateError<E>>;

/// One attempt of a [transaction](Keyspace::transaction): the keyspace at one revision, and the writes so far.
#[derive(Debug)]
pub struct Transaction {
    keyspace: Keyspace,
    revision: Revision,
    keys: BTreeMap<Key, TouchedKey>,
    ranges: Arc<Mutex<RangeReads>>,
    /// The first error of a read. Whatever the closure makes of it, the attempt is void.
    failure: Option<Error>,
}

#[derive(Debug)]
struct TouchedKey {
    /// The key at the revision.
    read: Option<KeyValue>,
    /// Its value after the writes so far.
    value: Option<Bytes>,
    /// The lease that a write has named.
    lease: Option<LeaseId>,
}

/// A transaction: await it, or call `wait`. See [`Keyspace::transaction`].
///
/// It begins when it is polled. Dropping it ends the retries, but does not cancel a queued write.
#[must_use = "await it, or call `wait`"]
pub struct PendingTransaction<'a, T, E = BoxError>(Retrying<'a, Outcome<T, E>>);

/// A transaction, done.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionReply<T> {
    /// The result of the closure's last call.
    pub value: T,
    /// The revision of the writes; that of the reads if nothing changed.
    pub revision: Revision,
    /// The attempts that lost against another write.
    pub conflicts: u32,
}

impl Keyspace {
    /// Changes several keys atomically. `work` reads them at one revision. Its writes get one new revision, if no key
    /// that it has touched or [scanned](Transaction::scan_prefix) was written, created or deleted since. Otherwise it
    /// runs again, up to [100 more times](PendingTransaction::max_retries), so it should have no other effects.
    ///
    /// Only reads through the [`Transaction`] are guarded, not those through the keyspace or `Objects::list`.
    ///
    /// A compaction past its revision also makes `work` run again. If that ends the last attempt, the error is `Compacted`.
    ///
    /// An error of `work` writes nothing, and comes back as [`UpdateError::Aborted`]. Reads may block on the disk.
    ///
    /// ```
    /// # use storage::{Keyspace, Put};
    /// # let keyspace = Keyspace::builder("/data").file_system(storage::fs::SimFs::new()).open()?;
    /// # keyspace.put(Put::new("queued/1", "paint")?).wait()?;
    /// let claim = keyspace.transaction(|keys| {
    ///     let job = keys.get("queued/1")?.ok_or("the job is taken")?;
    ///     keys.delete("queued/1")?;
    ///     keys.put("running/1", &job)?;
    ///     Ok(job)
    /// });
    /// assert_eq!(claim.wait()?.value, "paint"); // or .await?
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn transaction<'a, T: Send + 'a>(
        &self,
        work: impl FnMut(&mut Transaction) -> Result<T, BoxError> + Send + 'a,
    ) -> PendingTransaction<'a, T> {
        self.try_transaction(work)
    }

    /// Like [`transaction`](Keyspace::transaction), with an error type of your own.
    pub fn try_transaction<'a, T: Send + 'a, E: Send + 'a>(
        &self,
        work: impl FnMut(&mut Transaction) -> Result<T, E> + Send + 'a,
    ) -> PendingTransaction<'a, T, E> {
        let keyspace = self.unowned();
        PendingTransaction(Retrying::new(async move |retries_max| keyspace.run_transaction(retries_max, work).await))
    }

    async fn run_transaction<T, E>(
        &self,
        retries_max: u32,
        mut work: impl FnMut(&mut Transaction) -> Result<T, E>,
    ) -> Outcome<T, E> {
        // No comparison guards an attempt that writes nothing, so its reads must not be stale.
        self.replica().caught_up().await?;

        let mut contended = Vec::new();
        for conflicts in 0..=retries_max {
            self.wait_for_capacity().await?;
            let mut turn = self.inner.turns.take(&contended).await;

            let mut attempt = Transaction::begin(self);
            let outcome = work(&mut attempt);
            let scanned: Vec<Key> = lock(&attempt.ranges).starts().collect();
            contended = attempt.keys.keys().chain(&scanned).chain(lock(&attempt.ranges).returned()).cloned().collect();
            match attempt.take_failure() {
                Some(Error::Compacted { .. }) if conflicts < retries_max => continue,
                Some(error) => return Err(error.into()),
                None => {}
            }

            let value = outcome.map_err(UpdateError::Aborted)?;
            let changed = attempt.changed_keys();
            if changed.is_empty() {
                return Ok(TransactionReply { value, revision: attempt.revision, conflicts });
            }
            // Behind another write of these keys it would lose.
            if !turn.try_add(&[changed, scanned].concat()) && conflicts < retries_max {
                continue;
            }

            let reply = turn.end_with(self.txn_with_capacity(attempt.into_txn()?)).await?;
            if reply.succeeded {
                return Ok(TransactionReply { value, revision: reply.revision, conflicts });
            }
        }
        Err(UpdateError::Conflict)
    }
}

impl Transaction {
    fn begin(keyspace: &Keyspace) -> Transaction {
        let revision = keyspace.revision();
        let ranges = Arc::new(Mutex::new(RangeReads::new(keyspace.inner.command_bytes_max.load(Ordering::Relaxed))));
        Transaction { keyspace: keyspace.unowned(), revision, keys: BTreeMap::new(), ranges, failure: None }
    }

    /// The revision that this attempt reads.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// A key's value, with the transaction's own writes. Errors, also of the writes: those of [`Keyspace::get_at`].
    pub fn get(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, Error> {
        Ok(self.touch(key)?.value.clone())
    }

    /// Like [`get`](Transaction::get), with the lease and the revisions. The transaction's own writes have no revision
    /// yet: a key keeps the numbers that it was read with, and a new key has 0.
    pub fn key_value(&mut self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        let key = Key::copy_of(key)?;
        Ok(self.touch(&key)?.key_value(&key))
    }

    /// Iterates over the keys with a prefix, with the transaction's own writes. The empty prefix means all keys.
    ///
    /// The scan also shows later writes to keys that it has not reached. So a loop that always adds such a key never ends.
    ///
    /// The commit fails if another write has created, changed or deleted a key in the part that was iterated. Each
    /// returned key counts against the [size of the write](crate::COMMAND_BYTES_MAX), but its value does not.
    ///
    /// ```
    /// # use storage::{Keyspace, fs::SimFs};
    /// # let keyspace = Keyspace::builder("/data").simulated_disk(&SimFs::new()).open()?;
    /// let book = |guest: &'static str| {
    ///     keyspace.transaction(move |keys| {
    ///         if keys.scan_prefix("seats/").count() >= 1 {
    ///             return Err("sold out".into());
    ///         }
    ///         Ok(keys.put(format!("seats/{guest}"), "")?)
    ///     })
    /// };
    /// book("ada").wait()?; // or .await?
    /// assert!(book("bob").wait().is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn scan_prefix(&mut self, prefix: impl AsRef<[u8]>) -> TransactionScan {
        let range = KeyRange::prefix_or_all(prefix.as_ref());
        let stored = self.keyspace.scan_prefix(prefix).at_revision(self.revision);
        TransactionScan::new(stored, range, &self.ranges)
    }

    /// Writes a key, which keeps its lease. An unchanged value writes nothing.
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.write(key, Some(Bytes::copy_from_slice(value.as_ref())))
    }

    /// Writes a key, and attaches it to a lease. The transaction fails with `LeaseNotFound` if that has ended.
    pub fn put_with_lease(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        lease: LeaseId,
    ) -> Result<(), Error> {
        self.touch(&key)?.lease = Some(lease);
        self.put(key, value)
    }

    /// Deletes a key, if it exists.
    pub fn delete(&mut self, key: impl AsRef<[u8]>) -> Result<(), Error> {
        self.touch(&key)?.lease = Some(LeaseId(0));
        self.write(key, None)
    }

    /// True if this is a transaction of that keyspace.
    pub(crate) fn is_of(&self, keyspace: &Keyspace) -> bool {
        Arc::ptr_eq(&self.keyspace.inner, &keyspace.inner)
    }

    fn write(&mut self, key: impl AsRef<[u8]>, value: Option<Bytes>) -> Result<(), Error> {
        let key = Key::copy_of(key)?;
        let touched = self.touch(&key)?;
        touched.value = value;

        let written = touched.key_value(&key);
        lock(&self.ranges).written.insert(key, written);
        Ok(())
    }

    fn touch(&mut self, key: impl AsRef<[u8]>) -> Result<&mut TouchedKey, Error> {
        use std::collections::btree_map::Entry;

        match self.keys.entry(Key::copy_of(&key)?) {
            Entry::Occupied(touched) => Ok(touched.into_mut()),
            Entry::Vacant(entry) => {
                let read = self.keyspace.get_at(key, self.revision);
                let read = read.inspect_err(|error| _ = self.failure.get_or_insert_with(|| error.clone()))?;
                Ok(entry.insert(TouchedKey { value: read.as_ref().map(|kv| kv.value.clone()), read, lease: None }))
            }
        }
    }

    fn take_failure(&mut self) -> Option<Error> {
        self.failure.take().or_else(|| lock(&self.ranges).failure.take())
    }

    fn changed_keys(&self) -> Vec<Key> {
        self.keys.iter().filter(|(_, touched)| touched.is_changed()).map(|(key, _)| key.clone()).collect()
    }

    fn into_txn(self) -> Result<Txn, Error> {
        let compares = lock(&self.ranges).compares(self.revision, |key| self.keys.contains_key(key))?;
        let mut txn = Txn { compares, ..Txn::new() };
        for (key, touched) in self.keys {
            txn = txn.when(Compare::mod_revision(&key, touched.read.as_ref().map_or(0, |kv| kv.mod_revision))?);
            if touched.is_changed() {
                txn = txn.then(touched.into_write(key)?);
            }
        }
        Ok(txn)
    }
}

impl TouchedKey {
    fn lease(&self) -> LeaseId {
        self.lease.unwrap_or(LeaseId(self.read.as_ref().map_or(0, |kv| kv.lease)))
    }

    fn key_value(&self, key: &Key) -> Option<KeyValue> {
        let value = self.value.clone()?;
        let read = self.read.clone().unwrap_or_default();
        Some(KeyValue { key: key.bytes().clone(), value, lease: self.lease().0, ..read })
    }

    fn is_changed(&self) -> bool {
        let before = self.read.as_ref().map(|kv| (&kv.value, LeaseId(kv.lease)));
        before != self.value.as_ref().map(|value| (value, self.lease()))
    }

    fn into_write(self, key: Key) -> Result<Op, Error> {
        let lease = if self.lease() == LeaseId(0) { PutLease::Detach } else { PutLease::Attach(self.lease()) };
        Ok(match self.value {
            Some(value) => Op::Put(Put { key, value: PutValue::Set(value), lease, prev_kv: false }),
            None => Op::DeleteRange(DeleteRange::key(&key)?),
        })
    }
}

impl<T, E> PendingTransaction<'_, T, E> {
    /// Sets how often the closure runs again after a conflict; with 0 it runs once. Has no effect once it has begun.
    pub fn max_retries(mut self, retries: u32) -> Self {
        self.0.retries_max = retries;
        self
    }

    /// Blocks the thread until the transaction is durable.
    pub fn wait(self) -> Result<TransactionReply<T>, UpdateError<E>> {
        block_on(self)
    }
}

impl<T, E> Future for PendingTransaction<'_, T, E> {
    type Output = Result<TransactionReply<T>, UpdateError<E>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll(context)
    }
}

impl<T, E> fmt::Debug for PendingTransaction<'_, T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingTransaction").field("max_retries", &self.0.retries_max).finish_non_exhaustive()
    }
}
