//! Applies the source's watch of all keys, one record for each revision.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{FutureExt, TryStreamExt};
use prost::Message;
use rpc_state::replica::{DATING_ERROR_MAX, Replica};
use rpc_wire::pb::etcdserverpb::WatchResponse;
use rpc_wire::pb::mvccpb::Event;
use rpc_wire::pb::mvccpb::event::EventType;
use rpc_wire::status;
use storage::{Error, Revision, SourceChange, SourcePut, SourceRecord};
use tokio::time::{Instant, sleep_until, timeout};

use crate::interruption::Interruption;
use crate::polls::STALL_TIMEOUT;
use crate::replica::EtcdReplica;
use crate::source::Source;
use crate::spool::Spool;
use crate::{backlog, blocking};

/// The limits of the revisions that are queued in the store together. A larger revision goes alone.
const BATCH_REVISIONS: usize = 4096;
const BATCH_BYTES: usize = 8 << 20;
/// A busy source causes one fsync in this time, not one for each write. Its disk may be the replica's.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);

/// The watch of one connection.
pub(crate) struct Feed<'a> {
    replica: &'a EtcdReplica,
    /// `None` while it applies a spool.
    source: Option<&'a Source>,
    responses: BoxStream<'a, Result<WatchResponse, Interruption>>,
    /// The revisions that have arrived and are not applied. etcd never splits one between two responses.
    arrived: VecDeque<(i64, Vec<SourceChange>)>,
    arrived_bytes: usize,
}

impl<'a> Feed<'a> {
    /// Applies the revisions of the spool that the replica lacks.
    pub(crate) async fn drain(replica: &'a EtcdReplica, spool: &Spool) -> Result<(), Interruption> {
        let responses = spool.responses();
        let mut feed = Feed { replica, source: None, responses, arrived: VecDeque::new(), arrived_bytes: 0 };
        while let Some(response) = feed.responses.try_next().await? {
            feed.take(Some(response))?;
            while feed.arrived.front().is_some_and(|(revision, _)| *revision <= replica.keyspace.revision().0) {
                feed.next_revision();
            }
            // A download that was cut off has left this spool without its snapshot.
            if feed.arrived.front().is_some_and(|(revision, _)| *revision > replica.keyspace.revision().next().0) {
                return Ok(());
            }
            while feed.has_batch() {
                feed.apply_batch().await?;
            }
        }
        while !feed.arrived.is_empty() {
            feed.apply_batch().await?;
        }
        Ok(())
    }

    /// Opens the watch at the replica's last revision, and checks that the source has the same changes there.
    ///
    /// The changes of a compacted revision are incomplete on either side, so the watch then begins behind it, and only
    /// the source's Raft index can tell of a restore.
    pub(crate) async fn resume(
        replica: &'a EtcdReplica,
        source: &'a Source,
        compacted: Revision,
    ) -> Result<Feed<'a>, Interruption> {
        let keyspace = replica.keyspace.clone();
        let last = keyspace.revision();
        let mut own = Vec::new();
        if last > compacted.max(keyspace.status().compacted) {
            own = blocking(move || keyspace.server().stored_changes(last, last, 0)).await?;
        }

        let responses = backlog::watch_all(source, if own.is_empty() { last.next() } else { last });
        let mut feed = Feed { replica, source: Some(source), responses, arrived: VecDeque::new(), arrived_bytes: 0 };
        if own.is_empty() {
            replica.check_same_life(source).await?;
            return Ok(feed);
        }

