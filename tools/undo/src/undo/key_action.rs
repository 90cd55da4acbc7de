//! The plan of an undo as data: one action for each key that it writes.

use bytes::Bytes;

use super::addresses::CheckedAddressUsers;
use super::families::{ActionGroup, BranchRank, FamilyRank};
use super::late_owners::LateOwners;
use super::left_out::{LeftOutReason, LossReason};
use super::values::{ActionValues, ValueFacts};
use crate::history::facts::ObjectFacts;
use crate::{KubeRegistry, RevisionSet, SuggestedRetry, UndoScope, pb};

/// The writes of an undo, in order, and what the user should know about them.
#[derive(Debug, Default)]
pub struct UndoPlan {
    pub actions: Vec<KeyAction>,
    /// The request. Once the plan is built, it uses the request to reread the values that it does not hold in memory.
    pub(super) scope: Option<UndoScope>,
    /// The bytes of memory that the values of all actions would take if the plan held them.
    pub(super) value_bytes: usize,
    /// The keys that are not written, each with the reason.
    pub left_out: Vec<(Bytes, LeftOutReason)>,
    /// The keys that should be written, but whose values cannot be read.
    pub lost: Vec<(Bytes, LossReason)>,
    pub warnings: Vec<(Bytes, String)>,
    /// Warnings that concern a whole resource, or the whole plan.
    pub notes: Vec<String>,
    /// Suggested commands for the keys that may belong to this undo, but are not in the plan.
    pub further: Vec<SuggestedRetry>,
    /// The numbers of changed keys and of new keys that are not undone, because the scope lacks `changed` or
    /// `delete_new`.
    pub spared_changed: usize,
    pub spared_new: usize,
    /// The number of objects that differ only in the bookkeeping of controllers.
    pub same_in_substance: usize,
    /// The number of actions that are written already.
    pub(super) written: usize,
    /// The number of actions after `written` whose transaction has an unknown outcome. The server may still commit it.
    pub in_doubt: usize,
    /// The keys that the server refused for their size.
    pub too_large: Vec<Bytes>,
    /// The objects that are not written, because their controllers have recreated them first.
    pub made_again: Vec<Bytes>,
    /// The revision that the plan goes back to.
    pub(super) to: i64,
    /// The Services and Nodes whose addresses are checked again before a write.
    pub(super) checked_address_users: Vec<CheckedAddressUsers>,
}

/// One planned write: a put or a deletion of a key.
#[derive(Clone, Debug, Default)]
pub struct KeyAction {
    pub key: Bytes,
    pub(super) is_deletion: bool,
    /// The written and the replaced value; `None` if the plan does not hold them in memory.
    pub(super) values: Option<Box<ActionValues>>,
    /// The combined size of the written and the replaced value.
    pub(super) value_bytes: usize,
    /// The facts of the written value (`planned`), and those of the value that it replaces (`present`).
    pub(super) planned: Option<Box<ValueFacts>>,
    pub(super) present: Option<Box<ValueFacts>>,
    /// The facts of the old value, which the undo goes back to. `facts.uid` may be emptied to save memory, so use the
    /// action's `uid` instead.
    pub(super) facts: ObjectFacts,
    /// A revision at which the key had the old value. Unlike `mod_revision`, it lies within the kept history.
    pub(super) as_of: i64,
    /// The revision that wrote the old value.
    pub(super) mod_revision: i64,
    /// The first write of the deletion that the action reverses.
    pub(super) deleted: Option<pb::Moment>,
    /// The changes that the action reverses; `None` in an undo to a moment.
    pub(super) reverses: Option<RevisionSet>,
    /// The highest generation of the value and of all later writes.
    pub(super) highest_generation: i64,
    /// The revision of the action's transaction, once it is written.
    pub(super) written_at: i64,
    /// The `mod_revision` that the key must still have; 0 if it must be missing.
    pub(super) guard: i64,
    /// True if the action may stop a running deletion: it replaces a terminating object, or an opaque one, which may be
    /// terminating.
    pub(super) stops_deletion: bool,
    pub(super) replaces_secret: bool,
    /// The generation of the living object, if the value is an update of that object.
    pub(super) updated_generation: Option<i64>,
    /// The `create_revision` of the deleted or terminating key that the action brings back.
    pub(super) revives: Option<i64>,
    /// The action brings a RoleBinding or a ClusterRoleBinding back.
    pub(super) returns_binding: bool,
    /// For an action that deletes a recreated key: the revisions that the user could undo instead, to restore the
    /// object that had the key before.
    pub(super) with_earlier_life: Option<Box<RevisionSet>>,
    /// The uid that the object has after the action.
    pub(super) uid: String,
    pub(super) stage: UndoStage,
    /// The action's group of an owner and its dependents.
    pub(super) family: ActionGroup<FamilyRank>,
    /// The action's group within its family: a workload and the data that it owns.
    pub(super) branch: ActionGroup<BranchRank>,
    /// The action's index before the sort by stage, family and branch. It decides a tie in that sort.
    pub(super) position: usize,
    /// Set while the object's `ownerReferences` await a second write; see `late_owners.rs`.
    pub(super) late_owners: Option<Box<LateOwners>>,
}

/// The stages of an undo, in the order of writing. Deletions come last, and objects are deleted before definitions and
/// namespaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum UndoStage {
    Definition,
    /// A namespace and the objects that Kubernetes would create in it at once (`MADE_AT_ONCE`). They share a
    /// transaction.
    Namespace(String),
    #[default]
    Content,
    /// The ReplicaSets and ControllerRevisions that wait for their opaque workloads.
    Rollout,
    ContentDeletion,
    DefinitionDeletion,
    NamespaceDeletion,
}

impl KeyAction {
    /// True if the action writes or deletes a Kubernetes object.
    pub(super) fn is_object(&self, registry: &KubeRegistry) -> bool {
        if self.deletes() { registry.parse(&self.key).is_some() } else { self.facts.is_of_apiserver() }
    }
}

impl UndoPlan {
    pub fn key_count(&self) -> usize {
        self.actions.len()
    }

    pub fn written_count(&self) -> usize {
        self.written
    }

    pub fn written_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.actions.iter().take(self.written).map(|action| &action.key)
    }
}
