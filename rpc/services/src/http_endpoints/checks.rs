//! `/livez` and `/readyz`: named checks, all of them or one at a time.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use http::StatusCode;
use rpc_net::threads::on_own_thread;
use storage::AlarmKind;
use tokio::sync::Semaphore;

use super::{Query, ServerView, answer};

/// How long a check may take: as long as etcd gives a request.
const CHECK_TIMEOUT: Duration = Duration::from_secs(7);

/// Limits concurrent checks. A check that hangs on the disk keeps its permit, so later checks time out too.
static CHECKS: Semaphore = Semaphore::const_new(4);

/// A page of checks.
#[derive(Debug)]
pub(super) struct CheckPage {
    /// The path, without the slash.
    pub(super) name: &'static str,
    /// In the order in which they run and are reported.
    pub(super) checks: &'static [Check],
}

/// A check.
#[derive(Debug)]
pub(super) struct Check {
    /// As paths and parameters name it.
    pub(super) name: &'static str,
    run: fn(&dyn ServerView) -> Result<(), String>,
}

const SERIALIZABLE_READ: Check = Check { name: "serializable_read", run: |subject| subject.read(true) };

/// All pages.
pub(super) static PAGES: [CheckPage; 2] = [
    CheckPage { name: "livez", checks: &[SERIALIZABLE_READ] },
    CheckPage {
        name: "readyz",
        checks: &[
            Check { name: "data_corruption", run: no_corruption },
            SERIALIZABLE_READ,
            Check { name: "linearizable_read", run: |subject| subject.read(false) },
            Check {
                name: "non_learner",
                run: |subject| if subject.is_learner() { Err("not supported for learner".into()) } else { Ok(()) },
            },
        ],
    },
];

fn no_corruption(subject: &dyn ServerView) -> Result<(), String> {
    match subject.alarms().contains(&AlarmKind::Corrupt) {
        true => Err("alarm activated: CORRUPT".to_owned()),
        false => Ok(()),
    }
}

/// Runs all checks of a page except the excluded ones; unknown names are ignored.
pub(super) async fn all(page: &'static CheckPage, subject: Arc<dyn ServerView>, query: Query) -> Response {
    let excluded: BTreeSet<&str> = query.values("exclude").collect();
    let checks: Vec<&Check> = page.checks.iter().filter(|check| !excluded.contains(check.name)).collect();
    run(page, &checks, subject, query.has("verbose")).await
}

/// Runs one check.
pub(super) async fn one(
    page: &'static CheckPage,
    check: &'static Check,
    subject: Arc<dyn ServerView>,
    query: Query,
) -> Response {
    run(page, &[check], subject, query.has("verbose")).await
}

async fn run(page: &CheckPage, checks: &[&'static Check], subject: Arc<dyn ServerView>, verbose: bool) -> Response {
    let mut lines = String::new();
    let mut well = true;
    for check in checks {
        let asked = Arc::clone(&subject);
        let run = check.run;
        let outcome = timed(move || run(asked.as_ref())).await;
        subject.checks().check(page.name, check.name, outcome.is_ok());
        let line = match &outcome {
            Ok(()) => format!("[+]{} ok\n", check.name),
            Err(error) => format!("[-]{} failed: {error}\n", check.name),
        };
        // Writing to a string cannot fail.
        let _ = lines.write_str(&line);
        well &= outcome.is_ok();
    }
    match (well, verbose) {
        (true, true) => answer::plain(StatusCode::OK, lines + "ok\n"),
        (true, false) => answer::plain(StatusCode::OK, "ok\n".to_owned()),
        (false, _) => answer::plain(StatusCode::SERVICE_UNAVAILABLE, lines + "\n"),
    }
}

/// Runs a blocking check with a timeout: a hanging disk must not look healthy.
pub(super) async fn timed<T: Send + 'static>(
    ask: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    match tokio::time::timeout(CHECK_TIMEOUT, on_own_thread(&CHECKS, ask)).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err("etcdserver: request timed out".to_owned()),
    }
}
