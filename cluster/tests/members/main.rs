//! Whole members in a simulated world: real keyspaces, committers and raft threads on simulated disks, links and clocks.
//!
//! The decisions of starts and remedies are the server's, from `cluster::start` and `cluster::guards`. The code that
//! asks for them and executes them is a stand-in.
//!
//! Time moves in ticks, and only while all threads of the members sleep. So a busy machine changes no verdict. A seed
//! fixes the faults and the calls, but neither the order of threads nor raft's election timeouts: a failure prints a
//! diary of the world, and a replay may need several tries.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a test that panics has failed"
)]

mod callers;
mod clock;
mod corruption;
mod duties;
mod entry_search;
mod faults;
mod flags;
mod last_copy;
mod launch;
mod ledger;
mod lives;
mod machine;
mod mistakes;
mod network;
mod operator;
mod peers;
mod process;
mod scenarios;
mod second_cluster;
mod supervisor;
mod threads;
mod transfers;
mod volumes;
mod world;
mod wrong_disks;
