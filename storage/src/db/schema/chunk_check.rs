//! Checks that the chunks of a value in `changes` are in order and complete.

use super::layout::{self, ChangeValue, Encoding};
use crate::model::error::Error;
use crate::model::types::RevisionPair;

/// Checks consecutive rows of `changes`: the chunks of each value must be in order and complete.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ChunkCheck {
    open: Option<Open>,
}

/// The version that the last row belongs to.
#[derive(Clone, Copy, Debug)]
struct Open {
    at: RevisionPair,
    /// The number of the next chunk.
    next: u32,
    /// Bytes of the value still expected; `None` (unknown) after a corrupt row.
    left: Option<u64>,
}

impl ChunkCheck {
    /// Checks the next row. Returns false if it fails its checksum; the value's length is then unknown. Errors:
    /// `Corrupt` if the row is out of order or the previous version is incomplete.
    pub(crate) fn pass(&mut self, key: &[u8], row: &[u8]) -> Result<bool, Error> {
        let (at, number) = layout::read_revision_key(key)?;
        if number == 0 && !layout::is_chunk(key) {
            self.end()?;
            let read = layout::read_change_row(key, row).ok();
            let left = match read.map(|read| read.value) {
                Some(
                    ChangeValue::Cut { len, chunk }
                    | ChangeValue::Encoded { encoding: Encoding { steps_len: len, .. }, chunk },
                ) => Some(len.checked_sub(chunk.len() as u64).ok_or_else(|| layout::belongs_nowhere(key))?),
                other => other.map(|_| 0),
            };
            self.open = Some(Open { at, next: 1, left });
            return Ok(left.is_some());
        }
        let open = self.open.as_mut().filter(|open| (open.at, open.next) == (at, number));
        let open = open.ok_or_else(|| layout::belongs_nowhere(key))?;
        let chunk = layout::read_chunk(key, row).ok();
        open.next = number.checked_add(1).ok_or_else(|| layout::belongs_nowhere(key))?;
        open.left = match (open.left, chunk) {
            (Some(left), Some(chunk)) => {
                let rest = left.checked_sub(chunk.len() as u64).filter(|_| !chunk.is_empty());
                Some(rest.ok_or_else(|| layout::belongs_nowhere(key))?)
            }
            _ => None,
        };
        Ok(chunk.is_some())
    }

    /// The bytes of the last value that are still to come; 0 if that is not known.
    pub(crate) fn left(&self) -> u64 {
        self.open.and_then(|open| open.left).unwrap_or(0)
    }

    /// True if no row was passed.
    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_none()
    }

    /// Ends the current value. Errors: `Corrupt` if a chunk is missing.
    pub(crate) fn end(&mut self) -> Result<(), Error> {
        match self.open.take() {
            Some(Open { at, next, left: Some(1..) }) => Err(layout::missing("history", &layout::chunk_key(at, next))),
            _ => Ok(()),
        }
    }
}
