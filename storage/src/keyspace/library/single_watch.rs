//! One watch on a stream of its own, which delivers one revision at a time.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::{FusedStream, Stream};

use crate::engine::watch::{
    Event, LargeRevision, Received, RevisionReader, StartAt, WatchMessage, WatchSpec, WatchStream,
};
use crate::keyspace::Keyspace;
use crate::keyspace::lifecycle::timers::{Sleep, Timers};
use crate::keyspace::pending::block_on;
use crate::model::error::Error;
use crate::model::types::Revision;

/// The changes of some keys: each once and in order. Dropping the watch cancels it.
///
/// A watch that is read slowly loses nothing. It reads the stored changes later, unless they are compacted by then.
/// Many watches can also share one [`WatchStream`].
///
/// Read it with [`next_batch`](Watch::next_batch), as a [`Stream`], or in a blocking `for` loop. The stream and the
/// loop yield the error that ends the watch once, and then end.
pub struct Watch {
    stream: Arc<WatchStream>,
    receiving: Option<Receiving>,
    splits_revisions: bool,
    /// The revision that is being read in chunks.
    large: Option<(LargeRevision, RevisionReader)>,
    timers: Arc<Timers>,
    progress: Option<ProgressTimer>,
    /// The revision after the last one received.
    next_revision: Revision,
    received: VecDeque<WatchBatch>,
    /// The error that follows `received`.
    end: Option<Error>,
    /// The `Stream` has yielded `end`.
    is_terminated: bool,
}

type Receiving = Pin<Box<dyn Future<Output = Result<Received, Error>> + Send + Sync>>;

struct ProgressTimer {
    interval: Duration,
    due: Sleep,
}

/// All events of one revision that concern a watch. Only a [progress report](Watch::with_progress) has none.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WatchBatch {
    /// The revision. A later watch resumes at the [next](Revision::next) one.
    pub revision: Revision,
    /// The events, in the order of the transaction that made them.
    pub events: Vec<Arc<Event>>,
    /// True if further events of this revision follow. Only a watch [in chunks](Watch::in_pieces) has such batches.
    pub is_partial: bool,
}

/// The next batch of a watch: await it, or call `wait`. Dropping it loses no event.
#[must_use = "await it, or call `wait`"]
pub struct NextBatch<'a, T = WatchBatch> {
    future: Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>,
}

impl Keyspace {
    /// Begins to watch. Every write that is made after this call reaches the watch.
    ///
    /// ```
    /// # use storage::{Keyspace, Put, WatchSpec};
    /// # let keyspace = Keyspace::builder("/data").file_system(storage::fs::SimFs::new()).open()?;
    /// let mut watch = keyspace.watch(WatchSpec::prefix("jobs/")?)?;
    /// keyspace.put(Put::new("jobs/1", "queued")?).wait()?;
    ///
    /// let batch = watch.next_batch().wait()?; // or .await?
    /// assert_eq!(batch.events[0].key(), "jobs/1");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// Errors: `WatchRangeEmpty`, `WatchStartNegative`. A compacted start is the error of the first batch.
    pub fn watch(&self, spec: WatchSpec) -> Result<Watch, Error> {
        let asked = match spec.start {
            StartAt::Now => Revision(0),
            StartAt::Revision(start) => Revision(start),
        };
        let stream = self.server().watch_stream();
        stream.create(spec);
        let answers = stream.take();
        if let Some(WatchMessage::Refused { error, .. }) = answers.first() {
            return Err(error.clone());
        }
        let mut watch = Watch {
            stream: Arc::new(stream),
            receiving: None,
            splits_revisions: false,
            large: None,
            timers: self.inner.timers.clone(),
            progress: None,
            next_revision: asked,
            received: VecDeque::new(),
            end: None,
            is_terminated: false,
        };
        answers.into_iter().for_each(|message| watch.accept(message));
        Ok(watch)
    }
}

