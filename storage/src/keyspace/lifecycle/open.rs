//! Opens a keyspace: locks the directory, opens the WAL and the database file, and replays unflushed frames.
//!
//! Repairs of the WAL and the database file wait until the replay has succeeded, so a refused start changes no byte.

use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use crate::db::{self, Db, DbReader};
use crate::dir::{Directory, Identity};
use crate::engine::commit::deletions::DELETION_BYTES_DEFAULT;
use crate::engine::commit::planner::{Planner, Writer};
use crate::engine::commit::value_spans::ValueLimits;
use crate::engine::commit::{self, Committer, SeenEvents};
use crate::engine::maintain;
use crate::engine::maintain::scrub::ScrubRun;
use crate::engine::sequencer::Sequencer;
use crate::engine::shared::{Published, Shared};
use crate::engine::space::{self, DataVolume, DiskUse, Limits, WalKind};
use crate::engine::watch::hub::Hub;
use crate::fs::{Ballast, Ballasted, FileSystem, Repairs};
use crate::keyspace::lifecycle::monitor::Monitor;
use crate::keyspace::lifecycle::{replay, wal_end};
use crate::keyspace::pending::block_on;
use crate::memtable::Bounds;
use crate::model::error::Error;
use crate::model::meters::Meters;
use crate::model::options::{Environment, Options};
use crate::model::reply::OpenReport;
use crate::model::types::{Digest, Position, WriterId};
use crate::mvcc::apply::State;
use crate::mvcc::read::Sources;
use crate::upgrade;
use crate::wal::frame::MAX_FRAME_LEN;
use crate::wal::{LocalWal, Wal, WalScrub, frames};

/// Everything that an open keyspace consists of.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) shared: Arc<Shared>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) directory: Directory,
    pub(crate) threads: Threads,
    pub(crate) report: OpenReport,
}

/// The threads of a keyspace.
#[derive(Debug)]
pub(crate) struct Threads {
    committer: Option<JoinHandle<()>>,
    others: Vec<JoinHandle<()>>,
    ended: Arc<AtomicBool>,
    pub(crate) monitor: Arc<Mutex<Monitor>>,
}

/// The committer's stack: transactions may be nested a few hundred deep.
pub(crate) const COMMITTER_STACK: usize = 16 << 20;

/// Caps `Options::batch_bytes`, so that a frame always fits the WAL.
const BATCH_BYTES_MAX: usize = MAX_FRAME_LEN / 4;

/// Opens a data directory with its own WAL.
pub(crate) fn open(
    path: &Path,
    options: &Options,
    deletion_bytes: usize,
    environment: &Environment,
) -> Result<Opened, Error> {
    let mut directory = Directory::open(&environment.fs, path, environment.entropy.as_ref())?;
    let (ballast, environment) = ballast(&directory, options, environment)?;
    if upgrade::is_due(environment.fs.as_ref(), directory.path()) {
        rehearse(&directory, &environment.fs, options)?;
    }
    let upgrades = upgrade::run(&mut directory, environment.fs.as_ref())?;

    let mut opened = open_locked(directory, ballast, (options, deletion_bytes), &environment)?;
    opened.report.upgrades = upgrades;
    Ok(opened)
}

/// Reads all that a start reads, and changes nothing. The release that wrote a directory may be the way out of a
/// refusal, so the refusal must come before the upgrade.
fn rehearse(directory: &Directory, fs: &Arc<dyn FileSystem>, options: &Options) -> Result<(), Error> {
    let (mut wal, db) = open_existing(directory, fs, options)?;
    let replayed = check(&db, &mut wal).and_then(|(mut state, reader)| {
        db.review_verdict()?;
        on_a_large_stack(|| replay::in_memory(&mut state, &Sources::of_db(reader), &mut wal))?
            .map_err(|error| db.explained(error))
    });

    db.halt();
    directory.forget_repairs();
    replayed
}

