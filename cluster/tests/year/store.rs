//! A single node or a member with the server's defaults, on a simulated disk and a set clock.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cluster::{ClusterHandle, MemberTable, NodeSettings, RaftStore, SharedLog};
use kit::Rng;
use storage::fs::SimFs;
use storage::{
    Clock, Entropy, Environment, HistoryPolicy, Key, Keyspace, MemberDirectory, MemberId, Options, Position, Tuning,
    WalId, block_on,
};

/// The server's default for `--history-retention`.
pub(crate) const RETENTION_SECONDS: u64 = 24 * 3600;
/// The server's default for `--history-skip`.
const SKIPPED: [&str; 3] = ["/registry/leases/", "/registry/masterleases/", "/registry/events/"];

pub(crate) const DATA_DIR: &str = "/data";
const CLUSTER: u64 = 1;
const MEMBER: MemberId = MemberId(1);
/// The wall clock when a store is created.
const BEGIN_MS: u64 = 1_800_000_000_000;
/// The size of a log segment, and of the log that a member keeps for others. A month's writes fill it several times.
pub(crate) const SEGMENT_BYTES: u64 = 256 << 10;
/// Real time after which a wait counts as a hang.
const HANG: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Role {
    Node,
    /// The only voter of a cluster, on Raft's log.
    Member,
}

#[derive(Debug)]
struct SetClock {
    seconds: AtomicU64,
}

impl Clock for SetClock {
    fn monotonic(&self) -> Duration {
        Duration::from_secs(self.seconds.load(Ordering::SeqCst))
    }

    fn wall_ms(&self) -> u64 {
        BEGIN_MS + 1000 * self.seconds.load(Ordering::SeqCst)
    }
}

#[derive(Debug)]
struct SeededEntropy(Mutex<Rng>);

impl Entropy for SeededEntropy {
    fn next_u64(&self) -> u64 {
        self.0.lock().unwrap().number()
    }
}

pub(crate) struct Store {
    pub(crate) keyspace: Keyspace,
    pub(crate) disk: SimFs,
    pub(crate) role: Role,
    clock: Arc<SetClock>,
    raft: Option<ClusterHandle>,
}

impl Store {
    pub(crate) fn create(role: Role) -> Store {
        Store::open(role, SimFs::new(), 0, Options::standard().cache_bytes)
    }

    /// Starts a second store on a copy of the disk. It has no page cache, so the disk counts every visit of a page.
    pub(crate) fn uncached_copy(&self) -> Store {
        Store::open(self.role, self.disk.restart(), self.clock.monotonic().as_secs(), 0)
    }

    fn open(role: Role, disk: SimFs, seconds: u64, cache_bytes: usize) -> Store {
        let clock = Arc::new(SetClock { seconds: AtomicU64::new(seconds) });
        let entropy = Arc::new(SeededEntropy(Mutex::new(Rng::new(seconds))));
        let environment = Environment { fs: Arc::new(disk.clone()), clock: clock.clone(), entropy };
        let options = options(cache_bytes);
        let (keyspace, raft) = match role {
            Role::Node => (Keyspace::builder(DATA_DIR).environment(environment).options(options).open().unwrap(), None),
            Role::Member => {
                let (keyspace, raft) = open_member(options, &environment);
                (keyspace, Some(raft))
            }
        };

        let mut policy = HistoryPolicy::new(Duration::from_secs(RETENTION_SECONDS));
        policy.skip = SKIPPED.iter().map(|prefix| Key::copy_of(prefix).unwrap()).collect();
        keyspace.keep_history(Some(policy)).unwrap();
        keyspace.compress_values(true).unwrap();
        keyspace.server().barrier().unwrap();

        let store = Store { keyspace, disk, role, clock, raft };
        store.maintain();
        store
    }

    pub(crate) fn advance_clock(&self, seconds: u64) {
        self.clock.seconds.fetch_add(seconds, Ordering::SeqCst);
    }

    /// Runs the periodic work once: Raft's tick, the check of the files, and the maintenance that is due.
    pub(crate) fn tick(&self) {
        if let Some(raft) = &self.raft {
            block_on(raft.tick());
        }
        self.keyspace.maintenance().look_after_files();
        self.maintain();
    }

    /// Lets the maintenance thread work until it has no task left.
    pub(crate) fn maintain(&self) {
        self.keyspace.hooks().rest();
        wait_until("the maintenance ends", || self.keyspace.hooks().give_turn().is_none());
    }

    /// Waits until every overdue lease has expired. No lease may be in its last second.
    pub(crate) fn await_expiries(&self) {
        let is_living = |id| self.keyspace.lease_time_to_live(id, false).unwrap().is_some_and(|time| time.ttl > 0);
        wait_until("overdue leases expire", || {
            self.keyspace.hooks().poke();
            self.maintain();
            self.keyspace.leases().into_iter().all(is_living)
        });
        self.keyspace.server().barrier().unwrap();
    }

    pub(crate) fn compact_all(&self) {
        self.keyspace.compact(self.keyspace.revision().0).wait().unwrap();
        self.maintain();
    }

    pub(crate) fn defragment(&self) {
        let shrunk = self.keyspace.defragment();
        self.maintain();
        shrunk.wait().unwrap();
    }
}

/// Small buffers, so that a month has flushes by size and new segments. Flushes are still thousands of busy seconds
/// apart, as in a calm server.
fn options(cache_bytes: usize) -> Options {
    Options {
        memtable_changes: 8000,
        cache_bytes,
        segment_bytes: SEGMENT_BYTES,
        batch_bytes: 64 << 10,
        ballast_bytes: 0,
        tuning: Tuning { by_turns: true, ..Tuning::STANDARD },
        ..Options::standard()
    }
}

/// Bootstraps a cluster of one, or starts its member again.
fn open_member(options: Options, environment: &Environment) -> (Keyspace, ClusterHandle) {
    let mut directory = MemberDirectory::lock(Path::new(DATA_DIR), options, environment).unwrap();
    let store = RaftStore::open(directory.open_records().unwrap()).unwrap();
    if directory.is_new() {
        store.found(Position(0), MemberTable::founding([(MEMBER, Vec::new())])).unwrap();
        directory.become_member(CLUSTER, MEMBER).unwrap();
    }
    store.start_at(directory.flushed().unwrap().unwrap_or_default()).unwrap();

    let settings = NodeSettings { id: MEMBER, election_ticks: 40, tail_bytes: SEGMENT_BYTES };
    let raft = ClusterHandle::start(settings, store.clone(), |_, _| false).unwrap();
    let log = SharedLog { id: WalId(CLUSTER), store, member: Some(raft.clone()) };
    (directory.open(Box::new(log)).unwrap(), raft)
}

fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !condition() {
        assert!(begun.elapsed() < HANG, "never: {what}");
        std::thread::yield_now();
    }
}
