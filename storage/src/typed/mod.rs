//! Values of one type below a prefix, with their revisions. See [`Objects`].

mod encoding;
mod error;
mod list;
mod watch;
mod write;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

pub use self::encoding::Encoding;
#[cfg(feature = "json")]
pub use self::encoding::Json;
pub use self::error::ObjectError;
pub use self::list::{ObjectList, ObjectStream};
pub use self::watch::{ObjectEvent, ObjectEvents, ObjectWatch};
pub use self::write::ObjectFuture;
use crate::api::reply::KeyValue;
use crate::keyspace::Keyspace;
use crate::keyspace::transaction::Transaction;

/// The objects below one prefix. The key of an object is the prefix and its name. Clones share the keyspace, and keep it
/// open.
///
/// Reads are plain calls that may block on the disk. A write begins when it is awaited, or with `wait`.
pub struct Objects<T> {
    keyspace: Keyspace,
    codec: Arc<Codec<T>>,
}

/// A stored value with its name and revisions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Object<T> {
    /// The key without the prefix.
    pub name: String,
    /// The decoded value.
    pub value: T,
    /// The revision that created it.
    pub create_revision: i64,
    /// The revision of its last change. [`Objects::update`] and [`Objects::delete`] compare it.
    pub mod_revision: i64,
    /// 1 for a new object, and one more for each change.
    pub version: i64,
}

/// Translates between objects and keys with values.
struct Codec<T> {
    prefix: String,
    encoding: Box<dyn Encoding<T>>,
}

impl Keyspace {
    /// The objects below a prefix, stored as JSON. End the prefix with a separator, as in `jobs/`.
    ///
    /// ```
    /// # use storage::{Keyspace, typed::ObjectError};
    /// # let keyspace = Keyspace::builder("/data").file_system(storage::fs::SimFs::new()).open()?;
    /// let scores = keyspace.objects::<Vec<u32>>("scores/");
    /// let mut seen = scores.create("red", &vec![1]).wait()?; // or .await?
    /// scores.modify("red", |scores| scores.push(2)).wait()?;
    ///
    /// seen.value.push(3);
    /// let Err(ObjectError::Conflict(current)) = scores.update(&seen).wait() else { panic!("it is stale") };
    /// assert_eq!((current.value, current.version), (vec![1, 2], 2));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[cfg(feature = "json")]
    pub fn objects<T: serde::Serialize + serde::de::DeserializeOwned>(&self, prefix: impl Into<String>) -> Objects<T> {
        self.objects_with(prefix, Json)
    }

    /// The objects below a prefix, in an encoding of your own.
    pub fn objects_with<T>(&self, prefix: impl Into<String>, encoding: impl Encoding<T> + 'static) -> Objects<T> {
        let codec = Codec { prefix: prefix.into(), encoding: Box::new(encoding) };
        Objects { keyspace: self.clone(), codec: Arc::new(codec) }
    }
}

impl<T> Objects<T> {
    /// An object; `None` if there is none. Errors: `Undecodable`, `Store`.
    pub fn get(&self, name: &str) -> Result<Option<Object<T>>, ObjectError<T>> {
        self.keyspace.get(self.key(name))?.map(|kv| self.codec.object(&kv)).transpose()
    }

    /// The key of an object.
    pub fn key(&self, name: &str) -> String {
        self.codec.key(name)
    }

    /// Reads a value within a [transaction](Keyspace::transaction). Errors: `Undecodable`, `Store`.
    ///
    /// # Panics
    ///
    /// If the transaction is that of another keyspace; so do `put_in` and `delete_in`.
    pub fn get_in(&self, transaction: &mut Transaction, name: &str) -> Result<Option<T>, ObjectError<T>> {
        let key = self.key_in(transaction, name);
        transaction.get(&key)?.map(|bytes| self.codec.value(key.as_bytes(), &bytes)).transpose()
    }

    /// Creates or replaces an object within a transaction. Errors: `Unencodable`, `Store`.
    pub fn put_in(&self, transaction: &mut Transaction, name: &str, value: &T) -> Result<(), ObjectError<T>> {
        Ok(transaction.put(self.key_in(transaction, name), self.codec.bytes(name, value)?)?)
    }

    /// Deletes an object within a transaction, if it exists. Errors: `Store`.
    pub fn delete_in(&self, transaction: &mut Transaction, name: &str) -> Result<(), ObjectError<T>> {
        Ok(transaction.delete(self.key_in(transaction, name))?)
    }

    fn key_in(&self, transaction: &Transaction, name: &str) -> String {
        assert!(transaction.is_of(&self.keyspace), "the transaction is that of another keyspace");
        self.key(name)
    }
}

impl<T> Object<T> {
    /// An object for [`Objects::update`] or [`Objects::delete`], from a revision that a client has seen.
    pub fn seen(name: impl Into<String>, mod_revision: i64, value: T) -> Object<T> {
        Object { name: name.into(), value, create_revision: 0, mod_revision, version: 0 }
    }
}

impl<T> Codec<T> {
    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn name(&self, key: &[u8]) -> Result<String, ObjectError<T>> {
        let name = key.strip_prefix(self.prefix.as_bytes()).expect("only keys below the prefix are read");
        String::from_utf8(name.to_vec()).map_err(|_| undecodable(key, "its name is not UTF-8"))
    }

    fn value(&self, key: &[u8], bytes: &[u8]) -> Result<T, ObjectError<T>> {
        self.encoding.decode(bytes).map_err(|reason| undecodable(key, reason))
    }

    fn object(&self, kv: &KeyValue) -> Result<Object<T>, ObjectError<T>> {
        let &KeyValue { create_revision, mod_revision, version, .. } = kv;
        let name = self.name(&kv.key)?;
        let value = self.value(&kv.key, &kv.value)?;
        Ok(Object { name, value, create_revision, mod_revision, version })
    }

    /// Refuses bytes that would not be read back: JSON, for example, turns NaN into `null`.
    fn bytes(&self, name: &str, value: &T) -> Result<Vec<u8>, ObjectError<T>> {
        let unencodable = |reason: String| ObjectError::Unencodable { name: name.to_owned(), reason };
        let bytes = self.encoding.encode(value).map_err(|error| unencodable(error.to_string()))?;

        self.encoding.decode(&bytes).map_err(|error| unencodable(format!("it would not be read back: {error}")))?;
        Ok(bytes)
    }
}

fn undecodable<T>(key: &[u8], reason: impl ToString) -> ObjectError<T> {
    ObjectError::Undecodable { key: Bytes::copy_from_slice(key), reason: reason.to_string() }
}

impl<T> Clone for Objects<T> {
    fn clone(&self) -> Objects<T> {
        Objects { keyspace: self.keyspace.clone(), codec: Arc::clone(&self.codec) }
    }
}

impl<T> fmt::Debug for Objects<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Objects").field(&self.codec).finish()
    }
}

impl<T> fmt::Debug for Codec<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.prefix.fmt(f)
    }
}