fn open_locked(
    mut directory: Directory,
    ballast: Arc<Ballast>,
    (options, deletion_bytes): (&Options, usize),
    environment: &Environment,
) -> Result<Opened, Error> {
    let fs = &environment.fs;
    let id = directory.identity.wal;
    let created = directory.fresh;
    let (wal, db) = if created {
        let wal = LocalWal::create(fs.clone(), &directory.wal(), id, options.segment_bytes)?;
        let db = Db::create(fs, &directory.db(), options.page_cache_bytes())?;
        failpoint!(Creating, Err);
        directory.complete()?;
        (wal, db)
    } else {
        open_existing(&directory, fs, options)?
    };
    let wal_bytes_read = wal.bytes_read();
    let damage = wal.recovery().damage.clone();

    let meters = Meters::default();
    let wal = wal.timed(environment.clock.clone(), meters.wal.clone()).keeping(db.value_files());
    let wal = wal.reusing_for(options.memtable_bytes).growing(options, Limits::new(options, WalKind::Local).wal);
    let scrub = ScrubRun::new(Some(WalScrub::new(fs.clone(), &directory.wal(), id)));
    let mut opened =
        start(directory, db, Box::new(wal), meters, (scrub, ballast), (options, deletion_bytes), environment)?;
    opened.report.bytes_read += wal_bytes_read + opened.shared.db().bytes_read();
    opened.report.created = created;
    opened.report.damage = damage;
    Ok(opened)
}

/// Opens the WAL and the database file of a complete directory. Their repairs wait in `directory`.
fn open_existing(directory: &Directory, fs: &Arc<dyn FileSystem>, options: &Options) -> Result<(LocalWal, Db), Error> {
    failpoint!(OpenWal, Err);
    let mut wal =
        open_wal(directory, fs, options.segment_bytes).map_err(|error| wal_end::explain(fs, directory, error))?;
    wal_end::check(fs, directory, &mut wal)?;

    failpoint!(OpenDb, Err);
    let db = open_db(directory, fs, options)?;
    if !wal.recovery().damage.is_empty() {
        let reach = db.reader().and_then(|snapshot| wal.check_reach(|segment| snapshot.last_value_in(segment)));
        reach.inspect_err(|_| db.halt())?;
    }
    Ok((wal, db))
}

/// Opens the directory's own WAL. Tolerates corruption in flushed frames; reads the position of the database file only
/// in that case.
fn open_wal(directory: &Directory, fs: &Arc<dyn FileSystem>, segment_bytes: u64) -> Result<LocalWal, Error> {
    let dir = directory.wal();
    let id = directory.identity.wal;
    let flushed = || db::reached(fs, &directory.db());
    let (opened, repairs) = Repairs::record(fs, |fs| LocalWal::open(fs, &dir, id, segment_bytes));
    let damage = match opened {
        Ok(wal) => match wal.recovery().cut {
            // A flushed frame was whole once, and the database file may point to its values.
            Some((torn, _)) if flushed().is_ok_and(|flushed| torn <= flushed.position) => {
                Error::corrupt(dir.display().to_string(), format!("the frame at position {torn} has lost a sector"))
            }
            _ => {
                directory.repair_later(repairs);
                return Ok(wal);
            }
        },
        Err(damage @ Error::Corrupt { .. }) => damage,
        Err(error) => return Err(error),
    };
    let Ok(flushed) = flushed() else { return Err(damage) };
    directory.open_unchanged(fs, |fs| LocalWal::open_behind(fs, &dir, id, segment_bytes, (flushed, damage)))
}

/// Opens the database file. The file stays unchanged until the start is accepted, or until a commit.
pub(crate) fn open_db(directory: &Directory, fs: &Arc<dyn FileSystem>, options: &Options) -> Result<Db, Error> {
    directory.open_unchanged(fs, |fs| Db::open(&fs, &directory.db(), options.page_cache_bytes()))
}

