//! The engine: a queue of commands, one thread that commits them, one that keeps base up to date.

pub(crate) mod budget;
mod carrying;
pub(crate) mod committer;
mod counting;
mod deciding;
pub(crate) mod floor;
mod following;
pub(crate) mod holds;
pub(crate) mod lease_clock;
pub(crate) mod maintenance;
pub(crate) mod pace;
pub(crate) mod queue;
mod relief;
pub(crate) mod requests;
pub(crate) mod rewrite;
pub(crate) mod scrub;
pub(crate) mod shared;
pub(crate) mod space;
pub(crate) mod spotting;
mod yielding;
