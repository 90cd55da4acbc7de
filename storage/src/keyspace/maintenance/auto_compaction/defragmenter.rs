//! Executes the proposals of `Shrinking`, without waiting for a defragmentation: puts may need a compaction meanwhile.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use compaction::{Proposal, Shrinking, Sizes};

use crate::keyspace::Keyspace;
use crate::keyspace::maintenance::auto_compaction::settings::{UpkeepEvent, UpkeepSettings};
use crate::keyspace::pending::Pending;
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::reply::Shrunk;

pub(super) struct Defragmenter {
    settings: UpkeepSettings,
    policy: Shrinking,
    /// The time of the last request for a proposal, and so the start of `running`.
    asked: Duration,
    running: Option<Pending<Shrunk>>,
}

impl Defragmenter {
    pub(super) fn new(settings: UpkeepSettings, now: Duration) -> Defragmenter {
        Defragmenter { settings, policy: Shrinking::default(), asked: now, running: None }
    }

    pub(super) fn poll_once(&mut self, keyspace: &Keyspace) -> Option<UpkeepEvent> {
        if let Some((shrunk, took)) = lock(&keyspace.inner.shared.reports.unasked_defragmentation).take() {
            return Some(UpkeepEvent::DefragmentedEarly(shrunk, took));
        }

        let now = keyspace.now();
        let Some(running) = &mut self.running else { return self.ask(keyspace, now) };
        let Poll::Ready(outcome) = Pin::new(running).poll(&mut Context::from_waker(Waker::noop())) else { return None };

        self.running = None;
        match outcome.clone().and_then(|_| self.sizes(keyspace)) {
            Ok(sizes) => self.policy.done(self.asked, now, sizes),
            Err(_) => self.policy.failed(now),
        }
        Some(UpkeepEvent::Defragmented(outcome, now.saturating_sub(self.asked)))
    }

    fn ask(&mut self, keyspace: &Keyspace, now: Duration) -> Option<UpkeepEvent> {
        if now < self.asked.saturating_add(self.settings.defragment_interval?) {
            return None;
        }

        self.asked = now;
        // If the free space is unknown, the next poll tries again.
        match self.policy.propose(now, self.sizes(keyspace).ok()?)? {
            Proposal::Flush => {
                keyspace.inner.shared.request_flush();
                None
            }
            proposal => {
                self.running = Some(keyspace.defragment());
                Some(UpkeepEvent::Defragmenting(proposal, keyspace.status().db_bytes))
            }
        }
    }

    fn sizes(&self, keyspace: &Keyspace) -> Result<Sizes, Error> {
        let status = keyspace.status();
        // One segment stays, in whole pages.
        let segment_bytes = self.settings.segment_bytes.next_multiple_of(4096);
        let wal = status.size_bytes.saturating_sub(status.db_bytes).saturating_sub(segment_bytes);
        // A small deletion may free most of the file, but only after a flush. So it counts as WAL to release.
        let flushed = keyspace.inner.shared.view().sources.db.applied().revision;

        Ok(Sizes {
            file: status.db_bytes,
            rewritten: status.db_bytes_if_rewritten,
            free: keyspace.maintenance().free_bytes()?,
            log: wal.max(u64::from(flushed < status.compacted)),
            revision: status.revision.0,
        })
    }
}
