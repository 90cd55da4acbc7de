//! Reads etcd's buckets. The result is the data that etcd itself would serve after a start on the file.

use std::collections::HashSet;
use std::sync::Arc;

use super::hash_check::HashCheck;
use super::rows::{self, KeyRecord};
use super::wal::AppliedEntries;
use crate::fs::File;
use crate::model::access::Access;
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::snapshot::{ALIGNMENT, HASH_LEN, RaisedAlarm, TimeMark, newer, wrong};
use crate::model::types::{MemberId, Revision};
use crate::offline::snapshot::bolt::Bolt;
use crate::offline::snapshot::contents::FileContents;

/// The newest storage version that is known: major and minor.
const STORAGE_VERSION: (u64, u64) = (3, 7);

/// A checked file.
#[derive(Debug)]
pub(in crate::offline::snapshot) struct EtcdFile {
    bolt: Bolt,
    /// The CRC-32 of all changes at the check.
    checksum: u32,
}

impl EtcdFile {
    /// Reads all of a file. A file that ends without a hash is accepted. Errors: `Corrupt`, `Io`.
    pub(in crate::offline::snapshot) fn check(
        file: Arc<dyn File>,
        size_bytes: u64,
        skip_hash_check: bool,
    ) -> Result<(EtcdFile, FileContents), Error> {
        let (etcd, mut contents, hash) = EtcdFile::check_entries(file, size_bytes, skip_hash_check)?;
        contents.info.sha256 = hash.wait()?;
        Ok((etcd, contents))
    }

    /// Like `check`, but returns while the hash may still be computed. The contents lack it.
    pub(in crate::offline::snapshot) fn check_entries(
        file: Arc<dyn File>,
        size_bytes: u64,
        skip_hash_check: bool,
    ) -> Result<(EtcdFile, FileContents, HashCheck), Error> {
        let len = size_bytes - size_bytes % ALIGNMENT;
        let hash_len = size_bytes % ALIGNMENT;
        if len == 0 || ![0, HASH_LEN as u64].contains(&hash_len) {
            return Err(wrong(format!(
                "{size_bytes} bytes: neither a snapshot nor a database file of etcd, or it is cut short"
            )));
        }
        let has_hash = hash_len > 0;
        let hash = HashCheck::start(Arc::clone(&file), len, has_hash && !skip_hash_check)?;
        // A wrong hash explains any other corruption.
        let (etcd, mut contents) =
            EtcdFile::check_buckets(file, len).map_err(|error| hash.wait().err().unwrap_or(error))?;

        contents.has_hash = has_hash;
        contents.info.size_bytes = size_bytes;
        Ok((etcd, contents, hash))
    }

    fn check_buckets(file: Arc<dyn File>, len: u64) -> Result<(EtcdFile, FileContents), Error> {
        let mut contents = FileContents::default();
        let mut etcd = EtcdFile { bolt: Bolt::open(file, len).map_err(wrong)?, checksum: 0 };
        for name in ["key", "meta"] {
            let found = etcd.bolt.find(&etcd.bolt.root(), name.as_bytes()).map_err(wrong)?;
            found.ok_or_else(|| wrong("no database of etcd: its buckets key and meta are missing"))?;
        }
        contents.info.compacted = etcd.read_compacted()?;
        contents.access = etcd.read_access()?;
        contents.leases = etcd.all("lease", rows::read_lease)?;
        let own = etcd.read_own(&mut contents)?;
        for alarm in etcd.all("alarm", |key, _| rows::read_alarm(key))?.into_iter().flatten() {
            contents
                .alarms
                .push(RaisedAlarm { member: Some(alarm.member).filter(|id| Some(*id) != own), kind: alarm.kind });
        }
        contents.info.leases = contents.leases.len() as u64;
        contents.info.alarms = contents.alarms.len() as u64;
        etcd.checksum = etcd.count_changes(&mut contents, own.is_none())?;
        Ok((etcd, contents))
    }

    /// Passes every change to `take`, in order. Errors: those of `take`; `Corrupt` if the file changed since the check.
    pub(in crate::offline::snapshot) fn each_change(
        &self,
        mut take: impl FnMut(Change) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let checksum = self.each_record(|record| match record {
            KeyRecord::Change(change) => take(change.to_change()),
            KeyRecord::Reached { .. } => Ok(()),
        })?;
        if checksum == self.checksum { Ok(()) } else { Err(wrong("it changed while it was read")) }
    }

