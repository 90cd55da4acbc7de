//! Ends the process at a panic. A panic means a bug or a damaged database file, and kills a thread that the server needs.
//! Acknowledged changes are safe in the log.

use std::panic::PanicHookInfo;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Instant;

use rpc_node::members::NodeFlags;

use super::{logging, restart};
use crate::flags::Settings;

/// What decides whether `--rejoin` replaces this process's directory.
struct StartedServer {
    flags: NodeFlags,
    data_dir: PathBuf,
    since: Instant,
}

static SERVER: OnceLock<StartedServer> = OnceLock::new();

/// From now on, any panic ends the process with one line.
pub(super) fn end_at_a_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let what = panic.to_string().replace('\n', " ");
        logging::say(&format!("sternpost: ended by a fault, or by damage to the database file: {what}"));
        if let Some(server) = SERVER.get().filter(|_| is_in_redb(panic)) {
            let damage = storage::Error::Corrupt { place: "base.redb".to_owned(), reason: what };
            if let Some(reason) = server.flags.reason_to_rejoin(&server.data_dir, &damage.into()) {
                // It returns only after a failure, and the exit follows.
                drop(restart::start_again_unfit(reason, server.since.elapsed()));
            }
        }
        logging::finish();
        std::process::exit(1);
    }));
}

/// From now on, a panic in redb counts as damage that `--rejoin` can mend.
pub(super) fn learn_server(settings: &Settings) {
    let flags = settings.node.clone();
    SERVER.get_or_init(|| StartedServer { flags, data_dir: settings.data_dir.clone(), since: Instant::now() });
}

/// redb panics on a page that it does not expect.
fn is_in_redb(panic: &PanicHookInfo<'_>) -> bool {
    panic
        .location()
        .is_some_and(|at| at.file().split('/').any(|folder| folder == "redb" || folder.starts_with("redb-")))
}
