//! Keeps the source's watch in a file while a snapshot is fetched and applied.
//!
//! A copy takes minutes, and a watch that began behind it would stall etcd (`backlog.rs`). So the watch begins before
//! the snapshot. The start that opens the copy goes on filling the file, applies it, and then deletes it. That needs no
//! etcd, because the file may have the only copy of etcd's last writes.
//!
//! The file is synced when its copy is complete, and not for each frame: a slow fsync would hold up the watch. Each frame
//! is a length, a CRC-32 and a `Frame`.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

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
use tracing::{info, warn};

use crate::backlog::{revision_of, watch_all};
use crate::blocking;
use crate::follow::{PAUSE_MAX, PAUSE_MIN};
use crate::interruption::Interruption;
use crate::polls::{AuthState, USER_INTERVAL, auth_state};
use crate::replica::EtcdReplica;
use crate::replica_file::ReplicaFile;
use crate::settings::ReplicaSettings;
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

/// Whole revisions, and the state of the users under which the source has made them.
#[derive(Clone, PartialEq, Message)]
struct Frame {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    events: Vec<Bytes>,
    #[prost(bool, tag = "2")]
    has_authentication: bool,
    #[prost(uint64, tag = "3")]
    users_revision: u64,
}

/// Where the next watch begins.
struct Tail {
    from: Revision,
    /// The events of that revision that the file has. The source must have the same, or it has another history.
    known: VecDeque<Bytes>,
    users: AuthState,
}

/// The etcd that a new connection must reach: the same cluster, and not restored since.
struct Origin {
    settings: ReplicaSettings,
    cluster_id: u64,
    revision_lead: i64,
}

impl Origin {
    async fn connect(&self, url: &str) -> Result<Arc<Source>, Interruption> {
        let source = Source::connect_to_cluster(&self.settings, url, self.cluster_id).await?;
        source.check_same_life(self.revision_lead).await?;
        Ok(source)
    }
}

/// The spool of a copy that is under way. Dropping it deletes the file, which may have Secrets.
pub(crate) struct NewSpool {
    spool: Spool,
    path: TempPath,
}

impl NewSpool {
    /// Begins behind the source's current revision.
    pub(crate) async fn begin(
        settings: &ReplicaSettings,
        source: &Arc<Source>,
        dir: &Path,
    ) -> Result<NewSpool, Interruption> {
        let revision_lead = source.revision_lead().await?;
        let origin = Origin { settings: settings.clone(), cluster_id: source.cluster_id, revision_lead };
        let users = auth_state(source).await?;
        let tail = Tail { from: source.revision().await?.next(), known: VecDeque::new(), users };
        let path = Entry::SourceSpool.path(dir);
        if path.exists() {
            info!("replaces the changes of an earlier copy, because the new snapshot has their result");
            remove_if_present(&path)?;
        }
        let file = RealFs.open(&path, OpenMode::CreateNew).map_err(|error| failure(dir, &error))?;
        let path = TempPath::try_from_path(&path).map_err(|error| failure(dir, &error))?;

        let frames = Frames { dir: dir.to_owned(), file, end: AtomicU64::new(0) };
        Ok(NewSpool { spool: Spool::fill(frames, tail, origin, Some(Arc::clone(source))), path })
    }

    /// Ends the watch, and leaves the file for `Spool::resume`. Blocks.
    pub(crate) fn leave_for_start(mut self) {
        self.path.disable_cleanup(true);
        let Frames { dir, file, .. } = &*self.spool.frames;
        // The copy is complete, so it is used in any case.
        if let Err(error) = file.sync().and_then(|()| RealFs.sync_dir(dir)) {
            warn!(%error, "a power cut may lose the changes that etcd has made during the copy");
        }
    }
}

impl Spool {
    /// Takes over the file that a copy has left. `None` if there is none, or it has no revision.
    pub(crate) async fn resume(replica: &EtcdReplica) -> Result<Option<Spool>, Error> {
        let dir = replica.dir.clone();
        let ReplicaFile { cluster_id, revision_lead, .. } = *replica.file.lock();
        let origin = Origin { settings: replica.settings.clone(), cluster_id, revision_lead };
        let opened = blocking(move || Frames::open(&dir)).await?;
        Ok(opened.map(|(frames, tail)| Spool::fill(frames, tail, origin, None)))
    }

