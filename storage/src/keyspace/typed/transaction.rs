//! Reads and writes objects within a [transaction](crate::Keyspace::transaction).

use std::iter::FusedIterator;
use std::sync::Arc;

use crate::keyspace::library::transaction::Transaction;
use crate::keyspace::library::transaction_scan::TransactionScan;
use crate::keyspace::typed::{Codec, Object, ObjectError, ObjectSubset, Objects};
use crate::model::types::LeaseId;

/// The objects as a transaction sees them, by name; see [`Objects::list_in`]. `Undecodable` is one item, and more follow.
#[derive(Debug)]
#[must_use = "a list reads and guards nothing until it is iterated"]
pub struct TransactionList<T> {
    scan: TransactionScan,
    codec: Arc<Codec<T>>,
}

/// Calls within a [transaction](crate::Keyspace::transaction). Each panics if the transaction is that of another keyspace.
impl<T> Objects<T> {
    /// Reads only the value; [`object_in`](Objects::object_in) adds its revisions. Errors: `Undecodable`, `Store`.
    pub fn get_in(&self, transaction: &mut Transaction, name: &str) -> Result<Option<T>, ObjectError<T>> {
        Ok(self.object_in(transaction, name)?.map(|object| object.value))
    }

    /// Reads a value with its lease and revisions, as [`Transaction::key_value`] does. Errors: `Undecodable`, `Store`.
    pub fn object_in(&self, transaction: &mut Transaction, name: &str) -> Result<Option<Object<T>>, ObjectError<T>> {
        let key = self.key_in(transaction, name);
        transaction.key_value(key)?.map(|kv| self.codec.object(&kv)).transpose()
    }

    /// Iterates over the objects, as [`Transaction::scan_prefix`] does. The commit fails if another write has created,
    /// changed or deleted an object in the part that was iterated.
    pub fn list_in(&self, transaction: &mut Transaction) -> TransactionList<T> {
        self.prefixed("").list_in(transaction)
    }

    /// The number of objects that [`Objects::list_in`] gives, with the same guard. It decodes none. Errors: `Store`.
    ///
    /// ```
    /// # use storage::{Keyspace, fs::SimFs};
    /// # let keyspace = Keyspace::builder("/data").simulated_disk(&SimFs::new()).open()?;
    /// let seats = keyspace.objects::<u32>("seats/");
    /// seats.put("ada", &1).wait()?;
    /// let taken = keyspace.transaction(|keys| {
    ///     seats.put_in(keys, "bob", &2)?;
    ///     Ok(seats.count_in(keys)?)
    /// });
    /// assert_eq!(taken.wait()?.value, 2);
    /// # Ok::<(), storage::BoxError>(())
    /// ```
    pub fn count_in(&self, transaction: &mut Transaction) -> Result<usize, ObjectError<T>> {
        self.prefixed("").count_in(transaction)
    }

    /// Creates or replaces an object, which keeps its lease. Errors: `Unencodable`, `Store`.
    pub fn put_in(&self, transaction: &mut Transaction, name: &str, value: &T) -> Result<(), ObjectError<T>> {
        Ok(transaction.put(self.key_in(transaction, name), self.codec.bytes(name, value)?)?)
    }

    /// Like [`put_in`](Objects::put_in), and attaches the object to a lease. The transaction fails with `LeaseNotFound`
    /// if that has ended.
    pub fn put_with_lease_in(
        &self,
        transaction: &mut Transaction,
        name: &str,
        value: &T,
        lease: LeaseId,
    ) -> Result<(), ObjectError<T>> {
        Ok(transaction.put_with_lease(self.key_in(transaction, name), self.codec.bytes(name, value)?, lease)?)
    }

    /// Deletes an object, if it exists. Errors: `Store`.
    pub fn delete_in(&self, transaction: &mut Transaction, name: &str) -> Result<(), ObjectError<T>> {
        Ok(transaction.delete(self.key_in(transaction, name))?)
    }

    fn key_in(&self, transaction: &Transaction, name: &str) -> String {
        assert!(transaction.is_of(&self.keyspace), "the transaction is that of another keyspace");
        self.key(name)
    }
}

impl<T> ObjectSubset<T> {
    /// As [`Objects::list_in`]. Writes outside the subset cause no conflict.
    pub fn list_in(&self, transaction: &mut Transaction) -> TransactionList<T> {
        let prefix = self.objects.key_in(transaction, &self.name_prefix);
        TransactionList { scan: transaction.scan_prefix(prefix), codec: Arc::clone(&self.objects.codec) }
    }

    /// As [`Objects::count_in`].
    pub fn count_in(&self, transaction: &mut Transaction) -> Result<usize, ObjectError<T>> {
        Ok(self.list_in(transaction).scan.try_fold(0, |count, found| found.map(|_| count + 1))?)
    }
}

impl<T> Iterator for TransactionList<T> {
    type Item = Result<Object<T>, ObjectError<T>>;

    fn next(&mut self) -> Option<Self::Item> {
        self.scan.next().map(|kv| self.codec.object(&kv?))
    }
}

impl<T> FusedIterator for TransactionList<T> {}
