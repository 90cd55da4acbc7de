//! Executes the steps of an encoded value. Any input gives a value of the announced length, or an error.

use super::{COPY_BYTES_MIN, FAR, LONG, VALUE_BYTES_MAX};
use crate::model::fields::Fields;

/// A shorter copy moves this many bytes all the same, which is faster. The next step overwrites the surplus.
const BLOCK_BYTES: usize = 32;

/// The value of `len` bytes that `steps` encode; `None` if they do not.
pub(crate) fn decode(steps: &[u8], context: &[u8], len: usize) -> Option<Vec<u8>> {
    if len > VALUE_BYTES_MAX {
        return None;
    }
    let mut output = Output { bytes: vec![0; len + BLOCK_BYTES], end: 0 };
    let mut steps = Fields::new("history", steps);
    loop {
        let lengths = usize::from(steps.u8().ok()?);
        let literals = continued(lengths >> 4, LONG, &mut steps)?;
        output.append(steps.peek(), literals)?;
        steps.take(literals as u64).ok()?;
        if steps.is_empty() {
            break;
        }
        let distance = distance(&mut steps)?;
        let copied = continued(lengths & LONG, LONG, &mut steps)? + COPY_BYTES_MIN;
        match output.end.checked_sub(distance) {
            Some(from) => output.repeat(from, copied)?,
            None => output.append(context.get((context.len() + output.end).checked_sub(distance)?..)?, copied)?,
        }
    }
    output.bytes.truncate(len);
    (output.end == len).then_some(output.bytes)
}

/// Adds the next varint to a number that has reached `limit`.
#[inline]
fn continued(number: usize, limit: usize, steps: &mut Fields<'_>) -> Option<usize> {
    if number < limit { Some(number) } else { Some(number + small_varint(steps)?) }
}

#[inline]
fn distance(steps: &mut Fields<'_>) -> Option<usize> {
    let low = usize::from(u16::from_le_bytes(steps.array().ok()?));
    if low < FAR { Some(low) } else { small_varint(steps)?.checked_mul(FAR)?.checked_add(low - FAR) }
}

#[inline]
fn small_varint(steps: &mut Fields<'_>) -> Option<usize> {
    usize::try_from(steps.varint().ok()?).ok().filter(|number| *number <= VALUE_BYTES_MAX)
}

/// A buffer of its final size that is filled up to `end`.
struct Output {
    bytes: Vec<u8>,
    end: usize,
}

impl Output {
    /// Appends the first `len` bytes of `source`.
    #[inline]
    fn append(&mut self, source: &[u8], len: usize) -> Option<()> {
        let spare = self.bytes.get_mut(self.end..)?;
        match (source.first_chunk::<BLOCK_BYTES>(), spare.first_chunk_mut()) {
            (Some(block), Some(target)) if len <= BLOCK_BYTES => *target = *block,
            _ => spare.get_mut(..len)?.copy_from_slice(source.get(..len)?),
        }
        self.end += len;
        Some(())
    }

    /// Appends `len` bytes of the output from `from` on. They may include the bytes that this call appends.
    #[inline]
    fn repeat(&mut self, from: usize, mut len: usize) -> Option<()> {
        if from == self.end || self.end + len + BLOCK_BYTES > self.bytes.len() {
            return None;
        }
        if len <= BLOCK_BYTES && from + len <= self.end {
            self.bytes.copy_within(from..from + BLOCK_BYTES, self.end);
            self.end += len;
            return Some(());
        }
        while len > 0 {
            let available = len.min(self.end - from);
            self.bytes.copy_within(from..from + available, self.end);
            self.end += available;
            len -= available;
        }
        Some(())
    }
}
