//! Extends the undo of a deletion to the writes that began that deletion, and to the deletions that followed from it.
//!
//! Only proven dependents are added. An object's deletion follows from that of its namespace or CRD if it began before
//! the namespace or CRD was gone. It follows from its owner's deletion if it began before the owner was recreated. If
//! an object is opaque (unreadable) and only may be a dependent, it stays deleted, and the plan warns of it.

use std::collections::{HashMap, HashSet};
use std::mem::take;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use objects::keys::ObjectKey;
use rpc_wire::status;

use super::deletion::{KeyDeletion, LastWrites, SPAN_MS, marked_at};
use super::late_rollouts::workloads_of;
use super::scope::Dependents;
use super::{findings, gaps, opaque, strays};
use crate::client::READS_AT_ONCE;
use crate::history::facts::{contains_data, has_status};
use crate::history::helm_records::release_of;
use crate::{ApiClient, ClientError, KeySelection, RevisionSet, SuggestedRetry, UndoKind, UndoPlan, UndoScope, pb};

const WITHOUT_IT: &str = "its owner comes back without it: undo this key too, or name the owner as TYPE/NAME";
const MAY_BELONG: &str = "it cannot be read, and may have been deleted with an owner that returns; it stays deleted";
const UNCHECKED: &str = "the dependents of deleted objects are not checked: that needs the right to read all objects";

/// Returns a copy of `scope` that also undoes the earlier writes of each chosen deletion, and the deletions that
/// followed from it.
pub(super) async fn complete(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<UndoScope, ClientError> {
    // Skip an object whose creation is chosen too: undoing both changes leaves it deleted.
    let returns = |deletion: &&KeyDeletion| !scope.changes.has(&deletion.key, deletion.created);
    let roots = Vec::from_iter(scope.changes.deletions.iter().filter(returns).cloned());
    let Some(first) = roots.first() else { return Ok(scope.clone()) };

    let mut search = DependentSearch::new(client, scope, plan, &first.key).await?;
    search.follow(roots).await?;
    let mut scope = search.scope;
    scope.to = scope.changes.span().map_or(scope.to, |(first, _)| scope.to.min(first - 1));
    Ok(scope)
}

/// Adds to `plan` the deleted dependents of the objects that it restores, as they were at the revision `scope.to`. This
/// is for an undo to a point in time.
pub(super) async fn add_at_moment(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), ClientError> {
    let mut roots = Vec::new();
    for action in plan.actions.iter().filter(|action| action.revives.is_some() && action.facts.is_of_apiserver()) {
        let mut facts = Box::new(action.facts.clone());
        facts.uid.clone_from(&action.uid);
        let root = KeyDeletion {
            key: action.key.clone(),
            began: action.as_of + 1,
            facts: Some(facts),
            ..KeyDeletion::default()
        };
        if !scope.selection.has_all_dependents() || root.is_namespace(&scope.selection) {
            roots.push(root);
        }
    }
    let Some(first) = roots.first() else { return Ok(()) };

    let nearby = nearby(&scope.selection, &roots);
    let mut search = DependentSearch::new(client, scope, plan, &first.key).await?;
    search.follow(roots).await?;
    let found = search.scope.changes;
    plan.left_out.extend(found.left_out.clone());
    if found.count() == 0 {
        return Ok(());
    }

    let missing = UndoScope { changed: false, delete_new: false, ..scope.clone() };
    let spared = (plan.spared_changed, plan.spared_new);
    let mut add = |finding: findings::KeyFinding| {
        if found.keys.contains_key(finding.key()) {
            plan.add_finding(&missing, finding);
        }
    };
    findings::each_difference(client, &missing, &nearby, &mut add).await?;
    (plan.spared_changed, plan.spared_new) = spared;
    Ok(())
}

/// Returns the keys that may be dependents of `roots`: one namespace if all roots lie in it, otherwise all objects. A
/// namespaced owner can have dependents only in its own namespace.
fn nearby(selection: &KeySelection, roots: &[KeyDeletion]) -> KeySelection {
    let namespace_of = |root| selection.registry.parse(root).and_then(|object| object.namespace);
    match Vec::from_iter(HashSet::<_>::from_iter(roots.iter().map(|root| namespace_of(&root.key)))).as_slice() {
        [Some(namespace)] => selection.of_namespace(namespace),
        _ => selection.of_all_objects(),
    }
}

struct DependentSearch<'a> {
    client: &'a ApiClient,
    /// A copy of the undo's scope. The search adds the changes that it finds to `scope.changes`.
    scope: UndoScope,
    plan: &'a mut UndoPlan,
    /// The oldest retained revision. No change up to this revision can be reversed.
    floor: i64,
    /// `later` has the deletions that may be effects of the chosen ones: those since the first chosen one began.
    /// `by_cause` maps each namespace, CRD or owner to the indices in `later` of its possible dependents.
    later: Vec<KeyDeletion>,
    by_cause: HashMap<DeletionCause, Vec<usize>>,
    /// For the key of each deleted namespace and CRD: the first and the last revision of its deletion.
    teardowns: HashMap<Bytes, (i64, i64)>,
    /// Maps a namespace (`None` is cluster-wide) to the period in which possible owners were deleted there. The period
    /// runs from the revision at which the first deletion began to the Unix time, in milliseconds, of the last one.
    owners_went: HashMap<Option<String>, (i64, u64)>,
}

