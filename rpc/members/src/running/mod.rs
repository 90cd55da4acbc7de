//! A server that runs, as a single node or as a member: its calls, its answers to peers, and its background tasks.

mod absence_log;
pub(super) mod backup_reports;
pub(super) mod displacement;
mod entry_changes;
mod erasure;
pub(super) mod gate;
pub(super) mod growth;
mod hash_comparison;
mod health;
pub(super) mod host_trial;
mod lease_checkpoints;
mod lease_grace;
mod leave;
mod logins;
pub(super) mod membership;
pub(super) mod node;
mod old_disk;
pub(super) mod peer_port;
mod peer_server;
mod promotion;
pub(super) mod readiness;
mod renewals;
pub(super) mod roll_call;
pub(super) mod single;
pub(super) mod state_comparison;
pub(super) mod tasks;
pub(super) mod traffic_reports;
