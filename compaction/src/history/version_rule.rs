//! The rule that decides what a compaction keeps of each old version. The server implements it, and the store calls it.

use std::fmt::Debug;
use std::sync::Arc;

/// What stays of a version once a compaction has made it unreadable for etcd's calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The version stays as kept history.
    Kept,
    /// The version's key, `create_revision`, `mod_revision` and `version` stay, and its value is removed.
    KeptWithoutValue,
    /// The version is deleted. The exception is a key of which an older version stays: this version then stays too,
    /// without its value, because a read at its revision would otherwise return the older version.
    Dropped,
}

/// Decides whether a compacted version stays as kept history. The answer must depend only on the arguments, because
/// reads of kept history and the sweep, which deletes compacted versions, both ask the rule and must agree.
pub trait VersionRule: Debug + Send + Sync {
    /// Identifies the rule. Rules that decide differently have different ids, and no id is 0. When the id changes, the
    /// sweep reads all kept history again.
    fn id(&self) -> u64;

    /// Rebuilds the earlier rule whose id is `id`. After a restart with other settings, the store keeps using that
    /// earlier rule until the next compaction.
    fn earlier(&self, id: u64) -> Arc<dyn VersionRule>;

    /// Decides what stays of a compacted put of `value` to `key`. `is_encrypted_later` is true if a later version of
    /// `key` is encrypted, so that the rule can remove a plaintext value from before the encryption.
    fn fate(&self, key: &[u8], value: &[u8], is_encrypted_later: bool) -> Fate;

    /// True if `value` is encrypted.
    fn is_encrypted(&self, value: &[u8]) -> bool;

    /// True if the rule does not recognise the format of `value`, such as a value that is no Kubernetes object. If such
    /// a value is dropped, readers of kept history are told that their result is incomplete.
    fn is_foreign(&self, value: &[u8]) -> bool;
}
