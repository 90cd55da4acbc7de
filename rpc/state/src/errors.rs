//! The errors of requests that an operator must know about, and the corruption that one server has found.
//!
//! `status::of` only converts an error. An error that comes from the keyspace or the disk goes through
//! [`RequestErrors::report`] instead, which also logs it and records corruption. A member waits for that record, and
//! then resyncs: see `corrupt_row_to_resync` in `server/src/process/life.rs`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rpc_wire::advice::{self, AFTER_CORRUPTION_WHILE_RUNNING};
use rpc_wire::status;
use storage::Error;
use tokio::sync::watch;
use tonic::Status;
use tracing::{error, warn};

/// The shortest interval between two warnings about a full store.
const NO_SPACE_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// What one server has learnt from failed requests.
#[derive(Debug, Default)]
pub struct RequestErrors {
    last_no_space_warning: Mutex<Option<Instant>>,
    /// The corruption that was found last.
    corruption: watch::Sender<Option<Error>>,
    is_directory_lost: AtomicBool,
}

impl RequestErrors {
    /// Logs an error if it needs an operator, records it if it is corruption, and returns the status for the client.
    pub fn report(&self, error: &Error) -> Status {
        self.log(error);
        if matches!(error, Error::Corrupt { .. }) {
            self.record_corruption(error);
        }

        // The alarm itself does not say which file is corrupt.
        if matches!(error, Error::CorruptAlarm)
            && let Some(advice) = self.corruption_advice()
        {
            return status::with_cause(status::of(error), &advice);
        }
        status::of(error)
    }

    fn log(&self, error: &Error) {
        match error {
            Error::NoSpace if self.is_no_space_warning_due(Instant::now()) => {
                warn!(
                    "no space: puts and lease grants are refused until space is free again; \
                     `sternpost status` shows the space and the alarms"
                );
            }
            Error::Io { .. } if self.is_directory_lost.load(Ordering::Relaxed) => {}
            Error::Corrupt { .. } | Error::WalMismatch { .. } | Error::Io { .. } | Error::Panicked { .. } => {
                error!(%error, "a request met damage; {AFTER_CORRUPTION_WHILE_RUNNING}. A member of three or more first tries to heal itself");
            }
            _ => {}
        }
    }

    fn is_no_space_warning_due(&self, now: Instant) -> bool {
        let mut last = self.last_no_space_warning.lock();
        let is_due = last.is_none_or(|last| now.duration_since(last) >= NO_SPACE_WARNING_INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }

    /// Stops logging I/O errors. Their advice is to stop the server, whose open files may now be the last copy of the
    /// data.
    pub fn record_lost_directory(&self) {
        self.is_directory_lost.store(true, Ordering::Relaxed);
    }

    /// Records corruption, whether a request or the store itself has found it.
    pub fn record_corruption(&self, error: &Error) {
        self.corruption.send_replace(Some(error.clone()));
    }

    /// Names the file in which corruption was found last, and the operator's next step.
    pub fn corruption_advice(&self) -> Option<String> {
        self.corruption.borrow().as_ref().map(advice::on_corruption)
    }

    /// Waits until this server has found corruption.
    pub async fn corruption(&self) -> Error {
        let mut corruption = self.corruption.subscribe();
        let found = corruption.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
        found.expect("`self` keeps the sender alive")
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn found_corruption(errors: &RequestErrors) -> Poll<Error> {
        pin!(errors.corruption()).poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn a_full_store_is_news_once_a_minute() {
        let errors = RequestErrors::default();
        let start = Instant::now();
        let due = [0, 1, 59, 60, 61].map(|second| errors.is_no_space_warning_due(start + Duration::from_secs(second)));
        assert_eq!(due, [true, false, false, true, false]);
    }

    #[test]
    fn only_the_server_that_reports_corruption_learns_of_it() {
        let [reporting, other] = [RequestErrors::default(), RequestErrors::default()];
        let corrupt = Error::Corrupt { place: "history".to_owned(), reason: "a wrong checksum".to_owned() };

        let converted = status::of(&corrupt);
        assert_eq!(found_corruption(&reporting), Poll::Pending, "a conversion has no effect");

        let reported = reporting.report(&corrupt);
        assert_eq!((reported.code(), reported.message()), (converted.code(), converted.message()));
        assert_eq!(found_corruption(&reporting), Poll::Ready(corrupt.clone()));
        assert_eq!(found_corruption(&other), Poll::Pending);

        let cause_of_alarm = |errors: &RequestErrors| status::cause_in(&errors.report(&Error::CorruptAlarm));
        assert_eq!(cause_of_alarm(&reporting), Some(advice::on_corruption(&corrupt)));
        assert_eq!(cause_of_alarm(&other), None);
    }
}
