//! The seam between a single node and a member: who puts the frames in order.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use crate::engine::fingerprints::Fingerprints;
use crate::locks::lock;
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::types::{MemberId, Position};
use crate::mvcc::apply::State;
use crate::wal::frame::FrameHeader;
use crate::wal::{Colleagues, LogVersion, Standing, Wal};

/// Chosen when the keyspace opens. The committer's two sides are `commit/local_wal.rs` and `commit/shared_log.rs`.
#[derive(Debug)]
pub(crate) enum Sequencer {
    /// The committer appends to a WAL of its own.
    Local,
    /// The members agree on the order.
    Shared(Arc<Agreement>),
}

/// A member's part in the agreement on one log.
#[derive(Debug)]
pub(crate) struct Agreement {
    pub(crate) colleagues: Arc<dyn Colleagues>,
    pub(crate) fingerprints: Mutex<Fingerprints>,
    /// Signalled by a frame whose writer had applied other frames than this member.
    pub(crate) divergence: Notify,
    /// Committed frames wait, because memory and disk are full.
    pub(crate) lacks_space: AtomicBool,
    /// The other members with free space are no quorum.
    pub(crate) is_volume_needed: AtomicBool,
}

/// A command that has waited so long is dropped if its caller is gone: the client may have gone on at another member.
pub(super) const LATE: Duration = Duration::from_secs(1);

impl Sequencer {
    pub(crate) fn of(wal: &dyn Wal) -> Sequencer {
        let Some(colleagues) = wal.colleagues() else { return Sequencer::Local };
        Sequencer::Shared(Arc::new(Agreement {
            colleagues,
            fingerprints: Mutex::default(),
            divergence: Notify::new(),
            lacks_space: AtomicBool::new(false),
            is_volume_needed: AtomicBool::new(false),
        }))
    }

    /// `None` on a single node.
    pub(crate) fn agreement(&self) -> Option<&Arc<Agreement>> {
        match self {
            Sequencer::Local => None,
            Sequencer::Shared(agreement) => Some(agreement),
        }
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.agreement().is_some()
    }

    /// True if every member can read what this version of the log has brought.
    pub(crate) fn knows(&self, version: LogVersion) -> bool {
        self.agreement().is_none_or(|agreement| agreement.colleagues.log_version() >= version)
    }

    /// True if a member has started that does not know a server's `VersionRule`. One that starts later, and lacks the
    /// log, refuses the snapshot by the feature's name.
    pub(crate) fn has_member_before_rule(&self) -> bool {
        self.agreement().is_some_and(|agreement| agreement.colleagues.started_version() < LogVersion::VERSION_RULE)
    }

    /// The time that a new term adds to every lease.
    pub(crate) fn lease_grace(&self) -> Duration {
        self.agreement().map_or(Duration::ZERO, |agreement| agreement.colleagues.lease_grace())
    }

    /// The position that a read which begins now must have seen. On a single node every published state will do.
    pub(crate) async fn read_barrier(&self) -> Result<Option<Position>, Error> {
        match self {
            Sequencer::Local => Ok(None),
            Sequencer::Shared(agreement) => agreement.colleagues.read_index().await.map(Some),
        }
    }

    /// True if `member` renews and expires leases: it is alone, or leads the term that it has applied last.
    pub(crate) fn keeps_time(&self, member: MemberId, applied_term: impl FnOnce() -> u64) -> bool {
        match self {
            Sequencer::Local => true,
            Sequencer::Shared(agreement) => {
                let leading = Standing { term: applied_term(), leader: Some(member) };
                agreement.colleagues.standing() == leading
            }
        }
    }

    /// Takes a member's fingerprint after a frame.
    pub(crate) fn on_applied(&self, header: &FrameHeader, state: &State, changes: &[Arc<Change>]) {
        let Sequencer::Shared(agreement) = self else { return };
        let mut fingerprints = lock(&agreement.fingerprints);
        if fingerprints.contradict(header) {
            agreement.divergence.notify_one();
        }
        fingerprints.record(state, changes);
    }
}
