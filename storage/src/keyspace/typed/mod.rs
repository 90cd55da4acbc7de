//! Values of one type below a prefix, with their revisions. See [`Objects`].
//!
//! It is built on the public calls of the keyspace.

mod compute;
mod encoding;
mod error;
mod list;
mod selector;
mod subset;
mod transaction;
mod watch;
mod write;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

pub use self::compute::Computed;
pub use self::encoding::Encoding;
#[cfg(feature = "json")]
pub use self::encoding::Json;
pub use self::error::ObjectError;
pub use self::list::{ObjectList, ObjectStream};
pub use self::subset::ObjectSubset;
pub use self::transaction::TransactionList;
pub use self::watch::{ObjectEvent, ObjectEvents, ObjectWatch};
pub use self::write::{Deletion, ObjectFuture};
use crate::keyspace::Keyspace;
use crate::model::reply::KeyValue;
use crate::model::types::{LeaseId, Revision};

/// The objects below one prefix. The key of an object is the prefix and its name. Clones share the keyspace, and keep it
/// open.
///
/// Reads are plain calls that may block on the disk. A write is lazy: it begins when it is awaited, or with `wait`. For
/// a bulk load, poll many writes together, or write them in [one transaction](Objects::put_in).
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
    lease: Option<LeaseId>,
}

/// Translates between objects and keys with values.
struct Codec<T> {
    prefix: String,
    encoding: Box<dyn Encoding<T>>,
}

/// A value before a closure has seen it.
///
/// Its encoding can differ from the stored bytes: `T` may lack a field, or order a map differently. Comparing with the
/// stored bytes would take that for a change, and erase the field.
struct Unedited {
    stored: Bytes,
    /// `None` if the encoding refuses the value.
    encoded: Option<Vec<u8>>,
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

    /// An object as it was at a revision. Errors: `Undecodable`; `Store` with `Compacted` or `Future`.
    pub fn get_at(&self, name: &str, revision: impl Into<Revision>) -> Result<Option<Object<T>>, ObjectError<T>> {
        self.keyspace.get_at(self.key(name), revision)?.map(|kv| self.codec.object(&kv)).transpose()
    }

    /// The key of an object.
    pub fn key(&self, name: &str) -> String {
        self.codec.key(name)
    }
}

impl<T> Object<T> {
    /// An object for [`Objects::update`] or [`Objects::delete`], from a revision that a client has seen.
    pub fn seen(name: impl Into<String>, mod_revision: i64, value: T) -> Object<T> {
        Object { name: name.into(), value, create_revision: 0, mod_revision, version: 0, lease: None }
    }

    /// The lease whose end deletes the object; see [`Objects::create_with_lease`].
    pub fn lease(&self) -> Option<LeaseId> {
        self.lease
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
        let lease = if kv.lease == 0 { None } else { Some(LeaseId(kv.lease)) };
        Ok(Object { name, value, create_revision, mod_revision, version, lease })
    }

    /// Decodes a stored key for a closure that may change the value.
    fn edit(&self, kv: &KeyValue) -> Result<(Object<T>, Unedited), ObjectError<T>> {
        let object = self.object(kv)?;
        let unedited = Unedited { stored: kv.value.clone(), encoded: self.encoding.encode(&object.value).ok() };
        Ok((object, unedited))
    }

    /// Refuses bytes that would not be read back: JSON, for example, turns NaN into `null`.
    fn bytes(&self, name: &str, value: &T) -> Result<Vec<u8>, ObjectError<T>> {
        let unencodable = |reason: String| ObjectError::Unencodable { name: name.to_owned(), reason };
        let bytes = self.encoding.encode(value).map_err(|error| unencodable(error.to_string()))?;

        self.encoding.decode(&bytes).map_err(|error| unencodable(format!("it would not be read back: {error}")))?;
        Ok(bytes)
    }
}

impl Unedited {
    /// The bytes to store: the old ones if the closure has changed nothing.
    fn or_edited(self, edited: Vec<u8>) -> Bytes {
        if self.encoded.as_ref() == Some(&edited) { self.stored } else { edited.into() }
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
