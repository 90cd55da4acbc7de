//! Opening a keyspace, replaying its WAL, monitoring its files while it is open, and closing it.
//!
//! An open (`open.rs`) replays the WAL from the position that the database file has reached (`replay.rs`). A torn last
//! frame was never acknowledged, and is cut off. Any other corruption of unflushed frames stops the start, and so does
//! a WAL that ends before its recorded end (`wal_end.rs`). Repairs wait in memory until the replay has succeeded, so a
//! refused start repairs nothing; `fs/deferred.rs` lists the three writes that come earlier.
//! `docs/design/durability.md` describes every case.
//!
//! While the keyspace is open, the monitor thread (`monitor.rs`) records the WAL's end, and checks for deleted files.
//! The WAL repairs itself (`wal/local/repair.rs`). Without its directory the keyspace fails, but stays readable.

pub(crate) mod builder;
mod close;
pub(crate) mod constructors;
pub(crate) mod monitor;
pub(crate) mod open;
pub(crate) mod open_error;
pub(crate) mod replay;
mod simulated;
pub(crate) mod stalls;
mod test_hooks;
pub(crate) mod timers;
pub(crate) mod wal_end;
