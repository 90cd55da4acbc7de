//! The Sternpost server, with [`run`] to start it. It joins the crates in `rpc/` and `tools/`.
//!
//! Each module uses only those before it:
//!
//! - `flags`: the command line, the environment and the configuration file as one `Settings`.
//! - `process`: the life of the process. It reads top-down: settings, bind, open, serve, drain.
//! - [`embed`]: the server within another program.
//! - [`testing`]: a server and a Kubernetes apiserver for tests, built on `embed`.

use std::process::ExitCode;

pub mod embed;
mod flags;
mod process;
pub mod testing;

/// Names the commit that the program reports beside its version. The first call counts.
pub fn name_commit(commit: &'static str) {
    rpc_state::metrics::build::COMMIT.get_or_init(|| commit);
}

/// Executes the command that the command line names. Without one it runs the server, as command line and environment
/// say, until a signal or a final error ends it.
pub fn run() -> ExitCode {
    process::run()
}
