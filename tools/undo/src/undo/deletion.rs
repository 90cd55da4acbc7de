//! The deletion of one key, and the revision at which it began.
//!
//! A deletion may write before it removes the key: an apiserver sets a `deletionTimestamp`, and Helm labels its release
//! record. That write is the *mark*, and the undo restores the version before it. In an *opaque* object, such as an
//! encrypted one, the mark cannot be read, so these rules apply:
//!
//! - Every write since the deletion of the object's namespace or CRD began belongs to that deletion.
//! - The deletion of a namespace, a CRD or Helm's newest record always has a mark. The writes just before the deletion
//!   count as that mark, and the plan warns of this guess.
//! - Any other object may have no mark. If it was written at most `SPAN_MS` before its deletion, that write may be an
//!   edit or a mark, so the undo leaves the object out unless `--force` is given.
//! - If a revision has no timestamp, it may be unknown which writes belong to the deletion. The object is then left
//!   out. `--force` overrides that only for an object that may have no mark.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use bytes::Bytes;
use objects::keys::NAMESPACES;
use objects::{ReadableValue, escaped_line};
use rpc_wire::pb::mvccpb::KeyValue;
use storage::shell;
use tonic::Status;

use super::left_out::LeftOutReason;
use crate::client::{detached, if_permitted};
use crate::history::facts::{ActionKind, ObjectFacts, has_status, text};
use crate::history::helm_records::{is_uninstalling, release_of};
use crate::when::When;
use crate::{ApiClient, ClientError, Deletions, KeySelection, one_key, pb};

/// A write to an opaque object probably began its deletion if the object, or an object that it contains, is removed
/// within this time. The limit allows for the namespace controller, which waits 5 seconds before its first deletion.
pub(super) const LEAD_MS: u64 = 15_000;
/// Writes to an opaque object with a status count as one deletion only if no pause between them is longer than this.
/// The limit is short because controllers write a status all the time. Timestamps are exact to one second.
const PAUSE_MS: u64 = 2000;
/// A write to an opaque object counts as an edit if it precedes the deletion by more than this, which is Helm's default
/// timeout. Namespaces and CRDs have no such limit: their deletion waits for all their objects.
pub(super) const SPAN_MS: u64 = 300_000;
/// The most versions of an opaque object that are examined.
const VERSIONS_MAX: usize = 1000;

#[derive(Clone, Debug, Default)]
pub(super) struct KeyDeletion {
    pub(super) key: Bytes,
    /// The revision and time of the write that removed the key, or of a write that left the object terminating.
    pub(super) moment: pb::Moment,
    /// The revision at which the deletion began. It equals `moment.revision` until an earlier write of the deletion is
    /// found.
    pub(super) began: i64,
    /// The `create_revision` (`created`) and the `mod_revision` (`written`) of the key's last value before `moment`.
    pub(super) created: i64,
    pub(super) written: i64,
    /// True if the last value has a readable `deletionTimestamp`.
    pub(super) has_mark: bool,
    /// True if the last value is a Helm release record whose `status` label is `uninstalling`.
    pub(super) is_uninstalled: bool,
    /// True if the last value is corrupt, or the history no longer has it.
    pub(super) lacks_value: bool,
    pub(super) is_made_again: bool,
    /// The `ObjectFacts` of the last value; `None` if the key is not a Kubernetes object.
    pub(super) facts: Option<Box<ObjectFacts>>,
    /// The namespace of the Helm release that the object belonged to, from its `meta.helm.sh` annotation.
    pub(super) release_namespace: Option<Box<str>>,
}

/// The last writes of an opaque object that may be part of its deletion, newest first.
pub(super) struct LastWrites {
    pub(super) moments: Vec<pb::Moment>,
    /// True if the writes closely precede a deletion, so they probably belong to it. Otherwise they belong to the
    /// deletion only if a finalizer was slow.
    pub(super) are_likely: bool,
    /// False if the deletion or one of the writes has no timestamp. `are_likely` is then false too.
    pub(super) are_dated: bool,
}

