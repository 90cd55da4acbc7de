//! A server that runs, as a single node or as a member: its calls, its answers to peers, and its background tasks.
//!
//! The services see only `Node` (`node.rs`), which is a single node (`single.rs`) or a member (`membership.rs`).
//! `peer_server.rs` answers other members, and `tasks.rs` starts a member's background tasks.
//!
//! - `MemberAdd` on a single node reopens the keyspace as a member's, in the same process (`growth.rs`).
//! - A lease renewal does not wait until Raft reports a new leader, but asks the voters until one renews
//!   (`renewals.rs`, `cluster::guards::renewal`). Renewing a live lease usually waits for no disk.
//! - A leader that is cut off still renews leases for a short grace period, which its successor adds to every lease
//!   (`lease_grace.rs`). With `--enable-lease-checkpoint` there is no such period.

mod absence_log;
pub(super) mod admission;
pub(super) mod backup_reports;
pub(super) mod displacement;
mod entry_changes;
mod erasure;
pub(super) mod growth;
mod hash_comparison;
mod health;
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
mod recovery;
mod renewals;
pub(super) mod roll_call;
pub(super) mod set_aside;
pub(super) mod single;
pub(super) mod state_comparison;
pub(super) mod tasks;
pub(super) mod traffic_reports;
mod watches;
