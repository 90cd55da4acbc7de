//! The services of the API: each method converts, asks the keyspace, converts back.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

mod answers;
mod auth;
mod backup;
mod cluster;
pub mod config;
mod context;
mod counting;
pub mod hash_kv;
mod health;
mod history;
pub mod http_endpoints;
mod inline_reads;
mod kv;
mod lease;
mod listed_urls;
mod lock_and_election;
mod maintenance;
mod no_space;
mod overview;
mod range_reply;
mod range_stream;
mod read_ahead;
mod reading;
pub mod reflection;
mod snapshot;
mod top;
mod undo_line;
mod waiting_line;
mod watch;
mod watch_loop;
mod watch_pieces;
mod watch_session;

#[cfg(test)]
mod wire_tests;

pub use auth::AuthService;
pub use backup::BackupService;
pub use cluster::{ClusterService, is_peer_url};
pub use context::Context;
pub use health::HealthHandle;
pub use history::HistoryService;
pub use kv::KvService;
pub use lease::LeaseService;
pub use lock_and_election::RecipeService;
pub use maintenance::MaintenanceService;
pub use overview::problems;
pub use top::ActivityService;
pub use watch::WatchService;
