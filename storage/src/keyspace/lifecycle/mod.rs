//! Opening a keyspace, replaying its WAL, and the threads that watch over it while it is open.

pub(crate) mod builder;
mod close;
mod constructors;
pub(crate) mod formats;
pub(crate) mod log_end;
pub(crate) mod monitor;
pub(crate) mod open;
pub(crate) mod open_error;
pub(crate) mod replay;
mod simulated;
pub(crate) mod stalls;
mod test_hooks;
pub(crate) mod timers;
