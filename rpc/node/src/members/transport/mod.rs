//! Connections between members: dialling, the links for Raft's messages, and probes.

pub(super) mod cluster_clock;
mod connection_tasks;
pub(super) mod dial;
pub(super) mod dial_error;
pub(super) mod listener;
pub(super) mod outsider;
pub(super) mod peers;
