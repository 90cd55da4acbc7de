//! A new data directory with everything that is intact in a corrupt one.
//!
//! Until the salvage ends, the new directory's identity marks it as incomplete. After a crash the server refuses such a
//! directory, and another salvage starts over.

mod wal_replay;

use std::path::Path;
use std::sync::Arc;

use crate::db::{self, CorruptDb, Db, Garbage, Hollow, Lost, SalvageTarget, Salvaged};
use crate::dir::Directory;
use crate::engine::commit;
use crate::engine::sequencer::Sequencer;
use crate::engine::shared::{Published, Shared};
use crate::engine::space::{DataVolume, DiskUse, Limits, WalKind};
use crate::fs::{Ballast, ReadOnlyFs};
use crate::keyspace::lifecycle::open::{check_wal, on_a_large_stack};
use crate::keyspace::lifecycle::{replay, wal_end};
use crate::keyspace::server::member;
use crate::memtable::rows::Applied;
use crate::memtable::{Bounds, MemtableData};
use crate::model::error::Error;
use crate::model::meters::Meters;
use crate::model::options::{Environment, Options};
use crate::model::types::{Digest, MemberId, Position, Revision, RevisionPair};
use crate::mvcc::apply::{State, raise};
use crate::mvcc::read::Sources;
use crate::wal::{Held, LocalWal, Wal, frames};

const OF_ANOTHER_STORE: &str = "belongs to another store, or to a copy that has diverged; put this store's file back, or \
                                restore a snapshot; to save that file's data alone, salvage a copy of the directory \
                                without the WAL's folder";

/// The result of a salvage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SalvageReport {
    /// The revision of the new keyspace.
    pub revision: Revision,
    /// Its compacted revision.
    pub compacted: Revision,
    /// Living keys.
    pub keys: u64,
    /// Versions, deletions included.
    pub versions: u64,
    /// Frames of the WAL that were applied.
    pub frames: u64,
    /// Lost data, and the consequences.
    pub lost: Vec<Lost>,
}

/// Makes a new data directory in `to` from all intact data in `from`. No process may have `from` open; `to` must be
/// missing, empty, or left by a salvage that did not end. Revisions and versions stay; the new directory has ids of its
/// own.
///
/// All copied data matches its checksums. Frames of the WAL are applied up to the first that is corrupt, or that
/// depends on missing data. If a version is missing, older revisions count as compacted. If a key's newest version is
/// missing, the key is left out, so that no old value is served as current.
///
/// Memory: `cache_bytes`, and half of `memtable_bytes` for sorting. Disk: the new directory, and a copy of `index`.
/// Errors: `Io`, also if `to` contains anything else, with nothing touched; `Corrupt` if nothing can be read;
/// `WalMismatch` if the database file is another store's; `NoSpace`.
pub fn salvage(from: &Path, to: &Path, options: &Options, environment: &Environment) -> Result<SalvageReport, Error> {
    run(from, to, options, environment, Revisions::Keep)
}

/// Like [`salvage`], for a store that has had clients. The first open of `to` raises the revision above all that they
/// can have seen, and compacts the lower ones. Keys keep their revisions and versions.
pub fn salvage_and_raise(
    from: &Path,
    to: &Path,
    options: &Options,
    environment: &Environment,
) -> Result<SalvageReport, Error> {
    run(from, to, options, environment, Revisions::Raise)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Revisions {
    Keep,
    Raise,
}

fn run(
    from: &Path,
    to: &Path,
    options: &Options,
    environment: &Environment,
    revisions: Revisions,
) -> Result<SalvageReport, Error> {
    if to.starts_with(from) {
        let reason = format!("{} lies within {}", to.display(), from.display());
        return Err(Error::other_io("salvage", reason));
    }
    let (source, lost_identity) = Directory::open_for_salvage(&environment.fs, from)?;
    let mut directory = Directory::open_for_import(&environment.fs, to, environment.entropy.as_ref())?;
    let work = SalvageWork { source: &source, options, environment, revisions };
    let report = work.fill(&mut directory);
    if report.is_err() {
        // Free the space for a retry. If this fails, the retry removes the leftovers.
        let _ = directory.clear();
    }
    directory.release();
    let mut report = report?;
    report.lost.extend(lost_identity.map(|error| Lost {
        table: "identity",
        keys: None,
        revisions: None,
        what: format!("{error}; it held ids, and no keys"),
    }));
    Ok(report)
}

struct SalvageWork<'a> {
    source: &'a Directory,
    options: &'a Options,
    environment: &'a Environment,
    revisions: Revisions,
}

