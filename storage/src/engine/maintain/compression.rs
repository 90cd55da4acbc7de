//! Stores the setting for compression, and brings older values in line with it before a requested defragmentation.

use crate::engine::shared::{Published, Shared};
use crate::model::error::Error;

/// Stores the setting that was asked for. Errors: `NoSpace`, with nothing written; `Io`, `Corrupt`.
pub(super) fn store_setting(shared: &Shared) -> Result<(), Error> {
    let Some(is_on) = shared.published().compression_asked else { return Ok(()) };
    let base = shared.base();
    if base.reader()?.compression().is_on != is_on {
        base.reserve_sweep(1)?;
        base.set_compression(is_on)?;
    }
    let reader = base.reader()?;
    shared.publish_base(|head| {
        head.set_base_reader(reader, &base);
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
        self.failure.is_none() && head.sources.base.compression().has_backlog()
    }

    /// Recodes one step; false if it could not begin. Errors, final: `Io`, `Corrupt`.
    pub(super) fn step(&mut self, shared: &Shared) -> Result<bool, Error> {
        let base = shared.base();
        match check_limit(shared).and_then(|()| base.plan_recode()) {
            Ok(step) => base.recode(&step).map(|()| true),
            Err(error) => {
                self.failure = Some(error);
                Ok(false)
            }
        }
    }

    /// Why compressed values are left although compression is off. A defragmentation must fail then: its caller relies
    /// on a file that an earlier release opens. Values that could not be compressed are no obstacle.
    pub(super) fn take_obstacle(&mut self, head: &Published) -> Option<Error> {
        self.failure.take().filter(|_| !head.sources.base.compression().is_on)
    }
}

/// Checks that all values would fit the data limit without compression, if that is where they are going.
fn check_limit(shared: &Shared) -> Result<(), Error> {
    let head = shared.published();
    let compression = head.sources.base.compression();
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
