//! A snapshot in a file: checked whole, then restored to a new data directory with an identity of its own.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::contents::FileContents;
use super::etcd::{EtcdFile, HashCheck, wal};
use crate::engine::fingerprints::access_checksum;
use crate::fs::{FileSystem, HeldLock, OpenMode};
use crate::model::access::Access;
use crate::model::change::Change;
use crate::model::change_ref::ChangeRef;
use crate::model::error::Error;
use crate::model::options::{Environment, Options};
use crate::model::request::AlarmKind;
use crate::model::snapshot::{SnapshotInfo, wrong};
use crate::model::types::{Digest, Revision};
use crate::offline::import::{Import, ImportReport};
use crate::shell::quoted_path;
use crate::upgrade::snapshot::BlockFile;

/// A snapshot of any release, or of etcd 3.4 to 3.7, that was read and checked from the first byte to the last. Memory:
/// the leases, alarms, users and roles.
#[derive(Debug)]
pub struct SnapshotFile {
    reader: FormatReader,
    contents: FileContents,
    /// The check of the SHA-256 and the file's path, if `open_for_restore` has not waited for it.
    pending_hash: Option<(HashCheck, PathBuf)>,
    /// Keeps etcd from starting on the file.
    _lock: Option<Box<dyn HeldLock>>,
}

#[derive(Debug)]
enum FormatReader {
    Etcd(EtcdFile),
    Blocks(BlockFile),
}

/// When the SHA-256 of a file must be known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HashDue {
    AtOpen,
    AtRestore,
}

impl SnapshotFile {
    /// Opens a snapshot and checks all of it: its structure, every entry, and, unless told not to, the SHA-256 at the
    /// end. Only that hash covers the bytes of values.
    ///
    /// Errors: `Corrupt`, saying where; `Io`, also for a newer format and for the file of a running etcd.
    pub fn open(fs: &dyn FileSystem, path: &Path, skip_hash_check: bool) -> Result<SnapshotFile, Error> {
        SnapshotFile::open_database(fs, path, skip_hash_check)?.demand_hash(path, skip_hash_check)
    }

    /// Like `open`, but the SHA-256 is computed beside the restore, which completes its directory only if the hash is
    /// right. No other method waits for it, and `info` may lack it.
    pub fn open_for_restore(fs: &dyn FileSystem, path: &Path, skip_hash_check: bool) -> Result<SnapshotFile, Error> {
        SnapshotFile::read(fs, path, skip_hash_check, HashDue::AtRestore)?.demand_hash(path, skip_hash_check)
    }

    fn demand_hash(self, path: &Path, skip_hash_check: bool) -> Result<SnapshotFile, Error> {
        if self.has_hash() || skip_hash_check {
            Ok(self)
        } else {
            Err(placed(wrong("it ends without a SHA-256"), path))
        }
    }

    /// Like `open`, for a snapshot in etcd's format that is open already.
    pub fn of_file(file: std::sync::Arc<dyn crate::fs::File>) -> Result<SnapshotFile, Error> {
        let len = file.len().map_err(|error| Error::io("reading a snapshot", &error))?;
        let (file, contents) = EtcdFile::check(file, len, false)?;
        if !contents.has_hash {
            return Err(wrong("it ends without a SHA-256"));
        }
        Ok(SnapshotFile { reader: FormatReader::Etcd(file), contents, pending_hash: None, _lock: None })
    }

    /// Like `open`, but also accepts the database file of a stopped etcd, which has no hash.
    pub fn open_database(fs: &dyn FileSystem, path: &Path, skip_hash_check: bool) -> Result<SnapshotFile, Error> {
        SnapshotFile::read(fs, path, skip_hash_check, HashDue::AtOpen)
    }

    fn read(fs: &dyn FileSystem, path: &Path, skip_hash_check: bool, due: HashDue) -> Result<SnapshotFile, Error> {
        let doing = format!("reading {}", path.display());
        if fs.metadata(path).is_ok_and(|found| found.is_some_and(|found| found.is_dir)) {
            return Err(Error::other_io(doing, not_a_file(fs, path)));
        }
        let file = fs.open(path, OpenMode::Read).map_err(|error| Error::io(&doing, &error))?;
        let lock = match fs.lock(path, "") {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                let reason = "an etcd is running on it: stop it first, or import a snapshot of it";
                return Err(Error::other_io(doing, reason));
            }
            // Continue without a lock if the file system has none.
            lock => lock.ok(),
        };
        let len = file.len().map_err(|error| Error::io(&doing, &error))?;
        let mut magic = [0; 8];
        if len >= magic.len() as u64 {
            file.read_at(0, &mut magic).map_err(|error| Error::io(&doing, &error))?;
        }
        let mut pending_hash = None;
        let checked = if magic == BlockFile::MAGIC {
            BlockFile::check(file, len, skip_hash_check)
                .map(|(file, contents)| (FormatReader::Blocks(file), contents.into()))
        } else if due == HashDue::AtRestore {
            EtcdFile::check_entries(file, len, skip_hash_check).map(|(file, contents, hash)| {
                pending_hash = Some((hash, path.to_owned()));
                (FormatReader::Etcd(file), contents)
            })
        } else {
            EtcdFile::check(file, len, skip_hash_check).map(|(file, contents)| (FormatReader::Etcd(file), contents))
        };
        let (reader, contents) = checked.map_err(|error| placed(error, path))?;

