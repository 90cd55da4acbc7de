//! Sums up the deletions between two revisions, in bounded memory.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;
use rpc_wire::pb::mvccpb::KeyValue;

use super::facts::{ActionKind, ObjectFacts, is_made_again};
use objects::keys::Ephemeral;

use super::key_parts::{KeyParts, TARGET_BYTES_MAX, plain_start};
use crate::client::detached;
use crate::when::When;
use crate::{ApiClient, ClientError, KeySelection, KubeRegistry, pb};

const GROUPS_MAX: usize = 1000;
/// The most names that a `DeletedGroup` keeps. `TEXT_CHARS_MAX` limits the length of each name, type and namespace.
const NAMES_MAX: usize = 3;
const TEXT_CHARS_MAX: usize = 256;
const NOT_KEPT_NAMES_MAX: usize = 100;

/// A summary of the deletions in a range of revisions.
#[derive(Debug, Default)]
pub struct Deletions {
    /// The cluster that this summary covers, if the selection has several. `None` otherwise, and in the separate
    /// summary of the keys outside every cluster.
    pub cluster: Option<KubeRegistry>,
    /// The counts per namespace and type, sorted in that order. Groups without a namespace come last.
    pub groups: Vec<DeletedGroup>,
    /// The number of deletions that are in no group, because `GROUPS_MAX` was reached.
    pub ungrouped: u64,
    pub events: u64,
    pub leases: u64,
    pub missed: MissedKeys,
}

/// The namespaces and the common prefix of the deleted keys that a user may want to restore. An object with an owner is
/// left out unless the user names it, because an undo restores it with that owner.
#[derive(Debug, Default)]
pub struct MissedKeys {
    /// At most two of the keys' namespaces, which is enough to tell one from several. `None` stands for keys without
    /// one.
    namespaces: BTreeSet<Option<String>>,
    /// The common prefix of the keys; `None` if there are no keys.
    pub(crate) shared: Option<Vec<u8>>,
}

impl MissedKeys {
    fn add(&mut self, selection: &KeySelection, key: &[u8]) {
        let namespace = selection.registry_of(key).parse(key).and_then(|object| object.own_namespace());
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

    /// Returns the namespace that all the keys are in. `None` if there is no such namespace.
    pub fn only_namespace(&self) -> Option<&str> {
        if self.namespaces.len() == 1 { self.namespaces.first()?.as_deref() } else { None }
    }

    /// True if the keys lie in several namespaces, or both inside and outside a namespace.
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
    /// The number of objects whose deletion has begun, but which still exist, for example because of a finalizer.
    pub terminating: u64,
    /// Counts of deletions that need no undo: the key was recreated (`made_again`), Kubernetes maintains the object
    /// (`controlled`), or the key had an etcd lease (`leased`).
    pub made_again: u64,
    pub controlled: u64,
    pub leased: u64,
    /// Counts of deleted objects that had an owner (`owned`), and of completed Jobs and Pods (`finished`). An undo
    /// restores them only with their owner or namespace, or if the user names them.
    pub owned: u64,
    pub finished: u64,
    /// The number of deleted keys whose last value is corrupt or no longer kept, apart from those in `not_kept`.
    pub lost: u64,
    /// The names of the deleted keys whose last value the history omits on purpose, as it does for a Secret in
    /// plaintext. It has at most `NOT_KEPT_NAMES_MAX` names.
    pub not_kept: Vec<String>,
    /// The distinct names of the deleted keys, up to `NAMES_MAX`.
    pub names: Vec<String>,
    pub has_more_names: bool,
    pub last: pb::Moment,
}

/// Accumulates a `Deletions` summary while the deletions are read.
struct DeletionTally<'a> {
    selection: &'a KeySelection,
    sums: Deletions,
    groups: BTreeMap<(Option<String>, String), DeletedGroup>,
}

impl Deletions {
    /// Summarizes the deletions that began or ended after the revision `since`, up to `now`. If `since` is 0, all kept
    /// deletions count. A selection with several clusters gets one summary per cluster.
    pub async fn find(
        client: &ApiClient,
        selection: &KeySelection,
        since: i64,
        now: i64,
    ) -> Result<Vec<Deletions>, ClientError> {
        if since >= now {
            return Ok(Vec::new());
        }
        let is_split = selection.has_several_clusters();
        let mut tallies = BTreeMap::new();
        let mut add = |change: &pb::Change| {
            let cluster = if is_split { selection.cluster_of(&change.key) } else { None };
            let new = || {
                let sums = Deletions { cluster: cluster.cloned(), ..Deletions::default() };
                DeletionTally { selection, sums, groups: BTreeMap::new() }
            };
            tallies.entry(cluster.map(KubeRegistry::prefix)).or_insert_with(new).add(change);
        };

        let from = if since == 0 { 0 } else { since + 1 };
        let mut versions = client.deletions(&selection.keys, from, now).await?;
        while let Some(change) = versions.next().await? {
            if selection.has(&change.key) {
                add(&change);
            }
        }

        Deletions::each_running(client, selection, since, now, &mut add).await?;
        Ok(tallies.into_values().map(DeletionTally::finish).collect())
    }