    /// Deletes the file, if there is one.
    pub(crate) async fn remove(dir: &Path) -> Result<(), Error> {
        let path = Entry::SourceSpool.path(dir);
        blocking(move || remove_if_present(&path)).await
    }

    fn fill(frames: Frames, mut tail: Tail, origin: Origin, mut connected: Option<Arc<Source>>) -> Spool {
        let frames = Arc::new(frames);
        let own = Arc::clone(&frames);
        let mut filling = JoinSet::new();
        filling.spawn(async move {
            let mut pause = PAUSE_MIN;
            for url in origin.settings.urls.iter().cycle() {
                let reached = tail.from;
                let attempt = async {
                    let source = match connected.take() {
                        Some(source) => source,
                        None => origin.connect(url).await?,
                    };
                    own.append_watch(&source, &mut tail).await
                };
                let Err(reason) = attempt.await;
                if !matches!(reason, Interruption::Passing(_)) {
                    info!(%reason, "no longer keeps etcd's changes during the copy, and catches up on them afterwards");
                    return;
                }
                if tail.from > reached {
                    pause = PAUSE_MIN;
                }
                if pause == PAUSE_MIN {
                    info!("reconnects to keep etcd's changes during the copy: {}", reason.at(url));
                }
                sleep(pause).await;
                pause = PAUSE_MAX.min(pause * 2);
            }
        });
        Spool { frames, _filling: filling }
    }

    /// The frames in order, in passes up to the file's end. The stream ends once the passes no longer get shorter.
    pub(crate) fn responses(&self) -> BoxStream<'static, Result<WatchResponse, Interruption>> {
        let next = async |(frames, mut offset, mut pass): (Arc<Frames>, u64, Range<u64>)| {
            if offset == pass.end {
                let end = frames.end.load(Ordering::Acquire);
                if end - offset >= pass.end - pass.start {
                    return Ok(None);
                }
                pass = offset..end;
            }

            let own = Arc::clone(&frames);
            let Some((Frame { events, .. }, end)) = blocking(move || own.read(offset)).await? else { return Ok(None) };
            offset = end;
            Ok(Some((WatchResponse { events, ..Default::default() }, (frames, offset, pass))))
        };
        let first_pass = 0..self.frames.end.load(Ordering::Acquire);
        stream::try_unfold((Arc::clone(&self.frames), 0, first_pass), next).boxed()
    }
}

impl Frames {
    /// The frames up to the first that is not whole. If the disk cannot be read, the file stays as it is.
    fn open(dir: &Path) -> Result<Option<(Frames, Tail)>, Error> {
        let path = Entry::SourceSpool.path(dir);
        let file = match RealFs.open(&path, OpenMode::ReadWrite) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(|error| failure(dir, &error))?,
        };