/// Opens a data directory whose WAL is elsewhere, shared or simulated.
pub(crate) fn open_with_wal(
    path: &Path,
    options: &Options,
    environment: &Environment,
    mut wal: Box<dyn Wal>,
) -> Result<Opened, Error> {
    let mut directory = Directory::open(&environment.fs, path, environment.entropy.as_ref())?;
    directory.bind_wal(wal.as_ref())?;
    let (ballast, environment) = ballast(&directory, options, environment)?;
    let environment = &environment;
    let db = if directory.fresh {
        let db = Db::create(&environment.fs, &directory.db(), options.page_cache_bytes())?;
        directory.complete()?;
        db
    } else {
        open_db(&directory, &environment.fs, options)?
    };
    if !db.used_files().is_empty() {
        // This WAL may be made of the same files, and would reuse them.
        check(&db, wal.as_mut()).map(drop).and_then(|()| db.relocate_all()).inspect_err(|_| db.halt())?;
    }
    let limits = (options, DELETION_BYTES_DEFAULT);
    start(directory, db, wal, Meters::default(), (ScrubRun::default(), ballast), limits, environment)
}

/// Opens the ballast, and returns it with an environment that uses it.
pub(crate) fn ballast(
    directory: &Directory,
    options: &Options,
    environment: &Environment,
) -> Result<(Arc<Ballast>, Environment), Error> {
    let path = directory.ballast();
    let ballast = Ballast::look(&environment.fs, &path, options.ballast_bytes);
    let ballast = Arc::new(ballast.map_err(|error| Error::io(format!("opening {}", path.display()), &error))?);
    let fs = Arc::new(Ballasted::new(environment.fs.clone(), ballast.clone()));
    Ok((ballast, Environment { fs, ..environment.clone() }))
}

pub(crate) fn start(
    directory: Directory,
    db: Db,
    mut wal: Box<dyn Wal>,
    meters: Meters,
    (scrub, ballast): (ScrubRun, Arc<Ballast>),
    (options, deletion_bytes): (&Options, usize),
    environment: &Environment,
) -> Result<Opened, Error> {
    let (mut state, snapshot) = match check(&db, wal.as_mut()) {
        Ok(checked) => checked,
        Err(error) => {
            // A refused database file must stay unchanged, so prevent the commit that redb makes on drop.
            db.halt();
            return Err(error);
        }
    };
    let verdict_note = db.review_verdict().inspect_err(|_| db.halt())?;
    let flushed = state.applied.position;
    let sources = Sources::of_db(snapshot);
    let member = directory.identity.member;
    let sequencer = Sequencer::of(wal.as_ref());
    let limits = Limits::new(options, if sequencer.is_shared() { WalKind::Shared } else { WalKind::Local });
    let head = Published::new(&state, member, sources, DiskUse::new(limits, &db, wal.size_bytes()));
    let volume = DataVolume::new(&environment.fs, directory.db(), member, ballast);
    let shared = Arc::new(Shared::new(head, options, sequencer, environment.clock.clone(), meters, volume, db));
    let bounds = Bounds {
        bytes: options.memtable_bytes,
        changes: options.memtable_changes,
        batch_bytes: options.batch_bytes.min(BATCH_BYTES_MAX),
    };
    let replayed = on_a_large_stack(|| replay::all(&shared, &mut state, wal.as_mut(), bounds));
    let replayed = replayed.and_then(|replayed| replayed).map_err(|error| shared.db().explained(error));
    let accepted = replayed.and_then(|frames| {
        shared.volume.ballast.drop_holes();
        directory.accept().map(|()| frames)
    });
    let frames_replayed = accepted.inspect_err(|_| shared.db().halt())?;
    shared.db().keep_verdict(verdict_note);
    space::measure(&shared)
        .map_err(|error| Error::io(format!("checking the space beside {}", shared.volume.path.display()), &error))?;
    shared.lease_clock.start(&state.leases, state.applied.time_ms, environment.clock.monotonic());
    if shared.published().sources.db.has_feature(db::Feature::Replica) {
        shared.lease_clock.leave_to_source();
    }
    let hub = Arc::new(Hub::new(state.applied.revision, options.watch_queue_bytes));
    let writer = new_writer(&state, directory.identity, environment);
    let planner = Planner::new(wal.id(), writer, shared.queue.limits, bounds.batch_bytes, shared.clock.monotonic());
    let delivering = Arc::clone(&hub);
    let passing = Arc::clone(&hub);
    let mut committer = Committer {
        shared: shared.clone(),
        wal,
        state,
        planner,
        bounds,
        deletion_bytes,
        value_limits: ValueLimits::new(options.segment_bytes),
        committed: VecDeque::new(),
        seen: SeenEvents::default(),
        trimmed: flushed.next(),
        at_rest: false,
        await_delivery: Box::new(move |revision| block_on(delivering.wait_for(revision))),
        deliver_if_small: Box::new(move |shared, revision| passing.deliver_if_small(shared, revision)),
        space_checks: space::SpaceChecks::default(),
        generation_begun: None,
    };
    if let Some(agreement) = shared.sequencer.agreement() {
        committer.join(agreement);
    }
    failpoint!(Start, Err);
    let monitor = Monitor::new(&environment.fs, &directory, &shared)?;
    let threads =
        Threads::spawn(committer, scrub, monitor, &shared, &hub, small!(&options.tuning.sweep_rows, &(3..=3)))?;
    let report = OpenReport { frames_replayed, ..OpenReport::default() };
    Ok(Opened { shared, hub, directory, threads, report })
}