#[derive(PartialEq, Eq, Hash)]
enum DeletionCause {
    /// The key of a namespace, of a CRD, of the Service that an Endpoints object belongs to, or of the workload that an
    /// opaque ReplicaSet or ControllerRevision is named after.
    Key(Bytes),
    /// An owner's name. The uid is not used, because that of an opaque owner cannot be read.
    Owner(String),
}

impl<'a> DependentSearch<'a> {
    async fn new(
        client: &'a ApiClient,
        scope: &UndoScope,
        plan: &'a mut UndoPlan,
        key: &Bytes,
    ) -> Result<Self, ClientError> {
        Ok(DependentSearch {
            client,
            scope: scope.clone(),
            plan,
            floor: client.floor_of(key).await?,
            later: Vec::new(),
            by_cause: HashMap::new(),
            teardowns: HashMap::new(),
            owners_went: HashMap::new(),
        })
    }

    async fn follow(&mut self, mut wave: Vec<KeyDeletion>) -> Result<(), ClientError> {
        let mut seen = HashSet::new();
        let mut is_first = true;
        while !wave.is_empty() {
            wave.retain(|it| !self.scope.except.contains(&it.key) && seen.insert((it.key.clone(), it.began)));
            // Handle namespaces and CRDs first. `start_of` uses the start of their deletion to find where the deletion
            // of an opaque object in them began.
            let is_container = |deletion: &KeyDeletion| self.scope.selection.is_container(&deletion.key);
            let (containers, others): (Vec<_>, Vec<_>) = wave.into_iter().partition(is_container);
            let mut causes = self.choose(containers).await?;
            for container in &causes {
                let (ended, _) = container.end(self.client, self.scope.now).await?;
                self.teardowns.insert(container.key.clone(), (container.began, ended));
            }
            causes.extend(self.choose(others).await?);

            if take(&mut is_first) {
                self.read_later(&causes).await?;
            }
            wave = Vec::new();
            for cause in &causes {
                wave.extend(self.effects_of(cause).await?);
            }
        }
        self.warn_of_unreadable();
        Ok(())
    }

    fn has_moment_from_backup(&self) -> bool {
        self.scope.kind == UndoKind::Moment && self.client.backup_end.is_some_and(|end| self.scope.to <= end)
    }

    /// Warns of the opaque objects that were deleted soon after a possible owner, and suggests an undo for each.
    fn warn_of_unreadable(&mut self) {
        let UndoScope { selection, kind, changes, except, .. } = &self.scope;
        let mut without_value = 0;
        for other in self.later.iter().filter(|other| !other.is_made_again && other.upkeep(selection).is_none()) {
            let (Some(object), Some(facts)) = (selection.registry.parse(&other.key), &other.facts) else { continue };
            let is_settled = changes.keys.contains_key(&other.key)
                || except.contains(&other.key)
                || (*kind == UndoKind::Moment && selection.covers(&other.key));
            let places = [object.namespace.map(str::to_owned), None];
            let mut owners = places.iter().filter_map(|place| self.owners_went.get(place));
            let is_near = owners.any(|(began, went_ms)| {
                other.began >= *began && other.moment.time_ms <= went_ms.saturating_add(SPAN_MS)
            });
            if !facts.is_opaque || facts.may_be_routine(object.folder) || is_settled || !is_near {
                continue;
            }

            if other.lacks_value {
                without_value += 1;
            } else {
                self.plan.warnings.push((other.key.clone(), MAY_BELONG.to_owned()));
                let undo = if self.has_moment_from_backup() {
                    SuggestedRetry::to_moment(selection, &other.key, self.scope.to, String::new())
                } else {
                    SuggestedRetry::of_key(selection, &other.key, RevisionSet::span(other.began, other.began))
                };
                self.plan.further.extend(undo);
            }
        }
        if without_value > 0 {
            self.plan
                .notes
                .push(format!("{without_value} more deleted nearby may be dependents, but have no kept value"));
        }
    }

