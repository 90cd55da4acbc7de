//! Checks that both ends of a peer call are the expected members, and decides which refusals stop the caller.
//!
//! Ids alone prove nothing. A second installation with the same flags has the same cluster id and member ids, and an
//! address may pass to any server. The token, the member name and the random id of the directory tell them apart.
//!
//! The token comes from `--initial-cluster-token`, and is not stored. Members that can open connections to each other
//! do not compare tokens. A member that accepts no connections must have the token of the member that it calls, unless
//! one of the two has the default token.
//!
//! A refusal stops a member only if it comes from the member that was called, running on the data directory that it has
//! *published*: recorded in the table of members, the cluster's replicated membership list. The exception,
//! `BothRemoved`, comes from some other member. It stops a running caller only if a quorum, or the only other voter,
//! sends it.
//!
//! If the only voter of a cluster is called by a member with a later table of members, the voter must be running on a
//! copy of its disk from before the cluster grew. Two kinds of caller do not prove that: one whose token is neither the
//! voter's nor the default, and one that `--force-new-cluster` has removed.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storage::MemberId;

use crate::node::Departure;
use crate::table::MemberTable;

/// etcd's default for `--initial-cluster-token`. A member may be restarted without its original flags, so a default
/// token or name never proves that two servers belong to different clusters.
const DEFAULT_TOKEN: &str = "etcd-cluster";
const DEFAULT_NAME: &str = "default";

/// Identifies the sender of a request. The ids are 0 while a new member does not know them. The serialized form of this
/// struct cannot change, so the `#[serde(skip)]` fields travel in request headers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PeerGreeting {
    /// The id of the sender's cluster.
    pub cluster: u64,
    /// The sender's member id.
    pub from: MemberId,
    /// The member that the sender wants to call.
    pub to: MemberId,
    /// The random id of the sender's directory.
    pub directory: u64,
    /// The edition (version number) of the sender's table of members. A receiver accepts a sender that is missing from
    /// its own table if this edition is higher, so that a lagging member can follow a leader that joined recently.
    pub edition: u64,
    /// The sender's peer URLs, according to its own table of members.
    pub peer_urls: Vec<String>,
    /// The sender's wall-clock time, in milliseconds.
    pub wall_ms: u64,
    /// The sender's `--initial-cluster-token`, and the member that it expects to reach. `None` until
    /// [`addressed`](Self::addressed) sets it.
    #[serde(skip)]
    pub claim: Option<Claim>,
    /// A random number that identifies the sender's process; `None` unless the sender is a running member.
    #[serde(skip)]
    pub incarnation: Option<u64>,
    /// The least time that the sender adds to every lease when it becomes the leader; `None` unless the sender is a
    /// running member.
    #[serde(skip)]
    pub lease_grace: Option<Duration>,
}

/// The caller's cluster token, and the name and directory id that it expects the receiver to have.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Claim {
    /// The caller's `--initial-cluster-token`; `None` if the caller is a CLI command that was given no token.
    pub token: Option<String>,
    /// The receiver's name and directory id in the caller's table of members; `None` if that member has never started.
    pub expected: Option<ExpectedMember>,
}

/// The name and directory id that the caller's table of members lists for the member that it calls.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExpectedMember {
    /// The expected member's `--name`.
    pub name: String,
    /// The random id of the expected member's data directory.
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
    /// The receiver is not the member or the data directory that the sender expects, or it does not know the sender.
    #[error(
        "another member answers at that URL, it runs on another data directory than before, \
         or it does not know this one yet"
    )]
    Stranger,
    /// The sender was removed from the cluster.
    #[error("this member was removed")]
    Removed,
    /// The sender's member id is known with another data directory, so the sender may have lost its Raft log and votes.
    #[error("this member has run on another data directory before")]
    OtherDirectory,
    /// The sender and the member that it calls were both removed, and the receiver now has that member's address. The
    /// sender knows no directory id for whoever answers there, so it cannot rule out that the receiver belongs to an
    /// earlier installation with the same ids.
    #[error("it says that this member was removed, and it is not the member that was there")]
    BothRemoved,
    /// Another process answers at the sender's peer URLs, so the sender may be a copy of that member. `Duplicate` and
    /// `Vacant` are sent only to a sender whose greeting has an `incarnation`.
    #[error("another server answers at this member's peer URLs; if this one is a copy, stop it")]
    Duplicate,
    /// The receiver has the token and the name of the member that the sender calls, but no usable data. It waits to get
    /// a member id from the cluster.
    #[error("the server there has no usable data, and waits to join the cluster")]
    Vacant,
}

/// The cluster token and the member name from this server's flags.
#[derive(Clone, Debug)]
pub struct ServerIdentity {
    /// `--initial-cluster-token`.
    pub token: String,
    /// `--name`.
    pub name: String,
}

/// Whether a member of a running cluster that calls this server really wants to reach it, judged by token and name. It
/// applies to a server that has none of that cluster's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kinship {
    /// Token and name match, so this server is the member that the caller expects. If this server runs alone on a new
    /// store, it stops serving, because its clients expect the cluster's data.
    Own,
    /// Token and name neither prove nor rule out that this server is the expected member. The call prevents a
    /// bootstrap, but does not stop a running server.
    Unsure,
    /// The caller means another server, whose address has passed to this one. The call is ignored.
    Foreign,
}

