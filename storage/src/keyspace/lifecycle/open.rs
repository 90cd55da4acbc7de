//! Opens a keyspace: locks the directory, opens the log and base, and replays unflushed frames.
//!
//! The repairs of log and base wait until the replay has succeeded, so a refused start changes no byte.

use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use crate::db::{self, Base, BaseReader};
use crate::dir::{Directory, Identity, Refusal};
use crate::engine::commit::deletions::DELETION_BYTES_DEFAULT;
use crate::engine::commit::planner::{Planner, Writer};
use crate::engine::commit::value_spans::ValueLimits;
use crate::engine::commit::{self, Committer, SeenEvents};
use crate::engine::maintain;
use crate::engine::maintain::scrub::ScrubRun;
use crate::engine::sequencer::Sequencer;
use crate::engine::shared::{Published, Shared};
use crate::engine::space::{self, DataVolume, DiskUse, Limits, LogKind};
use crate::engine::watch::hub::Hub;
use crate::fs::{Ballast, Ballasted, FileSystem, Repairs};
use crate::keyspace::lifecycle::monitor::Monitor;
use crate::keyspace::lifecycle::{log_end, replay};
use crate::keyspace::pending::block_on;
use crate::memtable::Bounds;
use crate::model::error::Error;
use crate::model::meters::Meters;
use crate::model::options::{Environment, Options};
use crate::model::reply::OpenReport;
use crate::model::types::{Digest, Position, WriterId};
use crate::mvcc::apply::State;
use crate::mvcc::read::Sources;
use crate::wal::frame::MAX_FRAME_LEN;
use crate::wal::{LocalLog, Log, LogScrub, frames};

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

/// Caps `Options::batch_bytes`, so that a frame always fits the log.
const BATCH_BYTES_MAX: usize = MAX_FRAME_LEN / 4;

/// Opens a data directory with its own log.
pub(crate) fn open(
    path: &Path,
    options: &Options,
    deletion_bytes: usize,
    environment: &Environment,
) -> Result<Opened, Refusal> {
    let mut directory = Directory::open(&environment.fs, path, environment.entropy.as_ref())?;
    let plain = &environment.fs;
    let (ballast, environment) = ballast(&directory, options, environment)?;
    let had_former_names = directory.end_file().is_none();
    let renamed = directory.take_current_names(&environment.fs);
    let renamed = renamed.map_err(Refusal::Failure);
    let opened = renamed.and_then(|()| open_locked(directory, ballast, (options, deletion_bytes), &environment));
    if opened.is_err() && had_former_names {
        // The previous release may be the way out. The error of the start says more than a second one.
        drop(Directory::lock_complete(plain, path).and_then(|mut directory| directory.take_former_names()));
    }
    opened
}

fn open_locked(
    mut directory: Directory,
    ballast: Arc<Ballast>,
    (options, deletion_bytes): (&Options, usize),
    environment: &Environment,
) -> Result<Opened, Refusal> {
    let fs = &environment.fs;
    let id = directory.identity.log;
    let created = directory.fresh;
    let (log, base) = if created {
        let log = LocalLog::create(fs.clone(), &directory.log(), id, options.segment_bytes)?;
        let base = Base::create(fs, &directory.base(), options.cache_bytes)?;
        failpoint!(Creating, |error| Err(Refusal::Failure(error)));
        directory.complete()?;
        (log, base)
    } else {
        failpoint!(OpenLog, |error| Err(Refusal::Failure(error)));
        let mut log =
            open_log(&directory, fs, options.segment_bytes).map_err(|error| log_refusal(&directory, fs, error))?;
        log_end::check(fs, &directory, &mut log)?;
        failpoint!(OpenBase, |error| Err(Refusal::Failure(error)));
        (log, open_base(&directory, fs, options).map_err(|error| base_refusal(&directory, fs, error))?)
    };
    let log_bytes_read = log.bytes_read();
    let damage = log.recovery().damage.clone();
    if !damage.is_empty() {
        let reach = base.reader().and_then(|snapshot| log.check_reach(|segment| snapshot.last_value_in(segment)));
        reach.inspect_err(|_| base.halt())?;
    }

    let meters = Meters::default();
    let log = log.timed(environment.clock.clone(), meters.log.clone()).keeping(base.value_files());
    let log = log.reusing_for(options.recent_bytes).growing(options, Limits::new(options, LogKind::Local).log);
    let scrub = ScrubRun::new(Some(LogScrub::new(fs.clone(), &directory.log(), id)));
    let mut opened =
        start(directory, base, Box::new(log), meters, (scrub, ballast), (options, deletion_bytes), environment)?;
    opened.report.bytes_read += log_bytes_read + opened.shared.base().bytes_read();
    opened.report.created = created;
    opened.report.damage = damage;
    Ok(opened)
}

