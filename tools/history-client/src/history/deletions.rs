//! Sums up the deletions between two revisions, in bounded memory.

use std::collections::{BTreeMap, BTreeSet};

use super::facts::{ActionKind, ObjectFacts};
use super::key_parts::{Ephemeral, KeyParts, TARGET_BYTES_MAX, plain_start};
use crate::{ApiClient, ClientError, KeySelection, pb};

const GROUPS_MAX: usize = 1000;
/// The names that a group keeps, and the characters of each text.
const NAMES_MAX: usize = 3;
const TEXT_CHARS_MAX: usize = 256;

/// What was deleted.
#[derive(Debug, Default)]
pub struct Deletions {
    /// By namespace, then by type. Those without a namespace come last.
    pub groups: Vec<DeletedGroup>,
    /// The deletions of further groups.
    pub ungrouped: u64,
    pub events: u64,
    pub leases: u64,
    pub missed: MissedKeys,
}

/// The deleted keys that are worth an undo by themselves. Their dependents come back with them.
#[derive(Debug, Default)]
pub struct MissedKeys {
    /// Two of their namespaces. `None` stands for the keys without one.
    namespaces: BTreeSet<Option<String>>,
    /// The beginning that they share; `None` if there are none.
    pub(crate) shared: Option<Vec<u8>>,
}

impl MissedKeys {
    fn add(&mut self, selection: &KeySelection, key: &[u8]) {
        let namespace = selection.registry.parse(key).and_then(|object| object.own_namespace());
        let namespace = namespace.filter(|name| plain_start(name.as_bytes()) == *name);
        self.namespaces.insert(namespace.map(str::to_owned));
        if self.namespaces.len() > 2 {
            self.namespaces.pop_first();
        }

        let shared = self.shared.get_or_insert_with(|| key.iter().copied().take(TARGET_BYTES_MAX).collect());
        shared.truncate(shared.iter().zip(key).take_while(|(one, other)| one == other).count());
    }

    pub fn is_empty(&self) -> bool {
        self.shared.is_none()
    }

    /// The namespace that has all of them.
    pub fn only_namespace(&self) -> Option<&str> {
        if self.namespaces.len() == 1 { self.namespaces.first()?.as_deref() } else { None }
    }

    /// True if some are in a namespace, and others are not in that one.
    pub fn has_several_places(&self) -> bool {
        self.namespaces.len() > 1
    }
}

/// The deletions of one type in one namespace.
#[derive(Debug, Default)]
pub struct DeletedGroup {
    pub namespace: Option<String>,
    pub kind: String,
    pub count: u64,
    /// Those that need no undo: the key was made again, a controller owned it, or it had a lease.
    pub made_again: u64,
    pub controlled: u64,
    pub leased: u64,
    /// Those that come back only with their owner or namespace, or by name.
    pub owned: u64,
    pub finished: u64,
    /// Those whose last value is no longer kept, or corrupt.
    pub lost: u64,
    /// The first names, each once.
    pub names: Vec<String>,
    pub has_more_names: bool,
    pub last: pb::Moment,
}

/// `Deletions` while they are read.
struct DeletionTally<'a> {
    selection: &'a KeySelection,
    sums: Deletions,
    groups: BTreeMap<(Option<String>, String), DeletedGroup>,
}

impl Deletions {
    /// Both revisions are included. A `from` of 0 means the oldest retained revision.
    pub async fn find(
        client: &ApiClient,
        selection: &KeySelection,
        from: i64,
        upto: i64,
    ) -> Result<Deletions, ClientError> {
        if from > upto {
            return Ok(Deletions::default());
        }
        let mut versions = client.deletions(&selection.keys, from, upto).await?;
        let mut tally = DeletionTally { selection, sums: Deletions::default(), groups: BTreeMap::new() };
        while let Some(change) = versions.next().await? {
            // An older server sends the puts too.
            if change.after.is_none() && selection.has(&change.key) {
                tally.add(&change);
            }
        }
        Ok(tally.finish())
    }
}

impl DeletionTally<'_> {
    fn add(&mut self, deletion: &pb::Change) {
        let folder = self.selection.registry.folder(&deletion.key);
        match Ephemeral::in_folder(folder) {
            Some(Ephemeral::Event) => return self.sums.events += 1,
            Some(Ephemeral::Lease) => return self.sums.leases += 1,
            None => {}
        }
        let mut ungrouped = DeletedGroup::default();
        let KeyParts { namespace, kind, name } = KeyParts::of(&self.selection.registry, &deletion.key);
        let group_key = (namespace.map(cut), cut(kind));
        let group = if self.groups.len() < GROUPS_MAX || self.groups.contains_key(&group_key) {
            self.groups.entry(group_key).or_default()
        } else {
            self.sums.ungrouped += 1;
            &mut ungrouped
        };
        let moment = deletion.moment.unwrap_or_default();
        group.record(cut(name), moment);
        if deletion.is_made_again {
            return group.made_again += 1;
        }
        let Some(last) = deletion.before.as_ref().filter(|_| !deletion.before_is_corrupt) else {
            return group.lost += 1;
        };
        let facts = ObjectFacts::of(&last.value);
        if facts.upkeep(folder, ActionKind::Revive).is_some() {
            group.controlled += 1;
        } else if last.lease != 0 {
            group.leased += 1;
        } else if self.selection.names(&deletion.key) {
            self.sums.missed.add(self.selection, &deletion.key);
        } else if facts.is_finished {
            group.finished += 1;
        } else if !facts.owners.is_empty() {
            group.owned += 1;
        } else {
            self.sums.missed.add(self.selection, &deletion.key);
        }
    }

    fn finish(self) -> Deletions {
        let groups =
            self.groups.into_iter().map(|((namespace, kind), group)| DeletedGroup { namespace, kind, ..group });
        let mut groups: Vec<_> = groups.collect();
        groups.sort_by_key(|group| group.namespace.is_none());
        Deletions { groups, ..self.sums }
    }
}

impl DeletedGroup {
    fn record(&mut self, name: String, moment: pb::Moment) {
        self.count += 1;
        self.last = moment;
        if self.names.contains(&name) {
            return;
        }
        if self.names.len() < NAMES_MAX { self.names.push(name) } else { self.has_more_names = true }
    }
}

fn cut(text: String) -> String {
    match text.char_indices().nth(TEXT_CHARS_MAX) {
        Some((end, _)) => format!("{}...", text.split_at(end).0),
        None => text,
    }
}
