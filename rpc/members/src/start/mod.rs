//! Starts a single node or a member, from the first look at its data directory until it serves.
//!
//! The crate `server` runs a start, and answers health probes meanwhile from its [`progress`]. [`steps`] repeats three
//! calls until the server serves:
//!
//! 1. `storage::dir::inspect_for` reads the state of the directory.
//! 2. `cluster::start::next_step` chooses a step or a refusal, without I/O. `cluster/src/start/tests.rs` lists the
//!    steps for each state and flag.
//! 3. The step runs: for example, it migrates etcd's data, restores a backup, joins a cluster or fetches a snapshot.
//!
//! A single node's last step is in [`opening`], and a member's in `member.rs`. [`bootstrap`] has the steps that prepare
//! a locked directory for Raft.

pub mod bootstrap;
mod listed_etcd;
mod member;
mod new_entries;
pub mod opening;
mod own_certificate;
pub mod progress;
pub(super) mod rejoin;
pub(super) mod remains;
pub(super) mod restart_order;
pub mod restored;
pub mod steps;
