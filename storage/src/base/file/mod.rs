//! The edge to redb: the file below it, its errors and panics, and the pace of background work.

pub(super) mod backend;
pub(super) mod errors;
pub(crate) mod pacer;
pub(crate) mod panics;
