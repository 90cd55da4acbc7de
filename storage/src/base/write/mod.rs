//! Changes of base: flush, sweep and carry.

pub(super) mod carry;
pub(super) mod flush;
pub(super) mod key_rows;
pub(super) mod sweep;
pub(super) mod value_rows;
