//! The real binary under the faults of a machine: kills at exactly one system call, power cuts, and limits.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a test that panics has failed"
)]

mod faults;
mod kills;
mod limits;
mod phases;
mod power;
mod probe;
mod scene;
mod sectors;
pub(crate) mod stalls;
mod stopping;
mod traps;
pub(crate) mod volume;

use kit::support::program::{Run, sternpost};
use kit::support::server::Server;
use kit::{Size, skip};

use volume::Volume;

/// Verifies the data directory of a server that does not run; panics if anything is wrong with it.
fn verify(server: &Server, context: &dyn std::fmt::Display) {
    let ended = sternpost("verify").arg(server.data()).run();
    assert!(ended.status.success(), "{context}: {}\n{}", ended.stderr, server.log());
}

/// A volume, or `None` and a skipped test if the machine does not allow one.
fn volume(create: impl FnOnce() -> Result<Volume, String>) -> Option<Volume> {
    create().inspect_err(|why| skip(&format!("it needs root and a loop device: {why}"))).ok()
}

/// The same for a test that does not run at the small size.
pub(crate) fn volume_unless_small(create: impl FnOnce() -> Result<Volume, String>) -> Option<Volume> {
    if Size::chosen() == Size::Small {
        skip("it needs STERNPOST_TEST_SIZE=long");
        return None;
    }
    volume(create)
}