    /// Adds each deletion to the chosen changes, from its first write on. Returns all but those whose start is unknown.
    async fn choose(&mut self, mut deletions: Vec<KeyDeletion>) -> Result<Vec<KeyDeletion>, ClientError> {
        // `helm uninstall` labels only the newest record of a release. It deletes older ones without a prior write.
        let mut newest_records = HashMap::<String, u64>::new();
        for (release, number) in deletions.iter().filter_map(|deletion| release_of(&deletion.key)) {
            let newest = newest_records.entry(release.to_owned()).or_default();
            *newest = number.max(*newest);
        }
        let is_superseded = |key: &Bytes| release_of(key).is_some_and(|(it, nth)| newest_records.get(it) != Some(&nth));

        for some in deletions.chunks_mut(READS_AT_ONCE) {
            let searches = some.iter().map(|deletion| self.start_of(deletion, is_superseded(&deletion.key)));
            let starts = try_join_all(Vec::from_iter(searches)).await?;
            some.iter_mut().zip(starts).for_each(|(deletion, start)| self.begin(deletion, start));
        }
        deletions.retain(|deletion| !self.scope.changes.unknown_starts.contains_key(&deletion.key));
        Ok(deletions)
    }

    async fn start_of(&self, deletion: &KeyDeletion, is_superseded: bool) -> Result<DeletionStart, ClientError> {
        let UndoScope { selection, kind, changes, force, .. } = &self.scope;
        if *kind == UndoKind::Moment {
            return Ok(DeletionStart::At(self.scope.to + 1));
        }
        if deletion.has_mark {
            let began = marked_at(self.client, &deletion.key, deletion.began, self.floor).await?;
            return Ok(DeletionStart::At(began.unwrap_or(deletion.began)));
        }
        if deletion.is_uninstalled {
            return Ok(DeletionStart::Writes(deletion.uninstall_writes(self.client, self.floor).await?));
        }
        if !deletion.is_opaque() || is_superseded {
            return Ok(DeletionStart::At(deletion.began));
        }

        let containers = selection.containers_of(&deletion.key);
        let mut teardowns = containers.iter().filter_map(|key| self.teardowns.get(key));
        if let Some((began, _)) = teardowns.find(|(began, ended)| (*began..=*ended).contains(&deletion.began)) {
            return Ok(DeletionStart::Writes(deletion.writes_after(self.client, *began).await?));
        }
        // If the user has also chosen the last write before the deletion, there is no need to guess which writes belong
        // to the deletion: undo the key's chosen revisions since its creation.
        if changes.has(&deletion.key, deletion.written) {
            let chosen = changes.keys.get(&deletion.key).into_iter().flat_map(|chosen| &chosen.revisions);
            return Ok(DeletionStart::Writes(
                chosen.copied().filter(|revision| *revision > deletion.created).collect(),
            ));
        }

        let has_mark = deletion.always_has_mark(selection);
        let floor = if has_mark { self.floor } else { self.floor.max(changes.since) };
        let LastWrites { moments, are_likely, are_dated } = deletion.last_writes(self.client, selection, floor).await?;
        Ok(match moments.last().zip(moments.first()) {
            _ if are_likely && (*force || has_mark) => DeletionStart::Guess(moments),
            // A namespace, CRD or Helm record whose last writes have no timestamps is left out even with `--force`. Its
            // last version is marked for deletion, and would be restored in that state.
            Some((first, last)) if !force || (has_mark && !are_dated) => {
                DeletionStart::Unknown(RevisionSet::span(first.revision, last.revision))
            }
            _ => DeletionStart::At(deletion.began),
        })
    }

