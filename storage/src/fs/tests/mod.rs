//! The file systems, checked against what their traits promise.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests may panic")]

mod ballast;
mod both;
mod folders;
mod sim;
mod tape;
