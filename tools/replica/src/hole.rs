//! Brings a replica up to a new snapshot, after an absence that is too long for a watch.
//!
//! Revisions that the source has compacted meanwhile are a *hole*. The snapshot has the last put of each key that
//! survived them, and the replica adds a deletion for each key that did not. So its state at the end of the hole is
//! exact, and its earlier history stays. The snapshot also has the deletions of the hole's last revision. They are
//! stored too, because a watch from there delivers them, but the history leaves out one that repeats a deletion.
//!
//! The states on the way never existed. So the running replica only fetches and checks the snapshot, and the next start
//! applies it before it serves. The file stays until then, and a start that is cut off is continued by the next one.

use std::collections::{HashSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use storage::dir::Entry;
use storage::fs::{FileSystem, RealFs};
use storage::{
    Bytes, Change, ChangeKind, Error, HistoryView, Key, KeyRange, KeyValue, Keyspace, LARGE_COMMAND_BYTES_MAX, Pending,
    RangeEnd, Revision, RevisionPair, SnapshotFile, SourceChange, SourceRecord, block_on,
};
use tracing::{info, warn};

use crate::at_low_priority;
use crate::downloads::DownloadTurns;
use crate::feed::bytes_of;
use crate::interruption::Interruption;
use crate::replica::EtcdReplica;
use crate::source::{Download, Source};

/// The limits of the records that are queued in the store together.
const QUEUED_RECORDS: usize = 4096;
const QUEUED_BYTES: usize = 16 << 20;
/// The most bytes that a change takes in a record, beside its key and its value.
const DELETION_BYTES: usize = 16;
const PUT_BYTES: usize = 48;
/// The replica's keys that are read in one step.
const STEP_KEYS: usize = 4096;

impl EtcdReplica {
    /// Leaves a snapshot for the next start, if it continues the replica's data.
    pub(crate) async fn fetch_snapshot(
        self: &Arc<Self>,
        source: &Arc<Source>,
        downloads: &mut DownloadTurns,
    ) -> Result<(), Interruption> {
        self.check_same_life(source).await?;
        if source.auth_status().await?.enabled {
            self.require_logins().await;
        }
        let (Download { snapshot, path }, spool) =
            downloads.download_with_spool(&self.settings, source, &self.dir).await?;

        let replica = Arc::clone(self);
        at_low_priority(move || {
            let view = replica.keyspace.history();
            let deleted = deleted_keys(&snapshot, &view)?;
            // Without a hole, the snapshot has every deletion.
            let has_lost_keys = !deleted.is_empty() && snapshot.info().compacted <= view.current();
            if has_lost_keys || !continues(&snapshot, &view)? {
                let sign = format!("its snapshot contradicts the replica at revision {}", view.current());
                return Err(Interruption::diverged(sign));
            }
            if largest_record_bytes(&snapshot, &view, &deleted)? > LARGE_COMMAND_BYTES_MAX {
                let limit = text::size::text(LARGE_COMMAND_BYTES_MAX as u64);
                return Err(Interruption::Final(format!("one revision, or the deletions of a hole, exceed {limit}")));
            }
            let kept = Entry::SourceSnapshot.path(&replica.dir);
            let renamed = path.persist(&kept).map_err(|error| error.error).and_then(|()| RealFs.sync_dir(&replica.dir));
            renamed.map_err(|error| Error::io(format!("write {}", kept.display()), &error))?;
            spool.leave_for_start();
            Ok(())
        })
        .await
    }

    /// Applies the snapshot that `fetch_snapshot` has left. False if there is none. Blocks. The error is one line.
    pub(crate) fn apply_snapshot(&self) -> Result<bool, String> {
        let path = Entry::SourceSnapshot.path(&self.dir);
        if !path.exists() {
            return Ok(false);
        }

        let revision = self.keyspace.revision();
        match SnapshotFile::open(&RealFs, &path, false) {
            Err(error) if !self.file.lock().holes.iter().any(|(first, last)| (*first..*last).contains(&revision.0)) => {
                warn!(%error, "discards a snapshot of etcd that cannot be read");
            }
            opened => opened
                .and_then(|snapshot| self.bridge_hole(&snapshot))
                .map_err(|error| format!("cannot apply {}: {}", path.display(), Interruption::from(error)))?,
        }
        // If a crash brought the file back, it would replace newer users.
        let removed = RealFs.remove(&path).and_then(|()| RealFs.sync_dir(&self.dir));
        removed.map(|()| true).map_err(|error| format!("cannot remove {}: {error}", path.display()))
    }

    fn bridge_hole(&self, snapshot: &SnapshotFile) -> Result<(), Error> {
        let keyspace = &self.keyspace;
        let own = keyspace.revision();
        let last = snapshot.info().compacted;
        let oldest_retained = keyspace.server().uneven_history().oldest_retained();
        // An earlier start may have recorded the hole, and may have applied a part of it.
        self.change_file(|file| {
            if own < last && file.holes.last().is_none_or(|(_, end)| *end < last.0) {
                file.holes.retain(|(_, end)| *end >= oldest_retained.0);
                file.holes.push((own.next().0, last.0));
            }
        })?;

        let server = keyspace.server();
        server.replicate(SourceRecord::Access(snapshot.access().into())).wait()?;
        let leases = snapshot.leases().iter().map(|lease| (lease.id, lease.ttl)).collect();
        server.replicate(SourceRecord::Leases(leases, Vec::new())).wait()?;

        let deleted = deleted_keys(snapshot, &keyspace.history())?;
        let mut copier = Copier {
            keyspace,
            previous: own,
            revision: own.next(),
            changes: Vec::new(),
            deleted,
            queued: VecDeque::new(),
            queued_bytes: 0,
        };
        snapshot.each_change(|change| if change.at.main > own { copier.add(&change) } else { Ok(()) })?;
        copier.finish(snapshot.info().revision)?;
        if self.file.lock().holes.last().is_some_and(|(_, end)| *end == last.0) {
            block_on(self.compact(last))?;
        }

        let revision = keyspace.revision();
        if own < last {
            warn!(%revision, after = %own, %last, "applied a snapshot of etcd; the history has a hole up to `last`");
        } else {
            info!(%revision, "applied a snapshot of etcd");
        }
        Ok(())
    }
}

/// True if the source may have had the replica's state: the snapshot agrees with each key that it has from that time.
fn continues(snapshot: &SnapshotFile, view: &HistoryView) -> Result<bool, Error> {
    let own = view.current();
    // etcd may still have versions that it is compacting, so only the last one of a key up to `own` counts.
    let mut differing = HashSet::new();
    let mut lacks_key = false;
    snapshot.each_change(|change| {
        let is_later = change.at.main > own;
        let created = if let ChangeKind::Put { create, .. } = change.kind { Some(create) } else { None };
        if is_later && created.is_none_or(|create| create > own) {
            return Ok(());
        }

        let living = view.get(&change.key, RevisionPair::MAX)?.filter(|found| !found.is_deletion());
        if is_later {
            let own = living.map(|found| found.without_value());
            let precedes = |own: KeyValue, later: KeyValue| {
                own.create_revision == later.create_revision && own.version < later.version
            };
            lacks_key |= !own.zip(change.key_value()).is_some_and(|(own, later)| precedes(own, later));
        } else if living.map(|found| view.fetch(&found)).transpose()? == change.key_value() {
            differing.remove(change.key.as_ref());
        } else {
            differing.insert(change.key.to_vec());
        }
        Ok(())
    })?;
    Ok(differing.is_empty() && !lacks_key)
}

/// An upper bound for the largest record that applying the snapshot logs.
fn largest_record_bytes(snapshot: &SnapshotFile, view: &HistoryView, deleted: &[Bytes]) -> Result<usize, Error> {
    let mut revision = (Revision(0), 0);
    let mut largest = 0;
    snapshot.each_change(|change| {
        let earlier = if change.at.main == revision.0 { revision.1 } else { 0 };
        revision = (
            change.at.main,
            earlier + bytes_of(&(&change).into()) + if change.is_tombstone() { DELETION_BYTES } else { PUT_BYTES },
        );
        if change.at.main > view.current() {
            largest = largest.max(revision.1);
        }
        Ok(())
    })?;
    Ok(largest + deleted.iter().map(|key| key.len() + DELETION_BYTES).sum::<usize>())
}

/// The replica's keys whose puts the source has compacted. A key that was created again has another create revision.
fn deleted_keys(snapshot: &SnapshotFile, view: &HistoryView) -> Result<Vec<Bytes>, Error> {
    let hasher = RandomState::new();
    let mut known = HashSet::new();
    snapshot.each_change(|change| {
        if let ChangeKind::Put { create, .. } = change.kind {
            known.insert((hasher.hash_one(&change.key), create.0));
        }
        Ok(())
    })?;

    let mut deleted = Vec::new();
    let mut next = Some(KeyRange::all().start.bytes().clone());
    while let Some(start) = next {
        let range = KeyRange { start: Key::new(start)?, end: RangeEnd::Open };
        let found;
        (found, next) = view.scan(&range, view.current(), STEP_KEYS)?;
        for living in found.iter().filter(|found| !found.is_deletion()) {
            let key = hasher.hash_one(living.key());
            if !known.contains(&(key, living.without_value().create_revision)) {
                deleted.push(Bytes::copy_from_slice(living.key()));
            }
        }
    }
    Ok(deleted)
}

/// Logs the changes of a snapshot, one record for each revision.
struct Copier<'a> {
    keyspace: &'a Keyspace,
    /// The revision of the last record.
    previous: Revision,
    /// The revision that is being gathered, and its changes so far.
    revision: Revision,
    changes: Vec<SourceChange>,
    /// The keys that the first record deletes.
    deleted: Vec<Bytes>,
    /// The unanswered records, with their bytes.
    queued: VecDeque<(Pending<bool>, usize)>,
    queued_bytes: usize,
}

