//! Checks the identity of a caller and of the member that it expects, and decides which refusals count.
//!
//! Ids alone prove nothing. A second installation with the same flags has the same cluster id and member ids, and an
//! address may pass to any server. The token, the member name and the random id of the directory tell them apart.
//!
//! The token comes from `--initial-cluster-token`, and is not stored. Members that can call each other do not compare
//! it. A member that cannot be called must have the receiver's token, unless one of the two has the default token.
//!
//! A refusal stops a member only if it comes from the member that was called, on that member's published directory.
//! `BothRemoved` lacks that proof, so it counts only from a quorum, or from the only other voter.
//!
//! If a sole voter is called by a member with a later table, the voter runs on a disk from before the cluster grew. Two
//! callers are exempt from this rule: one with another token, and one from before `--force-new-cluster`.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storage::MemberId;

use crate::node::Departure;
use crate::table::MemberTable;

/// A member may be restarted without its original flags. So a default token or name never proves a mismatch.
const DEFAULT_TOKEN: &str = "etcd-cluster";
const DEFAULT_NAME: &str = "default";

/// Identifies the sender of a request. The ids are 0 while a new member does not know them. The packet's encoding is
/// fixed, so the fields that serde skips travel in headers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PeerGreeting {
    /// The id of the sender's cluster.
    pub cluster: u64,
    /// The sender.
    pub from: MemberId,
    /// The member that the sender wants to call.
    pub to: MemberId,
    /// The random id of the sender's directory.
    pub directory: u64,
    /// The edition of the sender's table. A lagging member accepts a leader that it does not know if this is newer.
    pub edition: u64,
    /// The sender's peer URLs in that table.
    pub peer_urls: Vec<String>,
    /// The sender's clock.
    pub wall_ms: u64,
    /// `None` until [`addressed`](Self::addressed) sets it.
    #[serde(skip)]
    pub claim: Option<Claim>,
    /// A random number that identifies the sender's process, if it is a running member.
    #[serde(skip)]
    pub incarnation: Option<u64>,
    /// The least time that the sender adds to every lease when it becomes the leader, if it is a running member.
    #[serde(skip)]
    pub lease_grace: Option<Duration>,
}

/// The caller's token, and its description of the receiver.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Claim {
    /// Its `--initial-cluster-token`; `None` from a command that was given none.
    pub token: Option<String>,
    /// The receiver according to the caller's table; `None` if that member has never started.
    pub expected: Option<ExpectedMember>,
}

/// The published name and directory of the member that a caller expects.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExpectedMember {
    /// Its name.
    pub name: String,
    /// The random id of its directory.
    pub directory: u64,
}

/// Why a member refuses a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PeerRefusal {
    /// The cluster ids or the tokens differ.
    #[error(
        "it belongs to another cluster; compare --initial-cluster and its token, \
         and after a restore give all members the same snapshot"
    )]
    OtherCluster,
    /// The receiver is another member, or does not know the sender.
    #[error(
        "another member answers at that URL, it runs on another data directory than before, \
         or it does not know this one yet"
    )]
    Stranger,
    /// The sender was removed.
    #[error("this member was removed")]
    Removed,
    /// The sender has run on another directory before.
    #[error("this member has run on another data directory before")]
    OtherDirectory,
    /// The sender was removed, and so was the member that it calls. The sender cannot check this answer against a
    /// directory id, and a server of an earlier installation would give it too. Only a sender with a claim gets it.
    #[error("it says that this member was removed, and it is not the member that was there")]
    BothRemoved,
    /// Another process answers at the sender's peer URLs. Only a sender with an incarnation gets this or `Vacant`.
    #[error("another server answers at this member's peer URLs; if this one is a copy, stop it")]
    Duplicate,
    /// The receiver has the token and the name of the member that the sender calls, and waits for a member entry.
    #[error("the server there has no usable data, and waits to join the cluster")]
    Vacant,
}

/// A server as its flags describe it.
#[derive(Clone, Debug)]
pub struct ServerIdentity {
    /// `--initial-cluster-token`.
    pub token: String,
    /// `--name`.
    pub name: String,
}

/// Whether a calling member of a running cluster means this server, which lacks that cluster's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kinship {
    /// The caller means this server. A store that this server has just created gives way to the cluster.
    Own,
    /// The caller may mean this server. That prevents a bootstrap, but does not stop a running server.
    Unsure,
    /// The caller means another server, whose address has passed to this one. The call is ignored.
    Foreign,
}

/// How another member has answered this one's last probe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reception {
    /// It has not answered.
    #[default]
    Silent,
    /// It has accepted this member.
    Accepts,
    /// It has refused this member.
    Refuses(PeerRefusal),
}

