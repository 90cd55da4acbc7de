//! Carries out the proposals of `Shrinking`, without waiting for a rewrite: puts may need a compaction meanwhile.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::api::error::Error;
use crate::api::reply::Shrunk;
use crate::keyspace::Keyspace;
use crate::keyspace::auto_compaction::shrink::{Proposal, Shrinking, Sizes};
use crate::keyspace::pending::Pending;

/// The pause between two requests for a proposal.
const INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Defragmenter {
    shrinking: Shrinking,
    segment_bytes: u64,
    /// The time of the last request for a proposal, and so the start of `rewrite`.
    asked: Duration,
    rewrite: Option<Pending<Shrunk>>,
}

impl Defragmenter {
    pub(super) fn new(segment_bytes: u64) -> Defragmenter {
        Defragmenter { shrinking: Shrinking::default(), segment_bytes, asked: Duration::ZERO, rewrite: None }
    }

    /// Returns true if a rewrite has just been completed.
    pub(super) fn look(&mut self, keyspace: &Keyspace, now: Duration) -> Result<bool, Error> {
        let Some(rewrite) = &mut self.rewrite else { return self.ask(keyspace, now).map(|()| false) };
        let Poll::Ready(outcome) = Pin::new(rewrite).poll(&mut Context::from_waker(Waker::noop())) else {
            return Ok(false);
        };

        self.rewrite = None;
        let sizes = outcome.and_then(|_| self.sizes(keyspace)).inspect_err(|_| self.shrinking.failed(now))?;
        self.shrinking.done(self.asked, now, sizes);
        Ok(true)
    }

    fn ask(&mut self, keyspace: &Keyspace, now: Duration) -> Result<(), Error> {
        if now < self.asked + INTERVAL {
            return Ok(());
        }

        self.asked = now;
        match self.shrinking.propose(now, self.sizes(keyspace)?) {
            Some(Proposal::RewriteAtWork | Proposal::RewriteAtRest) => self.rewrite = Some(keyspace.defragment()),
            Some(Proposal::Flush) => keyspace.flush()?,
            None => {}
        }
        Ok(())
    }

    fn sizes(&self, keyspace: &Keyspace) -> Result<Sizes, Error> {
        let status = keyspace.status();
        // One segment stays.
        let log = status.size_bytes.saturating_sub(status.base_bytes).saturating_sub(self.segment_bytes);
        // A small deletion may free most of the file, but only after a flush. So it counts as log to release.
        let flushed = keyspace.inner.shared.view().sources.base.applied().revision;

        Ok(Sizes {
            file: status.base_bytes,
            rewritten: status.base_bytes_if_rewritten,
            free: keyspace.free_bytes()?,
            log: log.max(u64::from(flushed < status.compacted)),
            revision: status.revision.0,
        })
    }
}
