//! Reads what people type: the numbers, durations and sizes in flags and commands, and the files that they edit.

mod amount;
pub mod duration;
pub mod flag;
pub mod number;
pub mod size;
mod typed_file;

pub use typed_file::{TypedFile, TypedFileError};
