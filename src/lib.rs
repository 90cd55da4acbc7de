//! A durable, versioned keyspace with transactions, watches and leases, and an etcd server for tests.
#![doc = include_str!("front_page.md")]
//!
//! # Features
//!
//! The default feature `server` builds the program `sternpost`, and the modules `embed` and `testing`, which run that
//! server within a program or a test. With `default-features = false`, cargo builds the keyspace alone.
//!
//! The default feature `json` adds JSON as the encoding of [`typed`] objects.

#[doc(inline)]
pub use storage::{
    BoxError, Bytes, COMMAND_BYTES_MAX, Clock, Compare, DeleteRange, Error, ErrorKind, Event, HistoryPolicy, IoCause,
    KeyValue, Keyspace, KeyspaceBuilder, LeaseId, ManualClock, OpenError, Options, Pending, Put, RangeRequest,
    RenewingLease, Revision, Scan, Transaction, TransactionScan, Txn, UpdateError, UpdateReply, Watch, WatchSpec,
    WritePermit, fs, typed,
};

#[cfg(feature = "server")]
#[doc(inline)]
pub use ::server::{embed, testing};

/// The parts of a request, as in etcd's API, and their limits. The constructors of [`Put`] and [`Txn`] need none of them.
pub mod request {
    #[doc(inline)]
    pub use storage::{
        At, CompareResult, CompareTarget, Content, Filters, Key, KeyRange, LARGE_COMMAND_BYTES_MAX,
        LEASE_TTL_MAX_SECONDS, Op, PutLease, PutValue, RangeEnd, SortOrder, SortTarget, StartAt, WatchId,
    };
}

/// What the calls return: replies, futures and iterators. A program seldom needs their names.
pub mod reply {
    #[doc(inline)]
    pub use storage::{
        Change, ChangeKind, DeleteRangeReply, LeaseGrantReply, LeaseTimeToLive, NextBatch, OpReply, PendingTransaction,
        PutReply, RangeReply, RevisionPair, ScanStream, TransactionReply, TxnReply, Update, WatchBatch, WatchIter,
    };
}

/// Reads of compacted versions; see [`Keyspace::history`].
pub mod kept_history {
    #[doc(inline)]
    pub use storage::{HistoryGap, HistoryView, PastVersion, ReadPermit, ToTheEnd};
}

/// The status of a keyspace, its snapshots, and the reports of its maintenance.
pub mod maintenance {
    #[doc(inline)]
    pub use storage::{
        Alarm, AlarmKind, AutoCompactionStats, Digest, DiskWait, Erasure, EtcdMembers, FileKind, MemberId, OpenReport,
        Position, Remains, Shrunk, SnapshotStream, Status, WalRefusal,
    };
}

/// What a test may replace in a keyspace; see [`KeyspaceBuilder::environment`].
pub mod environment {
    #[doc(inline)]
    pub use storage::{Entropy, Environment, SystemClock, SystemEntropy, Tuning};
}

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
#[doc = include_str!("../docs/develop/library.md")]
#[doc = include_str!("../docs/develop/embedded-server.md")]
#[doc = include_str!("../docs/develop/test-tools.md")]
struct ProgramsInDocs;
