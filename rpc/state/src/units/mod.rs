//! One grammar for the numbers, durations and sizes in flags and commands.

mod amount;
pub mod duration;
pub mod number;
pub mod size;