impl SalvageWork<'_> {
    fn fill(&self, directory: &mut Directory) -> Result<SalvageReport, Error> {
        let Salvaged { db, mut lost, whole, hollow, swept } = self.db(directory)?;
        let members = (self.source.identity.member, directory.identity.member);
        let first_of_wal = lost.len();
        let wal = self.wal(&db, whole, &mut lost)?;
        let unread_frames = lost.len() - first_of_wal;
        let lack = self.lack_at_end(wal.as_ref())?;
        let (db, frames) = match wal {
            Some(wal) if whole => self.replay(directory, db, wal, &hollow, &mut lost)?,
            _ => (Arc::new(db), 0),
        };
        lost.extend(db.take_out(&hollow)?);
        db.compact_swept(swept)?;
        rename_alarms(&db, members)?;
        if self.source.identity.replicated {
            member::end_terms(&db)?;
        }
        if self.revisions == Revisions::Raise {
            raise::mark(&db, None, Position(0))?;
        }
        let snapshot = db.reader()?;
        let Applied { position, digest, revision, compacted, .. } = snapshot.applied();
        // The replay has saved the revisions before those frames.
        for lost in lost.iter_mut().skip(first_of_wal).take(unread_frames) {
            lost.revisions = Some(behind(revision));
        }
        if let Some((what, reached)) = lack
            && lost.iter().all(|lost| lost.table != "log")
        {
            let what =
                if reached > revision { format!("{what}; the store had reached revision {reached}") } else { what };
            lost.push(Lost { table: "log", keys: None, revisions: Some(behind(revision)), what });
        }
        let fs = &self.environment.fs;
        let id = directory.identity.wal;
        LocalWal::create_at(fs.clone(), &directory.wal(), id, self.options.segment_bytes, position.next(), digest)?;
        let mut keys = 0;
        snapshot.scan(b"", None, RevisionPair::MAX, db::Tombstones::Uncompacted, &mut |_, _, version| {
            keys += u64::from(version != db::Version::Tombstone);
            true
        })?;
        // Every commit is self-contained, so skip the commit that redb makes on drop.
        db.halt();
        directory.complete()?;
        Ok(SalvageReport { revision, compacted, keys, versions: snapshot.changes_stored(), frames, lost })
    }

    /// Why the WAL may lack its last frames although it looks whole, and a revision that it had reached.
    fn lack_at_end(&self, wal: Option<&LocalWal>) -> Result<Option<(String, Revision)>, Error> {
        match (self.source.wal_end(), wal) {
            (Ok(Some(end)), Some(wal)) => Ok(wal_end::lack(wal, end).map(|lack| (lack, end.revision))),
            (Ok(_), _) => Ok(None),
            (Err(error @ Error::Corrupt { .. }), _) => Ok(Some((error.to_string(), Revision::FIRST))),
            (Err(error), _) => Err(error),
        }
    }

    /// Salvages the database file. Returns an empty database file if no table is readable but the WAL still starts at
    /// position 1.
    fn db(&self, directory: &Directory) -> Result<Salvaged, Error> {
        let fs = &self.environment.fs;
        let cache_bytes = self.options.cache_bytes;
        let target = SalvageTarget {
            fs,
            dir: directory.path(),
            file: &directory.db(),
            cache_bytes,
            sort_bytes: self.options.memtable_bytes / 2,
            now_ms: self.environment.clock.wall_ms(),
        };
        let error = match db::salvage(&CorruptDb::new(fs, self.source.db(), cache_bytes), &target) {
            Err(error @ Error::Corrupt { .. }) => error,
            done => return done,
        };
        let beginning = Held { position: Position(0), digest: Digest::default() };
        if self.open_read_only(beginning).is_ok_and(|(wal, _)| wal.first() == Position(1) && wal.end() > Position(1)) {
            let db = Db::create(fs, &directory.db(), cache_bytes)?;
            let what = format!("no table can be read, the log has everything from the beginning on: {error}");
            let lost = vec![Lost { table: "base", keys: None, revisions: None, what }];
            return Ok(Salvaged { db, lost, whole: true, hollow: Hollow::default(), swept: Revision::FIRST });
        }
        let Error::Corrupt { place, reason } = error else { return Err(error) };
        let advice = "no table can be read, and the log does not go back to the beginning: restore a snapshot";
        Err(Error::corrupt(place, format!("{reason}; {advice}")))
    }

    /// Opens the intact part of the WAL after `flushed`. Also returns the corruption that ends this part, if any.
    fn open_read_only(&self, flushed: Held) -> Result<(LocalWal, Option<Error>), Error> {
        let fs = ReadOnlyFs::over(&self.environment.fs);
        let dir = self.source.wal();
        let id = self.source.identity.wal;
        if self.source.identity.replicated {
            return Err(Error::WalMismatch {
                position: flushed.position,
                reason: "a salvage does not read the log of a member".into(),
            });
        }
        match LocalWal::open_read_only(fs.clone(), &dir, id) {
            Ok(wal) => Ok((wal, None)),
            Err(corruption @ Error::Corrupt { .. }) => {
                LocalWal::open_read_only_behind(fs.clone(), &dir, id, (flushed, corruption))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the WAL, limited to its usable frames, and adds the other frames to `lost`.
    fn wal(&self, db: &Db, whole: bool, lost: &mut Vec<Lost>) -> Result<Option<LocalWal>, Error> {
        let Applied { position, digest, revision, .. } = db.reader()?.applied();
        // Without `meta`, position and digest are made up.
        let knows_position = lost.iter().all(|lost| lost.table != "meta");
        let revisions = Some(behind(revision));
        let mut lose = |what: String| lost.push(Lost { table: "log", keys: None, revisions, what });
        let (mut wal, stop) = match self.open_read_only(Held { position, digest }) {
            Ok(found) => found,
            Err(error @ (Error::Corrupt { .. } | Error::WalMismatch { .. })) => {
                lose(format!("all frames behind position {position}: {error}"));
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        if knows_position && is_of_another_store(db, whole, &mut wal)? {
            let reason = format!("{} {OF_ANOTHER_STORE}", self.source.db().display());
            return Err(Error::WalMismatch { position, reason });
        }
        if wal.first() > position.next() || (wal.end() <= position && position > Position(0)) {
            let doubt = "one of them may be an old copy, or another store's";
            lose(format!("it goes from position {} to {}, base ends at {position}; {doubt}", wal.first(), wal.end()));
            return Ok(None);
        }
        let undecodable = on_a_large_stack(|| first_undecodable(&mut wal, position.next()))??;
        if let Some((position, error)) = undecodable {
            lose(format!("frames from position {position} on: {error}"));
            wal.end_before(position);
        } else if let Some(error) = stop {
            lose(format!("frames from position {} on: {error}", wal.end()));
        }
        if !whole && wal.end() > position.next() {
            let first = position.next();
            let last = wal.end().0 - 1;
            lose(format!("frames {first} to {last} are sound, and not applied: what they build on is missing"));
        }
        Ok(Some(wal))
    }

    /// Applies frames until one depends on a hollow version, then flushes. Returns the database file and the number of
    /// frames applied.
    fn replay(
        &self,
        directory: &Directory,
        db: Db,
        mut wal: LocalWal,
        hollow: &Hollow,
        lost: &mut Vec<Lost>,
    ) -> Result<(Arc<Db>, u64), Error> {
        let mut state = State::new(db.small_tables()?);
        let before = state.applied.position;
        let sources = Sources::of_db(db.reader()?);
        let path = directory.ballast();
        let member = directory.identity.member;
        let none = Ballast::open(&self.environment.fs, &path, 0);
        let none = none.map_err(|error| Error::io(format!("opening {}", path.display()), &error))?;
        let volume = DataVolume::new(&self.environment.fs, directory.db(), member, Arc::new(none));
        let disk = DiskUse::new(Limits::new(self.options, WalKind::Local), &db, wal.size_bytes());
        let head = Published::new(&state, volume.member, sources, disk);
        let clock = self.environment.clock.clone();
        let shared = Shared::new(head, self.options, Sequencer::Local, clock, Meters::default(), volume, db);
        let bounds = Bounds {
            bytes: self.options.memtable_bytes,
            changes: self.options.memtable_changes,
            batch_bytes: self.options.batch_bytes,
        };
        let end = on_a_large_stack(|| wal_replay::run(&shared, &mut state, &mut wal, bounds, hollow))??;
        let frames = state.applied.position.0 - before.0;
        if let wal_replay::Progress::Stopped { reason } = end {
            // The earlier commands of that frame were applied, so it must be flushed too.
            state.applied.position = state.applied.position.next();
            let first = state.applied.position;
            let last = wal.end().0 - 1;
            let revision = state.applied.revision;
            let what = format!("frames {first} to {last} are sound, and not applied from there on: {reason}");
            lost.push(Lost { table: "log", keys: None, revisions: Some(behind(revision)), what });
        }

        replay::flush_all(&shared, &state)?;
        Ok((shared.db(), frames))
    }
}

/// True if the WAL proves that the database file was built from other frames. The file has no id of its store. If it
/// ends before the WAL begins, nothing tells it from an old copy.
fn is_of_another_store(db: &Db, whole: bool, wal: &mut LocalWal) -> Result<bool, Error> {
    let Applied { position, digest, .. } = db.reader()?.applied();
    if wal.first() > position.next() {
        return Ok(false);
    }
    if wal.end() > position {
        return Ok(matches!(check_wal(wal, position, digest), Err(Error::WalMismatch { .. })));
    }

    // The file is ahead of the WAL. So it must have applied the first frame, and recorded its writer.
    let start = wal.first();
    let Some(Ok(first)) = frames(wal, start, start).next() else { return Ok(false) };
    let Ok((frame, _)) = on_a_large_stack(|| commit::decode(&first))? else { return Ok(false) };
    Ok(whole && !db.small_tables()?.writers.contains_key(&frame.header.member))
}

/// The range of all revisions above `revision`.
fn behind(revision: Revision) -> (Revision, Revision) {
    (revision.next(), Revision(i64::MAX))
}

/// The first frame at or after `from` with commands that cannot be decoded.
fn first_undecodable(wal: &mut LocalWal, from: Position) -> Result<Option<(Position, Error)>, Error> {
    for frame in frames(wal, from, Position(u64::MAX)) {
        let frame = frame?;
        if let Err(error) = commit::decode(&frame) {
            return Ok(Some((frame.position, error)));
        }
    }
    Ok(None)
}

/// Transfers the alarms of the old directory's member to the new member.
fn rename_alarms(db: &Db, (old, new): (MemberId, MemberId)) -> Result<(), Error> {
    let mut memtable = MemtableData { applied: db.reader()?.applied(), ..MemtableData::default() };
    for (member, kind) in db.small_tables()?.alarms {
        if member == old {
            memtable.alarms.insert((old, kind), false);
            memtable.alarms.insert((new, kind), true);
        }
    }
    if memtable.alarms.is_empty() {
        return Ok(());
    }
    db.reserve(&memtable, Garbage::Leave)?;
    db.flush(&memtable, Garbage::Leave).map(drop)
}
