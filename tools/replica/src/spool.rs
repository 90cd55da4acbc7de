//! Keeps the source's watch in a file while a snapshot is fetched and applied.
//!
//! A copy takes minutes, and a watch that began behind it would stall etcd (`backlog.rs`). So the watch begins before
//! the snapshot. The start that opens the copy takes the file over, and goes on filling it until the feed has read it.
//!
//! The file is never synced, and etcd has all that it has. Each frame is a length, a CRC-32 and a `WatchResponse`.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use prost::Message;
use rpc_wire::pb::etcdserverpb::WatchResponse;
use storage::dir::Entry;
use storage::fs::{File, FileSystem, OpenMode, RealFs};
use storage::{Error, Revision};
use tempfile::TempPath;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::info;

use crate::backlog::{revision_of, watch_all};
use crate::blocking;
use crate::interruption::Interruption;
use crate::polls::POLL_INTERVAL;
use crate::replica::EtcdReplica;
use crate::source::{Source, VOLUME_RESERVE, remove_if_present};

const HEADER_BYTES: usize = 8;
/// The most responses that one write takes.
const WRITE_RESPONSES: usize = 1024;

/// The file, and the task that fills it. Dropping it ends the watch.
pub(crate) struct Spool {
    frames: Arc<Frames>,
    _filling: JoinSet<()>,
}

struct Frames {
    dir: PathBuf,
    file: Arc<dyn File>,
    /// The end of the last whole frame.
    end: AtomicU64,
}

/// Where the next watch begins.
struct Tail {
    from: Revision,
    /// The events of that revision that the file has. The source must have the same, or it has another history.
    known: VecDeque<Bytes>,
}

/// The spool of a copy that is under way. Dropping it deletes the file, which may have Secrets.
pub(crate) struct NewSpool {
    _spool: Spool,
    path: TempPath,
}

impl NewSpool {
    /// Begins behind the source's current revision.
    pub(crate) async fn begin(source: &Arc<Source>, dir: &Path) -> Result<NewSpool, Interruption> {
        let tail = Tail { from: source.revision().await?.next(), known: VecDeque::new() };
        let path = Entry::SourceSpool.path(dir);
        remove_if_present(&path)?;
        let file = RealFs.open(&path, OpenMode::CreateNew).map_err(|error| failure(dir, &error))?;
        let path = TempPath::try_from_path(&path).map_err(|error| failure(dir, &error))?;

        let frames = Frames { dir: dir.to_owned(), file, end: AtomicU64::new(0) };
        Ok(NewSpool { _spool: Spool::fill(frames, tail, std::future::ready(Ok(Arc::clone(source)))), path })
    }

    /// Ends the watch, and leaves the file for `Spool::resume`.
    pub(crate) fn leave_for_start(mut self) {
        self.path.disable_cleanup(true);
    }
}

impl Spool {
    /// Takes over the file that a copy has left, and removes its name. `None` if there is none, or it has no revision.
    pub(crate) async fn resume(replica: &Arc<EtcdReplica>) -> Result<Option<Spool>, Error> {
        let dir = replica.dir.clone();
        let Some((frames, tail)) = blocking(move || Frames::take(&dir)).await? else { return Ok(None) };

        let replica = Arc::clone(replica);
        Ok(Some(Spool::fill(frames, tail, async move { replica.connect_to_any().await })))
    }

    fn fill(
        frames: Frames,
        tail: Tail,
        source: impl Future<Output = Result<Arc<Source>, Interruption>> + Send + 'static,
    ) -> Spool {
        let frames = Arc::new(frames);
        let own = Arc::clone(&frames);
        let mut filling = JoinSet::new();
        filling.spawn(async move {
            let Err(reason) = async { own.append_watches(&*source.await?, tail).await }.await;
            info!(%reason, "no longer keeps etcd's changes during the copy, and catches up on them afterwards");
        });
        Spool { frames, _filling: filling }
    }

    /// The responses in order. The stream ends once it has reached the watch.
    pub(crate) fn responses(&self) -> BoxStream<'static, Result<WatchResponse, Interruption>> {
        let next = async |(frames, offset): (Arc<Frames>, u64)| {
            let own = Arc::clone(&frames);
            let frame = blocking(move || own.read(offset)).await?;
            Ok(frame.map(|(response, end)| (response, (frames, end))))
        };
        stream::try_unfold((Arc::clone(&self.frames), 0), next).boxed()
    }
}

impl Frames {
    /// The frames up to the first that is not whole.
    fn take(dir: &Path) -> Result<Option<(Frames, Tail)>, Error> {
        let path = Entry::SourceSpool.path(dir);
        let file = match RealFs.open(&path, OpenMode::ReadWrite) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(|error| failure(dir, &error))?,
        };
        remove_if_present(&path)?;

