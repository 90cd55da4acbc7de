//! A bucket with a prefix, or a directory: lists, reads, writes and deletes the objects of a backup.

#[cfg(feature = "backup")]
mod address;
#[cfg(feature = "backup")]
mod ca_file;
mod claims;
#[cfg(feature = "backup")]
mod client;
#[cfg(feature = "backup")]
mod clouds;
mod directory;
#[cfg(feature = "backup")]
mod guards;
mod listing;
mod retention;
mod retry;

use std::fmt::{self, Debug};
use std::io::Read;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::error::BackupError;
use crate::format::claim::ClaimName;
use crate::format::name::ObjectName;
pub use claims::ClaimLog;
use directory::BucketDirectory;
pub use listing::TimelinePart;
pub use retention::DeletionRemains;
use retry::CallError;

/// Where a backup lies. It has no `Debug`, which would show the keys in `variables`.
#[derive(Clone, Default)]
pub struct BucketSettings {
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or `file:///DIRECTORY`.
    pub url: String,
    /// The URL of the server, in place of the cloud's own.
    pub endpoint: Option<String>,
    /// The region of S3.
    pub region: Option<String>,
    /// Further CAs for the server's certificate, in PEM.
    pub ca_file: Option<PathBuf>,
    /// The environment of the process, which has the credentials.
    pub variables: Vec<(String, String)>,
}

/// The calls of a bucket. Paths lie below the prefix. Every call has a time limit, and may fail with `Bucket`.
pub(crate) trait ObjectStorage: Debug + Send + Sync {
    fn put(&self, path: &str, bytes: Bytes) -> Result<(), BackupError>;
    fn put_in_parts(&self, path: &str) -> Result<Box<dyn PartUpload>, BackupError>;
    /// `None` if there is no such object. The reader's errors wrap a `CallError` or an `BackupError`.
    fn get(&self, path: &str, offset: u64) -> Result<Option<Box<dyn Read + Send>>, CallError>;
    fn size(&self, path: &str) -> Result<ObjectSize, CallError>;
    fn retention(&self, path: &str) -> Result<DeletionRemains, CallError>;
    /// Visits the objects below a folder whose paths sort after `after`, until `visit` breaks or fails.
    fn list(&self, folder: &str, after: Option<&str>, visit: &mut ListVisitor<'_>) -> Result<(), CallError>;
    /// The names of the folders right below a folder; `""` is the prefix.
    fn folders(&self, folder: &str) -> Result<Vec<String>, CallError>;
    /// The outcome for each path. A missing object counts as deleted.
    fn delete(&self, paths: &[String]) -> Vec<Result<(), BackupError>>;
}

/// An object that is written in parts. Dropping it before `complete` abandons the upload.
pub(crate) trait PartUpload {
    /// Waits for the previous part, and begins to send this one.
    fn add(&mut self, part: Bytes) -> Result<(), BackupError>;
    fn complete(&mut self) -> Result<(), BackupError>;
}

#[cfg_attr(not(feature = "backup"), expect(dead_code, reason = "only a client answers"))]
pub(crate) enum ObjectSize {
    Bytes(u64),
    Missing,
    /// The credentials may write but not read.
    Hidden,
}

pub(crate) struct ListedObject<'a> {
    pub(crate) path: &'a str,
    pub(crate) bytes: u64,
    pub(crate) written_ms: u64,
}

pub(crate) type ListVisitor<'a> = dyn FnMut(ListedObject<'_>) -> Result<ControlFlow<()>, BackupError> + 'a;

/// The bucket and prefix of a backup; clones share its connections. It prints as its URL.
#[derive(Clone, Debug)]
pub struct Bucket {
    url: String,
    credentials: &'static str,
    directory: Option<BucketDirectory>,
    storage: Arc<dyn ObjectStorage>,
    lists_in_order: bool,
    /// The last claims of this process, which a listing may still lack.
    own_claims: Arc<Mutex<Vec<ClaimName>>>,
    /// Set if reads are repeated while the bucket is unavailable.
    report_retry: Option<fn(&BackupError)>,
}

#[cfg(not(feature = "backup"))]
pub(crate) fn not_built() -> BackupError {
    BackupError::Refused("this program was built without the Cargo feature `backup`".to_owned())
}

impl Bucket {
    /// Checks the settings and the variables, and sends no request. Errors: `Refused`.
    #[cfg(feature = "backup")]
    pub fn open(settings: &BucketSettings) -> Result<Bucket, BackupError> {
        let address = address::BucketAddress::parse(&settings.url).map_err(BackupError::Refused)?;
        let url = settings.url.trim_end_matches('/').to_owned();
        let refused = |why| BackupError::Refused(format!("{url}: {why}"));
        let cloud = clouds::connect(&address, settings).map_err(refused)?;
        let credentials = cloud.credentials;
        let storage = client::BlockingClient::new(cloud, address.prefix.clone(), url.clone()).map_err(refused)?;
        Ok(Bucket {
            url,
            credentials,
            directory: address.directory().map(BucketDirectory::new),
            storage: Arc::new(storage),
            lists_in_order: address.lists_in_order(),
            own_claims: Arc::default(),
            report_retry: None,
        })
    }

