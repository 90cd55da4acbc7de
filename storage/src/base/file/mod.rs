//! The edge to redb: the file below it, the checks of its pages, its errors and panics, and the pace of background work.

pub(super) mod backend;
mod checksums;
pub(super) mod errors;
pub(super) mod guard;
pub(crate) mod pacer;
mod page;
pub(crate) mod panics;
pub(crate) mod verdict;
mod xxh3;
