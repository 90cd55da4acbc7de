//! The life of the server's process, from its arguments to its exit code.
//!
//! `run` executes a command, if the arguments name one. Otherwise it reads the settings, starts the log and the
//! runtime, and continues in `life.rs`:
//!
//! 1. Bind the client URLs. That comes first, so that a second server started by mistake touches no data.
//! 2. Open the data directory (`opening.rs`). `rpc_members` chooses and runs the steps of that start. Meanwhile,
//!    `startup_server.rs` answers probes.
//! 3. Connect the services to the edge (`wiring.rs`), start the background tasks, and serve (`serving.rs`).
//! 4. At a signal, drain the connections within a deadline, and close the keyspace.
//!
//! Serving can also end in other ways. After `MemberAdd`, a single node reopens its directory as a member, in the same
//! process. A member that must resync restarts the program in place (`restart.rs`). A panic ends the process
//! (`panics.rs`). A server whose data directory is deleted keeps running (`last_copy.rs`).

use std::process::ExitCode;

use crate::flags::{self, Settings};
use crate::process::life::BoundServer;

pub(crate) mod announce;
pub(crate) mod client_tls;
mod json_lines;
pub(crate) mod last_copy;
mod life;
mod line_queue;
pub(crate) mod logging;
mod logins;
pub(crate) mod opening;
mod panics;
mod ready;
mod restart;
mod restoring;
mod root_user;
pub(crate) mod serving;
mod signals;
pub(crate) mod startup_server;
mod stopped_backup;
mod wiring;

/// Concurrent reads; further ones wait. Each may buffer a page of a list, and each thread retains some memory: with
/// tokio's default, 64 clients that list 500 keys now and then made 310 MiB resident.
pub(crate) const READERS_MAX: usize = 16;

/// Runs a command or the server and gives the exit code of the process.
pub(crate) fn run() -> ExitCode {
    panics::end_at_a_panic();
    let settings = match flags::arguments().map(tools_cli::help_as_flag) {
        Ok(arguments) => match tools_cli::run(&arguments) {
            Some(code) => return code,
            None => flags::from_process(&arguments, logging::set_format),
        },
        Err(stop) => Err(stop),
    };
    let code = match settings {
        Ok(settings) => serve_until_the_end(settings),
        Err(stop) => stop.report_to(logging::say),
    };
    logging::finish();
    code
}

fn serve_until_the_end(settings: Settings) -> ExitCode {
    restart::restore_name();
    panics::learn_server(&settings);
    if let Err(why) = logging::start(&settings.logging) {
        return refuse(why);
    }
    let threads = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("rpc")
        .max_blocking_threads(READERS_MAX)
        .build();
    let runtime = match threads {
        Ok(runtime) => runtime,
        Err(error) => return refuse(format_args!("cannot start threads: {error}")),
    };
    let code = runtime.block_on(async {
        match BoundServer::bind(settings).await {
            Ok(server) => server.run().await,
            Err(why) => refuse(why),
        }
    });
    // The runtime runs until the exit. A drop would wait for calls that a broken disk never answers, and after a shutdown
    // an interrupted start would panic at its next timer.
    std::mem::forget(runtime);
    code
}

/// Says in one line on stderr why the server does not start.
fn refuse(why: impl std::fmt::Display) -> ExitCode {
    logging::say_and_log(&format!("sternpost: {}", why.to_string().replace('\n', " ")));
    ExitCode::FAILURE
}
