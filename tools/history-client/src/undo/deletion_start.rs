//! Finds the version that an object had before its deletion began.
//!
//! A deletion writes before it deletes: an apiserver sets a `deletionTimestamp`, and a tool may label its own record.
//! An undo skips these writes. It skips each write with a readable timestamp, but an edit among them is a conflict.
//! `--deleted` also suspects a write that is opaque, or changes a label of Helm's record, if all of this holds:
//!
//! - One of the deletions to undo, in the same namespace, followed within `LEAD_MS`. Earlier writes count with that
//!   write, back to a pause longer than `PAUSE_MS`, or `LEAD_MS` for kinds without a status, such as Secrets.
//! - The object itself was deleted within `SPAN_MS`. Namespaces and definitions have no such limit.
//! - The write came after `--since`, and after the deletion of its namespace or definition began.
//!
//! The deletion of a namespace, a definition or Helm's record always begins with a write, so there the suspects are
//! skipped. For any other object that would be a guess: it is withheld, unless the undo is forced.
//!
//! An opaque object skips every write since the deletion of its namespace or definition began.

use std::collections::HashMap;

use bytes::Bytes;
use futures_util::future::try_join_all;
use objects::ReadableValue;
use rpc_wire::pb::mvccpb::KeyValue;
use serde_json::Value;

use super::key_action::KeyAction;
use super::left_out::LeftOutReason;
use super::reversal::edit_in_deletion;
use super::values::ValueFacts;
use crate::client::{READS_AT_ONCE, detached};
use crate::history::facts::{ObjectFacts, has_status};
use crate::history::helm_records::release_of;
use crate::{ApiClient, ChangeStory, ClientError, RevisionSet, UndoKind, UndoPlan, UndoScope, pb};

/// A write may belong to a deletion that follows within this time. A namespace's controller waits 5 seconds before it
/// deletes the first object.
pub(super) const LEAD_MS: u64 = 15_000;
/// Writes with no longer pause between them belong together, where controllers write a status all the time. Times are
/// exact to one second.
const PAUSE_MS: u64 = 2000;
/// A write that lies further before the object's own deletion is kept. Helm waits as long for a release to vanish.
/// Namespaces and definitions have no such limit: they wait for all their objects.
pub(super) const SPAN_MS: u64 = 300_000;
/// The versions without a timestamp that are looked at.
const VERSIONS_MAX: usize = 1000;

/// What the rule needs of one version.
#[derive(Debug, Default)]
struct PastVersion {
    moment: pb::Moment,
    is_creation: bool,
    is_terminating: bool,
    is_opaque: bool,
    labels: Value,
    generation: i64,
    /// What the write did, if it edited an object that was terminating already.
    edit: Option<String>,
}

/// The outcome for one object.
enum Finding {
    /// The action's own version is the one to restore, or no earlier one is kept.
    Sound,
    /// Its last writes may be edits, or the start of its deletion. With the revision of the first of them.
    Doubtful(i64),
    /// Somebody has edited it since its deletion began. With what that write did.
    Edited(String),
    Earlier(DeletionStart),
}

struct DeletionStart {
    /// The version before the deletion began.
    version: KeyValue,
    skipped: Vec<PastVersion>,
}

/// The deletions that the undo reverses, in order, by namespace and by definition. The empty key has those of neither.
struct PlannedDeletions(HashMap<Bytes, Vec<pb::Moment>>);

/// Gives each object that comes back its version from before the deletion.
pub(super) async fn rewind(client: &ApiClient, scope: &UndoScope, plan: &mut UndoPlan) -> Result<(), ClientError> {
    let deletions = PlannedDeletions::of(scope, &plan.actions);
    // Helm marks only the newest record of a release.
    let mut newest_records = HashMap::<String, u64>::new();
    for (release, number) in plan.actions.iter().filter_map(|action| release_of(&action.key)) {
        let newest = newest_records.entry(release.to_owned()).or_default();
        *newest = number.max(*newest);
    }
    let may_be_marked = |action: &&mut KeyAction| {
        let is_superseded = release_of(&action.key).is_some_and(|(it, number)| newest_records.get(it) != Some(&number));
        action.revives.is_some() && (action.facts.is_terminating || !is_superseded)
    };
    let revived = plan.actions.iter_mut().filter(may_be_marked);
    let (mut containers, mut contents): (Vec<_>, Vec<_>) =
        revived.partition(|action| scope.selection.is_container(&action.key));

    // The deletion of an object in a namespace or of a definition cannot have begun before theirs.
    let mut began = HashMap::new();
    let mut doubts = HashMap::new();
    for actions in [&mut containers, &mut contents] {
        for some in actions.chunks_mut(READS_AT_ONCE) {
            let searches: Vec<_> = some
                .iter()
                .map(|action| {
                    find(client, scope, action, deletions.near(scope, &action.key), teardown_of(scope, action, &began))
                })
                .collect();
            let found = try_join_all(searches).await?;

            for (action, start) in some.iter_mut().zip(found) {
                let start = match start {
                    Finding::Sound => continue,
                    Finding::Doubtful(first) => {
                        doubts.insert(action.key.clone(), unknown_start(scope, &action.key, first, action.as_of));
                        continue;
                    }
                    Finding::Edited(edit) => {
                        doubts.insert(action.key.clone(), LeftOutReason::Conflict(edit));
                        continue;
                    }
                    Finding::Earlier(start) => start,
                };
                if let Some(first) = start.skipped.last().filter(|_| scope.selection.is_container(&action.key)) {
                    began.insert(action.key.clone(), first.moment.revision);
                }
                plan.warnings.extend(start.warning(action).map(|text| (action.key.clone(), text)));
                start.apply(scope, action);
            }
        }
    }
    plan.leave_out(|action| doubts.get(&action.key).cloned());
    Ok(())
}

