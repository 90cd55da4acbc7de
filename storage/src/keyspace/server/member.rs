//! A keyspace as one member of several: its directory, and the calls that need the others.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::db::copy::transfer::{self, StatePieces};
use crate::db::{self, Db, Garbage};
use crate::dir::{Contents, Directory};
use crate::engine::commit::deletions::DELETION_BYTES_DEFAULT;
use crate::engine::fingerprints::access_checksum;
use crate::engine::maintain::scrub::ScrubRun;
use crate::engine::space::{Limits, WalKind};
use crate::fs::Ballast;
use crate::keyspace::Keyspace;
use crate::keyspace::handles::ReplicaHandle;
use crate::keyspace::leases::done;
use crate::keyspace::lifecycle::{open, wal_end};
use crate::keyspace::pending::{Pending, block_on};
use crate::memtable::MemtableData;
use crate::memtable::rows::WriterRow;
use crate::model::error::Error;
use crate::model::meters::Meters;
use crate::model::options::{Environment, Options};
use crate::model::reply::Alarm;
use crate::model::types::{Digest, MemberId, Position, WriterId};
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::recovery::RecoveredState;
use crate::mvcc::apply::{State, raise};
use crate::upgrade;
use crate::wal::{LocalWal, TERM_WRITER, ValueFiles, Wal};

impl ReplicaHandle<'_> {
    /// As `barrier`, without blocking. On a shared log it waits as long as there is no quorum.
    pub fn caught_up(self) -> Pending<()> {
        let keyspace = self.0.unowned();
        Pending::new(async move {
            let shared = &keyspace.inner.shared;
            // A closed member applies nothing, so it does not ask the leader.
            if keyspace.check_open().is_ok()
                && let Some(position) = shared.sequencer.read_barrier().await?
            {
                shared.applied_up_to(position).await?;
            }

            shared.failure().map_or_else(|| keyspace.check_open(), Err)
        })
    }

    /// True if this keyspace renews and expires leases: it is alone, or leads and has applied the start of its term.
    pub fn keeps_time(self) -> bool {
        self.0.inner.shared.keeps_time()
    }

    /// True if a client has raised this alarm. Such an alarm never ends by itself.
    pub fn is_alarm_asked_for(self, alarm: Alarm) -> bool {
        self.0.inner.shared.published().alarms_asked_for.contains(&alarm)
    }

    /// Clears the NOSPACE that a member has raised by itself, and none that an operator has. Replies whether there was
    /// one.
    pub fn clear_shortage_of(self, member: MemberId) -> Pending<bool> {
        self.0.send(Command::OutOfSpace(member, false), |reply| done(reply).map(|(_, was_raised)| was_raised))
    }

    /// The whole state at `position` or later, for [`MemberDirectory::receive`]. Blocks until the position is applied
    /// and flushed. Errors: as `flush`.
    pub fn state_pieces(self, position: Position) -> Result<StatePieces, Error> {
        let shared = &self.0.inner.shared;
        block_on(shared.applied_up_to(position))?;
        self.0.flush()?;
        Ok(StatePieces::new(shared.view().sources.db))
    }
}

/// A locked data directory that is, or is to become, that of a member.
///
/// The shared log keeps its own records in `raft/`. The identity file changes last in each conversion, so a crash
/// leaves the old kind of directory or the new one. Every method may fail with `Io`, `Corrupt` or `NoSpace`.
#[derive(Debug)]
pub struct MemberDirectory {
    directory: Directory,
    ballast: Arc<Ballast>,
    environment: Environment,
    options: Options,
    meters: Meters,
    /// The segments of `raft/` that the database file points into.
    value_files: Arc<ValueFiles>,
    /// The database file is corrupt, and stays until `receive` has its successor.
    is_file_overlooked: AtomicBool,
    deletion_bytes: usize,
    upgrades: Vec<String>,
}

impl MemberDirectory {
    fn new(directory: Directory, ballast: Arc<Ballast>, environment: Environment, options: Options) -> MemberDirectory {
        let value_files = ValueFiles::within(&environment.fs, directory.records());
        MemberDirectory {
            directory,
            ballast,
            environment,
            options,
            meters: Meters::default(),
            value_files,
            is_file_overlooked: AtomicBool::new(false),
            deletion_bytes: DELETION_BYTES_DEFAULT,
            upgrades: Vec::new(),
        }
    }

