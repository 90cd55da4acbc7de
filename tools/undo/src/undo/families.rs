//! Orders the objects of an undo: each after its owners, and no workload in an earlier transaction than its claims,
//! volumes, Secrets or ServiceAccount. An *opaque* object is one that cannot be read, such as an encrypted one.
//!
//! 1. CustomResourceDefinitions.
//! 2. Namespaces, each in one transaction with its owners, its ServiceAccount `default` and its ConfigMap
//!    `kube-root-ca.crt`. Kubernetes would otherwise create new ones.
//! 3. ServiceAccounts, volumes, claims, Secrets and other objects that start no pods.
//! 4. Opaque Secrets, claims and volumes, in one transaction with the next group if all fit.
//! 5. Workloads and custom resources.
//! 6. Other opaque objects.
//! 7. The token Secrets of ServiceAccounts.
//! 8. The ReplicaSets and ControllerRevisions of opaque workloads, if `late_rollouts.rs` defers them.
//!
//! An object with an owner follows that owner instead, in the same transaction if both fit. Objects that own each other
//! are restored too.

use std::collections::{HashMap, HashSet};

use super::key_action::{KeyAction, UndoStage};
use crate::KubeRegistry;
use crate::history::facts::contains_data;

/// The types that start pods. A workload that arrives before its claim or Secret would get an empty one.
pub(super) const WORKLOADS: [&str; 8] =
    ["statefulsets", "deployments", "replicasets", "daemonsets", "jobs", "cronjobs", "controllers", "pods"];

/// Decides when an undo writes a *family*, which is an owner with its dependents. Earlier variants are written first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FamilyRank {
    Account,
    Data,
    /// Objects that start no pods, and that neither are nor own a claim, a volume or a Secret.
    #[default]
    Passive,
    /// An opaque claim, volume or Secret. Its owners cannot be read, so it is written just before the likely owners.
    OpaqueData,
    /// A custom resource that owns data (a claim, a volume or a Secret). Its operator would recreate that data if it
    /// were missing.
    OperatedData,
    DataAndWorkload,
    /// A workload or a custom resource.
    Active,
    /// An opaque object that is no ServiceAccount, claim, volume, Secret, workload or custom resource. It comes after
    /// the readable ones, because any of them may be its owner.
    Opaque,
    /// A ServiceAccount's token. It comes last, so that it also follows a ServiceAccount that has an owner.
    Token,
}

/// The kind of a *branch*, which is a group within a family, such as a workload and the data that it owns. Data means
/// claims, volumes and Secrets. The variants are in the order of writing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BranchRank {
    Data,
    DataAndWorkload,
    #[default]
    NoData,
}

impl BranchRank {
    pub(super) fn has_data(self) -> bool {
        self < BranchRank::NoData
    }
}

/// The sort key of a family or a branch. Objects with the same key share a transaction if they fit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ActionGroup<R> {
    pub(super) rank: R,
    /// The old `create_revision` of the family's top owner, if that object is unreadable and is deleted or terminating;
    /// otherwise 0. Its own owners are unknown, but they are older than it, so this sorts them before it.
    created: i64,
    /// The index of the group's first action before the sort. It keeps groups of equal rank apart.
    nth: usize,
}

/// Whether an object and its dependents include data (a claim, a volume or a Secret), and whether they include a
/// workload.
#[derive(Clone, Copy, Default)]
struct Contents {
    has_data: bool,
    has_workload: bool,
}

