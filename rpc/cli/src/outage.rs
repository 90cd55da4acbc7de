//! Lets a command that runs for long outlast a restart of its server, or move on to another member.

use std::time::{Duration, Instant};

use clap::ArgMatches;
use rpc_history_client::{PastClient, PastError};
use rpc_wire::status;

use super::connection::{self, ChosenEndpoint};

/// A command gives up after this long without an answer.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// The pause between two attempts grows with the outage, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// The time since a server last answered.
#[derive(Default)]
pub(super) struct Outage {
    begun: Option<Instant>,
}

impl Outage {
    /// True if a later attempt may succeed.
    pub(super) fn may_pass(error: &PastError) -> bool {
        matches!(error, PastError::Refused(refusal) if status::is_passing(refusal))
    }

    /// Notes an answer. True if it has ended an outage.
    pub(super) fn end(&mut self) -> bool {
        self.begun.take().is_some()
    }

    pub(super) fn is_on(&self) -> bool {
        self.begun.is_some()
    }

    /// Pauses, and connects to the endpoints again until one answers. `why` is the failure that has called for it.
    pub(super) async fn reconnect(
        &mut self,
        matches: &ArgMatches,
        mut why: String,
    ) -> Result<(PastClient, ChosenEndpoint), String> {
        let begun = *self.begun.get_or_insert_with(Instant::now);
        while begun.elapsed() < OUTAGE_MAX {
            tokio::time::sleep((begun.elapsed() / 2).clamp(PAUSE_MIN, PAUSE_MAX)).await;
            match connection::connect(matches).await {
                Ok(connected) => return Ok(connected),
                Err(failure) => why = failure,
            }
        }
        Err(format!("{why}; gave up after {} seconds", OUTAGE_MAX.as_secs()))
    }
}
