//! The file descriptors that value files may keep between reads. The limit is the process's, so all keyspaces share it.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

static LIMIT: AtomicUsize = AtomicUsize::new(64);
static TAKEN: AtomicUsize = AtomicUsize::new(0);

/// Lets the keyspaces of this process keep up to `files_max` value files open, 64 by default. That saves two system calls
/// for each read of a large value, and an open file survives its deletion by another program. A file stays open until
/// it is removed, or its keyspace is dropped.
pub fn keep_value_files_open(files_max: usize) {
    LIMIT.store(files_max, Relaxed);
}

/// The right to keep one file open.
#[derive(Debug)]
pub(super) struct SpareDescriptor(());

impl SpareDescriptor {
    /// Nothing is evicted at the limit: a list visits all files in turn, so it would evict each before its next use.
    pub(super) fn take() -> Option<SpareDescriptor> {
        let one_more = |taken: usize| (taken < LIMIT.load(Relaxed)).then_some(taken + 1);
        TAKEN.try_update(Relaxed, Relaxed, one_more).ok().map(|_| SpareDescriptor(()))
    }

    /// For a file that is open already, and whose data would be lost by closing it.
    pub(super) fn beyond_limit() -> SpareDescriptor {
        TAKEN.fetch_add(1, Relaxed);
        SpareDescriptor(())
    }
}

impl Drop for SpareDescriptor {
    fn drop(&mut self) {
        TAKEN.fetch_sub(1, Relaxed);
    }
}
