//! Streams a range in chunks. Each is a new read at the same revision, so a slow client holds only its position.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use rpc_net::memory::MemoryAccount;
use rpc_wire::{buffers, convert, raw_reply, status};
use storage::{At, Content, Key, Listing, RangeRequest, Revision, SortTarget};
use tonic::Status;

use crate::blocking_read::{BlockingReadPermit, ReadError};
use crate::context::Context;
use crate::range::read_ahead;

/// The keys of the first chunk.
const FIRST_KEYS: i64 = 10;

/// The largest target size of a chunk, however large requests may be.
const CHUNK_BYTES_MAX: usize = 1536 << 10;

/// The most keys of any chunk, so that tiny values do not make long reads.
const KEYS_MAX: i64 = 16 << 10;

/// The chunks, encoded, each a message; the last one contains header, count and whether the limit cut keys off.
pub(crate) fn chunks(context: Arc<Context>, request: RangeRequest) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    let position = StreamPosition::new(request, context.config.max_request_bytes.min(CHUNK_BYTES_MAX));
    let chunks = Box::pin(read_ahead::chunks(Arc::clone(&context), Some((position, None)), next));
    stream::unfold(Some(chunks), move |chunks| {
        let stopping = context.stopping();
        async move {
            let mut chunks = chunks?;
            tokio::select! {
                () = stopping => Some((Err(status::stopped()), None)),
                chunk = chunks.next() => chunk.map(|chunk| (chunk, Some(chunks))),
            }
        }
    })
}

/// The space for the prefix of a message and the head of its only field.
const FRONT_BYTES: usize = 16;

/// Keys that were selected together. They take several chunks if they are sorted, or larger than expected.
struct Selection {
    listing: Listing,
    end: Option<End>,
    _memory: Arc<MemoryAccount>,
}

type StreamState = (StreamPosition, Option<Selection>);

/// Reads and encodes the next chunk. Also returns the state for the one after it, if any.
fn next(
    context: &Context,
    (mut position, rest): StreamState,
    permit: &BlockingReadPermit,
) -> Result<(Bytes, Option<StreamState>), ReadError> {
    let bytes_max = 2 * position.chunk_bytes;
    let (mut selection, bytes) = match rest {
        Some(rest) => (rest, bytes_max),
        None => {
            let listing = context.keyspace.server().list_with(&position.request, permit)?;
            let read = ChunkSummary::of(&listing);
            (
                Selection { listing, end: position.advance(&read), _memory: Arc::clone(permit.memory()) },
                read.bytes.min(bytes_max),
            )
        }
    };
    let mut out = buffers::take(FRONT_BYTES + bytes + 128);
    out.resize(FRONT_BYTES, 0);
    convert::take_entries(&context.keyspace, &mut selection.listing, bytes_max, &mut out)?;
    selection.listing.release();
    let state = match selection.end {
        _ if selection.listing.entries().len() > 0 => Some((position, Some(selection))),
        None => Some((position, None)),
        Some(End { revision, count, more }) => {
            out.extend(convert::range_head(context.header(revision)));
            out.extend(convert::range_tail(more, count));
            None
        }
    };
    let len = out.len() - FRONT_BYTES;
    let head = convert::chunk_head(len);
    let prefix = raw_reply::prefix(u32::try_from(head.len() + len).unwrap_or(u32::MAX));
    let begin = FRONT_BYTES - prefix.len() - head.len();
    out.splice(begin..FRONT_BYTES, prefix.into_iter().chain(head));
    Ok((buffers::share(out).slice(begin..), state))
}

/// A summary of one chunk's listing.
struct ChunkSummary {
    revision: Revision,
    count: i64,
    keys: i64,
    bytes: usize,
    last: Option<Bytes>,
}

impl ChunkSummary {
    fn of(listing: &Listing) -> ChunkSummary {
        ChunkSummary {
            revision: listing.revision,
            count: listing.count,
            keys: i64::try_from(listing.entries().len()).unwrap_or(i64::MAX),
            bytes: convert::entries_len(listing),
            last: listing.entries().next_back().map(|entry| entry.key.clone()),
        }
    }
}

/// The totals that the last chunk reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct End {
    revision: Revision,
    count: i64,
    more: bool,
}

/// The position of a stream in its range.
struct StreamPosition {
    /// The request for the next chunk, with that chunk's limit.
    request: RangeRequest,
    /// The keys that the stream may still send; `None` means all.
    limit_left: Option<i64>,
    /// The count and the store's revision, known since the first chunk.
    first: Option<(i64, Revision)>,
    /// The keys sent.
    sent: i64,
    /// The target size of a chunk, in bytes.
    chunk_bytes: usize,
}

impl StreamPosition {
    fn new(request: RangeRequest, chunk_bytes: usize) -> StreamPosition {
        let limit_left = (request.limit > 0).then_some(request.limit);
        let mut position = StreamPosition { request, limit_left, first: None, sent: 0, chunk_bytes };
        // Another order than that of the keys needs all keys in one selection.
        if position.request.target == SortTarget::Key {
            position.ask_for(FIRST_KEYS);
        }
        position
    }

    /// Advances past `read`. Returns the totals if it was the last chunk.
    fn advance(&mut self, read: &ChunkSummary) -> Option<End> {
        let (count, revision) = *self.first.get_or_insert((read.count, read.revision));
        if self.request.at == At::Latest {
            self.request.at = At::Revision(revision.0);
        }
        self.sent = self.sent.saturating_add(read.keys);
        self.limit_left = self.limit_left.map(|left| left - read.keys);
        // The first chunk counted the whole range, and the count at a fixed revision never changes.
        let last = read.keys == 0 || self.sent >= count || self.limit_left == Some(0);
        if let Some(key) = &read.last {
            self.request.range.start = successor(key);
            self.ask_for(self.resized(read.bytes));
        }
        let more = self.request.content != Content::CountOnly && self.sent < count;
        last.then_some(End { revision, count, more })
    }

