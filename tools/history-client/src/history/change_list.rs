//! The list from which a user picks a change: the batches of some keys, with the chatter of add-ons folded away.
//!
//! An add-on that writes a ConfigMap every 10 seconds would bury a person's change. No add-on is known by name: batches
//! are *chatter* if one tool, other than kubectl and Helm, repeats them in the same folders of keys.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use objects::escaped_line;

use super::batches::{BatchEntry, ChangeBatch, group};
use super::bookkeeping::is_manual;
use crate::{KeySelection, RevisionSet, pb};

/// This many like batches within this time are chatter.
const CHATTER_BATCHES: usize = 5;
const CHATTER_MS: u64 = 3_600_000;
/// A batch's cluster-wide changes are looked for within this many revisions of its others.
const MARGIN_REVISIONS: i64 = 2000;

pub struct ChangeList<'a> {
    /// Those with a change of the selection, in the order of their last changes.
    pub batches: Vec<ChangeBatch<'a>>,
    /// Those without one.
    others: Vec<ChangeBatch<'a>>,
    chatter: Vec<&'a BatchEntry>,
    /// In order, also those that are not listed.
    all: Vec<&'a BatchEntry>,
    selection: &'a KeySelection,
}

impl<'a> ChangeList<'a> {
    /// Takes the changes of the selection and those of `surroundings`. Those of one revision keep their order.
    pub fn of(entries: &'a [BatchEntry], selection: &'a KeySelection) -> ChangeList<'a> {
        let mut all = Vec::from_iter(entries);
        all.sort_by_key(|entry| entry.moment.revision);

        // The chatter of named tools goes first: it would take the changes that name no tool into its batches.
        let named = all.iter().copied().filter(|entry| !entry.tool.is_empty());
        let mut chatter = take_chatter(&mut group(named, &HashSet::new()));
        let add_ons = chatter.iter().map(|entry| entry.tool.as_str()).collect();
        let taken: HashSet<_> = chatter.iter().map(|entry| entry.order()).collect();
        let mut batches = group(all.iter().copied().filter(|entry| !taken.contains(&entry.order())), &add_ons);
        chatter.extend(take_chatter(&mut batches));

        chatter.retain(|entry| selection.has(&entry.key));
        let is_selected = |batch: &ChangeBatch<'_>| batch.entries.iter().any(|entry| selection.has(&entry.key));
        let (batches, others) = batches.into_iter().partition(is_selected);
        ChangeList { batches, others, chatter, all, selection }
    }

    /// The reads of `widened` that complete a namespace's batches, between two revisions that are both included.
    pub fn surroundings(&self, widened: &KeySelection, from: i64, upto: i64) -> Vec<pb::VersionsRequest> {
        let mut requests = Vec::<pb::VersionsRequest>::new();
        for batch in &self.batches {
            let first = batch.entries.first().map_or(from, |first| first.moment.revision);
            let mut from = from.max(first - MARGIN_REVISIONS);
            let upto = upto.min(batch.last.revision + MARGIN_REVISIONS);
            while let Some(overlapped) = requests.pop_if(|earlier| earlier.upto >= from) {
                from = from.min(overlapped.from);
            }
            if from <= upto {
                let keys = Some(widened.keys.clone());
                requests.push(pb::VersionsRequest {
                    keys,
                    from,
                    upto,
                    in_order: true,
                    marks_corrupt: true,
                    ..Default::default()
                });
            }
        }
        requests
    }

    /// The namespaces with unlisted batches that may come from the same command as this one.
    pub fn neighbours(&self, batch: &ChangeBatch<'_>) -> BTreeSet<&'a str> {
        self.others.iter().filter(|other| other.may_share_run(batch)).filter_map(|other| other.namespace).collect()
    }

    /// True if an undo of these changes needs all objects in place of the selection.
    pub fn is_wider(&self, entries: &[&BatchEntry]) -> bool {
        entries.iter().any(|entry| !self.selection.has(&entry.key))
    }

    /// The revisions that undo some changes of one batch, and no other change. `None` without any.
    pub fn revisions(&self, entries: &[&BatchEntry]) -> Option<RevisionSet> {
        let is_wider = self.is_wider(entries);
        let mut revisions = entries.iter().map(|entry| entry.moment.revision);
        let mut set = revisions.next().map(|first| RevisionSet::span(first, first))?;
        for revision in revisions {
            let earlier = self.all.get(..self.all.partition_point(|other| other.moment.revision < revision))?;
            let previous = earlier.iter().rfind(|other| is_wider || self.selection.has(&other.key));
            if revision > set.last() {
                set.push(previous?.moment.revision, revision);
            }
        }
        Some(set)
    }

    /// One line for each tool, as in `212 changes by cluster-autoscaler, the last of KEY`.
    pub fn chatter_lines(&self) -> Vec<String> {
        let mut tools = BTreeMap::<&str, (usize, &BatchEntry)>::new();
        for entry in self.chatter.iter().copied() {
            let (count, last) = tools.entry(&entry.tool).or_insert((0, entry));
            *count += 1;
            *last = entry;
        }
        let line = |(tool, (count, last)): (&str, (usize, &BatchEntry))| {
            let by = if tool.is_empty() { "" } else { " by " };
            format!("{count} recurring changes{by}{tool}, the last of {}", escaped_line(&last.key))
        };
        tools.into_iter().map(line).collect()
    }
}

fn take_chatter<'a>(batches: &mut Vec<ChangeBatch<'a>>) -> Vec<&'a BatchEntry> {
    let mut alike = HashMap::<_, Vec<(usize, u64)>>::new();
    for (nth, batch) in batches.iter().enumerate() {
        if let Some(source) = source(batch) {
            alike.entry(source).or_default().push((nth, batch.last.time_ms));
        }
    }
    let is_dense = |some: &&[(usize, u64)]| matches!(some, [(_, first_ms), .., (_, last_ms)] if last_ms.saturating_sub(*first_ms) <= CHATTER_MS);
    let dense = alike.values().flat_map(|all| all.windows(CHATTER_BATCHES)).filter(is_dense);
    let chatter: HashSet<usize> = dense.flatten().map(|(nth, _)| *nth).collect();

    let mut is_chatter = (0..).map(|nth| chatter.contains(&nth));
    batches.extract_if(.., |_| is_chatter.next() == Some(true)).flat_map(|batch| batch.entries).collect()
}

/// The tool and the folders of a batch that may be chatter. Without a tool, only the same keys make like batches.
fn source<'a>(batch: &ChangeBatch<'a>) -> Option<(&'a str, BTreeSet<&'a [u8]>)> {
    if is_manual(batch.tool) {
        return None;
    }
    let place = |entry: &&'a BatchEntry| -> Option<&'a [u8]> {
        let end =
            if batch.tool.is_empty() { entry.key.len() } else { entry.key.iter().rposition(|byte| *byte == b'/')? };
        if entry.may_be_chatter { entry.key.get(..end) } else { None }
    };
    Some((batch.tool, batch.entries.iter().map(place).collect::<Option<_>>()?))
}

impl ChangeBatch<'_> {
    /// True if kubectl or Helm made it, or may have.
    pub fn may_be_manual(&self) -> bool {
        self.tool.is_empty() || is_manual(self.tool)
    }
}
