//! Turns the changes of all objects into the changes of those that match a predicate.

use std::fmt;

use crate::engine::watch::Event;
use crate::keyspace::typed::{Codec, Object, ObjectError, ObjectEvent};
use crate::model::error::Error;

type Predicate<T> = Box<dyn Fn(&Object<T>) -> bool + Send + Sync>;

/// The predicates of a watch. An object must match all of them.
pub(super) struct Selector<T>(Vec<Predicate<T>>);

impl<T> Selector<T> {
    pub(super) fn new() -> Selector<T> {
        Selector(Vec::new())
    }

    pub(super) fn add(&mut self, predicate: impl Fn(&Object<T>) -> bool + Send + Sync + 'static) {
        self.0.push(Box::new(predicate));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The event as the selection sees it; `None` if the object matches neither before nor after it.
    pub(super) fn select(&self, codec: &Codec<T>, event: &Event) -> Result<Option<ObjectEvent<T>>, ObjectError<T>> {
        let revision = event.revision();
        let previous = event.prev_kv();
        let current = event.kv();

        // Only a compaction at this very revision hides the previous version. A guess could lose a deletion.
        if previous.is_none() && current.as_ref().is_none_or(|kv| kv.version > 1) {
            return Err(Error::Compacted { asked: revision.0 - 1, compacted: revision.0 }.into());
        }

        let current = current.map(|kv| codec.object(&kv)).transpose()?.filter(|object| self.matches(object));
        // A value that does not decode counts as a match: the caller may have the version before it.
        let previous = previous.map(|kv| codec.object(&kv).ok());
        let previous = previous.filter(|object| object.as_ref().is_none_or(|object| self.matches(object)));

        Ok(match (previous, current) {
            (None, None) => None,
            (None, Some(current)) => Some(ObjectEvent::Created(current)),
            (Some(_), Some(current)) => Some(ObjectEvent::Updated(current)),
            (Some(last), None) => Some(ObjectEvent::Deleted { name: codec.name(event.key())?, revision, last }),
        })
    }

    fn matches(&self, object: &Object<T>) -> bool {
        self.0.iter().all(|predicate| predicate(object))
    }
}

impl<T> fmt::Debug for Selector<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Selector({} predicates)", self.0.len())
    }
}
