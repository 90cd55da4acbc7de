//! Decides which timeline owns a prefix, and what another store may do there.
//!
//! Every store and every reader derives the same answer from the claims. No clock takes part, except for the timelines
//! of releases that write no claims.
//!
//! A `begin` claim names the last revision of its predecessor. If the predecessor has a later revision, both timelines
//! are current.
//!
//! Version 0.3.0 wrote no claims. Its timeline succeeds the one before it, unless that one continued meanwhile. If it
//! has no parent and starts at a lower revision, it is a rival.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use storage::Revision;

use crate::catalog::{Catalog, TimelineObjects};
use crate::format::claim::Claim;
use crate::format::point::Point;
use crate::format::timeline::{TimelineId, TimelineParent};

/// Who owns a prefix, and who did before.
#[derive(Clone, Debug, Default)]
pub struct Ownership {
    /// The timelines that were or are current, in that order.
    succession: Vec<TimelineId>,
    /// The current timeline; several if they cannot be told apart.
    current: BTreeSet<TimelineId>,
    /// The timelines that a running owner has refused, or that an operator has taken the prefix from.
    barred: BTreeSet<TimelineId>,
    /// An operator has handed the prefix to the next new store.
    awaits_new_store: bool,
    parents: BTreeMap<TimelineId, TimelineParent>,
}

/// Where a store comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreOrigin {
    /// It has never had a backup, runs on a copy of a directory, or was restored by hand.
    Unknown,
    /// It has written this timeline, and has all changes that the timeline has.
    Writes(TimelineId),
    /// It was restored from this timeline, and `--restore-if-missing` says that it is production.
    Restored(TimelineId),
    /// It must leave this timeline: its cluster was replaced by force, or its clock was set back.
    Continues(TimelineId),
    /// It is a clone or a rollback of a whole volume, and lacks changes that this timeline has.
    Diverged(TimelineId),
}

/// What a store may do with a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// It continues its timeline.
    Resume,
    /// It continues its timeline, and contests the one that has succeeded it meanwhile.
    Return,
    /// It begins a timeline that becomes the current one.
    Succeed,
    /// It begins a timeline, and contests the current one.
    Contest,
    /// It writes nothing.
    Denied,
}

/// Several timelines may be production. It prints as a sentence that names each with its end.
#[derive(Clone, Debug)]
pub struct OwnerConflict(Vec<String>);

/// Why the current timeline may not be the backup of production. It prints as a sentence.
#[derive(Clone, Debug, thiserror::Error)]
pub enum OwnerFault {
    /// Several timelines are current.
    #[error("{0}")]
    Conflict(OwnerConflict),
    /// No store has begun since `hand-over --new-store`.
    #[error("the prefix was handed to the next new store, and none has begun its backup; start that store")]
    Vacant,
    /// The current timeline has no object.
    #[error(
        "the prefix belongs to timeline {0}, which has uploaded nothing; if no store has it, hand the prefix over again"
    )]
    IdleOwner(TimelineId),
    /// A store serves without uploading, and the owner has not shown that it runs.
    #[error(
        "the store of timeline {0} serves without a backup, and the owner of the prefix is silent; \
         hand the prefix to the one that is production"
    )]
    Applicant(TimelineId),
}

impl Ownership {
    pub(crate) fn of(catalog: &Catalog, parents: BTreeMap<TimelineId, TimelineParent>) -> Ownership {
        let mut ownership = Ownership { parents, ..Ownership::default() };
        let claims = &catalog.claims.names;
        // A timeline that had objects before any claim named it was begun by a release that writes no claims.
        let is_claimed = |id: TimelineId| {
            claims.iter().any(|name| match name.claim {
                Claim::Begin { timeline, .. } | Claim::Refuse(timeline) => timeline == id,
                Claim::Contest(timeline) | Claim::HandOver(Some(timeline)) => timeline == id && name.newest < Some(id),
                Claim::Ask { .. } | Claim::HandOver(None) => false,
            })
        };
        let mut unclaimed =
            catalog.timelines().filter(|timeline| !timeline.objects.is_empty() && !is_claimed(timeline.id)).peekable();

        let mut last_begin = None;
        for name in claims {
            while let Some(timeline) = unclaimed.next_if(|timeline| Some(timeline.id) <= name.newest) {
                ownership.take_unclaimed(catalog, timeline);
            }
            match name.claim {
                Claim::Ask { .. } => {}
                Claim::Refuse(timeline) => _ = ownership.barred.insert(timeline),
                // Two stores began at once, and neither knew of the other.
                Claim::Begin { timeline, .. } if last_begin.replace(name.number) == Some(name.number) => {
                    ownership.contest(timeline)
                }
                Claim::Begin { timeline, after } => {
                    ownership
                        .succeed(timeline, |earlier| catalog.end_of(earlier).is_some_and(|end| end.revision > after));
                }
                Claim::Contest(timeline) => ownership.contest(timeline),
                Claim::HandOver(timeline) => ownership.hand_over(timeline),
            }
        }
        unclaimed.for_each(|timeline| ownership.take_unclaimed(catalog, timeline));
        ownership
    }