    /// Passes every mark to `take`, in order.
    pub(in crate::offline::snapshot) fn each_mark(
        &self,
        mut take: impl FnMut(TimeMark) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.each("sternpost", |key, value| match key {
            [rows::MARK, time_ms @ ..] => take((number(time_ms)?, Revision(number(value)?.cast_signed()))),
            _ => Ok(()),
        })
    }

    /// How far the file has applied etcd's log. Errors: `Corrupt`.
    pub(in crate::offline::snapshot) fn applied_entries(&self) -> Result<AppliedEntries, Error> {
        let mut applied = AppliedEntries::default();
        self.each("meta", |key, value| {
            match key {
                b"consistent_index" => applied.index = number(value)?,
                // Since etcd 3.5.
                b"term" => applied.counts_all = true,
                _ => {}
            }
            Ok(())
        })?;
        Ok(applied)
    }

    fn read_compacted(&self) -> Result<Revision, Error> {
        let mut finished = None;
        let mut scheduled = None;
        self.each("meta", |key, value| {
            match key {
                b"storageVersion" => check_version(value)?,
                b"finishedCompactRev" => finished = Some(rows::read_revision_key(value).map_err(wrong)?.main.0),
                b"scheduledCompactRev" => scheduled = Some(rows::read_revision_key(value).map_err(wrong)?.main.0),
                _ => {}
            }
            Ok(())
        })?;
        Ok(compacted(finished, scheduled))
    }

    fn read_access(&self) -> Result<Access, Error> {
        let mut enabled = false;
        let mut revision = 0;
        self.each("auth", |key, value| {
            match key {
                b"authEnabled" => enabled = value == [1],
                b"authRevision" => revision = number(value)?,
                _ => {}
            }
            Ok(())
        })?;
        Ok(Access::new(
            enabled,
            revision,
            self.all("authUsers", rows::read_user)?,
            self.all("authRoles", rows::read_role)?,
        ))
    }

    /// Reads the bucket `sternpost` and returns the member that wrote the file. Once an etcd has served the file, only
    /// the marks are still true.
    fn read_own(&self, contents: &mut FileContents) -> Result<Option<MemberId>, Error> {
        let info = &mut contents.info;
        let leases = &mut contents.leases;
        let mut member = None;
        self.each("sternpost", |key, value| match value.first_chunk().map(|format| u64::from_be_bytes(*format)) {
            Some(format) if key == [rows::SUMMARY] && format > rows::FORMAT => Err(newer(format, rows::FORMAT)),
            _ => Ok(()),
        })?;
        self.each("sternpost", |key, value| {
            match key {
                [rows::MARK, ..] => info.marks += 1,
                _ if !self.bolt.is_as_written() => {}
                [rows::LEASE_LEFT, id @ ..] => {
                    let index = leases.binary_search_by_key(&number(id)?, |lease| lease.id.0.cast_unsigned());
                    let lease = index.ok().and_then(|index| leases.get_mut(index));
                    lease.ok_or_else(|| wrong("the time left of a missing lease"))?.remaining =
                        number(value)?.cast_signed();
                }
                [rows::SUMMARY] => {
                    let [_, cluster, id, created_ms, keys] = rows::read_numbers(value).map_err(wrong)?;
                    info.cluster = cluster;
                    info.created_ms = created_ms;
                    info.keys = keys;
                    member = Some(MemberId(id));
                }
                _ => return Err(wrong(format!("unknown entry {}", rows::shown(key)))),
            }
            Ok(())
        })?;
        Ok(member)
    }

    /// Counts the changes and returns their checksum. Counting keys takes 20 to 40 bytes of memory for each.
    fn count_changes(&self, contents: &mut FileContents, count_keys: bool) -> Result<u32, Error> {
        let info = &mut contents.info;
        let mut living = HashSet::new();
        let mut last = Revision(0);
        info.revision = info.compacted.max(Revision::FIRST);
        let checksum = self.each_record(|record| {
            let change = match record {
                KeyRecord::Change(change) => change,
                KeyRecord::Reached { revision, is_deletion } => {
                    info.revision = info.revision.max(revision);
                    if !is_deletion {
                        contents.bump_row = Some(revision);
                    }
                    return Ok(());
                }
            };
            contents.revisions += u64::from(change.at.main != last);
            last = change.at.main;
            info.versions += 1;
            info.data_bytes += change.data_bytes() as u64;
            if count_keys && let Some(id) = blake3::hash(change.key).as_bytes().first_chunk::<16>() {
                let _ = if change.put.is_none() { living.remove(id) } else { living.insert(*id) };
            }
            Ok(())
        })?;
        info.revision = info.revision.max(last);
        info.keys += living.len() as u64;
        Ok(checksum)
    }

