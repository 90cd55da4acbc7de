//! What a member whose directory has turned out unfit tells the process that replaces it.

use std::path::Path;
use std::time::Duration;

use cluster::Departure;
use storage::Error;
use storage::data_dir::inspect;
use storage::fs::RealFs;

use crate::members::settings::NodeFlags;
use crate::members::start_error::StartError;

const REASON_VARIABLE: &str = "STERNPOST_REJOIN_REASON";
const RESTARTS_VARIABLE: &str = "STERNPOST_REJOIN_RESTARTS";
/// The longest pause before a replacement that follows another.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// It is not stored: a later process judges the directory anew.
#[derive(Debug, Default)]
pub struct RejoinOrder {
    /// Why the directory cannot go on, in one line.
    pub reason: String,
    /// The restarts in a row, this one included.
    pub restarts: u32,
}

impl RejoinOrder {
    /// `None` unless this process has replaced a member with an unfit directory.
    pub fn of_this_process() -> Option<RejoinOrder> {
        let restarts = std::env::var(RESTARTS_VARIABLE).ok()?.parse().unwrap_or(1);
        Some(RejoinOrder { reason: std::env::var(REASON_VARIABLE).ok()?, restarts })
    }

    /// The order as environment variables.
    pub fn variables(&self) -> [(&'static str, String); 2] {
        [(REASON_VARIABLE, self.reason.replace('\0', " ")), (RESTARTS_VARIABLE, self.restarts.to_string())]
    }

    /// None at first, then doubling: a disk that damages each copy must not keep the cluster busy.
    pub(super) fn pause(&self, election: Duration) -> Duration {
        match self.restarts {
            ..=1 => Duration::ZERO,
            restarts => election.saturating_mul(2_u32.saturating_pow(restarts - 1)).min(PAUSE_MAX),
        }
    }
}

impl NodeFlags {
    /// The reason for a replacement, if the flags ask for one after this end of a start or a member.
    pub fn reason_to_rejoin(&self, dir: &Path, end: &StartError) -> Option<String> {
        self.member.as_ref().ok().filter(|settings| settings.start_flags().can_replace(&inspect(&RealFs, dir)))?;
        match end {
            StartError::Departed(Departure::Removed) => Some("its member was removed".to_owned()),
            StartError::Departed(Departure::Forgetful) => Some("it lacks what its member has confirmed".to_owned()),
            StartError::Storage(error @ (Error::Corrupt { .. } | Error::LogMismatch { .. }))
            | StartError::Damaged { error, .. } => Some(error.to_string()),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_repeated_replacement_waits() {
        let pause = |restarts| RejoinOrder { restarts, ..RejoinOrder::default() }.pause(Duration::from_secs(1));
        assert_eq!([1, 2, 3, 10, u32::MAX].map(|restarts| pause(restarts).as_secs()), [0, 2, 4, 300, 300]);
    }
}
