//! Downloads incrementals several at a time, because a day has thousands of small ones.

use std::collections::VecDeque;
use std::io::{Cursor, Read};
use std::thread;

use crate::bucket::Bucket;
use crate::catalog::StoredObject;
use crate::error::BackupError;
use crate::format::envelope;
use crate::format::incremental::Incremental;
use crate::format::keys::Identities;
use crate::format::name::ObjectName;

/// A batch ends at this many incrementals, or at this size.
const BATCH_INCREMENTALS: usize = 16;
const BATCH_BYTES: u64 = 32 << 20;
/// No incremental is larger, before or after compression. Only the deletion of millions of keys at once comes near it.
const INCREMENTAL_BYTES_MAX: u64 = 2 << 30;

/// The incrementals of a list, in its order.
pub(super) struct IncrementalDownloads<'a> {
    bucket: &'a Bucket,
    identities: &'a Identities,
    waiting: VecDeque<StoredObject>,
    fetched: VecDeque<(StoredObject, Result<Vec<u8>, BackupError>)>,
}

impl<'a> IncrementalDownloads<'a> {
    pub(super) fn new(
        bucket: &'a Bucket,
        identities: &'a Identities,
        incrementals: Vec<StoredObject>,
    ) -> IncrementalDownloads<'a> {
        IncrementalDownloads { bucket, identities, waiting: incrementals.into(), fetched: VecDeque::new() }
    }

    fn fetch_batch(&mut self) {
        let mut bytes = 0_u64;
        let fits = |incremental: &&StoredObject| {
            let fits = bytes < BATCH_BYTES;
            bytes = bytes.saturating_add(incremental.bytes);
            fits
        };
        let count = self.waiting.iter().take(BATCH_INCREMENTALS).take_while(fits).count();
        let bucket = self.bucket;
        thread::scope(|scope| {
            let begin = |incremental: StoredObject| {
                (incremental, scope.spawn(move || read_all(&incremental.name, bucket.get(&incremental.name)?)))
            };
            for (incremental, download) in self.waiting.drain(..count).map(begin).collect::<Vec<_>>() {
                self.fetched.push_back((incremental, download.join().unwrap_or(Err(BackupError::Cancelled))));
            }
        });
    }

    fn open(&self, name: &ObjectName, sealed: Vec<u8>) -> Result<Incremental, BackupError> {
        let bytes = read_all(name, envelope::open(name, Box::new(Cursor::new(sealed)), self.identities)?)?;
        let incremental = Incremental::decode(bytes.into()).map_err(|why| BackupError::corrupt(name, why))?;
        let matches_name = incremental.name(name.timeline, name.is_encrypted) == *name;
        if matches_name {
            Ok(incremental)
        } else {
            Err(BackupError::corrupt(name, "its contents do not match its name"))
        }
    }
}

impl Iterator for IncrementalDownloads<'_> {
    type Item = (StoredObject, Result<Incremental, BackupError>);

    fn next(&mut self) -> Option<Self::Item> {
        if self.fetched.is_empty() {
            self.fetch_batch();
        }
        let (object, sealed) = self.fetched.pop_front()?;
        Some((object, sealed.and_then(|sealed| self.open(&object.name, sealed))))
    }
}

fn read_all(name: &ObjectName, input: impl Read) -> Result<Vec<u8>, BackupError> {
    let mut bytes = Vec::new();
    let len = input
        .take(INCREMENTAL_BYTES_MAX)
        .read_to_end(&mut bytes)
        .map_err(|error| BackupError::of_reading(name, error))?;
    if (len as u64) < INCREMENTAL_BYTES_MAX { Ok(bytes) } else { Err(BackupError::corrupt(name, "it is too large")) }
}
