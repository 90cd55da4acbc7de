//! Retries the calls of a reader while the bucket is unavailable, and resumes broken downloads and listings.

use std::io::{self, Read};
use std::ops::ControlFlow;
use std::thread;
use std::time::Duration;

use super::{Bucket, ListVisitor};
use crate::error::BackupError;

const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The sum of the pauses after which a call fails.
pub(super) const PAUSES_MAX: Duration = Duration::from_secs(180);

/// Why one call to the bucket has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// The bucket is overloaded, or a connection broke. The same call may succeed soon.
    #[cfg_attr(not(feature = "backup"), allow(dead_code, reason = "only a client fails so"))]
    #[error("{0}")]
    Unavailable(String),
    #[error(transparent)]
    Final(#[from] BackupError),
}

impl From<CallError> for BackupError {
    fn from(error: CallError) -> BackupError {
        match error {
            CallError::Unavailable(line) => BackupError::Bucket(line),
            CallError::Final(error) => error,
        }
    }
}

/// The pauses between the attempts at one call.
pub(super) fn pauses() -> impl Iterator<Item = Duration> {
    let doubling = std::iter::successors(Some(PAUSE_MIN), |pause| Some((*pause * 2).min(PAUSE_MAX)));
    doubling.scan(Duration::ZERO, |sum, pause| {
        *sum += pause;
        (*sum <= PAUSES_MAX).then_some(pause)
    })
}

impl Bucket {
    /// The same bucket, but each read is retried for three minutes while the bucket is unavailable. `report` gets the
    /// first failure of each read.
    pub fn patient(self, report: fn(&BackupError)) -> Bucket {
        Bucket { report_retry: Some(report), ..self }
    }

    pub(super) fn with_retries<T>(&self, mut call: impl FnMut() -> Result<T, CallError>) -> Result<T, BackupError> {
        let Some(report) = self.report_retry else { return Ok(call()?) };
        let mut pauses = pauses().enumerate();
        loop {
            match (call(), pauses.next()) {
                (Err(CallError::Unavailable(line)), Some((nth, pause))) => {
                    if nth == 0 {
                        report(&BackupError::Bucket(line));
                    }
                    thread::sleep(pause);
                }
                (outcome, _) => return Ok(outcome?),
            }
        }
    }

    pub(super) fn folders(&self, folder: &str) -> Result<Vec<String>, BackupError> {
        self.with_retries(|| self.storage.folders(folder))
    }

    /// Visits the objects of a folder whose paths sort after `after`. After a failure, an object may be visited twice.
    pub(super) fn list_folder(
        &self,
        folder: &str,
        mut after: Option<String>,
        listed_max: usize,
        visit: &mut ListVisitor<'_>,
    ) -> Result<(), BackupError> {
        let mut count = 0;
        self.with_retries(|| {
            self.storage.list(folder, after.clone().as_deref(), &mut |listed| {
                count += 1;
                if count > listed_max {
                    let advice = "`sternpost backup prune` removes old ones";
                    return Err(BackupError::Bucket(format!(
                        "{self}/{folder} has over {listed_max} objects; {advice}"
                    )));
                }

                let path = listed.path;
                let flow = visit(listed)?;
                if self.lists_in_order && flow == ControlFlow::Continue(()) {
                    after = Some(path.to_owned());
                }
                Ok(flow)
            })
        })
    }

    /// `None` if there is no such object. The reader's errors wrap an `BackupError`.
    pub(super) fn download(&self, path: String) -> Result<Option<Box<dyn Read + Send>>, BackupError> {
        let Some(input) = self.with_retries(|| self.storage.get(&path, 0))? else { return Ok(None) };
        Ok(Some(Box::new(ResumingDownload { bucket: self.clone(), path, offset: 0, input: Some(input) })))
    }
}

/// Asks for the rest of an object after its connection broke.
struct ResumingDownload {
    bucket: Bucket,
    path: String,
    offset: u64,
    input: Option<Box<dyn Read + Send>>,
}

impl Read for ResumingDownload {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let ResumingDownload { bucket, path, offset, input } = self;
        let read = bucket.with_retries(|| {
            let vanished = || CallError::Final(BackupError::corrupt(&path, "it vanished"));
            let reopen = || bucket.storage.get(path, *offset)?.ok_or_else(vanished);
            let mut open = input.take().map_or_else(reopen, Ok)?;
            let len = open.read(buffer).map_err(|error| {
                error.downcast().unwrap_or_else(|error| CallError::Final(BackupError::of_reading(&path, error)))
            })?;
            *input = Some(open);
            Ok(len)
        });
        read.inspect(|len| *offset += *len as u64).map_err(io::Error::other)
    }
}
