//! Import: a new data directory from versions that another store has numbered.
//!
//! Until `finish` returns, the directory's identity marks it as incomplete. After a crash the server refuses such a
//! directory, and another import starts over.

use std::path::Path;

use bytes::Bytes;

use super::memtable_writer::MemtableWriter;
use crate::db::{Db, Feature, Features, Tombstones, Version};
use crate::dir::{Directory, Entry, write_atomic};
use crate::memtable::MemtableData;
use crate::memtable::rows::{AlarmRow, Applied, LeaseRow};
use crate::model::access::Access;
use crate::model::change::{Change, ChangeKind};
use crate::model::error::Error;
use crate::model::options::{Environment, Options};
use crate::model::request::{AlarmKind, LEASE_TTL_MAX_SECONDS};
use crate::model::types::{Digest, LeaseId, MemberId, Position, Revision, RevisionPair};
use crate::mvcc::apply::command::LARGE_COMMAND_BYTES_MAX;
use crate::wal::LocalWal;

/// The import counts as the first frame. The WAL starts after it with the digest of the imported data, so the database
/// file matches only this WAL.
const POSITION: Position = Position(1);

/// The most marks buffered before a flush.
const MARKS_MAX: usize = 100_000;

/// A lease to import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImportedLease {
    /// Its id.
    pub id: LeaseId,
    /// Its TTL, in seconds; 1 at least.
    pub ttl: i64,
    /// Seconds left when the keyspace starts.
    pub remaining: i64,
}

/// The result of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ImportReport {
    /// Versions imported, deletions included.
    pub versions: u64,
    /// Living keys.
    pub keys: u64,
    /// Keys attached to a lease.
    pub lease_keys: u64,
    /// Living keys that name a lease that does not exist: they stay, attached to none.
    pub orphans: u64,
    /// The approximate bytes that count against the quota.
    pub used_bytes: u64,
    /// Bytes of disk that the directory takes.
    pub size_bytes: u64,
}

/// A data directory being filled. If this is dropped before `finish`, the server refuses the directory.
///
/// Memory: changes up to `memtable_bytes` and `memtable_changes`, their compressed values, and the cache.
#[derive(Debug)]
pub struct Import {
    directory: Directory,
    writer: MemtableWriter,
    environment: Environment,
    segment_bytes: u64,
    memtable: MemtableData,
    memtable_bytes: usize,
    memtable_changes: usize,
    compacted: Revision,
    last: RevisionPair,
    last_mark: Option<(u64, Revision)>,
    digest: Digest,
    report: ImportReport,
    expected_keys: Option<u64>,
    finished: bool,
}

impl Import {
    /// Starts an import into `dir`, which must be missing, empty, or left by an unfinished import. `compacted` is the
    /// lowest readable revision; -1 if nothing was ever compacted.
    ///
    /// Errors: `Io`, also if the directory contains anything else, with nothing touched; `NoSpace`.
    pub fn begin(
        dir: &Path,
        compacted: Revision,
        options: &Options,
        environment: &Environment,
    ) -> Result<Import, Error> {
        if compacted.0 < -1 {
            return Err(wrong(format!("compacted revision {compacted}")));
        }
        let directory = Directory::open_for_import(&environment.fs, dir, environment.entropy.as_ref())?;
        let db = Db::create(&environment.fs, &directory.db(), options.cache_bytes)?;
        // Data that fitted its quota compressed must fit it again.
        db.set_compression(true)?;
        Ok(Import {
            directory,
            writer: MemtableWriter::new(db),
            environment: environment.clone(),
            segment_bytes: options.segment_bytes,
            memtable: MemtableData::default(),
            memtable_bytes: options.memtable_bytes / 2,
            memtable_changes: options.memtable_changes / 2,
            compacted,
            last: RevisionPair { main: Revision::FIRST, sub: i64::MAX },
            last_mark: None,
            digest: Digest::default(),
            report: ImportReport::default(),
            expected_keys: None,
            finished: false,
        })
    }

