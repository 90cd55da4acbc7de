//! Why a replica ends its connection to a member of the source.

use rpc_wire::status::{self, Denial};
use tonic::Status;
use tools_undo::ClientError;
use tools_undo::dial::innermost;

/// Each prints as one line without a key's name, because every user of the replica may see it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Interruption {
    /// The same or another member may do later.
    #[error("{0}")]
    Passing(String),
    /// The next attempt is likely to fail in the same way, after etcd has read all that the replica lacks.
    #[error("{0}")]
    Stuck(String),
    /// The source has authentication, and the replica no login that it accepts.
    #[error("{0}; give --replica-user-file, with a user who has the role root")]
    Denied(String),
    /// No watch can bring the replica further, for this reason.
    #[error("{0}, so it copies a new snapshot")]
    NeedsSnapshot(&'static str),
    #[error("it is cluster {found:x}, and the replica has the data of {own:x}")]
    OtherCluster { found: u64, own: u64 },
    /// The replica cannot follow this source any more.
    #[error("{0}")]
    Final(String),
    #[error("the server is ending")]
    Ending,
}

impl From<Status> for Interruption {
    fn from(refusal: Status) -> Interruption {
        if std::error::Error::source(&refusal).is_some() {
            return Interruption::Passing(format!("the connection broke ({})", innermost(&refusal)));
        }

        if status::exceeds_own_limit(&refusal) {
            return Interruption::TOO_LARGE;
        }

        let is_denied = status::denial_before_call(&refusal).is_some_and(|denial| denial != Denial::Token);
        let line = ClientError::from(refusal).to_string();
        if is_denied { Interruption::Denied(line) } else { Interruption::Passing(line) }
    }
}

impl From<storage::Error> for Interruption {
    fn from(error: storage::Error) -> Interruption {
        match error {
            storage::Error::Stopped => Interruption::Ending,
            storage::Error::NoSpace => Interruption::Stuck(
                "the replica is full; free its volume, or raise its --quota-backend-bytes".to_owned(),
            ),
            error => Interruption::Stuck(error.to_string()),
        }
    }
}

impl Interruption {
    pub(crate) const COMPACTED_PAST: Interruption =
        Interruption::NeedsSnapshot("etcd has compacted revisions that the replica lacks");
    pub(crate) const TOO_LARGE: Interruption = Interruption::NeedsSnapshot("a message of etcd's watch is too large");
    pub(crate) const FAR_BEHIND: Interruption =
        Interruption::NeedsSnapshot("the replica lacks so many revisions that a watch would stall etcd");

    pub(crate) fn watch_ended() -> Interruption {
        Interruption::Passing("it has ended the watch".to_owned())
    }

    /// The source's history is no longer the replica's.
    pub(crate) fn diverged(sign: impl std::fmt::Display) -> Interruption {
        Interruption::Final(format!("{sign}, so etcd was restored or replaced, or one of the two is corrupt"))
    }

    pub(crate) fn other_changes(at: storage::Revision) -> Interruption {
        Interruption::diverged(format!("it has other changes at revision {at}"))
    }

    /// The line with the member's URL.
    pub(crate) fn at(&self, url: &str) -> String {
        let line = self.to_string();
        // A failure to connect names the URL already.
        if line.contains(url) { line } else { format!("{url}: {line}") }
    }
}
