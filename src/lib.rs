//! A durable, versioned keyspace with transactions, watches and leases, and an etcd server for tests.
#![doc = include_str!("front_page.md")]
//!
//! # Features
//!
//! The default feature `server` builds the program `sternpost`, and the modules `embed` and `testing`, which run that
//! server within a program or a test. With `default-features = false`, cargo builds the keyspace alone.
//!
//! The default feature `json` adds JSON as the encoding of [`typed`] objects.

#[doc(hidden)]
pub use storage::*;

// The items of the front page. rustdoc would list all of the glob above.
#[doc(inline)]
pub use storage::{
    At, AutoCompactionStats, BoxError, Bytes, COMMAND_BYTES_MAX, Change, ChangeKind, Clock, Compare, CompareResult,
    CompareTarget, Content, DeleteRange, DeleteRangeReply, DiskWait, Entropy, Environment, Error, ErrorKind, Event,
    Filters, HistoryGap, HistoryPolicy, HistoryView, Key, KeyRange, KeyValue, Keyspace, KeyspaceBuilder,
    LARGE_COMMAND_BYTES_MAX, LEASE_TTL_MAX_SECONDS, LeaseGrantReply, LeaseId, LeaseTimeToLive, NextBatch, Op, OpReply,
    OpenError, Options, PastVersion, Pending, PendingTransaction, Put, PutLease, PutReply, PutValue, RangeEnd,
    RangeReply, RangeRequest, RenewingLease, Revision, RevisionPair, Scan, ScanStream, SortOrder, SortTarget, StartAt,
    Status, SystemClock, SystemEntropy, Transaction, TransactionReply, TransactionScan, Txn, TxnReply, Update,
    UpdateError, UpdateReply, Watch, WatchBatch, WatchId, WatchIter, WatchMessage, WatchSpec, WatchStream, WritePermit,
    fs, server, tools, typed,
};

#[cfg(feature = "server")]
#[doc(inline)]
pub use ::server::{embed, testing};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
#[doc = include_str!("../docs/develop/library.md")]
#[doc = include_str!("../docs/develop/embedded-server.md")]
#[doc = include_str!("../docs/develop/test-tools.md")]
struct ProgramsInDocs;
