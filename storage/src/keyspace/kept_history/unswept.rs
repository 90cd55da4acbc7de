//! Applies a server's `VersionRule` to the old versions that the sweep has not visited yet.
//!
//! A compaction replies before the sweep begins, and the sweep waits for a flush. Meanwhile a reader must not get what
//! the rule does not keep. So it works out for itself what `db/write/fates.rs` will do with a key.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::locks::lock;
use crate::model::error::Error;
use crate::model::history::{Fate, VersionRule};
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::read::{FoundVersion, Sources};

/// The memory for remembered keys, in bytes. Beyond it, all are forgotten.
const REMEMBERED_BYTES_MAX: usize = 8 << 20;
const ENTRY_BYTES: usize = 128;

/// The rule, as one view of the kept history applies it.
#[derive(Debug)]
pub(super) struct RuleInView {
    pub(super) rule: Arc<dyn VersionRule>,
    /// The sweep has applied the rule up to this revision.
    pub(super) cursor: Revision,
    pub(super) compacted: Revision,
    /// As in `SweepRule`.
    pub(super) drops_upto: Revision,
}

/// What the sweep will do with the old versions of one key.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KeyFate {
    /// It will delete this version and all older ones.
    dropped_upto: Option<RevisionPair>,
    /// The newest encrypted version that it will find.
    encrypted_at: Option<RevisionPair>,
}

/// The fates of the keys with several unswept versions, at one compacted revision. A listing asks about each version
/// of a busy key, and would otherwise read all the others each time.
#[derive(Debug, Default)]
pub(crate) struct UnsweptKeys {
    compacted: Revision,
    fates: HashMap<Vec<u8>, KeyFate>,
    bytes: usize,
}

impl KeyFate {
    pub(super) fn drops(self, version: RevisionPair) -> bool {
        Some(version) <= self.dropped_upto
    }
}

impl RuleInView {
    /// True if the value of this put, which was written below the compacted revision, may be given out.
    pub(super) fn keeps(
        &self,
        sources: &Sources,
        put: &FoundVersion,
        value: &Bytes,
        of_key: KeyFate,
    ) -> Result<bool, Error> {
        let at = put.revision_pair();
        let is_encrypted_later = Some(at) < of_key.encrypted_at;
        let must_outlast = match self.rule.fate(put.key(), value, is_encrypted_later) {
            Fate::Kept => return Ok(true),
            Fate::Dropped => self.drops_upto,
            Fate::KeptWithoutValue => self.compacted,
        };
        let visible = sources.get(put.key(), RevisionPair::last_of(must_outlast.max(at.main)))?;
        Ok(at.main > must_outlast || visible.is_some_and(|visible| visible.revision_pair() == at))
    }

    /// The fate of a key whose kept history begins at `oldest_retained`. Errors: `Io`, `Corrupt`.
    pub(super) fn fate_of_key(
        &self,
        sources: &Sources,
        remembered: &Mutex<UnsweptKeys>,
        key: &[u8],
        oldest_retained: Revision,
    ) -> Result<KeyFate, Error> {
        if self.cursor.max(oldest_retained) >= self.compacted {
            return Ok(KeyFate::default());
        }
        if let Some(fate) = lock(remembered).get(self.compacted, key) {
            return Ok(fate);
        }

        // Newest first, back to the version that the sweep left as the key's current one.
        let mut versions = Vec::new();
        let mut older = sources.get(key, RevisionPair::last_of(self.compacted))?;
        while let Some(version) = older.take() {
            let at = version.revision_pair();
            let is_swept = at.main < self.cursor;
            if is_swept && (versions.is_empty() || version.is_tombstone()) {
                older = Some(version);
                break;
            }
            versions.push(version);
            if at.main > oldest_retained {
                older = sources.get(key, at.before())?;
            }
            if is_swept {
                break;
            }
        }

        let dropped_upto = if older.is_none() { self.dropped_upto(sources, &versions)? } else { None };
        let has_older_value = older.is_some() || versions.len() > 1;
        let encrypted_at = if has_older_value { self.newest_encrypted(sources, &versions)? } else { None };
        let fate = KeyFate { dropped_upto, encrypted_at };
        if versions.len() > 2 {
            lock(remembered).insert(self.compacted, key, fate);
        }
        Ok(fate)
    }

    /// The end of the run of dropped versions with which a key's `versions` (newest first) begin.
    fn dropped_upto(&self, sources: &Sources, versions: &[FoundVersion]) -> Result<Option<RevisionPair>, Error> {
        let mut dropped_upto = None;
        for (nth, version) in versions.iter().enumerate().rev() {
            let at = version.revision_pair();
            let is_dropped = if at.main >= self.compacted || at.main > self.drops_upto {
                false
            } else if version.is_tombstone() {
                true
            } else {
                let next = nth.checked_sub(1).and_then(|newer| versions.get(newer));
                let has_ended = next.is_some_and(|next| next.revision_pair().main <= self.drops_upto);
                has_ended
                    && readable_value(sources, version)?
                        .is_some_and(|value| self.rule.fate(version.key(), &value, false) == Fate::Dropped)
            };
            if !is_dropped {
                break;
            }
            dropped_upto = Some(at);
        }
        Ok(dropped_upto)
    }

    fn newest_encrypted(&self, sources: &Sources, versions: &[FoundVersion]) -> Result<Option<RevisionPair>, Error> {
        for put in versions.iter().filter(|version| !version.is_tombstone()) {
            if readable_value(sources, put)?.is_some_and(|value| self.rule.is_encrypted(&value)) {
                return Ok(Some(put.revision_pair()));
            }
        }
        Ok(None)
    }
}

/// `None` for a value that is corrupt or not kept. The sweep leaves such a version as it is.
pub(super) fn readable_value(sources: &Sources, put: &FoundVersion) -> Result<Option<Bytes>, Error> {
    match sources.key_value(put) {
        Ok(found) => Ok(Some(found.value)),
        Err(Error::Corrupt { .. } | Error::Compacted { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

impl UnsweptKeys {
    fn get(&self, compacted: Revision, key: &[u8]) -> Option<KeyFate> {
        if self.compacted == compacted { self.fates.get(key).copied() } else { None }
    }

    fn insert(&mut self, compacted: Revision, key: &[u8], fate: KeyFate) {
        if self.compacted != compacted || self.bytes > REMEMBERED_BYTES_MAX {
            *self = UnsweptKeys { compacted, ..UnsweptKeys::default() };
        }
        self.bytes += key.len() + ENTRY_BYTES;
        self.fates.insert(key.to_vec(), fate);
    }
}