/// Whether another member accepted this member's identity at the last probe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reception {
    /// The other member has not answered.
    #[default]
    Silent,
    /// The other member has accepted this member's greeting.
    Accepts,
    /// The other member has refused this member's greeting, for the given reason.
    Refuses(PeerRefusal),
}

impl PeerGreeting {
    /// Builds the greeting for a call to the member `to`. It adds `token` and, from `table`, the edition, this member's
    /// peer URLs, and the name and directory id of `to`.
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

    /// Returns why this member refuses `caller`, which claims to be a member; `None` if it accepts the call.
    /// `heard_directory` is the directory id from the caller's earlier calls. It is used if `table` has none for the
    /// caller.
    pub fn refusal_of(
        &self,
        caller: &PeerGreeting,
        table: &MemberTable,
        heard_directory: Option<u64>,
    ) -> Option<PeerRefusal> {
        if caller.cluster != self.cluster {
            return Some(PeerRefusal::OtherCluster);
        }

        // The refusals below can make the caller shut down. So this member gives them only if it is the member that the
        // caller wanted, or if that member was removed and this one now answers at its address.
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

    /// True if this member is the only voter in `table`, and `caller` is a member of the same cluster with a later
    /// table. Only this member could have committed that later table, so it must be running on an old copy of its data
    /// directory.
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

    /// Returns the reason for which this member must stop after another member has answered with `refusal`; `None` if
    /// this member keeps running.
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

    /// Returns the reason for which this running member must stop, given each member's answer to its last probe in
    /// `reception`. Returns `None` if no refusal stops it, or if a quorum accepts it.
    ///
    /// Acceptance by a quorum overrides the refusals only if `has_had_leader` is true. Suppose that one member has run
    /// `--force-new-cluster` while the others were down. When those restart, they accept each other, but must obey its
    /// `Removed` before they elect a second leader.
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

    /// Returns the members whose refusals this member ignores; `before` is the previous result. A member enters the set
    /// if it answers `Removed` although this member has a leader and is accepted by a quorum. It leaves the set once it
    /// accepts this member. The set is stored, so that a member started with `--force-new-cluster` by mistake cannot
    /// stop the others when they restart and have no leader yet.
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
    /// Compares the token of `caller`, and the name that it expects, with this server's flags. Returns whether this
    /// server, which has no data of the caller's cluster, is the member that `caller` wants to reach.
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

    /// Returns `OtherCluster` if `caller` sends a token that differs from this server's, and `None` to accept it. This
    /// check is for callers that are not members: a server that asks for its member id, or the command `resize`.
    pub fn refusal_of_outsider(&self, caller: &PeerGreeting) -> Option<PeerRefusal> {
        caller.token().is_some_and(|token| token != self.token).then_some(PeerRefusal::OtherCluster)
    }

    /// Checks a `caller` that asks to receive its Raft messages over a connection that it has opened itself. Returns
    /// `OtherCluster` if the two tokens differ and neither is the default, and `None` to accept the caller. Such a
    /// caller has not been reached at its member's peer URLs, so another token is taken to mean that it runs on a copy
    /// of that member's data.
    pub fn refusal_of_collector(&self, caller: &PeerGreeting) -> Option<PeerRefusal> {
        (self.is_drill(caller) && self.token != DEFAULT_TOKEN).then_some(PeerRefusal::OtherCluster)
    }

    /// True if this server's name and `peer_urls` both differ from those that `table` has for `owner`, the member whose
    /// data directory it has opened. The directory is then probably a copy. Always false if this server has the default
    /// name, or if `table` has only one member.
    pub fn is_unlike(&self, peer_urls: &[String], owner: MemberId, table: &MemberTable) -> bool {
        let has_other_name = table.published(owner).is_some_and(|published| published.name != self.name);
        let has_other_urls = table.members.get(&owner).is_some_and(|row| row.peer_urls != peer_urls);
        has_other_name && has_other_urls && self.name != DEFAULT_NAME && table.members.len() > 1
    }

    /// Checks that this server may replace the member `old`: it must have the cluster's `token`, and the name that
    /// `table` lists for `old`, if any.
    pub fn check_succeeds(&self, old: MemberId, table: &MemberTable, token: &str) -> Result<(), Mismatch> {
        match table.published(old) {
            _ if self.token != token => Err(Mismatch::Token),
            Some(published) if published.name != self.name => Err(Mismatch::Name(published.name.clone())),
            _ => Ok(()),
        }
    }

    /// Detects a server that was started on another member's data directory. `owner` is the member that the directory
    /// belongs to. Returns the name of `owner` if this server has another name, and its name or `peer_urls` belong to
    /// another member in `table`.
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
    /// The server's `--initial-cluster-token` differs from the cluster's.
    #[error("the cluster has another --initial-cluster-token")]
    Token,
    /// The server's `--name` differs from the member's. The `String` is the member's name.
    #[error("the cluster's member at these peer URLs is {0:?}; give this server that --name, or remove the member")]
    Name(String),
}
