//! Brings a replica up to a new snapshot, after the source has compacted revisions that it lacks.
//!
//! Those revisions are a *hole*. The snapshot has the last put of each key that survived them, and the replica adds a
//! deletion for each key that did not. So its state at the end of the hole is exact, and its earlier history stays.
//!
//! The states on the way never existed. So the running replica only fetches and checks the snapshot, and the next start
//! applies it before it serves. The file stays until then, and a start that is cut off is continued by the next one.

use std::collections::{HashSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use storage::dir::Entry;
use storage::fs::{FileSystem, RealFs};
use storage::{
    Bytes, Change, ChangeKind, Error, HistoryView, Key, KeyRange, Keyspace, Pending, RangeEnd, Revision, RevisionPair,
    SnapshotFile, SourceChange, SourceRecord, block_on,
};
use tracing::warn;

use crate::blocking;
use crate::feed::bytes_of;
use crate::follow::DownloadTurns;
use crate::interruption::Interruption;
use crate::replica::EtcdReplica;
use crate::source::{Download, Source};

/// The limits of the records that are queued in the store together.
const QUEUED_RECORDS: usize = 4096;
const QUEUED_BYTES: usize = 16 << 20;
/// The replica's keys that are read in one step.
const STEP_KEYS: usize = 4096;

impl EtcdReplica {
    /// Leaves a snapshot for the next start, if it continues the replica's data.
    pub(crate) async fn fetch_snapshot(
        self: &Arc<Self>,
        source: &Source,
        downloads: &mut DownloadTurns,
    ) -> Result<(), Interruption> {
        self.record_needs_logins(source.auth_status().await?.enabled).await;
        let Download { snapshot, path } = downloads.download(self, source).await?;

        // etcd makes at most one revision of each entry of its Raft log. A restore begins a new log, and may skip revisions.
        let own = self.keyspace.revision();
        let new_revisions = snapshot.info().revision.0 - own.0;
        if new_revisions > source.status().await?.raft_index.try_into().unwrap_or(i64::MAX) {
            let revision = snapshot.info().revision;
            return Err(Interruption::Diverged(format!("it has skipped from revision {own} or below to {revision}")));
        }
        if snapshot.info().compacted <= own {
            return Err(Interruption::Passing("its snapshot is older than its compaction".to_owned()));
        }

        let replica = Arc::clone(self);
        blocking(move || {
            if !continues(&snapshot, &replica.keyspace.history())? {
                return Err(Interruption::Diverged(format!("its snapshot contradicts the replica at revision {own}")));
            }
            let kept = Entry::SourceSnapshot.path(&replica.dir);
            let renamed = path.persist(&kept).map_err(|error| error.error).and_then(|()| RealFs.sync_dir(&replica.dir));
            Ok(renamed.map_err(|error| Error::io(format!("write {}", kept.display()), &error))?)
        })
        .await
    }

    /// Applies the snapshot that `fetch_snapshot` has left. False if there is none. Blocks. The error is one line.
    pub(crate) fn apply_snapshot(&self) -> Result<bool, String> {
        let path = Entry::SourceSnapshot.path(&self.dir);
        if !path.exists() {
            return Ok(false);
        }

        let applied = SnapshotFile::open(&RealFs, &path, false).and_then(|snapshot| self.bridge_hole(&snapshot));
        applied.map_err(|error| format!("cannot apply {}: {}", path.display(), Interruption::from(error)))?;
        // If a crash brought the file back, it would replace newer users.
        let removed = RealFs.remove(&path).and_then(|()| RealFs.sync_dir(&self.dir));
        removed.map(|()| true).map_err(|error| format!("cannot remove {}: {error}", path.display()))
    }

    fn bridge_hole(&self, snapshot: &SnapshotFile) -> Result<(), Error> {
        let keyspace = &self.keyspace;
        let own = keyspace.revision();
        let last = snapshot.info().compacted;
        let oldest_retained = keyspace.server().uneven_history().oldest_retained();
        let mut first = own.next();
        self.change_file(|file| match file.holes.last() {
            Some((begun, end)) if *end == last.0 => first = Revision(*begun),
            _ => {
                file.holes.retain(|(_, end)| *end >= oldest_retained.0);
                file.holes.push((first.0, last.0));
            }
        })?;

        let server = keyspace.server();
        server.replicate(SourceRecord::Access(snapshot.access().into())).wait()?;
        let leases = snapshot.leases().iter().map(|lease| (lease.id, lease.ttl)).collect();
        server.replicate(SourceRecord::Leases(leases, Vec::new())).wait()?;

        // The first revision of the hole gets the deletions. An earlier start may have applied it already.
        let deleted = if own < first { deleted_keys(snapshot, &keyspace.history())? } else { Vec::new() };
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
        block_on(self.compact(last))?;

        warn!(
            %first,
            %last,
            revision = %keyspace.revision(),
            "applied a snapshot of etcd; the history has a hole at these revisions, and stays readable before it"
        );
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
            lacks_key |= living.map(|found| Revision(found.without_value().create_revision)) != created;
        } else if living.map(|found| view.fetch(&found)).transpose()? == change.key_value() {
            differing.remove(change.key.as_ref());
        } else {
            differing.insert(change.key.to_vec());
        }
        Ok(())
    })?;
    Ok(differing.is_empty() && !lacks_key)
}

/// The replica's keys whose deletion the source has compacted. A key that was created again has another create revision.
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
            if !known.contains(&(hasher.hash_one(living.key()), living.without_value().create_revision)) {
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
