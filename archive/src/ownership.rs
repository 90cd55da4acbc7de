//! Decides which timeline owns a prefix, and what another store may do there.
//!
//! Every store and every reader derives the same answer from the claims. No clock takes part, except for the timelines
//! of releases that write no claims.
//!
//! A `begin` names the last revision of its predecessor. If that has a later one, both timelines are current.
//!
//! Version 0.3.0 writes no claims. Its timeline succeeds the one before it, unless that one continued meanwhile. If it
//! has no parent and starts at a lower revision, it is a rival.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use storage::Revision;

use crate::catalog::{Catalog, LineObjects};
use crate::format::claim::Claim;
use crate::format::timeline::{LineId, LineParent};

/// Who owns a prefix, and who did before.
#[derive(Clone, Debug, Default)]
pub struct Ownership {
    /// The timelines that were or are current, in that order.
    succession: Vec<LineId>,
    /// The current timeline; several if they cannot be told apart.
    current: BTreeSet<LineId>,
    /// The timelines that a running owner has refused, or that an operator has taken the prefix from.
    barred: BTreeSet<LineId>,
    /// An operator has handed the prefix to the next new store.
    awaits_new_store: bool,
    parents: BTreeMap<LineId, LineParent>,
}

/// Where a store comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreOrigin {
    /// It has never had a backup.
    Unknown,
    /// It has written this timeline, and has all changes that the timeline has.
    Writes {
        /// The timeline.
        line: LineId,
        /// The parent of the timeline.
        parent: Option<LineId>,
    },
    /// It was restored from this timeline.
    Restored(LineId),
    /// It was moved to another disk with all changes of this timeline, or its cluster was replaced by force.
    Continues(LineId),
    /// It is a copy or a rollback, and lacks changes that this timeline has.
    Diverged(LineId),
}

/// What a store may do with a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// It goes on with its timeline.
    Resume,
    /// It goes on with its timeline, and contests the one that has succeeded it meanwhile.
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

impl Ownership {
    pub(crate) fn of(catalog: &Catalog, parents: BTreeMap<LineId, LineParent>) -> Ownership {
        let mut ownership = Ownership { parents, ..Ownership::default() };
        let claims = &catalog.claims.names;
        // A timeline that had objects before any claim named it was begun by a release that writes no claims.
        let is_claimed = |id: LineId| {
            claims.iter().any(|name| match name.claim {
                Claim::Begin { line, .. } | Claim::Refuse(line) => line == id,
                Claim::Contest(line) | Claim::HandOver(Some(line)) => line == id && name.newest < Some(id),
                Claim::Ask { .. } | Claim::HandOver(None) => false,
            })
        };
        let mut unclaimed = catalog.lines().filter(|line| !line.objects.is_empty() && !is_claimed(line.id)).peekable();

        let mut last_begin = None;
        for name in claims {
            while let Some(line) = unclaimed.next_if(|line| Some(line.id) <= name.newest) {
                ownership.take_unclaimed(catalog, line);
            }
            match name.claim {
                Claim::Ask { .. } => {}
                Claim::Refuse(line) => _ = ownership.barred.insert(line),
                // Two stores began at once, and neither knew of the other.
                Claim::Begin { line, .. } if last_begin.replace(name.number) == Some(name.number) => {
                    ownership.contest(line)
                }
                Claim::Begin { line, after } => {
                    ownership.succeed(line, |earlier| catalog.end_of(earlier).is_some_and(|end| end.revision > after));
                }
                Claim::Contest(line) => ownership.contest(line),
                Claim::HandOver(line) => ownership.hand_over(line),
            }
        }
        unclaimed.for_each(|line| ownership.take_unclaimed(catalog, line));
        ownership
    }

    /// Judges a timeline without a claim by its parent and its first object.
    fn take_unclaimed(&mut self, catalog: &Catalog, line: &LineObjects) {
        let Some(first) = line.objects.first().map(|object| object.name.end) else { return };
        let parent = self.parents.get(&line.id).copied();
        // An imported snapshot has no parent either, but only an empty store falls back to a lower revision.
        let is_empty_store = parent.is_none()
            && self.current.iter().filter_map(|id| catalog.end_of(*id)).any(|end| end.revision > first.revision);
        if is_empty_store {
            return self.contest(line.id);
        }

        self.succeed(line.id, |earlier| {
            let taken = parent.filter(|parent| parent.line == earlier).map_or(Revision(0), |parent| parent.revision);
            catalog.end_of(earlier).is_some_and(|end| end.revision > taken && end.time_ms > first.time_ms)
        });
    }

    /// `went_on` tells whether the timeline that was current has got later changes.
    fn succeed(&mut self, line: LineId, went_on: impl Fn(LineId) -> bool) {
        let is_rival = |earlier: &LineId| self.current.len() == 1 && !self.awaits_new_store && went_on(*earlier);
        let rival = self.current.first().copied().filter(is_rival);
        self.drop_rivals_of(line);
        self.current = rival.into_iter().collect();
        self.contest(line);
    }

