//! A server process and ways to talk to it.

#![allow(missing_docs, reason = "fields and variants of test code, whose names say what they are")]

pub mod audit;
pub mod bulk;
pub mod client;
pub mod crew;
pub mod histories;
pub mod history_run;
pub mod history_wire;
pub mod ledger;
pub mod load;
pub mod page;
pub mod program;
pub mod recorder;
pub mod remote;
pub mod server;
pub mod tracer;
