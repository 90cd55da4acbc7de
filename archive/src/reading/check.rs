//! Reads a whole backup, and compares its parts with each other and with a real restore.

use std::collections::HashMap;

use storage::{Change, Environment, Key, KeyRange, KeyValue, Keyspace, Options, Revision, SnapshotFile};

use super::chain::Chain;
use super::choice::{Moment, RestoreRequest};
use super::download::{Progress, Reader, RestorePlan};
use super::import::{KeyHash, key_hash};
use crate::catalog::{Catalog, LineObjects};
use crate::error::ArchiveError;
use crate::format::incremental::Piece;
use crate::format::name::ObjectName;
use crate::format::point::Point;
use crate::format::timeline::LineId;

const SCAN_KEYS: usize = 1024;

/// The findings about one line.
#[derive(Clone, Debug, Default)]
pub struct CheckReport {
    /// One line for each damaged object, hole or difference.
    pub faults: Vec<String>,
    /// The fulls that were compared with the pieces that lead to them.
    pub compared_fulls: usize,
    /// The end of the trial restore, and its number of keys; `None` if it failed.
    pub restored: Option<(Point, u64)>,
}

/// The findings about one line, and the circumstances of its trial restore.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct LineCheck {
    /// The findings.
    pub report: CheckReport,
    /// The bytes of the temporary files of that restore, and of its data directory.
    pub restore_bytes: (u64, u64),
    /// True if the server has pruned even the newest state that was listed.
    pub is_outdated: bool,
}

/// A hash of each living key with its value and numbers. Memory: about 50 bytes per key.
#[derive(Default, PartialEq, Eq)]
struct KeySums(HashMap<KeyHash, u64>);

impl KeySums {
    fn of_full(snapshot: &SnapshotFile) -> Result<KeySums, storage::Error> {
        let mut sums = KeySums::default();
        snapshot.each_change(|change| {
            sums.apply(&change);
            Ok(())
        })?;
        Ok(sums)
    }

    /// Leases may expire meanwhile, so it reads at a revision.
    fn of_keyspace(keyspace: &Keyspace, revision: Revision) -> Result<KeySums, storage::Error> {
        let mut sums = KeySums::default();
        let mut range = KeyRange::all();
        loop {
            let view = keyspace.history();
            let (found, next) = view.scan(&range, revision, SCAN_KEYS)?;
            for version in found.iter().filter(|version| !version.is_deletion()) {
                sums.put(&view.fetch(version)?);
            }
            let Some(next) = next else { return Ok(sums) };
            range.start = Key::new(next)?;
        }
    }

    fn apply(&mut self, change: &Change) {
        match change.key_value() {
            Some(kv) => self.put(&kv),
            None => _ = self.0.remove(&key_hash(&change.key)),
        }
    }

    fn put(&mut self, kv: &KeyValue) {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&[kv.create_revision, kv.mod_revision, kv.version, kv.lease].map(i64::to_le_bytes).concat());
        let hash = hasher.update(&kv.value).finalize();
        self.0.insert(key_hash(&kv.key), u64::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash is longer")));
    }
}

/// Reads every object of a line. Each full must equal the full before it with the pieces between them. The newest state
/// is then restored into a temporary directory, verified and compared. Errors: `Bucket`, `Storage`, `Refused`.
pub fn check_line(
    reader: &Reader<'_>,
    catalog: &Catalog,
    line: &LineObjects,
    environment: &Environment,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<LineCheck, ArchiveError> {
    let mut walk = LineWalk::default();
    walk.report.faults.extend(line.holes().iter().map(|hole| format!("there is a hole {hole}")));
    if catalog.lacks_full_of(line) {
        walk.report.faults.push(format!("the line {} has pieces, but no full to restore them with", line.id));
    }
    let mut pruned = PrunedPart { reader, catalog, oldest_full: None };
    let mut pieces = reader.pieces(line.pieces());
    for object in &line.objects {
        let name = &object.name;
        let taken = if name.is_full() {
            reader.full(name, progress).and_then(|snapshot| walk.take_full(name, &snapshot))
        } else {
            progress(Progress::Downloaded(object.bytes));
            pieces.next().map_or(Ok(()), |(_, piece)| walk.take_piece(name, piece?))
        };
        if taken.as_ref().is_err_and(ArchiveError::concerns_one_object) && pruned.includes(name)? {
            walk.state = None;
        } else {
            walk.note(taken)?;
        }
    }

    let mut is_outdated = false;
    if let Some(newest) = line.fulls().next_back() {
        let tried = walk.try_restore(reader, catalog, line.id, environment);
        is_outdated = tried.is_err() && pruned.includes(&newest.name)?;
        walk.note(if is_outdated { Ok(()) } else { tried })?;
    }
    Ok(LineCheck { report: walk.report, restore_bytes: walk.restore_bytes, is_outdated })
}

/// The objects that a server has pruned since they were listed.
struct PrunedPart<'a> {
    reader: &'a Reader<'a>,
    catalog: &'a Catalog,
    oldest_full: Option<ObjectName>,
}

