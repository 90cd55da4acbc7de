//! All objects at one revision.

use std::iter::FusedIterator;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;

use crate::keyspace::library::scan::{Scan, ScanStream};
use crate::keyspace::typed::{Codec, Object, ObjectError, ObjectSubset, Objects};
use crate::model::types::Revision;

/// The objects at one revision, by name. It is a [`Scan`], and has its limits. `Undecodable` is one item, and more follow.
#[derive(Debug)]
#[must_use = "a list reads nothing until it is iterated"]
pub struct ObjectList<T> {
    scan: Scan,
    codec: Arc<Codec<T>>,
}

/// An [`ObjectList`] for async code.
#[derive(Debug)]
#[must_use = "a stream reads nothing until it is polled"]
pub struct ObjectStream<T> {
    scan: ScanStream,
    codec: Arc<Codec<T>>,
}

impl<T> Objects<T> {
    /// Iterates over the objects as they are now. Later writes do not show.
    pub fn list(&self) -> ObjectList<T> {
        self.prefixed("").list()
    }

    /// The number of objects. It reads no values. Errors: `Store`.
    pub fn count(&self) -> Result<usize, ObjectError<T>> {
        self.list().remaining()
    }
}

impl<T> ObjectSubset<T> {
    /// As [`Objects::list`].
    pub fn list(&self) -> ObjectList<T> {
        let Objects { keyspace, codec } = &self.objects;
        ObjectList { scan: keyspace.scan_prefix(self.key_prefix()), codec: Arc::clone(codec) }
    }

    /// As [`Objects::count`].
    pub fn count(&self) -> Result<usize, ObjectError<T>> {
        self.list().remaining()
    }
}

impl<T> ObjectList<T> {
    /// The revision that the list shows. [`Objects::watch_after`] goes on from it.
    pub fn revision(&self) -> Revision {
        self.scan.revision()
    }

    /// As [`Scan::at_revision`].
    pub fn at_revision(self, revision: impl Into<Revision>) -> ObjectList<T> {
        ObjectList { scan: self.scan.at_revision(revision), ..self }
    }

    /// Skips this name and all lower ones, as [`Scan::after`] does.
    pub fn after(self, name: &str) -> ObjectList<T> {
        ObjectList { scan: self.scan.after(self.codec.key(name)), ..self }
    }

    /// Counts the objects that the list has yet to return, as Kubernetes' `remainingItemCount` does. It reads no values.
    /// Errors: `Store`.
    pub fn remaining(&self) -> Result<usize, ObjectError<T>> {
        Ok(self.scan.remaining()?)
    }

    /// The same items as a [`Stream`].
    pub fn into_stream(self) -> ObjectStream<T> {
        ObjectStream { scan: self.scan.into_stream(), codec: self.codec }
    }
}

impl<T> Iterator for ObjectList<T> {
    type Item = Result<Object<T>, ObjectError<T>>;

    fn next(&mut self) -> Option<Self::Item> {
        self.scan.next().map(|kv| self.codec.object(&kv?))
    }
}

impl<T> DoubleEndedIterator for ObjectList<T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.scan.next_back().map(|kv| self.codec.object(&kv?))
    }
}

impl<T> FusedIterator for ObjectList<T> {}

impl<T> Stream for ObjectStream<T> {
    type Item = Result<Object<T>, ObjectError<T>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.scan).poll_next(context).map(|item| item.map(|kv| self.codec.object(&kv?)))
    }
}
