//! The services of the etcd API, and Sternpost's own. A handler begins a call, asks the keyspace, and converts the reply.
//!
//! Start with `kv.rs`. `call/` does what all calls share, and lists what a new call must do.
//!
//! - `kv.rs`, `watch/`, `lease.rs`, `auth.rs`, `cluster.rs`, `maintenance.rs`: etcd's services.
//! - `range/`: replies that are too long for memory, and are read and sent in chunks.
//! - `recipes/`: locks and elections. They are built from ordinary reads, watches and transactions, as a client could
//!   build them.
//! - `history/`, `backup.rs`: Sternpost's services for kept history and for the backup.
//! - `top/`: the table of `top`. `call/counting.rs` offers each request to a sample. `top/` collects the samples of all
//!   members, drops what the caller may not read, and groups the rest. The sizes of keys come from a paced walk of the
//!   index, which runs only while somebody asks.
//! - `overview/`: the health of a cluster, as `status` and the web UI show it.
//! - `http_endpoints/`: `/health`, `/livez`, `/readyz`, `/metrics` and `/version`.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

mod auth;
mod backup;
mod blocking_read;
mod call;
mod cluster;
pub mod config;
mod context;
pub mod hash_kv;
mod health;
mod history;
pub mod http_endpoints;
mod kv;
mod lease;
mod listed_urls;
mod maintenance;
mod overview;
mod range;
mod recipes;
pub mod reflection;
mod routine;
mod snapshot;
mod top;
mod watch;

#[cfg(test)]
mod wire_tests;

pub use auth::AuthService;
pub use backup::BackupService;
pub use cluster::ClusterService;
pub use context::Context;
pub use health::HealthService;
pub use history::HistoryService;
pub use kv::KvService;
pub use lease::LeaseService;
pub use maintenance::MaintenanceService;
pub use overview::problems;
pub use recipes::RecipeService;
pub use top::ActivityService;
pub use watch::WatchService;
