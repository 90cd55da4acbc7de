//! Cuts the changes of a keyspace into incrementals.

use std::collections::BTreeSet;
use std::sync::Arc;

use storage::access::Access;
use storage::{Change, ChangeHold, ChangeKind, Error, Keyspace, LeaseId, Revision};

use super::stored_tag;
use crate::format::incremental::{Incremental, LeaseTtls, MARK_SPAN_MS, TableChanges};
use crate::format::point::Point;
use crate::format::timeline::{RevisionTag, TimelineKey};

/// The bytes of changes that are read through one view of the keyspace.
const READ_BYTES: usize = 1 << 20;

/// The state of a keyspace at one moment. One incremental or several bring the backup up to that state.
#[derive(Clone, Debug)]
pub struct Round {
    /// The revision and the time.
    pub end: Point,
    leases: Arc<LeaseTtls>,
    /// The leases that have ended since the round before. Keys of this round may name them.
    ended_leases: Arc<LeaseTtls>,
    access: Arc<Access>,
}

impl Round {
    /// Captures the leases, users and roles of a keyspace that has just reached `end`.
    pub fn at(end: Point, keyspace: &Keyspace) -> Round {
        Round::with_ended_leases(end, keyspace, LeaseTtls::default())
    }

    /// Like [`Round::at`]. `ended_leases` has the TTLs that the caller has taken from the keyspace since the previous
    /// round.
    pub fn with_ended_leases(end: Point, keyspace: &Keyspace, mut ended_leases: LeaseTtls) -> Round {
        let leases = keyspace.server().lease_ttls();
        ended_leases.append(&mut keyspace.server().take_ended_lease_ttls());
        Round {
            end,
            leases: Arc::new(leases),
            ended_leases: Arc::new(ended_leases),
            access: keyspace.server().access(),
        }
    }

    /// A round that ends at `end`, just before this one, and has the users and roles from before their change.
    pub fn before_change_of_access(&self, end: Point, access: Arc<Access>) -> Round {
        let leases = self.ended_leases.iter().chain(self.leases.iter()).map(|(id, ttl)| (*id, *ttl)).collect();
        Round { end, leases: Arc::new(leases), ended_leases: Arc::default(), access }
    }

    /// The users and roles.
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }
}

/// Makes the incrementals of a timeline, one after the other. It pins the changes that are in no incremental yet, so
/// that no compaction deletes them.
#[derive(Debug)]
pub struct IncrementalCutter {
    timeline: TimelineKey,
    pin: ChangeHold,
    /// The end of the last incremental, and its tag.
    cut: Point,
    tag: RevisionTag,
    /// The last round that was cut to its end.
    last_round: Option<Round>,
    /// The next incremental with tables must contain them whole, and not only their changes.
    repeats_tables: bool,
}

impl IncrementalCutter {
    /// Continues after `point`, whose revision must be pinned. Errors: `Compacted`, `Io`, `Corrupt`.
    pub fn after(timeline: TimelineKey, mut pin: ChangeHold, point: Point) -> Result<IncrementalCutter, Error> {
        let tag = stored_tag(&timeline, &pin, point.revision)?;
        pin.advance(point.revision)?;
        Ok(IncrementalCutter { timeline, pin, cut: point, tag, last_round: None, repeats_tables: true })
    }

    /// The pin on the changes that are in no incremental yet. The cutter's owner must renew it.
    pub fn hold(&self) -> &ChangeHold {
        &self.pin
    }

    /// Records that a full snapshot ends with this round. A restore that begins there reads no earlier incremental, so
    /// the next one contains all tables.
    pub fn note_full(&mut self, round: &Round) {
        self.last_round = Some(round.clone());
        self.repeats_tables = true;
    }

