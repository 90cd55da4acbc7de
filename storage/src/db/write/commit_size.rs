//! The size of one commit of a relocation or a copy.

/// Bytes of keys and rows per commit: enough to amortise the commit, few enough not to delay a WAL sync for long.
const COMMIT_BYTES_MAX: usize = 4 << 20;
/// Less than this is not worth a commit.
const COMMIT_BYTES_MIN: usize = 1 << 10;

/// Bytes of rows per commit. The commit's dirty pages should fit easily into the cache.
pub(crate) fn commit_bytes(cache_bytes: usize) -> usize {
    small!((cache_bytes / 16).clamp(COMMIT_BYTES_MIN, COMMIT_BYTES_MAX), 1)
}
