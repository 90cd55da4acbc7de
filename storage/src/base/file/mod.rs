//! The database file below redb: its storage backend, its errors, and the pace of its writes.

pub(super) mod backend;
pub(super) mod errors;
pub(crate) mod pacer;
pub(crate) mod panics;
