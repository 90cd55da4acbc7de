//! What a server sets and asks beside its clients' requests: recovery, the rule for old versions, lost files and the clock.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::engine::shared::{Published, Shared};
use crate::engine::space::{DiskCondition, offer_space};
use crate::engine::watch::WatchStream;
use crate::keyspace::handles::ServerHandle;
use crate::keyspace::leases::done;
use crate::keyspace::pending::Pending;
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::history::VersionRule;
use crate::model::types::Revision;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::recovery::RecoveredState;
use crate::mvcc::apply::time::ClockCorrection;
use crate::wal::DirectoryLoss;

impl ServerHandle<'_> {
    /// For the server of a single node. A write times out also on a sound disk, unless it deletes a range or a lease.
    /// One that has not begun after a second is dropped if its outcome was polled and then dropped.
    pub fn time_out_as_server(self) {
        self.0.inner.shared.write_timeouts.serve_clients();
    }

    /// As `watch_stream`. From now on, the committer may run the wakers of watches, so none may block.
    pub fn nonblocking_watch_stream(self) -> WatchStream {
        self.0.inner.hub.wakers_never_block.store(true, Ordering::Relaxed);
        self.watch_stream()
    }

    /// Logs the raise of the revision, if a recovery has asked for one. Replies with the new revision.
    ///
    /// A server calls this when it has caught up, and before it serves.
    pub fn raise_revision(self) -> Option<Pending<Revision>> {
        let head = self.0.inner.shared.published();
        let recovered = head.pending_raise?;
        let current = current_state(&head);
        drop(head);
        Some(self.raise(recovered, current))
    }

    /// The same for a single node whose database file may have no mark.
    pub fn force_raise(self) -> Pending<Revision> {
        let head = self.0.inner.shared.published();
        let recovered = head.pending_raise;
        let current = current_state(&head);
        drop(head);
        self.raise(recovered.unwrap_or(current), current)
    }

    /// The same for a store that lacks `seen`, a state that its clients may know.
    pub fn raise_above(self, seen: RecoveredState) -> Pending<Revision> {
        let current = current_state(&self.0.inner.shared.published());
        self.raise(seen, current)
    }

    /// True if a recovery has asked for a raise, and no start has logged it yet.
    pub fn awaits_raise(self) -> bool {
        self.0.inner.shared.published().pending_raise.is_some()
    }

    fn raise(self, recovered: RecoveredState, current: RecoveredState) -> Pending<Revision> {
        let now_ms = self.0.inner.shared.clock.wall_ms();
        let to = recovered.or_higher(current, now_ms).raised(now_ms);

        let keyspace = self.0.unowned();
        Pending::new(async move {
            let compacted = keyspace.inner.shared.published().compacted;
            if compacted > current.revision {
                // Another member has raised it meanwhile.
                return Ok(compacted);
            }
            let command = Command::Raise { compacted: compacted.0, to: to.0 };
            keyspace.send(command, |reply| done(reply).map(|(revision, _)| revision)).await
        })
    }

    /// `raise_revision` for the open of a library's keyspace. Blocks.
    pub(in crate::keyspace) fn finish_recovery(self) -> Result<(), Error> {
        self.raise_revision().map_or(Ok(()), |raise| raise.wait().map(drop))
    }

    /// Says whether the server could delete files on the volume. A put that lacks space there waits meanwhile. True if
    /// the server is to delete them now, and then withdraw the offer.
    pub fn offer_space(self, is_open: bool) -> bool {
        offer_space(&self.0.inner.shared, is_open)
    }

    /// Sets which old versions become kept history. Call it before `keep_history`, which stores since when it applies.
    pub fn set_version_rule(self, rule: Arc<dyn VersionRule>) {
        let shared = &self.0.inner.shared;
        let is_provisional = shared.sequencer.has_member_before_rule();
        shared.publish_db(|head| {
            head.retention.set_rule(rule, self.0.inner.compacted_at_open);
            head.retention.set_provisional(is_provisional);
        });
    }

    /// True while the volume lacks the space for half of the ballast.
    pub fn is_ballast_short(self) -> bool {
        self.0.inner.shared.published().disk.has(DiskCondition::BallastShort)
    }

    /// True if corruption has ended the writes.
    pub fn is_read_only(self) -> bool {
        self.0.inner.shared.db().verdict().check_writable().is_err()
    }

    /// As [`Keyspace::failed`](crate::Keyspace::failed), for a server, which goes on with a keyspace that is read-only.
    pub async fn failed_to_serve(self) -> Error {
        self.0.inner.shared.failed(Shared::failure).await
    }

    /// The error that has ended the keyspace because its data directory is gone. Reads and snapshots still work.
    pub fn directory_loss(self) -> Option<Error> {
        self.0.inner.shared.db().value_files().open_files().loss()
    }

    /// What has become of that directory, as of half a second ago.
    pub fn kind_of_directory_loss(self) -> Option<DirectoryLoss> {
        self.0.inner.shared.db().value_files().open_files().kind_of_loss()
    }

    /// True if the data directory is gone. It looks at the disk, which may block.
    pub fn has_lost_directory(self) -> bool {
        self.0.inner.shared.db().value_files().open_files().check_directory().is_err()
    }

    /// The last correction of the kept history's times since the previous call.
    pub fn take_clock_correction(self) -> Option<ClockCorrection> {
        lock(&self.0.inner.shared.reports.clock_correction).take()
    }

    /// True while a clock that was behind at a start has time to be corrected.
    pub fn doubts_clock(self) -> bool {
        let shared = &self.0.inner.shared;
        let time = shared.published().time;

        // A stored doubt outlasts a restart with a sound clock, until the next frame.
        time.has_open_doubt() && time.is_ahead_of(shared.wall_clock.now_ms())
    }

    /// What the wall clock showed `age` ago, in milliseconds since 1970. A jump ahead does not count as time that has
    /// passed, and downtime counts only once a clock that was ahead at boot has had time to be corrected.
    pub fn time_ago_ms(self, age: Duration) -> u64 {
        self.0.inner.shared.wall_clock.confirmed_time_ago_ms(age)
    }

    /// One line for each file that was found deleted, replaced or truncated since the last call.
    pub fn take_file_reports(self) -> Vec<String> {
        self.0.inner.shared.db().value_files().open_files().take_reports()
    }
}

fn current_state(head: &Published) -> RecoveredState {
    RecoveredState { revision: head.revision, time_ms: head.time.now_ms() }
}