    /// Decides whether a timeline without a claim is a successor or a rival, by its parent and its first object.
    fn take_unclaimed(&mut self, catalog: &Catalog, timeline: &TimelineObjects) {
        let Some(first) = timeline.objects.first().map(|object| object.name.end) else { return };
        let parent = self.parents.get(&timeline.id).copied();
        // An imported snapshot has no parent either, but only an empty store falls back to a lower revision.
        let is_empty_store = parent.is_none()
            && self.current.iter().filter_map(|id| catalog.end_of(*id)).any(|end| end.revision > first.revision);
        if is_empty_store {
            return self.contest(timeline.id);
        }

        self.succeed(timeline.id, |earlier| {
            let taken =
                parent.filter(|parent| parent.timeline == earlier).map_or(Revision(0), |parent| parent.revision);
            catalog.end_of(earlier).is_some_and(|end| end.revision > taken && end.time_ms > first.time_ms)
        });
    }

    /// `has_continued` tells whether the timeline that was current has got later changes.
    fn succeed(&mut self, timeline: TimelineId, has_continued: impl Fn(TimelineId) -> bool) {
        let is_rival =
            |earlier: &TimelineId| self.current.len() == 1 && !self.awaits_new_store && has_continued(*earlier);
        let rival = self.current.first().copied().filter(is_rival);
        self.drop_rivals_of(timeline);
        self.current = rival.into_iter().collect();
        self.contest(timeline);
    }

    fn contest(&mut self, timeline: TimelineId) {
        self.awaits_new_store = false;
        self.barred.remove(&timeline);
        self.current.insert(timeline);
        if !self.succession.contains(&timeline) {
            self.succession.push(timeline);
        }
    }

    fn hand_over(&mut self, timeline: Option<TimelineId>) {
        self.barred.extend(&self.succession);
        let Some(timeline) = timeline else { return self.awaits_new_store = true };

        self.drop_rivals_of(timeline);
        if let Some(index) = self.succession.iter().position(|id| *id == timeline) {
            self.succession.truncate(index + 1);
        }
        self.current.clear();
        self.contest(timeline);
    }

    /// Ends a conflict. The losers were never production, so a restore reads them only if the user names them.
    fn drop_rivals_of(&mut self, winner: TimelineId) {
        if self.current.len() > 1 {
            let family: BTreeSet<TimelineId> = self.ancestors(winner).chain([winner]).collect();
            // Without a known family there is no telling which rival was production.
            if self.current.iter().any(|id| family.contains(id)) {
                let losers: BTreeSet<TimelineId> = self.current.difference(&family).copied().collect();
                self.succession.retain(|id| !losers.contains(id));
                self.barred.extend(losers);
            }
        }
    }

    /// The parent of a timeline, the parent of that one, and so on.
    pub(crate) fn ancestors(&self, timeline: TimelineId) -> impl Iterator<Item = TimelineId> + '_ {
        // A timeline sorts after its parent, so forged descriptions make no circle.
        let parent_of =
            |id: &TimelineId| self.parents.get(id).map(|parent| parent.timeline).filter(|parent| parent < id);
        std::iter::successors(parent_of(&timeline), parent_of)
    }

    /// The timeline that became current with all changes of another one, which ends at `end`.
    pub(crate) fn continuation(&self, timeline: TimelineId, end: Revision) -> Option<TimelineId> {
        let continues = |parent: &TimelineParent| parent.timeline == timeline && parent.revision >= end;
        self.succession.iter().copied().find(|id| self.parents.get(id).is_some_and(continues))
    }

    /// The timelines that were or are current, in that order.
    pub(crate) fn succession(&self) -> &[TimelineId] {
        &self.succession
    }

    /// True if a timeline is current, alone or in a conflict.
    pub fn is_current(&self, timeline: TimelineId) -> bool {
        self.current.contains(&timeline)
    }

    /// True if a timeline is current, or once was.
    pub fn was_current(&self, timeline: TimelineId) -> bool {
        self.succession.contains(&timeline)
    }

    /// True if the store of a timeline may write.
    pub fn admits(&self, timeline: TimelineId) -> bool {
        self.is_current(timeline) && !self.awaits_new_store
    }

    /// True if an operator has handed the prefix to the next new store, and none has taken it yet.
    pub fn awaits_new_store(&self) -> bool {
        self.awaits_new_store
    }

    /// True if an owner or an operator has turned the store of a timeline away.
    pub fn bars(&self, timeline: TimelineId) -> bool {
        self.barred.contains(&timeline) && !self.admits(timeline)
    }

    /// The current timelines, the earliest first.
    pub fn owners(&self) -> impl Iterator<Item = TimelineId> + '_ {
        self.succession.iter().copied().filter(|id| self.is_current(*id))
    }
}

