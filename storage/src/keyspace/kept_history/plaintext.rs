//! Finds the old versions of Kubernetes objects whose plaintext must not outlive a compaction.
//!
//! There are two kinds: a Secret that is not encrypted, and any value that encryption at rest has replaced. The search
//! reads the changes in revision order, and looks at the version that each one replaces or deletes. It notes the folder
//! of the object's type, and not the key. So a cluster adds few gaps to the kept history, and an encrypted one none.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

use bytes::Bytes;

use crate::keyspace::Keyspace;
use crate::keyspace::kept_history::history_view::{HistoryView, PastVersion};
use crate::model::change::ChangeKind;
use crate::model::error::Error;
use crate::model::permit::ReadPermit;
use crate::model::request::{Key, KeyRange};
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::read::Sources;

/// An apiserver writes this before each value that it has encrypted.
const ENCRYPTED: &[u8] = b"k8s:enc:";
/// The changes that are read in one view.
const STEP_CHANGES: usize = 4096;

/// What this process has found so far. After a start it reads all kept history once, whoever has kept it.
#[derive(Debug, Default)]
pub(crate) struct PlaintextSearch {
    /// The last change that was read.
    reached: Option<RevisionPair>,
    /// For each folder, the last revision that replaced or deleted such a version.
    found: BTreeMap<Bytes, Revision>,
}

impl PlaintextSearch {
    /// The folders that still have such versions, each with the revision at which its kept history may begin, in
    /// ascending order and at most `upto`. An interrupted search goes on at the next call. Errors: `Io`, `Corrupt`;
    /// those of `permit`.
    pub(super) fn folders(
        &mut self,
        keyspace: &Keyspace,
        upto: Revision,
        keeps_secrets: bool,
        permit: &dyn ReadPermit,
    ) -> Result<Vec<(Revision, Bytes)>, Error> {
        let skipped = keyspace.inner.shared.published().retention.kept().map(|kept| kept.policy.skip.clone());
        let skipped = skipped.unwrap_or_default();
        while self.step(keyspace, upto, &skipped, keeps_secrets)? {
            permit.go_on(0)?;
        }

        let view = keyspace.server().uneven_history();
        self.found.retain(|folder, last| wholly_dropped_below(&view, folder) < *last);
        let mut folders: Vec<_> = self.found.iter().map(|(folder, last)| (upto.min(*last), folder.clone())).collect();
        folders.sort_unstable();
        Ok(folders)
    }

    /// Reads the next changes. Returns false if there were none.
    fn step(
        &mut self,
        keyspace: &Keyspace,
        upto: Revision,
        skipped: &[Key],
        keeps_secrets: bool,
    ) -> Result<bool, Error> {
        let view = keyspace.server().uneven_history();
        let oldest = RevisionPair::last_of(view.oldest_retained());
        let behind = self.reached.map_or(oldest, |reached| reached.max(oldest));
        let end = RevisionPair::last_of(upto.min(view.current()));
        if behind >= end {
            return Ok(false);
        }

        let mut changes = Vec::new();
        let revision_range = (Excluded(behind), Included(end));
        let last = view.changes_in_order(revision_range, false, small!(STEP_CHANGES, 3), &mut |at, key| {
            let is_skipped = skipped.iter().any(|prefix| key.starts_with(prefix.bytes()));
            if type_folder(key).is_some() && !is_skipped && view.cluster_gap(key).is_none() {
                changes.push((at, Bytes::copy_from_slice(key)));
            }
        })?;

        let sources = keyspace.inner.shared.published().sources.clone();
        let may_encrypt = may_encrypt(&sources, &changes);
        for ((at, key), may_encrypt) in changes.into_iter().zip(may_encrypt) {
            let is_guarded = !keeps_secrets && is_secret(&key);
            if !is_guarded && !may_encrypt {
                continue;
            }
            let exposes = match leaves_plaintext(&view, &key, at, is_guarded) {
                // One corrupt row must not stop all compactions. The scrub reports it.
                Err(Error::Corrupt { .. }) => is_guarded,
                other => other?,
            };
            if exposes && let Some(folder) = type_folder(&key) {
                self.found.insert(Bytes::copy_from_slice(folder), at.main);
            }
        }
        self.reached = Some(last.unwrap_or(end));
        Ok(true)
    }
}

