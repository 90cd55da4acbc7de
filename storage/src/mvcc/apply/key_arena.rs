//! Packs the keys of a large deletion into shared blocks, which saves two allocations per key.

use bytes::{Bytes, BytesMut};

/// A block stays in memory as long as one of its keys, for example in the queue of a watch. So blocks are small.
const BLOCK_BYTES: usize = 4 << 10;
/// A longer key would waste too much at the end of a block.
const KEY_BYTES_MAX: usize = BLOCK_BYTES / 16;
/// A deletion of up to this many keys allocates no block.
const UNPACKED_KEYS: usize = 64;

/// The block that the next keys of one request are copied into.
#[derive(Default)]
pub(super) struct KeyArena {
    block: BytesMut,
    keys: usize,
}

impl KeyArena {
    /// The same key, for a tombstone.
    pub(super) fn store(&mut self, key: &Bytes) -> Bytes {
        self.keys += 1;
        if self.keys <= small!(UNPACKED_KEYS, 1) || key.len() > KEY_BYTES_MAX {
            return key.clone();
        }

        if self.block.capacity() < key.len() {
            self.block = BytesMut::with_capacity(BLOCK_BYTES);
        }
        self.block.extend_from_slice(key);
        self.block.split().freeze()
    }
}
