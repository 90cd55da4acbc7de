//! The changes that an undo reverses. The user chooses them with a range of revisions or with `--deleted`.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;

use super::deletion::KeyDeletion;
use super::gaps;
use super::left_out::{LeftOutReason, LossReason};
use crate::client::detached;
use crate::history::helm_records::release_of;
use crate::{ApiClient, BatchEntry, ChangeList, ChangeStory, ClientError, KeySelection, RevisionSet, pb};

#[derive(Clone, Debug, Default)]
pub struct ChosenChanges {
    pub(super) keys: BTreeMap<Bytes, ChosenKey>,
    /// The deletions of Kubernetes objects among the changes. `dependents.rs` adds the changes that belong to them.
    pub(super) deletions: Vec<KeyDeletion>,
    /// The revision of `--since`. The deletion of an unreadable object is assumed to have begun after it, unless the
    /// object is a namespace, a CRD or a Helm release record.
    pub(super) since: i64,
    /// The keys whose deletions were found but are not undone, such as Kubernetes' own cleanup, each with the reason.
    pub(super) left_out: BTreeMap<Bytes, LeftOutReason>,
    /// The unreadable (opaque) objects whose last writes are assumed to be part of their deletion, such as setting
    /// `deletionTimestamp`. Each has the warning that tells the user so.
    pub(super) guessed_starts: BTreeMap<Bytes, String>,
    /// The revisions of each unreadable object's last writes, if they may be either edits or part of its deletion. The
    /// undo leaves such an object out, because it cannot tell which version to restore.
    pub(super) unknown_starts: BTreeMap<Bytes, RevisionSet>,
    /// The keys and key prefixes whose history is incomplete, so that a change to undo may be missing from `keys`.
    pub(super) lost: Vec<(Bytes, LossReason)>,
}

#[derive(Clone, Debug)]
pub(super) struct ChosenKey {
    /// The revisions of the key's changes that are to be undone, in ascending order.
    pub(super) revisions: Vec<i64>,
    /// True unless the user chose a change of the key by its revision: `--deleted` found the key, or it belongs to
    /// another deletion. It is then restored only while it is missing. Not even `force` overwrites a recreated key.
    pub(super) is_implied: bool,
}

impl ChosenChanges {
    /// Selects the changes that the `history` command lists in `revisions`. Only `parts` are read, which are key ranges
    /// of `selection`.
    pub async fn of_revisions(
        client: &ApiClient,
        selection: &KeySelection,
        parts: &[KeySelection],
        revisions: &RevisionSet,
    ) -> Result<ChosenChanges, ClientError> {
        let mut chosen = ChosenChanges::default();
        let mut seen = HashSet::new();
        let mut plain_creations = Vec::new();
        for part in parts {
            let mut versions = client.changes(&part.keys, revisions.first(), revisions.last()).await?;
            while let Some(change) = versions.next().await? {
                let revision = change.moment.unwrap_or_default().revision;
                if !part.has(&change.key) || !revisions.contains(revision) {
                    continue;
                }
                seen.insert(revision);
                let story = ChangeStory::new(change);
                let key = detached(&story.change.key);
                let deletion = KeyDeletion::of(selection, key.clone(), &story.change);
                // A deletion may take several writes, and `is_by_user` accepts only the first. If the user has named
                // the key, accept the later ones too, because the history may no longer have the first.
                let is_named_deletion =
                    deletion.is_some() && selection.names(&key) && story.edits_in_deletion().is_empty();
                if is_named_deletion || story.is_by_user(client, selection).await? {
                    chosen.imply(&key, revision).is_implied = false;
                    chosen.deletions.extend(deletion.filter(|deletion| deletion.facts.is_some()));
                    if story.change.after.is_some_and(|kv| kv.version == 1) && selection.cluster_of(&key).is_none() {
                        plain_creations.push((key, revision));
                    }
                }
            }
        }

        // If a change was found at each of `revisions`, assume that no gap in the history hides another one.
        if seen.len() == revisions.count() {
            return Ok(chosen);
        }
        // If all chosen keys are Kubernetes objects, assume that an apiserver wrote these revisions, and so wrote no
        // other keys. A gap in the history of non-Kubernetes keys then counts as a loss only if it ends in `revisions`.
        let is_of_apiserver = !chosen.keys.is_empty() && chosen.keys().all(|key| selection.cluster_of(key).is_some());
        for part in parts {
            for gap in gaps::above(client, part, revisions.first() - 1).await? {
                if gap.is_of_other_keys {
                    chosen.doubt_creations(&plain_creations, revisions.first(), &gap);
                }
                if !(gap.is_of_other_keys && is_of_apiserver) || revisions.contains(gap.begins) {
                    chosen.lost.push(gaps::loss(&gap));
                }
            }
        }
        Ok(chosen)
    }

