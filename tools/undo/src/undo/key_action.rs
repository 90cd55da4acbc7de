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
    /// What the user asked to undo. The finished plan needs it to reread the values that it does not hold in memory.
    pub(super) scope: Option<UndoScope>,
    /// The bytes of memory that the values of all actions would take if the plan held them.
    pub(super) value_bytes: usize,
    /// The keys that are not written, each with the reason.
    pub left_out: Vec<(Bytes, LeftOutReason)>,
    /// The keys, and the prefixes of keys, that may need a write but whose history is missing or corrupt.
    pub lost: Vec<(Bytes, LossReason)>,
    pub warnings: Vec<(Bytes, String)>,
    /// Warnings that concern a whole resource, or the whole plan.
    pub notes: Vec<String>,
    /// Suggested commands for the keys that may belong to this undo, but are not in the plan.
    pub further: Vec<SuggestedRetry>,
    /// The numbers of changed keys that are not reverted because `UndoScope::changed` is false, and of new keys that
    /// are not deleted because `UndoScope::delete_new` is false.
    pub spared_changed: usize,
    pub spared_new: usize,
    /// The number of objects that are not written because they differ from their old version only in fields that
    /// controllers maintain.
    pub same_in_substance: usize,
    /// The number of actions that are written already.
    pub(super) written: usize,
    /// The number of actions after `written` whose transaction has an unknown outcome. The server may still commit it.
    pub in_doubt: usize,
    /// The keys that are not written because the server refused the write as too large.
    pub too_large: Vec<Bytes>,
    /// The objects that are not written, because their controllers have recreated them first.
    pub made_again: Vec<Bytes>,
    /// The revision that the plan goes back to.
    pub(super) to: i64,
    /// The key prefixes of Services and Nodes whose addresses were checked for clashes, each with the revision of that
    /// check. Objects written there since are checked before each transaction.
    pub(super) checked_address_users: Vec<CheckedAddressUsers>,
}

/// One planned write: a put or a deletion of a key.
#[derive(Clone, Debug, Default)]
pub struct KeyAction {
    pub key: Bytes,
    pub(super) is_deletion: bool,
    /// The value to write and the value that it replaces; `None` if the plan does not hold them in memory.
    pub(super) values: Option<Box<ActionValues>>,
    /// The combined size of the written and the replaced value.
    pub(super) value_bytes: usize,
    /// The `ValueFacts` of the value to write (`planned`), and of the value that it replaces (`present`). Each is
    /// `None` if there is no such value, or its facts are all empty.
    pub(super) planned: Option<Box<ValueFacts>>,
    pub(super) present: Option<Box<ValueFacts>>,
    /// The metadata of the old value, which the undo goes back to. `facts.uid` is emptied to save memory, so use the
    /// action's `uid` instead.
    pub(super) facts: ObjectFacts,
    /// A revision at which to read the old value. The revision that wrote it may be older than the kept history.
    pub(super) as_of: i64,
    /// The revision that wrote the old value.
    pub(super) mod_revision: i64,
    /// The revision and time at which the deletion that the action reverses began; `None` if the action reverses no
    /// deletion, or that revision is unknown.
    pub(super) deleted: Option<pb::Moment>,
    /// The revisions of the changes that the action reverses; `None` in an undo to a point in time.
    pub(super) reverses: Option<RevisionSet>,
    /// The old value's `metadata.generation`. For a deleted or terminating object, `generations::find_highest` raises
    /// it to the highest generation of any later version.
    pub(super) highest_generation: i64,
    /// The revision of the transaction that wrote the action; 0 until then.
    pub(super) written_at: i64,
    /// The `mod_revision` that the transaction's compare expects for the key; 0 if the key must not exist.
    pub(super) guard: i64,
    /// True if the action may stop a running deletion: it replaces an object that is terminating, or that may be
    /// terminating because it is opaque (unreadable, usually encrypted).
    pub(super) stops_deletion: bool,
    pub(super) replaces_secret: bool,
    /// The `metadata.generation` of the existing object, if the action reverts that object to an older version and both
    /// versions are readable; otherwise `None`.
    pub(super) updated_generation: Option<i64>,
    /// The old `create_revision` of the deleted or terminating key that the action restores; `None` for other actions.
    pub(super) revives: Option<i64>,
    /// True if the action restores a deleted or terminating RoleBinding or ClusterRoleBinding.
    pub(super) returns_binding: bool,
    /// For an action that deletes a recreated key: the revisions that the user could undo instead, to restore the
    /// object that had the key before.
    pub(super) with_earlier_life: Option<Box<RevisionSet>>,
    /// The uid that the object has after the action.
    pub(super) uid: String,
    pub(super) stage: UndoStage,
    /// The sort key of the action's family, which is an owner with its dependents.
    pub(super) family: ActionGroup<FamilyRank>,
    /// The sort key of the action's branch: a group within its family, such as a workload and the claims that it owns.
    pub(super) branch: ActionGroup<BranchRank>,
    /// The action's index before the sort by stage, family and branch. It decides a tie in that sort.
    pub(super) position: usize,
    /// The value without `ownerReferences` that is written first, and the delay until a second write adds them. `None`
    /// if one write suffices, or the second is done. See `late_owners.rs`.
    pub(super) late_owners: Option<Box<LateOwners>>,
}

/// The stages of an undo, in the order of writing. Deletions come last, and objects are deleted before
/// CustomResourceDefinitions and namespaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum UndoStage {
    Definition,
    /// A namespace with its `default` ServiceAccount and `kube-root-ca.crt` ConfigMap. They share a transaction,
    /// because Kubernetes would otherwise create the two objects before the undo restores them.
    Namespace(String),
    #[default]
    Content,
    /// ReplicaSets and ControllerRevisions that are written after a pause, so that the garbage collector first sees
    /// their encrypted Deployment or DaemonSet. See `late_rollouts.rs`.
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
