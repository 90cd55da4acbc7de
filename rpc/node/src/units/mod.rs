//! One grammar for the numbers, durations and sizes in flags and commands.

mod amount;
pub(crate) mod duration;
pub(crate) mod number;
pub(crate) mod size;