/// For the doubtful writes between two revisions, both included.
pub(super) fn unknown_start(scope: &UndoScope, key: &[u8], first: i64, last: i64) -> LeftOutReason {
    let name_helps = scope.kind == UndoKind::Changes && scope.selection.is_container(key);
    LeftOutReason::UnknownStart(if name_helps { None } else { Some(RevisionSet::span(first, last)) })
}

/// The revision at which the deletion of the object's namespace or definition began.
fn teardown_of(scope: &UndoScope, action: &KeyAction, began: &HashMap<Bytes, i64>) -> Option<i64> {
    let containers = scope.selection.containers_of(&action.key);
    containers.iter().filter_map(|key| began.get(key).copied()).filter(|start| *start <= action.as_of).min()
}

impl PlannedDeletions {
    fn of(scope: &UndoScope, actions: &[KeyAction]) -> PlannedDeletions {
        let mut groups = HashMap::<Bytes, Vec<pb::Moment>>::new();
        for action in actions {
            for group in PlannedDeletions::groups(scope, &action.key) {
                groups.entry(group).or_default().extend(action.deleted);
            }
        }

        groups.values_mut().for_each(|moments| moments.sort_by_key(|moment| moment.revision));
        PlannedDeletions(groups)
    }

    /// The narrowest group comes first.
    fn groups(scope: &UndoScope, key: &Bytes) -> Vec<Bytes> {
        match scope.selection.containers_of(key) {
            _ if scope.selection.is_container(key) => vec![key.clone()],
            containers if containers.is_empty() => vec![Bytes::new()],
            containers => containers,
        }
    }

    fn near(&self, scope: &UndoScope, key: &Bytes) -> &[pb::Moment] {
        PlannedDeletions::groups(scope, key).first().and_then(|group| self.0.get(group)).map_or(&[], Vec::as_slice)
    }
}

async fn find(
    client: &ApiClient,
    scope: &UndoScope,
    action: &KeyAction,
    deletions: &[pb::Moment],
    teardown: Option<i64>,
) -> Result<Finding, ClientError> {
    let is_chosen = scope.kind == UndoKind::Changes && action.reverses.is_some();
    let kept_upto = if is_chosen { 0 } else { scope.to.max(teardown.unwrap_or(0)) };
    let is_recent =
        action.deleted.is_some() && action.mod_revision > kept_upto && Some(action.mod_revision) != action.revives;
    if !(action.facts.is_terminating || (is_recent && action.facts.is_of_apiserver())) {
        return Ok(Finding::Sound);
    }

    let mut versions = last_versions(client, scope, action, kept_upto).await?;
    let folder = scope.selection.registry.folder(&action.key);
    let count = match teardown {
        // This applies however long a finalizer has blocked the deletion.
        Some(_) if action.facts.is_opaque => versions.len().saturating_sub(1),
        _ => writes_of_deletion(&versions, deletions, has_status(folder)),
    };
    let Some(sound) = versions.get(count).filter(|_| count > 0) else {
        return Ok(match versions.as_slice() {
            // An opaque write between a long pause and the deletion may be an edit, or the start of a slow deletion.
            [last, replaced, ..] if last.is_opaque && last.follows_pause(replaced) && !scope.force => {
                Finding::Doubtful(last.moment.revision)
            }
            _ => Finding::Sound,
        });
    };
    if !scope.force
        && let Some(edit) = versions.iter().take(count).find_map(|version| version.edit.clone())
    {
        return Ok(Finding::Edited(edit));
    }
    // A chosen deletion lacks those of its objects, which show when it began.
    let is_whole_teardown = !is_chosen && (teardown.is_some() || scope.selection.is_container(&action.key));
    let is_known = is_whole_teardown || release_of(&action.key).is_some();
    if let Some(first) = versions.get(count - 1).filter(|first| first.is_opaque && !is_known && !scope.force) {
        return Ok(Finding::Doubtful(first.moment.revision));
    }

    let version = client.back_from(action.key.clone(), sound.moment.revision).next().await?;
    versions.truncate(count);
    let earlier = |version| Finding::Earlier(DeletionStart { version, skipped: versions });
    Ok(version.and_then(|change| change.after).map_or(Finding::Sound, earlier))
}