    /// Keeps the undo from deleting a non-Kubernetes key that only seems new: `gap` may hide that the key was deleted
    /// earlier in the chosen revisions. Moves a key from `keys` to `lost` if its first chosen change is one of
    /// `creations`, and is later than `first`, the first of the chosen revisions.
    fn doubt_creations(&mut self, creations: &[(Bytes, i64)], first: i64, gap: &pb::Gap) {
        for (key, created) in creations.iter().filter(|(_, created)| *created > first) {
            if self.keys.get(key).is_some_and(|chosen| chosen.revisions.first() == Some(created)) {
                self.keys.remove(key);
                self.lost.push((key.clone(), LossReason::Gap(gap.begins)));
            }
        }
    }

    /// Selects each key's last deletion that was under way after `since`, and had begun by `until`. It skips
    /// Kubernetes' own cleanup, but such an object may still return with its owner or namespace.
    pub async fn of_deletions(
        client: &ApiClient,
        selection: &KeySelection,
        since: i64,
        until: i64,
        now: i64,
    ) -> Result<ChosenChanges, ClientError> {
        let mut all = KeyDeletion::ended(client, selection, since, now).await?;
        all.extend(KeyDeletion::running(client, selection, since, now).await?);
        let mut last = BTreeMap::new();
        for mut deletion in all {
            if deletion.began > until && deletion.has_mark {
                deletion.find_mark(client, since).await?;
            }
            if deletion.began <= until {
                last.insert(deletion.key.clone(), deletion);
            }
        }

        let lost = gaps::of_deletions(client, selection, since).await?;
        let mut chosen = ChosenChanges { since, lost, ..Default::default() };
        let mut namespaces_with_releases = BTreeSet::new();
        for (key, mut deletion) in last {
            match deletion.cleanup(selection) {
                Some(_) if deletion.is_made_again => {}
                Some(why) => drop(chosen.left_out.insert(key, why)),
                None => {
                    chosen.imply(&key, deletion.began);
                    if !deletion.is_made_again {
                        namespaces_with_releases.extend(deletion.release_namespace.take());
                    }
                    if deletion.facts.is_some() {
                        chosen.deletions.push(deletion);
                    }
                }
            }
        }
        for namespace in namespaces_with_releases {
            chosen.add_uninstalls(client, selection, &namespace, since, now).await?;
        }
        Ok(chosen)
    }

    /// Adds the writes by which a Helm uninstall in `namespace` set the `status` label of its release record. Helm may
    /// keep the record, so a search for deletions misses them. Another change of that uninstall must already be chosen.
    async fn add_uninstalls(
        &mut self,
        client: &ApiClient,
        selection: &KeySelection,
        namespace: &str,
        since: i64,
        now: i64,
    ) -> Result<(), ClientError> {
        if !selection.has_all_dependents() {
            return Ok(());
        }
        let contents = selection.of_namespace(namespace);
        let mut entries = Vec::new();
        let mut versions = client.changes(&contents.keys, since + 1, now).await?;
        while let Some(change) = versions.next().await? {
            let story = ChangeStory::new(change);
            if contents.has(&story.change.key) && story.is_by_user(client, &contents).await? {
                entries.push(BatchEntry::of(&story, &contents));
            }
        }

        let mut list = ChangeList::new(&contents, since, usize::MAX);
        list.add(entries);
        for batch in list.finish().iter().filter(|batch| batch.is_uninstall()) {
            if batch.entries.iter().any(|entry| self.has(&entry.key, entry.moment.revision)) {
                for record in batch.entries.iter().filter(|entry| release_of(&entry.key).is_some()) {
                    if selection.covers(&record.key) {
                        self.imply(&record.key, record.moment.revision);
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn imply(&mut self, key: &Bytes, revision: i64) -> &mut ChosenKey {
        let new = || ChosenKey { revisions: Vec::with_capacity(1), is_implied: true };
        let chosen = self.keys.entry(key.clone()).or_insert_with(new);
        if let Err(place) = chosen.revisions.binary_search(&revision) {
            chosen.revisions.insert(place, revision);
        }
        chosen
    }

    pub(super) fn has(&self, key: &[u8], revision: i64) -> bool {
        self.keys.get(key).is_some_and(|chosen| chosen.revisions.binary_search(&revision).is_ok())
    }

    /// True if the user has selected a change of `key`. False if `key` is not chosen, or only implied (see
    /// `is_implied`).
    pub(super) fn is_explicit(&self, key: &[u8]) -> bool {
        self.keys.get(key).is_some_and(|chosen| !chosen.is_implied)
    }

    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.keys()
    }

    pub fn count(&self) -> usize {
        self.keys.values().map(|chosen| chosen.revisions.len()).sum()
    }

    /// Returns the lowest and the highest chosen revision; `None` if no change is chosen.
    pub(super) fn span(&self) -> Option<(i64, i64)> {
        let revisions = self.keys.values().flat_map(|chosen| &chosen.revisions).copied();
        revisions.clone().min().zip(revisions.max())
    }

    pub(super) fn revisions_of(&self, key: &[u8]) -> Option<RevisionSet> {
        RevisionSet::of(self.keys.get(key)?.revisions.iter().copied())
    }
}
