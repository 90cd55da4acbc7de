//! Finds the objects outside the selection that were deleted with an owner, a namespace or a definition that returns.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use rpc_wire::status;

use super::findings::{self, KeyFinding};
use super::left_out::LeftOutReason;
use super::opaque;
use super::scope::Dependents;
use crate::history::facts::{ActionKind, ObjectFacts, OwnerLink, contains_data};
use crate::{ApiClient, ClientError, KeySelection, UndoKind, UndoPlan, UndoScope, one_key, pb};

const WITHOUT_IT: &str = "its owner comes back without it: undo this key too, or name the owner as TYPE/NAME";
const MAYBE_WITHOUT_IT: &str = "it cannot be read, and its owner may come back without it: undo this key too";

/// Adds actions or warnings.
pub(super) async fn add(client: &ApiClient, scope: &UndoScope, plan: &mut UndoPlan) -> Result<(), ClientError> {
    if scope.kind != UndoKind::Changes {
        return add_unselected(client, scope, plan, Vec::new()).await;
    }

    add_to_revived(client, scope, plan).await?;
    add_to_living_containers(client, scope, plan).await
}

async fn add_to_revived(client: &ApiClient, scope: &UndoScope, plan: &mut UndoPlan) -> Result<(), ClientError> {
    // Chosen changes include no deletion by a controller, so the selection covers no dependent.
    let alone = |key: &Bytes| KeySelection::key(scope.selection.registry.clone(), key.clone());
    let revived = Vec::from_iter(plan.actions.iter().filter(|action| action.revives.is_some()));
    let Some(selection) = revived.first().map(|action| alone(&action.key)) else { return Ok(()) };
    let contents = revived.iter().map(|action| alone(&action.key).with_contents());
    let containers = contents.filter(|keys| !keys.is_one_key()).collect();
    let to = revived.iter().map(|action| action.as_of).min().unwrap_or(scope.to);
    add_unselected(client, &UndoScope { selection, to, kind: UndoKind::Deletions, ..scope.clone() }, plan, containers)
        .await
}

/// A namespace whose deletion is chosen may live again, without its objects: a tool has made it, or an undo has stopped it.
async fn add_to_living_containers(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), ClientError> {
    for (key, revisions) in scope.changes.0.iter().filter(|(key, _)| scope.selection.is_container(key)) {
        let is_revived = plan.actions.iter().any(|action| action.key == key && action.revives.is_some());
        let around = revisions.first().map(|first| first - 1).into_iter().chain(revisions.iter().copied());
        let versions: Vec<_> = around.map(|revision| (key.clone(), revision)).collect();
        let lived =
            client.read_each(&versions, |kv| kv.version > 0 && !ObjectFacts::of(&kv.value).is_terminating).await?;
        // At position 0 it had not existed before the chosen changes.
        let began = lived.iter().position(|lived| !lived).filter(|nth| *nth > 0).and_then(|nth| versions.get(nth));
        let Some((_, began)) = began else { continue };
        if is_revived || scope.dependents == Dependents::Unchecked {
            continue;
        }

        let end = deletion_end(client, key, *began, scope.now).await?;
        let selection = KeySelection::key(scope.selection.registry.clone(), key.clone());
        let contents = selection.clone().with_contents();
        let deletions = UndoScope { selection, to: began - 1, kind: UndoKind::Deletions, ..scope.clone() };
        let mut seen = plan.keys();
        seen.extend(scope.changes.keys().cloned());
        add_contents(client, deletions, plan, &contents, end, &mut seen).await?;
    }
    Ok(())
}

/// The revision at which a deletion that had begun ended, or `now`.
async fn deletion_end(client: &ApiClient, key: &Bytes, began: i64, now: i64) -> Result<i64, ClientError> {
    let ends = client.deletions(&one_key(key.clone()), began, now).await?.all().await?;
    Ok(ends.first().and_then(|deletion| deletion.moment).map_or(now, |moment| moment.revision))
}