impl KeyDeletion {
    /// Builds the deletion that `change` is part of. Returns `None` unless `change` removes its key, or leaves its
    /// object terminating.
    pub(super) fn of(selection: &KeySelection, key: Bytes, change: &pb::Change) -> Option<KeyDeletion> {
        if change.after.as_ref().is_some_and(|after| !ObjectFacts::of(&after.value).is_terminating) {
            return None;
        }

        let unknown = KeyValue::default();
        let last = change.before.as_ref().or(change.after.as_ref()).unwrap_or(&unknown);
        let value = ReadableValue::of(&last.value);
        let facts = ObjectFacts::of_readable(selection.registry_of(&key).folder(&key), &last.value, &value).at(&key);
        let release =
            value.object().map(|object| text(object, "/metadata/annotations/meta.helm.sh~1release-namespace"));
        let moment = change.moment.unwrap_or_default();
        Some(KeyDeletion {
            moment,
            began: moment.revision,
            created: last.create_revision,
            written: last.mod_revision,
            has_mark: facts.is_terminating,
            is_uninstalled: is_uninstalling(&key, &last.value),
            lacks_value: change.before.is_none() || change.before_is_corrupt,
            is_made_again: change.is_made_again,
            release_namespace: release.filter(|name| !name.is_empty()).map(Box::from),
            facts: facts.is_of_apiserver().then(|| Box::new(facts)),
            key,
        })
    }

    /// Returns the deletions that removed a key of `selection` after the revision `since`, up to `now`, oldest first.
    pub(super) async fn ended(
        client: &ApiClient,
        selection: &KeySelection,
        since: i64,
        now: i64,
    ) -> Result<Vec<KeyDeletion>, ClientError> {
        let mut all = Vec::new();
        if since >= now {
            return Ok(all);
        }
        let mut deletions = client.deletions(&selection.keys, since + 1, now).await?;
        while let Some(change) = deletions.next().await? {
            if selection.has(&change.key) {
                all.extend(KeyDeletion::of(selection, detached(&change.key), &change));
            }
        }
        Ok(all)
    }

    /// Returns a deletion for each key that existed at the revision `to` and is missing at `now`. Each gets the
    /// revision `to + 1` and no timestamp, because the real moment of the deletion is unknown.
    pub(super) async fn vanished(
        client: &ApiClient,
        selection: &KeySelection,
        to: i64,
        now: i64,
    ) -> Result<Vec<KeyDeletion>, ClientError> {
        let mut all = Vec::new();
        let moment = Some(pb::Moment { revision: to + 1, time_ms: 0 });
        let mut differences = client.differences_past_corruption(&selection.keys, to, now).await?;
        while let Some(change) = differences.next().await? {
            if change.after.is_none() && selection.has(&change.key) {
                all.extend(KeyDeletion::of(selection, detached(&change.key), &pb::Change { moment, ..change }));
            }
        }
        Ok(all)
    }

    /// Returns the deletions that began after the revision `since`, and whose objects are still terminating at `now`.
    /// Pods, Endpoints, EndpointSlices, events and leases are skipped, unless the user has named their key.
    pub(super) async fn running(
        client: &ApiClient,
        selection: &KeySelection,
        since: i64,
        now: i64,
    ) -> Result<Vec<KeyDeletion>, ClientError> {
        let mut all = Vec::new();
        let mut add = |object: &pb::Change| all.extend(KeyDeletion::of(selection, detached(&object.key), object));
        Deletions::each_running(client, selection, since, now, &mut add).await?;
        Ok(all)
    }

    /// True if the last value is a Kubernetes object that cannot be decoded, for example an encrypted one. False if
    /// that value is corrupt or not kept, because nothing can be restored then.
    pub(super) fn is_opaque(&self) -> bool {
        !self.lacks_value && self.facts.as_ref().is_some_and(|facts| facts.is_opaque)
    }

    /// The registry folder of the key, in the cluster that the key belongs to.
    fn folder(&self, selection: &KeySelection) -> &str {
        selection.registry_of(&self.key).folder(&self.key)
    }

    pub(super) fn is_namespace(&self, selection: &KeySelection) -> bool {
        self.folder(selection) == NAMESPACES || self.facts.as_ref().is_some_and(|it| it.is_namespace)
    }

    /// Returns the reason not to restore the object, even with its owner or namespace: it is an event or a lease, or
    /// Kubernetes recreates it. Returns `None` if there is no such reason, or the user has named the key.
    pub(super) fn upkeep(&self, selection: &KeySelection) -> Option<LeftOutReason> {
        let folder = self.folder(selection);
        if selection.names(&self.key) { None } else { self.facts.as_ref()?.why_left_out(folder, ActionKind::Revive) }
    }

