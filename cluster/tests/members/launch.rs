//! The start of a member's process, in the same steps as in the server.
//!
//! A start cannot wait for the network, because time stands still while it works. It ends with a wish instead, and the
//! next start gets the outcome.

use std::path::Path;
use std::sync::Arc;

use cluster::guards::defect::{Defect, keep_outvoted, open_log};
use cluster::guards::identity::PeerGreeting;
use cluster::guards::last_copy::SnapshotReceiver;
use cluster::start::{LogState, LogStep, StartFacts, StartRefusal, StartStep, next_step};
use cluster::{ClusterHandle, Departure, MemberTable, NodeSettings, RaftStore, SharedLog};
use storage::dir::{Replacement, inspect};
use storage::fs::SimFs;
use storage::wal::Wal;
use storage::{Environment, Error, MemberDirectory, Options, Position, WalId};

use crate::clock::TICKS_PER_SECOND;
use crate::flags::{MemberEntry, ServerFlags};
use crate::network::Network;
use crate::peers::Peers;
use crate::process::{Process, ProcessEnd};
use crate::transfers::Snapshot;

pub(crate) fn data_dir() -> &'static Path {
    Path::new("/data")
}

/// Small buffers, so that a few seconds of writes cause flushes and new segments.
fn options() -> Options {
    Options {
        memtable_bytes: 512 << 10,
        memtable_changes: 64,
        cache_bytes: 1 << 20,
        segment_bytes: 64 << 10,
        batch_bytes: 64 << 10,
        ballast_bytes: 256 << 10,
        ..Options::standard()
    }
}

/// What a server remembers over its restarts in place.
#[derive(Clone, Default)]
pub(crate) struct StartOrders {
    pub(crate) defect: Option<Defect>,
    pub(crate) member_entry: Option<MemberEntry>,
    /// The indexes of the members that it asks next, if a snapshot transfer fails.
    pub(crate) later_sources: Vec<usize>,
}

/// The snapshot that a start can use.
pub(crate) enum Fetched {
    NotAsked,
    Nothing,
    Snapshot(Snapshot),
}

/// A member that asks the others for a snapshot.
pub(crate) struct Inquiry {
    pub(crate) own: PeerGreeting,
    pub(crate) table: MemberTable,
}

/// Why a start gave no process.
pub(crate) enum NoStart {
    WantsMemberEntry,
    WantsSnapshot(Box<Inquiry>),
    Ended(ProcessEnd),
}

impl From<ProcessEnd> for NoStart {
    fn from(end: ProcessEnd) -> NoStart {
        NoStart::Ended(end)
    }
}

impl From<Departure> for NoStart {
    fn from(departure: Departure) -> NoStart {
        ProcessEnd::of_departure(&departure).into()
    }
}

impl From<Error> for NoStart {
    fn from(error: Error) -> NoStart {
        let is_unusable = matches!(error, Error::Corrupt { .. } | Error::WalMismatch { .. });
        ProcessEnd { defect: is_unusable.then_some(Defect::Unusable), reason: error.to_string() }.into()
    }
}

/// Everything that a start needs.
pub(crate) struct Launch {
    pub(crate) flags: ServerFlags,
    pub(crate) orders: StartOrders,
    pub(crate) fetched: Fetched,
    pub(crate) tail_bytes: u64,
    pub(crate) disk: SimFs,
    pub(crate) environment: Environment,
    pub(crate) network: Network,
}

/// A locked directory with its log.
struct OpenRecords {
    directory: MemberDirectory,
    store: RaftStore,
    own: PeerGreeting,
}

impl OpenRecords {
    fn state(&self) -> Result<LogState, Error> {
        LogState::of(&self.directory, &self.store)
    }

    fn wish_for_snapshot(&self, table: MemberTable) -> NoStart {
        NoStart::WantsSnapshot(Box::new(Inquiry { own: self.own.clone(), table }))
    }

    /// True if the snapshot is of use, and has replaced the database file.
    fn take(&self, Snapshot { point, terms, chunks }: Snapshot, disk: &SimFs) -> Result<bool, Departure> {
        let OpenRecords { directory, store, own } = self;
        let receiver = SnapshotReceiver { id: own.from, directory, store, fs: disk, dir: data_dir() };
        if !receiver.accepts(&point, &terms)? {
            return Ok(false);
        }

        let received = receiver.install(point, chunks.into_iter().map(Ok));
        Ok(received.inspect_err(|error| println!("member {} does not take a copy: {error}", own.from.0)).is_ok())
    }
}

impl Launch {
    /// Blocks.
    pub(crate) fn run(mut self) -> Result<Process, NoStart> {
        let flags = self.flags.of_start();
        let mut facts = StartFacts { defect: self.orders.defect, ..StartFacts::default() };
        let mut locked = None;

        loop {
            let step = match next_step(&inspect(&self.disk, data_dir()), &flags, &facts) {
                Ok(step) => step,
                Err(StartRefusal::Unreadable(error)) => return Err(error.into()),
                Err(StartRefusal::Banned) => return Err(Departure::Forgetful.into()),
                Err(refusal) => panic!("the start is refused: {refusal:?}"),
            };

            match step {
                // This world has no etcd.
                StartStep::FinishMigration => {}
                // Only a replacement leaves remains here, and its successor has a member entry.
                StartStep::CheckFormerStore => {}
                StartStep::Replace | StartStep::FindMemberEntry if self.orders.member_entry.is_none() => {
                    return Err(NoStart::WantsMemberEntry);
                }
                StartStep::Replace => {
                    self.set_aside()?;
                    facts.has_member_entry = true;
                }
                StartStep::FindMemberEntry => facts.has_member_entry = true,
                StartStep::OpenWal => facts.log = Some(locked.insert(self.lock()?).state()?),
                StartStep::Prepare(step) => self.prepare(step, locked.as_mut().unwrap())?,
                StartStep::Serve => return self.serve(locked.unwrap()),
                other => panic!("no flag asks for {other:?}"),
            }
            facts.last = Some(step);
        }
    }

