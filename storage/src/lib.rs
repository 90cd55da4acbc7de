//! Sternpost's MVCC store on redb: an internal crate, whose exports may change in any release.
//!
//! It exports all that the server, its tools and the tests need. Programs use the crate `sternpost`, which selects the
//! library's API from these names, and whose front page follows.
#![doc = include_str!("front_page.md")]

#[macro_use]
mod testing;

mod db;
pub mod dir;
mod engine;
pub mod fs;
#[cfg(any(test, fuzzing))]
pub mod fuzz_tests;
mod keyspace;
mod locks;
mod memtable;
mod model;
mod mvcc;
mod offline;
pub mod shell;
#[cfg(test)]
mod tests;
pub mod upgrade;
pub mod wal;

pub use keyspace::typed;
pub use model::access;

/// The type of keys and values in replies.
#[doc(no_inline)]
pub use bytes::Bytes;

pub use db::Lost;
pub use db::copy::transfer::StatePieces;
pub use engine::fingerprints::Fingerprint;
pub use engine::slow_writes::SlowWrites;
pub use engine::watch::{Event, LargeRevision, RevisionReader, StartAt, WatchMessage, WatchSpec, WatchStream};
pub use engine::watchdog::DiskWait;
pub use keyspace::Keyspace;
pub use keyspace::committed::Committed;
pub use keyspace::handles::{MaintenanceHandle, ReplicaHandle, ServerHandle, TestHooks};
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
pub use keyspace::lifecycle::constructors::open_with_wal;
pub use keyspace::lifecycle::open_error::OpenError;
pub use keyspace::maintenance::auto_compaction::AutoCompactionStats;
pub use keyspace::maintenance::erasure::{Erasure, FileKind, Remains};
pub use keyspace::pending::{Pending, block_on};
pub use keyspace::server::change_hold::ChangeHold;
pub use keyspace::server::compaction_prelude::CompactionPrelude;
pub use keyspace::server::key_sizes::{KeySize, KeySizes};
pub use keyspace::server::listing::{Entry, Listing};
pub use keyspace::server::long_listing::ListingRest;
pub use keyspace::server::member::MemberDirectory;
pub use keyspace::server::member_checks::KeySample;
pub use keyspace::server::on_behalf::OnBehalf;
pub use model::change::{Change, ChangeKind};
pub use model::env::{Clock, Entropy, SystemClock, SystemEntropy};
pub use model::error::Error;
pub use model::error_kind::ErrorKind;
pub use model::history::{HistoryErasure, HistoryGap, HistoryLoss, HistoryPolicy, LossCause};
pub use model::io_cause::IoCause;
pub use model::manual_clock::ManualClock;
pub use model::meters::{Counter, Histogram, Meters, WalMeters};
pub use model::metrics::{Distribution, MemtableSize, Metrics, Sweep, Watches, Written};
pub use model::options::{Environment, Options, Tuning};
pub use model::permit::{ReadPermit, ToTheEnd};
pub use model::reply::{
    Alarm, DataLimit, DeleteRangeReply, KeyValue, LeaseGrantReply, LeaseTimeToLive, OpReply, OpenReport, PutReply,
    RangeReply, ScrubStep, Shrunk, Status, TxnReply,
};
pub use model::request::{
    AlarmKind, At, Compare, CompareResult, CompareTarget, Content, DeleteRange, Filters, Key, KeyRange,
    LEASE_TTL_MAX_SECONDS, Op, Put, PutLease, PutValue, RangeEnd, RangeRequest, SortOrder, SortTarget, Txn,
};
pub use model::snapshot::SnapshotInfo;
pub use model::types::{Digest, LeaseId, MemberId, Position, Revision, RevisionPair, WalId, WatchId, WriterId};
pub use mvcc::apply::command::{BUMP_UNIT, COMMAND_BYTES_MAX, LARGE_COMMAND_BYTES_MAX};
pub use mvcc::apply::recovery::{RecoveredState, RevisionBump};
pub use mvcc::apply::replica::{SourceAccess, SourceChange, SourcePut, SourceRecord};
pub use offline::import::{Import, ImportReport, ImportedLease};
pub use offline::salvage::{SalvageReport, salvage, salvage_and_raise};
pub use offline::snapshot::{EtcdMembers, SnapshotFile, SnapshotStream, StoppedEtcd, StoppedMember};
pub use offline::verify::{VerifyReport, verify};
pub use storage_types::SpaceUse;
#[cfg(feature = "failpoints")]
pub use testing::failpoints;
pub use wal::WalRefusal;

/// What an in-place migration needs to read etcd's files.
pub mod migration {
    pub use crate::engine::space::{DataSize, WalKind};
    pub use crate::offline::snapshot::{RecordFault, estimate_import, push_wal_frame, visit_wal};
}

/// The settings and reports of the compactor and the defragmenter, and the figures of a full store.
pub mod upkeep {
    pub use crate::keyspace::maintenance::auto_compaction::settings::{EarlyCompaction, UpkeepEvent, UpkeepSettings};
    pub use crate::keyspace::server::space_use::{RefusedPuts, SpaceByKind};
    pub use crate::model::history::COMPACTOR_KEY;
    pub use crate::mvcc::apply::time::ClockCorrection;
    pub use crate::mvcc::read::times::begins_undated;
}
