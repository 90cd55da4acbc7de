//! Calls `object_store` from plain threads, with a time limit for each call.

use std::error::Error;
use std::io::{self, Read};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{GetOptions, GetRange, MultipartId, MultipartUpload, ObjectStore, ObjectStoreExt};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tracing::warn;

use super::clouds::CloudClient;
use super::guards::Outages;
use super::retention::DeletionRemains;
use super::{CallError, ListVisitor, ListedObject, ObjectSize, ObjectStorage, PartUpload, retry};
use crate::error::BackupError;

/// The time for an answer or for the next part of one, and the slowest upload that is waited for.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
const UPLOAD_BYTES_PER_SECOND_MIN: usize = 64 << 10;
/// A cloud may take minutes to join the parts of a large object.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(600);
const DELETIONS_AT_ONCE: usize = 8;
/// The threads for files and names of hosts. A directory that hangs blocks no more than these.
const BLOCKING_THREADS_MAX: usize = 16;
/// An error may quote a whole answer.
const ERROR_CHARS_MAX: usize = 500;
const CHECKSUM_ADVICE: &str = "; if the bucket refuses the checksum, set AWS_CHECKSUM_ALGORITHM to another of sha256 \
                               (the default), crc64nvme and none";

/// Apart from the server's threads, so that TLS and signatures delay no request.
static RUNTIME: OnceLock<io::Result<Runtime>> = OnceLock::new();

#[derive(Clone)]
pub(super) struct BlockingClient {
    store: Arc<dyn ObjectStore>,
    parts: Option<Arc<dyn MultipartStore>>,
    outages: Outages,
    prefix: Path,
    url: String,
    runtime: &'static Runtime,
}

impl std::fmt::Debug for BlockingClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlockingClient").field("url", &self.url).field("store", &self.store).finish_non_exhaustive()
    }
}

impl BlockingClient {
    pub(super) fn new(cloud: CloudClient, prefix: Path, url: String) -> Result<BlockingClient, String> {
        let runtime = RUNTIME.get_or_init(|| {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            builder.worker_threads(1).max_blocking_threads(BLOCKING_THREADS_MAX);
            builder.thread_name("bucket").enable_all().build()
        });
        let runtime = runtime.as_ref().map_err(|error| format!("cannot start threads: {error}"))?;
        Ok(BlockingClient { store: cloud.store, parts: cloud.parts, outages: cloud.outages, prefix, url, runtime })
    }

    fn path(&self, path: &str) -> Path {
        path.split('/').filter(|part| !part.is_empty()).fold(self.prefix.clone(), Path::join)
    }

    fn wait<T>(&self, limit: Duration, call: impl Future<Output = object_store::Result<T>>) -> Result<T, CallError> {
        self.runtime.block_on(self.within(limit, call))
    }

    async fn within<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, CallError> {
        let outages = self.outages.count();
        let (why, is_transient) = match tokio::time::timeout(limit, call).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => (one_line(&error), self.outages.count() > outages),
            Err(_) => (format!("no answer within {} s", limit.as_secs()), self.outages.has_answered()),
        };

        let line = format!("{}: {why}", self.url);
        Err(if is_transient { CallError::Unavailable(line) } else { BackupError::Bucket(line).into() })
    }

    /// Repeats a later part of a multipart upload after any failure, because its failure discards all earlier parts.
    async fn retry_part<T, F>(&self, limit: Duration, call: impl Fn() -> F) -> Result<T, BackupError>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let mut pauses = retry::pauses().enumerate();
        let attempts = async {
            loop {
                match (self.within(limit, call()).await, pauses.next()) {
                    (Err(error), Some((attempt, pause))) => {
                        report_first_failure(attempt, &error);
                        tokio::time::sleep(pause).await;
                    }
                    (outcome, _) => return outcome.map_err(BackupError::from),
                }
            }
        };
        let limit = limit + retry::PAUSES_MAX;
        let too_slow = || BackupError::Bucket(format!("{}: no part taken within {} s", self.url, limit.as_secs()));
        tokio::time::timeout(limit, attempts).await.unwrap_or_else(|_| Err(too_slow()))
    }
}

