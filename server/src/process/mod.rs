//! The life of the server: settings, runtime, bind, open, serve, wait, drain with a deadline.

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
            None => flags::from_process(&arguments),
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
