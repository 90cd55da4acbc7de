//! Applies `SegmentGrowth` to the files of a WAL: which length a new segment gets, and when long files go.

use std::time::Duration;

use crate::model::error::Error;
use crate::model::options::Options;
use crate::model::types::Position;
use crate::wal::Wal;
use crate::wal::local::growth::SegmentGrowth;
use crate::wal::local::local_wal::LocalWal;
use crate::wal::local::segment::{FRAMES_AT, NoSegment};

/// A segment that starts with a bulky frame is this many times longer than usual.
pub(crate) const LONG: u64 = 4;
/// A long segment takes at most this share of the free space.
const FREE_PER_LONG: u64 = 16;
/// A segment is `LONG` times longer if its first frame has this many bytes or fills half a segment. With frames of 1000
/// KiB, creating and removing 4 MiB segments costs the committer 20 % of its time.
const BULKY: u64 = 256 * 1024;

impl LocalWal {
    /// Lets segments follow the load, unless `options` fixes their size. The WAL must be `timed`. `wal_bytes_max` is
    /// the space that is reserved for it.
    pub(crate) fn growing(mut self, options: &Options, wal_bytes_max: u64) -> LocalWal {
        assert!(self.timed.is_some(), "the load is measured by the clock");
        if options.segments_follow_load() {
            let memtable_bytes = options.memtable_bytes as u64;
            self.growth = Some(SegmentGrowth::new(self.segment_bytes, memtable_bytes, wal_bytes_max, self.now()));
        }
        self.publish();
        self
    }

    /// True if the next append replaces a long segment or deletes long spare files, because the load is over.
    pub fn awaits_shortening(&self) -> bool {
        let active = self.segments.last().map(|active| active.header.len);
        self.spares.iter().map(|spare| spare.len).chain(active).any(|len| self.is_outgrown(len))
    }

    /// The position before which to trim, so that the long segments of a past load go; `None` if there are none.
    pub fn end_of_long_segments(&self) -> Option<Position> {
        let mut with_next = self.segments.iter().zip(self.segments.iter().skip(1));
        with_next.rfind(|(segment, _)| self.is_outgrown(segment.header.len)).map(|(_, next)| next.header.first)
    }

    /// True for a file that was made for a load which is over.
    pub(super) fn is_outgrown(&self, len: u64) -> bool {
        len > self.segment_bytes && self.is_quiet()
    }

    /// The length of the longest file if the WAL has grown, and otherwise 0.
    pub(super) fn grown_len(&self) -> u64 {
        let segments = self.segments.iter().map(|segment| segment.header.len);
        let longest = segments.chain(self.spares.iter().map(|spare| spare.len)).max().unwrap_or(0);
        if self.growth.is_some() && longest > self.segment_bytes { longest } else { 0 }
    }

    /// The size up to which the WAL keeps a file of this length for reuse. Two grown segments exceed the usual limit.
    pub(super) fn kept_bytes(&self, len: u64) -> u64 {
        let usual = self.kept_segments.saturating_mul(self.segment_bytes);
        match &self.growth {
            Some(_) if self.is_outgrown(len) => 0,
            Some(growth) if len > LONG * self.segment_bytes => growth.wal_bytes_max.max(usual),
            _ => usual,
        }
    }

    /// The length of the segment that begins with a frame of `need` bytes and has `least` bytes at least.
    pub(super) fn next_len(&mut self, need: u64, least: u64) -> Result<u64, NoSegment> {
        if self.is_quiet() {
            return Ok(least);
        }
        let is_bulky = need >= BULKY.min(self.segment_bytes / 2)
            && self.free_bytes().unwrap_or(u64::MAX) / FREE_PER_LONG >= LONG * self.segment_bytes;
        let usual = if is_bulky { least.max(LONG * self.segment_bytes) } else { least };

        let frames = self.end.0 - self.newest_segment().0;
        let Some((growth, frame_bytes)) = self.growth.as_ref().zip((self.offset - FRAMES_AT).checked_div(frames))
        else {
            return Ok(usual);
        };
        let wanted = growth.wanted(frame_bytes);
        if wanted <= usual {
            return Ok(usual);
        }

        // A used file is faster than a new one, so half the length will do.
        let spare = self.spares.iter().map(|spare| spare.len).max().unwrap_or(0);
        if spare >= usual.max(wanted / 2) {
            return Ok(spare.min(wanted));
        }

        let in_segments = self.segments.iter().map(|segment| segment.header.len).sum();
        let affordable = growth.affordable(in_segments, self.free_bytes().unwrap_or(0));
        // Small frames cost twice the bytes in a new file, so a short burst must not leave them a very long one.
        let filled = self.segments.last().map_or(0, |active| active.header.len);
        let len = wanted.min(affordable).min(growth.after(filled));
        if len <= usual.max(spare) {
            return Ok(len.max(usual));
        }
        // All spare files are too short for this load.
        let wal_bytes_max = growth.wal_bytes_max;
        while self.size_bytes() + len > wal_bytes_max
            && let Some(spare) = self.spares.pop()
        {
            spare.remove(&*self.fs).map_err(NoSegment::Failed)?;
        }
        Ok(len)
    }

    /// Deletes the spare files that were made for a load which is over.
    pub(super) fn remove_outgrown_spares(&mut self) -> Result<(), Error> {
        while let Some(index) = self.spares.iter().position(|spare| self.is_outgrown(spare.len)) {
            if !self.spares.swap_remove(index).remove_or_keep(&*self.fs, &mut self.spares)? {
                break;
            }
            self.files.set_grown_len(self.grown_len());
        }
        Ok(())
    }

    pub(super) fn record_load(&mut self, bytes: u64) {
        let now = self.now();
        self.growth.iter_mut().for_each(|growth| growth.record_append(bytes, now));
    }

    /// Puts the next attempt to shorten the WAL off.
    pub(super) fn keep_long_files(&mut self) {
        let now = self.now();
        self.growth.iter_mut().for_each(|growth| growth.keep_long_files(now));
    }

    fn is_quiet(&self) -> bool {
        self.growth.as_ref().is_some_and(|growth| !growth.is_busy(self.now()))
    }

    pub(super) fn now(&self) -> Duration {
        self.timed.as_ref().map(|(clock, _)| clock.monotonic()).unwrap_or_default()
    }

    fn free_bytes(&self) -> Option<u64> {
        self.fs.volume(&self.dir).ok().map(|volume| volume.free)
    }
}
