//! The memory that this process may use.

use rustix::process::{Resource, getrlimit};

use crate::system;

/// The memory assumed if no limit can be found, in bytes.
const UNKNOWN: u64 = 1 << 30;

/// The minimum of physical memory, cgroup limits and resource limits, in bytes.
pub fn bytes() -> usize {
    let limits = [Resource::As, Resource::Data].map(|resource| getrlimit(resource).current);
    let least = limits.into_iter().chain([system::memory_bytes()]).flatten().min();
    usize::try_from(least.unwrap_or(UNKNOWN)).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_has_some() {
        assert!(bytes() > 64 << 20);
    }
}