impl Watch {
    /// The events of the next revision that changes a watched key.
    ///
    /// Errors: `Compacted` if the watch needs a compacted revision: read the keys again, and begin a new watch behind
    /// that read. `Stopped` if the keyspace is closed; the error that ended the keyspace. Every later call gives the
    /// same error.
    pub fn next_batch(&mut self) -> NextBatch<'_> {
        NextBatch { future: Box::pin(poll_fn(|context| self.poll_batch(context))) }
    }

    /// Like [`next_batch`](Watch::next_batch), but gives `None` after `timeout`. The watch goes on, and loses no event.
    pub fn next_batch_timeout(&mut self, timeout: Duration) -> NextBatch<'_, Option<WatchBatch>> {
        let deadline = self.timers.sleep(timeout);
        NextBatch { future: Box::pin(deadline.limit(poll_fn(|context| self.poll_batch(context)))) }
    }

    /// Reports progress after each `interval` without a batch. A report is a batch without events: no event up to its
    /// revision follows. Store that revision as a bookmark, so that a watch of quiet keys can resume after a
    /// compaction. A watch that starts in the future reports nothing until the store gets there.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use storage::{Keyspace, WatchSpec};
    /// # let keyspace = Keyspace::builder("/data").file_system(storage::fs::SimFs::new()).open()?;
    /// let mut watch = keyspace.watch(WatchSpec::key("quiet")?)?.with_progress(Duration::from_millis(10));
    /// let report = watch.next_batch().wait()?;
    /// assert!(report.is_progress() && report.revision == keyspace.revision());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn with_progress(self, interval: Duration) -> Watch {
        Watch { progress: Some(ProgressTimer { interval, due: self.timers.sleep(interval) }), ..self }
    }

    /// Delivers a revision with over 3 MiB of events, such as a mass deletion, in batches of about 512 KiB, so that the
    /// watch never loads it whole. All but the last are [partial](WatchBatch::is_partial): after one of those, a later
    /// watch must resume at that same revision.
    #[must_use]
    pub fn in_pieces(self) -> Watch {
        Watch { splits_revisions: true, receiving: None, ..self }
    }

    pub(crate) fn poll_batch(&mut self, context: &mut Context<'_>) -> Poll<Result<WatchBatch, Error>> {
        let batch = ready!(self.poll_keeping_timer(context));
        self.restart_progress_timer();
        Poll::Ready(batch)
    }

    /// Like `poll_batch`, for a caller that may drop the events. Dropped events must not postpone the progress.
    pub(crate) fn poll_keeping_timer(&mut self, context: &mut Context<'_>) -> Poll<Result<WatchBatch, Error>> {
        match self.poll_events(context) {
            Poll::Ready(batch) => Poll::Ready(batch),
            Poll::Pending => self.poll_progress(context),
        }
    }

    pub(crate) fn restart_progress_timer(&mut self) {
        if let Some(progress) = &mut self.progress {
            progress.due = self.timers.sleep(progress.interval);
        }
    }

    fn poll_events(&mut self, context: &mut Context<'_>) -> Poll<Result<WatchBatch, Error>> {
        loop {
            if let Some(batch) = self.received.pop_front() {
                return Poll::Ready(Ok(batch));
            }
            if let Some(error) = &self.end {
                return Poll::Ready(Err(error.clone()));
            }

            if let Some((large, reader)) = self.large.take() {
                self.read_chunk(large, reader);
                continue;
            }

            let receiving = self.receiving.get_or_insert_with(|| {
                let stream = self.stream.clone();
                let in_pieces = self.splits_revisions;
                Box::pin(async move { stream.receive(in_pieces).await })
            });
            let received = ready!(receiving.as_mut().poll(context));
            self.receiving = None;
            match received {
                Ok(Received::Messages(messages)) => messages.into_iter().for_each(|message| self.accept(message)),
                Ok(Received::Large(large)) => {
                    let reader = large.reader();
                    self.large = Some((large, reader));
                }
                Err(error) => self.end = Some(error),
            }
        }
    }

    fn read_chunk(&mut self, large: LargeRevision, mut reader: RevisionReader) {
        // The stream tells why the watch has ended.
        if !large.is_awaited() {
            return;
        }
        let events = match reader.next_piece() {
            Ok(events) => events,
            Err(error) => return self.end = Some(error),
        };

        let revision = large.revision();
        self.received.push_back(WatchBatch { revision, events, is_partial: !reader.is_done() });
        if reader.is_done() {
            self.next_revision = revision.next();
            large.finish();
        } else {
            self.large = Some((large, reader));
        }
    }

    fn poll_progress(&mut self, context: &mut Context<'_>) -> Poll<Result<WatchBatch, Error>> {
        assert!(self.received.is_empty(), "progress never passes an event");
        let Some(progress) = &mut self.progress else { return Poll::Pending };
        ready!(Pin::new(&mut progress.due).poll(context))?;

        // A stream that has work left wakes the task itself.
        let Some(taken) = self.stream.taken_up_to() else { return Poll::Pending };
        if taken.next() < self.next_revision {
            // The store has not reached the watch's start. The next poll registers the new timer.
            progress.due = self.timers.sleep(progress.interval);
            context.waker().wake_by_ref();
            return Poll::Pending;
        }

        self.next_revision = taken.next();
        Poll::Ready(Ok(WatchBatch { revision: taken, events: Vec::new(), is_partial: false }))
    }

    fn accept(&mut self, message: WatchMessage) {
        match message {
            WatchMessage::Created { revision, .. } if self.next_revision == Revision(0) => {
                self.next_revision = revision.next();
            }
            WatchMessage::Events { revision, events, .. } => {
                self.next_revision = revision.next();
                let revisions = events.chunk_by(|one, next| one.revision() == next.revision());
                self.received.extend(revisions.filter_map(WatchBatch::of));
            }
            WatchMessage::Compacted { compacted, .. } => {
                self.end = Some(Error::Compacted { asked: self.next_revision.0, compacted: compacted.0 });
            }
            // After `Ended` the stream itself reports the error. Nobody asks for progress or cancels.
            _ => {}
        }
    }
}

impl Stream for Watch {
    type Item = Result<WatchBatch, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.is_terminated {
            return Poll::Ready(None);
        }

        let batch = ready!(self.poll_batch(context));
        self.is_terminated = batch.is_err();
        Poll::Ready(Some(batch))
    }
}

impl FusedStream for Watch {
    fn is_terminated(&self) -> bool {
        self.is_terminated
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch")
            .field("next_revision", &self.next_revision)
            .field("end", &self.end)
            .finish_non_exhaustive()
    }
}

impl WatchBatch {
    /// True for a [progress report](Watch::with_progress), which has no events.
    pub fn is_progress(&self) -> bool {
        self.events.is_empty()
    }

    fn of(events: &[Arc<Event>]) -> Option<WatchBatch> {
        Some(WatchBatch { revision: events.first()?.revision(), events: events.to_vec(), is_partial: false })
    }
}

impl<T> NextBatch<'_, T> {
    /// Blocks the thread until the batch is there. Errors: those of [`Watch::next_batch`].
    pub fn wait(self) -> Result<T, Error> {
        block_on(self.future)
    }
}

impl<T> Future for NextBatch<'_, T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.future.as_mut().poll(context)
    }
}

impl<T> fmt::Debug for NextBatch<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NextBatch").finish_non_exhaustive()
    }
}
