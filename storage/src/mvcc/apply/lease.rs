//! Applies lease commands: grant, renew, revoke, expire. The time comes from the frame headers.
//!
//! **A revocation or an expiry deletes all keys of the lease at one new revision.** A lease without keys takes no
//! revision. `engine/lease_clock.rs` decides when a lease is due. The expiry then passes the WAL as a command that
//! names the lease's last grant or renewal, by its WAL position. If the lease was renewed since, the expiry is void.

use crate::memtable::rows::LeaseRow;
use crate::model::error::Error;
use crate::model::reply::LeaseGrantReply;
use crate::model::request::LEASE_TTL_MAX_SECONDS;
use crate::model::types::{LeaseId, Position};
use crate::mvcc::apply::write::RequestWriter;
use crate::mvcc::apply::{LeaseEvent, Outcome, Reply, State};
use crate::mvcc::read::Sources;

impl State {
    pub(super) fn lease_grant(
        &mut self,
        sources: &Sources,
        id: LeaseId,
        ttl: i64,
        events: &mut Vec<LeaseEvent>,
    ) -> Outcome {
        // Checked here, not earlier, so that an alarm error takes precedence.
        if ttl > LEASE_TTL_MAX_SECONDS {
            return Err(Error::LeaseTtlTooLarge { ttl, limit: LEASE_TTL_MAX_SECONDS });
        }
        if self.leases.contains_key(&id) {
            return Err(Error::LeaseExists(id));
        }
        let remaining_ms = ttl.saturating_mul(1000);
        let renewed_at = self.position_of_frame();
        // A shared log records no renewal, so every lease counts as renewed.
        let renewed = self.term() > 0;
        let row =
            LeaseRow { ttl, remaining_ms, since_ms: self.applied.time_ms, renewed_at, renewed, is_expiring: false };
        self.store(sources, id, row);
        self.leases_sum += checksum(id, ttl);
        events.push(LeaseEvent::Granted(id, ttl, renewed_at));
        Ok(Reply::LeaseGrant(LeaseGrantReply { revision: self.applied.revision, id, ttl }))
    }

    /// Removes a lease, and deletes all its keys at one new revision.
    pub(super) fn lease_revoke(&mut self, sources: &Sources, id: LeaseId, events: &mut Vec<LeaseEvent>) -> Outcome {
        let row = self.leases.remove(&id).ok_or(Error::LeaseNotFound(id))?;
        self.leases_sum -= checksum(id, row.ttl);
        let mut nothing = Vec::new();
        let mut writer = RequestWriter::new(sources, self.applied.revision, &mut nothing);
        sources.visit_lease_versions(id, &mut |found| writer.delete(&found))?;
        sources.active.write().set_lease(id, None);
        self.applied.revision = writer.revision();
        events.push(LeaseEvent::Gone(id));
        Ok(Reply::Done(self.applied.revision, true))
    }

    /// Renews a lease. A missing lease is not an error; the reply says whether it was found.
    ///
    /// An expiring lease counts as missing. Its renewal is still recorded, so that all members keep one state.
    pub(super) fn lease_renew(&mut self, sources: &Sources, id: LeaseId, events: &mut Vec<LeaseEvent>) -> Reply {
        let now = self.applied.time_ms;
        let Some(row) = self.leases.get(&id).copied() else {
            return Reply::Done(self.applied.revision, false);
        };
        let renewed_at = self.position_of_frame();
        let remaining_ms = row.ttl.saturating_mul(1000);
        self.store(sources, id, LeaseRow { remaining_ms, since_ms: now, renewed_at, renewed: true, ..row });
        events.push(LeaseEvent::Renewed(id, renewed_at));
        Reply::Done(self.applied.revision, !row.is_expiring)
    }

    /// A new leader does not know the renewals that the last one answered. So this renews every lease, which
    /// voids the expiries that the last leader has proposed.
    pub(super) fn renew_all_leases(&mut self, sources: &Sources, events: &mut Vec<LeaseEvent>) {
        for id in self.leases.keys().copied().collect::<Vec<_>>() {
            self.lease_renew(sources, id, &mut Vec::new());
            events.push(LeaseEvent::Restarted(id, self.position_of_frame()));
        }
        events.push(LeaseEvent::TermBegun);
    }