impl PeerGreeting {
    /// This member's greeting for another member of its table.
    #[must_use]
    pub fn addressed(&self, to: MemberId, table: &MemberTable, token: &str) -> PeerGreeting {
        let expected =
            table.published(to).map(|own| ExpectedMember { name: own.name.clone(), directory: own.directory });

        PeerGreeting {
            to,
            edition: table.edition,
            peer_urls: table.members.get(&self.from).map(|row| row.peer_urls.clone()).unwrap_or_default(),
            claim: Some(Claim { token: Some(token.to_owned()), expected }),
            ..self.clone()
        }
    }

    /// Why this member refuses a caller that claims to be a member. Its earlier calls named `heard_directory`.
    pub fn refusal_of(
        &self,
        caller: &PeerGreeting,
        table: &MemberTable,
        heard_directory: Option<u64>,
    ) -> Option<PeerRefusal> {
        if caller.cluster != self.cluster {
            return Some(PeerRefusal::OtherCluster);
        }

        // The refusals below can stop the caller. So only the member that was called, or its successor, gives them.
        let is_meant =
            caller.to == self.from && caller.expected().is_none_or(|meant| meant.directory == self.directory);
        if !is_meant && !table.removed.contains(&caller.to) {
            return Some(PeerRefusal::Stranger);
        }
        if table.removed.contains(&caller.from) {
            return Some(if is_meant { PeerRefusal::Removed } else { PeerRefusal::BothRemoved });
        }
        let directory = table.published(caller.from).map(|own| own.directory).or(heard_directory);
        if directory.is_some_and(|known| known != caller.directory) {
            return Some(PeerRefusal::OtherDirectory);
        }

        let is_known = table.members.contains_key(&caller.from) || caller.edition > table.edition;
        (!is_meant || !is_known || caller.from == self.from).then_some(PeerRefusal::Stranger)
    }

    /// True if this member is the only voter, and the caller comes from a later table. Only this member could have made
    /// that table, so its directory is an old copy.
    pub fn is_outgrown_by(&self, caller: &PeerGreeting, identity: &ServerIdentity, table: &MemberTable) -> bool {
        let has_directory = caller.expected().is_some_and(|meant| meant.directory == self.directory);
        let is_meant = (has_directory || identity.kinship(caller) == Kinship::Own) && !identity.is_drill(caller);

        let is_colleague = caller.cluster == self.cluster && !table.removed.contains(&caller.from);
        is_colleague && is_meant && caller.edition > table.edition && table.voters().eq([self.from])
    }

    /// True if the table has this member's directory id, which means that a quorum has accepted the directory.
    pub fn is_published_in(&self, table: &MemberTable) -> bool {
        table.published(self.from).is_some_and(|own| own.directory == self.directory)
    }

    /// The departure that another member's refusal causes; `None` if this member goes on in spite of it.
    pub fn departure_after(&self, refusal: PeerRefusal, table: &MemberTable) -> Option<Departure> {
        match refusal {
            PeerRefusal::Removed => Some(Departure::Removed),
            PeerRefusal::OtherDirectory if !self.is_published_in(table) => Some(Departure::Forgetful),
            PeerRefusal::OtherDirectory
            | PeerRefusal::OtherCluster
            | PeerRefusal::Stranger
            | PeerRefusal::BothRemoved
            | PeerRefusal::Duplicate
            | PeerRefusal::Vacant => None,
        }
    }

    /// The departure that the others' refusals cause for a running member; `None` while a quorum accepts the member.
    ///
    /// A quorum protects the member only if it `has_had_leader`. Members that return after a `--force-new-cluster`
    /// elsewhere accept each other, and must not elect a second leader.
    pub fn expulsion(
        &self,
        table: &MemberTable,
        has_had_leader: bool,
        reception: impl Fn(MemberId) -> Reception,
    ) -> Option<Departure> {
        let accepts = |id| id == self.from || reception(id) == Reception::Accepts;
        if has_had_leader && table.majority(accepts) {
            return None;
        }

        let says_both_removed = |id| reception(id) == Reception::Refuses(PeerRefusal::BothRemoved);
        let others: Vec<_> = table.voters().filter(|id| *id != self.from).collect();
        if table.majority(says_both_removed) || matches!(others[..], [only] if says_both_removed(only)) {
            return Some(Departure::Removed);
        }

        table.members.keys().find_map(|id| match reception(*id) {
            Reception::Refuses(refusal) => self.departure_after(refusal, table),
            Reception::Silent | Reception::Accepts => None,
        })
    }