/// The versions of the action's life, newest first, down to one that cannot belong to its deletion.
async fn last_versions(
    client: &ApiClient,
    scope: &UndoScope,
    action: &KeyAction,
    kept_upto: i64,
) -> Result<Vec<PastVersion>, ClientError> {
    let folder = scope.selection.registry.folder(&action.key);
    let span_ms = if scope.selection.is_container(&action.key) { u64::MAX } else { SPAN_MS };
    let earliest_ms =
        action.deleted.filter(|_| !action.facts.is_terminating).map(|end| end.time_ms.saturating_sub(span_ms));

    let mut versions = Vec::new();
    let mut walk = client.back_from(action.key.clone(), action.as_of);
    while let Some(change) = walk.next().await? {
        let is_usable =
            |version: &KeyValue| Some(version.create_revision) == action.revives && !change.after_is_corrupt;
        let Some(stored) = change.after.as_ref().filter(|version| is_usable(version)) else { break };
        let mut version = PastVersion::of(folder, stored, change.moment.unwrap_or_default());
        if release_of(&action.key).is_none() {
            version.labels = Value::Null;
        }
        if version.is_terminating {
            version.edit = edit_in_deletion(&ChangeStory::new(change));
        }

        // A time of 0 is unknown.
        let is_recent = earliest_ms.is_some_and(|earliest_ms| version.moment.time_ms > earliest_ms);
        let may_belong = is_recent && version.moment.revision > kept_upto && versions.len() < VERSIONS_MAX;
        let goes_on = (version.is_terminating || may_belong) && !version.is_creation;
        versions.push(version);
        if !goes_on {
            break;
        }
    }
    Ok(versions)
}

impl PastVersion {
    fn follows_pause(&self, replaced: &PastVersion) -> bool {
        self.moment.time_ms.saturating_sub(replaced.moment.time_ms) > PAUSE_MS
    }

    fn of(folder: &str, stored: &KeyValue, moment: pb::Moment) -> PastVersion {
        let value = ReadableValue::of(&stored.value);
        let facts = ObjectFacts::of_readable(folder, &stored.value, &value);
        PastVersion {
            moment,
            is_creation: stored.mod_revision == stored.create_revision,
            is_terminating: facts.is_terminating,
            is_opaque: facts.is_opaque,
            labels: value.object().and_then(|object| object.pointer("/metadata/labels")).cloned().unwrap_or_default(),
            generation: facts.generation,
            edit: None,
        }
    }
}

/// The number of the newest versions that the deletion wrote. The oldest version is never among them.
fn writes_of_deletion(versions: &[PastVersion], deletions: &[pb::Moment], has_status: bool) -> usize {
    if versions.first().is_some_and(|last| last.is_terminating) {
        return versions.iter().position(|version| !version.is_terminating).unwrap_or(0);
    }

    // Each write with the version that it replaced.
    let writes: Vec<(&PastVersion, &PastVersion)> = versions.iter().zip(versions.iter().skip(1)).collect();
    let precedes_deletion = |nth: &usize| {
        let written = writes.get(*nth).map(|(write, _)| write.moment).unwrap_or_default();
        let next_write = nth.checked_sub(1).and_then(|newer| versions.get(newer));
        let next_deletion = deletions.get(deletions.partition_point(|moment| moment.revision <= written.revision));
        next_deletion.is_some_and(|deletion| {
            deletion.time_ms.saturating_sub(written.time_ms) <= LEAD_MS
                && next_write.is_none_or(|next| next.moment.revision > deletion.revision)
        })
    };
    let Some(opening) = (0..writes.len()).rfind(precedes_deletion) else { return 0 };

    let pause_before = |nth: usize| {
        writes.get(nth).map_or(0, |(write, replaced)| write.moment.time_ms.saturating_sub(replaced.moment.time_ms))
    };
    let pause_max = if has_status { PAUSE_MS } else { LEAD_MS };
    let oldest = (opening..writes.len()).find(|nth| pause_before(*nth) > pause_max).unwrap_or(writes.len());
    // If the writes to an object never paused for long, the longest pause separates its creation from its deletion. Its
    // first write belongs to the creation, unless it is the only write.
    let never_rested = versions.get(oldest).is_some_and(|version| version.is_creation);
    let oldest = match never_rested && !has_status {
        true => (opening..oldest - 1).rev().max_by_key(|nth| pause_before(*nth)).unwrap_or(opening),
        false => oldest,
    };

    // A readable write that changes no label is an edit, and so is the first one after a creation, or a new generation.
    let may_be_mark = |(write, replaced): &(&PastVersion, &PastVersion)| {
        let is_of_making = replaced.is_creation && write.moment.time_ms <= replaced.moment.time_ms + pause_max;
        write.is_opaque || (write.labels != replaced.labels && !is_of_making)
    };
    let keeps_generation = |(write, replaced): &&(&PastVersion, &PastVersion)| write.generation == replaced.generation;
    let candidates = writes.iter().take(oldest + 1).take_while(keeps_generation);
    (1..).zip(candidates).filter(|(_, write)| may_be_mark(write)).last().map_or(0, |(count, _)| count)
}

