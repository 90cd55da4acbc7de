//! Orders the objects of an undo: each behind its owners, and no workload in an earlier transaction than its data.

use std::collections::HashMap;

use super::KubeRegistry;
use super::relations::holds_data;
use super::steps::{UndoStage, UndoStep};

/// The objects that start pods. One that arrives before its claim or Secret would get an empty one.
const WORKLOADS: [&str; 8] =
    ["statefulsets", "deployments", "replicasets", "daemonsets", "jobs", "cronjobs", "controllers", "pods"];

/// What a group of objects has, in the order of writing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum GroupRank {
    Data,
    DataAndWorkload,
    #[default]
    NoData,
    /// An object that cannot be read may have any other as its owner.
    Sealed,
}

/// Objects that share a transaction if they fit. The number is the place of the first one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StepGroup(GroupRank, usize);

impl StepGroup {
    pub(super) fn has_data(self) -> bool {
        self.0 < GroupRank::NoData
    }
}

/// What an object and its dependents are.
#[derive(Clone, Copy, Default)]
struct Contents {
    has_data: bool,
    has_workload: bool,
}

/// Sorts steps that follow their owners already. Each joins the stage and family of its last owner: a controller that saw
/// the owner alone would make the object anew.
pub(super) fn sort(registry: &KubeRegistry, steps: &mut [UndoStep]) {
    advance_owners(steps);

    let contents = contents(registry, steps);
    let mut places = HashMap::<String, (UndoStage, StepGroup, StepGroup)>::new();
    for (nth, (step, contents)) in steps.iter_mut().zip(contents).enumerate() {
        let rank = |has_workload| match (step.facts.is_sealed, contents.has_data, has_workload) {
            (true, ..) => GroupRank::Sealed,
            (_, true, false) => GroupRank::Data,
            (_, true, true) => GroupRank::DataAndWorkload,
            (_, false, _) => GroupRank::NoData,
        };
        step.family = StepGroup(rank(contents.has_workload), nth);
        step.branch = StepGroup(rank(WORKLOADS.contains(&registry.folder(&step.key))), nth);
        let last_owner = step.facts.owner_uids().filter_map(|owner| places.get(owner)).max();
        if let Some((stage, family, branch)) = last_owner.filter(|(stage, ..)| *stage >= step.stage) {
            step.stage = stage.clone();
            step.family = *family;
            if contents.has_data && branch.0 != GroupRank::Data {
                step.branch = *branch;
            }
        }
        places.insert(step.uid.clone(), (step.stage.clone(), step.family, step.branch));
    }
    steps.sort_by(|one, other| (&one.stage, one.family, one.branch).cmp(&(&other.stage, other.family, other.branch)));
}

/// Moves the owners of a namespace or a definition into its stage. Otherwise it would follow them, behind its own objects.
fn advance_owners(steps: &mut [UndoStep]) {
    let mut needed_by = HashMap::<String, UndoStage>::new();
    for step in steps.iter_mut().rev().filter(|step| step.value.is_some()) {
        if let Some(stage) = needed_by.get(&step.uid).filter(|stage| **stage < step.stage) {
            step.stage = stage.clone();
        }
        for owner in step.facts.owner_uids().filter(|_| step.stage < UndoStage::Content) {
            let stage = needed_by.entry(owner.to_owned()).or_insert(UndoStage::Content);
            *stage = step.stage.clone().min(stage.clone());
        }
    }
}

fn contents(registry: &KubeRegistry, steps: &[UndoStep]) -> Vec<Contents> {
    let mut of_dependents = HashMap::<&str, Contents>::new();
    let mut all = Vec::new();
    for step in steps.iter().rev() {
        let folder = registry.folder(&step.key);
        let mut own = of_dependents.get(step.uid.as_str()).copied().unwrap_or_default();
        own.has_data |= holds_data(folder);
        own.has_workload |= WORKLOADS.contains(&folder);
        for owner in step.facts.owner_uids() {
            let of_owner = of_dependents.entry(owner).or_default();
            of_owner.has_data |= own.has_data;
            of_owner.has_workload |= own.has_workload;
        }
        all.push(own);
    }
    all.reverse();
    all
}
