//! The server's network layer. A module imports only from those below it in this list.
//!
//! - `edge`: sockets, TLS, connections and the JSON gateway.
//! - `meters`: the metrics of gRPC calls.
//! - `audit`: the audit log, and the log of denied calls.
//! - `memory`: the memory budget of requests.
//! - `threads`: threads for short blocking calls.
//! - `system`: the calls that differ between Linux and other systems.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

pub mod audit;
pub mod edge;
pub mod memory;
pub mod meters;
pub mod system;
pub mod threads;