    /// Returns the reason why this deletion counts as Kubernetes' own cleanup. Returns `None` if it counts as a user's
    /// deletion, which it always does if the user has named the key.
    pub(super) fn cleanup(&self, selection: &KeySelection) -> Option<LeftOutReason> {
        let facts = self.facts.as_ref()?;
        if selection.names(&self.key) {
            return None;
        }
        let owner = facts.deleting_owner(self.folder(selection));
        let owned = owner.map(|owner| LeftOutReason::Owned(owner.to_string()));
        self.upkeep(selection).or(owned).or(facts.is_finished.then_some(LeftOutReason::Finished))
    }

    /// Moves `began` back to the write that set the readable `deletionTimestamp`, but not to the revision `floor` or
    /// below.
    pub(super) async fn find_mark(&mut self, client: &ApiClient, floor: i64) -> Result<(), Status> {
        if self.has_mark {
            self.began = marked_at(client, &self.key, self.began, floor).await?.unwrap_or(self.began);
        }
        Ok(())
    }

    /// Returns the revision that removed the key, and the last revision before the key was recreated. The first is
    /// `now` if the key has not been removed, and the second is `now` if it has not been recreated.
    pub(super) async fn end(&self, client: &ApiClient, now: i64) -> Result<(i64, i64), Status> {
        let keys = Some(one_key(self.key.clone()));
        let request = pb::VersionsRequest { keys, from: self.began, upto: now, keys_only: true, ..Default::default() };
        let changes = client.versions(request).await?.all().await?;
        let mut ends = changes.iter().skip_while(|change| change.after.is_some()).filter_map(|change| change.moment);
        Ok((ends.next().map_or(now, |removal| removal.revision), ends.next().map_or(now, |next| next.revision - 1)))
    }

    /// Returns the key's writes before `moment`, newest first, that are later than the revision `after` and at most
    /// `span_ms` older than the deletion. The search also stops at the key's creation and at a write by an undo. The
    /// last entry is not one of those writes, but the version before them.
    async fn last_versions(&self, client: &ApiClient, after: i64, span_ms: u64) -> Result<Vec<PastVersion>, Status> {
        let mut versions = Vec::<PastVersion>::new();
        let mut walk = client.back_from(self.key.clone(), self.moment.revision - 1);
        while let Some(change) = walk.next().await? {
            let (Some(version), Some(moment)) = (&change.after, change.moment) else { break };
            // Skip a write that repeats the previous value. An undo makes such writes after it has restored several
            // objects in one revision (see `own_revisions.rs`).
            if change.before.as_ref().is_some_and(|before| before.value == version.value) {
                continue;
            }
            versions.push(PastVersion { moment, is_creation: version.version == 1 });

            let is_recent = moment.revision > after && self.may_follow_within(client, moment, span_ms).await;
            if !is_recent || change.before.is_none() || change.is_by_undo || versions.len() > VERSIONS_MAX {
                break;
            }
        }
        Ok(versions)
    }

    /// Returns false if `write` has certainly preceded the deletion by more than `span_ms`. A `time_ms` of 0 means that
    /// the time is unknown.
    async fn may_follow_within(&self, client: &ApiClient, write: pb::Moment, span_ms: u64) -> bool {
        let earliest_ms = self.moment.time_ms.saturating_sub(span_ms);
        if earliest_ms == 0 || write.time_ms > 0 {
            return write.time_ms >= earliest_ms;
        }

        // `write` has no timestamp, so compare it with the revision at `earliest_ms`. If the server knows no revision
        // for that time, it returns an error, and `write` counts as recent.
        let request = pb::ResolveRequest { when: Some(When::TimeMs(earliest_ms)), ..Default::default() };
        let then = client.resolve(request).await.ok().and_then(|resolved| resolved.asked);
        then.is_none_or(|then| then.revision < write.revision)
    }

    /// Returns the revisions of the last writes before the deletion that left this Helm record with the status
    /// `uninstalling`, newest first. Only revisions above `floor` count.
    pub(super) async fn uninstall_writes(&self, client: &ApiClient, floor: i64) -> Result<Vec<i64>, Status> {
        let mut writes = Vec::new();
        let mut walk = client.back_from(self.key.clone(), self.moment.revision - 1);
        while let Some(pb::Change { before: Some(_), after: Some(record), .. }) = walk.next().await?
            && record.mod_revision > floor
            && is_uninstalling(&self.key, &record.value)
        {
            writes.push(record.mod_revision);
        }
        Ok(writes)
    }

