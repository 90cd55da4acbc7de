//! Cuts the long answers of the history into pieces, by key or by revision.

use std::ops::Bound::{self, Excluded, Included};

use bytes::Bytes;
use prost::Message;
use storage::{Error, HistoryView, Key, KeyRange, PastVersion, ReadPermit, Revision, RevisionPair};

use super::{moment, pb};
use crate::wire::convert;
use crate::wire::pb::mvccpb::KeyValue;

/// A piece ends at this size, or after this many keys were looked at.
const PIECE_BYTES: usize = 256 << 10;
const PIECE_KEYS: usize = 512;
/// The versions that one walk of the index finds. Their keys wait in memory.
const PLACES_MAX: usize = 20_000;

/// The keys of a request.
pub(super) struct KeyFilter {
    pub(super) range: KeyRange,
    pub(super) contains: Bytes,
}

impl KeyFilter {
    fn passes(&self, key: &[u8]) -> bool {
        self.contains.is_empty() || key.windows(self.contains.len()).any(|part| part == self.contains)
    }
}

/// An answer in progress.
pub(super) trait ChangePieces: Send + 'static {
    /// The next piece, which may be empty; `None` at the end.
    fn next(
        &mut self,
        view: &HistoryView,
        keys: &KeyFilter,
        permit: &dyn ReadPermit,
    ) -> Result<Option<Vec<pb::Change>>, Error>;
}

#[derive(Default)]
struct GrowingPiece {
    changes: Vec<pb::Change>,
    bytes: usize,
}

impl GrowingPiece {
    fn push(&mut self, change: pb::Change, permit: &dyn ReadPermit) -> Result<(), Error> {
        let bytes = change.encoded_len();
        self.bytes += bytes;
        self.changes.push(change);
        permit.go_on(bytes)
    }
}

fn fetched(view: &HistoryView, version: Option<&PastVersion>) -> Result<Option<KeyValue>, Error> {
    version.filter(|version| !version.is_deletion()).map(|put| view.fetch(put).map(convert::key_value)).transpose()
}

#[derive(Clone, Copy)]
pub(super) enum WalkKind {
    Range { keys_only: bool, with_deleted: bool },
    Differences { older: Revision, backwards: bool },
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
    fn sides(&self, view: &HistoryView, found: &PastVersion) -> Result<Option<[Option<KeyValue>; 2]>, Error> {
        Ok(match self.kind {
            WalkKind::Range { with_deleted, .. } if found.is_deletion() => with_deleted.then_some([None, None]),
            WalkKind::Range { keys_only: true, .. } => Some([None, Some(convert::key_value(found.without_value()))]),
            WalkKind::Range { .. } => Some([None, fetched(view, Some(found))?]),
            WalkKind::Differences { older, .. } if found.place().main <= older => None,
            WalkKind::Differences { older, backwards } => {
                let old = view.get(found.key(), RevisionPair::last_of(older))?;
                if old.is_none() && older < view.floor_of(found.key()) {
                    return Ok(None);
                }
                let (old, new) = (fetched(view, old.as_ref())?, fetched(view, Some(found))?);
                (old != new).then_some(if backwards { [new, old] } else { [old, new] })
            }
        })
    }
}

impl ChangePieces for KeyWalk {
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
            view.scan(&KeyRange { start: Key::new(from)?, ..keys.range.clone() }, self.at, PIECE_KEYS)?;
        self.from = next;
        let mut piece = GrowingPiece::default();
        for found in found.iter().filter(|found| keys.passes(found.key())) {
            let key = found.key().clone();
            if piece.bytes >= PIECE_BYTES {
                self.from = Some(key);
                break;
            }
            if let Some([before, after]) = self.sides(view, found)? {
                piece.push(pb::Change { key, before, after, moment: None }, permit)?;
            }
        }
        Ok(Some(piece.changes))
    }
}

/// Walks the changes between two revisions.
pub(super) struct VersionWalk {
    /// The revisions that must stay readable.
    needed: Vec<Revision>,
    /// The places that are still to be searched; `None` after the last.
    window: Option<(Bound<RevisionPair>, Bound<RevisionPair>)>,
    found: std::vec::IntoIter<(RevisionPair, Bytes)>,
    newest_first: bool,
    left: u64,
}

impl VersionWalk {
    pub(super) fn new(request: &pb::VersionsRequest, upto: Revision) -> VersionWalk {
        VersionWalk {
            needed: [request.from, request.upto].into_iter().filter(|bound| *bound != 0).map(Revision).collect(),
            window: Some((
                Included(RevisionPair { main: Revision(request.from), sub: 0 }),
                Included(RevisionPair::last_of(upto)),
            )),
            found: Vec::new().into_iter(),
            newest_first: request.newest_first,
            left: if request.limit == 0 { u64::MAX } else { request.limit },
        }
    }
}

impl ChangePieces for VersionWalk {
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
            let found =
                view.places(&keys.range, &|key| keys.passes(key), (low, high), self.newest_first, PLACES_MAX, permit)?;
            let last = found.get(PLACES_MAX - 1).map(|(last, _)| Excluded(*last));
            self.window = last.map(|last| if self.newest_first { (low, last) } else { (last, high) });
            self.found = found.into_iter();
        }
        self.needed.iter().try_for_each(|revision| view.check(*revision))?;
        let mut piece = GrowingPiece::default();
        for (at, key) in self.found.by_ref().take(PIECE_KEYS) {
            let Some(version) = view.get(&key, at)?.filter(|version| version.place() == at) else { continue };
            let previous = view.get(&key, RevisionPair::last_of(Revision(at.main.0 - 1)))?;
            let (before, after) = (fetched(view, previous.as_ref())?, fetched(view, Some(&version))?);
            piece.push(pb::Change { key, before, after, moment: Some(moment(view, at.main)?) }, permit)?;
            self.left -= 1;
            if self.left == 0 || piece.bytes >= PIECE_BYTES {
                break;
            }
        }
        Ok(Some(piece.changes))
    }
}
