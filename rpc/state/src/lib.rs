//! The state that the parts of one server share: its metrics, the state of its backup, and a sample of its requests.
//!
//! Services, background tasks and members update this state, and the metrics page, `top` and the web UI read it. None
//! of it is in the keyspace or replicated by Raft. The commands use this crate too, above all `registry`.
//!
//! A module imports only from those below it in this list.
//!
//! - `state`: all of it in one value.
//! - `errors`: the errors of requests that need an operator, and the corruption that was found.
//! - `metrics`: the figures for Prometheus.
//! - `backup`: the settings and the state of the backup in a bucket.
//! - `file_id`: tells a file from its copies.
//! - `traffic`: a sample of the requests, and the open watches, by key and client.
//! - `registry`: the parts of keys, above all of those that Kubernetes writes.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

pub mod backup;
pub mod errors;
pub mod file_id;
pub mod metrics;
pub mod replica;
pub mod state;
pub mod traffic;
