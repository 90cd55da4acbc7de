//! Builds a transaction from conditions and operations, one at a time.

use bytes::Bytes;

use crate::model::error::Error;
use crate::model::request::{
    Compare, CompareResult, CompareTarget, DeleteRange, Key, KeyRange, Op, Put, RangeRequest, Txn,
};
use crate::model::types::{LeaseId, Revision};

impl Txn {
    /// A transaction without conditions and operations.
    ///
    /// ```
    /// # use storage::{Compare, Keyspace, OpReply, Put, RangeRequest, Txn};
    /// # let keyspace = Keyspace::builder("/data").file_system(storage::fs::SimFs::new()).open()?;
    /// let claim = |name: &str| -> Result<Txn, storage::Error> {
    ///     Ok(Txn::new()
    ///         .when(Compare::missing("leader")?)
    ///         .then(Put::new("leader", name)?)
    ///         .otherwise(RangeRequest::key("leader")?))
    /// };
    /// assert!(keyspace.txn(claim("ada")?).wait()?.succeeded);
    ///
    /// let lost = keyspace.txn(claim("bob")?).wait()?;
    /// assert!(!lost.succeeded);
    /// assert!(matches!(&lost.responses[0], OpReply::Range(found) if found.kvs[0].value == "ada"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn new() -> Txn {
        Txn::default()
    }

    /// Adds a condition.
    #[must_use]
    pub fn when(mut self, condition: Compare) -> Txn {
        self.compares.push(condition);
        self
    }

    /// Adds an operation for the case that all conditions hold.
    #[must_use]
    pub fn then(mut self, operation: impl Into<Op>) -> Txn {
        self.success.push(operation.into());
        self
    }

    /// Adds an operation for the case that a condition fails.
    #[must_use]
    pub fn otherwise(mut self, operation: impl Into<Op>) -> Txn {
        self.failure.push(operation.into());
        self
    }
}

/// Conditions on one key. Errors of each: `KeyNotProvided` if the key is empty.
impl Compare {
    /// The key does not exist.
    pub fn missing(key: impl AsRef<[u8]>) -> Result<Compare, Error> {
        Compare::version(key, 0)
    }

    /// The key exists.
    pub fn exists(key: impl AsRef<[u8]>) -> Result<Compare, Error> {
        Ok(Compare::version(key, 0)?.with_result(CompareResult::Greater))
    }

    /// The key exists and has this value.
    pub fn value(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<Compare, Error> {
        Compare::equal(key, CompareTarget::Value(Bytes::copy_from_slice(value.as_ref())))
    }

    /// The key's last put has this revision. So nobody has changed the key since it was read with that revision.
    pub fn mod_revision(key: impl AsRef<[u8]>, revision: impl Into<Revision>) -> Result<Compare, Error> {
        Compare::equal(key, CompareTarget::Mod(revision.into().0))
    }

    /// The key was created at this revision, and has not been deleted since.
    pub fn create_revision(key: impl AsRef<[u8]>, revision: impl Into<Revision>) -> Result<Compare, Error> {
        Compare::equal(key, CompareTarget::Create(revision.into().0))
    }

    /// The key has had so many puts since it was created.
    pub fn version(key: impl AsRef<[u8]>, version: i64) -> Result<Compare, Error> {
        Compare::equal(key, CompareTarget::Version(version))
    }

    /// The key is attached to this lease.
    pub fn lease(key: impl AsRef<[u8]>, lease: LeaseId) -> Result<Compare, Error> {
        Compare::equal(key, CompareTarget::Lease(lease.0))
    }

    /// Demands another relation than equality. With `Less`, the key's field must be less than the given one.
    #[must_use]
    pub fn with_result(self, result: CompareResult) -> Compare {
        Compare { result, ..self }
    }

    fn equal(key: impl AsRef<[u8]>, target: CompareTarget) -> Result<Compare, Error> {
        Ok(Compare { range: KeyRange::single(Key::copy_of(key)?), result: CompareResult::Equal, target })
    }
}

impl From<RangeRequest> for Op {
    fn from(read: RangeRequest) -> Op {
        Op::Range(read)
    }
}

impl From<Put> for Op {
    fn from(put: Put) -> Op {
        Op::Put(put)
    }
}

impl From<DeleteRange> for Op {
    fn from(delete: DeleteRange) -> Op {
        Op::DeleteRange(delete)
    }
}

impl From<Txn> for Op {
    fn from(nested: Txn) -> Op {
        Op::Txn(nested)
    }
}
