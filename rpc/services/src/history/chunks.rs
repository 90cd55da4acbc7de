//! Cuts the long answers of the history into chunks, by key or by revision.

use std::cell::Cell;
use std::ops::Bound::{self, Excluded, Included};

use bytes::Bytes;
use memchr::memmem::Finder;
use prost::Message;
use storage::{Error, HistoryView, Key, KeyRange, PastVersion, ReadPermit, Revision, RevisionPair};

use super::values::{self, ChangeSide, OnCorruption};
use super::{moment, pb};

/// A chunk ends at this size, or after this many keys were looked at.
const CHUNK_BYTES: usize = 256 << 10;
const CHUNK_KEYS: usize = 512;
/// The versions that one walk of the index finds. Their revision pairs wait in memory.
const VERSIONS_MAX: usize = 20_000;
/// The versions that one step in the order of revisions looks at.
const STEP_VERSIONS: usize = 4096;

/// The keys of a request.
pub(crate) struct KeyFilter {
    pub(crate) range: KeyRange,
    pub(crate) contains: Bytes,
}

impl KeyFilter {
    fn is_everything(&self) -> bool {
        self.range == KeyRange::all() && self.contains.is_empty()
    }

    /// The test for `contains`, in linear time.
    fn test(&self) -> impl Fn(&[u8]) -> bool {
        let finder = Finder::new(&self.contains);
        move |key| finder.find(key).is_some()
    }
}

/// An answer in progress.
pub(super) trait ChangeChunks: Send + 'static {
    /// The next chunk, which may be empty; `None` at the end.
    fn next(
        &mut self,
        view: &HistoryView,
        keys: &KeyFilter,
        permit: &dyn ReadPermit,
    ) -> Result<Option<Vec<pb::Change>>, Error>;
}

#[derive(Default)]
struct GrowingChunk {
    changes: Vec<pb::Change>,
    bytes: usize,
}

impl GrowingChunk {
    fn push(&mut self, change: pb::Change, permit: &dyn ReadPermit) -> Result<(), Error> {
        let bytes = change.encoded_len();
        self.bytes += bytes;
        self.changes.push(change);
        permit.go_on(bytes)
    }
}

#[derive(Clone, Copy)]
pub(super) enum WalkKind {
    Range { keys_only: bool, with_deleted: bool },
    Differences { older: Revision, backwards: bool, on_corruption: OnCorruption },
}

/// Walks the keys at a revision.
pub(super) struct KeyWalk {
    from: Option<Bytes>,
    at: Revision,
    kind: WalkKind,
}

impl KeyWalk {
    pub(super) fn new(keys: &KeyFilter, at: Revision, kind: WalkKind) -> KeyWalk {
        KeyWalk { from: Some(keys.range.start.bytes().clone()), at, kind }
    }

    /// Both sides of a key; `None` if the answer leaves it out.
    fn sides(&self, view: &HistoryView, found: &PastVersion) -> Result<Option<[ChangeSide; 2]>, Error> {
        Ok(match self.kind {
            WalkKind::Range { with_deleted, .. } if found.is_deletion() => with_deleted.then(Default::default),
            WalkKind::Range { keys_only: true, .. } => Some([None, Some(found)].map(ChangeSide::without_value)),
            WalkKind::Range { .. } => Some([ChangeSide::default(), OnCorruption::Fail.fetch(view, Some(found))?]),
            WalkKind::Differences { older, .. } if found.place().main <= older => None,
            WalkKind::Differences { older, backwards, on_corruption } => {
                let old = view.get(found.key(), RevisionPair::last_of(older))?;
                if old.is_none() && older < view.floor_of(found.key()) {
                    return Ok(None);
                }
                let old = on_corruption.fetch(view, old.as_ref())?;
                let new = on_corruption.fetch(view, Some(found))?;
                (old != new).then_some(if backwards { [new, old] } else { [old, new] })
            }
        })
    }
}

impl ChangeChunks for KeyWalk {
    fn next(
        &mut self,
        view: &HistoryView,
        keys: &KeyFilter,
        permit: &dyn ReadPermit,
    ) -> Result<Option<Vec<pb::Change>>, Error> {
        let Some(from) = self.from.take() else { return Ok(None) };
        if let WalkKind::Differences { older, .. } = self.kind {
            view.check(older)?;
        }
        let (found, next) =
            view.scan(&KeyRange { start: Key::new(from)?, ..keys.range.clone() }, self.at, CHUNK_KEYS)?;
        self.from = next;
        let mut chunk = GrowingChunk::default();
        let passes = keys.test();
        for found in found.iter().filter(|found| passes(found.key())) {
            let key = found.key().clone();
            if chunk.bytes >= CHUNK_BYTES {
                self.from = Some(key);
                break;
            }
            if let Some(sides) = self.sides(view, found)? {
                chunk.push(values::change(key, sides), permit)?;
            }
        }
        Ok(Some(chunk.changes))
    }
}

