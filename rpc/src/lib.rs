//! The etcd v3 API over a keyspace: flags, the edge and the services, with [`run`] to start them.
//!
//! - `flags` turns the command line and the environment into one `Settings`; nothing below it reads either.
//! - `edge` owns sockets, HTTP limits and what is answered before a service is reached.
//! - `run` reads top-down: settings, runtime, bind, open, serve, wait, drain with a deadline.
//! - `pages` are what is not gRPC, `metrics` what one of them tells.
//! - `services` answer the calls; `convert` is the one place where wire types and storage types meet, `status` the one that
//!   knows gRPC codes, `codec` the one that turns bytes into messages.

use std::process::ExitCode;

mod auth;
mod commands;
mod edge;
mod flags;
mod history_client;
mod members;
mod memory;
mod metrics;
mod pages;
mod server;
mod services;
mod threads;
mod ui;
mod units;
mod upkeep;
mod wire;

#[doc(hidden)]
pub use wire::bench as measured;

/// Gives memory back to the system after a burst, which the system's own allocator does late.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Names the commit that the program reports beside its version. The first call counts.
pub fn name_commit(commit: &'static str) {
    metrics::build::COMMIT.get_or_init(|| commit);
}

/// Carries out the command that the command line names. Without one it runs the server, as command line and environment say, until a
/// signal or a final error ends it.
pub fn run() -> ExitCode {
    server::run()
}
