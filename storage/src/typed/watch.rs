//! The changes of objects, one at a time.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::iter::FusedIterator;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;

use crate::api::request::{Key, KeyRange};
use crate::api::types::Revision;
use crate::keyspace::pending::block_on;
use crate::keyspace::single_watch::Watch;
use crate::typed::{Codec, Object, ObjectError, ObjectFuture, Objects};
use crate::watch::{Event, WatchSpec};

type Next<T> = Result<ObjectEvent<T>, ObjectError<T>>;

/// A change of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ObjectEvent<T> {
    /// It is new.
    Created(Object<T>),
    /// It has a new value.
    Updated(Object<T>),
    /// It is gone.
    Deleted {
        /// Its name.
        name: String,
        /// The revision of the deletion.
        revision: Revision,
        /// Its last state, unless that is compacted or does not decode.
        last: Option<Object<T>>,
    },
    /// No event up to this revision follows; see [`ObjectWatch::with_progress`].
    Progress(Revision),
}

/// The changes of objects: each once and in order, in bounded memory. Dropping the watch cancels it.
///
/// Read it with [`next_event`](ObjectWatch::next_event), as a [`Stream`], or in a blocking `for` loop. `Undecodable`
/// takes the place of one event. `Store` is the last item.
#[derive(Debug)]
pub struct ObjectWatch<T> {
    watch: Watch,
    codec: Arc<Codec<T>>,
    unread: VecDeque<Arc<Event>>,
    /// The last revision that `unread` completes.
    received: Revision,
    resumes_after: Revision,
    /// The `Stream` has yielded the error that ends it.
    is_terminated: bool,
}

/// The events of an [`ObjectWatch`]; each step blocks the thread.
#[derive(Debug)]
pub struct ObjectEvents<T>(ObjectWatch<T>);

impl<T> Objects<T> {
    /// Watches the writes from now on.
    pub fn watch(&self) -> Result<ObjectWatch<T>, ObjectError<T>> {
        self.watch_after(self.keyspace.revision())
    }

    /// Watches the writes after a revision, such as that of a [list](super::ObjectList::revision). If they are
    /// compacted, the first item is `Store(Compacted)`: list again.
    pub fn watch_after(&self, revision: impl Into<Revision>) -> Result<ObjectWatch<T>, ObjectError<T>> {
        let revision = revision.into();
        let range = Key::copy_of(&self.codec.prefix).map_or_else(|_| KeyRange::all(), KeyRange::prefix);
        // A start at 0 would mean now.
        let start = if revision.0 < 0 { revision } else { Revision(revision.0.saturating_add(1)) };

        Ok(ObjectWatch {
            watch: self.keyspace.watch(WatchSpec::new(range).starting_at(start).with_prev_kv())?.in_pieces(),
            codec: Arc::clone(&self.codec),
            unread: VecDeque::new(),
            received: revision,
            resumes_after: revision,
            is_terminated: false,
        })
    }
}

impl<T> ObjectWatch<T> {
    /// The next event. After `Store`, every call gives the same error.
    pub fn next_event(&mut self) -> ObjectFuture<'_, Next<T>> {
        ObjectFuture(Box::pin(poll_fn(|context| self.poll_event(context))))
    }

    /// Gives [`ObjectEvent::Progress`] after each `interval` without an event.
    #[must_use]
    pub fn with_progress(self, interval: Duration) -> ObjectWatch<T> {
        ObjectWatch { watch: self.watch.with_progress(interval), ..self }
    }

    /// The last revision whose events were all delivered. Pass it to [`Objects::watch_after`] to resume: the events of one
    /// transaction share a revision, so that of the last event may not be complete.
    pub fn revision(&self) -> Revision {
        self.resumes_after
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Next<T>> {
        if self.unread.is_empty() {
            let batch = ready!(self.watch.poll_batch(context))?;
            self.received = Revision(batch.revision.0 - i64::from(batch.is_partial));
            self.unread = batch.events.into();
        }

        let event = self.unread.pop_front();
        if self.unread.is_empty() {
            self.resumes_after = self.received;
        }
        Poll::Ready(event.map_or(Ok(ObjectEvent::Progress(self.received)), |event| self.decode(&event)))
    }

    fn decode(&self, event: &Event) -> Next<T> {
        Ok(match event.kv() {
            Some(kv) if kv.version == 1 => ObjectEvent::Created(self.codec.object(&kv)?),
            Some(kv) => ObjectEvent::Updated(self.codec.object(&kv)?),
            None => {
                let last = event.prev_kv().and_then(|kv| self.codec.object(&kv).ok());
                ObjectEvent::Deleted { name: self.codec.name(event.key())?, revision: event.revision(), last }
            }
        })
    }
}

impl<T> Stream for ObjectWatch<T> {
    type Item = Result<ObjectEvent<T>, ObjectError<T>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.is_terminated {
            return Poll::Ready(None);
        }

        let event = ready!(self.poll_event(context));
        self.is_terminated = matches!(event, Err(ObjectError::Store(_)));
        Poll::Ready(Some(event))
    }
}

impl<T> IntoIterator for ObjectWatch<T> {
    type Item = Result<ObjectEvent<T>, ObjectError<T>>;
    type IntoIter = ObjectEvents<T>;

    fn into_iter(self) -> ObjectEvents<T> {
        ObjectEvents(self)
    }
}

impl<T> Iterator for ObjectEvents<T> {
    type Item = Result<ObjectEvent<T>, ObjectError<T>>;

    fn next(&mut self) -> Option<Self::Item> {
        block_on(poll_fn(|context| Pin::new(&mut self.0).poll_next(context)))
    }
}

impl<T> FusedIterator for ObjectEvents<T> {}