    /// Returns the revisions of the key's writes between `revision` and the deletion, newest first. The list stops
    /// before the key's creation, and before a write by an undo.
    pub(super) async fn writes_after(&self, client: &ApiClient, revision: i64) -> Result<Vec<i64>, Status> {
        if self.written <= revision {
            return Ok(Vec::new());
        }
        let mut versions = self.last_versions(client, revision, u64::MAX).await?;
        versions.pop();
        Ok(versions.iter().map(|version| version.moment.revision).collect())
    }

    /// The writes of an opaque object after `floor` that may have begun its deletion.
    pub(super) async fn last_writes(
        &self,
        client: &ApiClient,
        selection: &KeySelection,
        floor: i64,
    ) -> Result<LastWrites, Status> {
        let is_container = selection.is_container(&self.key);
        let mut versions = Vec::new();
        if self.written > floor.max(self.created) {
            versions = self.last_versions(client, floor, if is_container { u64::MAX } else { SPAN_MS }).await?;
        }

        let mut deletions = Vec::new();
        if is_container && let Some(oldest) = versions.iter().rev().nth(1) {
            let contents = selection.of_key(self.key.clone()).with_contents();
            let reading = client.deletions(&contents.keys, oldest.moment.revision, self.moment.revision).await;
            if let Some(mut reading) = if_permitted(reading)? {
                while let Some(change) = reading.next().await? {
                    if contents.has(&change.key) && !contents.is_ephemeral(&change.key) {
                        deletions.extend(change.moment);
                    }
                }
            }
        }
        deletions.push(self.moment);

        let likely = writes_of_deletion(&versions, &deletions, has_status(self.folder(selection)));
        // `possible` counts the newest writes, back to the last pause longer than `PAUSE_MS`. It is 0 without such a
        // pause, because writes that directly follow the creation are a controller's, and do not begin a deletion.
        let mut writes = versions.iter().zip(versions.iter().skip(1));
        let possible =
            writes.position(|(write, replaced)| write.pause_after(replaced) > PAUSE_MS).map_or(0, |nth| nth + 1);
        let count = if likely > 0 { likely } else { possible };

        // Also include the writes without a timestamp that directly precede the `count` newest ones, because they may
        // belong to the deletion as well.
        let earlier = versions.iter().take(versions.len().saturating_sub(1)).skip(count);
        let undated = earlier.take_while(|write| write.moment.time_ms == 0).count();
        let moments = versions.iter().take(count + undated).map(|it| it.moment).collect();
        let are_dated = undated == 0 && self.moment.time_ms > 0;
        Ok(LastWrites { moments, are_likely: likely > 0 && are_dated, are_dated })
    }

    /// Builds the warning that the `skipped` writes of an opaque object (newest first) count as part of its deletion,
    /// and so are undone too. Returns `None` if `skipped` is empty.
    pub(super) fn guess_warning(&self, skipped: &[pb::Moment]) -> Option<String> {
        let first = skipped.last()?;
        let seconds = self.moment.time_ms.saturating_sub(first.time_ms).div_ceil(1000).max(1);
        Some(format!(
            "the writes of the {seconds} s before its deletion count as part of it, so it returns as of revision {}; \
             if they were edits, run `sternpost undo {} --to {} --changed --force`",
            first.revision - 1,
            // Suggest the full key, because `undo namespace/NAME` would revert the objects in the namespace too.
            escaped_line(shell::quoted(OsStr::from_bytes(&self.key))),
            self.written
        ))
    }

    /// True for a namespace, a CRD and a Helm release record, whose deletion writes a `deletionTimestamp` or a label
    /// (the mark) before it removes the key. Helm labels only its newest record, so the caller must skip older ones.
    pub(super) fn always_has_mark(&self, selection: &KeySelection) -> bool {
        selection.is_container(&self.key) || release_of(&self.key).is_some()
    }
}

/// For a `key` that is terminating or removed at `revision`, returns the revision at which its deletion began. Only a
/// write that is later than `floor`, and whose previous version is kept, is considered. Returns `None` if there is no
/// such write.
pub(super) async fn marked_at(
    client: &ApiClient,
    key: &Bytes,
    revision: i64,
    floor: i64,
) -> Result<Option<i64>, Status> {
    let mut began = None;
    let mut versions = client.back_from(key.clone(), revision);
    while let Some(pb::Change { before: Some(before), moment: Some(moment), .. }) = versions.next().await?
        && moment.revision > floor
    {
        began = Some(moment.revision);
        if !ObjectFacts::of(&before.value).is_terminating {
            break;
        }
    }
    Ok(began)
}

