//! A watch as a blocking iterator.

use std::future::poll_fn;
use std::iter::FusedIterator;
use std::pin::Pin;

use futures_core::Stream;

use crate::keyspace::library::single_watch::{Watch, WatchBatch};
use crate::keyspace::pending::block_on;
use crate::model::error::Error;

/// The batches of a [`Watch`]; each step blocks the thread. The last item is the error that ends the watch.
///
/// ```
/// # use storage::{Keyspace, Put, WatchSpec};
/// # let keyspace = Keyspace::builder("/data").file_system(storage::fs::SimFs::new()).open()?;
/// # keyspace.put(Put::new("job", "done")?).wait()?;
/// for batch in keyspace.watch(WatchSpec::key("job")?.starting_at(1))? {
///     if batch?.events[0].value().is_some_and(|state| state == "done") {
///         break;
///     }
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
// A type of its own: with both traits on `Watch`, `next` and `map` would be ambiguous.
#[derive(Debug)]
pub struct WatchIter(Watch);

impl IntoIterator for Watch {
    type Item = Result<WatchBatch, Error>;
    type IntoIter = WatchIter;

    fn into_iter(self) -> WatchIter {
        WatchIter(self)
    }
}

impl Iterator for WatchIter {
    type Item = Result<WatchBatch, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        block_on(poll_fn(|context| Pin::new(&mut self.0).poll_next(context)))
    }
}

impl FusedIterator for WatchIter {}