    /// Adds the next version. Versions must come in revision order, starting at 2 or later. Versions that `compacted`
    /// makes unreadable are accepted and dropped.
    ///
    /// Errors: `Corrupt` for an invalid version; `RequestTooLarge` above `LARGE_COMMAND_BYTES_MAX`; `NoSpace`, `Io`.
    /// Drop the import after an error.
    pub fn add(&mut self, change: Change) -> Result<(), Error> {
        self.check(&change)?;
        let size = change.data_bytes();
        let limit = LARGE_COMMAND_BYTES_MAX;
        if size > limit {
            return Err(Error::RequestTooLarge { size, limit });
        }
        failpoint!(Import, Err);
        self.digest = chain(self.digest, &change);
        self.last = change.at;
        self.report.versions += 1;
        self.writer.push(&mut self.memtable, change)?;
        if self.memtable.weight >= self.memtable_bytes || self.memtable.changes.len() >= self.memtable_changes {
            self.flush(Applied { compacted: self.compacted, ..UNFINISHED })?;
        }
        Ok(())
    }

    /// Records when a revision was reached, in milliseconds since 1970. Marks below the compacted revision are dropped.
    /// Errors: `Corrupt` for a mark that is out of order; `NoSpace`, `Io`.
    pub fn add_mark(&mut self, time_ms: u64, revision: Revision) -> Result<(), Error> {
        if let Some((last_ms, last)) = self.last_mark
            && (time_ms <= last_ms || revision < last)
        {
            return Err(wrong(format!("a mark of revision {revision} at {time_ms} ms follows {last} at {last_ms} ms")));
        }
        self.last_mark = Some((time_ms, revision));
        if revision >= self.compacted {
            self.digest = self.digest.chain(&numbers(&[time_ms.cast_signed(), revision.0]));
            self.memtable.marks.insert(time_ms, revision);
        }
        if self.memtable.marks.len() < MARKS_MAX {
            return Ok(());
        }
        self.flush(Applied { compacted: self.compacted, ..UNFINISHED })
    }

    /// Raises an alarm. `None` stands for the member of the new directory.
    pub fn add_alarm(&mut self, member: Option<MemberId>, kind: AlarmKind) {
        let member = member.unwrap_or(self.directory.identity.member);
        self.digest = self.digest.chain(&numbers(&[kind as i64]));
        self.memtable.alarms.insert((member, AlarmRow::Asked(kind)), true);
    }

    /// Sets the users and roles.
    pub fn set_access(&mut self, access: Access) {
        self.memtable.access = (access != Access::default()).then(|| access.into());
    }

    /// Makes the directory a replica's, which takes no writes but those of its source. It gets the file `replica`.
    pub(crate) fn make_replica(&mut self, replica_file: &[u8]) -> Result<(), Error> {
        let path = Entry::Replica.path(self.directory.path());
        let written = write_atomic(self.environment.fs.as_ref(), &path, replica_file);
        written.map_err(|error| Error::io(format!("write {}", path.display()), &error))?;
        self.writer.settled()?.announce(Features::NONE.with(Feature::Replica, true))
    }

    /// Makes `finish` fail with `Corrupt` unless exactly this many keys are live.
    pub fn expect_keys(&mut self, keys: u64) {
        self.expected_keys = Some(keys);
    }

    fn check(&self, change: &Change) -> Result<(), Error> {
        let at = change.at;
        let fail = |what: String| Err(wrong(format!("revision {}, change {}: {what}", at.main, at.sub)));
        if at <= self.last || at.sub < 0 {
            return fail(format!("it follows revision {}, change {}", self.last.main, self.last.sub));
        }
        if change.key.is_empty() {
            return fail("its key is empty".to_owned());
        }
        if let ChangeKind::Put { create, version, .. } = change.kind
            && (create > at.main || create.0 < 1 || version < 1)
        {
            return fail(format!("create revision {create}, version {version}"));
        }
        Ok(())
    }

