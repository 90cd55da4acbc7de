//! The engine: a queue of commands, one thread that commits them, one that keeps base up to date.

pub(crate) mod commit;
pub(crate) mod corruption;
pub(crate) mod fingerprints;
pub(crate) mod history_losses;
pub(crate) mod lease_checkpoints;
pub(crate) mod lease_clock;
pub(crate) mod maintain;
mod meter_updates;
pub(crate) mod pauses;
pub(crate) mod pins;
pub(crate) mod queue;
pub(crate) mod retention;
mod running_lists;
pub(crate) mod sequencer;
pub(crate) mod shared;
pub(crate) mod slow_writes;
pub(crate) mod space;
pub(crate) mod watchdog;
