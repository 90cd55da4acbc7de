//! Ends the process at a panic, which kills a thread that the server needs. Acknowledged changes are safe in the log.
//!
//! redb gets only pages that match their checksums. It can still panic on one that was corrupted before its checksum
//! was computed, so such a panic counts as corruption.

use std::panic::PanicHookInfo;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Instant;

use cluster::guards::defect::Defect;
use rpc_members::RestartOrder;
use rpc_wire::advice::AFTER_CORRUPTION;
use storage::{Environment, MemberDirectory};

use super::{logging, restart};
use crate::flags::Settings;

/// What decides whether a snapshot replaces this process's database file.
struct StartedServer {
    data_dir: PathBuf,
    since: Instant,
}

static SERVER: OnceLock<StartedServer> = OnceLock::new();

/// From now on, any panic ends the process with one line.
pub(super) fn end_at_a_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let what = panic.to_string().replace('\n', " ");
        let corrupt_server = if is_in_redb(panic) { SERVER.get() } else { None };
        match corrupt_server {
            Some(server) => logging::say(&format!(
                "sternpost: base.redb in {} may be damaged; {AFTER_CORRUPTION} ({what})",
                server.data_dir.display()
            )),
            None => logging::say(&format!("sternpost: ended by a fault: {what}")),
        }
        let is_member = |server: &&StartedServer| {
            MemberDirectory::exists(&server.data_dir, &Environment::system()).unwrap_or_default()
        };
        if let Some(server) = corrupt_server.filter(is_member) {
            let corruption = storage::Error::Corrupt { place: "base.redb".to_owned(), reason: what };
            // It returns only after a failure, and the exit follows.
            drop(restart::start_again(RestartOrder::new(Defect::CorruptFile, corruption), server.since.elapsed()));
        }
        logging::finish();
        std::process::exit(1);
    }));
}

/// From now on, a panic in redb counts as corruption, which a member heals by a snapshot.
pub(super) fn learn_server(settings: &Settings) {
    SERVER.get_or_init(|| StartedServer { data_dir: settings.data_dir.clone(), since: Instant::now() });
}

/// redb panics on a page that it does not expect.
fn is_in_redb(panic: &PanicHookInfo<'_>) -> bool {
    panic
        .location()
        .is_some_and(|at| at.file().split('/').any(|folder| folder == "redb" || folder.starts_with("redb-")))
}