    fn set_aside(&self) -> Result<(), Error> {
        let moved = Replacement::of(&self.disk, data_dir()).set_aside(self.environment.clock.wall_ms() / 1000);
        moved.map(drop).map_err(|error| Error::io("move the files aside", &error))
    }

    fn lock(&self) -> Result<OpenRecords, NoStart> {
        let mut directory = MemberDirectory::lock(data_dir(), options(), &self.environment)?;
        let (log, _) = open_log(&mut directory, self.orders.defect.filter(|defect| !defect.needs_new_id()))?;
        let (cluster, from) = directory.ids();
        let own = PeerGreeting { cluster, from, directory: log.id().0, ..PeerGreeting::default() };
        let store = RaftStore::open(log)?;

        if let Some(owner) = self.flags.identity.other_owner(&self.flags.address.urls(), from, &store.table()) {
            return Err(ProcessEnd { defect: None, reason: format!("it is the directory of {owner}") }.into());
        }
        Ok(OpenRecords { directory, store, own })
    }

    fn prepare(&mut self, step: LogStep, records: &mut OpenRecords) -> Result<(), NoStart> {
        let OpenRecords { directory, store, .. } = &*records;
        match step {
            LogStep::CheckValueFiles => directory.check_value_files().map_err(ProcessEnd::of_keyspace)?,
            LogStep::KeepOutvoted => drop(keep_outvoted(directory, store, &self.disk, data_dir())?),
            LogStep::Resync => self.resync(records)?,
            LogStep::TakeMemberEntry => self.become_member(self.orders.member_entry.clone().unwrap(), records)?,
            LogStep::Join | LogStep::Bootstrap => self.become_member(self.flags.entry.clone(), records)?,
            LogStep::StartLog => store.start_at(directory.flushed()?.unwrap_or_default())?,
            // No start has left the marker of `--force-new-cluster`.
            LogStep::RearmForce => {}
            other => panic!("no flag asks for {other:?}"),
        }
        Ok(())
    }

    /// A member that gets no snapshot goes on with its own state, if it has one: the others may need its vote.
    fn resync(&mut self, records: &OpenRecords) -> Result<(), NoStart> {
        let has_asked_all = !matches!(self.fetched, Fetched::NotAsked) && self.orders.later_sources.is_empty();
        let has_snapshot = self.take_snapshot(records)?;

        if (has_snapshot || has_asked_all) && records.state()? == LogState::Whole {
            return Ok(());
        }
        Err(records.wish_for_snapshot(records.store.table()))
    }

    fn become_member(&mut self, member_entry: MemberEntry, records: &mut OpenRecords) -> Result<(), NoStart> {
        records.own.cluster = member_entry.cluster;
        records.own.from = member_entry.id;

        if member_entry.is_of_initial_member() {
            records.store.found(Position(0), member_entry.table)?;
        } else if !self.take_snapshot(records)? {
            return Err(records.wish_for_snapshot(member_entry.table));
        }
        Ok(records.directory.become_member(member_entry.cluster, member_entry.id)?)
    }

    fn take_snapshot(&mut self, records: &OpenRecords) -> Result<bool, Departure> {
        match std::mem::replace(&mut self.fetched, Fetched::Nothing) {
            Fetched::Snapshot(snapshot) => records.take(snapshot, &self.disk),
            Fetched::NotAsked | Fetched::Nothing => Ok(false),
        }
    }

    fn serve(self, OpenRecords { directory, store, own }: OpenRecords) -> Result<Process, NoStart> {
        let Launch { flags, tail_bytes, disk, network, .. } = self;
        let id = own.from;
        let log_id = WalId(own.cluster);
        let peers = Arc::new(Peers::new(own, flags.identity, store.clone()));

        let of_sender = Arc::clone(&peers);
        let send = move |to, messages| {
            // The threads of a dead process may run for a moment longer.
            let route = of_sender.route_to(to).filter(|_| !disk.is_frozen());
            route.is_some_and(|(address, greeting)| network.send(flags.address, address, greeting, messages))
        };
        let settings = NodeSettings { id, election_ticks: TICKS_PER_SECOND, tail_bytes };
        let handle = ClusterHandle::start(settings, store.clone(), send)?;

        let log = SharedLog { id: log_id, store, member: Some(handle.clone()) };
        let keyspace = directory.open(Box::new(log)).map_err(ProcessEnd::of_keyspace)?;
        // Members may differ in this, and pass their states to each other.
        match keyspace.compress_values(!id.0.is_multiple_of(3)) {
            Ok(()) | Err(Error::NoSpace) => Ok(Process::new(keyspace, handle, peers)),
            Err(error) => Err(error.into()),
        }
    }
}