fn report_first_failure(attempt: usize, error: &CallError) {
    if attempt == 0 {
        warn!(%error, retry_seconds = retry::PAUSES_MAX.as_secs(), "the upload of a full snapshot is interrupted");
    }
}

fn upload_timeout(bytes: &Bytes) -> Duration {
    ANSWER_TIMEOUT + Duration::from_secs((bytes.len() / UPLOAD_BYTES_PER_SECOND_MIN) as u64)
}

/// The error with its innermost cause, which the library leaves out.
pub(super) fn one_line(error: &object_store::Error) -> String {
    let printable = |letter: char| if letter.is_control() { ' ' } else { letter };
    let shortened = |text: String| text.chars().map(printable).take(ERROR_CHARS_MAX).collect::<String>();
    let line = error.to_string();
    // The library passes the cloud's answer on only as text.
    for (kind, code) in [("bucket", "NoSuchBucket"), ("container", "ContainerNotFound")] {
        if line.contains(&format!("<Code>{code}</Code>")) {
            return format!("the {kind} does not exist ({code}): create it, or check its name and the endpoint");
        }
    }

    let advice = if may_concern_checksum(error, &line) { CHECKSUM_ADVICE } else { "" };
    let cause = std::iter::successors(error.source(), |cause| (*cause).source()).last().map(ToString::to_string);
    match cause.filter(|cause| !line.contains(cause)) {
        Some(cause) => format!("{}: {}{advice}", shortened(line), shortened(cause)),
        None => shortened(line) + advice,
    }
}

/// True if S3 has refused an upload in a way that other makes use for a checksum which they lack.
fn may_concern_checksum(error: &object_store::Error, line: &str) -> bool {
    let line = line.to_ascii_lowercase();
    let has_any = |parts: &[&str]| parts.iter().any(|part| line.contains(part));

    matches!(error, object_store::Error::Generic { store: "S3", .. })
        && has_any(&["performing put", "performing post"])
        && has_any(&["checksum", "notimplemented", "not implemented"])
}

fn unless_missing<T>(outcome: object_store::Result<T>) -> object_store::Result<Option<T>> {
    match outcome {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        other => other.map(Some),
    }
}

impl ObjectStorage for BlockingClient {
    fn put(&self, path: &str, bytes: Bytes) -> Result<(), BackupError> {
        self.wait(upload_timeout(&bytes), self.store.put(&self.path(path), bytes.into()))?;
        Ok(())
    }

    fn put_in_parts(&self, path: &str) -> Result<Box<dyn PartUpload>, BackupError> {
        let client = self.clone();
        let path = self.path(path);
        let Some(store) = self.parts.clone() else {
            let upload = self.wait(ANSWER_TIMEOUT, self.store.put_multipart(&path))?;
            return Ok(Box::new(FileUpload { client, upload, is_complete: false }));
        };

        let id = self.wait(ANSWER_TIMEOUT, store.create_multipart(&path))?;
        let target = Arc::new(UploadTarget { client, store, path, id });
        Ok(Box::new(CloudUpload { target, sent: Vec::new(), sending: None, is_complete: false }))
    }

    fn get(&self, path: &str, offset: u64) -> Result<Option<Box<dyn Read + Send>>, CallError> {
        let options = GetOptions { range: (offset > 0).then_some(GetRange::Offset(offset)), ..GetOptions::default() };
        let path = self.path(path);
        let found = self.wait(ANSWER_TIMEOUT, async { unless_missing(self.store.get_opts(&path, options).await) })?;
        let Some(found) = found else { return Ok(None) };
        Ok(Some(match found.payload {
            object_store::GetResultPayload::File(file, _) => {
                assert_eq!(offset, 0, "a directory is never unavailable, so no download of a file is resumed");
                Box::new(FileReader { url: self.url.clone(), file })
            }
            object_store::GetResultPayload::Stream(chunks) => {
                Box::new(StreamReader { client: self.clone(), chunks: chunks.fuse(), chunk: Bytes::new() })
            }
        }))
    }

    fn size(&self, path: &str) -> Result<ObjectSize, CallError> {
        self.wait(ANSWER_TIMEOUT, async {
            match unless_missing(self.store.head(&self.path(path)).await) {
                Err(object_store::Error::PermissionDenied { .. }) => Ok(ObjectSize::Hidden),
                found => Ok(found?.map_or(ObjectSize::Missing, |found| ObjectSize::Bytes(found.size))),
            }
        })
    }

