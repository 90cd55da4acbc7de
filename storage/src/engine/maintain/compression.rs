//! Stores the setting for compression, and brings older values in line with it before a requested defragmentation.

use crate::engine::shared::{Published, Shared};
use crate::model::error::Error;

/// Stores the setting that was asked for. Errors: `NoSpace`, with nothing written; `Io`, `Corrupt`.
pub(super) fn store_setting(shared: &Shared) -> Result<(), Error> {
    let Some(is_on) = shared.published().compression_asked else { return Ok(()) };
    let db = shared.db();
    if db.reader()?.compression().is_on != is_on {
        db.reserve_sweep(1)?;
        db.set_compression(is_on)?;
    }
    let reader = db.reader()?;
    shared.publish_db(|head| {
        head.set_db_reader(reader, &db);
        // The other setting may have been asked for meanwhile.
        head.compression_asked.take_if(|asked| *asked == is_on);
    });
    Ok(())
}

/// The work on the values that were written under the other setting.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// Why the last step could not begin. No step follows until the defragmentation has been tried.
    failure: Option<Error>,
}

impl Backlog {
    pub(super) fn is_due(&self, head: &Published) -> bool {
        self.failure.is_none() && head.sources.db.compression().has_backlog()
    }

    /// Recodes one step; false if it could not begin. Errors, final: `Io`, `Corrupt`.
    pub(super) fn step(&mut self, shared: &Shared) -> Result<bool, Error> {
        let db = shared.db();
        match check_limit(shared).and_then(|()| db.plan_recode()) {
            Ok(step) => db.recode(&step).map(|()| true),
            Err(error) => {
                self.failure = Some(error);
                Ok(false)
            }
        }
    }

    /// Why compressed values are left although compression is off. A defragmentation must fail then: its caller relies
    /// on a file without them. Values that could not be compressed are no obstacle.
    pub(super) fn take_obstacle(&mut self, head: &Published) -> Option<Error> {
        self.failure.take().filter(|_| !head.sources.db.compression().is_on)
    }
}

/// Checks that all values would fit the data limit without compression, if that is where they are going.
fn check_limit(shared: &Shared) -> Result<(), Error> {
    let head = shared.published();
    let compression = head.sources.db.compression();
    let limit = head.data_limit().bytes;
    let needed = head.used_bytes() + compression.bytes.saved() + head.disk.resume_margin();
    if compression.is_on || needed <= limit {
        return Ok(());
    }
    let reason = format!(
        "without compression the data needs {needed} bytes, and the data limit is {limit}: \
         raise the quota, free disk space, or turn compression on again"
    );
    Err(Error::ShrinkFailed { reason })
}
