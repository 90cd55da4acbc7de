//! The calls that a program uses in process: scans, optimistic updates and transactions, single watches, renewing leases.
//!
//! All of them are built on the core calls in the folder above.

pub(crate) mod key_turns;
pub(crate) mod renewing_lease;
pub(crate) mod retrying;
pub(crate) mod scan;
pub(crate) mod scan_pages;
mod single_keys;
pub(crate) mod single_watch;
pub(crate) mod transaction;
pub(crate) mod transaction_scan;
pub(crate) mod update;
pub(crate) mod watch_iter;
pub(crate) mod write_permit;
