//! The services of the API: each method converts, asks the keyspace, converts back.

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
mod snapshot;
mod top;
mod watch;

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
pub use maintenance::MaintenanceService;
pub use overview::problems;
pub use recipes::RecipeService;
pub use top::ActivityService;
pub use watch::WatchService;
