//! Groups listed changes into batches, each of which looks like one run of a tool.
//!
//! A batch ends at a pause, or when its tool writes one of its keys again. Helm may wait for minutes, so its batch lasts
//! from the creation of a release record to that record's next write. A change that names no tool joins the latest batch.
//! Batches only suggest revisions: the user sees the plan, and no rule of an undo depends on them.

use std::collections::HashMap;

use bytes::Bytes;
use objects::escaped_line;

use super::findings::detached;
use super::managers::UNDO_MANAGER;
use super::relations::ObjectFacts;
use super::{ChangeStory, RevisionSet, helm, pb};

const PAUSE_MS: u64 = 10_000;
/// The longest pause within a run of Helm, or between a deletion and the creation that replaces the object.
const LONG_PAUSE_MS: u64 = 900_000;
/// Older batches are dropped, and a batch remembers no further keys.
const BATCHES_MAX: usize = 200;
const KEYS_MAX: usize = 1000;

/// The verb of an unreadable edit, which may have begun a deletion.
pub(super) const OPAQUE: &str = "changed or marked";

/// What a batch needs of one change.
#[derive(Clone, Debug)]
pub struct BatchEntry {
    pub key: Bytes,
    pub moment: pb::Moment,
    pub(super) verb: &'static str,
    pub(super) tool: String,
}

impl BatchEntry {
    pub fn of(story: &ChangeStory) -> BatchEntry {
        let is_marked = story.changes.fields.iter().any(|field| field.path == "metadata.deletionTimestamp");
        let is_opaque = story.change.after.as_ref().is_some_and(|version| ObjectFacts::of(&version.value).is_sealed);
        let verb = match story.verb {
            _ if is_marked => "deleted",
            "changed" if is_opaque => OPAQUE,
            verb => verb,
        };
        BatchEntry {
            key: detached(&story.change.key),
            moment: story.change.moment.unwrap_or_default(),
            verb,
            // Helm writes as both `Helm` and `helm`.
            tool: escaped_line(story.changes.authors.join(", ").to_lowercase()),
        }
    }
}

#[derive(Debug)]
pub struct ChangeBatch {
    /// Escaped; empty if no change names one.
    pub tool: String,
    pub revisions: RevisionSet,
    pub count: u64,
    pub last: pb::Moment,
    /// The last verb of each key.
    verbs: HashMap<Bytes, &'static str>,
    /// The record of a Helm release that is under way.
    pending: Option<Bytes>,
}

/// In the order of their last changes.
#[derive(Debug, Default)]
pub struct ChangeBatches(pub Vec<ChangeBatch>);

impl ChangeBatches {
    /// Takes the changes in the order of their revisions.
    pub fn add(&mut self, entry: BatchEntry) {
        let revision = entry.moment.revision;
        let previous = self.0.last().map_or(0, |batch| batch.last.revision);
        let begins_release =
            entry.verb == "created" && entry.tool != UNDO_MANAGER && helm::release_of(&entry.key).is_some();
        let place = match self.0.len().checked_sub(1) {
            latest if revision == previous => latest,
            _ if begins_release => None,
            _ => self.place_of(&entry),
        };

        let mut batch = match place {
            Some(nth) => {
                let mut batch = self.0.remove(nth);
                batch.revisions.push(previous, revision);
                batch
            }
            None => ChangeBatch {
                tool: String::new(),
                revisions: RevisionSet::span(revision, revision),
                count: 0,
                last: entry.moment,
                verbs: HashMap::new(),
                pending: None,
            },
        };

        batch.pending.take_if(|record| *record == entry.key);
        if begins_release && place.is_none() {
            batch.pending = Some(entry.key.clone());
            // An encrypted record names no tool.
            batch.tool = if entry.tool.is_empty() { "helm".to_owned() } else { entry.tool.clone() };
        }
        if batch.tool.is_empty() {
            batch.tool = entry.tool;
        }
        if batch.verbs.len() < KEYS_MAX {
            batch.verbs.insert(entry.key, entry.verb);
        }
        batch.count += 1;
        batch.last = entry.moment;

        if self.0.len() == BATCHES_MAX {
            self.0.remove(0);
        }
        self.0.push(batch);
    }

    fn place_of(&self, entry: &BatchEntry) -> Option<usize> {
        let is_within = |batch: &ChangeBatch, pause_ms: u64| entry.moment.time_ms <= batch.last.time_ms + pause_ms;
        let mut recent = self.0.iter().enumerate().rev().take_while(|(_, batch)| is_within(batch, LONG_PAUSE_MS));
        if let Some((nth, _)) = recent.clone().find(|(_, batch)| batch.is_continued_by(entry)) {
            return Some(nth);
        }

        let (nth, batch) = recent.find(|(_, batch)| entry.tool.is_empty() || batch.tool == entry.tool)?;
        let is_first_write = match batch.verbs.get(&entry.key) {
            None | Some(&"deleted") => true,
            Some(verb) => *verb == OPAQUE && entry.verb == "deleted",
        };
        ((is_within(batch, PAUSE_MS) && is_first_write) || batch.pending.is_some()).then_some(nth)
    }
}

impl ChangeBatch {
    /// True if a change completes this batch, whatever other tools have done meanwhile.
    fn is_continued_by(&self, entry: &BatchEntry) -> bool {
        let Some((release, _)) = helm::release_of(&entry.key) else {
            // A deletion and the next creation replace an object.
            return entry.verb == "created" && self.tool.is_empty() && self.verbs.get(&entry.key) == Some(&"deleted");
        };

        // `helm uninstall` labels a record first, and deletes all records last.
        let is_of_release = |key: &Bytes| helm::release_of(key).is_some_and(|(other, _)| other == release);
        self.pending.as_ref().is_some_and(is_of_release)
            || (entry.verb == "deleted" && self.verbs.keys().any(is_of_release))
    }
}
