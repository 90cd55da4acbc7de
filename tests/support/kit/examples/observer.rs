//! Records clients of the servers at the URLs in its arguments, for a test in another language.
//!
//! For each line of its input it waits for further answers, and prints `answered`. At the end of its input it checks
//! that all answers are consistent; it fails if they are not.

use std::time::Duration;

use kit::support::recording::Recording;

/// Leaves the processors to the servers during a test of minutes.
const PAUSE: Duration = Duration::from_millis(100);
const ANSWERS_PER_LINE: u64 = 100;

fn main() -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let urls = std::env::args().skip(1).collect();
    let recording = runtime.block_on(async { Recording::begin_at(urls, kit::seed(), PAUSE) });
    for line in std::io::stdin().lines() {
        line?;
        runtime.block_on(recording.answer_more(ANSWERS_PER_LINE));
        println!("answered");
    }
    let report = runtime.block_on(recording.check());
    assert!(report.revisions > 100 && report.watch_events > 100, "{report:?}");
    Ok(())
}
