//! The search of `--rejoin`: a server without usable data asks for the entry at its address.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::guards::identity::{Claim, Kinship, PeerGreeting, ServerIdentity};
use storage::MemberId;

use crate::flags::MemberEntry;
use crate::network::Address;
use crate::process::Process;
use crate::threads::at_once;
use crate::world::World;

/// Within this time, a cluster that lists an address calls it.
const SILENCE: Duration = Duration::from_millis(1700);

pub(crate) struct EntrySearch {
    /// The id that follows from the new directory.
    new_id: MemberId,
    begun: Duration,
    /// The members that may mean this server, each with the time of its last call.
    callers: BTreeMap<Address, Duration>,
}

impl EntrySearch {
    pub(crate) fn new(new_id: MemberId, now: Duration) -> EntrySearch {
        EntrySearch { new_id, begun: now, callers: BTreeMap::new() }
    }

    pub(crate) fn hear(&mut self, own: &ServerIdentity, caller: &PeerGreeting, now: Duration) {
        if own.kinship(caller) != Kinship::Foreign {
            self.callers.extend(Address::of(&caller.peer_urls).map(|address| (address, now)));
        }
    }

    fn recent_callers(&self, now: Duration) -> Vec<Address> {
        self.callers.iter().filter(|(_, called)| now < **called + SILENCE).map(|(address, _)| *address).collect()
    }
}

impl World {
    /// One round of questions. Only a server that lists nobody else asks its callers, or bootstraps a cluster alone.
    pub(crate) fn search_member_entry(&self, nth: usize, search: &EntrySearch) -> Option<MemberEntry> {
        let flags = &self.machines[nth].flags;
        let now = self.time.now();
        let asked = if flags.listed.is_empty() { search.recent_callers(now) } else { flags.listed.clone() };
        if asked.is_empty() {
            return (now >= search.begun + SILENCE).then(|| flags.entry.clone());
        }

        let members = asked.into_iter().filter_map(|address| self.ask_as_outsider(nth, address));
        self.ask_for_member_entry(nth, members.max_by_key(|member| member.table().edition)?, search.new_id)
    }

    fn ask_as_outsider(&self, nth: usize, address: Address) -> Option<&Process> {
        let token = Some(self.machines[nth].flags.identity.token.clone());
        let greeting = PeerGreeting { claim: Some(Claim { token, expected: None }), ..PeerGreeting::default() };

        let member = self.machines[self.reached_from(nth, address)?].process()?;
        member.peers.identity.refusal_of_outsider(&greeting).is_none().then_some(member)
    }

    /// Takes an entry that was made for this directory, or asks the leader to make one.
    fn ask_for_member_entry(&self, nth: usize, member: &Process, new_id: MemberId) -> Option<MemberEntry> {
        let flags = &self.machines[nth].flags;
        let cluster = member.peers.own.cluster;
        let table = member.handle.store().table();
        let (&old, row) = table.members.iter().find(|(_, row)| row.peer_urls == flags.address.urls())?;
        flags.identity.check_succeeds(old, &table, &flags.identity.token).ok()?;

        let is_initial_member = (cluster, old) == (flags.entry.cluster, flags.entry.id) && row.published.is_none();
        if old == new_id || is_initial_member {
            return Some(MemberEntry { cluster, id: old, table });
        }

        let leader = self.ask_as_outsider(nth, Address::of(&table.members.get(&member.leader()?)?.peer_urls)?)?;
        flags.identity.check_succeeds(old, &leader.table(), &leader.peers.identity.token).ok()?;
        // A later round finds the new entry.
        at_once(leader.handle.swap(old, new_id));
        None
    }
}
