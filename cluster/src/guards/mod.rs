//! The safety checks that run before the cluster automatically admits, stops, replaces or overwrites a member.
//!
//! The server and the simulation both use these checks. Only [`defect`] and [`last_copy`] touch files.
//!
//! An automatic repair must pass three checks:
//!
//! - [`identity`]: the other side is the member that was meant, and not a stranger at its address.
//! - [`defect`] and [`last_copy`]: files that may be the last copy of a write are kept.
//! - [`quorum`]: the other members can do without this one.
//!
//! The other modules choose an action:
//!
//! - [`verdict`]: which member is wrong when states differ.
//! - [`health`]: when a member stalls, raises NOSPACE or transfers the leadership.
//! - [`reluctant`]: which members avoid the leadership.
//! - [`renewal`]: whom a member asks to renew a lease.

pub mod defect;
pub mod health;
pub mod identity;
pub mod last_copy;
pub mod quorum;
pub mod reluctant;
pub mod renewal;
#[cfg(test)]
mod tests;
pub mod verdict;