        // Only etcd's own database file has no hash, and no etcd may start on it meanwhile.
        let lock = if contents.has_hash { None } else { lock };
        Ok(SnapshotFile { reader, contents, pending_hash, _lock: lock })
    }

    /// The contents.
    pub fn info(&self) -> &SnapshotInfo {
        &self.contents.info
    }

    /// True if the file ends with a SHA-256.
    pub fn has_hash(&self) -> bool {
        self.contents.has_hash
    }

    /// The raft index of the first request in etcd's write-ahead log in `wal_dir` that this file lacks. There is none
    /// after an orderly stop of etcd. Errors: `Io`, also if `wal_dir` contains no such log; `Corrupt`.
    pub fn first_missing_request(&self, fs: &dyn FileSystem, wal_dir: &Path) -> Result<Option<u64>, Error> {
        match &self.reader {
            FormatReader::Etcd(file) => wal::first_missing(fs, wal_dir, file.applied_entries()?),
            FormatReader::Blocks(_) => Err(wrong("it is no file of etcd")),
        }
    }

    /// A digest that tells two states of one store apart, whenever and on whichever member they were saved. It covers
    /// the changes since the compacted revision, the number of keys, leases, users and roles. Errors: `Corrupt`, `Io`.
    pub fn state_digest(&self) -> Result<Digest, Error> {
        let info = self.info();
        let mut digest = Digest::default();
        let mut add_numbers = |numbers: [i64; 2]| digest = digest.chain(numbers.map(i64::to_le_bytes).as_flattened());
        add_numbers([info.revision.0, info.compacted.0]);
        add_numbers([info.keys.cast_signed(), access_checksum(self.access()).into()]);
        self.contents.leases.iter().for_each(|lease| add_numbers([lease.id.0, lease.ttl]));
        let add_change = |change: Change| {
            if change.at.main > info.compacted {
                let mut record = Vec::new();
                super::etcd::push_record(&mut record, ChangeRef::of(&change));
                digest = digest.chain(&record);
            }
            Ok(())
        };
        match &self.reader {
            FormatReader::Etcd(file) => file.each_change(add_change)?,
            FormatReader::Blocks(file) => file.each_change(add_change)?,
        }
        Ok(digest)
    }

    /// The number of revisions that have a change in the file.
    pub fn revisions(&self) -> u64 {
        self.contents.revisions
    }

    /// The revision of the empty row that `etcdutl snapshot restore --bump-revision` has written last. It is no key, so an
    /// import leaves it out. But etcd keeps it for ever, and its HashKV covers it.
    pub fn bump_row(&self) -> Option<Revision> {
        self.contents.bump_row
    }

    /// The leases.
    pub fn leases(&self) -> &[crate::offline::import::ImportedLease] {
        &self.contents.leases
    }

    /// Passes every version to `take`, in the order of revisions. Errors: those of `take`; `Io`, `Corrupt`.
    pub fn each_change(
        &self,
        take: impl FnMut(crate::model::change::Change) -> Result<(), Error>,
    ) -> Result<(), Error> {
        match &self.reader {
            FormatReader::Etcd(file) => file.each_change(take),
            FormatReader::Blocks(file) => file.each_change(take),
        }
    }

    /// Passes every mark to `take`: a time in milliseconds since 1970, and the revision then. Errors: as `each_change`.
    pub fn each_mark(&self, take: impl FnMut((u64, Revision)) -> Result<(), Error>) -> Result<(), Error> {
        match &self.reader {
            FormatReader::Etcd(file) => file.each_mark(take),
            FormatReader::Blocks(file) => file.each_mark(take),
        }
    }

    /// The users and roles that `restore` brings.
    pub fn access(&self) -> &Access {
        &self.contents.access
    }

    /// Makes `restore` leave users and roles out, with authentication off. Returns them.
    pub fn take_access(&mut self) -> Access {
        std::mem::take(&mut self.contents.access)
    }

    /// Makes `restore` leave the alarms out. Returns their kinds.
    pub fn take_alarms(&mut self) -> Vec<AlarmKind> {
        self.contents.alarms.drain(..).map(|alarm| alarm.kind).collect()
    }

    /// Restores the snapshot into `dir`, which must be missing, empty, or left by an unfinished restore.
    ///
    /// If `bump` is 0, the revision and the compacted revision are those of the snapshot. Otherwise the revision is
    /// raised by `bump` and all lower revisions are compacted. Keys keep their revisions and versions. A client that
    /// asks for an older or lost revision then gets a compaction error, never different data under the same revision.
    ///
    /// The server refuses the directory until this call has returned. Memory: as `Import`.
    ///
    /// Errors: `Io`, also if the directory contains anything else; `Corrupt` if the file changed since it was opened,
    /// or `bump` is below 0 or too large; `NoSpace`.
    pub fn restore(
        &self,
        dir: &Path,
        bump: i64,
        options: &Options,
        environment: &Environment,
    ) -> Result<ImportReport, Error> {
        self.restore_with_progress(dir, bump, options, environment, |_| {})
    }

    /// Like `restore`, and tells `progress` after each version how many are restored. `info` says how many there are.
    pub fn restore_with_progress(
        &self,
        dir: &Path,
        bump: i64,
        options: &Options,
        environment: &Environment,
        progress: impl FnMut(u64),
    ) -> Result<ImportReport, Error> {
        let info = self.info();
        let revision = info.revision.0.checked_add(bump).filter(|bumped| bump >= 0 && *bumped < i64::MAX / 2);
        let revision = revision.map(Revision).ok_or_else(|| {
            Error::corrupt("snapshot", format!("revision {} cannot be raised by {bump}", info.revision))
        })?;
        let compacted = if bump == 0 { info.compacted } else { revision };

        // A corrupt file must leave no trace, and only a directory that the import creates can be removed again.
        let lacks = |path: &Path| matches!(environment.fs.metadata(path), Ok(None));
        let is_new = lacks(dir) && dir.parent().is_none_or(|parent| parent.as_os_str().is_empty() || !lacks(parent));
        if !is_new {
            self.await_hash()?;
        }
        let mut import = Import::begin(dir, compacted, options, environment)?;
        let filled = self.fill(&mut import, progress);
        // A wrong hash explains any other corruption.
        if let Err(error) = self.await_hash() {
            import.discard();
            return Err(error);
        }

        filled?;
        import.finish(revision, &self.contents.leases)
    }

    /// Like `restore` without a bump, for the first copy of a replica. The alarms are the source's own, and are left out.
    pub fn restore_as_replica(
        mut self,
        dir: &Path,
        replica_file: &[u8],
        options: &Options,
        environment: &Environment,
    ) -> Result<(), Error> {
        self.take_alarms();
        let mut import = Import::begin(dir, self.info().compacted, options, environment)?;
        import.make_replica(replica_file)?;
        let filled = self.fill(&mut import, |_| {});
        self.await_hash().and(filled)?;
        import.finish(self.info().revision, &self.contents.leases).map(drop)
    }

    fn await_hash(&self) -> Result<(), Error> {
        let Some((hash, path)) = &self.pending_hash else { return Ok(()) };
        hash.wait().map(drop).map_err(|error| placed(error, path))
    }

    fn fill(&self, import: &mut Import, mut progress: impl FnMut(u64)) -> Result<(), Error> {
        import.expect_keys(self.info().keys);
        let mut versions = 0;
        self.each_change(|change| {
            versions += 1;
            import.add(change).inspect(|()| progress(versions))
        })?;
        self.each_mark(|(time_ms, revision)| import.add_mark(time_ms, revision))?;
        self.contents.alarms.iter().for_each(|alarm| import.add_alarm(alarm.member, alarm.kind));
        import.set_access(self.contents.access.clone());
        Ok(())
    }
}

/// Tells which file to name in place of a directory.
fn not_a_file(fs: &dyn FileSystem, dir: &Path) -> String {
    let is_file =
        |name: &&str| fs.metadata(&dir.join(name)).is_ok_and(|found| found.is_some_and(|found| !found.is_dir));
    let advice = match ["member/snap/db", "snap/db", "db", "base.redb", "member/base.redb"].into_iter().find(is_file) {
        Some("base.redb" | "member/base.redb") => {
            "`sternpost export etcd FILE --data-dir DIR` makes a snapshot of it".to_owned()
        }
        Some(name) => format!("stop its etcd, and run `sternpost import etcd {}`", quoted_path(&dir.join(name))),
        None => "name the file that `etcdctl snapshot save` wrote".to_owned(),
    };
    format!("it is a directory, not a file; {advice}")
}

/// Adds the file's path to an error.
pub(super) fn placed(error: Error, path: &Path) -> Error {
    match error {
        Error::Corrupt { place, reason } => Error::Corrupt { place: format!("{place} {}", path.display()), reason },
        Error::Io { cause, .. } => Error::Io { doing: format!("reading {}", path.display()), cause },
        other => other,
    }
}
