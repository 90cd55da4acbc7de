//! A durable MVCC keyspace on redb, with transactions, watches and leases.
#![doc = include_str!("front_page.md")]

#[macro_use]
mod testing;

mod db;
// For the crates of the server; it promises no stable API.
#[doc(hidden)]
pub mod dir;
mod engine;
pub mod fs;
mod keyspace;
mod locks;
mod memtable;
#[doc(hidden)]
pub mod migration;
mod model;
mod mvcc;
mod offline;
pub mod server;
#[doc(hidden)]
pub mod shell;
#[cfg(test)]
mod tests;
pub mod tools;
#[doc(hidden)]
pub mod upkeep;
#[cfg_attr(doc, doc(hidden))]
pub mod wal;

pub use keyspace::typed;
#[doc(hidden)]
pub use model::access;

/// The type of keys and values in replies.
#[doc(no_inline)]
pub use bytes::Bytes;

pub use engine::watch::{Event, StartAt, WatchMessage, WatchSpec, WatchStream};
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
pub use model::change::{Change, ChangeKind};
pub use model::env::{Clock, Entropy, SystemClock, SystemEntropy};
pub use model::error::Error;
pub use model::error_kind::ErrorKind;
pub use model::history::{HistoryGap, HistoryPolicy};
pub use model::options::{Environment, Options};
pub use model::reply::{
    DeleteRangeReply, KeyValue, LeaseGrantReply, LeaseTimeToLive, OpReply, PutReply, RangeReply, Status, TxnReply,
};
pub use model::request::{
    At, Compare, CompareResult, CompareTarget, Content, DeleteRange, Filters, Key, KeyRange, LEASE_TTL_MAX_SECONDS, Op,
    Put, PutLease, PutValue, RangeEnd, RangeRequest, SortOrder, SortTarget, Txn,
};
pub use model::types::{LeaseId, Revision, RevisionPair, WatchId};
pub use mvcc::apply::command::{BUMP_UNIT, COMMAND_BYTES_MAX, LARGE_COMMAND_BYTES_MAX};
#[doc(inline)]
pub use wal::WalRefusal;

// These have their own pages in the documentation.
#[doc(hidden)]
pub use {server::*, tools::*};

#[cfg(feature = "failpoints")]
pub use testing::failpoints;