    /// Revokes a lease, unless it was renewed after `renewed_at`.
    pub(super) fn lease_expire(
        &mut self,
        sources: &Sources,
        id: LeaseId,
        renewed_at: Position,
        events: &mut Vec<LeaseEvent>,
    ) -> Outcome {
        match self.due_lease(id, renewed_at, events) {
            Some(_) => self.lease_revoke(sources, id, events),
            None => Ok(Reply::Done(self.applied.revision, false)),
        }
    }

    /// Marks a lease as expiring, unless it was renewed after `renewed_at`. Deletes no key.
    pub(super) fn lease_begin_expiry(
        &mut self,
        sources: &Sources,
        id: LeaseId,
        renewed_at: Position,
        events: &mut Vec<LeaseEvent>,
    ) -> Reply {
        if let Some(row) = self.due_lease(id, renewed_at, events) {
            self.store(sources, id, LeaseRow { is_expiring: true, ..row });
            events.push(LeaseEvent::Expiring(id));
        }
        Reply::Done(self.applied.revision, false)
    }

    /// The lease that an expiry names. `None` if it is gone, or was renewed after `renewed_at`.
    fn due_lease(&self, id: LeaseId, renewed_at: Position, events: &mut Vec<LeaseEvent>) -> Option<LeaseRow> {
        let row = *self.leases.get(&id)?;
        if row.renewed_at != renewed_at {
            events.push(LeaseEvent::ExpiryIgnored(id));
            return None;
        }
        Some(row)
    }

    /// Reports a checkpoint to the lease clock, unless its leader has been replaced since it proposed it.
    pub(super) fn lease_checkpoint(&self, term: u64, events: &mut Vec<LeaseEvent>) -> Reply {
        if term > 0 && term == self.term() {
            events.push(LeaseEvent::Checkpoint);
        }
        Reply::Done(self.applied.revision, false)
    }

    /// Restarts all leases for a new process. Each keeps the time it had left at the previous process's last frame, so
    /// downtime does not count.
    pub(super) fn restart_leases(&mut self, sources: &Sources, now_ms: u64) {
        let last_ms = self.applied.time_ms;
        let now_ms = now_ms.max(last_ms);
        let mut active = sources.active.write();
        for (id, row) in &mut self.leases {
            *row = LeaseRow { remaining_ms: row.left_ms(last_ms), since_ms: now_ms, renewed: false, ..*row };
            active.set_lease(*id, Some(*row));
        }
    }

    /// Lets the leases go on ageing from an earlier time.
    pub(super) fn set_leases_back(&mut self, sources: &Sources, to_ms: u64) {
        let mut active = sources.active.write();
        for (id, row) in self.leases.iter_mut().filter(|(_, row)| !row.renewed) {
            *row = LeaseRow { remaining_ms: row.left_ms(self.applied.time_ms), since_ms: to_ms, ..*row };
            active.set_lease(*id, Some(*row));
        }
    }

    /// The position of the frame being applied, which identifies a grant or renewal. Two of them in one frame may share
    /// it, because an expiry is proposed only after that frame was applied. A timestamp would not work: two frames can
    /// have the same one.
    fn position_of_frame(&self) -> Position {
        self.applied.position.next()
    }

    fn store(&mut self, sources: &Sources, id: LeaseId, row: LeaseRow) {
        self.leases.insert(id, row);
        sources.active.write().set_lease(id, Some(row));
    }
}

/// The share of one lease in `State::leases_sum`.
pub(super) fn checksum(id: LeaseId, ttl: i64) -> u64 {
    crc32fast::hash([id.0, ttl].map(i64::to_be_bytes).as_flattened()).into()
}

impl LeaseRow {
    /// The milliseconds left for a process that starts after frame time `last_ms`. A renewed lease gets its full TTL,
    /// because only the first renewal is logged. Any other gets `remaining_ms` minus the time since `since_ms`.
    pub(crate) fn left_ms(&self, last_ms: u64) -> i64 {
        if self.is_expiring {
            return 0;
        }
        if self.renewed {
            return self.ttl.saturating_mul(1000);
        }
        let lived = i64::try_from(last_ms.saturating_sub(self.since_ms)).unwrap_or(i64::MAX);
        self.remaining_ms.saturating_sub(lived).max(0)
    }
}
