//! Finds the last values of the keys that were deleted since a moment, without what was removed on purpose.
//!
//! The deletions are read several times. Only the last pass keeps values, so routine deletions take little memory.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

use bytes::Bytes;
use rpc_wire::pb::mvccpb::KeyValue;

use super::findings::KeyFinding;
use super::left_out::{LeftOutReason, LossReason};
use super::opaque::OpaqueOwners;
use super::owners::living_owners;
use super::teardowns::Teardowns;
use crate::client::detached;
use crate::history::facts::{ActionKind, ObjectFacts, OwnerLink, contains_data, is_made_again};
use crate::{ApiClient, ClientError, KeySelection, UndoScope, pb};

/// The last deletion of a key, which may still be under way.
struct LastDeletion {
    revision: i64,
    verdict: DeletionVerdict,
    /// The last facts of an object with data.
    data_facts: Option<Box<ObjectFacts>>,
    /// The present value of an object that is terminating.
    terminating: Option<Box<KeyValue>>,
}

enum DeletionVerdict {
    Restore,
    /// An object that may have been cleaned up: one with these owners, or a finished one without any.
    Doubtful(Vec<OwnerLink>),
    LeftOut(LeftOutReason),
    Lost(LossReason),
}

/// One life of an object that has ended or is ending.
struct EndedLife {
    key: Bytes,
    /// From its creation to its deletion.
    revisions: Range<i64>,
    /// Its deletion began earlier, at a revision that is not looked up yet.
    was_terminating: bool,
}

struct DeletionScan<'a> {
    client: &'a ApiClient,
    scope: &'a UndoScope,
    selection: &'a KeySelection,
    last: BTreeMap<Bytes, LastDeletion>,
    /// By uid. An earlier undo may have given an object several.
    lives: HashMap<String, Vec<EndedLife>>,
    /// The deleted owners whose values cannot be read.
    opaque: HashSet<Bytes>,
}

pub(super) async fn each(
    client: &ApiClient,
    scope: &UndoScope,
    selection: &KeySelection,
    visit: &mut impl FnMut(KeyFinding),
) -> Result<(), ClientError> {
    if scope.to >= scope.now {
        return Ok(());
    }

    let mut scan =
        DeletionScan { client, scope, selection, last: BTreeMap::new(), lives: HashMap::new(), opaque: HashSet::new() };
    scan.read_deletions().await?;
    scan.read_present(visit).await?;
    scan.settle_doubts().await?;
    scan.deliver(visit).await
}

