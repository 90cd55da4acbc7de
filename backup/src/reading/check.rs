//! Reads a whole backup, and compares its parts with each other and with a real restore.

use std::collections::HashMap;

use storage::{Change, Key, KeyRange, KeyValue, Keyspace, Options, Revision, SnapshotFile};
use twox_hash::XxHash3_128;

use super::chain::Chain;
use super::choice::{Moment, RestoreRequest};
use super::download::{Progress, Reader, RestorePlan};
use super::import::{KeyHash, key_hash};
use super::nameless_fs::TemporaryStore;
use crate::catalog::{Catalog, TimelineObjects};
use crate::error::BackupError;
use crate::format::incremental::Incremental;
use crate::format::name::ObjectName;
use crate::format::point::Point;
use crate::format::timeline::TimelineId;

const SCAN_KEYS: usize = 1024;

/// The findings about one timeline.
#[derive(Clone, Debug, Default)]
pub struct CheckReport {
    /// One message for each corrupt object, hole or mismatch.
    pub faults: Vec<String>,
    /// The full snapshots that were compared with the incrementals that lead to them.
    pub compared_fulls: usize,
    /// The end of the trial restore, and its number of keys; `None` if it failed.
    pub restored: Option<(Point, u64)>,
}

/// The findings about one timeline, and the circumstances of its trial restore.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TimelineCheck {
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
    fn of_full_snapshot(snapshot: &SnapshotFile) -> Result<KeySums, storage::Error> {
        let mut sums = KeySums::default();
        snapshot.each_change(|change| {
            sums.apply(&change);
            Ok(())
        })?;
        Ok(sums)
    }

    fn apply(&mut self, change: &Change) {
        match change.key_value() {
            Some(kv) => _ = self.0.insert(key_hash(&kv.key), hash_of(&kv)),
            None => _ = self.0.remove(&key_hash(&change.key)),
        }
    }

    fn total(&self) -> u64 {
        self.0.values().copied().fold(0, u64::wrapping_add)
    }

    /// The `total` of the keys in a keyspace. Leases may expire meanwhile, so it reads at a revision.
    fn total_of(keyspace: &Keyspace, revision: Revision) -> Result<u64, storage::Error> {
        let mut total = 0_u64;
        let mut range = KeyRange::all();
        loop {
            let view = keyspace.history();
            let (found, next) = view.scan(&range, revision, SCAN_KEYS)?;
            for version in found.iter().filter(|version| !version.is_deletion()) {
                total = total.wrapping_add(hash_of(&view.fetch(version)?));
            }
            let Some(next) = next else { return Ok(total) };
            range.start = Key::new(next)?;
        }
    }
}

fn hash_of(kv: &KeyValue) -> u64 {
    let numbers = [kv.create_revision, kv.mod_revision, kv.version, kv.lease].map(i64::to_le_bytes);
    let parts =
        [&kv.key[..], numbers.as_flattened(), &kv.value[..]].map(|part| XxHash3_128::oneshot(part).to_le_bytes());
    let hash = XxHash3_128::oneshot(parts.as_flattened()).to_le_bytes();
    u64::from_le_bytes(*hash.first_chunk().expect("a hash is longer"))
}

/// Checks a timeline by reading every object. Each full snapshot must equal the previous one plus the incrementals
/// between them. The newest state is then restored into a temporary store, verified and compared. Errors: `Bucket`,
/// `Storage`, `Refused`.
pub fn check_timeline(
    reader: &Reader<'_>,
    catalog: &Catalog,
    timeline: &TimelineObjects,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<TimelineCheck, BackupError> {
    let mut walk = TimelineWalk::default();
    walk.report.faults.extend(timeline.holes().iter().map(|hole| format!("there is a hole {hole}")));
    if catalog.lacks_full_snapshot_of(timeline) {
        walk.report.faults.push(format!("the line {} has pieces, but no full to restore them with", timeline.id));
    }
    let mut pruned = PrunedPart { reader, catalog, oldest_full_snapshot: None };
    let mut incrementals = reader.incrementals(timeline.incrementals());
    for object in &timeline.objects {
        let name = &object.name;
        let checked = if name.is_full() {
            // Only one full snapshot takes temporary space at a time.
            walk.last_full_snapshot = None;
            let downloaded = reader.full_snapshot(object, object.bytes, progress);
            downloaded.and_then(|snapshot| walk.check_full_snapshot(name, snapshot))
        } else {
            progress(Progress::Downloaded(object.bytes));
            incrementals.next().map_or(Ok(()), |(_, incremental)| walk.check_incremental(name, incremental?))
        };
        if checked.as_ref().is_err_and(BackupError::concerns_one_object) && pruned.includes(name)? {
            walk.state = None;
        } else {
            walk.record_fault(checked)?;
        }
    }

    let mut is_outdated = false;
    if let Some(newest) = timeline.fulls().next_back() {
        let tried = walk.try_restore(reader, catalog, timeline.id);
        is_outdated = tried.is_err() && pruned.includes(&newest.name)?;
        walk.record_fault(if is_outdated { Ok(()) } else { tried })?;
    }
    Ok(TimelineCheck { report: walk.report, restore_bytes: walk.restore_bytes, is_outdated })
}

/// The objects that a server has pruned since they were listed.
struct PrunedPart<'a> {
    reader: &'a Reader<'a>,
    catalog: &'a Catalog,
    oldest_full_snapshot: Option<ObjectName>,
}

