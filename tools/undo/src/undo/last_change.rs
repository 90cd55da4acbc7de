//! Finds the change that an undo reverses if no time or revision is given: a key's last edit, creation or deletion.

use bytes::Bytes;
use rpc_wire::pb::mvccpb::KeyValue;

use super::deletion::marked_at;
use super::reversal::is_same_object;
use crate::history::facts::ObjectFacts;
use crate::{ApiClient, ChangeStory, ClientError, KeySelection, RevisionSet, pb};

/// The last change of a key. Status updates, autoscaling and other writes by controllers do not count as edits.
#[derive(Debug)]
pub struct LastChange {
    pub kind: LastChangeKind,
    pub moment: pb::Moment,
    /// A short description, such as `changed by kubectl-set`.
    pub headline: String,
    /// True if the value that the change has replaced or deleted is not kept.
    pub lacks_old_value: bool,
    /// True if the change has removed the key, and the version before the removal is known.
    pub has_deleted_value: bool,
    /// True if the change lies in a *hole*: a range of revisions that the replica which serves the history has missed.
    /// It may then stand for several changes, or have another revision.
    pub is_in_hole: bool,
    /// True if the change lies in such a hole and deletes a key that was created there, so the replica has seen no
    /// value of it.
    pub is_unseen: bool,
    /// The revisions of later puts that wrote the same value to a plain key again, newest first. They are undone
    /// together with the change.
    repeats: Vec<i64>,
    key: Bytes,
    /// The key's `create_revision` after the change; 0 if the change has removed the key.
    created: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastChangeKind {
    Edit,
    /// The key is deleted, or its object is terminating.
    Deletion,
    /// The key was created, and not edited since.
    Creation,
    /// The key was deleted, recreated and not edited since, and its deleted version is kept. The number is the revision
    /// at which that deletion began.
    Replacement(i64),
    /// The deleted key was recreated by an undo, or with its old value or uid. It was not edited since.
    Restoration,
    /// The object was restored while it was terminating, and not edited since.
    Revival,
    /// The kind cannot be determined, because the earlier history of the key is no longer kept.
    Unknown,
}

impl LastChange {
    /// Finds the last change of the named key, which may be a namespace's. Returns `None` if the key has no history.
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
                    Some(kind_of_creation(client, &story.change, changes.next().await?).await?)
                }
                // The earlier version is not kept. The write may have been an edit, so the search stops here.
                (None, _) => Some(LastChangeKind::Unknown),
                (Some(before), _) if is_terminating(before) => Some(LastChangeKind::Revival),
                _ if story.is_autoscaling(client, &selection.registry).await? => None,
                // A corrupt version counts as an edit, so that the plan reports it.
                (Some(_), _) if is_corrupt || story.is_edit() => Some(LastChangeKind::Edit),
                _ => None,
            };

            oldest = Some(LastChange {
                kind: kind.unwrap_or(LastChangeKind::Unknown),
                moment: moment.unwrap_or_default(),
                headline: story.headline(),
                lacks_old_value: story.change.before_is_not_kept || story.lacks_deleted_version(),
                has_deleted_value: before.is_some() && after.is_none(),
                is_in_hole: story.change.is_in_hole,
                is_unseen: story.change.is_in_hole && before.is_none() && after.is_none(),
                repeats: Vec::new(),
                key: key.clone(),
                created: after.as_ref().map_or(0, |living| living.create_revision),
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

    /// Returns the revisions that an undo of this change must reverse. For a recreated key they include the earlier
    /// deletion, so the key gets its deleted version back. For a recreated namespace or CRD, only the start of that
    /// deletion is returned: the undo then keeps the new namespace or CRD, and restores the old one's objects.
    pub async fn revisions(&self, client: &ApiClient, selection: &KeySelection) -> Result<RevisionSet, ClientError> {
        let own = self.own_revisions();
        Ok(match self.kind {
            LastChangeKind::Deletion => {
                let began = self.deletion_start(client).await?;
                RevisionSet::span(began, began)
            }
            LastChangeKind::Replacement(deleted) if selection.is_container(&self.key) => {
                RevisionSet::span(deleted, deleted)
            }
            // Reverse every write from the start of the deletion, at the revision `deleted`, through the recreation.
            LastChangeKind::Replacement(deleted) => RevisionSet::span(deleted, own.last()),
            _ => own,
        })
    }

    /// Returns the span from this change to the last put that repeated its value. Unlike `revisions`, it never includes
    /// the deletion before a recreation.
    pub fn own_revisions(&self) -> RevisionSet {
        RevisionSet::span(self.moment.revision, self.repeats.first().copied().unwrap_or(self.moment.revision))
    }

    /// Returns the revision at which the key's previous deletion began, if the key was recreated before this edit.
    /// Returns `None` if it was never deleted, if it was restored instead, or if the deleted version is not kept.
    pub async fn earlier_deletion(
        &self,
        client: &ApiClient,
        selection: &KeySelection,
    ) -> Result<Option<i64>, ClientError> {
        match LastChange::find(client, selection, self.created).await? {
            Some(LastChange { kind: LastChangeKind::Replacement(deleted), .. }) => Ok(Some(deleted)),
            _ => Ok(None),
        }
    }

    /// Returns the revision at which the deletion began, as far as the kept history shows. For a `Revival`, that is the
    /// deletion which was stopped. Panics unless `kind` is `Deletion` or `Revival`.
    pub async fn deletion_start(&self, client: &ApiClient) -> Result<i64, ClientError> {
        assert!(matches!(self.kind, LastChangeKind::Deletion | LastChangeKind::Revival));
        deletion_start(client, &self.key, self.moment.revision).await
    }
}

async fn deletion_start(client: &ApiClient, key: &Bytes, revision: i64) -> Result<i64, ClientError> {
    let floor = client.floor_of(key).await?;
    Ok(marked_at(client, key, revision, floor).await?.unwrap_or(revision))
}

async fn kind_of_creation(
    client: &ApiClient,
    creation: &pb::Change,
    deletion: Option<pb::Change>,
) -> Result<LastChangeKind, ClientError> {
    let Some(pb::Change { key, before: Some(last), after: None, moment: Some(deleted), .. }) = deletion else {
        return Ok(LastChangeKind::Creation);
    };
    if creation.is_by_undo || creation.after.as_ref().is_some_and(|created| is_same_object(&last, created)) {
        return Ok(LastChangeKind::Restoration);
    }
    Ok(LastChangeKind::Replacement(deletion_start(client, &key, deleted.revision).await?))
}

fn is_terminating(version: &KeyValue) -> bool {
    ObjectFacts::of(&version.value).is_terminating
}