/// For each of these changes (ascending), false if it certainly puts no encrypted value. That spares most changes the
/// reading of whole values.
fn may_encrypt(sources: &Sources, changes: &[(RevisionPair, Bytes)]) -> Vec<bool> {
    let flushed = sources.db.applied().revision;
    let (stored, recent) = changes.split_at(changes.partition_point(|(at, _)| at.main <= flushed));

    let may_encrypt_recent = |(at, _): &(RevisionPair, Bytes)| {
        let found = sources.memtables().find_map(|memtable| memtable.change_at(*at));
        found.is_none_or(|change| matches!(&change.kind, ChangeKind::Put { value, .. } if value.starts_with(ENCRYPTED)))
    };
    sources.db.may_begin_with(stored, ENCRYPTED).into_iter().chain(recent.iter().map(may_encrypt_recent)).collect()
}

/// The revision below which no key of the folder has any version. An eviction does not count: it may keep the last
/// version of a deleted key, and the other members may lack that gap.
fn wholly_dropped_below(view: &HistoryView, folder: &[u8]) -> Revision {
    let covers =
        |range: &KeyRange| folder.starts_with(range.start.bytes()) && *range == KeyRange::prefix(range.start.clone());
    let all = KeyRange::all();
    let covering = view.gaps(&all).filter(|gap| !gap.is_evicted() && covers(&gap.range));
    covering.map(|gap| gap.begins).fold(view.oldest_retained(), Revision::max)
}

/// True if the change at `at` ends a version whose plaintext must go: any of a guarded key, or one that it encrypts.
fn leaves_plaintext(view: &HistoryView, key: &[u8], at: RevisionPair, is_guarded: bool) -> Result<bool, Error> {
    let before = |at: RevisionPair| view.get(key, RevisionPair::last_of(Revision(at.main.0 - 1)));
    let is_encrypted = |version: &PastVersion| Ok::<_, Error>(view.fetch(version)?.value.starts_with(ENCRYPTED));

    if !is_guarded {
        let Some(put) = view.get(key, at)?.filter(|found| found.place() == at && !found.is_deletion()) else {
            return Ok(false);
        };
        if !is_encrypted(&put)? {
            return Ok(false);
        }
    }

    // An object that was deleted and made again is replaced too.
    let previous = match before(at)? {
        Some(deletion) if deletion.is_deletion() => before(deletion.place())?,
        previous => previous,
    };
    match previous {
        Some(put) if !put.is_deletion() => Ok(!is_encrypted(&put)?),
        _ => Ok(false),
    }
}

/// True for `PREFIX/secrets/NAMESPACE/NAME`.
fn is_secret(key: &[u8]) -> bool {
    key.starts_with(b"/") && key.rsplit(is_slash).nth(2) == Some(b"secrets")
}

/// A folder that has all objects of the key's type; `None` if the key cannot be an object's.
///
/// The key does not tell where the cluster's prefix ends, nor whether the object has a namespace. So the folder lacks
/// the last two segments, unless that would leave only the first. It may be wider than the type.
fn type_folder(key: &[u8]) -> Option<&[u8]> {
    if !key.starts_with(b"/") {
        return None;
    }
    let mut slashes = key.iter().enumerate().rev().filter(|(_, byte)| is_slash(byte)).map(|(at, _)| at);
    let before_name = slashes.next()?;
    let before_namespace = slashes.next()?;
    let is_deep = slashes.count() >= 2;
    key.get(..=if is_deep || is_secret(key) { before_namespace } else { before_name })
}

fn is_slash(byte: &u8) -> bool {
    *byte == b'/'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_folder_of_a_key_has_its_whole_type() {
        for (key, folder, secret) in [
            ("/registry/secrets/shop/db", Some("/registry/secrets/"), true),
            ("/tenants/a/registry/secrets/shop/db", Some("/tenants/a/registry/secrets/"), true),
            ("/secrets/shop/db", Some("/secrets/"), true),
            ("/registry/configmaps/secrets/db", Some("/registry/configmaps/"), false),
            ("/registry/namespaces/secrets", Some("/registry/namespaces/"), false),
            ("/registry/example.com/widgets/shop/a", Some("/registry/example.com/widgets/"), false),
            ("/registry/example.com/gadgets/a", Some("/registry/example.com/"), false),
            ("/app/secrets/db", Some("/app/secrets/"), false),
            ("/minions/a", Some("/minions/"), false),
            ("/colour", None, false),
            ("app/secrets/shop/db", None, false),
        ] {
            assert_eq!(type_folder(key.as_bytes()), folder.map(str::as_bytes), "{key}");
            assert_eq!(is_secret(key.as_bytes()), secret, "{key}");
        }
    }
}
