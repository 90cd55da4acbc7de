//! Lets `watch` and `history --follow` print each change once, although their streams break.
//!
//! A new stream can begin only at a revision, and the last one may have broken within a revision. So the command asks for
//! that revision again, and skips as many changes as it has printed of it.

use std::time::{Duration, Instant};

use super::Client;
use crate::error::CommandError;

/// The command fails after this many streams in a row that broke within `SHORT_STREAM`, even if each was opened.
const SHORT_STREAMS_MAX: u32 = 100;
const SHORT_STREAM: Duration = Duration::from_secs(5);

/// How far the changes are printed.
#[derive(Debug)]
pub(crate) struct Resumption {
    /// The first revision that is not printed completely.
    revision: i64,
    printed: usize,
    /// The changes of that revision that the current stream has delivered.
    delivered: usize,
    resumed_at: Instant,
    short_streams: u32,
}

impl Resumption {
    pub(crate) fn at(revision: i64) -> Resumption {
        Resumption { revision, printed: 0, delivered: 0, resumed_at: Instant::now(), short_streams: 0 }
    }

    /// The revision at which the next stream must begin.
    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// Counts a change. False if an earlier stream has delivered it.
    pub(crate) fn is_new(&mut self, revision: i64) -> bool {
        self.complete(revision - 1);

        self.delivered += 1;
        let is_new = self.delivered > self.printed;
        self.printed = self.printed.max(self.delivered);
        is_new
    }

    /// Records that all changes up to a revision have arrived.
    pub(crate) fn complete(&mut self, revision: i64) {
        if revision >= self.revision {
            self.revision = revision.saturating_add(1);
            self.printed = 0;
            self.delivered = 0;
        }
    }

    /// Reconnects for a new stream, or fails with the error that has ended the last one.
    pub(crate) async fn resume(&mut self, client: &mut Client, error: CommandError) -> Result<(), CommandError> {
        self.short_streams = if self.resumed_at.elapsed() < SHORT_STREAM { self.short_streams + 1 } else { 0 };
        if self.short_streams >= SHORT_STREAMS_MAX {
            return Err(error);
        }

        client.recover(error).await?;
        self.resumed_at = Instant::now();
        self.delivered = 0;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_resumes_within_a_revision_skips_the_printed_changes() {
        let mut position = Resumption::at(5);
        assert_eq!([6, 7, 7].map(|revision| position.is_new(revision)), [true; 3]);

        position.delivered = 0;
        assert_eq!(position.revision(), 7);
        assert_eq!([7, 7, 7, 8].map(|revision| position.is_new(revision)), [false, false, true, true]);
    }

    #[test]
    fn progress_never_moves_the_position_back() {
        let mut position = Resumption::at(9);
        position.complete(4);
        assert_eq!(position.revision(), 9);

        position.complete(12);
        assert_eq!(position.revision(), 13);
    }
}
