//! The origin of a snapshot: an open keyspace, or a closed data directory.

use std::sync::Arc;

use super::contents::imported;
use super::etcd::SavedState;
use crate::dir::Directory;
use crate::engine::pins::RevisionPin;
use crate::keyspace::Keyspace;
use crate::model::error::Error;
use crate::model::types::Revision;
use crate::mvcc::read::Sources;

#[derive(Debug)]
pub(super) enum SnapshotOrigin {
    Open(Keyspace, Option<Arc<RevisionPin>>),
    Closed { sources: Sources, _locked: Directory },
}

impl SnapshotOrigin {
    pub(super) fn open(keyspace: &Keyspace) -> (SnapshotOrigin, SavedState, Sources) {
        let shared = &keyspace.inner.shared;
        let status = keyspace.status();
        // Leases, users and roles change only under this lock, together with the revision.
        let mut head = shared.published();
        let state = SavedState {
            cluster: status.cluster,
            member: status.member,
            created_ms: keyspace.server().wall_ms(),
            revision: head.revision,
            compacted: head.compacted,
            leases: shared.lease_clock.all(shared.clock.monotonic()).into_iter().map(imported).collect(),
            alarms: head.alarms_asked_for.clone(),
            access: keyspace.server().access(),
        };
        (SnapshotOrigin::Open(keyspace.clone(), Some(head.pin(shared.clock.monotonic()))), state, head.sources.clone())
    }

    /// Lets compaction go on. No view may follow.
    pub(super) fn release(&mut self) {
        if let SnapshotOrigin::Open(_, pin) = self {
            *pin = None;
        }
    }

    /// The data for one step, and the lowest revision that is complete in it. Errors: `Compacted`.
    pub(super) fn view(&self, state: &SavedState) -> Result<(Sources, Revision), Error> {
        match self {
            SnapshotOrigin::Closed { sources, .. } => Ok((sources.clone(), state.compacted)),
            SnapshotOrigin::Open(keyspace, pin) => {
                let now = keyspace.inner.shared.clock.monotonic();
                let head = keyspace.inner.shared.published();
                if !pin.as_ref().is_some_and(|pin| head.renew(pin, now)) {
                    return Err(Error::Compacted { asked: state.revision.0, compacted: head.compacted.0 });
                }
                Ok((head.sources.clone(), head.compacted.min(state.revision)))
            }
        }
    }
}