        let silent = |_| Interruption::Passing(format!("its watch does not deliver revision {last}"));
        timeout(STALL_TIMEOUT, feed.await_revision()).await.map_err(silent)??;
        let (revision, changes) = feed.next_revision().expect("one has arrived");
        if revision != last.0 {
            return Err(gap(last, revision));
        }
        if !changes.into_iter().eq(own.iter().map(|change| SourceChange::from(change.as_ref()))) {
            return Err(Interruption::other_changes(last));
        }
        Ok(feed)
    }

    pub(crate) async fn run(mut self) -> Result<Infallible, Interruption> {
        loop {
            self.await_revision().await?;
            let next_batch = Instant::now() + BATCH_INTERVAL;

            // What has arrived before a failure of the watch is still applied: etcd may be about to compact it.
            let gathered = self.gather();
            while !self.arrived.is_empty() {
                self.apply_batch().await?;
            }
            if gathered? == Gathered::All {
                sleep_until(next_batch).await;
            }
        }
    }

    async fn await_revision(&mut self) -> Result<(), Interruption> {
        while self.arrived.is_empty() {
            let response = self.responses.try_next().await?;
            self.take(response)?;
        }
        Ok(())
    }

    /// Takes the responses that have arrived, up to the size of a batch.
    fn gather(&mut self) -> Result<Gathered, Interruption> {
        while !self.has_batch() {
            // Tokio would otherwise report an empty stream after 128 responses, to let other tasks run.
            let next = tokio::task::unconstrained(self.responses.try_next()).now_or_never();
            let Some(response) = next else { return Ok(Gathered::All) };
            self.take(response?)?;
        }
        Ok(Gathered::Batch)
    }

    fn has_batch(&self) -> bool {
        self.arrived.len() >= BATCH_REVISIONS || self.arrived_bytes >= BATCH_BYTES
    }

    fn take(&mut self, response: Option<WatchResponse>) -> Result<(), Interruption> {
        for event in response.ok_or_else(Interruption::watch_ended)?.events {
            let (revision, mut change) = change_of(Event::decode(event).map_err(status::unreadable)?);
            self.arrived_bytes += bytes_of(&change);
            match self.arrived.back_mut() {
                Some((last, changes)) if *last == revision => {
                    change.sub = changes.len().try_into().expect("a length fits");
                    changes.push(change);
                }
                _ => self.arrived.push_back((revision, vec![change])),
            }
        }
        Ok(())
    }

    fn next_revision(&mut self) -> Option<(i64, Vec<SourceChange>)> {
        let (revision, changes) = self.arrived.pop_front()?;
        self.arrived_bytes -= changes.iter().map(bytes_of).sum::<usize>();
        Some((revision, changes))
    }

    async fn apply_batch(&mut self) -> Result<(), Interruption> {
        let bytes_before = self.arrived_bytes;
        let mut batch = Vec::new();
        while batch.len() < BATCH_REVISIONS && bytes_before - self.arrived_bytes < BATCH_BYTES {
            let Some(revision) = self.next_revision() else { break };
            batch.push(revision);
        }

        // A lease comes before its keys, so that no backup has a key without the true TTL.
        if let Some(source) = self.source {
            let keyspace = self.replica.keyspace.clone();
            let leases;
            (leases, batch) = blocking(move || {
                (keyspace.server().unconfirmed_leases(batch.iter().flat_map(|(_, changes)| changes)), batch)
            })
            .await;
            self.replica.copy_leases(source, leases?).await?;
        }

        let keyspace = &self.replica.keyspace;
        let is_behind = self.replica.unconfirmed_for() > DATING_ERROR_MAX;
        let queue = |(revision, changes)| {
            let was_missed = self.replica.missed_upto.get().is_none_or(|upto| revision <= upto.0);
            let record = if is_behind || was_missed { SourceRecord::Late } else { SourceRecord::Revision };
            (revision, keyspace.server().replicate(record(revision, changes)))
        };
        let mut failure = None;
        // After a refusal the store refuses the rest as a gap. All are awaited, so that none is left in its queue.
        for (revision, outcome) in Vec::from_iter(batch.into_iter().map(queue)) {
            match outcome.await {
                Ok(true) => {}
                outcome => failure = failure.or(Some((revision, outcome.err()))),
            }
        }

        let next = keyspace.revision().next();
        match failure {
            None => Ok(()),
            Some((_, Some(Error::RequestTooLarge { .. }))) => Err(Interruption::TOO_LARGE),
            Some((_, Some(error))) => Err(error.into()),
            Some((revision, None)) if revision != next.0 => Err(gap(next, revision)),
            Some((revision, None)) => Err(Interruption::diverged(format!(
                "a version triple of revision {revision} differs from the replica's"
            ))),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Gathered {
    All,
    /// More may have arrived.
    Batch,
}

/// Some versions of etcd lose events. Another watch may have them.
fn gap(expected: Revision, found: i64) -> Interruption {
    Interruption::Stuck(format!("its watch has revision {found} in place of {expected}"))
}

/// The revision of an event, and its change as the first of that revision.
fn change_of(event: Event) -> (i64, SourceChange) {
    let is_put = event.r#type() == EventType::Put;
    let kv = event.kv.unwrap_or_default();
    let put = SourcePut { create: kv.create_revision, version: kv.version, lease: kv.lease, value: kv.value };
    (kv.mod_revision, SourceChange { key: kv.key, sub: 0, put: is_put.then_some(put) })
}

pub(crate) fn bytes_of(change: &SourceChange) -> usize {
    change.key.len() + change.put.as_ref().map_or(0, |put| put.value.len())
}
