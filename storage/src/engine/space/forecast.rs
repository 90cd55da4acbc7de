//! The free space that a store needs before it exists.

use super::budget::{Limits, space_for};
use crate::api::options::Options;
use crate::base::DELETION_BYTES;

/// The size of the data in a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataSize {
    /// The bytes that count against the quota.
    pub used_bytes: u64,
    /// The versions of all keys, deletions included.
    pub versions: u64,
}

/// The log of a store.
#[derive(Clone, Copy, Debug)]
pub enum LogKind {
    /// That of a single node.
    Local,
    /// That of a member.
    Shared,
}

impl DataSize {
    /// The free bytes in which a new store holds this data, and takes puts of half its memory for changes.
    pub fn space_needed(&self, options: &Options, log: LogKind) -> u64 {
        let limits = match log {
            LogKind::Local => Limits::new(options),
            LogKind::Shared => Limits::new(options).with_shared_log(),
        };

        let deletions = self.versions.saturating_mul(DELETION_BYTES);
        let pages = self.used_bytes.saturating_add(deletions).saturating_add(options.recent_bytes as u64 / 2);
        space_for(&limits, pages)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::space::budget::{Budget, Measured};

    #[test]
    fn the_budget_takes_puts_in_the_space_that_is_forecast() {
        for (total, in_use, versions) in [(64 << 20, 0, 0), (900 << 20, 150 << 20, 300), (1 << 40, 1 << 30, 1 << 20)] {
            let options = Options::for_volume(total);
            let free = DataSize { used_bytes: in_use, versions }.space_needed(&options, LogKind::Shared) - in_use;
            let measured = Measured { total, free, base: in_use, log: 0, in_use, deletions: versions * DELETION_BYTES };

            let remaining = Budget::new(&Limits::new(&options).with_shared_log(), &measured).remaining(0);
            assert_eq!(remaining, options.recent_bytes as u64 / 2, "a volume of {total} bytes");
        }
    }
}
