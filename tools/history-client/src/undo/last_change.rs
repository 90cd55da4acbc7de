//! Finds the change that an undo without a moment reverses: a key's last edit, its creation or its deletion.

use bytes::Bytes;
use rpc_wire::pb::mvccpb::KeyValue;

use super::last_values::deletion_began;
use super::opaque::is_by_undo;
use super::reversal::is_same_object;
use crate::client::when::When;
use crate::history::facts::ObjectFacts;
use crate::{
    ApiClient, ChangeStory, ChosenChanges, ClientError, Dependents, KeySelection, LeasedKeys, UndoKind, UndoPlan,
    UndoScope, one_key, pb,
};

/// The last change of a key, apart from the status of an object and the bookkeeping of controllers.
#[derive(Debug)]
pub struct LastChange {
    pub kind: LastChangeKind,
    pub moment: pb::Moment,
    /// As in `changed by kubectl-set`.
    pub headline: String,
    /// The later puts of a plain key that repeated its value, newest first. They are undone with it.
    pub repeats: Vec<i64>,
    key: Bytes,
    /// The newest version that the key had; for a revival, the one before it.
    newest: Option<KeyValue>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastChangeKind {
    Edit,
    /// The key is deleted, or its object is terminating.
    Deletion,
    /// The key was created, and not edited since.
    Creation,
    /// The key was created again after an earlier life that is kept, and not edited since. Contains the revision at
    /// which the earlier deletion began.
    Replacement(i64),
    /// The key got its earlier life back, and was not edited since.
    Restoration,
    /// The object was restored while it was terminating, and not edited since.
    Revival,
    /// The version before the change is no longer kept.
    Unknown,
}

impl LastChange {
    /// For one key, or a namespace. `None` if it has no history.
    pub async fn find(
        client: &ApiClient,
        selection: &KeySelection,
        now: i64,
    ) -> Result<Option<LastChange>, ClientError> {
        let key = selection.named_key().expect("the caller has named one key").clone();
        let mut changes = client.back_from(key.clone(), now);
        let mut oldest = None;
        let mut repeats = Vec::new();
        while let Some(change) = changes.next().await? {
            let is_corrupt = change.before_is_corrupt || change.after_is_corrupt;
            let story = ChangeStory::new(change);
            let pb::Change { before, after, moment, .. } = &story.change;
            let kind = match (before, after) {
                (_, None) => Some(LastChangeKind::Deletion),
                (_, Some(after)) if is_terminating(after) => Some(LastChangeKind::Deletion),
                (None, Some(after)) if after.version == 1 => {
                    Some(kind_of_creation(client, after, changes.next().await?).await?)
                }
                // It may have been an edit, so no earlier one is the last.
                (None, _) => Some(LastChangeKind::Unknown),
                (Some(before), _) if is_terminating(before) => Some(LastChangeKind::Revival),
                _ if story.is_autoscaling(client, &selection.registry).await? => None,
                // The plan names a corrupt version.
                (Some(_), _) if is_corrupt || story.is_edit() => Some(LastChangeKind::Edit),
                _ => None,
            };

            let newest = if after.is_none() || kind == Some(LastChangeKind::Revival) { before } else { after };
            oldest = Some(LastChange {
                kind: kind.unwrap_or(LastChangeKind::Unknown),
                moment: moment.unwrap_or_default(),
                headline: story.headline(),
                repeats: Vec::new(),
                key: key.clone(),
                newest: newest.clone(),
            });
            if kind.is_some() {
                break;
            }
            if after.as_ref().is_some_and(|version| !ObjectFacts::of(&version.value).is_of_apiserver()) {
                repeats.push(story.revision());
            }
        }
        Ok(oldest.map(|last| LastChange { repeats, ..last }))
    }

    /// For an edit: the revision at which the deletion of the key's earlier life began, if a tool has made it again and
    /// that life is kept.
    pub async fn earlier_deletion(
        &self,
        client: &ApiClient,
        selection: &KeySelection,
    ) -> Result<Option<i64>, ClientError> {
        let Some(living) = &self.newest else { return Ok(None) };
        match LastChange::find(client, selection, living.create_revision).await {
            Ok(Some(LastChange { kind: LastChangeKind::Replacement(deleted), .. })) => Ok(Some(deleted)),
            Err(ClientError::Refused(refusal)) if rpc_wire::status::oldest_retained_in(&refusal).is_some() => Ok(None),
            found => found.map(|_| None),
        }
    }

    /// For a deletion, also a stopped one, the revision before it began. Its dependents and contents were deleted after that.
    pub async fn before_deletion(&self, client: &ApiClient, selection: &KeySelection) -> Result<i64, ClientError> {
        assert!(matches!(self.kind, LastChangeKind::Deletion | LastChangeKind::Revival));
        let deleted = self.moment.revision;
        let Some(newest) = &self.newest else { return Ok(deleted - 1) };

        let facts = ObjectFacts::in_folder(selection.registry.folder(&self.key), &newest.value);
        let began = if facts.is_terminating {
            deletion_began(client, &self.key, newest.mod_revision.max(deleted - 1)).await?
        } else if facts.is_opaque {
            self.first_skipped_write(client, selection, newest.create_revision).await?.unwrap_or(deleted)
        } else {
            deleted
        };
        Ok(began - 1)
    }

    /// An opaque object hides its `deletionTimestamp`. A plan for its whole life tells which writes the deletion made.
    async fn first_skipped_write(
        &self,
        client: &ApiClient,
        selection: &KeySelection,
        created: i64,
    ) -> Result<Option<i64>, ClientError> {
        let keys = Some(selection.keys.clone());
        let life = pb::ResolveRequest { when: Some(When::Revision(created)), at_least_floor: true, keys };
        let scope = UndoScope {
            selection: selection.clone(),
            kind: UndoKind::Deletions,
            changes: ChosenChanges::default(),
            to: client.resolve(life).await?.asked.unwrap_or_default().revision,
            now: self.moment.revision,
            changed: false,
            delete_new: false,
            dependents: Dependents::Unchecked,
            force: true,
            leased: LeasedKeys::Write,
        };
        let plan = UndoPlan::new(client, &scope).await?;
        let Some(action) = plan.actions.iter().find(|action| action.key == self.key && action.skipped_writes > 0)
        else {
            return Ok(None);
        };

        let from = action.mod_revision.max(scope.to) + 1;
        let keys = Some(one_key(self.key.clone()));
        let request = pb::VersionsRequest { keys, from, limit: 1, keys_only: true, ..Default::default() };
        let first = client.versions(request).await?.next().await?;
        Ok(first.and_then(|change| change.moment).map(|moment| moment.revision))
    }
}

async fn kind_of_creation(
    client: &ApiClient,
    created: &KeyValue,
    deletion: Option<pb::Change>,
) -> Result<LastChangeKind, ClientError> {
    let Some(pb::Change { key, before: Some(last), after: None, moment: Some(deleted), .. }) = deletion else {
        return Ok(LastChangeKind::Creation);
    };
    let is_object = ObjectFacts::of(&created.value).is_of_apiserver();
    if is_same_object(&last, created) || (is_object && is_by_undo(client, &key, created.mod_revision).await?) {
        return Ok(LastChangeKind::Restoration);
    }

    if is_terminating(&last) {
        return Ok(LastChangeKind::Replacement(deletion_began(client, &key, deleted.revision - 1).await?));
    }
    Ok(LastChangeKind::Replacement(deleted.revision))
}

fn is_terminating(version: &KeyValue) -> bool {
    ObjectFacts::of(&version.value).is_terminating
}