/// Tells a newer format from other failures of `open_log`. The directory is still locked, so its files are unchanged.
fn log_refusal(directory: &Directory, fs: &Arc<dyn FileSystem>, error: Error) -> Refusal {
    match error {
        Error::LogMismatch { .. } if LocalLog::has_newer_format(fs.as_ref(), &directory.log()) => {
            Refusal::NewerFormat(error)
        }
        _ => Refusal::Failure(log_end::explain(fs, directory, error)),
    }
}

/// The same for `open_base`.
fn base_refusal(directory: &Directory, fs: &Arc<dyn FileSystem>, error: Error) -> Refusal {
    match error {
        Error::Io { .. } if db::has_newer_format(fs, &directory.base()) => Refusal::NewerFormat(error),
        _ => Refusal::Failure(error),
    }
}

/// Opens the directory's own log. Tolerates corruption in flushed frames; reads the position of base only in that case.
fn open_log(directory: &Directory, fs: &Arc<dyn FileSystem>, segment_bytes: u64) -> Result<LocalLog, Error> {
    let dir = directory.log();
    let id = directory.identity.log;
    let flushed = || db::reached(fs, &directory.base());
    let (opened, repairs) = Repairs::record(fs, |fs| LocalLog::open(fs, &dir, id, segment_bytes));
    let damage = match opened {
        Ok(log) => match log.recovery().cut {
            // A flushed frame was whole once, and base may point to its values.
            Some((torn, _)) if flushed().is_ok_and(|flushed| torn <= flushed.position) => {
                Error::corrupt(dir.display().to_string(), format!("the frame at position {torn} has lost a sector"))
            }
            _ => {
                directory.repair_later(repairs);
                return Ok(log);
            }
        },
        Err(damage @ Error::Corrupt { .. }) => damage,
        Err(error) => return Err(error),
    };
    let Ok(flushed) = flushed() else { return Err(damage) };
    directory.open_unchanged(fs, |fs| LocalLog::open_behind(fs, &dir, id, segment_bytes, (flushed, damage)))
}

/// Opens base. The file stays unchanged until the start is accepted, or until a commit.
pub(crate) fn open_base(directory: &Directory, fs: &Arc<dyn FileSystem>, options: &Options) -> Result<Base, Error> {
    directory.open_unchanged(fs, |fs| Base::open(&fs, &directory.base(), options.cache_bytes))
}