/// Loads the state of the database file and checks that the WAL continues it.
fn check(db: &Db, wal: &mut dyn Wal) -> Result<(State, Arc<DbReader>), Error> {
    let state = State::new(db.small_tables()?);
    check_wal(wal, state.applied.position, state.applied.digest)?;
    db.value_files().find_retired()?;
    Ok((state, db.reader()?))
}

/// Checks that the WAL continues from the position of the database file, with no frame missing and with the same
/// digest.
pub(crate) fn check_wal(wal: &mut dyn Wal, flushed: Position, digest: Digest) -> Result<(), Error> {
    let mismatch = |position, reason: String| Err(Error::WalMismatch { position, reason });
    if wal.first() > flushed.next() {
        return mismatch(flushed.next(), format!("the log begins at {}, base ends at {flushed}", wal.first()));
    }
    if wal.end() <= flushed {
        return mismatch(flushed, format!("the log ends before {}, base holds {flushed}", wal.end()));
    }
    let Some((mut next, mut chain)) = wal.digest_near(flushed.next()) else { return Ok(()) };
    for frame in frames(wal, next, flushed) {
        let frame = frame?;
        chain = chain.chain(&frame.bytes);
        next = frame.position.next();
    }
    if next <= flushed {
        return mismatch(next, format!("the log has no frame here, it says that it ends at {}", wal.end()));
    }
    if chain != digest {
        return mismatch(flushed, format!("the log's digest is {chain:?}, base's is {digest:?}"));
    }
    Ok(())
}

