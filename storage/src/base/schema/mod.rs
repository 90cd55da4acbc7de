//! The tables of base and the bytes of their rows.

pub(crate) mod access_rows;
pub(crate) mod hollow_versions;
pub(super) mod kept_history;
pub(super) mod layout;
pub(super) mod meta;
pub(super) mod rows;
pub(super) mod small_tables;
pub(super) mod tables;
pub(super) mod value_files;
