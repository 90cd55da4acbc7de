//! The restart in place, by which a member resyncs or is replaced, and a server reopens its directory.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cluster::guards::defect::Defect;
use rpc_members::RestartOrder;
use rpc_net::system;

/// After so much service, the restarts before it do not lengthen the next pause.
const RECOVERED_AFTER: Duration = Duration::from_secs(60);

/// Starts the program again in this process. For the files that is a crash, which they survive. `served` is how long
/// this process has served. Returns only with an error.
pub(super) fn start_again(mut order: RestartOrder, served: Duration) -> std::io::Error {
    if order.defect == Defect::Behind {
        tracing::warn!("{}", order.reason);
    }

    let is_same_remedy = |earlier: &RestartOrder| earlier.defect.needs_new_id() == order.defect.needs_new_id();
    let earlier = RestartOrder::of_this_process().filter(|earlier| served < RECOVERED_AFTER && is_same_remedy(earlier));
    order.restarts = earlier.map_or(0, |earlier| earlier.restarts).saturating_add(1);

    replace_process(Some(&order))
}

/// Returns only with an error.
pub(super) fn replace_process(order: Option<&RestartOrder>) -> std::io::Error {
    super::logging::finish();
    let mut command = match system::own_program() {
        Ok(program) => Command::new(program),
        Err(error) => return error,
    };

    match order {
        Some(order) => command.env(RestartOrder::VARIABLE, order.text()),
        None => command.env_remove(RestartOrder::VARIABLE),
    };
    command.arg0(first_argument()).args(std::env::args_os().skip(1)).exec()
}

/// Gives a restarted process its name back: Linux calls it `exe`, after the path that it was started by.
pub(super) fn restore_name() {
    if let Some(name) = Path::new(&first_argument()).file_name() {
        system::name_process(name);
    }
}

fn first_argument() -> OsString {
    std::env::args_os().next().unwrap_or_default()
}