    /// Begins to write the buffered data. A memtable may end within a revision, because an unfinished import has no
    /// readers.
    fn flush(&mut self, applied: Applied) -> Result<(), Error> {
        self.writer.write(MemtableData { applied, ..std::mem::take(&mut self.memtable) })
    }

    /// Completes the directory, so that a keyspace can open it. The next change gets the revision after `revision`.
    ///
    /// Errors: `Corrupt` for an invalid revision or lease; `NoSpace`, `Io`.
    pub fn finish(mut self, revision: Revision, leases: &[ImportedLease]) -> Result<ImportReport, Error> {
        if revision < self.last.main || revision < self.compacted {
            let last = self.last.main;
            let compacted = self.compacted;
            return Err(wrong(format!("revision {revision} after {last}, compacted revision {compacted}")));
        }
        let unfinished = Applied { compacted: self.compacted, ..UNFINISHED };
        self.flush(unfinished)?;
        let (mark_ms, marked) = self.last_mark.unwrap_or_default();
        if marked > revision {
            return Err(wrong(format!("revision {revision}, a mark of revision {marked}")));
        }
        // Time must not run backwards, even if the source's clock was ahead.
        let now_ms = self.environment.clock.wall_ms().max(mark_ms);
        self.add_leases(leases, now_ms)?;
        self.attach_keys(leases, unfinished)?;
        if let Some(expected) = self.expected_keys.filter(|expected| *expected != self.report.keys) {
            return Err(wrong(format!("{} keys live at the end, {expected} are expected", self.report.keys)));
        }
        // If the source's marks date the last change, a further mark of its revision would replace that time.
        let is_dated = self.last_mark.is_some() && marked >= self.compacted && revision == self.last.main;
        if revision > Revision::FIRST && !is_dated {
            // The source has made this revision, so it must not get the time of the import (`mvcc/read/times.rs`).
            if mark_ms + 3 < now_ms {
                self.memtable.marks.extend([(now_ms - 3, revision), (now_ms - 2, revision)]);
            }
            self.memtable.marks.insert(now_ms, revision);
        }
        self.digest = self.digest.chain(&numbers(&[revision.0, self.compacted.0]));
        let compacted = self.compacted;
        let digest = self.digest;
        self.flush(Applied { position: POSITION, digest, revision, compacted, time_ms: now_ms })?;
        let db = self.writer.settled()?;
        db.skip_needless_sweep()?;
        let fs = &self.environment.fs;
        let wal = self.directory.identity.wal;
        let wal =
            LocalWal::create_at(fs.clone(), &self.directory.wal(), wal, self.segment_bytes, POSITION.next(), digest)?;
        failpoint!(ImportFinish, Err);
        self.directory.complete()?;
        self.finished = true;
        self.report.used_bytes = db.in_use_bytes();
        self.report.size_bytes = db.size_bytes() + crate::wal::Wal::size_bytes(&wal);
        Ok(self.report)
    }

    /// Gives the import up, and removes its directory, which `begin` must have created.
    pub(crate) fn discard(mut self) {
        self.writer.halt();
        // After an error the directory stays marked as incomplete, like that of any failed import.
        let _ = self.directory.remove_unfinished();
        self.finished = true;
    }

    fn add_leases(&mut self, leases: &[ImportedLease], now_ms: u64) -> Result<(), Error> {
        for ImportedLease { id, ttl, remaining } in leases.iter().copied() {
            if id.0 == 0 || !(1..=LEASE_TTL_MAX_SECONDS).contains(&ttl) || !(0..=ttl).contains(&remaining) {
                return Err(wrong(format!("lease {id} with a TTL of {ttl} s, {remaining} s left")));
            }
            let row = LeaseRow {
                ttl,
                remaining_ms: remaining * 1000,
                since_ms: now_ms,
                renewed_at: POSITION,
                renewed: false,
                is_expiring: remaining == 0,
            };
            self.digest = self.digest.chain(&numbers(&[id.0, ttl, remaining]));
            if self.memtable.leases.contains_key(&id) {
                return Err(wrong(format!("lease {id} comes twice")));
            }
            self.memtable.set_lease(id, Some(row));
        }
        Ok(())
    }

