//! Cuts the long answers of the history into chunks, by key or by revision.

use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::Bound::{self, Excluded, Included};

use bytes::Bytes;
use memchr::memmem::Finder;
use prost::Message;
use storage::{Error, HistoryView, Key, KeyRange, PastVersion, ReadPermit, Revision, RevisionPair};

use super::skip_scan::NamespaceScan;
use super::values::{ChangeSide, OnUnreadable, last_put};
use super::{moment, pb};

/// A chunk ends at this size, or after this many keys were looked at.
const CHUNK_BYTES: usize = 256 << 10;
const CHUNK_KEYS: usize = 512;
/// The versions that one walk of the index finds. Their revision pairs wait in memory.
const VERSIONS_MAX: usize = 20_000;
/// The bytes of the keys that wait beside those pairs. Further keys are read again.
const HELD_KEY_BYTES_MAX: usize = 512 << 10;
/// The versions that one step in the order of revisions looks at.
const STEP_VERSIONS: usize = 4096;

/// The keys of a request.
pub(crate) struct KeyFilter {
    pub(crate) range: KeyRange,
    contains: Bytes,
    namespace: Option<NamespaceScan>,
}

impl KeyFilter {
    pub(crate) fn new(range: KeyRange, contains: Bytes, namespace_key: &[u8]) -> KeyFilter {
        KeyFilter { namespace: NamespaceScan::of(&range, namespace_key), range, contains }
    }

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
    Range { keys_only: bool, with_deleted: bool, on_unreadable: OnUnreadable },
    Differences { older: Revision, backwards: bool, living_only: bool, on_unreadable: OnUnreadable },
}

/// Walks the keys at a revision.
pub(super) struct KeyWalk {
    from: Option<Bytes>,
    at: Revision,
    kind: WalkKind,
    /// The keys that the next chunk looks at. Large values fill a chunk with few.
    step_keys: usize,
    /// The keys that the answer may still get.
    left: usize,
}

impl KeyWalk {
    pub(super) fn new(keys: &KeyFilter, at: Revision, kind: WalkKind) -> KeyWalk {
        KeyWalk { from: Some(keys.range.start.bytes().clone()), at, kind, step_keys: CHUNK_KEYS, left: usize::MAX }
    }

    /// Ends the answer after `limit` keys, unless that is 0.
    pub(super) fn with_limit(self, limit: u64) -> KeyWalk {
        let left = usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        KeyWalk { left, step_keys: left.min(CHUNK_KEYS), ..self }
    }

