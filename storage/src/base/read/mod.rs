//! Reads of base: by key, by range and by revision.

pub(super) mod backward_reader;
pub(super) mod index_extract;
pub(super) mod old_versions;
pub(super) mod pieces;
pub(super) mod scan;
