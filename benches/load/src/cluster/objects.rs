//! The objects that the store must contain. A few numbers for each give its key and its value.

use tokio::sync::Mutex;

use crate::samples::{Identity, PODS_PER_NAMESPACE, REPLICAS, Sample, earlier_s};

/// The version of a pod that runs, and of one that is marked for deletion.
const RUNNING: u64 = 5;
const MARKED: u64 = 6;

/// The kinds of object that apiservers watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resource {
    Pods,
    Nodes,
    Leases,
}

impl Resource {
    pub(super) const ALL: [Resource; 3] = [Resource::Pods, Resource::Nodes, Resource::Leases];
}

/// One value for each resource.
pub(super) struct ByResource<T>([T; 3]);

impl<T> ByResource<T> {
    pub(super) fn new(make: impl FnMut(Resource) -> T) -> ByResource<T> {
        ByResource(Resource::ALL.map(make))
    }

    pub(super) fn of(&self, resource: Resource) -> &T {
        let ByResource([pods, nodes, leases]) = self;
        match resource {
            Resource::Pods => pods,
            Resource::Nodes => nodes,
            Resource::Leases => leases,
        }
    }
}

/// The objects of one resource. A pod's replacement takes the slot of that pod.
pub(super) struct Objects {
    resource: Resource,
    pub(super) sample: Sample,
    /// A request locks its object, so the writes of one object follow each other.
    pub(super) slots: Vec<Mutex<Object>>,
}

/// The state of one slot.
#[derive(Clone, Copy, Debug)]
pub(super) struct Object {
    pub(super) identity: Identity,
    /// The `mod_revision` of its key; 0 if the key does not exist.
    pub(super) revision: i64,
}

impl Objects {
    /// The objects at the start of a run, before they are stored.
    pub(super) fn new(resource: Resource, sample: Sample, count: u64) -> Objects {
        let object = |number| {
            let identity = Identity { version: RUNNING, ..first_version(number, count, earlier_s(number)) };
            Mutex::new(Object { identity, revision: 0 })
        };
        Objects { resource, sample, slots: (0..count).map(object).collect() }
    }

    /// The slot for a turn: each slot once, before one comes twice.
    pub(super) fn slot(&self, turn: u64) -> &Mutex<Object> {
        in_turn(&self.slots, turn)
    }

    /// The version that the next write gives to a slot; `None` if that write deletes the object.
    pub(super) fn next_version(&self, object: &Object, now_s: u64) -> Option<Identity> {
        let old = object.identity;
        if object.revision == 0 {
            let number = old.number + self.slots.len() as u64;
            return Some(Identity { number, version: 1, created_s: now_s, written_s: now_s, ..old });
        }
        let is_deleted = self.resource == Resource::Pods && old.version == MARKED;
        (!is_deleted).then_some(Identity { version: old.version + 1, written_s: now_s, ..old })
    }
}

/// A new object in a cluster with `pods` pods. Neighbouring numbers lie in different namespaces.
pub(super) fn first_version(number: u64, pods: u64, created_s: u64) -> Identity {
    let namespaces = pods.div_ceil(PODS_PER_NAMESPACE);
    let namespace = number % namespaces;
    let workload = namespace * PODS_PER_NAMESPACE + number % pods / namespaces / REPLICAS;
    Identity { number, namespace, workload, version: 1, created_s, written_s: created_s }
}

/// The item for a turn, in a list that is not empty.
pub(super) fn in_turn<T>(items: &[T], turn: u64) -> &T {
    let index = usize::try_from(turn % items.len() as u64).ok();
    index.and_then(|index| items.get(index)).expect("a remainder is below the length")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::plan::WRITES_PER_POD;

    #[test]
    fn seven_writes_replace_a_running_pod_by_another() {
        let pods = Objects::new(Resource::Pods, Sample::pod(0), 10);
        let mut pod = Object { revision: 1, ..*pods.slot(13).try_lock().expect("it is free") };
        let mut written = Vec::new();
        for _ in 0..WRITES_PER_POD {
            let next = pods.next_version(&pod, 0);
            written.push(next.map(|next| (next.number, next.version)));
            pod = Object { identity: next.unwrap_or(pod.identity), revision: next.is_some().into() };
        }
        let new = (1..=RUNNING).map(|version| Some((13, version)));
        assert_eq!(written, [Some((3, MARKED)), None].into_iter().chain(new).collect::<Vec<_>>());
    }
}