impl DeletionStart {
    /// `None` if a timestamp proves that the writes belong to the deletion.
    fn warning(&self, action: &KeyAction) -> Option<String> {
        let first = self.skipped.last().filter(|first| !first.is_terminating)?;
        let seconds = action.deleted?.time_ms.saturating_sub(first.moment.time_ms).div_ceil(1000).max(1);
        Some(format!(
            "the writes of the {seconds} s before its deletion count as part of it, so it returns as of revision {}; \
             if they were edits, undo this key with --to {} --changed --force",
            self.version.mod_revision, action.mod_revision
        ))
    }

    fn apply(self, scope: &UndoScope, action: &mut KeyAction) {
        let highest = self.skipped.iter().map(|version| version.generation).max().unwrap_or(0);
        action.highest_generation = action.highest_generation.max(highest);
        action.skipped_writes = self.skipped.len();
        action.valid_at = self.skipped.last().map_or(action.valid_at, |first| first.moment.revision - 1);
        action.facts = ObjectFacts::in_folder(scope.selection.registry.folder(&action.key), &self.version.value);
        action.mod_revision = self.version.mod_revision;
        action.planned = ValueFacts::of(&scope.selection.registry, &action.key, &self.version.value);
        action.set_value(detached(&self.version.value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a second and an event, in order: `D` deletes a key, `o` writes an opaque version, and any other
    /// letter a readable one with that label. The first version is the creation.
    fn skipped(story: &str, has_status: bool) -> usize {
        let mut versions = Vec::new();
        let mut deletions = Vec::new();
        for (revision, word) in (1..).zip(story.split(' ')) {
            let (second, event) = word.split_at(word.len() - 1);
            let moment = pb::Moment { revision, time_ms: second.parse::<u64>().expect("a number") * 1000 };
            let is_creation = versions.is_empty();
            match event {
                "D" => deletions.push(moment),
                _ => versions.push(PastVersion {
                    moment,
                    is_creation,
                    is_opaque: event == "o",
                    labels: event.into(),
                    ..PastVersion::default()
                }),
            }
        }

        versions.reverse();
        writes_of_deletion(&versions, &deletions, has_status)
    }

    #[test]
    fn the_writes_that_lead_to_a_deletion_are_skipped() {
        for (what, story, has_status, expected) in [
            ("a label, then a teardown", "1a 2b 60c 60D 61D", false, 1),
            ("the same, encrypted", "1o 2o 60o 60D 61D", false, 1),
            ("the record outlives its teardown", "1a 2b 60c 60D 200D", false, 1),
            ("writes before and within the teardown", "1o 2o 60o 61o 61D 70o 120D", false, 3),
            ("made and deleted at once", "1o 1o 1o 1D", false, 1),
            ("the same with a status, which a controller writes too", "1o 1o 1o 1D", true, 2),
            ("a hook between two writes", "1a 2b 60c 63d 63D", false, 2),
            ("the same, soon after the making", "1a 9b 14c 17d 17D", false, 2),
            ("two finalizers", "1o 60o 64o 69D", false, 2),
            ("a namespace", "1o 60o 66D 67o 95D 96o 96D", true, 3),
        ] {
            assert_eq!(skipped(story, has_status), expected, "{what}");
        }
    }

    #[test]
    fn edits_are_kept() {
        for (what, story) in [
            ("a readable edit just before the deletion", "1a 60a 60D"),
            ("an earlier label, then an edit", "1a 50b 60b 60D"),
            ("an encrypted edit some time before", "1o 40o 60D"),
            ("an edit just after another key's deletion", "1o 39D 40o 60D"),
            ("the creation", "1o 1D"),
            ("a label that ends the making", "1a 2b 8D"),
        ] {
            assert_eq!(skipped(story, true), 0, "{what}");
        }
    }
}