    fn each_record(&self, mut take: impl FnMut(KeyRecord<'_>) -> Result<(), Error>) -> Result<u32, Error> {
        let mut checksum = crc32fast::Hasher::new();
        self.each("key", |key, value| {
            checksum.update(key);
            checksum.update(value);
            take(rows::read_record(key, value).map_err(wrong)?)
        })?;
        Ok(checksum.finalize())
    }

    fn all<T>(&self, name: &str, read: impl Fn(&[u8], &[u8]) -> Result<T, String>) -> Result<Vec<T>, Error> {
        let mut all = Vec::new();
        self.each(name, |key, value| read(key, value).map(|row| all.push(row)).map_err(wrong))?;
        Ok(all)
    }

    /// Visits each key and value of a bucket, and adds the location to any corruption error. A missing bucket is empty.
    fn each(&self, name: &str, mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), Error>) -> Result<(), Error> {
        let Some(bucket) = self.bolt.find(&self.bolt.root(), name.as_bytes()).map_err(wrong)? else { return Ok(()) };
        let mut entries = self.bolt.entries(&bucket);
        while let Some(entry) = entries.next().map_err(wrong)? {
            visit(&entry.key, entry.value().map_err(wrong)?).map_err(|error| match error {
                Error::Corrupt { place, reason } => {
                    Error::corrupt(place, format!("bucket {name}, page {}: {reason}", entry.page()))
                }
                other => other,
            })?;
        }
        Ok(())
    }
}

fn number(bytes: &[u8]) -> Result<u64, Error> {
    rows::read_numbers(bytes).map(|[number]| number).map_err(wrong)
}

/// The compacted revision after etcd's next start, which finishes a scheduled compaction unless its revision is 0.
fn compacted(finished: Option<i64>, scheduled: Option<i64>) -> Revision {
    let finished = finished.unwrap_or(-1);
    Revision(scheduled.filter(|scheduled| *scheduled > 0).map_or(finished, |scheduled| scheduled.max(finished)))
}

pub(in crate::offline::snapshot) fn check_version(value: &[u8]) -> Result<(), Error> {
    let text = String::from_utf8_lossy(value);
    let shown = rows::shown(value);
    let mut numbers = text.split('.').map(str::parse::<u64>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) if (major, minor) <= STORAGE_VERSION => Ok(()),
        (Some(Ok(_)), Some(Ok(_))) => {
            let (major, minor) = STORAGE_VERSION;
            let reason =
                format!("it has etcd's storage version {shown}, this release reads versions up to {major}.{minor}");
            Err(Error::other_io("reading a snapshot", reason))
        }
        _ => Err(wrong(format!("storage version {shown} is no version"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scheduled_compaction_counts_as_done() {
        for (finished, scheduled, expected) in [
            (None, None, -1),
            (Some(0), None, 0),
            (None, Some(0), -1),
            (Some(5), Some(5), 5),
            (Some(5), Some(9), 9),
            (None, Some(9), 9),
            (Some(9), Some(5), 9),
        ] {
            assert_eq!(compacted(finished, scheduled), Revision(expected), "{finished:?}, {scheduled:?}");
        }
    }

    #[test]
    fn versions_up_to_the_known_one_are_read() {
        for known in ["3.6.0", "3.7.0", "3.7.12", "2.9.9"] {
            assert_eq!(check_version(known.as_bytes()), Ok(()), "{known}");
        }
        for newer in ["3.8.0", "4.0.0"] {
            let refused = check_version(newer.as_bytes()).expect_err(newer).to_string();
            assert!(refused.contains(newer) && refused.contains("3.7"), "{refused}");
        }
        assert!(check_version(b"new").expect_err("new").to_string().contains("no version"));
    }
}