    fn begin(&mut self, deletion: &mut KeyDeletion, start: DeletionStart) {
        // Revision 0 marks an object from which `add_at_moment` starts the search. Skip it, because it is in the plan
        // already.
        if deletion.moment.revision == 0 {
            return;
        }
        let changes = Arc::make_mut(&mut self.scope.changes);
        let key = deletion.key.clone();
        let chosen = changes.imply(&key, deletion.moment.revision);
        let writes = match start {
            // Choose only the deletion's first write. If somebody edited the object while it was terminating, that edit
            // then counts as a later change that was not chosen, and is reported as a conflict.
            DeletionStart::At(began) => {
                chosen.revisions.retain(|revision| *revision != deletion.moment.revision);
                vec![began]
            }
            DeletionStart::Writes(writes) => writes,
            DeletionStart::Guess(writes) => {
                changes.guessed_starts.extend(deletion.guess_warning(&writes).map(|text| (key.clone(), text)));
                writes.iter().map(|write| write.revision).collect()
            }
            DeletionStart::Unknown(writes) => {
                changes.unknown_starts.insert(key.clone(), writes);
                Vec::new()
            }
        };
        for revision in writes {
            changes.imply(&key, revision);
            deletion.began = deletion.began.min(revision);
        }
    }

    /// Fills `later` and `by_cause` with the deletions that may follow from `causes`. If the user may not read them, it
    /// only adds a note to the plan.
    async fn read_later(&mut self, causes: &[KeyDeletion]) -> Result<(), ClientError> {
        let Some(since) = causes.iter().map(|cause| cause.began - 1).min() else { return Ok(()) };
        let UndoScope { selection, kind, now, .. } = &self.scope;
        if *kind == UndoKind::Moment && selection.has_all_dependents() {
            return Ok(());
        }

        // The search for terminating objects scans every key, so it is limited to one namespace if possible.
        let wide = nearby(selection, causes);
        let homes = causes.iter().map(|cause| selection.registry.parse(&cause.key).and_then(|it| it.own_namespace()));
        let narrow = match Vec::from_iter(HashSet::<_>::from_iter(homes)).as_slice() {
            [Some(namespace)] => selection.of_namespace(namespace),
            _ => wide.clone(),
        };
        match KeyDeletion::ended(self.client, &wide, since, *now).await {
            Err(ClientError::Refused(refusal)) if status::denies_permission(&refusal) => {
                self.plan.notes.push(UNCHECKED.to_owned());
                return Ok(());
            }
            ended => self.later = ended?,
        }
        self.later.extend(KeyDeletion::running(self.client, &narrow, since, *now).await?);
        // The server's history may begin long after the backup ends, and so lack the deletions in between. Find them by
        // comparing the keys at `scope.to` with the present ones.
        if self.has_moment_from_backup() {
            let known = HashSet::<Bytes>::from_iter(self.later.iter().map(|deletion| deletion.key.clone()));
            let vanished = KeyDeletion::vanished(self.client, &wide, self.scope.to, *now).await?;
            self.later.extend(vanished.into_iter().filter(|it| !(it.is_opaque() && known.contains(&it.key))));
        }

        for (nth, deletion) in self.later.iter().enumerate() {
            let Some(facts) = &deletion.facts else { continue };
            let mut causes = Vec::from_iter(selection.containers_of(&deletion.key).into_iter().map(DeletionCause::Key));
            causes.extend(facts.owners.iter().map(|owner| DeletionCause::Owner(owner.name.clone())));
            if facts.is_opaque {
                causes.extend(workloads_of(&selection.registry, &deletion.key).into_iter().map(DeletionCause::Key));
            }
            // The apiserver deletes a Service's Endpoints with it, and no controller recreates hand-written ones.
            if let Some(ObjectKey { folder: "services/endpoints", namespace: Some(namespace), name }) =
                selection.registry.parse(&deletion.key)
                && deletion.upkeep(selection).is_none()
                && !facts.is_opaque
            {
                causes
                    .push(DeletionCause::Key(selection.registry.key("services/specs", &format!("{namespace}/{name}"))));
            }
            for cause in causes {
                self.by_cause.entry(cause).or_default().push(nth);
            }
        }
        Ok(())
    }

