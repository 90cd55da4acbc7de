//! The commands that free space and clear alarms, with etcdctl's output.

pub(super) mod alarm;
pub(super) mod compact;
pub(super) mod defrag;

use std::time::Duration;

use rpc_wire::pb::etcdserverpb::StatusResponse;
use tools_undo::pb;

use crate::client::{Client, timeouts};

/// By default, a command waits this long for work whose time grows with the store.
const WORK_TIMEOUT: Duration = Duration::from_secs(3600);
/// Versions are worth a remark from this share of the bytes in use on, and from this size.
const NOTABLE_SHARE: u64 = 20;
const NOTABLE_BYTES_MIN: u64 = 64 << 10;
/// A store is nearly full from this share of its quota on.
const FULL_PERCENT: i64 = 90;

fn work_timeout() -> Duration {
    timeouts::command().unwrap_or(WORK_TIMEOUT)
}

/// The space by kind. `None` if the server cannot tell, which costs the command only a remark.
async fn space(client: &Client) -> Option<pb::OverviewSpace> {
    client.overview(pb::OverviewRequest { asks_members: false, compares_hashes: false }).await.ok()??.space
}

/// The bytes by which advice goes. The lower bound alone can be near 0 in a store that compresses well.
pub(crate) fn likely_old_bytes(space: &pb::OverviewSpace) -> u64 {
    space.old_revision_estimate.max(space.old_revision_bytes)
}

pub(crate) fn is_notable(bytes: u64, space: &pb::OverviewSpace) -> bool {
    bytes >= NOTABLE_BYTES_MIN.max(space.used_bytes / NOTABLE_SHARE)
}

/// True if old revisions take notable space, and only the user will compact them.
pub(crate) fn needs_compaction(space: &pb::OverviewSpace) -> bool {
    is_notable(likely_old_bytes(space), space) && !space.has_apiserver && !space.compacts_automatically
}

/// How long kept history stays, and how to end it sooner.
pub(crate) fn history_advice(space: &pb::OverviewSpace, client: &Client) -> String {
    format!(
        "it stays for --history-retention={}, unless puts need the space; `sternpost forget --prefix PREFIX{}` erases it now",
        text::duration::flag_value(Duration::from_millis(space.history_retention_ms)),
        client.connection().repeated()
    )
}

/// The kind of alarm that one of the errors of a status stands for.
pub(crate) fn alarm_in(error: &str) -> Option<&str> {
    error.split_whitespace().find_map(|word| word.strip_prefix("alarm:"))
}

/// False if the server does not tell its quota.
pub(crate) fn is_nearly_full(status: &StatusResponse) -> bool {
    status.db_size_quota > 0 && status.db_size_in_use > status.db_size_quota / 100 * FULL_PERCENT
}

fn lacks_space(status: &StatusResponse) -> bool {
    status.errors.iter().any(|error| alarm_in(error) == Some("NOSPACE"))
}
