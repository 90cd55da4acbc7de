//! Watches, both up to date and behind.

use super::*;

mod catch_up_cost;
mod catch_up_model;
mod catching_up;
mod large_events;
mod small_steps;
mod watching;