    /// Sets the next chunk's limit to `keys`, capped by the rest of the stream's limit.
    fn ask_for(&mut self, keys: i64) {
        self.request.limit = self.limit_left.map_or(keys, |left| keys.min(left));
    }

    /// The number of keys for the next chunk, given the `bytes` of the previous one.
    fn resized(&self, bytes: usize) -> i64 {
        let keys = self.request.limit;
        if bytes > self.chunk_bytes {
            (keys / 2).max(1)
        } else if bytes < self.chunk_bytes / 2 {
            keys.saturating_mul(2).min(KEYS_MAX)
        } else {
            keys
        }
    }
}

/// The lowest key above a key.
fn successor(key: &Bytes) -> Key {
    Key::new([key.as_ref(), &[0]].concat()).expect("it ends with a zero byte")
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::KeyRange;

    /// Simulates a read from a keyspace at revision 9. Returns the keys and their summary.
    fn read(keys: u32, bytes: usize, request: &RangeRequest) -> (Vec<Bytes>, ChunkSummary) {
        let all = (0..keys).map(|number| Bytes::from(format!("k{number:06}")));
        let mut found: Vec<Bytes> = all.filter(|key| request.range.contains(key)).collect();
        let count = i64::try_from(found.len()).expect("few");
        if request.content == Content::CountOnly {
            found.clear();
        }
        assert!(request.limit > 0, "every piece is bounded");
        found.truncate(usize::try_from(request.limit).expect("positive"));
        let keys = i64::try_from(found.len()).expect("few");
        let last = found.last().cloned();
        let read = ChunkSummary { revision: Revision(9), count, keys, bytes: found.len() * (bytes + 20), last };
        (found, read)
    }

    /// All chunks of a range of `keys` keys, each with its request, its keys and its totals, if any.
    fn stream(keys: u32, bytes: usize, request: RangeRequest) -> Vec<(RangeRequest, Vec<Bytes>, Option<End>)> {
        let mut position = StreamPosition::new(request, 10_000);
        let mut chunks = Vec::new();
        loop {
            let asked = position.request.clone();
            let (found, read) = read(keys, bytes, &asked);
            let end = position.advance(&read);
            chunks.push((asked, found, end));
            if end.is_some() {
                return chunks;
            }
        }
    }

    /// Checks the last chunk, and that the chunks together hold the right keys, once each.
    fn check(keys: u32, limit: i64, expected_keys: usize, expected_more: bool) {
        let chunks = stream(keys, 10, RangeRequest { limit, ..RangeRequest::new(KeyRange::all()) });
        let found: Vec<&Bytes> = chunks.iter().flat_map(|(_, found, _)| found).collect();
        assert!(found.is_sorted_by(|one, next| one < next));
        assert_eq!(found.len(), expected_keys, "{keys} keys, limit {limit}");
        let (last, others) = chunks.split_last().expect("a piece");
        let end = End { revision: Revision(9), count: i64::from(keys), more: expected_more };
        assert_eq!(last.2, Some(end), "{keys} keys, limit {limit}");
        assert!(others.iter().all(|(_, found, end)| !found.is_empty() && end.is_none()));
    }

    #[test]
    fn the_pieces_together_are_the_range() {
        check(0, 0, 0, false);
        check(1, 0, 1, false);
        check(10, 0, 10, false);
        check(11, 0, 11, false);
        check(1000, 0, 1000, false);
    }

    #[test]
    fn the_limit_holds_for_all_pieces_together() {
        check(5, 3, 3, true);
        check(1000, 10, 10, true);
        check(1000, 500, 500, true);
        check(1000, 1000, 1000, false);
        check(1000, 2000, 1000, false);
    }

    #[test]
    fn a_count_is_one_chunk() {
        let request = RangeRequest { content: Content::CountOnly, ..RangeRequest::new(KeyRange::all()) };
        let chunks = stream(1000, 10, request);
        let end = End { revision: Revision(9), count: 1000, more: false };
        let ends: Vec<_> = chunks.iter().map(|(_, found, end)| (found.len(), *end)).collect();
        assert_eq!(ends, [(0, Some(end))]);
    }

    #[test]
    fn later_pieces_are_read_at_the_revision_of_the_first() {
        let chunks = stream(100, 10, RangeRequest::new(KeyRange::all()));
        let at: Vec<At> = chunks.iter().map(|(asked, ..)| asked.at).collect();
        assert_eq!(at.first(), Some(&At::Latest));
        assert!(at.len() > 2 && at.iter().skip(1).all(|at| *at == At::Revision(9)), "{at:?}");
        let old = RangeRequest { at: At::Revision(4), ..RangeRequest::new(KeyRange::all()) };
        assert!(stream(100, 10, old).iter().all(|(asked, ..)| asked.at == At::Revision(4)));
    }

    #[test]
    fn pieces_grow_and_shrink_towards_their_size() {
        let limits = |bytes| -> Vec<i64> {
            stream(400, bytes, RangeRequest::new(KeyRange::all())).iter().map(|(asked, ..)| asked.limit).collect()
        };
        assert_eq!(limits(10), [10, 20, 40, 80, 160, 320]);
        assert_eq!(limits(3000).get(..4), Some([10, 5, 2, 2].as_slice()));
    }
}