    /// Adds to `before` the members that claim that this one was removed, while a quorum still works with it. Their
    /// refusals no longer count. Otherwise, one member that was forced by mistake would stop the others at their
    /// restart.
    pub fn overruled(
        &self,
        before: &BTreeSet<MemberId>,
        table: &MemberTable,
        has_leader: bool,
        reception: impl Fn(MemberId) -> Reception,
    ) -> BTreeSet<MemberId> {
        let has_quorum = has_leader && table.majority(|id| id == self.from || reception(id) == Reception::Accepts);
        let is_overruled = |id: &MemberId| match reception(*id) {
            Reception::Accepts => false,
            Reception::Refuses(PeerRefusal::Removed) if has_quorum => true,
            Reception::Refuses(_) | Reception::Silent => before.contains(id),
        };

        table.members.keys().copied().filter(is_overruled).collect()
    }

    fn token(&self) -> Option<&str> {
        self.claim.as_ref()?.token.as_deref()
    }

    fn expected(&self) -> Option<&ExpectedMember> {
        self.claim.as_ref()?.expected.as_ref()
    }
}

impl ServerIdentity {
    /// How a caller is related to this server, which lacks the data of the caller's cluster.
    pub fn kinship(&self, caller: &PeerGreeting) -> Kinship {
        let compare = |told: Option<&str>, own: &str, default: &str| match told {
            Some(told) if told == own => Kinship::Own,
            Some(told) if told != default && own != default => Kinship::Foreign,
            _ => Kinship::Unsure,
        };
        let token = compare(caller.token(), &self.token, DEFAULT_TOKEN);
        let name = compare(caller.expected().map(|meant| meant.name.as_str()), &self.name, DEFAULT_NAME);

        match (token, name) {
            (Kinship::Foreign, _) | (_, Kinship::Foreign) => Kinship::Foreign,
            (Kinship::Own, Kinship::Own) => Kinship::Own,
            _ => Kinship::Unsure,
        }
    }

    /// True if the caller has a different token that is not the default. That is the only sign of a test cluster that
    /// runs on a copy of this server's data, because the copy has the same ids.
    pub fn is_drill(&self, caller: &PeerGreeting) -> bool {
        caller.token().is_some_and(|token| token != self.token && token != DEFAULT_TOKEN)
    }

    /// Why this member refuses a caller that is not a member: a server that looks for its member entry, or `resize`.
    pub fn refusal_of_outsider(&self, caller: &PeerGreeting) -> Option<PeerRefusal> {
        caller.token().is_some_and(|token| token != self.token).then_some(PeerRefusal::OtherCluster)
    }

    /// Why this member refuses to send messages over a connection that the caller has opened. Such a caller has not
    /// been reached at its member's peer URLs, so with another token it is a clone.
    pub fn refusal_of_collector(&self, caller: &PeerGreeting) -> Option<PeerRefusal> {
        (self.is_drill(caller) && self.token != DEFAULT_TOKEN).then_some(PeerRefusal::OtherCluster)
    }

    /// True if neither this server's name nor its peer URLs are those of the directory's member. A default name proves
    /// nothing.
    pub fn is_unlike(&self, peer_urls: &[String], owner: MemberId, table: &MemberTable) -> bool {
        let has_other_name = table.published(owner).is_some_and(|published| published.name != self.name);
        let has_other_urls = table.members.get(&owner).is_some_and(|row| row.peer_urls != peer_urls);
        has_other_name && has_other_urls && self.name != DEFAULT_NAME && table.members.len() > 1
    }

    /// Checks that this server may replace the member `old`, in a cluster with this token.
    pub fn check_succeeds(&self, old: MemberId, table: &MemberTable, token: &str) -> Result<(), Mismatch> {
        match table.published(old) {
            _ if self.token != token => Err(Mismatch::Token),
            Some(published) if published.name != self.name => Err(Mismatch::Name(published.name.clone())),
            _ => Ok(()),
        }
    }

    /// The name of the member that owns this directory, if the flags describe a different member of the same table.
    pub fn other_owner<'a>(&self, peer_urls: &[String], owner: MemberId, table: &'a MemberTable) -> Option<&'a str> {
        let owner_name = &table.published(owner).filter(|published| published.name != self.name)?.name;
        let is_this_server = |id: &MemberId| {
            let has_name = table.published(*id).is_some_and(|published| published.name == self.name);
            has_name || table.members.get(id).is_some_and(|row| row.peer_urls == peer_urls)
        };

        table.members.keys().filter(|id| **id != owner).any(is_this_server).then_some(owner_name)
    }
}

/// Why a server at a member's peer URLs may not replace that member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    /// The tokens differ.
    #[error("the cluster has another --initial-cluster-token")]
    Token,
    /// The member has this other name.
    #[error("the cluster's member at these peer URLs is {0:?}; give this server that --name, or remove the member")]
    Name(String),
}
