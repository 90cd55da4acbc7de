//! Connections between members: dialling, the links for Raft's messages, and probes.
//!
//! - The thread that makes a small Raft message also writes it to the socket, with `h2` (`lane_stream.rs`,
//!   `eager_task.rs`). The task that reads a message hands it to Raft.
//! - A connection is dropped if it reaches a member other than the intended one, or if a probe fails on it.
//! - A connection on which nothing arrives for six election timeouts, and 6 s at least, is opened anew. A snapshot
//!   transfer then starts over.
//! - Calls use the certificates that were last loaded successfully, so an invalid new certificate file breaks no call.
//! - Members keep their connections open, so an election needs no TLS handshake.
//! - While DNS fails, calls go to a peer's last known address.
//! - If its peers cannot dial a member, it replicates over connections that it opens itself. This does not work while
//!   another process answers at its peer URLs, or while its serving certificate is revoked or not allowed.

pub(super) mod cluster_clock;
pub mod dial;
pub mod dial_error;
mod eager_task;
mod lane_stream;
pub mod listener;
pub(super) mod outsider;
pub mod peer_probe;
pub(super) mod peers;
