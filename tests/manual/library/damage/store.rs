//! A single node, or the only member of a cluster, on a simulated disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cluster::guards::defect::open_log;
use cluster::start::LogState;
use cluster::{ClusterHandle, LOG_VERSION, MemberRow, MemberTable, NodeSettings, RaftStore, SharedLog};
use storage::fs::SimFs;
use storage::{Environment, Error, Keyspace, MemberDirectory, MemberId, Options, Position, WalId};
use tokio::runtime::Runtime;

const CLUSTER: u64 = 5;
const MEMBER: MemberId = MemberId(1);
/// A request that takes so long hangs.
const HANG: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub(super) enum Role {
    Single,
    Member,
}

pub(super) struct Store {
    pub(super) keyspace: Keyspace,
    raft: Option<ClusterHandle>,
    disk: SimFs,
    runtime: Runtime,
}

pub(super) fn data_dir() -> &'static Path {
    Path::new("/data")
}

/// The cache holds a few pages, so that a running store reads its disk.
fn options() -> Options {
    Options {
        cache_bytes: 32 << 10,
        segment_bytes: 64 << 10,
        batch_bytes: 64 << 10,
        ballast_bytes: 64 << 10,
        ..Options::standard()
    }
}

fn environment(disk: &SimFs) -> Environment {
    Environment { fs: Arc::new(disk.clone()), ..Environment::system() }
}

impl Store {
    pub(super) fn create(role: Role, disk: &SimFs) -> Store {
        if let Role::Member = role {
            let mut directory = MemberDirectory::lock(data_dir(), options(), &environment(disk)).unwrap();
            let members = [(MEMBER, MemberRow::default())].into();
            let table = MemberTable { log_version: LOG_VERSION, members, ..MemberTable::default() };
            RaftStore::open(directory.open_records().unwrap()).unwrap().found(Position(0), table).unwrap();
            directory.become_member(CLUSTER, MEMBER).unwrap();
        }
        Store::start(role, disk).unwrap()
    }

    /// A member that would fetch a snapshot counts as refused.
    pub(super) fn start(role: Role, disk: &SimFs) -> Result<Store, Error> {
        Store::start_with(role, disk, options())
    }

    /// With a cache that has space for all values.
    pub(super) fn start_with_large_cache(role: Role, disk: &SimFs) -> Result<Store, Error> {
        Store::start_with(role, disk, Options { cache_bytes: 4 << 20, ..options() })
    }

    fn start_with(role: Role, disk: &SimFs, options: Options) -> Result<Store, Error> {
        let (keyspace, raft) = match role {
            Role::Single => (Keyspace::open(data_dir(), options, environment(disk))?, None),
            Role::Member => start_member(disk, options).map(|(keyspace, raft)| (keyspace, Some(raft)))?,
        };

        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let store = Store { keyspace, raft, disk: disk.clone(), runtime };
        store.wait(store.keyspace.replica().caught_up())?;
        Ok(store)
    }

    /// The answer, unless the member ends first.
    pub(super) fn wait<T>(&self, answer: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let departure = async {
            match &self.raft {
                Some(raft) => raft.departed().await,
                None => std::future::pending().await,
            }
        };

        self.runtime.block_on(async {
            tokio::select! {
                biased;
                answer = answer => answer,
                _ = departure => Err(Error::OutcomeUnknown),
                () = tokio::time::sleep(HANG) => panic!("a request hangs"),
            }
        })
    }

    /// A member trims its log only at a tick.
    pub(super) fn tick(&self) {
        if let Some(raft) = &self.raft {
            self.runtime.block_on(raft.tick());
        }
    }

    /// Returns the disk as a restart finds it.
    pub(super) fn kill(self) -> SimFs {
        self.disk.freeze();
        self.disk.restart()
    }

    /// Kills after the end of the WAL is recorded.
    pub(super) fn kill_at_rest(self) -> SimFs {
        self.keyspace.maintenance().look_after_files();
        self.kill()
    }

    pub(super) fn close(self) -> SimFs {
        self.keyspace.close().unwrap();
        self.kill()
    }
}

fn start_member(disk: &SimFs, options: Options) -> Result<(Keyspace, ClusterHandle), Error> {
    let refusal = |reason: &str| Error::corrupt("the member", reason);
    let environment = environment(disk);
    if !MemberDirectory::exists(data_dir(), &environment)? {
        return Err(refusal("the directory is not a member's"));
    }

    let mut directory = MemberDirectory::lock(data_dir(), options, &environment)?;
    let (log, corrupt_file) = open_log(&mut directory, None)?;
    corrupt_file.map_or(Ok(()), Err)?;
    let store = RaftStore::open(log)?;
    if LogState::of(&directory, &store)? != LogState::Whole {
        return Err(refusal("it needs a snapshot"));
    }
    directory.check_value_files()?;
    store.start_at(directory.flushed()?.unwrap_or_default())?;

    let settings = NodeSettings { id: MEMBER, election_ticks: 40, tail_bytes: 64 << 10 };
    let raft = ClusterHandle::start(settings, store.clone(), |_, _| true);
    let raft = raft.map_err(|departure| refusal(&departure.to_string()))?;
    let log = SharedLog { id: WalId(CLUSTER), store, member: Some(raft.clone()) };
    Ok((directory.open(Box::new(log))?, raft))
}
