//! Chooses the next task of the maintenance thread, without I/O.
//!
//! A flush comes first, because writes stop when the memtables are full. Only a defragmentation that has fallen behind
//! the flushes precedes it. The sweep, which deletes compacted versions, runs when nobody waits for another task.
//! `choose` lists the whole order.

use crate::model::types::{Position, Revision};

/// The next task of the maintenance thread. A flush normally has priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    Flush,
    /// Delete a batch of old versions, up to this compacted revision.
    Sweep(Revision),
    /// Store the policy of the kept history, count the kept history, or drop some of it.
    Retention,
    /// Store the setting for compression, or a feature.
    Settings,
    /// Compress or decompress a batch of stored values, to match the setting for compression.
    Recode,
    /// Remove a batch of outdated marks.
    OldMarks,
    /// Measure the volume, for a parked put.
    Measure,
    /// Copy a batch of values from this value file into the database file.
    Relocate(Position),
    /// Begin to defragment the database file.
    BeginDefragmentation,
    /// A step of the running defragmentation.
    Defragmentation,
    /// A step of a scrub.
    Scrub,
    /// Check whether the replaced database file still has readers.
    CheckOldReaders,
    End,
}

/// The work that somebody waits for, or that keeps the store within its limits.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DueWork {
    pub(super) has_ended: bool,
    /// A memtable is frozen, and the disk may have the space to flush it.
    pub(super) flush: bool,
    /// The running defragmentation has fallen behind the flushes.
    pub(super) urgent_defragmentation: bool,
    pub(super) defragmentation: bool,
    pub(super) scrub: bool,
    pub(super) policy: bool,
    pub(super) settings: bool,
    pub(super) measurement: bool,
    pub(super) sweep: Option<Revision>,
    pub(super) oldest_retained: bool,
    /// The last commit lacked space. Storing a setting then waits for the tasks that free space.
    pub(super) is_commit_blocked: bool,
}

/// The work that begins only if nothing is due.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct IdleWork {
    pub(super) relocate: Option<Position>,
    pub(super) old_marks: bool,
    pub(super) recode: bool,
    pub(super) new_defragmentation: bool,
    pub(super) has_replaced_db: bool,
}

/// Returns the first task that is due: the arms are in the order of their priority. `idle` visits every value file, so
/// it is called only if nothing is due.
pub(super) fn choose(due: DueWork, idle: impl FnOnce() -> IdleWork) -> Option<Next> {
    Some(match due {
        DueWork { has_ended: true, .. } => Next::End,
        DueWork { urgent_defragmentation: true, .. } => Next::Defragmentation,
        DueWork { flush: true, .. } => Next::Flush,
        DueWork { scrub: true, .. } => Next::Scrub,
        DueWork { policy: true, is_commit_blocked: false, .. } => Next::Retention,
        DueWork { settings: true, is_commit_blocked: false, .. } => Next::Settings,
        DueWork { measurement: true, .. } => Next::Measure,
        DueWork { defragmentation: true, .. } => Next::Defragmentation,
        DueWork { sweep: Some(compacted), .. } => Next::Sweep(compacted),
        DueWork { policy: true, .. } | DueWork { oldest_retained: true, .. } => Next::Retention,
        DueWork { settings: true, .. } => Next::Settings,
        _ => match idle() {
            IdleWork { relocate: Some(segment), .. } => Next::Relocate(segment),
            IdleWork { old_marks: true, .. } => Next::OldMarks,
            IdleWork { recode: true, .. } => Next::Recode,
            IdleWork { new_defragmentation: true, .. } => Next::BeginDefragmentation,
            IdleWork { has_replaced_db: true, .. } => Next::CheckOldReaders,
            _ => return None,
        },
    })
}

impl Next {
    /// The task's name for `TestTurns`; `None` if the task needs no turn.
    pub(super) fn turn_name(&self) -> Option<&'static str> {
        match self {
            Next::Flush => Some("flush"),
            Next::Sweep(_) => Some("sweep"),
            Next::Retention => Some("retention"),
            Next::Settings => Some("compression"),
            Next::Recode => Some("recode"),
            Next::OldMarks => Some("marks"),
            Next::Measure => Some("measure"),
            Next::Relocate(_) => Some("carry"),
            Next::BeginDefragmentation | Next::Defragmentation => Some("rewrite"),
            Next::Scrub | Next::CheckOldReaders | Next::End => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_come_in_the_order_of_their_priority() {
        for (facts, expected) in [
            ("", None),
            ("end urgent flush", Some(Next::End)),
            ("urgent flush", Some(Next::Defragmentation)),
            ("flush rewrite scrub policy", Some(Next::Flush)),
            ("scrub policy", Some(Next::Scrub)),
            ("policy compression sweep", Some(Next::Retention)),
            ("compression measure retention", Some(Next::Settings)),
            ("measure rewrite", Some(Next::Measure)),
            ("rewrite sweep", Some(Next::Defragmentation)),
            ("blocked policy compression sweep retention", Some(Next::Sweep(Revision(7)))),
            ("blocked policy compression", Some(Next::Retention)),
            ("blocked compression carry", Some(Next::Settings)),
            ("retention carry", Some(Next::Retention)),
            ("carry marks recode begin", Some(Next::Relocate(Position(3)))),
            ("marks recode begin", Some(Next::OldMarks)),
            ("recode begin", Some(Next::Recode)),
            ("begin", Some(Next::BeginDefragmentation)),
            ("replaced", Some(Next::CheckOldReaders)),
        ] {
            let has = |fact| facts.split(' ').any(|word| word == fact);
            let due = DueWork {
                has_ended: has("end"),
                flush: has("flush"),
                urgent_defragmentation: has("urgent"),
                defragmentation: has("rewrite"),
                scrub: has("scrub"),
                policy: has("policy"),
                settings: has("compression"),
                measurement: has("measure"),
                sweep: has("sweep").then_some(Revision(7)),
                oldest_retained: has("retention"),
                is_commit_blocked: has("blocked"),
            };
            let idle = || IdleWork {
                relocate: has("carry").then_some(Position(3)),
                old_marks: has("marks"),
                recode: has("recode"),
                new_defragmentation: has("begin"),
                has_replaced_db: has("replaced"),
            };
            assert_eq!(choose(due, idle), expected, "{facts}");
        }
    }
}
