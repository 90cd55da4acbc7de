//! Runs a server as a single node or as a cluster member: its start, its connections to peers, and the calls that need
//! the leader.
//!
//! The crate `cluster` runs Raft and makes the decisions, without sockets. This crate gathers the facts for those
//! decisions, and acts on them.
//!
//! | folder | contains |
//! |---|---|
//! | [`start`] | the steps of a start; `--rejoin` |
//! | `running` | a single node or a member that serves: its calls, its answers to peers, its background tasks |
//! | [`transport`] | dialling, the peer listener, the links for Raft's messages |
//! | [`protocol`] | the requests (*questions*) and answers between members |
//!
//! # Faults and remedies
//!
//! These remedies keep one member's fault from harming the cluster. `docs/design/replication.md` describes their
//! behaviour. Before a remedy admits, stops or overwrites a member, `cluster::guards` checks that it is the intended
//! member, that the last copy of a write is kept, and that the others form a quorum without it.
//!
//! - **A write is still pending after its client has given up.** The member drops the write. If it is already proposed,
//!   the member proposes a *fence*, an empty Raft entry. `apply` skips any copy of the write that follows the fence in
//!   the log (`engine/commit/planner/in_flight.rs` in `storage`).
//! - **States differ.** The members compare *fingerprints*, short summaries of their states at one log index, and
//!   samples of their keys. A member that differs from a quorum replaces its data with another member's snapshot
//!   (`running/state_comparison.rs`, `cluster::guards::verdict`).
//! - **A disk was rolled back.** A candidate waits up to half an election timeout for all answers to its pre-vote, and
//!   gives up if a voter has a better log. A member never votes again if it has lost its log, or if its committed
//!   entries contradict the leader's (`node/votes.rs` and `node/divergence.rs` in `cluster`).
//! - **The leader's disk is slow.** The leader transfers the leadership if a quorum of followers is much faster
//!   (`node/pace.rs` in `cluster`).
//! - **The leader's link passes heartbeats, but no writes.** The leader resigns, and abstains from the next election
//!   (`node/resignation.rs` in `cluster`).
//! - **A clock is wrong.** Members use the median of their clocks (`transport/cluster_clock.rs`).
//! - **A server starts with an empty directory at a member's address.** It stops when that member's cluster contacts it
//!   (`running/displacement.rs`).
//! - **A database file is corrupt.** The member restarts, and fetches a snapshot under the same id
//!   (`start/restart_order.rs`). If it can still serve, it first waits for the leader, which permits one member at a
//!   time to leave (`running/leave.rs`). A failed read starts this: `RequestErrors` in `rpc/state` records the
//!   corruption, and `corrupt_row_to_resync` in `server/src/process/life.rs` waits for that record and requests the
//!   restart. The new process then fetches the snapshot (`start/bootstrap/fetch.rs`).
//! - **A directory or its WAL is lost.** With `--rejoin`, the leader swaps the member for a learner with a new id
//!   (`start/rejoin/`).
//! - **A member cannot write its log, or lags behind a quorum.** It *stalls*: it takes itself out of service, and ends
//!   its open watches. While another member serves, it also transfers the leadership, and refuses calls that need the
//!   log. `cluster::guards::health` decides, and `running/health.rs` acts.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

pub mod adoption_marker;
pub mod etcd_member_row;
pub mod marker_file;
mod member_ids;
pub mod protocol;
mod running;
pub mod settings;
pub mod start;
pub mod start_error;
pub mod stored_row;
pub mod transport;

pub use marker_file::MarkerFile;
pub use protocol::{KeysHash, Login, MemberCertificate, MemberCondition, MemberProfile};
pub use running::admission::MemberAdmission;
pub use running::growth::{Growth, Inheritance};
pub use running::node::Node;
pub use running::roll_call::{Attendee, Presence};
pub use running::set_aside::SetAsideFolder;
pub use running::single::SingleNode;
pub use running::traffic_reports::TrafficReport;
pub use settings::{MemberEntry, MemberSettings, NodeFlags, PeerTrust};
pub use start::opening::Opening;
pub use start::progress::{StartProgress, StartReport, StartStage};
pub use start::rejoin::Resize;
pub use start::restart_order::RestartOrder;
pub use start::steps::{BackupSource, Start};
pub use start_error::StartError;
pub use stored_row::StoredRow;