/// Adds the missing objects of a namespace or a definition that were deleted up to a revision.
async fn add_contents(
    client: &ApiClient,
    scope: UndoScope,
    plan: &mut UndoPlan,
    contents: &KeySelection,
    upto: i64,
    seen: &mut HashSet<Bytes>,
) -> Result<(), ClientError> {
    let scope = UndoScope { changed: false, delete_new: false, ..scope };
    let spared = (plan.spared_changed, plan.spared_new);
    findings::each(client, &scope, contents, |finding| {
        let is_later =
            matches!(&finding, KeyFinding::Change(change) if change.moment.is_some_and(|at| at.revision > upto));
        if !is_later && !scope.selection.covers(finding.key()) && seen.insert(finding.key().clone()) {
            plan.add_finding(&scope, finding);
        }
    })
    .await?;
    (plan.spared_changed, plan.spared_new) = spared;
    Ok(())
}

/// `containers` are namespaces and definitions that return with their objects.
async fn add_unselected(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
    mut containers: Vec<KeySelection>,
) -> Result<(), ClientError> {
    let registry = &scope.selection.registry;
    let revived = plan.actions.iter().filter(|action| action.revives.is_some() && action.facts.is_of_apiserver());
    let namespaces: HashSet<_> = revived.filter_map(|action| Some(registry.parse(&action.key)?.namespace)).collect();
    if namespaces.is_empty() || scope.dependents == Dependents::Unchecked || scope.selection.has_all_dependents() {
        return Ok(());
    }
    // An owner in a namespace has dependents only there.
    let common = match Vec::from_iter(namespaces).as_slice() {
        [Some(namespace)] => format!("/{namespace}/"),
        _ => String::new(),
    };
    let nearby = KeySelection::containing(registry.clone(), &common);
    let LostObjects { mut by_owner, links, opaque: mut unreadable } =
        match lost_objects(client, scope, &nearby, plan).await {
            Err(ClientError::Refused(refusal)) if status::denies_permission(&refusal) => {
                let warning = "its dependents are not checked: that needs the right to read all objects";
                plan.warnings.push((scope.selection.keys.key.clone(), warning.to_owned()));
                return Ok(());
            }
            found => found?,
        };

    opaque::identify_owners(registry, &mut plan.actions, &links);
    let revived = plan.actions.iter().filter(|action| action.revives.is_some() && !action.uid.is_empty());
    let revived = revived.filter(|action| by_owner.contains_key(&action.uid));
    let mut owners: Vec<String> = revived.map(|action| action.uid.clone()).collect();
    let doubtful =
        opaque::possible_dependents(client, scope, &nearby, plan, unreadable.keys().cloned().collect()).await?;

    let mut seen: HashSet<Bytes> = scope.changes.keys().cloned().collect();
    while let Some(owner) = owners.pop() {
        for LostObject { change, uid, is_replaced } in by_owner.remove(&owner).unwrap_or_default() {
            if !seen.insert(change.key.clone()) {
                continue;
            }
            owners.extend((!is_replaced).then_some(uid));
            let contents = KeySelection::key(registry.clone(), change.key.clone()).with_contents();
            let is_container = !contents.is_one_key();
            let folder = registry.folder(&change.key);
            match (is_replaced, scope.dependents) {
                (false, Dependents::Restore) => {
                    containers.extend(is_container.then_some(contents));
                    plan.add(scope, change);
                }
                _ if !is_container && !contains_data(folder) => {}
                (true, _) => {
                    let why = ObjectFacts::of(&change.before.unwrap_or_default().value).replacement(folder);
                    plan.left_out.push((change.key, why));
                }
                (false, _) => plan.warnings.push((change.key, WITHOUT_IT.to_owned())),
            }
        }
    }

    // The objects in a namespace or of a definition do not name it as their owner.
    for contents in containers {
        // What was deleted before a chosen deletion began, or in a later life, is no part of it.
        let chosen =
            plan.actions.iter().find(|action| action.reverses.is_some() && Some(&action.key) == contents.named_key());
        let to = chosen.map_or(scope.to, |action| action.as_of);
        let now = match chosen.filter(|action| action.guard == 0) {
            Some(gone) => deletion_end(client, &gone.key, to + 1, scope.now).await?,
            None => scope.now,
        };
        add_contents(client, UndoScope { to, now, ..scope.clone() }, plan, &contents, now, &mut seen).await?;
    }

    for (key, change) in
        doubtful.iter().filter(|key| !seen.contains(*key)).filter_map(|key| unreadable.remove_entry(key))
    {
        plan.add_possible_dependent(scope, key, change);
    }
    Ok(())
}

