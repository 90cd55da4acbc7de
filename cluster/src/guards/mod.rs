//! The checks before each automatic step that admits, stops, replaces or overwrites a member.
//!
//! The server and the simulation both decide here. Only [`defect`] and [`last_copy`] touch files.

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
