//! The suites: each is a series of rows on one store.

mod auth;
mod files;
mod history;
mod keyspace;
mod kine;
mod leases;
mod namespace;
mod ranges;
mod replica;
mod txns;
mod versions;
mod watches;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::calls::timer::{Outcome, Timer};
use crate::calls::values::Values;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Suite {
    /// Keys of 50 bytes are written, listed, watched, compacted, saved, deleted and restored.
    Small,
    /// The same with ConfigMaps of 3 kB.
    Large,
    /// Large transactions, and single puts.
    Txns,
    /// One key with many versions, and a queue.
    Versions,
    /// Many watches are created, served and canceled.
    Watchers,
    /// Watches resume at an old revision.
    Resume,
    /// Many clients wait for one lock.
    Locks,
    /// Many leases, and one with many keys.
    Leases,
    /// Users, roles and permissions.
    Auth,
    /// The history and the undo of a Kubernetes namespace.
    Namespace,
    /// `import kine` from SQLite; needs the program sqlite3.
    Kine,
    /// A replica copies an etcd, and catches up on it; needs the program etcd.
    Replica,
}

impl Suite {
    pub(super) fn name(self) -> String {
        self.to_possible_value().expect("no suite is hidden").get_name().to_owned()
    }

    pub(super) fn has_etcd(self) -> bool {
        !matches!(self, Suite::Namespace | Suite::Kine | Suite::Replica)
    }

    /// Tells apart the rows that two suites share.
    pub(super) fn suffix(self) -> &'static str {
        match self {
            Suite::Small => ", 50 B",
            Suite::Large => ", 3 kB",
            _ => "",
        }
    }

    /// Further flags for all servers.
    pub(super) fn flags(self) -> &'static [&'static str] {
        match self {
            Suite::Txns => &["--max-txn-ops=10000000", "--max-request-bytes=10000000"],
            _ => &[],
        }
    }

    /// Errors: the preparation of a row has failed, or a row that later ones need.
    pub(super) async fn run(self, timer: &mut Timer<'_>) -> Outcome {
        match self {
            Suite::Small => keyspace::life(timer, Values::Plain).await,
            Suite::Large => keyspace::life(timer, Values::ConfigMaps).await,
            Suite::Txns => txns::run(timer).await,
            Suite::Versions => versions::run(timer).await,
            Suite::Watchers => watches::live(timer).await,
            Suite::Resume => watches::resume(timer).await,
            Suite::Locks => leases::lock(timer).await,
            Suite::Leases => leases::run(timer).await,
            Suite::Auth => auth::run(timer).await,
            Suite::Namespace => namespace::run(timer).await,
            Suite::Kine => kine::import(timer).await,
            Suite::Replica => replica::run(timer).await,
        }
    }
}