/// Opens a data directory whose log is elsewhere, shared or simulated.
pub(crate) fn open_with_log(
    path: &Path,
    options: &Options,
    environment: &Environment,
    mut log: Box<dyn Log>,
) -> Result<Opened, Error> {
    let mut directory = Directory::open(&environment.fs, path, environment.entropy.as_ref())?;
    directory.bind_log(log.as_ref())?;
    let (ballast, environment) = ballast(&directory, options, environment)?;
    let environment = &environment;
    let base = if directory.fresh {
        let base = Base::create(&environment.fs, &directory.base(), options.cache_bytes)?;
        directory.complete()?;
        base
    } else {
        open_base(&directory, &environment.fs, options)?
    };
    if !base.used_files().is_empty() {
        // This log may be made of the same files, and would reuse them.
        check(&base, log.as_mut()).map(drop).and_then(|()| base.relocate_all()).inspect_err(|_| base.halt())?;
    }
    let limits = (options, DELETION_BYTES_DEFAULT);
    start(directory, base, log, Meters::default(), (ScrubRun::default(), ballast), limits, environment)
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
    base: Base,
    mut log: Box<dyn Log>,
    meters: Meters,
    (scrub, ballast): (ScrubRun, Arc<Ballast>),
    (options, deletion_bytes): (&Options, usize),
    environment: &Environment,
) -> Result<Opened, Error> {
    let (mut state, snapshot) = match check(&base, log.as_mut()) {
        Ok(checked) => checked,
        Err(error) => {
            // A refused base must stay unchanged, so prevent the commit that redb makes on drop.
            base.halt();
            return Err(error);
        }
    };
    let verdict_note = base.review_verdict().inspect_err(|_| base.halt())?;
    let flushed = state.applied.position;
    let sources = Sources::of_base(snapshot);
    let member = directory.identity.member;
    let sequencer = Sequencer::of(log.as_ref());
    let limits = Limits::new(options, if sequencer.is_shared() { LogKind::Shared } else { LogKind::Local });
    let head = Published::new(&state, member, sources, DiskUse::new(limits, &base, log.size_bytes()));
    let volume = DataVolume::new(&environment.fs, directory.base(), member, ballast);
    let shared = Arc::new(Shared::new(head, options, sequencer, environment.clock.clone(), meters, volume, base));
    let bounds = Bounds {
        bytes: options.recent_bytes,
        changes: options.recent_changes,
        batch_bytes: options.batch_bytes.min(BATCH_BYTES_MAX),
    };
    let replayed = on_a_large_stack(|| replay::all(&shared, &mut state, log.as_mut(), bounds));
    let replayed = replayed.and_then(|replayed| replayed).map_err(|error| shared.base().explained(error));
    let accepted = replayed.and_then(|frames| {
        shared.volume.ballast.drop_holes();
        directory.accept().map(|()| frames)
    });
    let frames_replayed = accepted.inspect_err(|_| shared.base().halt())?;
    shared.base().keep_verdict(verdict_note);
    space::measure(&shared)
        .map_err(|error| Error::io(format!("looking for room beside {}", shared.volume.path.display()), &error))?;
    shared.lease_clock.start(&state.leases, state.applied.time_ms, environment.clock.monotonic());
    let hub = Arc::new(Hub::new(state.applied.revision, options.watch_queue_bytes));
    let writer = new_writer(&state, directory.identity, environment);
    let planner = Planner::new(log.id(), writer, shared.queue.limits, bounds.batch_bytes, shared.clock.monotonic());
    let delivering = Arc::clone(&hub);
    let passing = Arc::clone(&hub);
    let mut committer = Committer {
        shared: shared.clone(),
        log,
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

/// Loads the state of base and checks that the log continues it.
fn check(base: &Base, log: &mut dyn Log) -> Result<(State, Arc<BaseReader>), Error> {
    let state = State::new(base.small_tables()?);
    check_log(log, state.applied.position, state.applied.digest)?;
    base.value_files().find_retired()?;
    Ok((state, base.reader()?))
}

/// Checks that the log continues from the position of base, without a gap and with the same digest.
pub(crate) fn check_log(log: &mut dyn Log, flushed: Position, digest: Digest) -> Result<(), Error> {
    let mismatch = |position, reason: String| Err(Error::LogMismatch { position, reason });
    if log.first() > flushed.next() {
        return mismatch(flushed.next(), format!("the log begins at {}, base ends at {flushed}", log.first()));
    }
    if log.end() <= flushed {
        return mismatch(flushed, format!("the log ends before {}, base holds {flushed}", log.end()));
    }
    let Some((mut next, mut chain)) = log.digest_near(flushed.next()) else { return Ok(()) };
    for frame in frames(log, next, flushed) {
        let frame = frame?;
        chain = chain.chain(&frame.bytes);
        next = frame.position.next();
    }
    if next <= flushed {
        return mismatch(next, format!("the log has no frame here, it says that it ends at {}", log.end()));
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
        let for_base = shared.clone();
        let base_ended = has_ended(&self.ended);
        let sweep_rows = sweep_rows.clone();
        self.others.push(spawn(
            "maintenance",
            shared,
            move || maintain::run(&for_base, &base_ended, scrub, &sweep_rows),
            |shared| {
                shared.test_turns.end();
                let error = shared.over().unwrap_or(Error::Stopped);
                shared.scrubs.answer_all(&Err(error.clone()));
                shared.defragmentations.answer_all(&Err(error));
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