        let len = file.len().map_err(|error| failure(dir, &error))?;
        let frames = Frames { dir: dir.to_owned(), file, end: AtomicU64::new(len) };
        Ok(frames.cut_torn_end()?.map(|tail| (frames, tail)))
    }

    /// Returns the tail of the last whole frame.
    fn cut_torn_end(&self) -> Result<Option<Tail>, Error> {
        let mut whole = 0;
        let mut tail = None;
        loop {
            let (frame, end) = match self.read(whole) {
                Ok(Some(found)) => found,
                Ok(None) | Err(Error::Corrupt { .. }) => break,
                Err(error) => return Err(error),
            };
            // Zeros, as after a power cut, are a frame without events.
            let Some(after) = Tail::of(&frame) else { break };
            whole = end;
            tail = Some(after);
        }

        // A later start must not find an old frame behind the new ones.
        let bytes = self.end.swap(whole, Ordering::AcqRel) - whole;
        if bytes > 0 {
            warn!(bytes, "cuts a torn or corrupt end off the changes that etcd has made during the copy");
            self.file.set_len(whole).map_err(|error| failure(&self.dir, &error))?;
        }
        Ok(tail)
    }

    async fn append_watch(self: &Arc<Self>, source: &Source, tail: &mut Tail) -> Result<Infallible, Interruption> {
        let mut known = tail.known.clone();
        let mut users_checked: Option<Instant> = None;
        let mut arrivals = pin!(watch_all(source, tail.from).ready_chunks(WRITE_RESPONSES));
        loop {
            let (has_authentication, users_revision) = tail.users;
            let mut frame = Frame { events: Vec::new(), has_authentication, users_revision };
            // What has arrived before a failure of the watch is still written: it may be etcd's last writes.
            let mut failure = None;
            for response in arrivals.next().await.ok_or_else(Interruption::watch_ended)? {
                let events = match response {
                    Ok(response) => response.events,
                    Err(error) => {
                        failure = Some(error);
                        break;
                    }
                };
                for event in events {
                    match known.pop_front() {
                        None => frame.events.push(event),
                        Some(own) if own == event => {}
                        Some(_) => return Err(Interruption::other_changes(tail.from)),
                    }
                }
            }

            // The copy has the users of its snapshot, which must not guard the changes that follow a change of users.
            // If etcd is lost before it answers, this frame is lost too.
            if !frame.events.is_empty() && users_checked.is_none_or(|checked| checked.elapsed() >= USER_INTERVAL) {
                users_checked = Some(Instant::now());
                if auth_state(source).await? != tail.users {
                    return Err(Interruption::Stuck("its users have changed".to_owned()));
                }
            }
            if let Some(after) = Tail::of(&frame) {
                let frames = Arc::clone(self);
                blocking(move || frames.append(&frame)).await?;
                *tail = after;
            }
            if let Some(failure) = failure {
                return Err(failure);
            }
        }
    }

    fn append(&self, frame: &Frame) -> Result<(), Error> {
        let body = frame.encode_to_vec();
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

    /// The frame at this offset, and its end. `None` at the end of the file. Errors: `Corrupt`, `Io`.
    fn read(&self, offset: u64) -> Result<Option<(Frame, u64)>, Error> {
        let failed = |error| failure(&self.dir, &error);
        let corrupt = |reason: &str| Error::Corrupt {
            place: Entry::SourceSpool.path(&self.dir).display().to_string(),
            reason: format!("the frame at byte {offset} {reason}"),
        };
        let limit = self.end.load(Ordering::Acquire);
        let start = offset + HEADER_BYTES as u64;
        if offset == limit {
            return Ok(None);
        }
        if start > limit {
            return Err(corrupt("is cut off"));
        }

        let mut header = [[0; 4]; 2];
        self.file.read_at(offset, header.as_flattened_mut()).map_err(failed)?;
        let [len, crc] = header.map(u32::from_le_bytes);
        let end = start + u64::from(len);
        if end > limit {
            return Err(corrupt("is cut off"));
        }

        let mut body = vec![0; len as usize];
        self.file.read_at(start, &mut body).map_err(failed)?;
        if crc32fast::hash(&body) != crc {
            return Err(corrupt("has a wrong checksum"));
        }
        let frame = Frame::decode(Bytes::from(body)).map_err(|_| corrupt("cannot be decoded"))?;
        Ok(Some((frame, end)))
    }
}

impl Tail {
    /// The last revision of a frame; `None` if it has none.
    fn of(frame: &Frame) -> Option<Tail> {
        let last = revision_of(frame.events.last()?).ok()?;
        let first = frame.events.partition_point(|event| revision_of(event).is_ok_and(|revision| revision < last));
        let known = frame.events.iter().skip(first).cloned().collect();
        Some(Tail { from: Revision(last), known, users: (frame.has_authentication, frame.users_revision) })
    }
}

fn failure(dir: &Path, error: &io::Error) -> Error {
    Error::io(format!("use {}", Entry::SourceSpool.path(dir).display()), error)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]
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
            frames.append(&Frame { events: vec![event.encode_to_vec().into()], ..Default::default() }).unwrap();
        }
        let whole = std::fs::read(&path).unwrap();
        let last_of = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            Frames::open(dir.path()).unwrap().map_or(0, |(_, tail)| usize::try_from(tail.from.0).unwrap())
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

    #[test]
    fn a_failed_read_cuts_nothing_off() {
        let dir = tempfile::tempdir().unwrap();
        let path = Entry::SourceSpool.path(dir.path());
        std::fs::write(&path, [1; 4]).unwrap();
        // The file is shorter than it is believed to be, so the system refuses the read.
        let file = RealFs.open(&path, OpenMode::ReadWrite).unwrap();
        let frames = Frames { dir: dir.path().to_owned(), file, end: AtomicU64::new(100) };

        assert!(matches!(frames.cut_torn_end(), Err(Error::Io { .. })));
        assert_eq!(std::fs::read(&path).unwrap(), [1; 4]);
    }
}
