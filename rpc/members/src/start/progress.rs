//! The stage that a start has reached. It is reported to health probes, to the supervisor, and to clients that call
//! before the server serves.

use std::fmt;
use std::sync::Arc;

use tokio::sync::watch;

/// What a start is doing. Its `Display` text completes a sentence that begins with "the server".
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum StartStage {
    /// Nothing is known about the directory yet, and it may be another process's.
    #[default]
    Beginning,
    /// An in-place migration from etcd waits for other members, and has not changed etcd's directory yet. The text says
    /// whom this member waits for.
    AwaitingAdopters(String),
    Importing,
    /// `--restore-if-missing` reads the bucket.
    Restoring,
    /// A server with a new directory listens at its peer URLs, to find out whether a running cluster expects a member
    /// there.
    AwaitingCallers,
    Inquiring,
    /// A server with `--rejoin` waits for a row of its own in the cluster's table of members. The text is the reason.
    AwaitingMemberEntry(String),
    /// The start pauses before it retries a snapshot fetch, or before it asks the leader to replace its member.
    Pausing,
    Copying {
        bytes: u64,
    },
    Replaying,
    AwaitingQuorum,
}

impl fmt::Display for StartStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StartStage::Beginning | StartStage::Replaying => f.write_str("opens its data directory"),
            StartStage::AwaitingAdopters(awaited) => write!(f, "waits for {awaited}"),
            StartStage::Importing => f.write_str("imports the data of etcd"),
            StartStage::Restoring => f.write_str("restores its backup"),
            StartStage::AwaitingCallers => f.write_str("makes sure that no cluster expects a member at its peer URLs"),
            StartStage::Inquiring => f.write_str("asks the other members"),
            StartStage::AwaitingMemberEntry(why) => write!(f, "waits to join the cluster: {why}"),
            StartStage::Pausing => f.write_str("waits to fetch the state of another member again"),
            StartStage::Copying { bytes } => {
                write!(f, "copies the state of another member, {} so far", text::size::text(*bytes))
            }
            StartStage::AwaitingQuorum => f.write_str("waits for a quorum of members, and catches up with it"),
        }
    }
}

/// The current stage of a start, and whether the server has peers.
#[derive(Clone, Debug, Default)]
pub struct StartReport {
    pub stage: StartStage,
    /// True if the cluster has other members, which clients can use instead. It is a guess until the start has read the
    /// table of members.
    pub has_peers: bool,
}

/// A handle that updates and watches the `StartReport` of one start. Clones share the report.
#[derive(Clone, Debug, Default)]
pub struct StartProgress(Arc<watch::Sender<StartReport>>);

impl StartProgress {
    pub fn report(&self) -> StartReport {
        self.0.borrow().clone()
    }

    pub fn enter(&self, stage: StartStage) {
        self.0.send_modify(|report| report.stage = stage);
    }

    pub fn set_has_peers(&self, has_peers: bool) {
        self.0.send_modify(|report| report.has_peers = has_peers);
    }

    /// Resolves once the start is in any stage other than `stage`.
    pub async fn left(&self, stage: StartStage) {
        // The wait cannot fail, because `self` has the sender.
        drop(self.0.subscribe().wait_for(|report| report.stage != stage).await);
    }
}
