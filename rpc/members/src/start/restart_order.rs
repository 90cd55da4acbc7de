//! A member restarts itself to repair a defect. This file decides which failures lead to such a restart, and defines
//! what the old process tells the new one.

use std::path::Path;
use std::time::Duration;

use cluster::Departure;
use cluster::guards::defect::Defect;
use serde::{Deserialize, Serialize};
use storage::Error;
use storage::dir::{Entry, inspect};
use storage::fs::RealFs;

use crate::marker_file::MarkerFile;
use crate::running::node::Node;
use crate::settings::NodeFlags;
use crate::start_error::StartError;

/// The longest pauses before a repeated snapshot fetch, and before a repeated replacement.
const SNAPSHOT_PAUSE_MAX: Duration = Duration::from_secs(30);
const REPLACEMENT_PAUSE_MAX: Duration = Duration::from_secs(300);

/// The note that a member leaves for its next process when it restarts itself to repair a defect. It is passed in an
/// environment variable.
#[derive(Debug, Serialize, Deserialize)]
pub struct RestartOrder {
    pub defect: Defect,
    /// The reason, in one line.
    pub reason: String,
    /// True if the directory may have writes that its cluster lacks.
    #[serde(default)]
    pub has_diverged: bool,
    /// The number of consecutive self-restarts, this one included.
    pub restarts: u32,
    /// The peer URLs that other members gave as their own when they called. They may be newer than those in this
    /// member's table of members.
    pub heard_urls: Vec<String>,
}

impl RestartOrder {
    pub const VARIABLE: &str = "STERNPOST_RESTART";

    pub fn new(defect: Defect, reason: impl ToString) -> RestartOrder {
        RestartOrder { defect, reason: reason.to_string(), has_diverged: false, restarts: 1, heard_urls: Vec::new() }
    }

    /// Reads the `RestartOrder` from this process's environment. Returns `None` unless this process is the restart of a
    /// member with a defect.
    pub fn of_this_process() -> Option<RestartOrder> {
        serde_json::from_str(&std::env::var(RestartOrder::VARIABLE).ok()?).ok()
    }

    /// Serializes `self` as JSON, for the environment variable [`RestartOrder::VARIABLE`].
    pub fn text(&self) -> String {
        serde_json::json!(self).to_string()
    }

    /// Returns the pause before the snapshot fetch or the replacement. It is zero at the first restart, and then
    /// doubles up to a limit, so that a disk that corrupts each snapshot cannot keep the cluster busy.
    pub(super) fn pause(&self, election: Duration) -> Duration {
        let longest = if self.defect.needs_new_id() { REPLACEMENT_PAUSE_MAX } else { SNAPSHOT_PAUSE_MAX };
        match self.restarts {
            ..=1 => Duration::ZERO,
            restarts => election.saturating_mul(2_u32.saturating_pow(restarts - 2)).min(longest),
        }
    }
}

impl NodeFlags {
    /// Decides whether a restart can repair `end`, the error that ended a start or the running `node`. Returns the
    /// `RestartOrder` to pass to the new process, or `None` if no restart helps. A repair under a new member id needs
    /// `--rejoin`.
    pub fn remedy(&self, dir: &Path, end: &StartError, node: Option<&Node>) -> Option<RestartOrder> {
        let member = node.and_then(|node| if let Node::Member(member) = node { Some(member) } else { None });
        let has_others = member.is_some_and(|member| !member.others().is_empty());

        let mut order = match end {
            StartError::Departed(departure) => {
                RestartOrder::new(Defect::of_departure(departure)?, reason_of(departure))
            }
            StartError::Banned(ban) => RestartOrder::new(Defect::Unusable, &ban.reason),
            StartError::Defective { defect, error, .. } => RestartOrder::new(*defect, error),
            StartError::Storage(error) if has_others => RestartOrder::new(Defect::of_keyspace(error)?, error),
            StartError::Storage(error @ (Error::Corrupt { .. } | Error::WalMismatch { .. })) => {
                RestartOrder::new(Defect::Unusable, error)
            }
            _ => return None,
        };
        order.has_diverged = matches!(end, StartError::Departed(Departure::Diverged(_)));
        if let Some(member) = member {
            let known = member.peers.known();
            order.heard_urls =
                known.values().flat_map(|known| &known.greeting).flat_map(|told| told.peer_urls.clone()).collect();
        }

        let can_replace =
            || self.member.as_ref().is_ok_and(|settings| settings.start_flags().can_replace(&inspect(&RealFs, dir)));
        // If `--force-new-cluster` is set and has not been applied yet, the operator says that the other members are
        // lost. None can send a snapshot, so a restart cannot repair a corrupt database file.
        let is_forced = || {
            self.member.as_ref().is_ok_and(|settings| settings.force_new_cluster)
                && MarkerFile(Entry::Forced).read(dir) == Ok(None)
        };

        let can_help = match order.defect {
            Defect::Behind | Defect::CorruptRows => true,
            Defect::CorruptFile => !is_forced(),
            Defect::Unusable => can_replace(),
        };
        can_help.then_some(order)
    }
}

fn reason_of(departure: &Departure) -> String {
    match departure {
        Departure::Removed => "its member was removed".to_owned(),
        Departure::Forgetful => "it lacks what its member has confirmed".to_owned(),
        Departure::Behind | Departure::Diverged(_) | Departure::Failed(_) => departure.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_repeated_remedy_waits() {
        let pauses = |defect| {
            let order = |restarts| RestartOrder { restarts, ..RestartOrder::new(defect, "") };
            [1, 2, 3, 7, u32::MAX].map(|restarts| order(restarts).pause(Duration::from_secs(1)).as_secs())
        };

        assert_eq!(pauses(Defect::Behind), [0, 1, 2, 30, 30]);
        assert_eq!(pauses(Defect::Unusable), [0, 1, 2, 32, 300]);
    }
}
