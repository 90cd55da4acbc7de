//! The safety checker: it knows every write, what its caller was told, and the one order in which members apply.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kit::Rng;
use storage::{Change, ChangeKind, MemberId, Revision};

use crate::clock::seconds;

/// A write may apply for so long after its caller got an error: a little more than the server waits for a quorum.
const LATE: Duration = seconds(8);
const MARK: &str = "write#";
const DIGITS: usize = 8;

/// The keys of every other cluster begin with this. The ledger knows none of them.
pub(crate) const FOREIGN_PREFIX: &str = "foreign/";

pub(crate) fn is_foreign(key: &[u8]) -> bool {
    key.starts_with(FOREIGN_PREFIX.as_bytes())
}

/// The number of a write. Its value begins with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WriteId(usize);

impl WriteId {
    fn label(self) -> String {
        format!("{MARK}{:0DIGITS$}", self.0)
    }

    /// One padding in eight compresses. The others may stay in the log.
    pub(crate) fn compresses(self) -> bool {
        self.0.is_multiple_of(8)
    }

    pub(crate) fn value(self, padding: usize) -> Bytes {
        let mut rng = Rng::new(self.0 as u64);
        let mut word = || if self.compresses() { [b'.'; 8] } else { rng.number().to_le_bytes() };
        let words: Vec<_> = (0..padding.div_ceil(8)).map(|_| word()).collect();
        [self.label().as_bytes(), &words.as_flattened()[..padding]].concat().into()
    }

    /// The writes whose labels are anywhere in the bytes.
    pub(crate) fn all_in(bytes: &[u8]) -> impl Iterator<Item = WriteId> {
        (0..bytes.len()).filter(|at| bytes[*at] == MARK.as_bytes()[0]).filter_map(|at| WriteId::of(&bytes[at..]))
    }

    /// The write whose label the bytes begin with.
    fn of(bytes: &[u8]) -> Option<WriteId> {
        let digits = bytes.strip_prefix(MARK.as_bytes())?.get(..DIGITS)?;
        str::from_utf8(digits).ok()?.parse().ok().map(WriteId)
    }
}

/// What the caller of a write was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Told {
    Nothing,
    Acknowledged(Revision),
    /// The write has not happened.
    Refused,
    /// At this time the caller got an error that leaves the outcome open, or gave up.
    Unknown(Duration),
    /// The answer came from a part of the log that the quorum has lost.
    Void,
}

#[derive(Debug)]
struct Write {
    through: MemberId,
    begun: Duration,
    /// The highest revision that any caller knew when it began.
    min_revision: Revision,
    told: Told,
    /// Raft had it in a log before it was late.
    was_logged: bool,
    applied: Option<Revision>,
}

/// One change, without the bulk of its value.
#[derive(Debug, PartialEq, Eq)]
struct Effect {
    key: Bytes,
    /// `None` for a deletion.
    write: Option<WriteId>,
}

#[derive(Default)]
pub(crate) struct Ledger {
    writes: Vec<Write>,
    /// Every revision that a member has applied, with the time at which the first one did.
    order: BTreeMap<Revision, (Duration, Vec<Effect>)>,
    /// The highest revision that a caller was told.
    pub(crate) min_revision: Revision,
    /// The latest beginning among the writes that are applied.
    latest_begun: Duration,
}

impl Ledger {
    pub(crate) fn begin(&mut self, through: MemberId, now: Duration) -> WriteId {
        let min_revision = self.min_revision;
        self.writes.push(Write {
            through,
            begun: now,
            min_revision,
            told: Told::Nothing,
            was_logged: false,
            applied: None,
        });
        WriteId(self.writes.len() - 1)
    }

    pub(crate) fn tell(&mut self, id: WriteId, told: Told) {
        let write = &mut self.writes[id.0];
        write.told = told;
        if let Told::Acknowledged(revision) = told {
            assert!(revision > write.min_revision, "{id:?} is ordered before an earlier answer: {write:?}");
            self.min_revision = self.min_revision.max(revision);
        }
    }

    pub(crate) fn told(&self, id: WriteId) -> Told {
        self.writes[id.0].told
    }

