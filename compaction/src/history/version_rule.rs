//! The rule that decides what a compaction keeps of each old version. A server gives one to its store.

use std::fmt::Debug;
use std::sync::Arc;

/// What stays of a version once a compaction has made it unreadable for etcd's calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The version stays as kept history.
    Kept,
    /// Its key, revision and version triple stay, and its value does not.
    KeptWithoutValue,
    /// Nothing stays. If an older version of the key stays, so does this one, without its value. Otherwise a read at
    /// its revision would find that older version.
    Dropped,
}

/// A pure function of one version. Reads of kept history and the sweep both ask it, and must get the same answer.
pub trait VersionRule: Debug + Send + Sync {
    /// Identifies the rule. Rules that decide differently have different ids, and no id is 0. When the id changes, the
    /// sweep reads all kept history again.
    fn id(&self) -> u64;

    /// Rebuilds the rule that had `id`. After a restart with other settings, it applies until the next compaction.
    fn earlier(&self, id: u64) -> Arc<dyn VersionRule>;

    /// The fate of an old put. `is_encrypted_later` says that a later version of its key is encrypted.
    fn fate(&self, key: &[u8], value: &[u8], is_encrypted_later: bool) -> Fate;

    /// True for a value that is encrypted.
    fn is_encrypted(&self, value: &[u8]) -> bool;

    /// True for a value that the rule does not recognise. Reads of kept history would be incomplete without it.
    fn is_foreign(&self, value: &[u8]) -> bool;
}
