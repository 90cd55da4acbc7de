//! Requests, replies, errors and options: plain data.
//!
//! `env.rs` defines the clock and the source of random numbers. No other file of the crate reads the system's clock.

pub mod access;
pub(crate) mod change;
pub(crate) mod change_ref;
pub(crate) mod change_selection;
mod constructors;
pub(crate) mod env;
pub(crate) mod error;
pub(crate) mod error_kind;
pub(crate) mod fields;
pub(crate) mod history;
pub(crate) mod io_cause;
pub(crate) mod key_cover;
pub(crate) mod manual_clock;
pub(crate) mod meters;
pub(crate) mod metrics;
mod operation_list;
pub(crate) mod options;
pub(crate) mod permit;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod snapshot;
mod txn_builder;
pub(crate) mod types;
