//! Withholds a deletion after which the garbage collector would delete a namespace, a definition, a volume or a claim.

use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use rpc_state::registry::{DEFINITIONS, NAMESPACES};
use rpc_wire::status;
use tonic::Status;

use super::findings::detached;
use super::left_out::LeftOutReason;
use super::relations::{CLAIMS, ObjectFacts, OwnerLink, VOLUMES};
use super::selection::containing;
use super::{ApiClient, ClientError, KubeRegistry, UndoPlan, UndoScope};

/// Other people's data may depend on objects of these types.
pub(super) const PROTECTED: [&str; 4] = [NAMESPACES, DEFINITIONS, VOLUMES, CLAIMS];

/// The owners of protected objects, and their owners in turn.
#[derive(Default)]
struct DataOwners {
    keys: HashSet<Bytes>,
    /// The namespaces of those objects whose owners cannot be read. `None` is for cluster-wide ones.
    unreadable: HashSet<Option<String>>,
}

pub(super) async fn withhold(client: &ApiClient, scope: &UndoScope, plan: &mut UndoPlan) -> Result<(), ClientError> {
    let registry = &scope.selection.registry;
    let deleted =
        plan.actions.iter().filter(|action| action.deletes()).filter_map(|action| registry.parse(&action.key));
    let namespaces: BTreeSet<Option<String>> = deleted.map(|object| object.namespace.map(str::to_owned)).collect();

    // An owner in a namespace has dependents only there.
    let common = match Vec::from_iter(&namespaces).as_slice() {
        [] => return Ok(()),
        [Some(namespace)] => format!("/{namespace}/"),
        _ => String::new(),
    };
    let owners = match DataOwners::find(client, scope, &common).await {
        Err(refusal) if status::denies_permission(&refusal) => {
            DataOwners { keys: HashSet::new(), unreadable: namespaces.into_iter().collect() }
        }
        found => found?,
    };

    plan.leave_out(|action| {
        (action.deletes() && owners.may_have(registry, &action.key)).then_some(LeftOutReason::ContainsData)
    });
    Ok(())
}

impl DataOwners {
    /// Looks at the living objects whose keys contain `common`.
    async fn find(client: &ApiClient, scope: &UndoScope, common: &str) -> Result<DataOwners, Status> {
        let registry = &scope.selection.registry;
        let mut by_name = HashMap::<String, Vec<Bytes>>::new();
        // Each key, with the `ownerReference` that may refer to it.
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
                for link in facts.owner_links() {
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

    /// Beside an unreadable object, the kinds that usually own claims count as its owners.
    fn may_have(&self, registry: &KubeRegistry, key: &Bytes) -> bool {
        let Some(object) = registry.parse(key) else { return false };
        let is_usual = ["statefulsets", "pods"].contains(&object.folder) || object.definition().is_some();
        let is_beside =
            |namespace: &Option<String>| object.namespace.is_none() || object.namespace == namespace.as_deref();

        self.keys.contains(key) || (is_usual && self.unreadable.iter().any(is_beside))
    }
}