    /// True if `dir` is the complete directory of a member. Changes nothing.
    pub fn exists(dir: &Path, environment: &Environment) -> Result<bool, Error> {
        Ok(Contents::read(environment.fs.as_ref(), dir)? == Contents::Member)
    }

    /// Locks a directory: a new one, a member's, or that of a single node, which is flushed first.
    pub fn lock(dir: &Path, options: Options, environment: &Environment) -> Result<MemberDirectory, Error> {
        let mut upgrades = Vec::new();
        let contents = Contents::read(environment.fs.as_ref(), dir)?;
        if !contents.is_new() && contents != Contents::Member {
            // A lease may expire meanwhile, and only the memory in `options` is known to exist.
            let single = Keyspace::builder(dir).options(options.clone()).deletion_bytes(options.memtable_bytes);
            let single = single.environment(environment.clone()).defer_raise().open()?;
            upgrades.clone_from(&single.inner.opened.upgrades);
            single.close_flushed()?;
        }

        let mut directory = Directory::open_any(&environment.fs, dir, environment.entropy.as_ref())?;
        directory.clear_unused_wal()?;
        let (ballast, environment) = open::ballast(&directory, &options, environment)?;
        if !would_refuse_before_upgrade(&directory, &environment)? {
            upgrades.extend(upgrade::run(&mut directory, environment.fs.as_ref())?);
        }

        if !directory.fresh && !directory.identity.replicated {
            // The log is about to be deleted.
            let db = Db::open(&environment.fs, &directory.db(), options.cache_bytes)?;
            let relocated = db.relocate_all();
            db.halt();
            relocated?;
        }
        Ok(MemberDirectory { upgrades, ..MemberDirectory::new(directory, ballast, environment, options) })
    }

    /// A line for each step of `lock` that converted files of an earlier release.
    pub fn upgrades(&self) -> &[String] {
        &self.upgrades
    }

    /// Locks a directory that an import or a restore has filled, and that no keyspace has opened since. Clears its
    /// alarms, which name members that are gone.
    ///
    /// The digest covers the whole state. Directories with equal digests may begin one shared log without a copy.
    pub fn lock_filled(
        dir: &Path,
        options: Options,
        environment: &Environment,
    ) -> Result<(MemberDirectory, Digest), Error> {
        let refusal = || {
            Error::other_io(
                format!("open data directory {}", dir.display()),
                "it is not as an import or a restore has left it",
            )
        };
        if Contents::read(environment.fs.as_ref(), dir)? != Contents::Single {
            return Err(refusal());
        }
        let directory = Directory::open(&environment.fs, dir, environment.entropy.as_ref())?;
        if !directory.is_as_filled() {
            return Err(refusal());
        }
        directory.clear_unused_wal()?;
        let (ballast, environment) = open::ballast(&directory, &options, environment)?;
        let db = Db::open(&environment.fs, &directory.db(), options.cache_bytes)?;
        let digest = clear_alarms(&db).and_then(|()| digest_of_state(&db));
        db.halt();
        Ok((MemberDirectory::new(directory, ballast, environment, options), digest?))
    }

    /// Gives the directory of a single node other ids, and leaves it a single node's. Only for a directory from
    /// [`MemberDirectory::lock_filled`]: later frames name their member.
    pub fn stay_single(mut self, cluster: u64, member: MemberId) -> Result<(), Error> {
        self.directory.identity.cluster = cluster;
        self.directory.identity.member = member;
        self.directory.complete()
    }

    /// Has the next start raise the revision, after it has applied the log up to `last`. `state` is what the directory
    /// was recovered from, if the database file does not show it.
    pub fn mark_for_raise(&self, state: Option<RecoveredState>, last: Position) -> Result<(), Error> {
        let db = Db::open(&self.environment.fs, &self.directory.db(), self.options.cache_bytes)?;
        let marked = raise::mark(&db, state, last);
        db.halt();
        marked
    }

    /// Sets the limit of [`KeyspaceBuilder::deletion_bytes`](crate::KeyspaceBuilder::deletion_bytes) for `open`.
    #[must_use]
    pub fn deletion_bytes(self, bytes: usize) -> MemberDirectory {
        MemberDirectory { deletion_bytes: bytes, ..self }
    }

    /// True if the directory has no data yet.
    pub fn is_new(&self) -> bool {
        self.directory.fresh
    }

    /// True if it is a member's already.
    pub fn is_member(&self) -> bool {
        self.directory.identity.replicated
    }

    /// The ids of cluster and member; random in a new directory.
    pub fn ids(&self) -> (u64, MemberId) {
        (self.directory.identity.cluster, self.directory.identity.member)
    }

