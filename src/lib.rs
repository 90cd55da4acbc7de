//! A durable, versioned keyspace with transactions, watches and leases, and an etcd server for tests.
#![doc = include_str!("front_page.md")]
//!
//! # Features
//!
//! The default feature `server` builds the program `sternpost`, and the modules `embed` and `testing`, which run that
//! server within a program or a test. With `default-features = false`, cargo builds the keyspace alone.

#[doc(hidden)]
pub use storage::*;

// The items of the front page. rustdoc would list all of the glob above.
#[doc(inline)]
pub use storage::{
    At, Bytes, COMMAND_BYTES_MAX, Change, ChangeKind, Clock, Compare, CompareResult, CompareTarget, Content,
    DeleteRange, DeleteRangeReply, Entropy, Environment, Error, Event, Filters, HistoryGap, HistoryPolicy, HistoryView,
    Key, KeyRange, KeyValue, Keyspace, KeyspaceBuilder, LARGE_COMMAND_BYTES_MAX, LEASE_TTL_MAX_SECONDS,
    LeaseGrantReply, LeaseId, LeaseTimeToLive, NextBatch, Op, OpReply, OpenError, Options, PastVersion, Pending, Put,
    PutLease, PutReply, PutValue, RangeEnd, RangeReply, RangeRequest, Revision, RevisionPair, SortOrder, SortTarget,
    StartAt, Status, SystemClock, SystemEntropy, Txn, TxnReply, Watch, WatchBatch, WatchId, WatchMessage, WatchSpec,
    WatchStream, fs, server, tools,
};

#[cfg(feature = "server")]
#[doc(inline)]
pub use rpc::{embed, testing};

#[cfg(doctest)]
#[doc = include_str!("../docs/develop/library.md")]
#[doc = include_str!("../docs/develop/embedded-server.md")]
#[doc = include_str!("../docs/develop/test-tools.md")]
struct ProgramsInDocs;
