//! A watch of all keys that catches up without stalling etcd.
//!
//! For a watch that is behind, etcd reads all later revisions under its writers' lock, sends the first 1,000, and reads
//! the rest again 100 ms later. Under load, such a watch would hold up etcd's writes and never catch up. But one read
//! serves all watches that are behind. So a *round* opens many watches, 1,000 revisions apart, and takes only the first
//! response of each. Even one read of a long backlog would stall etcd for seconds, so the replica then copies a snapshot.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use prost::Message;
use rpc_wire::pb::etcdserverpb::WatchResponse;
use rpc_wire::pb::mvccpb::Event;
use rpc_wire::status;
use storage::Revision;
use tonic::Status;

use crate::interruption::Interruption;
use crate::source::{Source, WatchResponses};

/// The revisions that etcd sends in one response. With another number, a round only gains less.
const RESPONSE_REVISIONS: i64 = 1000;
/// A single watch may be so many revisions behind.
const SINGLE_BACKLOG_MAX: i64 = 4 * RESPONSE_REVISIONS;
/// The most watches of a round. etcd reads their backlog of Kubernetes' objects in under two seconds.
const WATCHES_MAX: i64 = 32;
const ROUND_BACKLOG_MAX: i64 = WATCHES_MAX * RESPONSE_REVISIONS;
/// After such a pause, the responses that wait in the buffers do not tell how far the watch is behind.
const READER_PAUSE_MAX: Duration = Duration::from_secs(2);
/// Beyond this many bytes, a round drops its newest responses.
const ROUND_BYTES_MAX: usize = 256 << 20;

/// The responses with all revisions from `from` on, in order. It ends only with an error.
pub(crate) fn watch_all(source: &Source, from: Revision) -> BoxStream<'_, Result<WatchResponse, Interruption>> {
    let watch = CatchingUp {
        source,
        next: from.0,
        ready: VecDeque::new(),
        single: None,
        watches_max: WATCHES_MAX,
        last_read: Instant::now(),
    };
    stream::try_unfold(watch, async |mut watch| Ok(Some((watch.next_response().await?, watch)))).boxed()
}

struct CatchingUp<'a> {
    source: &'a Source,
    /// The first revision that is neither passed on nor ready.
    next: i64,
    ready: VecDeque<WatchResponse>,
    /// The watch that is open while the backlog is short.
    single: Option<WatchResponses>,
    /// Twice the responses that the last round could use, so that large values are not fetched in vain.
    watches_max: i64,
    last_read: Instant,
}

impl CatchingUp<'_> {
    async fn next_response(&mut self) -> Result<WatchResponse, Interruption> {
        // etcd stops a watch that nobody reads. Once its buffers are emptied, etcd would read the whole backlog.
        let has_paused = self.single.is_some() && self.last_read.elapsed() > READER_PAUSE_MAX;
        if has_paused && self.source.revision().await?.0 - self.next > SINGLE_BACKLOG_MAX {
            self.single = None;
        }
        self.last_read = Instant::now();

        loop {
            if let Some(response) = self.ready.pop_front() {
                return Ok(response);
            }
            if let Some(single) = &mut self.single {
                let response = of_living_watch(single.try_next().await?)?;
                if let Some(revisions) = revisions_of(&response)? {
                    self.next = revisions.end() + 1;
                    if response.header.unwrap_or_default().revision - self.next > SINGLE_BACKLOG_MAX {
                        self.single = None;
                    }
                }
                return Ok(response);
            }

            let backlog = self.source.revision().await?.0 - self.next;
            if backlog >= ROUND_BACKLOG_MAX {
                return Err(Interruption::FAR_BEHIND);
            }
            if backlog > SINGLE_BACKLOG_MAX {
                self.run_round((backlog / RESPONSE_REVISIONS + 1).min(self.watches_max)).await?;
            } else {
                self.single = Some(self.source.watch_all(&[Revision(self.next)]).await?);
            }
        }
    }

    async fn run_round(&mut self, watches: i64) -> Result<(), Interruption> {
        let starts = Vec::from_iter((0..watches).map(|nth| Revision(self.next + nth * RESPONSE_REVISIONS)));
        let mut responses = self.source.watch_all(&starts).await?;
        let mut answered = HashSet::new();
        let mut by_first = BTreeMap::new();
        let mut bytes = 0;
        while answered.len() < starts.len() {
            let response = match responses.try_next().await {
                // A later response may be too large. The revisions before it must not be lost with it.
                Err(_) if watches > 1 => {
                    self.watches_max = 1;
                    return Ok(());
                }
                response => of_living_watch(response?)?,
            };
            if let Some(revisions) = revisions_of(&response)?
                && answered.insert(response.watch_id)
            {
                bytes += response.encoded_len();
                by_first.insert(*revisions.start(), (*revisions.end(), response));
            }
            while bytes > ROUND_BYTES_MAX
                && by_first.len() > 1
                && let Some((_, (_, newest))) = by_first.pop_last()
            {
                bytes -= newest.encoded_len();
            }
        }

        let mut used = 0;
        for (first, (last, response)) in by_first {
            // The feed reports a gap before the first response. After any other, the next round begins there.
            if used > 0 && first != self.next {
                break;
            }
            self.next = last + 1;
            self.ready.push_back(response);
            used += 1;
        }
        self.watches_max = (2 * used).min(WATCHES_MAX);
        Ok(())
    }
}

fn of_living_watch(response: Option<WatchResponse>) -> Result<WatchResponse, Interruption> {
    let response = response.ok_or_else(Interruption::watch_ended)?;
    if response.compact_revision > 0 {
        return Err(Interruption::COMPACTED_PAST);
    }
    if response.canceled {
        return Err(Interruption::Passing(format!("it has cancelled the watch: {:?}", response.cancel_reason)));
    }
    Ok(response)
}

/// `None` for a response without events.
fn revisions_of(response: &WatchResponse) -> Result<Option<RangeInclusive<i64>>, Status> {
    let Some((first, last)) = response.events.first().zip(response.events.last()) else { return Ok(None) };
    Ok(Some(revision_of(first)?..=revision_of(last)?))
}

pub(crate) fn revision_of(event: &Bytes) -> Result<i64, Status> {
    Ok(Event::decode(event.clone()).map_err(status::unreadable)?.kv.unwrap_or_default().mod_revision)
}
