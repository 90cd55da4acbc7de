//! The services of the API: each method converts, asks the keyspace, converts back.

mod answers;
mod auth;
mod backup;
mod cluster;
pub(crate) mod config;
mod context;
mod counting;
pub(crate) mod early_status;
pub(crate) mod hash_kv;
mod health;
mod history;
mod inline_reads;
mod kv;
mod lease;
mod lock_and_election;
mod maintenance;
mod range_reply;
mod range_stream;
mod read_ahead;
mod reading;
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

pub(crate) use auth::AuthService;
pub(crate) use backup::BackupService;
pub(crate) use cluster::{ClusterService, is_peer_url};
pub(crate) use context::Context;
pub(crate) use health::HealthHandle;
pub(crate) use history::HistoryService;
pub(crate) use kv::KvService;
pub(crate) use lease::LeaseService;
pub(crate) use lock_and_election::RecipeService;
pub(crate) use maintenance::MaintenanceService;
pub(crate) use top::ActivityService;
pub(crate) use watch::WatchService;