    /// Returns the deletions that followed from `cause`, and that the undo reverses too.
    async fn effects_of(&mut self, cause: &KeyDeletion) -> Result<Vec<KeyDeletion>, ClientError> {
        let UndoScope { selection, kind, dependents, changes, now, .. } = &self.scope;
        let registry = &selection.registry;
        let (Some(object), Some(facts)) = (registry.parse(&cause.key), &cause.facts) else { return Ok(Vec::new()) };
        let takes_all = *dependents == Dependents::Restore;
        let with_cause = |cause| self.by_cause.get(&cause).into_iter().flatten().filter_map(|nth| self.later.get(*nth));

        let is_owned = |it: &&KeyDeletion| {
            let mut links = it.facts.iter().flat_map(|facts| &facts.owners);
            links.any(|link| {
                link.uid == facts.uid || (facts.is_opaque && opaque::is_owner(registry, &cause.key, &it.key, link))
            })
        };
        let contents = Vec::from_iter(with_cause(DeletionCause::Key(cause.key.clone())));
        let owned = Vec::from_iter(with_cause(DeletionCause::Owner(object.name.to_owned())).filter(is_owned));
        let takes_contents = selection.is_container(&cause.key) && (takes_all || selection.has_all_dependents());
        let is_namespace = cause.is_namespace(selection) && takes_contents;
        let mut lost = Vec::new();
        if takes_contents && *kind == UndoKind::Changes {
            let contents = selection.of_key(cause.key.clone()).with_contents();
            lost = gaps::of_deletions(self.client, &contents, cause.began - 1).await?;
            lost.retain(|(key, _)| changes.lost.iter().all(|(named, _)| named != key));
        }
        let (ended, last_absent) = if contents.is_empty() && owned.is_empty() && !is_namespace {
            (cause.moment.revision, *now)
        } else {
            cause.end(self.client, *now).await?
        };
        if is_namespace {
            strays::name_elsewhere(self.client, &self.scope, self.plan, cause, ended).await?;
        }

        // Record the deletion for `warn_of_unreadable` if the object may be an owner. Any object could own another, but
        // in practice Secrets, ConfigMaps and cluster-wide built-in types do not.
        let is_custom = object.definition().is_some() && !selection.is_container(&cause.key);
        if has_status(object.folder) && (object.namespace.is_some() || is_custom) {
            let went_ms = if cause.moment.time_ms == 0 { u64::MAX } else { cause.moment.time_ms };
            let went = self.owners_went.entry(object.namespace.map(str::to_owned)).or_insert((cause.began, went_ms));
            *went = (went.0.min(cause.began), went.1.max(went_ms));
        }

        let contents_end = if selection.is_container(&cause.key) { ended } else { last_absent };
        let all =
            contents.into_iter().map(|it| (it, contents_end)).chain(owned.into_iter().map(|it| (it, last_absent)));
        let mut effects = Vec::new();
        let mut left_out = Vec::new();
        for (effect, end) in all.filter(|(effect, _)| effect.began >= cause.began) {
            let is_covered = selection.covers(&effect.key);
            if changes.has(&effect.key, effect.began) || (is_covered && *kind == UndoKind::Moment) {
                continue;
            }
            if let Some(why) = effect.upkeep(selection) {
                if effect.began <= end && !effect.is_made_again {
                    left_out.push((effect.key.clone(), why));
                }
                continue;
            }

            let mut effect = effect.clone();
            effect.find_mark(self.client, self.floor).await?;
            if !(cause.began..=end).contains(&effect.began) {
                continue;
            }
            if takes_all || is_covered {
                effects.push(effect);
            } else if contains_data(registry.folder(&effect.key)) || selection.is_container(&effect.key) {
                self.plan.warnings.push((effect.key, WITHOUT_IT.to_owned()));
            }
        }
        let changes = Arc::make_mut(&mut self.scope.changes);
        changes.left_out.extend(left_out);
        changes.lost.extend(lost);
        Ok(effects)
    }
}

/// How a deletion began.
enum DeletionStart {
    /// The deletion began at this revision, which removed the key or set a readable `deletionTimestamp`.
    At(i64),
    /// The deletion includes the writes at these revisions, which preceded the key's removal.
    Writes(Vec<i64>),
    /// The object is opaque, and these writes probably began its deletion. They are undone too, with a warning.
    Guess(Vec<pb::Moment>),
    /// The object is opaque, and these writes may be edits or the start of its deletion. The object is withheld.
    Unknown(RevisionSet),
}
