//! Compacts early for puts that nothing else can make space for, and only as far as they need.

use std::time::Duration;

use compaction::SparedRevisions;
use compaction::space::{Deficit, EarlyTarget, Remedy};

use crate::keyspace::Keyspace;
use crate::keyspace::maintenance::auto_compaction::settings::{EarlyCompaction, UpkeepEvent, UpkeepSettings};
use crate::model::error::Error;
use crate::model::history::OldVersions;
use crate::model::request::KeyRange;
use crate::model::types::Revision;

/// While puts stay refused, the pause after a count that found too little is so many times its duration.
const REST_TIMES: u32 = 4;
/// The pause after an error.
const RETRY: Duration = Duration::from_secs(5);

pub(super) struct SpaceCompactor {
    settings: UpkeepSettings,
    spared: SparedRevisions,
    /// The monotonic time from which puts have waited for the next compaction.
    awaited_since: Option<Duration>,
    /// The end of such a pause.
    rests_until: Duration,
    /// The last count that found too little: the compacted and the current revision, and the bytes between them.
    too_little: Option<((Revision, Revision), u64)>,
}

impl SpaceCompactor {
    pub(super) fn new(settings: UpkeepSettings) -> SpaceCompactor {
        SpaceCompactor {
            settings,
            spared: SparedRevisions::default(),
            awaited_since: None,
            rests_until: Duration::ZERO,
            too_little: None,
        }
    }

    /// Compacts if puts wait for that, or tells them how little a compaction would free. Blocks on the disk.
    pub(super) fn poll_once(&mut self, keyspace: &Keyspace) -> Option<UpkeepEvent> {
        if self.settings.early == EarlyCompaction::Never {
            return None;
        }
        let current = keyspace.revision();
        self.spared.sample(keyspace.pause_time(), current);

        let deficit = keyspace.inner.shared.published().awaited_space();
        let Some(deficit) = deficit else {
            self.awaited_since = None;
            self.rests_until = Duration::ZERO;
            keyspace.maintenance().expect_compaction(true);
            return None;
        };
        let is_due =
            deficit.remedy().map_or(keyspace.pause_time() >= self.rests_until, |remedy| remedy == Remedy::Compact);
        if !is_due {
            return None;
        }

        match self.free(keyspace, &deficit) {
            Ok(event) => event,
            Err(Error::Stopped | Error::TooManyRequests { .. }) => None,
            Err(error) => {
                self.rests_until = keyspace.pause_time() + RETRY;
                keyspace.maintenance().expect_compaction(false);
                Some(UpkeepEvent::EarlyCompactionFailed(error))
            }
        }
    }

    fn free(&mut self, keyspace: &Keyspace, deficit: &Deficit) -> Result<Option<UpkeepEvent>, Error> {
        let begun = keyspace.pause_time();
        let status = keyspace.status();
        let (needed, gain) = self.count(keyspace, (status.compacted, status.revision), deficit.gain_needed())?;
        if gain < deficit.gain_needed() {
            self.awaited_since = None;
            self.rests_until = keyspace.pause_time() + keyspace.pause_time().saturating_sub(begun) * REST_TIMES;
            keyspace.expect_gain(gain);
            return Ok(None);
        }
        keyspace.maintenance().expect_compaction(true);

        let now = keyspace.pause_time();
        let waited = now.saturating_sub(*self.awaited_since.get_or_insert(now));
        let (wanted, _) = keyspace.revision_freeing(deficit.slack, needed)?;
        let target = EarlyTarget { needed, wanted, aged: self.spared.target() };
        let oldest_read = |from: Revision| keyspace.oldest_read(from.max(status.compacted));
        let Some(revision) = target.choose(waited, oldest_read) else { return Ok(None) };

        let overtook_reader = oldest_read(status.compacted).is_some_and(|read| read < revision);
        let space = keyspace.maintenance().space_use();
        keyspace.compact_within(revision, self.settings.timeout)?;
        self.awaited_since = None;
        Ok(Some(UpkeepEvent::CompactedEarly { revision, current: status.revision, space, overtook_reader }))
    }

    /// The lowest revision that frees `wanted` bytes, and the bytes that it frees; fewer if none does.
    fn count(
        &mut self,
        keyspace: &Keyspace,
        span: (Revision, Revision),
        wanted: u64,
    ) -> Result<(Revision, u64), Error> {
        let (compacted, current) = span;
        if let Some((_, gain)) = self.too_little.filter(|(counted, gain)| *counted == span && *gain < wanted) {
            return Ok((current, gain));
        }
        if !self.settings.early.applies_to(keyspace)? {
            return Ok((compacted, 0));
        }

        // Only flushed revisions are counted. On a full disk they may still free enough.
        keyspace.flush().or_else(|error| if error == Error::NoSpace { Ok(()) } else { Err(error) })?;
        let (revision, gain) = keyspace.revision_freeing(wanted, compacted)?;
        self.too_little = (gain < wanted).then_some((span, gain));
        Ok((revision, gain))
    }
}

impl Keyspace {
    /// The lowest revision that frees `wanted` bytes more than a compaction to `from`, or else the last flushed one.
    /// Also returns those bytes.
    fn revision_freeing(&self, wanted: u64, from: Revision) -> Result<(Revision, u64), Error> {
        let shared = &self.inner.shared;
        let upto = shared.view().sources.db.applied().revision;
        let mut reached = from;
        let mut freed = 0;

        while freed < wanted && reached < upto && !shared.queue.is_ending() {
            let db = shared.view().sources.db;
            let (next, bytes) =
                db.revision_that_frees(wanted - freed, &KeyRange::all(), OldVersions::Deleted, reached, upto)?;
            assert!(next > reached, "a step from revision {reached} ends at {next}");
            reached = next;
            freed += bytes;
        }
        Ok((reached, freed))
    }

    /// The lowest revision from `from` on that a list, a watch, a scan, a snapshot or a backup needs.
    fn oldest_read(&self, from: Revision) -> Option<Revision> {
        let watched = self.oldest_watched(from.next());
        let now = self.now();
        let head = self.inner.shared.published();
        [watched, head.lists.oldest(from, now), head.retention.oldest_pinned(from)].into_iter().flatten().min()
    }
}
