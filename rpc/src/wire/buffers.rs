//! A pool of send buffers. Touching fresh memory for the first time costs more than filling it.

use bytes::Bytes;
use parking_lot::Mutex;

/// The number of pooled buffers and their size range. Small replies bypass the pool, so that an unread small reply
/// never holds a large buffer.
const KEPT: usize = 8;
const KEPT_BYTES: std::ops::RangeInclusive<usize> = 64 << 10..=2 << 20;

static FREE: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// An empty buffer with room for so many bytes.
pub(crate) fn take(bytes: usize) -> Vec<u8> {
    if bytes < *KEPT_BYTES.start() {
        return Vec::with_capacity(bytes);
    }
    let kept = FREE.lock().pop();
    let mut buffer = kept.unwrap_or_default();
    buffer.reserve(bytes);
    buffer
}

/// Converts a buffer to `Bytes`. The buffer returns to the pool when the last reference is dropped.
pub(crate) fn share(buffer: Vec<u8>) -> Bytes {
    Bytes::from_owner(Lent(buffer))
}

struct Lent(Vec<u8>);

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        let mut buffer = std::mem::take(&mut self.0);
        let mut free = FREE.lock();
        if free.len() < KEPT && KEPT_BYTES.contains(&buffer.capacity()) {
            buffer.clear();
            free.push(buffer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_empty_whoever_had_it_before() {
        const LEN: usize = 100_000;
        let mut shared = Vec::new();
        for round in 0..10_u8 {
            let mut buffer = take(LEN);
            assert!(buffer.is_empty() && buffer.capacity() >= LEN);
            buffer.extend_from_slice(&[round; LEN]);
            shared.push(share(buffer));
            if round % 3 == 2 {
                shared.remove(0);
            }
        }
        assert!(shared.iter().all(|bytes| bytes.len() == LEN && bytes.iter().all(|byte| Some(byte) == bytes.first())));
        assert!(take(1000).capacity() < LEN, "a large one for a small answer");
        assert!(FREE.lock().len() <= KEPT);
    }
}