impl DeletionScan<'_> {
    async fn read_deletions(&mut self) -> Result<(), ClientError> {
        let mut deletions = self.client.deletions(&self.selection.keys, self.scope.to + 1, self.scope.now).await?;
        while let Some(change) = deletions.next().await? {
            // An older server sends the puts too.
            if change.after.is_some() || !self.selection.has(&change.key) {
                continue;
            }

            let key = detached(&change.key);
            let revision = change.moment.unwrap_or_default().revision;
            // A search for dependents needs a chosen key only as an owner.
            if self.scope.changes.0.contains_key(&key) {
                continue;
            }
            let deletion = match change.before.as_ref().filter(|_| !change.before_is_corrupt) {
                Some(last) => self.classify(&key, last, revision),
                None => self.without_value(&change, revision),
            };
            self.last.insert(key, deletion);
        }
        Ok(())
    }

    fn without_value(&self, change: &pb::Change, revision: i64) -> LastDeletion {
        let folder = self.selection.registry.folder(&change.key);
        let verdict = match ObjectFacts::default().why_left_out(folder, ActionKind::Revive) {
            Some(why) if !self.scope.selection.names(&change.key) => DeletionVerdict::LeftOut(why),
            _ if change.before_is_corrupt => DeletionVerdict::Lost(LossReason::of_unreadable(change)),
            _ => DeletionVerdict::Lost(LossReason::NotKept),
        };
        LastDeletion { revision, verdict, data_facts: None, terminating: None }
    }

    fn classify(&self, key: &Bytes, last: &KeyValue, revision: i64) -> LastDeletion {
        let folder = self.selection.registry.folder(key);
        let facts = ObjectFacts::in_folder(folder, &last.value);
        let verdict = match facts.why_left_out(folder, ActionKind::Revive) {
            _ if self.scope.selection.names(key) => DeletionVerdict::Restore,
            Some(why) => DeletionVerdict::LeftOut(why),
            None if facts.is_finished || !facts.owners.is_empty() => DeletionVerdict::Doubtful(facts.owners.clone()),
            None => DeletionVerdict::Restore,
        };

        let data_facts = (contains_data(folder) || folder == "configmaps").then(|| Box::new(facts));
        LastDeletion { revision, verdict, data_facts, terminating: None }
    }

    /// Records the lifetime of an object, for its dependents.
    fn add_life(&mut self, key: &[u8], last: &KeyValue, revision: i64) {
        let key = detached(key);
        let folder = self.selection.registry.folder(&key);
        let facts = ObjectFacts::in_folder(folder, &last.value);
        let may_return = self.scope.selection.names(&key) || facts.why_left_out(folder, ActionKind::Revive).is_none();
        if facts.is_opaque {
            self.opaque.insert(key);
        } else if facts.is_object && may_return {
            let was_terminating = facts.is_terminating && last.mod_revision < revision;
            let life = EndedLife { key, revisions: last.create_revision..revision, was_terminating };
            self.lives.entry(facts.uid).or_default().push(life);
        }
    }

    /// Reads the deletions again for these owners alone: the lives of all objects would take too much memory.
    async fn read_lives(&mut self, owners: &HashSet<&OwnerLink>) -> Result<(), ClientError> {
        let names: HashSet<&str> = owners.iter().map(|owner| owner.name.as_str()).collect();
        let mut deletions = self.client.deletions(&self.selection.keys, self.scope.to + 1, self.scope.now).await?;
        while let Some(change) = deletions.next().await? {
            let has_name = self.selection.registry.parse(&change.key).is_some_and(|object| names.contains(object.name));
            let is_readable_deletion = change.after.is_none() && !change.before_is_corrupt;
            if has_name
                && is_readable_deletion
                && self.selection.has(&change.key)
                && let Some(last) = &change.before
            {
                self.add_life(&change.key, last, change.moment.unwrap_or_default().revision);
            }
        }
        Ok(())
    }

    /// Drops the keys that exist again, and adds the objects that have begun to terminate.
    async fn read_present(&mut self, visit: &mut impl FnMut(KeyFinding)) -> Result<(), ClientError> {
        let registry = &self.selection.registry;
        let mut written = Vec::new();
        let UndoScope { to, now, .. } = *self.scope;
        // Only the keys that were written since matter. A search for dependents must not cost a pass over the cluster.
        let mut living = if self.selection.keys == self.scope.selection.keys {
            self.client.living(self.selection.keys.clone(), now).await?
        } else {
            self.client.written_since(self.selection.keys.clone(), to, now).await?
        };
        while let Some(pb::Change { key, after, .. }) = living.next().await? {
            let replaced = self.last.remove(&key).and_then(|deletion| deletion.data_facts);
            let may_terminate = after.is_some_and(|kv| kv.mod_revision > self.scope.to)
                && registry.parse(&key).is_some_and(|object| !is_made_again(object.folder))
                && !self.selection.is_ephemeral(&key);
            if may_terminate && self.selection.has(&key) {
                written.push((detached(&key), replaced));
            }
        }

        let mut terminating = Vec::new();
        for of_one_type in written.chunk_by(|one, next| registry.folder(&one.0) == registry.folder(&next.0)) {
            let Some(((first, _), (last, _))) = of_one_type.first().zip(of_one_type.last()) else { continue };
            let range_end = [last.as_ref(), &[0]].concat().into();
            let keys = pb::Keys { key: first.clone(), range_end, ..self.selection.keys.clone() };
            let mut values = self.client.range(keys, self.scope.now).await?;
            while let Some(pb::Change { key, after, .. }) = values.next().await? {
                let index = of_one_type.binary_search_by(|(known, _)| known.cmp(&key)).ok();
                let Some(((key, replaced), present)) = index.and_then(|nth| of_one_type.get(nth)).zip(after) else {
                    continue;
                };
                let facts = ObjectFacts::in_folder(registry.folder(key), &present.value);
                if facts.is_terminating {
                    terminating.push(KeyValue { key: key.clone(), value: detached(&present.value), ..present });
                } else if let Some(old) =
                    replaced.as_ref().filter(|old| old.is_displaced_by(&facts, registry.folder(key)))
                {
                    visit(KeyFinding::LeftOut(key.clone(), old.replacement(registry.folder(key))));
                }
            }
        }

        for present in terminating {
            self.add_terminating(&present.key.clone(), present).await?;
        }
        Ok(())
    }

    async fn add_terminating(&mut self, key: &Bytes, present: KeyValue) -> Result<(), ClientError> {
        let began = deletion_began(self.client, key, present.mod_revision).await?;
        if began > self.scope.to {
            self.add_life(key, &present, began);
            let deletion = self.classify(key, &present, began);
            self.last.insert(key.clone(), LastDeletion { terminating: Some(Box::new(present)), ..deletion });
        }
        Ok(())
    }

    /// A doubtful object comes back if it was deleted with its namespace, its definition or all its owners.
    async fn settle_doubts(&mut self) -> Result<(), ClientError> {
        let doubtful = self.last.iter().filter_map(|(key, deletion)| match &deletion.verdict {
            DeletionVerdict::Doubtful(owners) => Some(owners.iter().map(move |owner| (key.clone(), owner.clone()))),
            _ => None,
        });
        if doubtful.clone().next().is_none() {
            return Ok(());
        }

        let registry = &self.selection.registry;
        let links: Vec<(Bytes, OwnerLink)> = doubtful.flatten().collect();
        let owners: HashSet<&OwnerLink> = links.iter().map(|(_, owner)| owner).collect();
        self.read_lives(&owners).await?;
        let living = living_owners(self.client, self.scope, &links).await?;
        let opaque = OpaqueOwners::new(registry, self.opaque.drain().map(|key| (key, ())));
        let teardowns = Teardowns::find(self.client, self.scope).await?;
        for owner in owners {
            for life in self.lives.get_mut(&owner.uid).into_iter().flatten().filter(|life| life.was_terminating) {
                let began = deletion_began(self.client, &life.key, life.revisions.end - 1).await?;
                life.revisions.end = began.min(life.revisions.end);
                life.was_terminating = false;
            }
        }

        for (key, LastDeletion { revision, verdict, .. }) in &mut self.last {
            let DeletionVerdict::Doubtful(owners) = verdict else { continue };
            let fate = |owner: &OwnerLink| {
                let lives = self.lives.get(&owner.uid);
                if living.get(&owner.uid).is_some_and(|created| *created <= *revision)
                    || lives.into_iter().flatten().any(|life| life.revisions.contains(revision))
                {
                    OwnerFate::Lived
                } else if living.contains_key(&owner.uid)
                    || lives.is_some()
                    || opaque.find(registry, key, owner).is_some()
                {
                    OwnerFate::Returns
                } else {
                    OwnerFate::Gone
                }
            };
            *verdict = match cleanup_objection(owners, fate) {
                Some(why) if !teardowns.took(self.selection, key, *revision) => DeletionVerdict::LeftOut(why),
                _ => DeletionVerdict::Restore,
            };
        }
        Ok(())
    }

    async fn deliver(self, visit: &mut impl FnMut(KeyFinding)) -> Result<(), ClientError> {
        let mut wanted = BTreeMap::new();
        for (key, deletion) in self.last {
            match (deletion.verdict, deletion.terminating) {
                (DeletionVerdict::LeftOut(why), _) => visit(KeyFinding::LeftOut(key, why)),
                (DeletionVerdict::Lost(why), _) => visit(KeyFinding::Lost(key, why)),
                (_, Some(present)) => {
                    let before = Some((*present).clone());
                    let after = Some(*present);
                    visit(KeyFinding::Change(Box::new(pb::Change { key, before, after, ..Default::default() })));
                }
                (_, None) => drop(wanted.insert(key, deletion.revision)),
            }
        }
        let Some((&first, &last)) = wanted.values().min().zip(wanted.values().max()) else { return Ok(()) };

        let mut deletions = self.client.deletions(&self.selection.keys, first, last).await?;
        while let Some(change) = deletions.next().await? {
            let moment = change.moment;
            if let Some(last) = change.before.filter(|_| !change.before_is_corrupt)
                && wanted.get(&change.key) == Some(&moment.unwrap_or_default().revision)
                && let Some((key, _)) = wanted.remove_entry(&change.key)
            {
                let before = Some(KeyValue { key: key.clone(), value: detached(&last.value), ..last });
                visit(KeyFinding::Change(Box::new(pb::Change { key, before, moment, ..Default::default() })));
            }
        }

        // The server has dropped these since the first pass.
        wanted.into_keys().for_each(|key| visit(KeyFinding::Lost(key, LossReason::NotKept)));
        Ok(())
    }
}