/// Sorts `actions` into the order of writing. Each action must already come after those of its owners. A dependent is
/// written with the owner that is written last: it takes that owner's `stage` and `family`. A controller that saw the
/// owner alone would recreate the dependent.
pub(super) fn sort(registry: &KubeRegistry, actions: &mut [KeyAction]) {
    advance_owners(actions);

    let contents = contents(registry, actions);
    let owners: HashSet<String> = actions.iter().flat_map(|it| it.facts.owner_uids()).map(str::to_owned).collect();
    let mut sort_keys = HashMap::<String, (UndoStage, ActionGroup<FamilyRank>, ActionGroup<BranchRank>)>::new();
    for (nth, (action, contents)) in actions.iter_mut().zip(contents).enumerate() {
        let branch_rank = match (contents.has_data, WORKLOADS.contains(&registry.folder(&action.key))) {
            (true, false) => BranchRank::Data,
            (true, true) => BranchRank::DataAndWorkload,
            (false, _) => BranchRank::NoData,
        };
        let created = action.revives.filter(|_| action.facts.is_opaque).unwrap_or(0);
        action.position = nth;
        action.family = ActionGroup { rank: family_rank(registry, action, contents), created, nth };
        action.branch = ActionGroup { rank: branch_rank, created: 0, nth };
        let last_owner = action.facts.owner_uids().filter_map(|owner| sort_keys.get(owner)).max();
        if let Some((stage, family, branch)) = last_owner.filter(|(stage, ..)| *stage >= action.stage) {
            action.stage = stage.clone();
            action.family = *family;
            if contents.has_data && branch.rank != BranchRank::Data {
                action.branch = *branch;
            }
        }
        if owners.contains(&action.uid) {
            sort_keys.insert(action.uid.clone(), (action.stage.clone(), action.family, action.branch));
        }
    }
    // Sort unstably, with `position` to decide ties, because a stable sort would allocate memory for each action.
    let rank = |action: &KeyAction| (action.family, action.branch, action.position);
    actions.sort_unstable_by(|one, other| (&one.stage, rank(one)).cmp(&(&other.stage, rank(other))));
}

fn family_rank(registry: &KubeRegistry, first: &KeyAction, contents: Contents) -> FamilyRank {
    let folder = registry.folder(&first.key);
    let is_custom = registry.parse(&first.key).is_some_and(|object| object.definition().is_some());
    match contents {
        _ if folder == "serviceaccounts" => FamilyRank::Account,
        _ if first.facts.is_account_token => FamilyRank::Token,
        _ if first.facts.is_opaque && contains_data(folder) => FamilyRank::OpaqueData,
        Contents { has_data: true, has_workload: true } => FamilyRank::DataAndWorkload,
        Contents { has_data: true, .. } if is_custom => FamilyRank::OperatedData,
        Contents { has_data: true, .. } => FamilyRank::Data,
        _ if contents.has_workload || is_custom => FamilyRank::Active,
        _ if first.facts.is_opaque => FamilyRank::Opaque,
        _ => FamilyRank::Passive,
    }
}

/// Moves the owners of a namespace or a CRD forward, so that they are written in the same `UndoStage` as it. Otherwise
/// the namespace or CRD would have to wait for its owners, and be written after the objects that it contains.
fn advance_owners(actions: &mut [KeyAction]) {
    let mut needed_by = HashMap::<String, UndoStage>::new();
    for action in actions.iter_mut().rev().filter(|action| !action.deletes()) {
        if let Some(stage) = needed_by.get(&action.uid).filter(|stage| **stage < action.stage) {
            action.stage = stage.clone();
        }
        for owner in action.facts.owner_uids().filter(|_| action.stage < UndoStage::Content) {
            let stage = needed_by.entry(owner.to_owned()).or_insert(UndoStage::Content);
            *stage = action.stage.clone().min(stage.clone());
        }
    }
}

fn contents(registry: &KubeRegistry, actions: &[KeyAction]) -> Vec<Contents> {
    let mut of_dependents = HashMap::<&str, Contents>::new();
    let mut all = Vec::new();
    for action in actions.iter().rev() {
        let folder = registry.folder(&action.key);
        let mut own = of_dependents.get(action.uid.as_str()).copied().unwrap_or_default();
        own.has_data |= contains_data(folder);
        own.has_workload |= WORKLOADS.contains(&folder);
        for owner in action.facts.owner_uids() {
            let of_owner = of_dependents.entry(owner).or_default();
            of_owner.has_data |= own.has_data;
            of_owner.has_workload |= own.has_workload;
        }
        all.push(own);
    }
    all.reverse();
    all
}
