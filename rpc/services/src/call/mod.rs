//! The duties that every call has.

pub(crate) mod counting;
pub(crate) mod inline_reads;
mod no_space;
pub(crate) mod undo_log;
pub(crate) mod undo_size;
mod write_reply;
