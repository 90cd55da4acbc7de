//! A pool of send buffers. Touching fresh memory for the first time costs more than filling it.

use bytes::Bytes;
use parking_lot::Mutex;

/// The number of pooled buffers and their size range. Small replies bypass the pool, so that an unread small reply
/// never holds a large buffer.
const KEPT: usize = 8;
const KEPT_BYTES: std::ops::RangeInclusive<usize> = 64 << 10..=2 << 20;

static FREE: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// An empty buffer with capacity for so many bytes, and at most 25 % more: the budget of replies counts only the bytes in use.
pub fn take(bytes: usize) -> Vec<u8> {
    if bytes < *KEPT_BYTES.start() {
        return Vec::with_capacity(bytes);
    }
    let mut free = FREE.lock();
    let fitting = free.iter().rposition(|buffer| (bytes..=bytes + bytes / 4).contains(&buffer.capacity()));
    fitting.map_or_else(|| Vec::with_capacity(bytes), |index| free.remove(index))
}

/// Converts a buffer to `Bytes`. The buffer returns to the pool when the last reference is dropped.
pub fn share(mut buffer: Vec<u8>) -> Bytes {
    if buffer.capacity() >= *KEPT_BYTES.start() && buffer.len() < buffer.capacity() / 2 {
        buffer.shrink_to_fit();
    }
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
        if KEPT_BYTES.contains(&buffer.capacity()) {
            buffer.clear();
            let mut free = FREE.lock();
            if free.len() == KEPT {
                free.remove(0);
            }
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
        drop(share(vec![0; 10 * LEN]));
        assert!(take(LEN).capacity() < 2 * LEN, "a far larger one");
        assert!(FREE.lock().len() <= KEPT);
    }
}
