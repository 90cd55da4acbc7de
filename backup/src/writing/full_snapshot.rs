//! Streams a full snapshot into the bucket, without a temporary file.
//!
//! If the first part fails, the snapshot fails, and the server begins again after a pause. A later part is retried for
//! three minutes, to save the earlier ones. The server logs either failure at once.

use std::io::{self, Write};
use std::time::Duration;

use storage::{Keyspace, SnapshotStream};

use super::read_ahead::with_read_ahead;
use super::stored_tag;
use crate::bucket::{Bucket, PartUpload};
use crate::catalog::StoredObject;
use crate::error::BackupError;
use crate::format::envelope;
use crate::format::keys::Recipients;
use crate::format::name::{self, ObjectKind, ObjectName};
use crate::format::point::Point;
use crate::format::timeline::{RevisionTag, TimelineKey};

/// S3 takes 10,000 parts of an object, and the snapshot may grow a little in its envelope.
const PARTS_MAX: u64 = 9_000;
/// Well below the 30 s after which an unread snapshot ends.
const SNAPSHOT_IDLE_MAX: Duration = Duration::from_secs(18);

/// A full snapshot that has begun, and waits for its upload.
#[derive(Debug)]
pub struct FullSnapshotUpload {
    timeline: TimelineKey,
    cluster: u64,
    snapshot: SnapshotStream,
    end: Point,
    tag: RevisionTag,
    keep: Option<Duration>,
}

impl FullSnapshotUpload {
    /// The size of a part, unless the snapshot needs larger ones. An upload keeps two parts in memory.
    pub const PART_BYTES: usize = 8 << 20;

    /// Begins a full snapshot. `time_ms` is asked for its time once its revision is fixed. Errors: `Io`, `Corrupt`.
    pub fn begin(
        keyspace: &Keyspace,
        timeline: &TimelineKey,
        time_ms: impl FnOnce() -> u64,
    ) -> Result<FullSnapshotUpload, storage::Error> {
        let pin = keyspace.server().hold_changes();
        let snapshot = keyspace.snapshot();
        let end = Point { revision: snapshot.revision(), time_ms: time_ms() };
        let tag = stored_tag(timeline, &pin, end.revision)?;
        Ok(FullSnapshotUpload {
            timeline: timeline.clone(),
            cluster: keyspace.status().cluster,
            snapshot,
            end,
            tag,
            keep: None,
        })
    }

    /// Sets the retention that the description of a new timeline records. The default is for ever.
    pub fn keeping(self, keep: Option<Duration>) -> FullSnapshotUpload {
        FullSnapshotUpload { keep, ..self }
    }

    /// The revision and the time of the snapshot.
    pub fn end(&self) -> Point {
        self.end
    }

    /// Writes the description of the timeline, and the snapshot. Errors: `Storage`; `Bucket`, also once `may_continue`
    /// answers false. That releases the snapshot at once, even while the upload waits for the bucket.
    pub fn upload(
        self,
        bucket: &Bucket,
        recipients: Option<&Recipients>,
        may_continue: &(dyn Fn() -> bool + Sync),
    ) -> Result<StoredObject, BackupError> {
        let keep_ms = self.keep.and_then(|keep| keep.as_millis().try_into().ok()).unwrap_or(u64::MAX);
        let description =
            serde_json::to_string(&self.timeline.description(self.cluster, keep_ms)).expect("it has no map");
        let path = name::description_path(self.timeline.id);
        // A locked bucket takes each name once.
        if bucket.stored_bytes(&path)?.is_none_or(|bytes| bytes == 0) {
            bucket.put(&path, (description + "\n").into())?;
        }

        let kind = ObjectKind::Full { recipients: recipients.map_or(0, Recipients::fingerprint) };
        let is_encrypted = recipients.is_some();
        let name = ObjectName { timeline: self.timeline.id, end: self.end, kind, tag: self.tag, is_encrypted };
        let needed = usize::try_from(self.snapshot.remaining_bytes() / PARTS_MAX).unwrap_or(usize::MAX);
        let mut parts = PartWriter::new(bucket, name.path(), needed.max(FullSnapshotUpload::PART_BYTES));
        let mut snapshot = self.snapshot;
        let source = move || Ok(snapshot.next_piece()?);
        let sealed = with_read_ahead(source, SNAPSHOT_IDLE_MAX, may_continue, |next| {
            envelope::seal(&mut parts, recipients, |out| {
                while let Some(bytes) = next().map_err(|error| as_io_error(explain(error, bucket)))? {
                    out.write_all(&bytes)?;
                }
                Ok(())
            })
        });
        sealed.map_err(|error| error.downcast().unwrap_or_else(|error| BackupError::local("a full backup", &error)))?;
        Ok(StoredObject { name, bytes: parts.finish()? })
    }
}

fn explain(error: BackupError, bucket: &Bucket) -> BackupError {
    match error {
        BackupError::Cancelled | BackupError::Storage(storage::Error::Compacted { .. }) => {
            BackupError::Bucket(format!("{bucket} was too slow for the full: a compaction could not wait for it"))
        }
        other => other,
    }
}

/// Lets an error pass through compression and encryption.
fn as_io_error(error: impl Into<BackupError>) -> io::Error {
    io::Error::other(error.into())
}

/// Sends parts of one size, as some makes of S3 demand. A small object has a single part, so that the first
/// backup shows whether the bucket takes parts.
struct PartWriter<'a> {
    bucket: &'a Bucket,
    path: String,
    part_bytes: usize,
    part: Vec<u8>,
    upload: Option<Box<dyn PartUpload>>,
    bytes: u64,
    /// The layers above write their last bytes when they are dropped, also after a failure.
    failure: Option<BackupError>,
}

impl<'a> PartWriter<'a> {
    fn new(bucket: &'a Bucket, path: String, part_bytes: usize) -> PartWriter<'a> {
        PartWriter { bucket, path, part_bytes, part: Vec::new(), upload: None, bytes: 0, failure: None }
    }

    fn send_part(&mut self) -> Result<&mut dyn PartUpload, BackupError> {
        let upload = match &mut self.upload {
            Some(upload) => upload,
            none => none.insert(self.bucket.put_in_parts(&self.path)?),
        };
        upload.add(std::mem::take(&mut self.part).into())?;
        Ok(upload.as_mut())
    }

    /// Returns the size of the object.
    fn finish(mut self) -> Result<u64, BackupError> {
        self.failure.take().map_or(Ok(()), Err)?;
        let sent = self.send_part()?.complete();
        self.bucket.confirm(&self.path, self.bytes, sent)?;
        Ok(self.bytes)
    }
}

impl Write for PartWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == self.part_bytes && self.failure.is_none() {
            self.failure = self.send_part().err();
        }
        if let Some(failure) = &self.failure {
            return Err(as_io_error(failure.clone()));
        }
        self.part.reserve_exact(self.part_bytes - self.part.len());
        let taken = bytes.get(..self.part_bytes - self.part.len()).unwrap_or(bytes);
        self.part.extend_from_slice(taken);
        self.bytes += taken.len() as u64;
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
