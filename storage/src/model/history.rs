//! Kept history, the versions that outlive a compaction: how much of it is kept, and where it has gaps.

use std::sync::Arc;
use std::time::Duration;

pub use compaction::history::LossCause;
pub(crate) use compaction::history::{Fate, KeptBytes, OldVersions, VersionRule};

use crate::model::key_cover::KeyCover;
use crate::model::request::{Key, KeyRange};
use crate::model::types::Revision;

/// The key by which apiservers agree who compacts.
pub const COMPACTOR_KEY: &[u8] = b"compact_rev_key";
/// A flush compares each key with every gap. Beyond this number, forgotten ranges are joined.
pub(crate) const GAPS_MAX: usize = 256;

/// The keys of which a server's rule has dropped a foreign value, each with the revision that ended the last one.
pub(crate) type DroppedKeys = KeyCover<1024>;

/// Which compacted versions a keyspace keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryPolicy {
    /// A version stays this long after it was replaced or deleted.
    pub retention: Duration,
    /// The bytes of kept history above which some of it is dropped. `None` means an eighth of the data limit. With
    /// compressed values it means more, as long as current values and kept history fill at most three quarters of the
    /// limit.
    pub bytes_max: Option<u64>,
    /// Keys with these prefixes have no kept history.
    pub skip: Vec<Key>,
}

impl HistoryPolicy {
    /// Keeps the compacted versions of all keys for this long, within the default for `bytes_max`.
    pub fn new(retention: Duration) -> HistoryPolicy {
        HistoryPolicy { retention, bytes_max: None, skip: Vec::new() }
    }
}

/// Keys whose kept history begins above the oldest retained revision. They are *excluded* (skipped or forgotten), or
/// their oldest versions were *evicted* to free space.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryGap {
    /// The keys.
    pub range: KeyRange,
    /// The lowest revision at which they can be read.
    pub begins: Revision,
    pub(crate) kind: GapKind,
}

/// Why the keys of a gap lack their older versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GapKind {
    /// The policy skips the keys, or a `Forget` has named them.
    Excluded,
    /// Kept history lacked space, and these keys took the most.
    Evicted,
    /// The same, but only replaced versions were evicted. A deleted key can still be restored.
    EvictedExceptDeletions,
}

impl HistoryGap {
    /// The gap of skipped or forgotten keys.
    pub(crate) fn excluded(range: KeyRange, begins: Revision) -> HistoryGap {
        HistoryGap { range, begins, kind: GapKind::Excluded }
    }

    /// The gap that an eviction of these versions leaves.
    pub(crate) fn evicted(range: KeyRange, begins: Revision, versions: OldVersions) -> HistoryGap {
        let kind = match versions {
            OldVersions::Replaced => GapKind::EvictedExceptDeletions,
            OldVersions::Deleted => GapKind::Evicted,
        };
        HistoryGap { range, begins, kind }
    }

    /// True if the keys lost their older versions because they took the most space.
    pub fn is_evicted(&self) -> bool {
        self.kind != GapKind::Excluded
    }

    /// True if the keys lost only replaced versions. Each deletion above the oldest retained revision is still there,
    /// with its last version.
    pub fn keeps_deletions(&self) -> bool {
        self.kind == GapKind::EvictedExceptDeletions
    }

    /// The most valuable versions that the gap lacks.
    pub(crate) fn lacks(&self) -> OldVersions {
        match self.kind {
            GapKind::EvictedExceptDeletions => OldVersions::Replaced,
            GapKind::Excluded | GapKind::Evicted => OldVersions::Deleted,
        }
    }
}

/// The lowest readable revision of each key.
#[derive(Clone, Debug, Default)]
pub(crate) struct OldestRetained {
    pub(crate) of_all_keys: Revision,
    pub(crate) gaps: Vec<HistoryGap>,
}

impl OldestRetained {
    /// The same revision for all keys.
    pub(crate) fn even(oldest_retained: Revision) -> OldestRetained {
        OldestRetained { of_all_keys: oldest_retained, gaps: Vec::new() }
    }

    /// The revision below which the key has no kept history at all.
    pub(crate) fn of(&self, key: &[u8]) -> Revision {
        let gaps = self.gaps.iter().filter(|gap| !gap.keeps_deletions() && gap.range.contains(key));
        gaps.map(|gap| gap.begins).fold(self.of_all_keys, Revision::max)
    }

    /// The revision from which on the key has all its versions.
    pub(crate) fn complete_from(&self, key: &[u8]) -> Revision {
        self.gaps
            .iter()
            .filter(|gap| gap.range.contains(key))
            .map(|gap| gap.begins)
            .fold(self.of_all_keys, Revision::max)
    }
}

/// A server's rule for old versions, as the sweep applies it.
#[derive(Clone, Debug)]
pub(crate) struct SweepRule {
    pub(crate) rule: Arc<dyn VersionRule>,
    /// True while a member that has started cannot read a file that the rule has changed. A value that must go then leaves
    /// a gap, and all other versions stay stored.
    pub(crate) is_provisional: bool,
    /// The last routine compaction, unless the rule is provisional. A version that ended later is not dropped, although
    /// it may lose its value.
    pub(crate) drops_upto: Revision,
}

/// True if readers of the past must learn that this value is dropped.
pub(crate) fn is_missed(rule: &dyn VersionRule, key: &[u8], value: &[u8]) -> bool {
    key != COMPACTOR_KEY && rule.is_foreign(value)
}

/// The revisions that were compacted only to forget some keys. The others keep their history until the next compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SparedSpan {
    pub(crate) behind: Revision,
    pub(crate) upto: Revision,
}

impl SparedSpan {
    /// The later of two spans, or both as one if no routine compaction lies between them.
    pub(crate) fn then(self, later: SparedSpan) -> SparedSpan {
        if later.upto <= self.upto {
            return self;
        }
        let is_adjacent = later.behind <= self.upto;
        SparedSpan { behind: if is_adjacent { self.behind } else { later.behind }, upto: later.upto }
    }
}

/// A compaction that was not routine, and has dropped kept history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryErasure {
    /// The revision at which kept history began afterwards.
    pub below: Revision,
    /// When it happened, in milliseconds since 1970.
    pub time_ms: u64,
}

/// Kept history that was dropped before its retention was over.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryLoss {
    /// The keys: one key, a prefix, or all.
    pub range: KeyRange,
    /// Their kept history is complete only from this revision on.
    pub below: Revision,
    /// The stored bytes that were dropped for their space; 0 for the other causes.
    pub bytes: u64,
    /// True if the last versions of deleted keys were dropped, and not only replaced versions.
    pub has_deletions: bool,
    /// Why.
    pub cause: LossCause,
}
