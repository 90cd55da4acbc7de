//! The etcd v3 API over a keyspace, with [`run`] to start it.
//!
//! This crate joins the internal crates in its subfolders; ARCHITECTURE.md lists them. It has two modules of its own:
//!
//! - `server`: the life of the process. It reads top-down: settings, bind, open, serve, drain.
//! - `flags`: the command line and the environment as one `Settings`.

use std::process::ExitCode;

mod flags;
mod server;

#[doc(hidden)]
pub use rpc_wire::bench as measured;
pub use server::{embed, testing};

/// Names the commit that the program reports beside its version. The first call counts.
pub fn name_commit(commit: &'static str) {
    rpc_state::metrics::build::COMMIT.get_or_init(|| commit);
}

/// Carries out the command that the command line names. Without one it runs the server, as command line and environment say, until a
/// signal or a final error ends it.
pub fn run() -> ExitCode {
    server::run()
}