impl UndoPlan {
    /// For an opaque object that was deleted at about the time of one that comes back.
    pub(super) fn add_possible_dependent(&mut self, scope: &UndoScope, key: Bytes, change: pb::Change) {
        let has_data = contains_data(scope.selection.registry.folder(&key));
        match scope.dependents {
            Dependents::Restore if scope.force => self.add(scope, change),
            Dependents::Restore => self.left_out.push((key, LeftOutReason::MayBeDependent)),
            _ if has_data => self.warnings.push((key, MAYBE_WITHOUT_IT.to_owned())),
            _ => {}
        }
    }
}

/// An object that is deleted or terminating, and that no controller makes again without loss.
#[derive(Clone)]
struct LostObject {
    change: pb::Change,
    uid: String,
    /// Another object has its key now.
    is_replaced: bool,
}

/// The lost objects outside the selection.
#[derive(Default)]
struct LostObjects {
    /// The readable ones, by the uids of their owners.
    by_owner: HashMap<String, Vec<LostObject>>,
    /// Their keys, each with an owner.
    links: Vec<(Bytes, OwnerLink)>,
    /// The missing ones whose owners cannot be read.
    opaque: BTreeMap<Bytes, pb::Change>,
}

/// Warns of data whose values are not kept.
async fn lost_objects(
    client: &ApiClient,
    scope: &UndoScope,
    nearby: &KeySelection,
    plan: &mut UndoPlan,
) -> Result<LostObjects, ClientError> {
    let mut lost = LostObjects::default();
    findings::each(client, scope, nearby, |finding| match finding {
        _ if scope.selection.covers(finding.key()) => {}
        KeyFinding::Change(change) => lost.add_if_lost(scope, *change),
        KeyFinding::Lost(key, why) if contains_data(nearby.registry.folder(&key)) => {
            plan.warnings.push((key, format!("it may be a dependent, but {why}")));
        }
        _ => {}
    })
    .await?;
    Ok(lost)
}

impl LostObjects {
    fn add_if_lost(&mut self, scope: &UndoScope, change: pb::Change) {
        let Some(before) = &change.before else { return };
        let folder = scope.selection.registry.folder(&change.key);
        let old = ObjectFacts::in_folder(folder, &before.value);
        if old.why_left_out(folder, ActionKind::Revive).is_some() {
            return;
        }
        if old.is_opaque && change.after.is_none() {
            self.opaque.insert(change.key.clone(), change);
            return;
        }

        let new = change.after.as_ref().map(|kv| ObjectFacts::of(&kv.value));
        let is_same_life = change.after.as_ref().is_some_and(|kv| kv.create_revision == before.create_revision);
        let is_replaced = !is_same_life && new.as_ref().is_some_and(|new| new.uid != old.uid);
        if is_replaced || new.is_none_or(|new| new.is_terminating) {
            let lost = LostObject { change, uid: old.uid.clone(), is_replaced };
            for owner in old.owners {
                self.by_owner.entry(owner.uid.clone()).or_default().push(lost.clone());
                self.links.push((lost.change.key.clone(), owner));
            }
        }
    }
}