    /// Always fails in this build.
    #[cfg(not(feature = "backup"))]
    pub fn open(_: &BucketSettings) -> Result<Bucket, BackupError> {
        Err(not_built())
    }

    /// Where the credentials come from, for the log.
    pub fn credentials(&self) -> &'static str {
        self.credentials
    }

    /// Declares that the store has had a backup. A directory without the backup's folder then counts as unmounted.
    pub fn forbid_creation(&self) {
        self.directory.iter().for_each(BucketDirectory::forbid_creation);
    }

    /// Fails if a directory lacks the backup's folder, after an upload or [`Bucket::forbid_creation`]. Errors: `Bucket`.
    pub fn check_mounted(&self) -> Result<(), BackupError> {
        self.directory.as_ref().map_or(Ok(()), BucketDirectory::check_mounted)
    }

    pub(crate) fn get(&self, name: &ObjectName) -> Result<Box<dyn Read + Send>, BackupError> {
        self.download(name.path())?.ok_or_else(|| BackupError::corrupt(name, "it is listed, but missing"))
    }

    pub(crate) fn put(&self, path: &str, bytes: Bytes) -> Result<(), BackupError> {
        self.directory.as_ref().map_or(Ok(()), |directory| directory.prepare_put(path))?;
        let len = bytes.len() as u64;
        let sent = self.storage.put(path, bytes);
        self.confirm(path, len, sent)
    }

    /// The size of an object; `None` if it is missing. Without the right to read, a listing tells it.
    pub(crate) fn stored_bytes(&self, path: &str) -> Result<Option<u64>, BackupError> {
        match self.storage.size(path)? {
            ObjectSize::Bytes(bytes) => return Ok(Some(bytes)),
            ObjectSize::Missing => return Ok(None),
            ObjectSize::Hidden => {}
        }

        let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
        let mut found = None;
        self.storage.list(folder, path.get(..path.len() - 1), &mut |listed| {
            found = found.or((listed.path == path).then_some(listed.bytes));
            let is_done = found.is_some() || (self.lists_in_order && listed.path > path);
            Ok(if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(found)
    }

    pub(crate) fn put_in_parts(&self, path: &str) -> Result<Box<dyn PartUpload>, BackupError> {
        self.directory.as_ref().map_or(Ok(()), |directory| directory.prepare_put(path))?;
        self.storage.put_in_parts(path)
    }

    /// Checks the size of an object after its upload, because the upload's result may be wrong either way. For example,
    /// if the answer to an upload is lost, a locked bucket refuses the retry although it has the object.
    pub(crate) fn confirm(&self, path: &str, bytes: u64, sent: Result<(), BackupError>) -> Result<(), BackupError> {
        if sent.is_err() {
            return if self.stored_bytes(path) == Ok(Some(bytes)) { Ok(()) } else { sent };
        }

        let found = match self.storage.size(path)? {
            ObjectSize::Bytes(stored) if stored != bytes => {
                self.discard(path);
                format!("has {stored} of its {bytes} bytes")
            }
            ObjectSize::Missing => "does not have it".to_owned(),
            ObjectSize::Bytes(_) | ObjectSize::Hidden => return Ok(()),
        };
        Err(BackupError::Bucket(format!("{self} has accepted {path}, but {found}")))
    }

    /// Deletes a truncated object, or else empties it, so that no later writer trusts its name. The caller reports the
    /// failed upload in any case.
    fn discard(&self, path: &str) {
        if self.storage.delete(&[path.to_owned()]).iter().any(Result::is_err) {
            drop(self.storage.put(path, Bytes::new()));
        }
    }

    /// True if the bucket is a directory on the same file system as `dir`.
    pub fn shares_disk_with(&self, dir: &Path) -> bool {
        self.directory.as_ref().is_some_and(|directory| directory.shares_disk_with(dir))
    }

    pub(crate) fn delete(&self, paths: &[String]) -> Vec<Result<(), BackupError>> {
        self.storage.delete(paths)
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.directory.is_some()
    }

    /// Removes what killed writers have left in a directory. In a cloud a rule of the bucket does that.
    pub(crate) fn remove_leftovers(&self, before_ms: u64) {
        self.directory.iter().for_each(|directory| directory.remove_leftovers(before_ms));
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}
