//! The origin of a snapshot: an open keyspace, or a closed data directory.

use std::path::Path;
use std::sync::Arc;

use super::contents::imported;
use super::etcd::SavedState;
use crate::api::error::Error;
use crate::api::options::Environment;
use crate::api::types::Revision;
use crate::apply::State;
use crate::base::Snapshot;
use crate::engine::holds::RevisionHold;
use crate::keyspace::directory::Directory;
use crate::keyspace::open::{check_log, on_a_large_stack};
use crate::keyspace::{Keyspace, replay};
use crate::offline::verify::look;
use crate::read::Sources;
use crate::recent::rows::Lease;

/// The page cache for a closed directory, in bytes.
const CACHE_BYTES: usize = 32 << 20;

#[derive(Debug)]
pub(super) enum SnapshotOrigin {
    Open(Keyspace, Option<Arc<RevisionHold>>),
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
            created_ms: keyspace.wall_ms(),
            revision: head.revision,
            compacted: head.compacted,
            leases: shared.lease_clock.all(shared.clock.monotonic()).into_iter().map(imported).collect(),
            alarms: head.alarms_asked_for.clone(),
            access: keyspace.access(),
        };
        (SnapshotOrigin::Open(keyspace.clone(), Some(head.hold(shared.clock.monotonic()))), state, head.sources.clone())
    }

    /// Locks a directory and applies its log in memory.
    pub(super) fn closed(
        dir: &Path,
        environment: &Environment,
    ) -> Result<(SnapshotOrigin, SavedState, Sources), Error> {
        let directory = Directory::open_read_only(&environment.fs, dir)?;
        if directory.identity.replicated {
            let reason = "only a running member knows which entries count; use `sternpost snapshot save`".into();
            return Err(Error::Io { doing: "exporting the directory of a member".into(), reason });
        }
        let sources = Sources::of_base(Snapshot::of_file(&environment.fs, &directory.base(), CACHE_BYTES)?.into());
        let mut state = State::new(sources.base.tables_at_start()?);
        let mut log = look(&environment.fs, &directory, Some(state.applied))?;
        check_log(&mut log, state.applied.position, state.applied.digest)?;
        on_a_large_stack(|| replay::in_memory(&mut state, &sources, &mut log))??;
        let last_ms = state.applied.time_ms;
        let leases =
            state.leases.iter().map(|(id, row)| Lease { id: *id, ttl: row.ttl, left_ms: row.left_ms(last_ms) });
        let state = SavedState {
            cluster: directory.identity.cluster,
            member: directory.identity.member,
            created_ms: environment.clock.wall_ms(),
            revision: state.applied.revision,
            compacted: state.applied.compacted,
            leases: leases.map(imported).collect(),
            alarms: state.alarms_asked_for(),
            access: state.access.clone(),
        };
        Ok((SnapshotOrigin::Closed { sources: sources.clone(), _locked: directory }, state, sources))
    }

    /// Lets compaction go on. No view may follow.
    pub(super) fn release(&mut self) {
        if let SnapshotOrigin::Open(_, hold) = self {
            *hold = None;
        }
    }

    /// The data for one step, and the lowest revision that is complete in it. Errors: `Compacted`.
    pub(super) fn view(&self, state: &SavedState) -> Result<(Sources, Revision), Error> {
        match self {
            SnapshotOrigin::Closed { sources, .. } => Ok((sources.clone(), state.compacted)),
            SnapshotOrigin::Open(keyspace, hold) => {
                let now = keyspace.inner.shared.clock.monotonic();
                let head = keyspace.inner.shared.published();
                if !hold.as_ref().is_some_and(|hold| head.renew(hold, now)) {
                    return Err(Error::Compacted { asked: state.revision.0, floor: head.compacted.0 });
                }
                Ok((head.sources.clone(), head.compacted.min(state.revision)))
            }
        }
    }
}