    fn retention(&self, path: &str) -> Result<DeletionRemains, CallError> {
        let options = GetOptions { head: true, ..GetOptions::default() };
        self.wait(ANSWER_TIMEOUT, async {
            match unless_missing(self.store.get_opts(&self.path(path), options).await) {
                Err(object_store::Error::PermissionDenied { .. }) => Ok(DeletionRemains::None),
                found => Ok(found?.map_or(DeletionRemains::None, |found| as_metadata::read(&found.attributes))),
            }
        })
    }

    fn list(&self, folder: &str, after: Option<&str>, visit: &mut ListVisitor<'_>) -> Result<(), CallError> {
        let mut listing = {
            // A directory is listed on the runtime's blocking threads only if the runtime is known here.
            let _entered = self.runtime.enter();
            match after {
                Some(after) => self.store.list_with_offset(Some(&self.path(folder)), &self.path(after)),
                None => self.store.list(Some(&self.path(folder))),
            }
        };
        while let Some(object) = self.wait(ANSWER_TIMEOUT, listing.try_next())? {
            let path = object.location.as_ref().strip_prefix(self.prefix.as_ref()).unwrap_or_default();
            let written_ms = object.last_modified.timestamp_millis().try_into().unwrap_or(0);
            if visit(ListedObject { path: path.trim_start_matches('/'), bytes: object.size, written_ms })?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, CallError> {
        let listed = self.wait(ANSWER_TIMEOUT, self.store.list_with_delimiter(Some(&self.path(folder))))?;
        Ok(listed.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    fn delete(&self, paths: &[String]) -> Vec<Result<(), BackupError>> {
        let delete = async |path: &String| {
            let deletion = async { unless_missing(self.store.delete(&self.path(path)).await) };
            self.within(ANSWER_TIMEOUT, deletion).await.map(drop).map_err(BackupError::from)
        };
        self.runtime.block_on(stream::iter(paths).map(delete).buffered(DELETIONS_AT_ONCE).collect())
    }
}

struct UploadTarget {
    client: BlockingClient,
    store: Arc<dyn MultipartStore>,
    path: Path,
    id: MultipartId,
}

struct CloudUpload {
    target: Arc<UploadTarget>,
    sent: Vec<PartId>,
    sending: Option<JoinHandle<Result<PartId, BackupError>>>,
    is_complete: bool,
}

impl CloudUpload {
    fn await_part(&mut self) -> Result<(), BackupError> {
        let Some(part) = self.sending.take() else { return Ok(()) };
        self.sent.push(self.target.client.runtime.block_on(part).unwrap_or(Err(BackupError::Cancelled))?);
        Ok(())
    }
}

impl PartUpload for CloudUpload {
    fn add(&mut self, part: Bytes) -> Result<(), BackupError> {
        self.await_part()?;

        let target = Arc::clone(&self.target);
        let nth = self.sent.len();
        self.sending = Some(self.target.client.runtime.spawn(async move {
            let send = || target.store.put_part(&target.path, &target.id, nth, part.clone().into());
            if nth == 0 {
                // No earlier part is at stake, so the caller learns of a failure at once.
                return Ok(target.client.within(upload_timeout(&part), send()).await?);
            }
            target.client.retry_part(upload_timeout(&part), send).await
        }));
        Ok(())
    }

    fn complete(&mut self) -> Result<(), BackupError> {
        self.await_part()?;

        let UploadTarget { client, store, path, id } = self.target.as_ref();
        let mut pauses = retry::pauses().enumerate();
        loop {
            let joined = client.wait(COMPLETION_TIMEOUT, store.complete_multipart(path, id, self.sent.clone()));
            match (joined, pauses.next()) {
                (Err(error @ CallError::Unavailable(_)), Some((attempt, pause))) => {
                    report_first_failure(attempt, &error);
                    std::thread::sleep(pause);
                }
                (joined, _) => return joined.map(|_| self.is_complete = true).map_err(BackupError::from),
            }
        }
    }
}

impl Drop for CloudUpload {
    fn drop(&mut self) {
        self.sending.iter().for_each(JoinHandle::abort);
        if !self.is_complete {
            let UploadTarget { client, store, path, id } = self.target.as_ref();
            let abortion = async { unless_missing(store.abort_multipart(path, id).await) };
            if let Err(error) = client.wait(ANSWER_TIMEOUT, abortion) {
                warn!(%error, "cannot abort a multipart upload; its parts stay until a lifecycle rule removes them");
            }
        }
    }
}

/// An upload into a directory.
struct FileUpload {
    client: BlockingClient,
    upload: Box<dyn MultipartUpload>,
    is_complete: bool,
}

impl PartUpload for FileUpload {
    fn add(&mut self, part: Bytes) -> Result<(), BackupError> {
        Ok(self.client.wait(upload_timeout(&part), self.upload.put_part(part.into()))?)
    }

    fn complete(&mut self) -> Result<(), BackupError> {
        self.client.wait(COMPLETION_TIMEOUT, self.upload.complete())?;
        self.is_complete = true;
        Ok(())
    }
}

impl Drop for FileUpload {
    fn drop(&mut self) {
        if !self.is_complete {
            // If this fails too, a later pruning removes the file.
            drop(self.client.wait(ANSWER_TIMEOUT, self.upload.abort()));
        }
    }
}

struct StreamReader {
    client: BlockingClient,
    chunks: stream::Fuse<BoxStream<'static, object_store::Result<Bytes>>>,
    chunk: Bytes,
}

impl Read for StreamReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            // The answer had begun, so any failure is one of the connection.
            let broken = |error: CallError| io::Error::other(CallError::Unavailable(error.to_string()));
            match self.client.wait(ANSWER_TIMEOUT, self.chunks.try_next()).map_err(broken)? {
                Some(chunk) => self.chunk = chunk,
                None => return Ok(0),
            }
        }
        self.chunk.split_to(buffer.len().min(self.chunk.len())).as_ref().read(buffer)
    }
}

/// Reports a failed read as a failure of the bucket, and not as corruption of the object.
struct FileReader {
    url: String,
    file: std::fs::File,
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let failure = |error| io::Error::other(BackupError::Bucket(format!("{}: {error}", self.url)));
        self.file.read(buffer).map_err(failure)
    }
}