/// Walks the changes between two revisions.
///
/// There are two ways to the next versions. A walk of the index reads all versions of the range, so many walks take
/// quadratic time. Reading on in the order of revisions passes the versions of all other keys too. After a first walk
/// the second way is taken for as long as it is the cheaper one. For all keys it always is.
pub(super) struct VersionWalk {
    /// The revisions that must stay readable.
    needed: Vec<Revision>,
    /// The revision pairs that are still to be searched; `None` after the last.
    window: Option<RevisionWindow>,
    found: std::vec::IntoIter<RevisionPair>,
    /// The versions that a walk of the index reads.
    walk_cost: usize,
    /// The versions that may be read in order until a walk would have been cheaper.
    credit: usize,
    in_order: bool,
    newest_first: bool,
    deletions_only: bool,
    keys_only: bool,
    on_corruption: OnCorruption,
    left: u64,
}

type RevisionWindow = (Bound<RevisionPair>, Bound<RevisionPair>);

impl VersionWalk {
    pub(super) fn new(request: &pb::VersionsRequest, upto: Revision) -> VersionWalk {
        VersionWalk {
            needed: [request.from, request.upto].into_iter().filter(|bound| *bound != 0).map(Revision).collect(),
            window: Some((
                Included(RevisionPair { main: Revision(request.from), sub: 0 }),
                Included(RevisionPair::last_of(upto)),
            )),
            found: Vec::new().into_iter(),
            walk_cost: 0,
            credit: 0,
            in_order: request.in_order,
            newest_first: request.newest_first,
            deletions_only: request.deletions_only,
            keys_only: request.keys_only,
            on_corruption: OnCorruption::asked(request.marks_corrupt),
            left: if request.limit == 0 { u64::MAX } else { request.limit },
        }
    }

    /// Fills `found`. Returns the last revision pair that was searched, unless the window is done.
    fn walk_index(
        &mut self,
        view: &HistoryView,
        keys: &KeyFilter,
        window: RevisionWindow,
        permit: &dyn ReadPermit,
    ) -> Result<Option<RevisionPair>, Error> {
        let passes = keys.test();
        let cost = Cell::new(0);
        let wanted = |key: &[u8]| {
            cost.set(cost.get() + 1);
            passes(key)
        };
        let wanted_versions = if self.deletions_only { u64::MAX } else { self.left };
        let limit = usize::try_from(wanted_versions).unwrap_or(usize::MAX).clamp(CHUNK_KEYS, VERSIONS_MAX);
        let found = view.places(&keys.range, &wanted, window, self.newest_first, limit, permit)?;
        self.walk_cost = self.walk_cost.max(cost.get());
        self.credit = self.walk_cost;
        self.found = found.iter().map(|(at, _)| *at).collect::<Vec<_>>().into_iter();
        Ok(found.get(limit - 1).map(|(last, _)| *last))
    }

    /// The same, in the order of revisions.
    fn read_on(
        &mut self,
        view: &HistoryView,
        keys: &KeyFilter,
        window: RevisionWindow,
    ) -> Result<Option<RevisionPair>, Error> {
        let passes = keys.test();
        let mut found = Vec::new();
        let last = view.changes_in_order(window, self.newest_first, STEP_VERSIONS, &mut |at, key| {
            found.extend((keys.range.contains(key) && passes(key)).then_some(at));
        })?;
        let saved = found.len() * self.walk_cost / VERSIONS_MAX;
        self.credit = (self.credit + saved).saturating_sub(STEP_VERSIONS).min(self.walk_cost);
        self.found = found.into_iter();
        Ok(last)
    }

    fn change(&self, view: &HistoryView, version: &PastVersion) -> Result<pb::Change, Error> {
        let key = version.key();
        let at = version.place();
        let side = |version: Option<&PastVersion>| {
            if self.keys_only {
                Ok(ChangeSide::without_value(version))
            } else {
                self.on_corruption.fetch(view, version)
            }
        };
        let previous = view.get(key, RevisionPair::last_of(Revision(at.main.0 - 1)))?;
        let newest = if self.deletions_only { view.get(key, RevisionPair::last_of(view.current()))? } else { None };
        Ok(pb::Change {
            moment: Some(moment(view, at.main)?),
            is_made_again: newest.is_some_and(|newest| newest.place() > at),
            ..values::change(key.clone(), [side(previous.as_ref())?, side(Some(version))?])
        })
    }
}

impl ChangeChunks for VersionWalk {
    fn next(
        &mut self,
        view: &HistoryView,
        keys: &KeyFilter,
        permit: &dyn ReadPermit,
    ) -> Result<Option<Vec<pb::Change>>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        if self.found.len() == 0 {
            let Some((low, high)) = self.window else { return Ok(None) };
            let last = if self.credit > 0 || self.in_order || keys.is_everything() {
                self.read_on(view, keys, (low, high))?
            } else {
                self.walk_index(view, keys, (low, high), permit)?
            };
            self.window = last.map(Excluded).map(|last| if self.newest_first { (low, last) } else { (last, high) });
        }
        self.needed.iter().try_for_each(|revision| view.check(*revision))?;
        let mut chunk = GrowingChunk::default();
        for _ in 0..CHUNK_KEYS {
            let Some(at) = self.found.next() else { break };
            let Some(key) = view.key_at(at)? else { continue };
            let Some(version) = view.get(&key, at)?.filter(|version| version.place() == at) else { continue };
            if self.deletions_only && !version.is_deletion() {
                continue;
            }
            chunk.push(self.change(view, &version)?, permit)?;
            self.left -= 1;
            if self.left == 0 || chunk.bytes >= CHUNK_BYTES {
                break;
            }
        }
        Ok(Some(chunk.changes))
    }
}