impl Copier<'_> {
    fn add(&mut self, change: &Change) -> Result<(), Error> {
        if change.at.main > self.revision {
            self.queue_revision()?;
            self.revision = change.at.main;
        }
        self.changes.push(change.into());
        Ok(())
    }

    fn queue_revision(&mut self) -> Result<(), Error> {
        let mut changes = std::mem::take(&mut self.changes);
        if !self.deleted.is_empty() {
            // The hash covers the sub-revisions of the snapshot's changes, so the deletions follow them.
            let first_sub = changes.last().map_or(0, |last| last.sub + 1);
            let changed: HashSet<Bytes> = changes.iter().map(|change| change.key.clone()).collect();
            let deleted = self.deleted.drain(..).filter(|key| !changed.contains(key));
            changes.extend(deleted.zip(first_sub..).map(|(key, sub)| SourceChange { key, sub, put: None }));
        }

        let bytes = changes.iter().map(bytes_of).sum();
        // After a refusal, the store takes none of the later records.
        let record = SourceRecord::Copied(self.previous.0, self.revision.0, changes);
        self.queued.push_back((self.keyspace.server().replicate(record), bytes));
        self.queued_bytes += bytes;
        self.previous = self.revision;
        while self.queued.len() > QUEUED_RECORDS || self.queued_bytes > QUEUED_BYTES {
            self.await_oldest()?;
        }
        Ok(())
    }

    fn await_oldest(&mut self) -> Result<(), Error> {
        let Some((outcome, bytes)) = self.queued.pop_front() else { return Ok(()) };
        self.queued_bytes -= bytes;
        let is_taken = outcome.wait()?;
        assert!(is_taken, "nothing else writes during a start");
        Ok(())
    }

    /// Raises the revision to the snapshot's, whose changes may all be compacted.
    fn finish(mut self, revision: Revision) -> Result<(), Error> {
        if self.revision <= revision {
            self.queue_revision()?;
        }
        if self.previous < revision {
            self.revision = revision;
            self.queue_revision()?;
        }
        while !self.queued.is_empty() {
            self.await_oldest()?;
        }
        Ok(())
    }
}