        let len = file.len().map_err(|error| failure(dir, &error))?;
        let frames = Frames { dir: dir.to_owned(), file, end: AtomicU64::new(len) };
        let mut whole = 0;
        let mut tail = None;
        while let Ok(Some((response, end))) = frames.read(whole)
            && let Some(after) = Tail::of(&response)
        {
            whole = end;
            tail = Some(after);
        }
        frames.end.store(whole, Ordering::Release);
        Ok(tail.map(|tail| (frames, tail)))
    }

    /// A member that is busy with the snapshot may be late with an answer, or lose its leader for a moment.
    async fn append_watches(self: &Arc<Self>, source: &Source, mut tail: Tail) -> Result<Infallible, Interruption> {
        loop {
            match self.append_watch(source, &mut tail).await {
                Err(Interruption::Passing(_)) => sleep(POLL_INTERVAL).await,
                ended => return ended,
            }
        }
    }

    async fn append_watch(self: &Arc<Self>, source: &Source, tail: &mut Tail) -> Result<Infallible, Interruption> {
        let mut known = tail.known.clone();
        let mut arrivals = pin!(watch_all(source, tail.from).ready_chunks(WRITE_RESPONSES));
        loop {
            let mut frame = WatchResponse::default();
            for response in arrivals.next().await.ok_or_else(Interruption::watch_ended)? {
                for event in response?.events {
                    match known.pop_front() {
                        None => frame.events.push(event),
                        Some(own) if own == event => {}
                        Some(_) => return Err(Interruption::other_changes(tail.from)),
                    }
                }
            }

            if let Some(after) = Tail::of(&frame) {
                let frames = Arc::clone(self);
                blocking(move || frames.append(&frame)).await?;
                *tail = after;
            }
        }
    }

    fn append(&self, response: &WatchResponse) -> Result<(), Error> {
        let body = response.encode_to_vec();
        let failed = |error| failure(&self.dir, &error);
        let len = u32::try_from(body.len()).map_err(io::Error::other).map_err(failed)?;
        let offset = self.end.load(Ordering::Acquire);
        // etcd may be on the same volume, so the file takes at most half of the free space.
        if RealFs.volume(&self.dir).map_err(failed)?.free < VOLUME_RESERVE + offset + u64::from(len) {
            return Err(failed(io::ErrorKind::StorageFull.into()));
        }

        let frame = [&len.to_le_bytes(), &crc32fast::hash(&body).to_le_bytes(), body.as_slice()].concat();
        self.file.write_at(offset, &frame).map_err(failed)?;
        self.end.store(offset + frame.len() as u64, Ordering::Release);
        Ok(())
    }

    /// The response at this offset, and its end. `None` at the end of the file.
    fn read(&self, offset: u64) -> Result<Option<(WatchResponse, u64)>, Error> {
        let failed = |error| failure(&self.dir, &error);
        let limit = self.end.load(Ordering::Acquire);
        if offset == limit {
            return Ok(None);
        }

        let mut header = [[0; 4]; 2];
        self.file.read_at(offset, header.as_flattened_mut()).map_err(failed)?;
        let [len, crc] = header.map(u32::from_le_bytes);
        let start = offset + HEADER_BYTES as u64;
        let end = start + u64::from(len);
        if end > limit {
            return Err(failed(io::ErrorKind::UnexpectedEof.into()));
        }

        let mut body = vec![0; len as usize];
        self.file.read_at(start, &mut body).map_err(failed)?;
        if crc32fast::hash(&body) != crc {
            return Err(failed(io::Error::other("a checksum differs")));
        }
        let response = WatchResponse::decode(Bytes::from(body)).map_err(io::Error::other).map_err(failed)?;
        Ok(Some((response, end)))
    }
}

impl Tail {
    /// The last revision of a frame; `None` if it has none.
    fn of(frame: &WatchResponse) -> Option<Tail> {
        let last = revision_of(frame.events.last()?).ok()?;
        let first = frame.events.partition_point(|event| revision_of(event).is_ok_and(|revision| revision < last));
        Some(Tail { from: Revision(last), known: frame.events.iter().skip(first).cloned().collect() })
    }
}

fn failure(dir: &Path, error: &io::Error) -> Error {
    Error::io(format!("use {}", Entry::SourceSpool.path(dir).display()), error)
}

#[cfg(test)]
mod tests {
    use rpc_wire::pb::mvccpb::{Event, KeyValue};

    use super::*;

    #[test]
    fn a_file_is_taken_up_to_its_first_damaged_frame() {
        let dir = tempfile::tempdir().unwrap();
        let path = Entry::SourceSpool.path(dir.path());
        let file = RealFs.open(&path, OpenMode::CreateNew).unwrap();
        let frames = Frames { dir: dir.path().to_owned(), file, end: AtomicU64::new(0) };
        for mod_revision in 1..=3 {
            let event = Event { kv: Some(KeyValue { mod_revision, ..Default::default() }), ..Default::default() };
            frames.append(&WatchResponse { events: vec![event.encode_to_vec().into()], ..Default::default() }).unwrap();
        }
        let whole = std::fs::read(&path).unwrap();
        let last_of = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            let taken = Frames::take(dir.path()).unwrap();
            assert!(!path.exists());
            taken.map_or(0, |(_, tail)| usize::try_from(tail.from.0).unwrap())
        };

        assert_eq!(last_of(&whole), 3);
        for at in 0..whole.len() {
            let intact = at / (whole.len() / 3);
            let mut flipped = whole.clone();
            flipped[at] ^= 0x80;
            assert_eq!(last_of(&flipped), intact, "flipped at {at}");
            assert_eq!(last_of(&whole[..at]), intact, "cut at {at}");
            assert_eq!(last_of(&[&whole[..at], &[0; 64]].concat()), intact, "zeros from {at}");
        }
    }
}