    fn contest(&mut self, line: LineId) {
        self.awaits_new_store = false;
        self.barred.remove(&line);
        self.current.insert(line);
        if !self.succession.contains(&line) {
            self.succession.push(line);
        }
    }

    fn hand_over(&mut self, line: Option<LineId>) {
        self.barred.extend(&self.succession);
        let Some(line) = line else { return self.awaits_new_store = true };

        self.drop_rivals_of(line);
        if let Some(place) = self.succession.iter().position(|id| *id == line) {
            self.succession.truncate(place + 1);
        }
        self.current.clear();
        self.contest(line);
    }

    /// Ends a conflict. The losers were never production, so no moment is restored from them unasked.
    fn drop_rivals_of(&mut self, winner: LineId) {
        if self.current.len() > 1 {
            let family: BTreeSet<LineId> = self.ancestors(winner).chain([winner]).collect();
            // Without a known family there is no telling which rival was production.
            if self.current.iter().any(|id| family.contains(id)) {
                let losers: BTreeSet<LineId> = self.current.difference(&family).copied().collect();
                self.succession.retain(|id| !losers.contains(id));
                self.barred.extend(losers);
            }
        }
    }

    /// The parent of a timeline, the parent of that one, and so on.
    pub(crate) fn ancestors(&self, line: LineId) -> impl Iterator<Item = LineId> + '_ {
        // A timeline sorts after its parent, so forged descriptions make no circle.
        let parent_of = |id: &LineId| self.parents.get(id).map(|parent| parent.line).filter(|parent| parent < id);
        std::iter::successors(parent_of(&line), parent_of)
    }

    /// The timeline that became current with all changes of another one, which ends at `end`.
    pub(crate) fn continuation(&self, line: LineId, end: Revision) -> Option<LineId> {
        let continues = |parent: &LineParent| parent.line == line && parent.revision >= end;
        self.succession.iter().copied().find(|id| self.parents.get(id).is_some_and(continues))
    }

    /// The timelines that were or are current, in that order.
    pub(crate) fn succession(&self) -> &[LineId] {
        &self.succession
    }

    /// True if a timeline is current, alone or in a conflict.
    pub fn is_current(&self, line: LineId) -> bool {
        self.current.contains(&line)
    }

    /// True if the store of a timeline may write.
    pub fn admits(&self, line: LineId) -> bool {
        self.is_current(line) && !self.awaits_new_store
    }

    /// True if an owner or an operator has turned the store of a timeline away.
    pub fn bars(&self, line: LineId) -> bool {
        self.barred.contains(&line) && !self.admits(line)
    }

    /// The current timelines, the earliest first.
    pub fn owners(&self) -> impl Iterator<Item = LineId> + '_ {
        self.succession.iter().copied().filter(|id| self.is_current(*id))
    }
}

impl Catalog {
    /// True if a store without any past may take the prefix.
    pub fn takes_new_store(&self) -> bool {
        self.is_empty() || self.ownership.awaits_new_store
    }

    /// What a store may do here, unless a running owner refuses it.
    pub fn admission(&self, origin: StoreOrigin) -> Admission {
        let ownership = &self.ownership;
        let was_current = |line: &LineId| ownership.succession.contains(line);
        match origin {
            StoreOrigin::Writes { line, .. } if ownership.admits(line) => Admission::Resume,
            StoreOrigin::Writes { line, .. } if was_current(&line) && ownership.bars(line) => Admission::Denied,
            StoreOrigin::Writes { line, .. } if was_current(&line) => Admission::Return,
            _ if ownership.awaits_new_store => Admission::Succeed,
            StoreOrigin::Writes { line, .. } if ownership.bars(line) => Admission::Denied,
            _ if self.is_empty() => Admission::Succeed,
            StoreOrigin::Writes { parent: Some(line), .. } | StoreOrigin::Continues(line) if ownership.admits(line) => {
                Admission::Succeed
            }
            StoreOrigin::Restored(line) if was_current(&line) || self.line(line).is_some() => Admission::Succeed,
            StoreOrigin::Continues(line) | StoreOrigin::Diverged(line)
                if was_current(&line) && !ownership.bars(line) =>
            {
                Admission::Contest
            }
            _ => Admission::Denied,
        }
    }

    /// The claim with which a timeline succeeds the current one.
    pub fn succession_by(&self, line: LineId) -> Claim {
        let ends = self.ownership.owners().filter_map(|owner| self.end_of(owner));
        Claim::Begin { line, after: ends.map(|end| end.revision).max().unwrap_or_default() }
    }

    /// `None` if at most one timeline is current.
    pub fn conflict(&self) -> Option<OwnerConflict> {
        let describe = |id: LineId| match self.end_of(id) {
            Some(end) => format!("{id}, which ends at {end}"),
            None => format!("{id}, which has no backup yet"),
        };
        (self.ownership.current.len() > 1).then(|| OwnerConflict(self.ownership.owners().map(describe).collect()))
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
