//! A member's running process, and the reasons for its end.

use std::sync::Arc;

use cluster::guards::defect::{Defect, store_departure};
use cluster::guards::health::{FreeSpace, MemberHealth};
use cluster::guards::identity::{Kinship, PeerGreeting, PeerRefusal};
use cluster::{ClusterHandle, Departure, MemberTable};
use raft::{GetEntriesContext, Storage};
use storage::fs::SimFs;
use storage::{Error, Keyspace, MemberId};

use crate::duties::Duties;
use crate::launch::data_dir;
use crate::network::Envelope;
use crate::peers::Peers;
use crate::threads::at_once;

/// Why a process or a start ends.
pub(crate) struct ProcessEnd {
    /// `None` if no remedy helps.
    pub(crate) defect: Option<Defect>,
    pub(crate) reason: String,
}

impl ProcessEnd {
    pub(crate) fn of_departure(departure: &Departure) -> ProcessEnd {
        ProcessEnd { defect: Defect::of_departure(departure), reason: departure.to_string() }
    }

    pub(crate) fn of_keyspace(error: Error) -> ProcessEnd {
        ProcessEnd { defect: Defect::of_keyspace(&error), reason: error.to_string() }
    }
}

pub(crate) struct Process {
    pub(crate) keyspace: Keyspace,
    pub(crate) handle: ClusterHandle,
    pub(crate) peers: Arc<Peers>,
    pub(crate) duties: Duties,
}

impl Process {
    pub(crate) fn new(keyspace: Keyspace, handle: ClusterHandle, peers: Arc<Peers>) -> Process {
        Process { duties: Duties::new(&keyspace), keyspace, handle, peers }
    }

    pub(crate) fn id(&self) -> MemberId {
        self.peers.own.from
    }

    /// The leader that it shows to its clients.
    pub(crate) fn leader(&self) -> Option<MemberId> {
        self.handle.view().borrow().standing.leader
    }

    pub(crate) fn leads(&self) -> bool {
        self.leader() == Some(self.id())
    }

    pub(crate) fn table(&self) -> Arc<MemberTable> {
        Arc::clone(&self.handle.view().borrow().table)
    }

    /// True if it knows that a quorum has accepted it as a voter on this directory.
    pub(crate) fn is_established(&self) -> bool {
        let table = self.table();
        self.peers.own.is_published_in(&table) && table.voters().any(|voter| voter == self.id())
    }

    /// This world has no return path, so a member that answers is callable.
    pub(crate) fn health(&self) -> MemberHealth {
        MemberHealth::of(&self.keyspace, &self.handle, self.duties.stall, true)
    }

    /// True if the server would end its watches, fail its probes and name the full volume.
    pub(crate) fn says_full(&self) -> bool {
        self.health().free_space == FreeSpace::None
    }

    /// True if it refuses puts.
    pub(crate) fn has_trouble(&self) -> bool {
        self.health().free_space != FreeSpace::Enough
    }

    pub(crate) fn tick(&self) {
        at_once(self.handle.tick());
        self.keyspace.hooks().poke();
    }

    pub(crate) fn refusal_of(&self, caller: &PeerGreeting) -> Option<PeerRefusal> {
        self.peers.refusal_of(caller, &self.table())
    }

    /// Hands a message to raft, unless its greeting is refused.
    pub(crate) fn receive(&self, Envelope { greeting, message }: Envelope) {
        match self.refusal_of(&greeting) {
            None => {
                let from = greeting.from;
                self.peers.record_heard(greeting);
                at_once(self.handle.deliver(from, message));
            }
            Some(PeerRefusal::OtherCluster) if self.gives_way_to(&greeting) => {
                self.handle.depart(Departure::Failed("another cluster expects this server".to_owned()));
            }
            Some(_) => {}
        }
    }

    /// Every cluster of one is new in this world.
    fn gives_way_to(&self, caller: &PeerGreeting) -> bool {
        self.table().members.len() == 1 && self.peers.identity.kinship(caller) == Kinship::Own
    }

    pub(crate) fn has_ended(&self) -> bool {
        at_once(self.handle.departed()).is_some() || at_once(self.keyspace.failed()).is_some()
    }

    /// Why the server ends now. Stores what later starts must know.
    pub(crate) fn conclude(&self, disk: &SimFs) -> Option<ProcessEnd> {
        let Some(departure) = at_once(self.handle.departed()) else {
            return at_once(self.keyspace.failed()).map(ProcessEnd::of_keyspace);
        };

        let store = self.handle.store();
        store_departure(&departure, &self.peers.own, store, disk, data_dir()).unwrap();
        Some(ProcessEnd::of_departure(&departure))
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
