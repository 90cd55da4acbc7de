//! Watches, both up to date and behind.

use super::*;

mod catching_up;
mod large_events;
mod small_steps;
mod watching;
