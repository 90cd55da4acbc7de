//! Turns a panic while reading a corrupt file into an error.
//!
//! redb panics on unexpected pages. The work runs on its own thread, and a panic hook reports the message. If panics
//! unwind, that thread ends. If they abort, as in a release build, the hook parks the thread forever and leaks its
//! resources. That is acceptable for tools that read one file and exit.

use std::cell::RefCell;
use std::panic::{PanicHookInfo, set_hook, take_hook};
use std::sync::Once;
use std::sync::mpsc::channel;
use std::thread;

use crate::model::error::Error;

thread_local! {
    /// Where a panic of this thread is reported, if it is contained.
    static REPORT: RefCell<Option<Report>> = const { RefCell::new(None) };
}

type Report = Box<dyn Fn(String)>;

/// Runs `work` on its own thread. Errors: `Corrupt` for a panic; `Io` if the thread cannot start.
pub(crate) fn catch_redb_panic<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let others = take_hook();
        set_hook(Box::new(move |panic| stop_if_contained(panic, &*others)));
    });
    let (sender, verdict) = channel();
    let body = move || {
        let report = sender.clone();
        REPORT.set(Some(Box::new(move |panic| drop(report.send(Err(panic))))));
        drop(sender.send(Ok(work())));
    };
    let spawned = thread::Builder::new().name("contained".to_owned()).spawn(body);
    spawned.map_err(|error| Error::io("start a thread", &error))?;
    let verdict = verdict.recv().unwrap_or_else(|gone| Err(gone.to_string()));
    verdict.map_err(|reason| Error::corrupt("base", reason))
}

/// A panic of this crate keeps its text. One of redb tells the user nothing but that a page is corrupt.
fn reason_for(panic: &PanicHookInfo<'_>) -> String {
    if panic.location().is_some_and(|location| is_own_source(location.file())) {
        return panic.to_string().replace('\n', " ");
    }
    "a page cannot be decoded".to_owned()
}

fn is_own_source(file: &str) -> bool {
    file.starts_with(file!().trim_end_matches("db/file/panics.rs"))
}

/// The process-wide panic hook. Passes panics of other threads to `others`.
fn stop_if_contained(panic: &PanicHookInfo<'_>, others: &(dyn Fn(&PanicHookInfo<'_>) + Send + Sync)) {
    let Some(report) = REPORT.try_with(RefCell::take).ok().flatten() else { return others(panic) };
    report(reason_for(panic));
    #[cfg(panic = "abort")]
    loop {
        thread::park();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_an_error_that_says_why() {
        let error = catch_redb_panic::<()>(|| panic!("page {}", 7)).map_err(|error| error.to_string());
        assert!(error.as_ref().is_err_and(|text| text.contains("page 7") && text.contains("damaged")), "{error:?}");
        assert_eq!(catch_redb_panic(|| 5), Ok(5));
    }

    #[test]
    fn every_file_of_this_crate_is_its_own() {
        assert!(is_own_source("storage/src/lib.rs") && !is_own_source("redb-5.0.1/src/lib.rs"));
    }
}