    /// The highest revision that any member had applied at a time.
    pub(crate) fn revision_at(&self, time: Duration) -> Revision {
        self.order.iter().rfind(|(_, (at, _))| *at <= time).map_or(Revision::FIRST, |(revision, _)| *revision)
    }

    /// True if a write that is not applied becomes late now. The members' logs are then to be shown to `record_logged`.
    pub(crate) fn has_write_turning_late(&self, now: Duration) -> bool {
        let Some(failed) = now.checked_sub(LATE) else { return false };
        let mut recent = self.writes.iter().rev().take_while(|write| write.begun + 2 * LATE >= now);
        recent.any(|write| write.told == Told::Unknown(failed) && write.applied.is_none())
    }

    /// Records the writes in a frame that a member has in its log.
    pub(crate) fn record_logged(&mut self, frame: &[u8], now: Duration) {
        for id in WriteId::all_in(frame) {
            let write = &mut self.writes[id.0];
            write.was_logged |= !matches!(write.told, Told::Unknown(failed) if now > failed + LATE);
        }
    }

    /// Takes whole revisions that a member has applied.
    pub(crate) fn observe(&mut self, member: MemberId, changes: &[Arc<Change>], now: Duration) {
        for changes in changes.chunk_by(|one, next| one.at.main == next.at.main) {
            let revision = changes[0].at.main;
            let effects: Vec<_> = changes.iter().map(|change| effect(change)).collect();
            if let Some((_, known)) = self.order.get(&revision) {
                assert_eq!(*known, effects, "two orders: member {} differs at revision {revision}", member.0);
                continue;
            }
            effects.iter().filter_map(|effect| effect.write).for_each(|id| self.record_applied(id, revision, now));
            self.order.insert(revision, (now, effects));
        }
    }

    fn record_applied(&mut self, id: WriteId, revision: Revision, now: Duration) {
        let write = &mut self.writes[id.0];
        assert_eq!(write.applied.replace(revision), None, "{id:?} applies twice");
        if let Told::Unknown(failed) = write.told
            && now > failed + LATE
        {
            // Raft may commit an entry whenever its quorum returns, but only before all later entries.
            let is_rafts_own = write.was_logged && self.latest_begun <= failed + LATE;
            let through = write.through.0;
            assert!(is_rafts_own, "{id:?} through member {through} applies {:?} after its error", now - failed);
        }
        self.latest_begun = self.latest_begun.max(write.begun);
    }

    /// The quorum has lost everything after a revision. Returns the acknowledged writes among that.
    pub(crate) fn go_back_to(&mut self, revision: Revision) -> Vec<WriteId> {
        self.order.retain(|kept, _| *kept <= revision);
        self.min_revision = self.min_revision.min(revision);

        let mut lost = Vec::new();
        for (number, write) in self.writes.iter_mut().enumerate().filter(|(_, write)| write.applied > Some(revision)) {
            lost.extend(matches!(write.told, Told::Acknowledged(_)).then_some(WriteId(number)));
            write.applied = None;
            write.told = Told::Void;
        }
        lost
    }

    /// Every answer agrees with the order.
    pub(crate) fn check_answers(&self) {
        for (number, write) in self.writes.iter().enumerate() {
            match write.told {
                Told::Acknowledged(revision) => {
                    assert_eq!(write.applied, Some(revision), "write {number} is lost: {write:?}")
                }
                Told::Refused => assert_eq!(write.applied, None, "write {number} was refused: {write:?}"),
                Told::Nothing | Told::Unknown(_) | Told::Void => {}
            }
        }
    }

    /// The number of writes whose caller was told such a thing.
    pub(crate) fn count(&self, is_meant: impl Fn(Told) -> bool) -> usize {
        self.writes.iter().filter(|write| is_meant(write.told)).count()
    }
}

fn effect(change: &Change) -> Effect {
    let write = match &change.kind {
        ChangeKind::Put { value, .. } => {
            let id = WriteId::of(value).expect("every value is that of a write");
            assert!(*value == id.value(value.len() - id.label().len()), "the value of {id:?} has changed");
            Some(id)
        }
        _ => None,
    };
    Effect { key: Bytes::copy_from_slice(change.key.as_ref()), write }
}