/// The library shows an object's metadata but no other header, so the retention passes as metadata.
pub(super) mod as_metadata {
    use http::{HeaderMap, HeaderValue};
    use object_store::{Attribute, Attributes};

    use super::DeletionRemains;

    const HEADER: &str = "x-amz-meta-sternpost-locked-until";
    const NAME: &str = "sternpost-locked-until";

    /// Adds the metadata to an answer about a version. It is empty without a lock.
    pub(in crate::bucket) fn add(headers: &mut HeaderMap) {
        if headers.get("x-amz-version-id").is_some_and(|version| version != "null") {
            let until = headers.get("x-amz-object-lock-retain-until-date").cloned();
            headers.insert(HEADER, until.unwrap_or(HeaderValue::from_static("")));
        }
    }

    pub(in crate::bucket) fn read(attributes: &Attributes) -> DeletionRemains {
        let Some(until) = attributes.get(&Attribute::Metadata(NAME.into())) else { return DeletionRemains::None };
        let until_ms = until.parse::<jiff::Timestamp>().ok().and_then(|time| time.as_millisecond().try_into().ok());
        until_ms.map_or(DeletionRemains::Version, DeletionRemains::LockedVersion)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refused_checksum_of_s3_names_its_setting() {
        for (store, answer, is_named) in [
            ("S3", "PUT http://b/k?partNumber=1: 501 Not Implemented: <Code>NotImplemented</Code>", true),
            ("S3", "POST http://b/k?uploads: 400 Bad Request: unsupported x-amz-checksum-algorithm", true),
            ("S3", "PUT http://b/k: 500 Internal Server Error", false),
            ("S3", "GET http://b/: 501 Not Implemented", false),
            ("GCS", "PUT http://b/k: 501 Not Implemented", false),
        ] {
            let error = object_store::Error::Generic { store, source: format!("Error performing {answer}").into() };
            assert_eq!(one_line(&error).contains("AWS_CHECKSUM_ALGORITHM"), is_named, "{answer}");
        }
    }
}