    /// Both sides of a key; `None` if the answer leaves it out.
    fn sides(
        &self,
        view: &HistoryView,
        found: &PastVersion,
        permit: &dyn ReadPermit,
    ) -> Result<Option<[ChangeSide; 2]>, Error> {
        Ok(match self.kind {
            WalkKind::Range { with_deleted, .. } if found.is_deletion() => with_deleted.then(Default::default),
            WalkKind::Range { keys_only: true, .. } => Some([None, Some(found)].map(ChangeSide::without_value)),
            WalkKind::Range { on_unreadable, .. } => {
                Some([ChangeSide::default(), on_unreadable.fetch(view, Some(found))?])
            }
            WalkKind::Differences { older, .. } if found.place().main <= older => None,
            WalkKind::Differences { living_only: true, .. } if found.is_deletion() => None,
            WalkKind::Differences { older, backwards, on_unreadable, .. } => {
                let old = view.get(found.key(), RevisionPair::last_of(older))?;
                if old.is_none() && older < view.oldest_retained_of(found.key()) {
                    return Ok(None);
                }
                // The old value may be a delta from the new one.
                let new = on_unreadable.fetch(view, Some(found))?;
                let old = match old {
                    None => match last_put(view, found)? {
                        Some(later) => ChangeSide::unfound(view, older, &later, permit)?,
                        None => ChangeSide::default(),
                    },
                    old => on_unreadable.fetch(view, old.as_ref())?,
                };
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
        let passes = keys.test();
        let mut rest = KeyRange { start: Key::new(from)?, ..keys.range.clone() };
        // The search for a namespace jumps from folder to folder instead.
        if !keys.contains.is_empty() && keys.namespace.is_none() {
            let Some(start) = view.skip_unwanted(&rest, self.at, &passes)? else { return Ok(None) };
            rest.start = Key::new(start)?;
        }

        let (found, next) = view.scan(&rest, self.at, self.step_keys)?;
        self.step_keys = CHUNK_KEYS.min(self.step_keys + self.step_keys / 4 + 1);
        self.from = next.map(|next| keys.namespace.as_ref().and_then(|scan| scan.skip(&next)).unwrap_or(next));
        let mut chunk = GrowingChunk::default();
        for (nth, found) in found.iter().enumerate().filter(|(_, found)| passes(found.key())) {
            let key = found.key().clone();
            if chunk.bytes >= CHUNK_BYTES {
                self.from = Some(key);
                self.step_keys = nth;
                break;
            }
            let (WalkKind::Range { on_unreadable, .. } | WalkKind::Differences { on_unreadable, .. }) = self.kind;
            if let Some(sides) = self.sides(view, found, permit)? {
                // A list of keys that lacks one would pass for a whole list.
                let not_kept = Error::Compacted { asked: self.at.0, compacted: view.current().0 };
                chunk.push(on_unreadable.change(key, sides).ok_or(not_kept)?, permit)?;
                self.left -= 1;
                if self.left == 0 {
                    self.from = None;
                    break;
                }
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
    window: Option<RevisionRange>,
    found: FoundChanges,
    /// The versions that a walk of the index reads.
    walk_cost: usize,
    /// The versions that may be read in order until a walk would have been cheaper.
    credit: usize,
    in_order: bool,
    newest_first: bool,
    deletions_only: bool,
    keys_only: bool,
    on_unreadable: OnUnreadable,
    left: u64,
    /// Those of a replica.
    holes: Vec<pb::Hole>,
}

type RevisionRange = (Bound<RevisionPair>, Bound<RevisionPair>);

/// The changes that wait for their chunk.
#[derive(Default)]
struct FoundChanges {
    places: VecDeque<RevisionPair>,
    /// The keys of the first places.
    keys: VecDeque<Bytes>,
    key_bytes: usize,
}

impl FoundChanges {
    fn push(&mut self, at: RevisionPair, key: &[u8]) {
        self.places.push_back(at);
        self.key_bytes += size_of::<Bytes>() + key.len();
        if self.key_bytes <= HELD_KEY_BYTES_MAX {
            self.keys.push_back(Bytes::copy_from_slice(key));
        }
    }

    /// `None` also if the change is no longer stored.
    fn pop(&mut self, view: &HistoryView) -> Result<Option<(RevisionPair, Bytes)>, Error> {
        let Some(at) = self.places.pop_front() else { return Ok(None) };
        let key = self.keys.pop_front().map_or_else(|| view.key_at(at), |key| Ok(Some(key)))?;
        Ok(key.map(|key| (at, key)))
    }
}

impl VersionWalk {
    pub(super) fn new(request: &pb::VersionsRequest, upto: Revision) -> VersionWalk {
        VersionWalk {
            needed: [request.from, request.upto].into_iter().filter(|bound| *bound != 0).map(Revision).collect(),
            window: Some((
                Included(RevisionPair { main: Revision(request.from), sub: 0 }),
                Included(RevisionPair::last_of(upto)),
            )),
            found: FoundChanges::default(),
            walk_cost: 0,
            credit: 0,
            in_order: request.in_order,
            newest_first: request.newest_first,
            deletions_only: request.deletions_only,
            keys_only: request.keys_only,
            on_unreadable: OnUnreadable::asked(request.marks_corrupt, request.marks_not_kept),
            left: if request.limit == 0 { u64::MAX } else { request.limit },
            holes: Vec::new(),
        }
    }

    pub(super) fn with_holes(self, holes: Vec<pb::Hole>) -> VersionWalk {
        VersionWalk { holes, ..self }
    }

    /// Fills `found`. Returns the last revision pair that was searched, unless the window is done.
    fn walk_index(
        &mut self,
        view: &HistoryView,
        keys: &KeyFilter,
        window: RevisionRange,
        permit: &dyn ReadPermit,
    ) -> Result<Option<RevisionPair>, Error> {
        let passes = keys.test();
        let cost = Cell::new(0);
        let wanted = |key: &[u8], is_deletion: bool| {
            cost.set(cost.get() + 1);
            (is_deletion || !self.deletions_only) && passes(key)
        };
        let wanted_versions = if self.deletions_only { u64::MAX } else { self.left };
        let limit = usize::try_from(wanted_versions).unwrap_or(usize::MAX).clamp(CHUNK_KEYS, VERSIONS_MAX);
        let ranges = match &keys.namespace {
            Some(scan) => scan.ranges(view, &keys.range, permit)?,
            None => vec![keys.range.clone()],
        };

        let mut found = Vec::new();
        for range in &ranges {
            found.extend(view.places_by_kind(range, &wanted, window, self.newest_first, limit, permit)?);
            found.sort_by(|one, other| if self.newest_first { other.cmp(one) } else { one.cmp(other) });
            found.truncate(limit);
        }

        self.walk_cost = self.walk_cost.max(cost.get());
        self.credit = self.walk_cost;
        found.iter().for_each(|(at, key)| self.found.push(*at, key));
        Ok(found.get(limit - 1).map(|(at, _)| *at))
    }

    /// The same, in the order of revisions.
    fn read_on(
        &mut self,
        view: &HistoryView,
        keys: &KeyFilter,
        window: RevisionRange,
    ) -> Result<Option<RevisionPair>, Error> {
        let passes = keys.test();
        let last = view.changes_in_order(window, self.newest_first, STEP_VERSIONS, &mut |at, key| {
            if keys.range.contains(key) && passes(key) {
                self.found.push(at, key);
            }
        })?;
        let saved = self.found.places.len() * self.walk_cost / VERSIONS_MAX;
        self.credit = (self.credit + saved).saturating_sub(STEP_VERSIONS).min(self.walk_cost);
        Ok(last)
    }

    /// `None` if the version is no longer kept, or not wanted.
    fn change(&self, view: &HistoryView, key: Bytes, at: RevisionPair) -> Result<Option<pb::Change>, Error> {
        // A deletion is mostly its key's newest version.
        let newest = view.get(&key, if self.deletions_only { RevisionPair::last_of(view.current()) } else { at })?;
        let (version, is_made_again) = match newest {
            Some(later) if later.place() > at => {
                (view.get(&key, at)?, self.repeated_deletion(view, &later)? != Some(at))
            }
            newest => (newest, false),
        };
        let is_wanted =
            |version: &PastVersion| version.place() == at && (version.is_deletion() || !self.deletions_only);
        let Some(version) = version.filter(is_wanted) else { return Ok(None) };
        if self.repeated_deletion(view, &version)?.is_some() {
            return Ok(None);
        }

        let side = |version: Option<&PastVersion>| {
            if self.keys_only {
                Ok(ChangeSide::without_value(version))
            } else {
                self.on_unreadable.fetch(view, version)
            }
        };
        let previous = view.get(&key, RevisionPair::last_of(Revision(at.main.0 - 1)))?;
        let moment = Some(moment(view, at.main)?);
        // The previous value may be a delta from this one.
        let after = side(Some(&version))?;
        let change = self.on_unreadable.change(key, [side(previous.as_ref())?, after]);
        Ok(change.map(|change| pb::Change { moment, is_made_again, ..change }))
    }

    /// The deletion that this version repeats. A replica stores one at the end of a hole, for the watches from there.
    fn repeated_deletion(&self, view: &HistoryView, version: &PastVersion) -> Result<Option<RevisionPair>, Error> {
        if !version.is_deletion() {
            return Ok(None);
        }
        let main = version.place().main.0;
        let Some(hole) = self.holes.iter().find(|hole| hole.first < main && main <= hole.last) else { return Ok(None) };

        match view.get(version.key(), RevisionPair::last_of(Revision(main - 1)))? {
            Some(previous) if previous.is_deletion() && previous.place().main.0 >= hole.first => {
                Ok(Some(previous.place()))
            }
            _ => Ok(None),
        }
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
        if self.found.places.is_empty() {
            self.found = FoundChanges::default();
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
        for _ in 0..CHUNK_KEYS.min(self.found.places.len()) {
            let Some((at, key)) = self.found.pop(view)? else { continue };
            let Some(change) = self.change(view, key, at)? else { continue };
            chunk.push(change, permit)?;
            self.left -= 1;
            if self.left == 0 || chunk.bytes >= CHUNK_BYTES {
                break;
            }
        }
        Ok(Some(chunk.changes))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use storage::fs::RealFs;
    use storage::{DeleteRange, Environment, Keyspace, Op, Options, Put, PutLease, PutValue};
    use storage::{SystemClock, SystemEntropy, Txn};

    use super::*;

    const OWN: [&str; 5] = ["services/specs/shop/a", "namespaces/shop", "a.io/ws/shop/a", "pods/shop/b", "pods/shop/a"];

    /// A walk asks its permit for each version that it passes, and for each seek.
    #[derive(Default)]
    struct StepCount(AtomicUsize);

    impl ReadPermit for StepCount {
        fn go_on(&self, _: usize) -> Result<(), Error> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Ok(())
        }
    }

    fn open(directory: &tempfile::TempDir) -> Keyspace {
        let environment =
            Environment { fs: Arc::new(RealFs), clock: Arc::new(SystemClock::new()), entropy: Arc::new(SystemEntropy) };
        Keyspace::open(directory.path(), Options::standard(), environment).unwrap()
    }

    fn key(path: &str) -> Key {
        Key::new(format!("/r/{path}")).unwrap()
    }

    fn put(keyspace: &Keyspace, paths: impl Iterator<Item = String>) {
        let put = |path: String| {
            Op::Put(Put { key: key(&path), value: PutValue::Set("v".into()), lease: PutLease::Detach, prev_kv: false })
        };
        keyspace.txn(Txn { success: paths.map(put).collect(), ..Txn::default() }).wait().unwrap();
    }

    /// The namespace's keys in the order of an answer, the answer's chunks, and its steps.
    fn run(keyspace: &Keyspace, mut walk: impl ChangeChunks, keys: &KeyFilter) -> (Vec<String>, usize, usize) {
        let steps = StepCount::default();
        let mut chunks = Vec::new();
        while let Some(chunk) = walk.next(&keyspace.history(), keys, &steps).unwrap() {
            chunks.push(chunk);
        }
        let paths = chunks.iter().flatten().map(|change| String::from_utf8_lossy(&change.key).replace("/r/", ""));
        (paths.filter(|path| OWN.contains(&path.as_str())).collect(), chunks.len(), steps.0.into_inner())
    }

    #[test]
    fn long_keys_fill_chunks_and_the_held_keys_without_a_loss() {
        let directory = tempfile::tempdir().unwrap();
        let keyspace = open(&directory);
        let paths = Vec::from_iter((0..400).map(|nth| format!("{nth:03}{}", "x".repeat(nth * 20))));
        paths.chunks(100).for_each(|some| put(&keyspace, some.iter().cloned()));
        keyspace.flush().unwrap();
        let written = keyspace.revision();
        let deletion = DeleteRange { range: KeyRange::prefix(key("")), prev_kv: false };
        keyspace.txn(Txn { success: vec![Op::DeleteRange(deletion)], ..Txn::default() }).wait().unwrap();

        let keys = KeyFilter::new(KeyRange::prefix(key("")), Bytes::new(), b"");
        let check = |walk: &mut dyn ChangeChunks| {
            let mut found = Vec::new();
            while let Some(chunk) = walk.next(&keyspace.history(), &keys, &StepCount::default()).unwrap() {
                found.extend(chunk.into_iter().map(|change| change.key));
            }
            assert!(found.into_iter().eq(paths.iter().map(|path| key(path).bytes().clone())));
        };
        check(&mut KeyWalk::new(
            &keys,
            written,
            WalkKind::Range { keys_only: false, with_deleted: false, on_unreadable: OnUnreadable::Fail },
        ));
        for in_order in [false, true] {
            let request = pb::VersionsRequest { in_order, ..Default::default() };
            check(&mut VersionWalk::new(&request, written));
            check(&mut VersionWalk::new(&pb::VersionsRequest { deletions_only: true, ..request }, keyspace.revision()));
        }
    }

    #[test]
    fn the_differences_of_living_keys_leave_the_deleted_ones_out() {
        let directory = tempfile::tempdir().unwrap();
        let keyspace = open(&directory);
        put(&keyspace, ["pods/shop/a", "pods/shop/b"].map(str::to_owned).into_iter());
        let older = keyspace.revision();
        put(&keyspace, ["pods/shop/a".to_owned()].into_iter());
        keyspace
            .delete_range(DeleteRange { range: KeyRange::single(key("pods/shop/b")), prev_kv: false })
            .wait()
            .unwrap();

        let keys = KeyFilter::new(KeyRange::all(), Bytes::new(), b"");
        for (living_only, expected) in [(false, &["pods/shop/a", "pods/shop/b"][..]), (true, &["pods/shop/a"])] {
            let kind =
                WalkKind::Differences { older, backwards: false, living_only, on_unreadable: OnUnreadable::Fail };
            assert_eq!(run(&keyspace, KeyWalk::new(&keys, keyspace.revision(), kind), &keys).0, expected);
        }
    }

    #[test]
    fn a_search_finds_sparse_keys_in_the_file_and_in_memory_in_few_steps() {
        let directory = tempfile::tempdir().unwrap();
        let keyspace = open(&directory);
        let fill = |folder: &str| {
            for thousand in 0..20 {
                put(&keyspace, (0..1000).map(|nth| format!("{folder}/{thousand:02}{nth:03}")));
            }
        };
        fill("b");
        put(&keyspace, ["a.io/ws/shop/a", "pods/shop/a"].map(str::to_owned).into_iter());
        keyspace.flush().unwrap();
        fill("o");
        put(&keyspace, ["namespaces/shop", "pods/shop/b", "services/specs/shop/a"].map(str::to_owned).into_iter());
        keyspace
            .delete_range(DeleteRange { range: KeyRange::single(key("pods/shop/a")), prev_kv: false })
            .wait()
            .unwrap();

        let keys = KeyFilter::new(KeyRange::prefix(key("")), "/shop".into(), b"");
        let kind = WalkKind::Range { keys_only: true, with_deleted: true, on_unreadable: OnUnreadable::Fail };
        let mut expected = OWN;
        expected.sort_unstable();
        for _ in 0..2 {
            let (found, chunks, _) = run(&keyspace, KeyWalk::new(&keys, keyspace.revision(), kind), &keys);
            assert_eq!(found, expected);
            assert!(chunks < 12, "{chunks}");
            let (first, ..) = run(&keyspace, KeyWalk::new(&keys, keyspace.revision(), kind).with_limit(3), &keys);
            assert!(first.iter().eq(expected.iter().take(3)), "{first:?}");
            keyspace.flush().unwrap();
        }
    }

    #[test]
    fn the_work_for_a_namespace_does_not_grow_with_the_store() {
        let directory = tempfile::tempdir().unwrap();
        let keyspace = open(&directory);
        OWN.iter().for_each(|path| put(&keyspace, [(*path).to_owned()].into_iter()));
        let deletion = DeleteRange { range: KeyRange::single(key("a.io/ws/shop/a")), prev_kv: false };
        keyspace.txn(Txn { success: vec![Op::DeleteRange(deletion)], ..Txn::default() }).wait().unwrap();
        put(&keyspace, ["health", "a.io/x", "nodes/shop"].map(str::to_owned).into_iter());

        let keys = KeyFilter::new(KeyRange::prefix(key("")), "/shop".into(), b"/r/namespaces/shop");
        let work_with = |others: std::ops::Range<usize>| {
            for start in ["namespaces/shop-", "nodes/n", "pods/a/", "pods/shop-2/", "pods/shops/"] {
                put(&keyspace, others.clone().map(|nth| format!("{start}{nth:04}")));
            }
            let now = keyspace.revision();
            let request = pb::VersionsRequest { newest_first: true, ..Default::default() };
            let (mut changed, _, steps) = run(&keyspace, VersionWalk::new(&request, now), &keys);
            changed.reverse();
            assert_eq!(changed, [&OWN[..], &["a.io/ws/shop/a"]].concat());

            let kind = WalkKind::Range { keys_only: true, with_deleted: true, on_unreadable: OnUnreadable::Fail };
            let (known, chunks, _) = run(&keyspace, KeyWalk::new(&keys, now, kind), &keys);
            assert_eq!(known.len(), OWN.len());
            keyspace.flush().unwrap();
            (steps, chunks)
        };

        let (small_steps, _) = work_with(0..10);
        let (steps, chunks) = work_with(10..3000);
        assert_eq!(steps, small_steps);
        assert!(chunks < 10, "{chunks}");
    }
}