impl PrunedPart<'_> {
    fn includes(&mut self, name: &ObjectName) -> Result<bool, BackupError> {
        if self.oldest_full_snapshot.is_none_or(|oldest| oldest <= *name) {
            self.oldest_full_snapshot =
                self.reader.bucket.fulls(name.timeline)?.first().map(|full_snapshot| full_snapshot.name);
        }
        // A server prunes all of a timeline only if that timeline is no longer current.
        let had_full_snapshot =
            self.catalog.timeline(name.timeline).is_some_and(|timeline| timeline.fulls().next().is_some());
        Ok(self
            .oldest_full_snapshot
            .map_or(had_full_snapshot && !self.catalog.ownership.is_current(name.timeline), |oldest| *name < oldest))
    }
}

#[derive(Default)]
struct TimelineWalk {
    report: CheckReport,
    restore_bytes: (u64, u64),
    /// The state after the objects so far; `None` before the first intact full snapshot.
    state: Option<(Chain, KeySums)>,
    /// The trial restore need not download it again.
    last_full_snapshot: Option<(ObjectName, SnapshotFile)>,
}

impl TimelineWalk {
    /// Keeps the fault of an object, and passes other errors on.
    fn record_fault(&mut self, outcome: Result<(), BackupError>) -> Result<(), BackupError> {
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

    fn check_full_snapshot(&mut self, name: &ObjectName, snapshot: SnapshotFile) -> Result<(), BackupError> {
        let sums = KeySums::of_full_snapshot(&snapshot)?;
        let earlier = self.state.take().filter(|(chain, _)| chain.end.revision == name.end.revision);
        self.report.compared_fulls += usize::from(earlier.is_some());
        let differs = earlier.is_some_and(|(_, expected)| expected != sums);
        self.state = Some((Chain::of_full_snapshot(name, &snapshot), sums));
        self.last_full_snapshot = Some((*name, snapshot));
        if differs { Err(BackupError::corrupt(name, "it differs from the objects that lead to it")) } else { Ok(()) }
    }

    fn check_incremental(&mut self, name: &ObjectName, mut incremental: Incremental) -> Result<(), BackupError> {
        if let Some((chain, sums)) = self.state.as_mut().filter(|(chain, _)| name.continues(chain.end)) {
            chain.join(name, &mut incremental, Moment::Newest)?;
            incremental.changes.iter().for_each(|change| sums.apply(change));
        }
        Ok(())
    }

    fn try_restore(&mut self, reader: &Reader<'_>, catalog: &Catalog, timeline: TimelineId) -> Result<(), BackupError> {
        let choice = RestoreRequest { timeline: Some(timeline), ..RestoreRequest::default() };
        let plan = RestorePlan::of(reader.bucket, catalog, &choice)?;
        let download = reader.download_rest(catalog, &plan, self.last_full_snapshot.take(), &|_| true, &mut |_| {})?;
        let TemporaryStore { dir, environment } = TemporaryStore::on(reader.scratch);
        let restored =
            download.restore(&dir, 0, &environment, &mut |_| {}).map_err(|error| reader.blame_scratch(error))?;
        let mut options = Options::for_directory(environment.fs.as_ref(), &dir);
        options.ballast_bytes = 0;
        options.quota_bytes = None;
        options.caches_values = false;
        let keyspace =
            Keyspace::open(&dir, options, environment).map_err(|error| reader.blame_scratch(error.into()))?;
        keyspace.verify()?;
        let found = KeySums::total_of(&keyspace, restored.revision)?;
        keyspace.close()?;
        if self.state.as_ref().is_none_or(|(_, expected)| expected.total() != found) {
            return Err(BackupError::corrupt(
                format!("the line {timeline}"),
                "its restored keys differ from its objects",
            ));
        }
        self.restore_bytes = (plan.bytes, restored.import.size_bytes);
        self.report.restored = Some((download.end(), restored.import.keys));
        Ok(())
    }
}