impl Catalog {
    /// True if a store that has never had a backup may take the prefix.
    pub fn takes_new_store(&self) -> bool {
        self.is_empty() || self.ownership.awaits_new_store
    }

    /// What a store may do here, unless a running owner refuses it.
    pub fn admission(&self, origin: StoreOrigin) -> Admission {
        let ownership = &self.ownership;
        let was_current = |timeline: &TimelineId| ownership.succession.contains(timeline);
        match origin {
            StoreOrigin::Writes(timeline) if ownership.admits(timeline) => Admission::Resume,
            StoreOrigin::Writes(timeline) if was_current(&timeline) && ownership.bars(timeline) => Admission::Denied,
            StoreOrigin::Writes(timeline) if was_current(&timeline) => Admission::Return,
            _ if ownership.awaits_new_store => Admission::Succeed,
            StoreOrigin::Writes(timeline) if ownership.bars(timeline) => Admission::Denied,
            _ if self.is_empty() => Admission::Succeed,
            StoreOrigin::Continues(timeline) if ownership.admits(timeline) => Admission::Succeed,
            StoreOrigin::Restored(timeline) if was_current(&timeline) || self.timeline(timeline).is_some() => {
                Admission::Succeed
            }
            StoreOrigin::Continues(timeline) | StoreOrigin::Diverged(timeline)
                if was_current(&timeline) && !ownership.bars(timeline) =>
            {
                Admission::Contest
            }
            _ => Admission::Denied,
        }
    }

    /// The claim with which a timeline succeeds the current one.
    pub fn succession_by(&self, timeline: TimelineId) -> Claim {
        let ends = self.ownership.owners().filter_map(|owner| self.end_of(owner));
        Claim::Begin { timeline, after: ends.map(|end| end.revision).max().unwrap_or_default() }
    }

    /// `None` if at most one timeline is current.
    pub fn conflict(&self) -> Option<OwnerConflict> {
        let describe = |id: TimelineId| match self.end_of(id) {
            Some(end) => format!("{id}, which ends at {end}"),
            None => format!("{id}, which has no backup yet"),
        };
        (self.ownership.current.len() > 1).then(|| OwnerConflict(self.ownership.owners().map(describe).collect()))
    }

    /// `None` if one store owns the prefix, has a backup, and no other store waits for the prefix.
    pub fn owner_fault(&self) -> Option<OwnerFault> {
        if self.ownership.awaits_new_store {
            return Some(OwnerFault::Vacant);
        }

        let idle_owner = self.ownership.owners().find(|owner| self.timeline(*owner).is_none());
        let conflict = self.conflict().map(OwnerFault::Conflict);
        conflict.or(idle_owner.map(OwnerFault::IdleOwner)).or(self.claims.applicant().map(OwnerFault::Applicant))
    }

    /// The highest point that the store of a timeline has reached: in that timeline, or in one that has replaced it.
    /// A successor that was restored from a snapshot file has no parent, but begins above the end of this one.
    pub fn end_of_lineage(&self, timeline: TimelineId) -> Option<Point> {
        let ownership = &self.ownership;
        let has_replaced = |owner: &TimelineId| {
            let first = self.timeline(*owner).and_then(|own| own.objects.first()).map(|first| first.name.end.revision);
            let begins_above = first > self.end_of(timeline).map(|end| end.revision);
            let is_successor = (ownership.was_current(timeline) && begins_above)
                || ownership.ancestors(*owner).any(|ancestor| ancestor == timeline);
            is_successor && !ownership.is_current(timeline)
        };
        ownership.owners().filter(has_replaced).chain([timeline]).filter_map(|id| self.end_of(id)).max()
    }
}

impl fmt::Display for OwnerConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "two stores wrote to this backup, and either may be production: the timeline {}",
            self.0.join(", and ")
        )
    }
}
