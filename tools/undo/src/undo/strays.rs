//! Reports related changes that the plan does not cover, and suggests separate undo commands for them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use objects::keys::{KubeRegistry, NAMESPACES};
use objects::{ObjectIdentity, StoredValue};

use super::chosen::ChosenKey;
use super::deletion::KeyDeletion;
use super::findings::KeyFinding;
use super::left_out::LeftOutReason;
use super::reversal;
use crate::client::{detached, if_permitted};
use crate::history::batch_entry::folder;
use crate::history::batches::PAUSE_MS;
use crate::history::facts::ObjectFacts;
use crate::history::helm_records::release_of;
use crate::history::selection::with_prefix;
use crate::{ApiClient, ChangeStory, ClientError, RevisionSet, SuggestedRetry, UndoPlan, UndoScope, one_key, pb};

/// Adds to `plan.left_out` the objects that the deletion of `namespace` removed below another etcd prefix, such as that
/// of OpenShift's second apiserver. A plan covers only one prefix, so it suggests separate commands for them.
pub(super) async fn name_elsewhere(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
    namespace: &KeyDeletion,
    ended: i64,
) -> Result<(), ClientError> {
    let name = String::from_utf8_lossy(namespace.key.split_at(folder(&namespace.key).len()).1).into_owned();
    let contents = scope.selection.of_namespace(&name);
    let keys = pb::Keys { contains: format!("/{name}/").into(), ..with_prefix("/".into()) };
    let Some(mut deletions) = if_permitted(client.deletions(&keys, namespace.began, ended).await)? else {
        return Ok(());
    };

    let mut has_own_namespace = BTreeMap::new();
    let mut folders = BTreeSet::new();
    while let Some(change) = deletions.next().await? {
        let key = detached(&change.key);
        let Some(prefix) = change.before.as_ref().and_then(|last| prefix_of(&key, &last.value, &name)) else {
            continue;
        };
        let is_wanted =
            KeyDeletion::of(&contents, key.clone(), &change).is_some_and(|it| it.cleanup(&contents).is_none());
        if contents.covers(&key) || change.is_made_again || !is_wanted || scope.except.contains(&key) {
            continue;
        }

        // If a Namespace of this name is known below that prefix too, the key belongs to another cluster: skip it.
        let own = prefix.key(NAMESPACES, &name);
        if !has_own_namespace.contains_key(&own) {
            has_own_namespace.insert(own.clone(), client.first_known(one_key(own.clone())).await?.is_some());
        }
        if has_own_namespace.get(&own) == Some(&false) {
            folders.insert(key.slice_ref(folder(&key)));
            plan.left_out.push((key, LeftOutReason::Elsewhere));
        }
    }
    let revisions = RevisionSet::span(namespace.began, ended);
    plan.further.extend(folders.iter().filter_map(|folder| SuggestedRetry::of_folder(folder, revisions.clone())));
    Ok(())
}

/// Returns the apiserver's etcd prefix of `key`, if `value` is an object in `namespace`. For an opaque value, the
/// prefix is derived from the key alone.
fn prefix_of(key: &[u8], value: &[u8], namespace: &str) -> Option<KubeRegistry> {
    let identity = match StoredValue::of(value) {
        StoredValue::Object(identity) => identity,
        StoredValue::Opaque => {
            let name = str::from_utf8(key).ok()?.rsplit('/').next()?.to_owned();
            ObjectIdentity { namespace: namespace.to_owned(), name, ..ObjectIdentity::default() }
        }
        StoredValue::Other => return None,
    };
    if identity.namespace == namespace { KubeRegistry::of_object(key, &identity) } else { None }
}

/// Adds to `plan.left_out` the opaque objects that were written during a Helm operation which is being undone, and
/// suggests a command for each. They may belong to the release, but the annotations that would tell cannot be read.
pub(super) async fn name_in_helm_runs(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), ClientError> {
    let UndoScope { selection, changes, except, .. } = scope;
    let mut runs = BTreeMap::<&str, (i64, i64)>::new();
    for (key, chosen) in changes.keys.iter().filter(|(key, _)| release_of(key).is_some()) {
        let Some(namespace) = selection.registry.parse(key).and_then(|record| record.namespace) else { continue };
        for revision in &chosen.revisions {
            let run = runs.entry(namespace).or_insert((*revision, *revision));
            *run = (run.0.min(*revision), run.1.max(*revision));
        }
    }

    for (namespace, (first, last)) in runs {
        let contents = selection.of_namespace(namespace);
        let Some(mut versions) = if_permitted(client.changes(&contents.keys, first, last).await)? else { continue };
        let mut own_times = Vec::new();
        let mut others = Vec::<(Bytes, pb::Moment)>::new();
        while let Some(change) = versions.next().await? {
            let moment = change.moment.unwrap_or_default();
            let key = detached(&change.key);
            let is_opaque = change.after.iter().chain(&change.before).any(|kv| ObjectFacts::of(&kv.value).is_opaque);
            if changes.has(&key, moment.revision) {
                own_times.push(moment.time_ms);
            } else if is_opaque
                && contents.has(&key)
                && !(changes.keys.contains_key(&key) || except.contains(&key) || release_of(&key).is_some())
                && ChangeStory::new(change).is_by_user(client, &contents).await?
            {
                others.push((key, moment));
            }
        }

        // Count only writes within `PAUSE_MS` of a chosen change. Helm writes in bursts, and otherwise waits for hooks
        // and pods.
        let mut doubtful = BTreeMap::<Bytes, Vec<i64>>::new();
        for (key, moment) in others {
            if own_times.iter().any(|time_ms| time_ms.abs_diff(moment.time_ms) <= PAUSE_MS) {
                doubtful.entry(key).or_default().push(moment.revision);
            }
        }
        for (key, revisions) in doubtful {
            let chosen = ChosenKey { revisions, is_implied: true };
            let is_back = match reversal::reverse_key(client, scope, &key, &chosen).await? {
                KeyFinding::Change(it) => it.before.map(|kv| kv.value) == it.after.map(|kv| kv.value),
                KeyFinding::LeftOut(_, why) => why.is_spared(),
                KeyFinding::Lost(..) => false,
            };
            if !is_back {
                plan.further.extend(
                    RevisionSet::of(chosen.revisions).and_then(|set| SuggestedRetry::of_key(selection, &key, set)),
                );
                plan.left_out.push((key, LeftOutReason::MayBeOfRelease));
            }
        }
    }
    Ok(())
}
