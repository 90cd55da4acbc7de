//! Decides when to drop kept history, the versions retained after a compaction, and which.
//!
//! For `storage`; no stable API.

mod busiest_range;
mod rule;
mod version_rule;

pub use busiest_range::{BusyRange, NamedBytes, busiest};
pub use rule::{Demand, KeptHistoryRule, Shortfall, age_step, default_limit};
pub use version_rule::{Fate, VersionRule};

/// The two kinds of old versions, in the order in which they are dropped. Dropping a key range's `Deleted` versions
/// below a revision also drops its `Replaced` versions below that revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OldVersions {
    /// Versions that a put has replaced.
    Replaced,
    /// Deletions, and the last version before each.
    Deleted,
}

/// The stored bytes of kept history, by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeptBytes {
    /// The bytes of replaced versions.
    pub replaced: u64,
    /// The bytes of deletions and of the last version before each.
    pub deleted: u64,
}

impl KeptBytes {
    /// The bytes of one kind.
    pub fn of(self, versions: OldVersions) -> u64 {
        match versions {
            OldVersions::Replaced => self.replaced,
            OldVersions::Deleted => self.deleted,
        }
    }

    /// The bytes of both kinds.
    pub fn total(self) -> u64 {
        self.replaced + self.deleted
    }
}

impl std::iter::Sum for KeptBytes {
    fn sum<I: Iterator<Item = KeptBytes>>(all: I) -> KeptBytes {
        all.fold(KeptBytes::default(), |sum, one| KeptBytes {
            replaced: sum.replaced + one.replaced,
            deleted: sum.deleted + one.deleted,
        })
    }
}

/// Why kept history was dropped before its retention was over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LossCause {
    /// The kept history exceeded `HistoryPolicy::bytes_max`.
    Limit,
    /// A write was waiting for space, and dropping kept history freed it.
    WaitingWrite,
    /// A compaction that no apiserver had announced, such as `etcdctl compact`, erased the kept history below it.
    Compaction,
    /// The store tracked too many key ranges whose kept history was dropped, so it merged two of them into the range of
    /// their common prefix. The other keys with that prefix lost their kept history too.
    Join,
}
