//! Writes that wait for capacity in the queue, instead of failing with `TooManyRequests`.

use std::sync::atomic::Ordering;

use crate::engine::queue::QueueSlot;
use crate::keyspace::Keyspace;
use crate::keyspace::pending::Pending;
use crate::keyspace::writes::{check, pick_deleted, pick_put, pick_txn};
use crate::model::error::Error;
use crate::model::reply::{DeleteRangeReply, PutReply, TxnReply};
use crate::model::request::{DeleteRange, Put, Txn};
use crate::mvcc::apply::command::Command;

/// A slot in the queue for one write; see [`Keyspace::reserve`]. Dropping it frees the slot.
#[derive(Debug)]
#[must_use = "it writes nothing by itself"]
pub struct WritePermit {
    keyspace: Keyspace,
}

impl Keyspace {
    /// Waits for capacity in the queue, and reserves it for one write. This slows a bulk load to the pace of the disk.
    ///
    /// It waits while the queue is half full, so that other writes still find a slot, and while puts wait for disk
    /// space. Unused permits are limited to half of the queue too. Begins when it is polled. Errors: `Stopped`.
    ///
    /// ```
    /// # use storage::{Keyspace, Put};
    /// # let keyspace = Keyspace::builder("/data").file_system(storage::fs::SimFs::new()).open()?;
    /// let mut writes = Vec::new();
    /// for number in 0..1000 {
    ///     let permit = keyspace.reserve().wait()?; // or .await?
    ///     writes.push(permit.put(Put::new(format!("rows/{number}"), "")?));
    /// }
    /// for write in writes {
    ///     write.wait()?;
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn reserve(&self) -> Pending<WritePermit> {
        let keyspace = self.unowned();
        Pending::new(async move {
            let limit = keyspace.inner.shared.queue.half_limit();
            let count = |permits| (permits < limit).then_some(permits + 1);
            let permits = &keyspace.inner.write_permits;
            keyspace.claim_capacity(|| permits.try_update(Ordering::SeqCst, Ordering::SeqCst, count).is_ok()).await?;
            Ok(WritePermit { keyspace })
        })
    }

    /// Waits as [`reserve`](Keyspace::reserve) does, for one `txn_with_capacity`.
    pub(crate) async fn wait_for_capacity(&self) -> Result<(), Error> {
        self.claim_capacity(|| true).await
    }

    /// Queues a transaction, also in a queue that has filled up meanwhile.
    pub(crate) fn txn_with_capacity(&self, txn: Txn) -> Pending<TxnReply> {
        match check(&txn) {
            Ok(()) => self.send_to(QueueSlot::Reserved, Command::Txn(txn, None), pick_txn),
            Err(error) => Pending::new(std::future::ready(Err(error))),
        }
    }

    /// Waits until the queue has capacity, and `claim` succeeds. A waiter reserves nothing, so one that is not polled
    /// blocks no other.
    async fn claim_capacity(&self, claim: impl Fn() -> bool) -> Result<(), Error> {
        let shared = &self.inner.shared;
        loop {
            let advanced = shared.queue.advanced.notified();
            if shared.queue.is_ending() {
                return Err(Error::Stopped);
            }

            // Parked puts have left the queue, but have the same limit.
            if !shared.queue.is_half_full() && shared.published().disk.waits().parked_bytes == 0 && claim() {
                return Ok(());
            }
            advanced.await;
        }
    }
}

impl Drop for WritePermit {
    fn drop(&mut self) {
        let queue = &self.keyspace.inner.shared.queue;
        if self.keyspace.inner.write_permits.fetch_sub(1, Ordering::SeqCst) == queue.half_limit() {
            queue.advanced.notify_waiters();
        }
    }
}

impl WritePermit {
    /// Queues a put, as [`Keyspace::put`] does.
    pub fn put(self, put: Put) -> Pending<PutReply> {
        self.keyspace.send_to(QueueSlot::Reserved, Command::Put(put), pick_put)
    }

    /// Queues a deletion, as [`Keyspace::delete_range`] does.
    pub fn delete_range(self, delete: DeleteRange) -> Pending<DeleteRangeReply> {
        self.keyspace.send_to(QueueSlot::Reserved, Command::DeleteRange(delete), pick_deleted)
    }

    /// Queues a transaction, as [`Keyspace::txn`] does.
    pub fn txn(self, txn: Txn) -> Pending<TxnReply> {
        self.keyspace.txn_with_capacity(txn)
    }
}