    /// Treats a corrupt database file as missing, before `open_records`. Changes no file: the database file and its
    /// value files stay until [`MemberDirectory::receive`] has verified a new one.
    pub fn overlook_database_file(&mut self) {
        self.value_files = ValueFiles::within(&self.environment.fs, self.directory.records());
        *self.is_file_overlooked.get_mut() = true;
    }

    /// Deletes a database file that is known to be wrong, once the caller has kept a copy.
    pub fn remove_database_file(&self) -> Result<(), Error> {
        let fs = &self.environment.fs;
        let file = self.directory.db();
        let removed = fs.remove(&file).and_then(|()| fs.sync_dir(self.directory.path()));
        removed.map_err(|error| Error::io(format!("remove {}", file.display()), &error))
    }

    /// The last frame in the database file; `None` if there is no such file.
    pub fn flushed(&self) -> Result<Option<Position>, Error> {
        if self.is_file_overlooked.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let fs = &self.environment.fs;
        let file = self.directory.db();
        let found = fs.metadata(&file).map_err(|error| Error::io(format!("look at {}", file.display()), &error))?;
        found.map(|_| Ok(db::reached(fs, &file)?.position)).transpose()
    }

    /// Opens the log in `raft/`. It is empty unless the directory is a member's. Its id is random. A torn frame is cut
    /// before the first change of the log, or by `open`.
    pub fn open_records(&self) -> Result<LocalWal, Error> {
        let fs = &self.environment.fs;
        let id = self.directory.identity.wal;
        let dir = self.directory.records();
        let wal = if self.is_member() {
            self.directory.open_unchanged(fs, |unchanged| {
                let mut wal = LocalWal::open(unchanged, &dir, id, self.options.segment_bytes)?;
                wal_end::check(fs, &self.directory, &mut wal).map(|()| wal)
            })?
        } else {
            LocalWal::create(Arc::clone(fs), &dir, id, self.options.segment_bytes)?
        };
        // The log may be trimmed before the keyspace opens.
        if self.is_member() && self.flushed()?.is_some() {
            db::pin_value_files(fs, &self.directory.db(), &self.value_files)?;
        }
        // A member keeps a tail of this size for others that lag.
        let wal = wal.reusing_for(self.options.memtable_bytes.saturating_mul(2)).keeping(&self.value_files);
        let wal = wal.timed(Arc::clone(&self.environment.clock), Arc::clone(&self.meters.wal));
        Ok(wal.growing(&self.options, Limits::new(&self.options, WalKind::Shared).wal))
    }

    /// Checks, after `open_records`, that the value files of the database file are there. Changes nothing.
    pub fn check_value_files(&self) -> Result<(), Error> {
        self.value_files.find_retired()
    }

    /// Deletes the value files if there is no database file. One that was moved away is of no use afterwards.
    pub fn remove_orphaned_values(&self) -> Result<(), Error> {
        if self.flushed()?.is_some() || self.is_file_overlooked.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.value_files.find_retired()?;
        self.value_files.remove_unpinned().map(drop)
    }

    /// The bytes that `receive` may write. Removes what an interrupted copy has left.
    pub fn room_to_receive(&self) -> Result<u64, Error> {
        self.directory.remove_leftovers()?;
        let path = self.directory.path();
        let volume = self.environment.fs.volume(path);
        Ok(volume.map_err(|error| Error::io(format!("check the space in {}", path.display()), &error))?.free)
    }

    /// Replaces the database file by the state of another member. `arrived` runs when all of it is on the disk, before
    /// the replacement: the log must never be older than the file.
    pub fn receive(
        &self,
        chunks: impl Iterator<Item = Result<impl AsRef<[u8]>, Error>>,
        arrived: impl FnOnce(Position) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let fs = &self.environment.fs;
        let file = self.directory.db();
        self.directory.remove_leftovers()?;
        let new = db::unfinished(&file);
        let received = transfer::receive(fs, &new, self.options.cache_bytes, chunks).and_then(arrived);
        // Half a copy would fill the volume until the next try. The error of the copy says more than a second one.
        received.inspect_err(|_| drop(self.directory.remove_leftovers()))?;
        fs.rename(&new, &file).map_err(|error| Error::io(format!("rename {}", new.display()), &error))?;
        self.is_file_overlooked.store(false, Ordering::Relaxed);
        self.directory.remove_leftovers()?;
        // The new file is durable, and points into no log.
        self.value_files.remove_unpinned().map(drop)
    }