    /// Attaches each key to the lease in its newest version. Reads the database file once, in key order.
    fn attach_keys(&mut self, leases: &[ImportedLease], applied: Applied) -> Result<(), Error> {
        let known: std::collections::HashSet<i64> = leases.iter().map(|lease| lease.id.0).collect();
        let snapshot = self.writer.settled()?.reader()?;
        let mut failure = None;
        snapshot.scan(b"", None, RevisionPair::MAX, Tombstones::Uncompacted, &mut |key, _, version| {
            failure = self.attach(&key, &version, &known, applied).err();
            failure.is_none()
        })?;
        failure.map_or(Ok(()), Err)
    }

    fn attach(
        &mut self,
        key: &Bytes,
        version: &Version,
        known: &std::collections::HashSet<i64>,
        applied: Applied,
    ) -> Result<(), Error> {
        let Version::Put { lease, .. } = *version else { return Ok(()) };
        self.report.keys += 1;
        if lease == 0 {
            return Ok(());
        }
        if !known.contains(&lease) {
            self.report.orphans += 1;
            return Ok(());
        }
        self.report.lease_keys += 1;
        self.memtable.set_lease_key(LeaseId(lease), key, true);
        if self.memtable.weight >= self.memtable_bytes { self.flush(applied) } else { Ok(()) }
    }
}

impl Drop for Import {
    fn drop(&mut self) {
        // Every commit is self-contained, so skip the commit that redb makes on drop.
        self.writer.halt();
        if !self.finished {
            // Free the space for a retry. If this fails, the retry removes the leftovers.
            let _ = self.directory.clear();
        }
        self.directory.release();
    }
}

/// The applied state of the database file during the import.
const UNFINISHED: Applied = Applied {
    position: Position(0),
    digest: Digest([0; 16]),
    revision: Revision::FIRST,
    compacted: Revision(-1),
    time_ms: 0,
};

/// `Digest::chain` with an encoding of the change, in which different changes give different bytes.
///
/// BLAKE3 hashes the kilobytes of an input in parallel, but only if it gets them in one piece.
fn chain(digest: Digest, change: &Change) -> Digest {
    let (fields, value) = match &change.kind {
        ChangeKind::Put { create, version, lease, value } => ([1, create.0, *version, *lease], value.as_ref()),
        ChangeKind::Tombstone => ([0; 4], &[][..]),
    };
    let key_len = i64::try_from(change.key.len()).unwrap_or(i64::MAX);
    let head = [change.at.main.0, change.at.sub, key_len].map(i64::to_le_bytes);
    let fields = fields.map(i64::to_le_bytes);
    let bytes = [&digest.0[..], head.as_flattened(), fields.as_flattened(), &change.key[..], value].concat();
    Digest(*blake3::hash(&bytes).as_bytes().first_chunk().expect("a hash is longer"))
}

fn numbers(numbers: &[i64]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn wrong(reason: String) -> Error {
    Error::corrupt("what is imported", reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members that restore one snapshot with different releases compare their digests.
    #[test]
    fn a_change_enters_the_digest_as_a_frame_of_its_numbers_and_bytes_would() {
        let kind = ChangeKind::Put { create: Revision(2), version: 3, lease: 4, value: vec![7; 3000].into() };
        let change = Change { key: "k".into(), at: RevisionPair { main: Revision(5), sub: 6 }, kind };
        let frame = [numbers(&[5, 6, 1, 1, 2, 3, 4]), b"k".to_vec(), vec![7; 3000]].concat();
        assert_eq!(chain(Digest([9; 16]), &change), Digest([9; 16]).chain(&frame));
    }
}
