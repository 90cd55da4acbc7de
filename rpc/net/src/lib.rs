//! The server's network layer: everything between a socket and a gRPC service.
//!
//! Start with `edge`, whose first page follows a request. Each module imports only from those below it in this list.
//!
//! - `edge`: sockets, TLS, connections, routing and the JSON gateway.
//! - `meters`: the metrics of gRPC calls, and the rate limit for log lines.
//! - `audit`: the audit log, and the log of denied calls.
//! - `registration`: puts a metric on the page.
//! - `memory`: the memory budgets of requests, watches and replies.
//! - `threads`: threads for short and for repeated blocking calls, and aligned timers.
//! - `system`: `/proc`, cgroups and resource limits on Linux, and their fallback for macOS.
//!
//! This crate is internal, and promises no stable API.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

pub mod audit;
pub mod edge;
pub mod memory;
pub mod meters;
pub mod registration;
pub mod system;
pub mod threads;
