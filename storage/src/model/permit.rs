//! Whether a long read may go on.

use crate::model::error::Error;

/// A long read asks its permit between two steps. So a read ends early when its caller is gone, or when it takes too
/// much memory.
pub trait ReadPermit: Send + Sync {
    /// Answers whether the read may go on. It uses `bytes` more than when it last asked, until its answer is dropped.
    /// An error ends the read, which returns that error.
    fn go_on(&self, bytes: usize) -> Result<(), Error>;
}

/// Lets every read go on to its end.
#[derive(Clone, Copy, Debug)]
pub struct ToTheEnd;

impl ReadPermit for ToTheEnd {
    fn go_on(&self, _: usize) -> Result<(), Error> {
        Ok(())
    }
}
