//! What the tests share. It knows the product only from outside, so a planted fault cannot reach it.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a test that panics has failed"
)]

#[cfg(feature = "support")]
mod busy_threads;
#[cfg(feature = "pki")]
pub mod chains;
pub mod fuzz;
#[cfg(feature = "model")]
pub mod model;
#[cfg(feature = "pki")]
pub mod pki;
mod replay;
mod rng;
mod settings;
#[cfg(feature = "support")]
pub mod support;
#[cfg(feature = "model")]
pub mod wire;

#[cfg(feature = "support")]
pub use busy_threads::while_threads_are_busy;
pub use replay::replay_command;
pub use rng::Rng;
pub use settings::{Size, seed, size, skip};