    /// Calls `visit` for each deletion that `find` counts and whose object is still terminating. Both `before` and
    /// `after` of the change are the terminating object.
    pub async fn each_running(
        client: &ApiClient,
        selection: &KeySelection,
        since: i64,
        now: i64,
        visit: &mut impl FnMut(&pb::Change),
    ) -> Result<(), ClientError> {
        let clusters = if selection.has_several_clusters() {
            selection.clusters_within()
        } else {
            vec![selection.registry.clone()]
        };
        for part in clusters.iter().filter_map(|cluster| selection.clone().within(cluster)) {
            each_terminating(client, &part, since, now, visit).await?;
        }
        Ok(())
    }
}

/// Calls `visit` for each object of one cluster that is terminating at the revision `now`, and was not at `since`.
/// Pods, Endpoints, EndpointSlices, events and leases are skipped, unless the user has named their key. Both `before`
/// and `after` of the change are the terminating object.
async fn each_terminating(
    client: &ApiClient,
    selection: &KeySelection,
    since: i64,
    now: i64,
    visit: &mut impl FnMut(&pb::Change),
) -> Result<(), ClientError> {
    let mut objects = if since == 0 {
        client.range(selection.keys.clone(), now).await?
    } else {
        client.living_differences(&selection.keys, since, now).await?
    };
    let is_terminating = |version: &KeyValue| ObjectFacts::of(&version.value).is_terminating;
    while let Some(change) = objects.next().await? {
        let key = &change.key;
        let is_routine = is_made_again(selection.registry.folder(key)) || selection.is_ephemeral(key);
        if let Some(living) = &change.after
            && (selection.names(key) || (selection.has(key) && !is_routine))
            && is_terminating(living)
            && !change.before.as_ref().is_some_and(is_terminating)
        {
            let when = Some(When::Revision(living.mod_revision));
            let written = client.resolve(pb::ResolveRequest { when, at_least_floor: true, keys: None }).await?;
            visit(&pb::Change { before: change.after.clone(), moment: written.asked, ..change });
        }
    }
    Ok(())
}

impl KeySelection {
    /// Excludes each key whose deletion began after the revision `until`. A key stays selected if its deletion may
    /// follow from an earlier one, such as that of its namespace or owner (see `was_doomed`).
    pub async fn without_deletions_after(self, client: &ApiClient, until: i64) -> Result<KeySelection, ClientError> {
        let now = client.resolve(pb::ResolveRequest::default()).await?.now.unwrap_or_default().revision;
        if until >= now {
            return Ok(self);
        }

        let mut later = HashSet::new();
        let mut versions = client.deletions(&self.keys, until + 1, now).await?;
        while let Some(change) = versions.next().await? {
            if change.after.is_none() && self.has(&change.key) && !self.is_ephemeral(&change.key) {
                later.insert(detached(&change.key));
            }
        }
        if let Some(objects) = self.clone().within(&self.registry) {
            each_terminating(client, &objects, until, now, &mut |change| later.extend([detached(&change.key)])).await?;
        }

        let mut spared = HashSet::new();
        for key in later {
            if !self.was_doomed(client, &key, until).await? {
                spared.insert(key);
            }
        }
        Ok(KeySelection { spared: spared.into(), ..self })
    }

    /// True if the object at `key`, its namespace or its CRD was terminating at `revision`. Also true if the object had
    /// an owner: the undo plan then decides, and restores it only with that owner.
    async fn was_doomed(&self, client: &ApiClient, key: &Bytes, revision: i64) -> Result<bool, ClientError> {
        if self.registry.parse(key).is_none() {
            return Ok(false);
        }

        let versions =
            Vec::from_iter(self.containers_of(key).into_iter().chain([key.clone()]).map(|key| (key, revision)));
        let facts = client.read_each(&versions, |version| ObjectFacts::of(&version.value)).await?;
        Ok(facts.iter().any(|facts| facts.is_terminating) || facts.last().is_some_and(|own| !own.owners.is_empty()))
    }
}

impl DeletionTally<'_> {
    fn add(&mut self, deletion: &pb::Change) {
        let registry = self.selection.registry_of(&deletion.key);
        let folder = registry.folder(&deletion.key);
        let facts = ObjectFacts::of(deletion.before.as_ref().map_or(&[], |last| &last.value)).at(&deletion.key);
        match facts.ephemeral.or(Ephemeral::in_folder(folder)) {
            Some(Ephemeral::Event) => return self.sums.events += 1,
            Some(Ephemeral::Lease | Ephemeral::MasterLease) => return self.sums.leases += 1,
            None => {}
        }
        let mut ungrouped = DeletedGroup::default();
        let KeyParts { namespace, kind, name } = KeyParts::of(registry, &deletion.key);
        let group_key = (namespace.map(cut), cut(kind));
        let group = if self.groups.len() < GROUPS_MAX || self.groups.contains_key(&group_key) {
            self.groups.entry(group_key).or_default()
        } else {
            self.sums.ungrouped += 1;
            &mut ungrouped
        };
        let moment = deletion.moment.unwrap_or_default();
        let name = cut(name);
        group.record(name.clone(), moment);
        group.terminating += u64::from(deletion.after.is_some());
        if deletion.is_made_again {
            return group.made_again += 1;
        }
        if deletion.before_is_not_kept && group.not_kept.len() < NOT_KEPT_NAMES_MAX {
            return group.not_kept.push(name);
        }
        let Some(last) = deletion.before.as_ref().filter(|_| !deletion.before_is_corrupt) else {
            return group.lost += 1;
        };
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
        if moment.revision > self.last.revision {
            self.last = moment;
        }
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
