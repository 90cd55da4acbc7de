//! A durable MVCC keyspace on redb, with transactions, watches and leases.
#![doc = include_str!("front_page.md")]

#[macro_use]
mod testing;

// The documentation shows `access` and `log` within `server`.
#[cfg_attr(doc, doc(hidden))]
pub mod access;
mod api;
mod apply;
mod base;
// For the crates of the server; it promises no stable API.
#[doc(hidden)]
pub mod data_dir;
mod engine;
pub mod fs;
mod keyspace;
mod locks;
#[cfg_attr(doc, doc(hidden))]
pub mod log;
mod meters;
#[doc(hidden)]
pub mod migration;
mod offline;
mod read;
mod recent;
pub mod server;
#[doc(hidden)]
pub mod shell;
mod snapshot;
#[cfg(test)]
mod tests;
pub mod tools;
pub mod typed;
#[doc(hidden)]
pub mod upkeep;
mod watch;

/// The type of keys and values in replies.
#[doc(no_inline)]
pub use bytes::Bytes;

pub use api::change::{Change, ChangeKind};
pub use api::env::{Clock, Entropy, SystemClock, SystemEntropy};
pub use api::error::Error;
pub use api::error_kind::ErrorKind;
pub use api::history::{HistoryGap, HistoryPolicy};
pub use api::options::{Environment, Options};
pub use api::reply::{
    DeleteRangeReply, KeyValue, LeaseGrantReply, LeaseTimeToLive, OpReply, PutReply, RangeReply, Status, TxnReply,
};
pub use api::request::{
    At, Compare, CompareResult, CompareTarget, Content, DeleteRange, Filters, Key, KeyRange, LEASE_TTL_MAX_SECONDS, Op,
    Put, PutLease, PutValue, RangeEnd, RangeRequest, SortOrder, SortTarget, Txn,
};
pub use api::types::{LeaseId, Revision, RevisionPair, WatchId};
pub use apply::command::{BUMP_UNIT, COMMAND_BYTES_MAX, LARGE_COMMAND_BYTES_MAX};
pub use engine::watchdog::DiskWait;
pub use keyspace::Keyspace;
pub use keyspace::kept_history::history_view::{HistoryView, PastVersion};
pub use keyspace::library::renewing_lease::RenewingLease;
pub use keyspace::library::scan::{Scan, ScanStream};
pub use keyspace::library::single_watch::{NextBatch, Watch, WatchBatch};
pub use keyspace::library::transaction::{BoxError, PendingTransaction, Transaction, TransactionReply};
pub use keyspace::library::transaction_scan::TransactionScan;
pub use keyspace::library::update::{Update, UpdateError, UpdateReply};
pub use keyspace::library::watch_iter::WatchIter;
pub use keyspace::library::write_permit::WritePermit;
pub use keyspace::lifecycle::builder::KeyspaceBuilder;
pub use keyspace::lifecycle::open_error::OpenError;
pub use keyspace::maintenance::auto_compaction::AutoCompactionStats;
pub use keyspace::pending::Pending;
#[doc(hidden)]
pub use keyspace::pending::block_on;
pub use keyspace::server::key_sizes::{KeySize, KeySizes};
#[doc(inline)]
pub use log::WalRefusal;
pub use watch::{Event, StartAt, WatchMessage, WatchSpec, WatchStream};

// These have their own pages in the documentation.
#[doc(hidden)]
pub use {server::*, tools::*};

#[cfg(feature = "failpoints")]
pub use testing::failpoints;
