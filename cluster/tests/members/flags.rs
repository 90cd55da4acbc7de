//! The flags of a server, and the entry in a table of members that they or a search lead to.

use cluster::MemberTable;
use cluster::guards::identity::ServerIdentity;
use cluster::start::{MemberFlags, StartFlags};
use storage::MemberId;

use crate::network::Address;

/// Who replaces a member that has lost its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replacer {
    Operator,
    /// The server itself, with `--rejoin`.
    Rejoin,
}

/// An entry for an empty directory.
#[derive(Clone, Debug)]
pub(crate) struct MemberEntry {
    pub(crate) cluster: u64,
    pub(crate) id: MemberId,
    pub(crate) table: MemberTable,
}

impl MemberEntry {
    /// True if the table has never changed, so that its log begins empty.
    pub(crate) fn is_of_initial_member(&self) -> bool {
        self.table.edition == 0
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ServerFlags {
    pub(crate) identity: ServerIdentity,
    pub(crate) address: Address,
    /// The other servers in `--initial-cluster`.
    pub(crate) listed: Vec<Address>,
    pub(crate) replacer: Replacer,
    /// The entry that `--initial-cluster` describes.
    pub(crate) entry: MemberEntry,
}

impl ServerFlags {
    /// The flags of servers that bootstrap a cluster together. Their ids count from 1.
    pub(crate) fn of_initial_members(
        cluster: u64,
        servers: &[(ServerIdentity, Address)],
        replacer: Replacer,
    ) -> Vec<ServerFlags> {
        let initial_members = || servers.iter().zip((1..).map(MemberId));
        let table = MemberTable::founding(initial_members().map(|((_, address), id)| (id, address.urls())));

        let flags = initial_members().map(|((identity, address), id)| ServerFlags {
            identity: identity.clone(),
            address: *address,
            listed: servers.iter().map(|(_, other)| *other).filter(|other| other != address).collect(),
            replacer,
            entry: MemberEntry { cluster, id, table: table.clone() },
        });
        flags.collect()
    }

    pub(crate) fn of_member(&self) -> MemberFlags {
        MemberFlags {
            lists_several: !self.listed.is_empty(),
            lists_itself: true,
            rejoins: self.replacer == Replacer::Rejoin,
            forces: false,
        }
    }

    pub(crate) fn of_start(&self) -> StartFlags {
        StartFlags {
            replicated: Some(true),
            must_exist: !self.entry.is_of_initial_member(),
            member: Some(self.of_member()),
            ..StartFlags::default()
        }
    }
}