    /// The next incremental towards a round, with about `bytes_max` of changes; `None` once the round is reached.
    /// `confirmed` is the revision up to which the bucket has all incrementals.
    ///
    /// Errors: `Compacted` if the pin has ended; `Io`, `Corrupt`. No further incremental can be cut then.
    pub fn next(&mut self, round: &Round, confirmed: Revision, bytes_max: usize) -> Result<Option<Incremental>, Error> {
        let is_known = |last: &Round| last.leases == round.leases && last.access == round.access;
        if self.cut.revision >= round.end.revision && self.last_round.as_ref().is_some_and(is_known) {
            return Ok(None);
        }
        let from = self.cut.revision.next();
        let changes = self.read(from, round.end.revision, bytes_max)?;
        // A round that ends with a bump has revisions without a change.
        let last = changes.last().map_or(self.cut.revision.max(round.end.revision), |change| change.at.main);
        let marks = if changes.is_empty() { Vec::new() } else { self.pin.marks(from, last)? };
        let ends_round = changes.is_empty() || last == round.end.revision;
        let reached_ms = marks.last().filter(|_| !ends_round).map(|(time_ms, _)| time_ms + MARK_SPAN_MS);
        let time_ms = reached_ms.unwrap_or(u64::MAX).min(round.end.time_ms).max(self.cut.time_ms);
        let incremental = Incremental {
            secret: self.timeline.secret,
            from,
            end: Point { revision: if ends_round { round.end.revision } else { last }, time_ms },
            previous_tag: self.tag,
            confirmed,
            marks,
            named_leases: named_leases(&changes, round),
            tables: ends_round.then(|| self.table_changes(round)),
            changes,
        };
        if let Some(revision) = incremental.first_missing_revision() {
            return Err(Error::corrupt("the stored changes", format!("revision {revision} is missing")));
        }
        self.pin.advance(last)?;
        self.tag = incremental.tag_of(last);
        self.cut = incremental.end;
        if ends_round {
            self.last_round = Some(round.clone());
            self.repeats_tables = false;
        }
        Ok(Some(incremental))
    }

    fn read(&self, mut from: Revision, upto: Revision, bytes_max: usize) -> Result<Vec<Arc<Change>>, Error> {
        let mut changes = Vec::new();
        let mut bytes = 0;
        while from <= upto && bytes < bytes_max {
            let batch = self.pin.changes(from, upto, READ_BYTES.min(bytes_max - bytes))?;
            let Some(last) = batch.last() else { break };
            from = last.at.main.next();
            bytes += batch.iter().map(|change| change.weight()).sum::<usize>();
            changes.extend(batch);
        }
        Ok(changes)
    }

    fn table_changes(&self, round: &Round) -> TableChanges {
        let last = self.last_round.as_ref().filter(|_| !self.repeats_tables);
        let is_new = |(id, ttl): &(&LeaseId, &i64)| last.is_none_or(|last| last.leases.get(id) != Some(ttl));
        let earlier = last.into_iter().flat_map(|last| last.leases.keys());
        let ended: BTreeSet<_> = earlier.chain(round.ended_leases.keys()).collect();
        TableChanges {
            is_whole: last.is_none(),
            granted: round.leases.iter().filter(is_new).map(|(id, ttl)| (*id, *ttl)).collect(),
            ended: ended.into_iter().filter(|id| !round.leases.contains_key(id)).copied().collect(),
            access_revision: round.access.revision(),
            is_auth_enabled: round.access.is_enabled(),
            access: last.is_none_or(|last| last.access != round.access).then(|| Arc::clone(&round.access)),
        }
    }
}

fn named_leases(changes: &[Arc<Change>], round: &Round) -> LeaseTtls {
    let named = changes.iter().filter_map(|change| match change.kind {
        ChangeKind::Put { lease, .. } => {
            [&round.leases, &round.ended_leases].iter().find_map(|ttls| ttls.get_key_value(&LeaseId(lease)))
        }
        ChangeKind::Tombstone => None,
    });
    named.map(|(id, ttl)| (*id, *ttl)).collect()
}