/// Runs `work` on a stack as large as the committer's. Logged transactions may nest too deep for a default stack.
pub(crate) fn on_a_large_stack<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, Error> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("replay".to_owned()).stack_size(COMMITTER_STACK);
        let thread =
            thread.spawn_scoped(scope, inherit!(work)).map_err(|error| Error::io("start the replay thread", &error))?;
        Ok(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

fn new_writer(state: &State, identity: Identity, environment: &Environment) -> Writer {
    let last = state.writers.get(&identity.member);
    Writer {
        member: identity.member,
        generation: last.map_or(0, |last| last.generation) + 1,
        id: WriterId(environment.entropy.next_u64()),
        number: 0,
    }
}

impl Threads {
    fn spawn(
        committer: Committer,
        scrub: ScrubRun,
        monitor: Monitor,
        shared: &Arc<Shared>,
        hub: &Arc<Hub>,
        sweep_rows: &RangeInclusive<usize>,
    ) -> Result<Threads, Error> {
        let monitor = Arc::new(Mutex::new(monitor));
        let mut threads = Threads { committer: None, others: Vec::new(), ended: Arc::default(), monitor };
        let spawned = threads.spawn_all(committer, scrub, shared, hub, sweep_rows);
        if let Err(error) = &spawned {
            shared.fail(error.clone());
            threads.join(shared);
        }
        spawned.map(|()| threads)
    }

    fn spawn_all(
        &mut self,
        committer: Committer,
        scrub: ScrubRun,
        shared: &Arc<Shared>,
        hub: &Arc<Hub>,
        sweep_rows: &RangeInclusive<usize>,
    ) -> Result<(), Error> {
        let has_ended = |ended: &Arc<AtomicBool>| {
            let ended = ended.clone();
            move || ended.load(Ordering::Acquire)
        };
        let for_hub = hub.clone();
        let of_hub = shared.clone();
        let hub_ended = has_ended(&self.ended);
        self.others.push(spawn("hub", shared, move || for_hub.run(&of_hub, &hub_ended), {
            let hub = hub.clone();
            move |_| hub.end()
        })?);
        let for_db = shared.clone();
        let db_ended = has_ended(&self.ended);
        let sweep_rows = sweep_rows.clone();
        self.others.push(spawn(
            "maintenance",
            shared,
            move || maintain::run(&for_db, &db_ended, scrub, &sweep_rows),
            |shared| {
                shared.test_turns.end();
                let error = shared.over().unwrap_or(Error::Stopped);
                shared.requests.scrubs.answer_all(&Err(error.clone()));
                shared.requests.defragmentations.answer_all(&Err(error));
            },
        )?);
        let monitor = self.monitor.clone();
        let monitored = shared.clone();
        let monitor_ended = has_ended(&self.ended);
        self.others.push(spawn("monitor", shared, move || Monitor::run(&monitor, &monitored, &monitor_ended), |_| ())?);
        self.committer = Some(spawn("committer", shared, move || committer.run(), commit::leave)?);
        Ok(())
    }

    /// Waits for the committer, which must have been told to end, then ends the others.
    pub(crate) fn join(&mut self, shared: &Shared) {
        if let Some(committer) = self.committer.take() {
            join(committer, shared);
        }
        self.ended.store(true, Ordering::Release);
        shared.nudge();
        self.others.iter().for_each(|thread| thread.thread().unpark());
        self.others.drain(..).for_each(|thread| join(thread, shared));
    }
}

thread_local! {
    static IS_STORE_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// True on a thread that `spawn` has started. Such a thread runs a caller's code only in wakers.
pub(crate) fn is_store_thread() -> bool {
    IS_STORE_THREAD.get()
}

/// Starts a thread. A panic in `work` fails the keyspace. `last` always runs, so that no caller is left waiting.
pub(crate) fn spawn(
    name: &'static str,
    shared: &Arc<Shared>,
    work: impl FnOnce() + Send + 'static,
    last: impl FnOnce(&Shared) + Send + 'static,
) -> Result<JoinHandle<()>, Error> {
    let shared = shared.clone();
    let guarded = move || {
        IS_STORE_THREAD.set(true);
        // Unwind safe: unfinished changes are above every reader's revision, and no further write is accepted.
        if std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).is_err() {
            shared.panicked(name);
        }
        last(&shared);
    };
    let thread = std::thread::Builder::new().name(name.to_owned()).stack_size(COMMITTER_STACK);
    thread.spawn(inherit!(guarded)).map_err(|error| Error::io(format!("start the {name} thread"), &error))
}

pub(crate) fn join(thread: JoinHandle<()>, shared: &Shared) {
    let name = thread.thread().name().unwrap_or("unnamed").to_owned();
    if thread.join().is_err() {
        shared.panicked(&name);
    }
}
