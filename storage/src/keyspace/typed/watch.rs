//! The changes of objects, one at a time.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::iter::FusedIterator;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;

use crate::engine::watch::{Event, WatchSpec};
use crate::keyspace::library::single_watch::Watch;
use crate::keyspace::pending::block_on;
use crate::keyspace::typed::selector::Selector;
use crate::keyspace::typed::{Codec, Object, ObjectError, ObjectFuture, ObjectSubset, Objects};
use crate::model::error::Error;
use crate::model::request::KeyRange;
use crate::model::types::Revision;

type Next<T> = Result<ObjectEvent<T>, ObjectError<T>>;

/// A change of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ObjectEvent<T> {
    /// It is new.
    Created(Object<T>),
    /// It has a new value or lease. [`ObjectWatch::previous`] gives the state before.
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
/// replaces one event. `Store` is the last item.
#[derive(Debug)]
pub struct ObjectWatch<T> {
    watch: Watch,
    codec: Arc<Codec<T>>,
    selector: Selector<T>,
    unread: VecDeque<Arc<Event>>,
    /// The event behind the last item.
    delivered: Option<Arc<Event>>,
    /// The error with which the selector has ended the watch.
    failure: Option<Error>,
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
        self.prefixed("").watch()
    }

    /// Watches the writes after a revision, such as that of a [list](super::ObjectList::revision); 0 means all writes
    /// ever. If they are compacted, the first item is `Store(Compacted)`: list again.
    pub fn watch_after(&self, revision: impl Into<Revision>) -> Result<ObjectWatch<T>, ObjectError<T>> {
        self.prefixed("").watch_after(revision)
    }
}

impl<T> ObjectSubset<T> {
    /// As [`Objects::watch`].
    pub fn watch(&self) -> Result<ObjectWatch<T>, ObjectError<T>> {
        self.watch_after(self.objects.keyspace.revision())
    }

    /// As [`Objects::watch_after`].
    pub fn watch_after(&self, revision: impl Into<Revision>) -> Result<ObjectWatch<T>, ObjectError<T>> {
        let Objects { keyspace, codec } = &self.objects;
        let revision = revision.into();
        let range = KeyRange::prefix_or_all(self.key_prefix().as_bytes());
        // A start at 0 would mean now.
        let start = if revision.0 < 0 { revision } else { Revision(revision.0.saturating_add(1)) };

        Ok(ObjectWatch {
            watch: keyspace.watch(WatchSpec::new(range).starting_at(start).with_prev_kv())?.in_pieces(),
            codec: Arc::clone(codec),
            selector: Selector::new(),
            unread: VecDeque::new(),
            delivered: None,
            failure: None,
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

    /// Gives only the changes of objects that match, as a label selector does. An object that begins to match is
    /// `Created`. An object that stops matching is `Deleted`, and `last` is its last state that matched.
    ///
    /// The watch ends with `Store(Compacted)` if the state before a change is compacted. After a second call, an object
    /// must match both predicates.
    #[must_use]
    pub fn matching(mut self, predicate: impl Fn(&Object<T>) -> bool + Send + Sync + 'static) -> ObjectWatch<T> {
        self.selector.add(predicate);
        self
    }

    /// The object before the change that was delivered last. `None` if the object is new, after `Progress`, or if that
    /// state is compacted or does not decode.
    pub fn previous(&self) -> Option<Object<T>> {
        self.codec.object(&self.delivered.as_ref()?.prev_kv()?).ok()
    }

    /// The last revision whose events were all delivered. Pass it to [`Objects::watch_after`] to resume: the events of one
    /// transaction share a revision, so that of the last event may not be complete.
    pub fn revision(&self) -> Revision {
        self.resumes_after
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Next<T>> {
        if let Some(error) = &self.failure {
            return Poll::Ready(Err(error.clone().into()));
        }
        if self.unread.is_empty() {
            let batch = ready!(self.watch.poll_keeping_timer(context))?;
            self.received = Revision(batch.revision.0 - i64::from(batch.is_partial));
            self.unread = batch.events.into();
        }

        let item = if self.unread.is_empty() {
            self.delivered = None;
            Some(Ok(ObjectEvent::Progress(self.received)))
        } else {
            self.take_selected()
        };
        if let Some(Err(ObjectError::Store(error))) = &item {
            self.failure = Some(error.clone());
        } else if self.unread.is_empty() {
            self.resumes_after = self.received;
        }

        let Some(item) = item else {
            // Other tasks run between two batches without a match.
            context.waker().wake_by_ref();
            return Poll::Pending;
        };
        self.watch.restart_progress_timer();
        Poll::Ready(item)
    }

    /// Takes unread events until one gives an item.
    fn take_selected(&mut self) -> Option<Next<T>> {
        while let Some(event) = self.unread.pop_front() {
            let item = if self.selector.is_empty() {
                Some(self.decode(&event))
            } else {
                self.selector.select(&self.codec, &event).transpose()
            };

            if item.is_some() {
                self.delivered = Some(event);
                return item;
            }
        }
        None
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
