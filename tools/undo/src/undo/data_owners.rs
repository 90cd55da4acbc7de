//! Keeps an undo from deleting an object if the garbage collector would then delete a namespace, CRD, volume or claim.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use objects::keys::{DEFINITIONS, NAMESPACES};
use tonic::Status;

use super::key_action::KeyAction;
use super::left_out::LeftOutReason;
use crate::client::{detached, if_permitted};
use crate::history::facts::{CLAIMS, ObjectFacts, OwnerLink, VOLUMES};
use crate::history::selection::{containing, with_prefix};
use crate::{ApiClient, KubeRegistry, UndoScope};

/// The *protected* types: an undo does not delete their objects without `--force`, because other people's data may
/// depend on them.
pub(super) const PROTECTED: [&str; 4] = [NAMESPACES, DEFINITIONS, VOLUMES, CLAIMS];

/// The living objects whose deletion may destroy data: those of the `PROTECTED` types, and their direct and indirect
/// owners.
#[derive(Default)]
pub(super) struct DataOwners {
    pub(super) keys: HashSet<Bytes>,
    /// The namespaces of the objects whose owners cannot be read. `None` stands for cluster-wide objects.
    unreadable: HashSet<Option<String>>,
}

impl DataOwners {
    /// Reads the owners of protected objects. If `actions` delete objects in only one namespace, only that namespace is
    /// searched. If they delete no object, nothing is read.
    pub(super) async fn read(client: &ApiClient, scope: &UndoScope, actions: &[KeyAction]) -> Result<Self, Status> {
        let registry = &scope.selection.registry;
        let deleted = actions.iter().filter(|action| action.deletes()).filter_map(|action| registry.parse(&action.key));
        let namespaces: HashSet<Option<String>> = deleted.map(|object| object.namespace.map(str::to_owned)).collect();

        // A namespaced owner can have dependents only in its own namespace.
        let common = match Vec::from_iter(&namespaces).as_slice() {
            [] => return Ok(DataOwners::default()),
            [Some(namespace)] => {
                // Claims are the only namespaced type in `PROTECTED`, so skip the search if the namespace has none.
                let claims =
                    client.living(with_prefix(registry.key(CLAIMS, &format!("{namespace}/"))), scope.now).await;
                if let Some(claims) = if_permitted(claims)?
                    && claims.all().await?.is_empty()
                {
                    return Ok(DataOwners::default());
                }
                format!("/{namespace}/")
            }
            _ => String::new(),
        };
        let found = if_permitted(DataOwners::find(client, scope, &common).await)?;
        Ok(found.unwrap_or(DataOwners { keys: HashSet::new(), unreadable: namespaces }))
    }

    /// Finds the `PROTECTED` objects and their owners, among the existing objects whose keys contain the text `common`.
    async fn find(client: &ApiClient, scope: &UndoScope, common: &str) -> Result<DataOwners, Status> {
        let registry = &scope.selection.registry;
        let mut by_name = HashMap::<String, Vec<Bytes>>::new();
        // The keys to examine. A possible owner was found by name, and comes with the `ownerReference` that it must
        // match. A protected object has `None`.
        let mut waiting = Vec::<(Bytes, Option<OwnerLink>)>::new();
        let mut living = client.living(containing(registry, common), scope.now).await?;
        while let Some(found) = living.next().await? {
            let Some(object) = registry.parse(&found.key) else { continue };
            if PROTECTED.contains(&object.folder) {
                waiting.push((detached(&found.key), None));
            } else if !scope.selection.is_ephemeral(&found.key) {
                by_name.entry(object.name.to_owned()).or_default().push(detached(&found.key));
            }
        }

        let namespace_of = |key: &Bytes| registry.parse(key)?.namespace.map(str::to_owned);
        let mut owners = DataOwners::default();
        while !waiting.is_empty() {
            let keys: Vec<_> = waiting.iter().map(|(key, _)| (key.clone(), scope.now)).collect();
            let all_facts = client.read_each(&keys, |version| ObjectFacts::of(&version.value)).await?;

            for ((key, link), facts) in std::mem::take(&mut waiting).into_iter().zip(all_facts) {
                let has_kind = |kind: &str| registry.parse(&key).is_some_and(|it| it.has_type(&kind.to_lowercase()));
                let is_meant =
                    link.is_none_or(|link| link.uid == facts.uid || (facts.is_opaque && has_kind(&link.kind)));
                if !is_meant || !owners.keys.insert(key.clone()) {
                    continue;
                }

                let namespace = namespace_of(&key);
                for link in facts.owners {
                    let named = by_name.get(&link.name).into_iter().flatten();
                    let in_reach =
                        named.filter(|owner| namespace_of(owner).is_none() || namespace_of(owner) == namespace);
                    waiting.extend(in_reach.map(|owner| (owner.clone(), Some(link.clone()))));
                }
                if facts.is_opaque {
                    owners.unreadable.insert(namespace);
                }
            }
        }
        Ok(owners)
    }

    /// Returns `ContainsData` if `action` deletes an object that may own a protected object. If the owners of some
    /// object cannot be read, every StatefulSet, pod and custom resource in its namespace or at cluster scope counts as
    /// an owner, because these types usually own claims.
    pub(super) fn objection(&self, registry: &KubeRegistry, action: &KeyAction) -> Option<LeftOutReason> {
        let object = registry.parse(&action.key)?;
        let is_usual = ["statefulsets", "pods"].contains(&object.folder) || object.definition().is_some();
        let is_beside =
            |namespace: &Option<String>| object.namespace.is_none() || object.namespace == namespace.as_deref();

        let may_own_data = self.keys.contains(&action.key) || (is_usual && self.unreadable.iter().any(is_beside));
        (action.deletes() && may_own_data).then_some(LeftOutReason::ContainsData)
    }
}
