//! The server's background tasks: the backup, the scrub, and the logs and metrics of the store's own maintenance.
//!
//! The store never logs, and knows nothing of Prometheus. So most tasks here poll the keyspace or receive its events,
//! and turn those into log lines and metrics. This crate does not decide when to compact, defragment or scrub: those
//! rules are in the crate `compaction`, and `storage` does the work.
//!
//! | module | task |
//! |---|---|
//! | `compactor` | starts the keyspace's automatic compaction and defragmentation, and logs and counts their events |
//! | `defragment` | runs a defragmentation that a client has asked for; logs and counts every defragmentation |
//! | `scrub` | drives the scrub, which slowly reads all stored data to find corruption |
//! | `backup` | writes the continuous backup, with the crate `backup` |
//! | `full_store` | finds the cause of a full store; `largest_prefix` names the keys that fill it |
//! | `report` | logs alarms, compactions, slow writes and fsyncs, clock steps, and losses of kept history |
//! | `kept_history` | logs when kept history is why a compaction or a defragmentation has freed little |
//! | `corruption` | logs that the database file is corrupt, and announces it, so that a member resyncs |
//! | `disk_stall` | logs that the disk is stalled or refuses the WAL |
//! | `read_ahead` | reads the database file once after a start, to fill the page cache |

#![allow(missing_docs, reason = "an internal crate without a stable API")]

pub mod backup;
pub mod compactor;
pub mod corruption;
pub mod defragment;
pub mod disk_stall;
pub mod full_store;
mod kept_history;
mod largest_prefix;
pub mod read_ahead;
pub mod report;
pub mod scrub;
