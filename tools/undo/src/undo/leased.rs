//! How commands that write many keys treat a key that has or had a lease.
//!
//! Such a key is a lock or a heartbeat, and only its holder should write it. An old value written under the current
//! lease would name the wrong holder. An old value written without a lease would never expire. Deleting the key would
//! free a lock without its holder noticing.

/// Whether a command writes keys that have or had a lease. Only the flag `--leased` chooses `Write`; naming the key or
/// `--force` does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeasedKeys {
    Withhold,
    Write,
}

/// Why a key is not written: it `Has` a lease now, or the version to restore `Had` one. The error text is printed after
/// the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaseObjection {
    #[error("{}; --leased writes it", self.cause())]
    Has,
    #[error("{}; --leased writes it", self.cause())]
    Had,
}

impl LeaseObjection {
    pub(super) fn cause(self) -> &'static str {
        match self {
            LeaseObjection::Has => "it has a lease, so only its holder should write it",
            LeaseObjection::Had => "it had a lease, and would never expire",
        }
    }
}

impl LeasedKeys {
    /// Returns the reason not to write a key, if there is one. `wanted_lease` is the lease id of the version to write,
    /// and `living_lease` that of the current version. 0 means no lease, or no such version.
    pub fn objection(self, wanted_lease: i64, living_lease: i64) -> Option<LeaseObjection> {
        match self {
            LeasedKeys::Write => None,
            LeasedKeys::Withhold if living_lease != 0 => Some(LeaseObjection::Has),
            LeasedKeys::Withhold if wanted_lease != 0 => Some(LeaseObjection::Had),
            LeasedKeys::Withhold => None,
        }
    }
}
