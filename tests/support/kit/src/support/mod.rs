//! A server process and ways to talk to it.

#![allow(missing_docs, reason = "fields and variants of test code, whose names say what they are")]

pub mod audit;
pub mod bulk;
pub mod checker_wire;
pub mod client;
pub mod crew;
pub mod ledger;
pub mod load;
pub mod page;
pub mod program;
pub mod recorded_clients;
pub mod recorder;
pub mod recording;
pub mod remote;
pub mod server;
pub mod tracer;