/// What had become of an owner when its dependent was deleted.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum OwnerFate {
    Lived,
    /// It was deleted, and is back or may come back.
    Returns,
    Gone,
}

/// Why an object with these owners, or a finished one without any, counts as cleaned up.
pub(super) fn cleanup_objection(owners: &[OwnerLink], fate: impl Fn(&OwnerLink) -> OwnerFate) -> Option<LeftOutReason> {
    if let Some(owner) = owners.iter().find(|owner| fate(owner) == OwnerFate::Lived) {
        return Some(LeftOutReason::OwnerLived(owner.to_string()));
    }
    match owners {
        [] => Some(LeftOutReason::Finished),
        _ if owners.iter().any(|owner| fate(owner) == OwnerFate::Returns) => None,
        _ => Some(LeftOutReason::OwnerGone(Vec::from_iter(owners.iter().map(ToString::to_string)).join(", "))),
    }
}

/// The revision that marked an object as terminating, which it is at `upto`; `upto` if no earlier version is kept.
pub(super) async fn deletion_began(client: &ApiClient, key: &Bytes, upto: i64) -> Result<i64, ClientError> {
    let mut began = upto;
    let mut versions = client.back_from(key.clone(), upto);
    while let Some(version) = versions.next().await?.and_then(|change| change.after) {
        if !ObjectFacts::of(&version.value).is_terminating {
            break;
        }
        began = version.mod_revision;
    }
    Ok(began)
}