/// The facts about one opaque version that `writes_of_deletion` needs.
struct PastVersion {
    moment: pb::Moment,
    is_creation: bool,
}

impl PastVersion {
    fn pause_after(&self, replaced: &PastVersion) -> u64 {
        self.moment.time_ms.saturating_sub(replaced.moment.time_ms)
    }
}

/// Counts how many of the newest `versions` (newest first) belong to the object's deletion, judging by how closely they
/// precede one of `deletions`: the removals of the object and, for a namespace or CRD, of its contents. The oldest
/// version is never counted, because the undo needs a version to restore.
fn writes_of_deletion(versions: &[PastVersion], deletions: &[pb::Moment], has_status: bool) -> usize {
    // Each write with the version that it replaced.
    let writes: Vec<(&PastVersion, &PastVersion)> = versions.iter().zip(versions.iter().skip(1)).collect();
    let precedes_deletion = |nth: &usize| {
        let written = writes.get(*nth).map(|(write, _)| write.moment).unwrap_or_default();
        let next_write = nth.checked_sub(1).and_then(|newer| versions.get(newer));
        let next_deletion = deletions.get(deletions.partition_point(|moment| moment.revision <= written.revision));
        next_deletion.is_some_and(|deletion| {
            deletion.time_ms > 0
                && deletion.time_ms.saturating_sub(written.time_ms) <= LEAD_MS
                && next_write.is_none_or(|next| next.moment.revision > deletion.revision)
        })
    };
    let Some(opening) = (0..writes.len()).rfind(precedes_deletion) else { return 0 };

    let pause_before = |nth: usize| writes.get(nth).map_or(0, |(write, replaced)| write.pause_after(replaced));
    let pause_max = if has_status { PAUSE_MS } else { LEAD_MS };
    let oldest = (opening..writes.len()).find(|nth| pause_before(*nth) > pause_max).unwrap_or(writes.len());
    // If an object without a status had no long pause since its creation, take the longest pause as the border between
    // the writes of its creation and those of its deletion. The first write after the creation belongs to the creation,
    // unless it is the only write.
    let never_rested = versions.get(oldest).is_some_and(|version| version.is_creation);
    let oldest = match never_rested && !has_status {
        true => (opening..oldest - 1).rev().max_by_key(|nth| pause_before(*nth)).unwrap_or(opening),
        false => oldest,
    };
    writes.len().min(oldest + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a second and an event, in order: `D` deletes a key, and `o` writes a version, first the creation.
    fn skipped(story: &str, has_status: bool) -> usize {
        let mut versions = Vec::new();
        let mut deletions = Vec::new();
        for (revision, word) in (1..).zip(story.split(' ')) {
            let (second, event) = word.split_at(word.len() - 1);
            let moment = pb::Moment { revision, time_ms: second.parse::<u64>().expect("a number") * 1000 };
            match event {
                "D" => deletions.push(moment),
                _ => versions.push(PastVersion { moment, is_creation: versions.is_empty() }),
            }
        }

        versions.reverse();
        writes_of_deletion(&versions, &deletions, has_status)
    }

    #[test]
    fn the_writes_that_lead_to_a_deletion_are_skipped_and_edits_are_kept() {
        for (what, story, has_status, expected) in [
            ("a mark, then a teardown", "1o 2o 60o 60D 61D", false, 1),
            ("writes before and within the teardown", "1o 2o 60o 61o 61D 70o 120D", false, 3),
            ("made and deleted at once", "1o 1o 1o 1D", false, 1),
            ("the same with a status, which a controller writes too", "1o 1o 1o 1D", true, 2),
            ("a hook between two writes", "1o 2o 60o 63o 63D", false, 2),
            ("the same, soon after the making", "1o 9o 14o 17o 17D", false, 2),
            ("two finalizers", "1o 60o 64o 69D", false, 2),
            ("a namespace", "1o 60o 66D 67o 95D 96o 96D", true, 3),
            ("an edit some time before", "1o 40o 60D", true, 0),
            ("an edit just after another key's deletion", "1o 39D 40o 60D", true, 0),
            ("the creation", "1o 1D", true, 0),
        ] {
            assert_eq!(skipped(story, has_status), expected, "{what}");
        }
    }
}