    /// Makes the directory a member's, with an empty keyspace if it has none.
    pub fn become_member(&mut self, cluster: u64, member: MemberId) -> Result<(), Error> {
        if self.flushed()?.is_none() {
            Db::create(&self.environment.fs, &self.directory.db(), self.options.cache_bytes)?.halt();
        }
        let identity = &mut self.directory.identity;
        identity.cluster = cluster;
        identity.member = member;
        identity.replicated = true;
        self.directory.complete()?;
        self.directory.clear_unused_wal()
    }

    /// Opens the keyspace of a member on its shared log.
    pub fn open(self, wal: Box<dyn Wal>) -> Result<Keyspace, Error> {
        let MemberDirectory { directory, ballast, environment, options, meters, value_files, deletion_bytes, .. } =
            self;
        let mut db = open::open_db(&directory, &environment.fs, &options)?;
        db.share_value_files(&value_files).inspect_err(|_| db.halt())?;
        let limits = (&options, deletion_bytes);
        let opened = open::start(directory, db, wal, meters, (ScrubRun::default(), ballast), limits, &environment)?;
        Ok(Keyspace::new(opened, &environment))
    }

    /// Applies all of `log`, and makes the directory that of a single node.
    pub fn become_single(self, wal: Box<dyn Wal>) -> Result<(), Error> {
        let path = self.directory.path().to_owned();
        let options = self.options.clone();
        let Environment { fs, entropy, .. } = self.environment.clone();
        self.open(wal)?.close_flushed()?;
        let mut directory = Directory::open_any(&fs, &path, entropy.as_ref())?;
        let db = Db::open(&fs, &directory.db(), options.cache_bytes)?;
        // The member's log is about to be deleted.
        db.relocate_all().and_then(|()| end_terms(&db)).inspect_err(|_| db.halt())?;
        let applied = db.reader()?.applied();
        db.halt();
        directory.identity.replicated = false;
        let dir = directory.wal();
        let id = directory.identity.wal;
        LocalWal::create_at(fs, &dir, id, options.segment_bytes, applied.position.next(), applied.digest)?;
        directory.complete()?;
        directory.clear_unused_wal()
    }
}

impl Keyspace {
    /// Closes, and fails unless the database file has everything: the log is about to be deleted.
    fn close_flushed(self) -> Result<(), Error> {
        self.close()?;
        let head = self.inner.shared.published();
        if head.sources.db.applied().position == head.position { Ok(()) } else { Err(Error::NoSpace) }
    }
}

/// True if the directory is due for an upgrade, and `open_records` will refuse its WAL. It then stays as its release
/// has left it. Errors: `Io`.
fn would_refuse_before_upgrade(directory: &Directory, environment: &Environment) -> Result<bool, Error> {
    if !upgrade::is_due(environment.fs.as_ref(), directory.path()) {
        return Ok(false);
    }

    match LocalWal::open_read_only(Arc::clone(&environment.fs), &directory.wal(), directory.identity.wal) {
        Ok(_) => Ok(false),
        Err(Error::Corrupt { .. } | Error::WalMismatch { .. }) => Ok(true),
        Err(error) => Err(error),
    }
}

fn clear_alarms(db: &Db) -> Result<(), Error> {
    let mut memtable = MemtableData { applied: db.reader()?.applied(), ..MemtableData::default() };
    memtable.alarms.extend(db.small_tables()?.alarms.into_iter().map(|alarm| (alarm, false)));
    if memtable.alarms.is_empty() {
        return Ok(());
    }
    db.reserve(&memtable, Garbage::Leave)?;
    db.flush(&memtable, Garbage::Leave).map(drop)
}

/// The digest of an import covers everything but users and roles.
fn digest_of_state(db: &Db) -> Result<Digest, Error> {
    let state = State::new(db.small_tables()?);
    Ok(state.applied.digest.chain(&access_checksum(&state.access).to_le_bytes()))
}

/// Marks the state of a former member as one without terms, so that each start restarts the leases again.
pub(crate) fn end_terms(db: &Db) -> Result<(), Error> {
    let mut memtable = MemtableData { applied: db.reader()?.applied(), ..MemtableData::default() };
    memtable.writers.insert(TERM_WRITER, WriterRow { generation: 0, writer: WriterId(0), number: 0 });
    db.reserve(&memtable, Garbage::Leave)?;
    db.flush(&memtable, Garbage::Leave).map(drop)
}
