//! A member's process, started in the same steps as in the server.

use std::path::Path;

use cluster::guards::defect::{Defect, keep_disowned};
use cluster::start::{LogState, LogStep, MemberFlags, StartFacts, StartFlags, StartRefusal, StartStep, next_step};
use cluster::{ClusterHandle, Departure, MemberTable, NodeSettings, RaftStore, SharedLog};
use raft::{GetEntriesContext, Storage};
use storage::data_dir::inspect;
use storage::fs::SimFs;
use storage::{Environment, Keyspace, LogId, MemberDirectory, MemberId, Options, Position};

use crate::clock::TICKS_PER_SECOND;
use crate::copies::StateCopy;
use crate::network::Network;
use crate::threads::at_once;

const CLUSTER_ID: u64 = 7;

/// Small buffers, so that a few seconds of writes cause flushes and new segments.
fn options() -> Options {
    Options {
        recent_bytes: 512 << 10,
        recent_changes: 64,
        cache_bytes: 1 << 20,
        segment_bytes: 64 << 10,
        batch_bytes: 64 << 10,
        ballast_bytes: 256 << 10,
        ..Options::standard()
    }
}

/// Everything that a start needs.
pub(crate) struct Launch {
    pub(crate) id: MemberId,
    pub(crate) tail_bytes: u64,
    pub(crate) disk: SimFs,
    pub(crate) environment: Environment,
    pub(crate) network: Network,
    /// `None` for a member that joins.
    pub(crate) founders: Option<MemberTable>,
    pub(crate) copy: Option<StateCopy>,
}

impl Launch {
    /// Blocks. `Behind` asks for another start, with a copy.
    pub(crate) fn run(mut self) -> Result<Process, Departure> {
        let dir = Path::new("/data");
        let member = MemberFlags { lists_several: true, lists_itself: true, ..MemberFlags::default() };
        let flags = StartFlags {
            replicated: Some(true),
            must_exist: self.founders.is_none(),
            member: Some(member),
            ..StartFlags::default()
        };
        let mut facts = StartFacts { defect: self.copy.as_ref().map(|_| Defect::Behind), ..StartFacts::default() };
        let mut locked = None;

        loop {
            let step = match next_step(&inspect(&self.disk, dir), &flags, &facts) {
                Ok(step) => step,
                Err(StartRefusal::Unreadable(error)) => return Err(error.into()),
                Err(refusal) => panic!("the start is refused: {refusal:?}"),
            };

            match step {
                // This world has no etcd, and no second cluster.
                StartStep::FinishMigration | StartStep::CheckNotDisplaced => {}
                StartStep::OpenLog => {
                    let directory = MemberDirectory::lock(dir, options(), &self.environment)?;
                    let store = RaftStore::open(directory.open_records()?)?;
                    facts.log = Some(LogState::of(&directory, &store)?);
                    locked = Some((directory, store));
                }
                StartStep::Prepare(step) => {
                    let (directory, store) = locked.as_mut().unwrap();
                    self.prepare(step, directory, store)?;
                }
                StartStep::Serve => {
                    let (directory, store) = locked.unwrap();
                    return self.serve(directory, store);
                }
                other => panic!("no flag asks for {other:?}"),
            }
            facts.last = Some(step);
        }
    }

    fn prepare(&mut self, step: LogStep, directory: &mut MemberDirectory, store: &RaftStore) -> Result<(), Departure> {
        match step {
            LogStep::CheckValueFiles => directory.check_value_files()?,
            LogStep::KeepDisowned => drop(keep_disowned(directory, store, &self.disk, Path::new("/data"))?),
            LogStep::Resync => {
                self.take_copy(directory, store);
                if LogState::of(directory, store)? != LogState::Whole {
                    return Err(Departure::Behind);
                }
            }
            LogStep::Join => {
                if !self.take_copy(directory, store) {
                    return Err(Departure::Behind);
                }
                directory.become_member(CLUSTER_ID, self.id)?;
            }
            LogStep::Bootstrap => {
                store.found(Position(0), self.founders.take().unwrap())?;
                directory.become_member(CLUSTER_ID, self.id)?;
            }
            LogStep::StartLog => store.start_at(directory.flushed()?.unwrap_or_default())?,
            // No start has left the note of `--force-new-cluster`.
            LogStep::RearmForce => {}
            other => panic!("no flag asks for {other:?}"),
        }
        Ok(())
    }

    /// True if there is a copy, and it has replaced the database file.
    fn take_copy(&mut self, directory: &MemberDirectory, store: &RaftStore) -> bool {
        let id = self.id;
        self.copy.take().filter(|copy| copy.fits(id, store)).is_some_and(|StateCopy { point, pieces }| {
            let received = directory.receive(pieces.into_iter().map(Ok), |_| store.go_on_from(point));
            received.inspect_err(|error| println!("member {} does not take a copy: {error}", id.0)).is_ok()
        })
    }

    fn serve(self, directory: MemberDirectory, store: RaftStore) -> Result<Process, Departure> {
        let Launch { id, tail_bytes, disk, network, .. } = self;
        let settings = NodeSettings { id, election_ticks: TICKS_PER_SECOND, tail_bytes };
        // The threads of a dead process may run for a moment longer.
        let send = move |to, messages| !disk.is_frozen() && network.send(id, to, messages);
        let handle = ClusterHandle::start(settings, store.clone(), send)?;
        let log = SharedLog { id: LogId(CLUSTER_ID), store, member: Some(handle.clone()) };
        let keyspace = directory.open(Box::new(log))?;
        // Members may differ in this, and pass their states to each other.
        match keyspace.compress_values(!id.0.is_multiple_of(3)) {
            Ok(()) | Err(storage::Error::NoSpace) => Ok(Process { keyspace, handle }),
            Err(error) => Err(error.into()),
        }
    }
}

#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) keyspace: Keyspace,
    pub(crate) handle: ClusterHandle,
}

impl Process {
    /// The leader that it shows to its clients.
    pub(crate) fn leader(&self) -> Option<MemberId> {
        self.handle.view().borrow().standing.leader
    }

    /// True if the server would end its watches, fail its probes and name the full volume.
    pub(crate) fn says_full(&self) -> bool {
        self.handle.is_out_of_room() || self.keyspace.lacks_room_to_follow()
    }

    pub(crate) fn tick(&self) {
        at_once(self.handle.tick());
        self.keyspace.poke();
    }

    /// Why the server would end now.
    pub(crate) fn departure(&self) -> Option<Departure> {
        at_once(self.handle.departed()).or_else(|| at_once(self.keyspace.failed()).map(Departure::from))
    }

    /// The frames in its log that it has not applied.
    pub(crate) fn unapplied_frames(&self) -> Vec<bytes::Bytes> {
        let store = self.handle.store();
        let first = self.keyspace.status().applied.next().0;
        let end = store.last_index().unwrap() + 1;
        let entries = store.entries(first, end, None, GetEntriesContext::empty(false));
        entries.unwrap_or_default().into_iter().map(|entry| entry.data).collect()
    }
}
