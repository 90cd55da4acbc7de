//! `--dial-timeout` and `--command-timeout`. A process runs one command, so they hold for all of its connections.

use std::sync::OnceLock;
use std::time::Duration;

use clap::Args;
use text::duration;

use super::HEADING;

const DEFAULT_DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// For this long, a lone endpoint may refuse connections by default: a script may have just started its server.
const DEFAULT_START_TIMEOUT: Duration = Duration::from_secs(2);
/// The wait for a start ends this much before the dial timeout, so that the error can name the cause.
const LAST_ATTEMPT: Duration = Duration::from_secs(1);
/// What 0 stands for. Unlike `Duration::MAX`, it can be added to an instant.
const UNLIMITED: Duration = Duration::from_hours(365 * 24);

static CHOSEN: OnceLock<TimeoutFlags> = OnceLock::new();

#[derive(Args, Clone, Copy)]
pub(crate) struct TimeoutFlags {
    /// How long each endpoint may take for its first answer; 0 is no limit [default: 5s]
    #[arg(long, env = "ETCDCTL_DIAL_TIMEOUT", hide_env_values = true, value_name = "DURATION", help_heading = HEADING)]
    #[arg(value_parser = parse_limit)]
    dial_timeout: Option<Limit>,
    /// How long each call may take; 0 is no limit [default: 1m for most calls, 1h for compact and defrag]
    #[arg(long, env = "ETCDCTL_COMMAND_TIMEOUT", hide_env_values = true, value_name = "DURATION")]
    #[arg(value_parser = parse_limit, help_heading = HEADING)]
    command_timeout: Option<Limit>,
}

/// `None` for an empty value, which etcdctl takes for an unset variable.
type Limit = Option<Duration>;

fn parse_limit(text: &str) -> Result<Limit, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let limit = duration::parse(text)?;
    Ok(Some(if limit.is_zero() { UNLIMITED } else { limit }))
}

impl TimeoutFlags {
    /// Makes these the limits of the process.
    pub(crate) fn adopt(self) {
        CHOSEN.get_or_init(|| self);
    }
}

fn chosen_dial() -> Limit {
    CHOSEN.get()?.dial_timeout?
}

/// The time that each endpoint gets for its first answer.
pub(crate) fn dial() -> Duration {
    chosen_dial().unwrap_or(DEFAULT_DIAL_TIMEOUT)
}

/// The part of that time for which a lone endpoint may refuse connections.
pub(super) fn start() -> Duration {
    chosen_dial().map_or(DEFAULT_START_TIMEOUT, |limit| limit - LAST_ATTEMPT.min(limit / 2))
}

/// The user's limit for each call, which replaces the call's own.
pub(crate) fn command() -> Limit {
    CHOSEN.get()?.command_timeout?
}
