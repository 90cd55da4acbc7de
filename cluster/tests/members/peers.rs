//! A running member's side of its connections: whom it greets, and whom it lets in.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use cluster::guards::identity::{PeerGreeting, PeerRefusal, ServerIdentity};
use cluster::{MemberTable, RaftStore};
use storage::MemberId;

use crate::network::Address;

pub(crate) struct Peers {
    /// This member, without a receiver.
    pub(crate) own: PeerGreeting,
    pub(crate) identity: ServerIdentity,
    store: RaftStore,
    /// The last greeting that came with each member's messages.
    heard: Mutex<BTreeMap<MemberId, Arc<PeerGreeting>>>,
}

impl Peers {
    pub(crate) fn new(own: PeerGreeting, identity: ServerIdentity, store: RaftStore) -> Peers {
        Peers { own, identity, store, heard: Mutex::default() }
    }

    /// The address of a member, and the greeting for it. A member with a newer table knows its address better.
    pub(crate) fn route_to(&self, to: MemberId) -> Option<(Address, PeerGreeting)> {
        let table = self.store.table();
        let newer = self.heard_from(to).filter(|told| told.edition > table.edition);
        let urls = newer.as_ref().map(|told| &told.peer_urls).or(table.members.get(&to).map(|row| &row.peer_urls));

        Some((Address::of(urls?)?, self.own.addressed(to, &table, &self.identity.token)))
    }

    pub(crate) fn refusal_of(&self, caller: &PeerGreeting, table: &MemberTable) -> Option<PeerRefusal> {
        self.own.refusal_of(caller, table, self.heard_from(caller.from).map(|told| told.directory))
    }

    pub(crate) fn record_heard(&self, caller: Arc<PeerGreeting>) {
        self.heard.lock().unwrap().insert(caller.from, caller);
    }

    fn heard_from(&self, id: MemberId) -> Option<Arc<PeerGreeting>> {
        self.heard.lock().unwrap().get(&id).cloned()
    }
}