impl PrunedPart<'_> {
    fn includes(&mut self, name: &ObjectName) -> Result<bool, ArchiveError> {
        if self.oldest_full.is_none_or(|oldest| oldest <= *name) {
            self.oldest_full = self.reader.bucket.fulls(name.line)?.first().map(|full| full.name);
        }
        // A server prunes all of a line only if that line is no longer current.
        let had_full = self.catalog.line(name.line).is_some_and(|line| line.fulls().next().is_some());
        Ok(self.oldest_full.map_or(had_full && !self.catalog.ownership.is_current(name.line), |oldest| *name < oldest))
    }
}

#[derive(Default)]
struct LineWalk {
    report: CheckReport,
    restore_bytes: (u64, u64),
    /// The state after the objects so far; `None` before the first sound full.
    state: Option<(Chain, KeySums)>,
}

impl LineWalk {
    /// Keeps the fault of an object, and passes other errors on.
    fn note(&mut self, outcome: Result<(), ArchiveError>) -> Result<(), ArchiveError> {
        match outcome {
            Err(error) if error.concerns_one_object() => {
                let fault = error.to_string();
                if !self.report.faults.contains(&fault) {
                    self.report.faults.push(fault);
                }
                Ok(())
            }
            other => other,
        }
    }

    fn take_full(&mut self, name: &ObjectName, snapshot: &SnapshotFile) -> Result<(), ArchiveError> {
        let sums = KeySums::of_full(snapshot)?;
        let earlier = self.state.take().filter(|(chain, _)| chain.end.revision == name.end.revision);
        self.report.compared_fulls += usize::from(earlier.is_some());
        let differs = earlier.is_some_and(|(_, expected)| expected != sums);
        self.state = Some((Chain::of_full(name, snapshot), sums));
        if differs { Err(ArchiveError::damaged(name, "it differs from the objects that lead to it")) } else { Ok(()) }
    }

    fn take_piece(&mut self, name: &ObjectName, mut piece: Piece) -> Result<(), ArchiveError> {
        if let Some((chain, sums)) = self.state.as_mut().filter(|(chain, _)| name.continues(chain.end)) {
            chain.join(name, &mut piece, Moment::Newest)?;
            piece.changes.iter().for_each(|change| sums.apply(change));
        }
        Ok(())
    }

    fn try_restore(
        &mut self,
        reader: &Reader<'_>,
        catalog: &Catalog,
        line: LineId,
        environment: &Environment,
    ) -> Result<(), ArchiveError> {
        let choice = RestoreRequest { line: Some(line), ..RestoreRequest::default() };
        let plan = RestorePlan::of(reader.bucket, catalog, &choice)?;
        let download = reader.download_planned(catalog, &plan, &|_| true, &mut |_| {})?;
        let place = reader.temporary_directory()?;
        let dir = place.path().join("data");
        let restored = download.restore(&dir, 0, environment, &mut |_| {})?;
        let mut options = Options::for_directory(environment.fs.as_ref(), &dir);
        options.ballast_bytes = 0;
        options.quota_bytes = None;
        let keyspace = Keyspace::open(&dir, options, environment.clone())?;
        keyspace.verify()?;
        let found = KeySums::of_keyspace(&keyspace, restored.revision)?;
        keyspace.close()?;
        if self.state.as_ref().is_none_or(|(_, expected)| *expected != found) {
            return Err(ArchiveError::damaged(format!("the line {line}"), "its restored keys differ from its objects"));
        }
        self.restore_bytes = (plan.bytes, restored.import.size_bytes);
        self.report.restored = Some((download.end(), restored.import.keys));
        Ok(())
    }
}
