//! Updates the meters after a frame, a flush or a sweep.

use std::sync::Arc;
use std::time::Duration;

use crate::db::{FlushReport, SweepReport};
use crate::locks::lock;
use crate::model::change::Change;
use crate::model::meters::Meters;
use crate::model::metrics::Sweep;
use crate::model::reply::{OpReply, TxnReply};
use crate::model::types::Revision;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::{Effects, LeaseEvent, Outcome, Reply};

/// A frame that takes longer to apply is counted as slow: etcd's own default.
const SLOW_APPLY: Duration = Duration::from_millis(100);

impl Meters {
    /// Records an applied frame: its duration, commands, outcomes and changes.
    pub(crate) fn applied(&self, commands: &[Command], effects: &Effects, changes: &[Arc<Change>], took: Duration) {
        self.apply.observe_duration(took);
        self.slow_applies.add(u64::from(took > SLOW_APPLY));
        let puts = changes.iter().filter(|change| !change.is_tombstone());
        let (puts, bytes) = puts.fold((0, 0), |(puts, bytes), put| (puts + 1, bytes + put.data_bytes() as u64));
        self.puts.add(puts);
        self.put_bytes.add(bytes);
        self.traffic.add(changes);
        for (command, outcome) in commands.iter().zip(&effects.outcomes) {
            self.settled(command, outcome);
        }
        for news in &effects.leases {
            match news {
                LeaseEvent::Granted(_, ttl, _) => {
                    self.leases_granted.add(1);
                    self.lease_ttl.observe(u64::try_from(*ttl).unwrap_or(0));
                }
                LeaseEvent::Gone(_) => self.leases_revoked.add(1),
                LeaseEvent::Renewed(..)
                | LeaseEvent::Restarted(..)
                | LeaseEvent::TermBegun
                | LeaseEvent::Checkpoint
                | LeaseEvent::Expiring(_)
                | LeaseEvent::ExpiryIgnored(_) => {}
            }
        }
    }

    fn settled(&self, command: &Command, outcome: &Outcome) {
        match (command, outcome) {
            (_, Ok(Reply::DeleteRange(_))) => self.deletes.add(1),
            (_, Ok(Reply::Txn(txn))) => self.ran(txn),
            (Command::LeaseExpire(..), Ok(Reply::Done(_, true))) => self.leases_expired.add(1),
            _ => {}
        }
    }

    /// Records a transaction. Its puts are counted separately, from the frame's changes.
    pub(crate) fn ran(&self, txn: &TxnReply) {
        let mut counted = [0, 0, 0];
        count(txn, &mut counted);
        let [ranges, puts, deletes] = counted;
        self.ranges.add(ranges);
        self.deletes.add(deletes);
        self.txns.add(u64::from(ranges + puts + deletes > 1));
    }

    /// Records a flush.
    pub(crate) fn flushed(&self, changes: usize, report: FlushReport, took: Duration) {
        self.flush.observe_duration(took);
        self.changes_flushed.add(changes as u64);
        self.dropped_by_flush.add(report.versions_dropped);
    }

    /// Records a sweep step from `begun` to `now` (`wall_ms` on the wall clock). `upto` is the sweep's target.
    pub(crate) fn swept(&self, upto: Revision, report: SweepReport, begun: Duration, now: Duration, wall_ms: u64) {
        self.sweep_step.observe_duration(now.saturating_sub(begun));
        self.rows_swept.add(report.rows_visited);
        self.dropped_by_sweep.add(report.versions_dropped);
        let mut sweeping = lock(&self.sweeping);
        let since = *sweeping.begun.get_or_insert(begun);
        sweeping.dropped += report.versions_dropped;
        if report.done {
            let took = now.saturating_sub(since);
            self.sweep_run.observe_duration(took);
            let versions_dropped = std::mem::take(&mut sweeping.dropped);
            sweeping.begun = None;
            sweeping.last = Some(Sweep { ended_ms: wall_ms, took, versions_dropped, upto });
        }
    }
}

/// The ranges, puts and deletions that a transaction ran, with those of the transactions within.
fn count(txn: &TxnReply, counted: &mut [u64; 3]) {
    let [ranges, puts, deletes] = counted;
    for response in &txn.responses {
        match response {
            OpReply::Range(_) => *ranges += 1,
            OpReply::Put(_) => *puts += 1,
            OpReply::DeleteRange(_) => *deletes += 1,
            OpReply::Txn(_) => {}
        }
    }
    for response in &txn.responses {
        if let OpReply::Txn(within) = response {
            count(within, counted);
        }
    }
}
