//! The restart in place, by which a member comes to fetch the state, or to be replaced.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cluster::Departure;
use rpc_node::members::{FetchOrder, RejoinOrder};

/// The running program, even if an upgrade has put another at its path.
const OWN_PROGRAM: &str = "/proc/self/exe";
/// After so much service, the restarts before it do not lengthen the next pause.
const RECOVERED_AFTER: Duration = Duration::from_secs(60);

/// Starts the program again in this process. For the files that is a crash, which they survive. `served` is how long
/// this process has served. Returns only with an error.
pub(super) fn start_again_behind(heard_urls: Vec<String>, served: Duration) -> std::io::Error {
    tracing::warn!("{}", Departure::Behind);
    super::logging::finish();
    let earlier = FetchOrder::of_this_process().filter(|_| served < RECOVERED_AFTER).unwrap_or_default();
    let order = FetchOrder { restarts: earlier.restarts.saturating_add(1), heard_urls };
    own_command().envs(order.variables()).exec()
}

/// The same for a member with `--rejoin` whose directory cannot go on, for this reason.
pub(super) fn start_again_unfit(reason: String, served: Duration) -> std::io::Error {
    super::logging::finish();
    let earlier = RejoinOrder::of_this_process().filter(|_| served < RECOVERED_AFTER).unwrap_or_default();
    let order = RejoinOrder { reason, restarts: earlier.restarts.saturating_add(1) };
    own_command().envs(order.variables()).exec()
}

/// This process's command line, without the order of an earlier restart.
fn own_command() -> Command {
    let mut command = Command::new(OWN_PROGRAM);
    command.arg0(first_argument()).args(std::env::args_os().skip(1));
    for (variable, _) in FetchOrder::default().variables().into_iter().chain(RejoinOrder::default().variables()) {
        command.env_remove(variable);
    }
    command
}

/// Gives a restarted process its name back: the system calls it `exe`, after the path that it was started by.
pub(super) fn restore_name() {
    if (FetchOrder::of_this_process().is_some() || RejoinOrder::of_this_process().is_some())
        && let Some(name) = Path::new(&first_argument()).file_name()
    {
        // Only `ps` and its kind notice a failure.
        drop(std::fs::write("/proc/self/comm", name.as_bytes()));
    }
}

fn first_argument() -> OsString {
    std::env::args_os().next().unwrap_or_default()
}
