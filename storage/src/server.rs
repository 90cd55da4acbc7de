//! The parts that a server builds on: users, members of a cluster, metrics, and reads within a budget.
//!
//! A program that embeds a keyspace needs none of them. Each is also exported from the crate's root.

#[doc(inline)]
pub use crate::{access, wal};
#[doc(inline)]
pub use storage_types::SpaceUse;

pub use crate::db::copy::transfer::StatePieces;
pub use crate::engine::fingerprints::Fingerprint;
pub use crate::engine::slow_writes::SlowWrites;
pub use crate::engine::watch::{LargeRevision, RevisionReader};
pub use crate::keyspace::committed::Committed;
pub use crate::keyspace::handles::{MaintenanceHandle, ReplicaHandle, ServerHandle, TestHooks};
pub use crate::keyspace::lifecycle::formats::OlderFormat;
pub use crate::keyspace::server::change_hold::ChangeHold;
pub use crate::keyspace::server::listing::{Entry, Listing};
pub use crate::keyspace::server::long_listing::ListingRest;
pub use crate::keyspace::server::member::MemberDirectory;
pub use crate::keyspace::server::member_checks::KeySample;
pub use crate::keyspace::server::on_behalf::OnBehalf;
pub use crate::model::history::{HistoryLoss, LossCause};
pub use crate::model::metrics::{Distribution, MemtableSize, Metrics, Sweep, Watches, Written};
pub use crate::model::options::Tuning;
pub use crate::model::permit::{ReadPermit, ToTheEnd};
pub use crate::model::reply::{Alarm, DataLimit, ScrubStep};
pub use crate::model::request::AlarmKind;
pub use crate::model::types::{Digest, MemberId, Position, WalId, WriterId};
pub use crate::offline::snapshot::{EtcdMembers, StoppedEtcd, StoppedMember};
