//! Why a call on objects failed.

use std::fmt;

use bytes::Bytes;

use crate::keyspace::typed::Object;
use crate::model::error::Error;
use crate::model::error_kind::ErrorKind;

/// Why a call on [`Objects`](super::Objects) failed. Only after `Store` may something have been written.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ObjectError<T> {
    /// The name is taken, or the object has another `mod_revision` by now. This is the current object.
    Conflict(Box<Object<T>>),
    /// No object has this name.
    NotFound {
        /// The name.
        name: String,
    },
    /// A stored value is not a `T`. A list or a watch goes on behind it.
    Undecodable {
        /// Its key, with the prefix.
        key: Bytes,
        /// The words of the encoding.
        reason: String,
    },
    /// The encoding refuses a value.
    Unencodable {
        /// The name of the object.
        name: String,
        /// The words of the encoding.
        reason: String,
    },
    /// Every attempt lost against another write of the key.
    Contended {
        /// The name of the object.
        name: String,
    },
    /// The read or the write failed. This ends a list or a watch.
    Store(Error),
}

impl<T> ObjectError<T> {
    /// The cause of a `Store` error; see [`Error::kind`]. `None` for the other variants.
    pub fn kind(&self) -> Option<ErrorKind> {
        if let ObjectError::Store(error) = self { Some(error.kind()) } else { None }
    }
}

impl<T> From<Error> for ObjectError<T> {
    fn from(error: Error) -> ObjectError<T> {
        ObjectError::Store(error)
    }
}

impl<T> fmt::Display for ObjectError<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ObjectError::Conflict(current) => {
                write!(f, "conflict: the object {:?} exists with mod_revision {}", current.name, current.mod_revision)
            }
            ObjectError::NotFound { name } => write!(f, "there is no object {name:?}"),
            ObjectError::Undecodable { key, reason } => {
                write!(f, "cannot decode the key \"{}\": {reason}", key.escape_ascii())
            }
            ObjectError::Unencodable { name, reason } => write!(f, "cannot encode the object {name:?}: {reason}"),
            ObjectError::Contended { name } => write!(f, "another write changed {name:?} during each attempt"),
            ObjectError::Store(error) => error.fmt(f),
        }
    }
}

/// Leaves the value out, so that `?` works for a `T` without `Debug`.
impl<T> fmt::Debug for ObjectError<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ObjectError({self})")
    }
}

impl<T> std::error::Error for ObjectError<T> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        if let ObjectError::Store(error) = self { Some(error) } else { None }
    }
}
